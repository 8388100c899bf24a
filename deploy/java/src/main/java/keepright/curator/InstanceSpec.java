package keepright.curator;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.DatagramSocket;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/**
 * The id, ports, directory and settings of one server. In a constructor, -1 or {@code null} selects
 * a free port, the next id, a temporary directory or the default value. Two specs are equal if they
 * have the same client address.
 */
public class InstanceSpec {
    /** These ports are below the range that systems use for outgoing connections by default. */
    private static final List<Integer> PORTS =
            IntStream.range(12_000, 32_768).boxed().collect(Collectors.toList());

    private static final AtomicInteger PORTS_TRIED = new AtomicInteger();
    private static final AtomicInteger LAST_ID = new AtomicInteger();

    static {
        // Parallel JVMs then rarely choose the same port.
        Collections.shuffle(PORTS);
    }

    private final int id;
    private final File directory;
    private final boolean isTemporary;
    private final String host;
    private final int clientPort;
    private final int electionPort;
    private final int peerPort;
    private final int tickMs;
    private final int maxConnections;
    private final Map<String, Object> settings;

    /** Describes a server with default settings. */
    public InstanceSpec(File directory, int clientPort, int electionPort, int peerPort,
            boolean isTemporary, int id) {
        this(directory, clientPort, electionPort, peerPort, isTemporary, id, -1, -1);
    }

    /** Also sets {@code tickTime} and {@code maxClientCnxns}. */
    public InstanceSpec(File directory, int clientPort, int electionPort, int peerPort,
            boolean isTemporary, int id, int tickMs, int maxConnections) {
        this(directory, clientPort, electionPort, peerPort, isTemporary, id, tickMs, maxConnections,
                null);
    }

    /** Also sets other keys of zoo.cfg. */
    public InstanceSpec(File directory, int clientPort, int electionPort, int peerPort,
            boolean isTemporary, int id, int tickMs, int maxConnections,
            Map<String, Object> settings) {
        this(directory, clientPort, electionPort, peerPort, isTemporary, id, tickMs, maxConnections,
                settings, null);
    }

    /** Also sets the host on which the server listens. The default is 127.0.0.1. */
    public InstanceSpec(File directory, int clientPort, int electionPort, int peerPort,
            boolean isTemporary, int id, int tickMs, int maxConnections,
            Map<String, Object> settings, String host) {
        this.id = id < 0 ? LAST_ID.incrementAndGet() : id;
        this.directory = directory == null ? createDirectory() : directory;
        this.isTemporary = isTemporary;
        this.host = host == null ? "127.0.0.1" : host;
        this.clientPort = orFreePort(clientPort);
        this.electionPort = orFreePort(electionPort);
        this.peerPort = orFreePort(peerPort);
        this.tickMs = tickMs <= 0 ? -1 : tickMs;
        this.maxConnections = Math.max(maxConnections, -1);
        this.settings =
                Collections.unmodifiableMap(settings == null ? Collections.emptyMap() : settings);
    }

    /** Returns a spec with the next id, free ports and a temporary directory. */
    public static InstanceSpec newInstanceSpec() {
        return new InstanceSpec(null, -1, -1, -1, true, -1);
    }

    /** Returns a builder with the defaults of {@link #newInstanceSpec}. */
    public static InstanceSpecBuilder builder() {
        return new InstanceSpecBuilder();
    }

    /** Makes the automatic ids start at 1 again. */
    public static void reset() {
        LAST_ID.set(0);
    }

    /** Returns a port that is currently free for TCP and UDP. */
    public static int getRandomPort() {
        IOException lastError = null;
        for (int attempt = 0; attempt < PORTS.size(); attempt++) {
            int port = PORTS.get(Math.floorMod(PORTS_TRIED.getAndIncrement(), PORTS.size()));
            try {
                new ServerSocket(port).close();
                new DatagramSocket(port).close();
                return port;
            } catch (IOException error) {
                lastError = error;
            }
        }
        throw new UncheckedIOException("cannot find a free port", lastError);
    }

    /** Returns the id of the server in a cluster. */
    public int getServerId() {
        return id;
    }

    /** Returns the data directory. */
    public File getDataDirectory() {
        return directory;
    }

    /** Returns whether closing the server deletes its directory. */
    public boolean deleteDataDirectoryOnClose() {
        return isTemporary;
    }

    /** Returns the host in the connect string and in the member list. */
    public String getHostname() {
        return host;
    }

    /** Returns the port for clients. */
    public int getPort() {
        return clientPort;
    }

    /** Returns the election port, which keepright lists but does not use. */
    public int getElectionPort() {
        return electionPort;
    }

    /** Returns the UDP port for the other servers. */
    public int getQuorumPort() {
        return peerPort;
    }

    /** Returns the client address as {@code host:port}. */
    public String getConnectString() {
        return host + ":" + clientPort;
    }

    /** Returns {@code tickTime} in milliseconds, or -1 for the default. */
    public int getTickTime() {
        return tickMs;
    }

    /** Returns the limit of connections from one address, or -1 for the default. */
    public int getMaxClientCnxns() {
        return maxConnections;
    }

    /** Returns the additional keys of zoo.cfg. */
    public Map<String, Object> getCustomProperties() {
        return settings;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof InstanceSpec
                && getConnectString().equals(((InstanceSpec) other).getConnectString());
    }

    @Override
    public int hashCode() {
        return getConnectString().hashCode();
    }

    @Override
    public String toString() {
        return "server " + id + " at " + getConnectString() + " in " + directory;
    }

    private static int orFreePort(int port) {
        return port > 0 ? port : getRandomPort();
    }

    private static File createDirectory() {
        try {
            return Files.createTempDirectory("keepright-").toFile();
        } catch (IOException error) {
            throw new UncheckedIOException("cannot write to java.io.tmpdir", error);
        }
    }
}
