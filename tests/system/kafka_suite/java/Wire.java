package shim;

import java.io.*;
import java.net.*;
import java.nio.ByteBuffer;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.*;

/** Blocking requests on a loopback connection. Kafka's clients would cache and retry. */
final class Wire {
    static final String PASSWORD = "p";

    /** Connects and authenticates with SASL/PLAIN. */
    static Socket connect(int port, String user) throws IOException {
        Socket socket = new Socket(InetAddress.getLoopbackAddress(), port);
        try {
            socket.setTcpNoDelay(true);
            socket.setSoTimeout(30_000);
            var handshake = new SaslHandshakeRequestData().setMechanism("PLAIN");
            exchange(socket, new SaslHandshakeRequest(handshake, (short) 1));
            var credentials = new SaslAuthenticateRequestData()
                .setAuthBytes(("\0" + user + "\0" + PASSWORD).getBytes());
            SaslAuthenticateResponse response =
                exchange(socket, new SaslAuthenticateRequest(credentials, (short) 1));
            if (response.error() != Errors.NONE) throw new IOException(response.errorMessage());
            return socket;
        } catch (IOException | RuntimeException error) {
            socket.close();
            throw new IOException(error);
        }
    }

    @SuppressWarnings("unchecked")
    static <T extends AbstractResponse> T exchange(Socket socket, AbstractRequest request)
            throws IOException {
        RequestHeader header = new RequestHeader(request.apiKey(), request.version(), "shim", 1);
        ByteBuffer body = request.serializeWithHeader(header);
        ByteBuffer frame = ByteBuffer.allocate(4 + body.remaining());
        socket.getOutputStream().write(frame.putInt(body.remaining()).put(body).array());
        DataInputStream input = new DataInputStream(socket.getInputStream());
        ByteBuffer response = ByteBuffer.wrap(input.readNBytes(input.readInt()));
        return (T) AbstractResponse.parseResponse(response, header);
    }
}
