package shim;

import java.io.*;
import java.net.*;
import java.util.concurrent.Callable;

/**
 * Forwards plaintext connections to a SASL listener, as one user. It replaces the principal
 * builder with which Kafka's authorizer tests name a user after the listener.
 */
record Relay(int port, int targetPort, String user) {
    Closeable open() throws IOException {
        ServerSocket server = new ServerSocket(port, 50, InetAddress.getLoopbackAddress());
        spawn(() -> {
            while (true) {
                Socket client = server.accept();
                spawn(() -> forward(client));
            }
        });
        return server;
    }

    private long forward(Socket client) throws IOException {
        try (client; Socket node = Wire.connect(targetPort, user)) {
            client.setTcpNoDelay(true);
            node.setSoTimeout(0);
            spawn(() -> {
                try (node) {
                    return client.getInputStream().transferTo(node.getOutputStream());
                }
            });
            return node.getInputStream().transferTo(client.getOutputStream());
        }
    }

    private static void spawn(Callable<?> work) {
        Thread thread = new Thread(() -> {
            try {
                work.call();
            } catch (Exception closed) {
                // The test sees a closed connection.
            }
        }, "shim-relay");
        thread.setDaemon(true);
        thread.start();
    }
}
