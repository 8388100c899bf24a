package keepright.curator;

import java.io.Closeable;
import java.io.File;
import java.io.IOException;
import keepright.testing.Ensemble;

/** A standalone server. A port of 0 or -1 selects a free one. */
public class TestingServer implements Closeable {
    private final TestingZooKeeperServer server;

    /** Starts a server on a free port. */
    public TestingServer() throws Exception {
        this(true);
    }

    /** Creates a server on a free port, and optionally starts it. */
    public TestingServer(boolean shouldStart) throws Exception {
        this(-1, shouldStart);
    }

    /** Starts a server on a port. */
    public TestingServer(int port) throws Exception {
        this(port, true);
    }

    /** Creates a server on a port, and optionally starts it. */
    public TestingServer(int port, boolean shouldStart) throws Exception {
        this(port, null, shouldStart);
    }

    /** Starts a server with a data directory, which {@link #close} deletes. */
    public TestingServer(int port, File directory) throws Exception {
        this(port, directory, true);
    }

    /** Creates a server with a directory that {@link #close} deletes, and optionally starts it. */
    public TestingServer(int port, File directory, boolean shouldStart) throws Exception {
        this(new InstanceSpec(directory, port, -1, -1, true, -1), shouldStart);
    }

    /** Creates a server from a spec, and optionally starts it. */
    public TestingServer(InstanceSpec spec, boolean shouldStart) throws Exception {
        // With a fixed id, a later server can continue with this directory.
        server = new TestingZooKeeperServer(new QuorumConfigBuilder(spec), 0, 1);
        if (shouldStart) {
            server.start();
        }
    }

    /** Returns the address for a ZooKeeper client. */
    public String getConnectString() {
        return server.getInstanceSpec().getConnectString();
    }

    /** Returns the port for clients. */
    public int getPort() {
        return server.getInstanceSpec().getPort();
    }

    /** Returns the data directory. */
    public File getTempDirectory() {
        return server.getInstanceSpec().getDataDirectory();
    }

    /** Returns the fault API of a server that has been started. The server's id is 1. */
    public Ensemble getEnsemble() {
        return server.getEnsemble();
    }

    /** Starts the server for the first time, and waits until it serves clients. */
    public void start() throws Exception {
        server.start();
    }

    /** Stops the server gracefully, and keeps its data. */
    public void stop() throws IOException {
        server.stop();
    }

    /** Stops the server if it is running, and starts it with its port and its data. */
    public void restart() throws Exception {
        server.restart();
    }

    /** Stops the server permanently, and deletes its directory unless the spec keeps it. */
    @Override
    public void close() throws IOException {
        server.close();
    }
}
