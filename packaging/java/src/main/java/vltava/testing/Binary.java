package vltava.testing;

import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermission;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Set;

/** Extracts the binary from its jar, into the user's cache or else into a private temporary directory. */
final class Binary {
    private static final String NAME = "vltava";
    private static final Set<PosixFilePermission> PRIVATE = PosixFilePermissions.fromString("rwx------");
    private static final int WRITABLE_BY_OTHERS = 0022;
    private static final int STICKY = 01000;

    private static Path extracted;

    private Binary() {
    }

    static synchronized String find() {
        String chosen = System.getenv("VLTAVA_BINARY");
        if (chosen != null && !chosen.isEmpty()) {
            return chosen;
        }

        if (extracted == null || !Files.isExecutable(extracted)) {
            extracted = extract(findResource());
        }
        return extracted.toString();
    }

    private static String findResource() {
        String system = System.getProperty("os.name");
        String machine = System.getProperty("os.arch");
        String architecture = switch (machine) {
            case "amd64", "x86_64" -> "amd64";
            case "aarch64", "arm64" -> "arm64";
            default -> null;
        };
        boolean isLinux = system.equals("Linux");
        if (!(isLinux || system.startsWith("Mac")) || architecture == null) {
            throw new UnsupportedPlatformException("vltava-testing has no binary for " + system + " on " + machine
                + ", only for Linux and macOS on amd64 and arm64. On Windows, run the tests in WSL 2.");
        }

        String loader = architecture.equals("amd64") ? "/lib64/ld-linux-x86-64.so.2" : "/lib/ld-linux-aarch64.so.1";
        if (isLinux && !Files.exists(Path.of(loader))) {
            throw new UnsupportedPlatformException("The binary needs glibc 2.28 or later, and " + loader + " is missing.");
        }

        String platform = (isLinux ? "linux-" : "darwin-") + architecture;
        String resource = "/vltava/" + platform + "/" + NAME;
        if (Binary.class.getResource(resource) == null) {
            String reason = "The class path has no binary: add the artifact vltava-testing-" + platform;
            // A release may have none for macOS, and suites skip their tests by this exception.
            throw isLinux ? new VltavaException(reason + ", or set VLTAVA_BINARY.") : new UnsupportedPlatformException(reason + ".");
        }
        return resource;
    }

    private static Path extract(String resource) {
        try {
            return extractToCache(resource);
        } catch (IOException cacheError) {
            try {
                return extractToTemporaryDirectory(resource);
            } catch (IOException error) {
                throw new VltavaException("Failed to extract the binary to the cache (" + cacheError
                    + ") and to java.io.tmpdir (" + error + "). Set XDG_CACHE_HOME to a writable directory on a file "
                    + "system without noexec.", error);
            }
        }
    }

    private static Path extractToCache(String resource) throws IOException {
        Path cache = Files.createDirectories(cacheDirectory(), PosixFilePermissions.asFileAttribute(PRIVATE)).toRealPath();
        Object user = currentUser();
        checkPrivate(cache, user);

        Path directory;
        try (InputStream hash = Binary.class.getResourceAsStream(resource + ".sha256")) {
            directory = cache.resolve(new String(hash.readAllBytes(), StandardCharsets.US_ASCII));
        }
        Path binary = directory.resolve(NAME);
        if (!Files.isExecutable(binary)) {
            addToCache(resource, binary);
        }

        checkPrivate(binary, user);
        if (Files.size(binary) != Binary.class.getResource(resource).openConnection().getContentLengthLong()) {
            throw new IOException(binary + " is incomplete");
        }
        return binary;
    }

    /** Not by name, which a container's user may lack. macOS has no /proc, so there a new file tells. */
    private static Object currentUser() throws IOException {
        Path process = Path.of("/proc/self");
        if (Files.exists(process)) {
            return Files.getAttribute(process, "unix:uid");
        }

        Path probe = Files.createTempFile("vltava-user-", null);
        try {
            return Files.getAttribute(probe, "unix:uid");
        } finally {
            Files.delete(probe);
        }
    }

    /** Fails if anybody but this user and root could have written or could replace the file or directory. */
    private static void checkPrivate(Path path, Object user) throws IOException {
        for (Path part = path; part != null; part = part.getParent()) {
            Object owner = Files.getAttribute(part, "unix:uid", LinkOption.NOFOLLOW_LINKS);
            int mode = (Integer) Files.getAttribute(part, "unix:mode", LinkOption.NOFOLLOW_LINKS);

            boolean isShared = (mode & WRITABLE_BY_OTHERS) != 0 && ((mode & STICKY) == 0 || part.equals(path));
            if (isShared || !(owner.equals(user) || owner.equals(0))) {
                throw new IOException("another user can change " + part);
            }
        }
    }

    private static void addToCache(String resource, Path binary) throws IOException {
        // The directory is renamed, which fails if another process was first. Renaming the file would replace a
        // binary that already runs, and that could then no longer start its nodes.
        Path directory = binary.getParent();
        Path staging = Files.createTempDirectory(directory.getParent(), "extracting-");
        try {
            write(resource, staging.resolve(NAME));
            Files.move(staging, directory, StandardCopyOption.ATOMIC_MOVE);
        } catch (IOException error) {
            Files.deleteIfExists(staging.resolve(NAME));
            Files.delete(staging);
            if (!Files.isExecutable(binary)) {
                throw error;
            }
        }
    }

    /** Not under a fixed name, where another user could put a program. */
    private static Path extractToTemporaryDirectory(String resource) throws IOException {
        Path directory = Files.createTempDirectory("vltava-binary-");
        Path binary = directory.resolve(NAME);
        directory.toFile().deleteOnExit();
        binary.toFile().deleteOnExit();

        write(resource, binary);
        return binary;
    }

    private static Path cacheDirectory() throws IOException {
        String configured = System.getenv("XDG_CACHE_HOME");
        boolean isConfigured = configured != null && !configured.isEmpty();
        Path caches = isConfigured ? Path.of(configured) : Path.of(System.getProperty("user.home"), ".cache");

        // The home of a user without an entry in /etc/passwd is "?".
        if (!caches.isAbsolute()) {
            throw new IOException(caches + " is not an absolute path");
        }
        return caches.resolve(NAME);
    }

    private static void write(String resource, Path binary) throws IOException {
        try (InputStream input = Binary.class.getResourceAsStream(resource);
             FileOutputStream output = new FileOutputStream(binary.toFile())) {
            input.transferTo(output);
            output.getFD().sync();
        }

        Files.setPosixFilePermissions(binary, PRIVATE);
        if (!Files.isExecutable(binary)) {
            throw new IOException(binary + " is on a file system with noexec");
        }
    }
}
