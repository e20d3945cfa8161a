package shim;

import java.security.KeyPair;
import java.util.*;

/** Reuses RSA keys in rotation: generating them takes most of a short test's time. */
public final class KeyPairs {
    private static final int POOL_SIZE = 12;
    private static final Queue<KeyPair> POOL = new ArrayDeque<>();

    /** Returns null until the pool is full. */
    public static synchronized KeyPair take(String algorithm) {
        return algorithm.equals("RSA") && POOL.size() == POOL_SIZE ? POOL.poll() : null;
    }

    public static synchronized void put(String algorithm, KeyPair keys) {
        if (algorithm.equals("RSA")) POOL.add(keys);
    }
}
