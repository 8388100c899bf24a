package keepright.curator;

import java.io.Closeable;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collection;
import java.util.Comparator;
import java.util.stream.Stream;
import keepright.testing.Ensemble;
import keepright.testing.EnsembleException;

/** One server of a {@link TestingCluster}, or a server that a test manages itself. */
public class TestingZooKeeperServer implements Closeable {
    private final QuorumConfigBuilder members;
    private final InstanceSpec spec;
    private final long id;
    /** The process that knows this server. It is null before the first start and after closing. */
    private Ensemble ensemble;

    private boolean isClosed;

    /** Creates the first member of a list, without starting it. */
    public TestingZooKeeperServer(QuorumConfigBuilder members) {
        this(members, 0);
    }

    /** Creates the member at an index of a list, without starting it. */
    public TestingZooKeeperServer(QuorumConfigBuilder members, int index) {
        this(members, index, members.getInstanceSpec(index).getServerId());
    }

    TestingZooKeeperServer(QuorumConfigBuilder members, int index, long id) {
        this.members = members;
        this.spec = members.getInstanceSpec(index);
        this.id = id;
    }

    /** Returns the spec of this server. */
    public InstanceSpec getInstanceSpec() {
        return spec;
    }

    /** Returns the port for clients with which this server has started. */
    public int getLocalPort() {
        return spec.getPort();
    }

    /** Returns the member list with which this server starts. */
    public Collection<InstanceSpec> getInstanceSpecs() {
        return members.getInstanceSpecs();
    }

    /** Returns the fault API. A server must have been started. */
    public Ensemble getEnsemble() {
        return members.shared.get();
    }

    /**
     * Starts the server for the first time. Later calls have no effect; use {@link #restart}.
     *
     * @throws FailedServerStartException if a setting, a port or the directory is unusable
     */
    public synchronized void start() throws Exception {
        if (ensemble != null || isClosed) {
            return;
        }
        members.shared.acquire();
        try {
            launch();
        } catch (Exception error) {
            members.shared.release();
            throw error;
        }
        ensemble = getEnsemble();
    }

    /**
     * Stops the server if it is running, and starts it with the current system properties.
     *
     * @throws IllegalStateException if the server is closed
     */
    public synchronized void restart() throws Exception {
        if (isClosed) {
            throw new IllegalStateException("the server is closed; use stop() before a restart");
        }
        if (ensemble == null) {
            start();
        } else {
            stop();
            launch();
        }
    }

    /** Stops the server gracefully, and keeps its data. */
    public synchronized void stop() throws IOException {
        if (ensemble != null) {
            ensemble.stopServer(id);
        }
    }

    /** Stops the server without notifying its peers, and keeps its data. */
    public synchronized void kill() {
        if (ensemble != null) {
            ensemble.kill(id);
        }
    }

    /**
     * Stops the server permanently, and deletes its directory if the spec requests that. As in
     * Curator, this has no effect on a server that was never started.
     */
    @Override
    public synchronized void close() throws IOException {
        if (ensemble == null) {
            return;
        }
        try {
            kill();
        } finally {
            ensemble = null;
            isClosed = true;
            members.shared.release();
        }
        if (spec.deleteDataDirectoryOnClose() && spec.getDataDirectory().exists()) {
            try (Stream<Path> tree = Files.walk(spec.getDataDirectory().toPath())) {
                for (Path path : tree.sorted(Comparator.reverseOrder()).toArray(Path[]::new)) {
                    Files.deleteIfExists(path);
                }
            }
        }
    }

    private void launch() throws IOException {
        try {
            getEnsemble().startServer(Settings.of(id, spec, members.getInstanceSpecs()));
            if (members.size() == 1) {
                getEnsemble().leader();
            }
        } catch (EnsembleException error) {
            throw new FailedServerStartException(error);
        }
    }
}
