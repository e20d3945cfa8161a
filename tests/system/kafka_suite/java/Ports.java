package shim;

import java.io.IOException;
import java.net.*;
import java.nio.channels.ServerSocketChannel;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.server.ServerSocketFactory;

/**
 * The ports of one node's listeners. Kafka's test kit binds sockets in advance, which another
 * process cannot take over. Probing is enough here: the worker is alone in its network namespace,
 * and the range is below the ephemeral ports.
 */
public final class Ports implements ServerSocketFactory {
    private static final int FIRST = 24000, COUNT = 500;
    private static final Map<List<Object>, Ports> BY_NODE = new ConcurrentHashMap<>();
    private static int next;

    private final Map<String, Integer> byListener = new ConcurrentHashMap<>();

    public static Ports of(Object cluster, int node) {
        return BY_NODE.computeIfAbsent(List.of(cluster, node), key -> new Ports());
    }

    public static void swap(Object cluster, int firstNode, int secondNode, String listener) {
        Ports first = of(cluster, firstNode), second = of(cluster, secondNode);
        int port = first.port(listener);
        first.set(listener, second.port(listener));
        second.set(listener, port);
    }

    static void releaseAll() {
        BY_NODE.clear();
    }

    public int port(String listener) {
        return byListener.computeIfAbsent(listener, name -> findFree());
    }

    void set(String listener, int port) {
        byListener.put(listener, port);
    }

    @Override
    public ServerSocketChannel openServerSocket(
            String listener, InetSocketAddress address, int backlog, int bufferSize) {
        throw Skip.because("internals: a socket");
    }

    private static synchronized int findFree() {
        for (int attempt = 0; attempt < COUNT; attempt++) {
            int port = FIRST + next++ % COUNT;
            // It must not listen: a process that another thread is spawning holds it for a moment.
            try (var probe = new Socket()) {
                probe.setReuseAddress(true);
                probe.bind(new InetSocketAddress(InetAddress.getLoopbackAddress(), port));
                return port;
            } catch (IOException inUse) {
                continue;
            }
        }
        throw new IllegalStateException("all " + COUNT + " ports from " + FIRST + " are in use");
    }
}
