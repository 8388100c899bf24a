package suite;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.zookeeper.server.quorum.QuorumPeerTestBase;

/** Replaces a server that a test starts from a configuration file. */
public class ExternalMain extends QuorumPeerTestBase.TestQPMain {
    private ExternalServer server;

    @Override
    protected void initializeAndRun(String[] arguments) throws IOException {
        Path config = Path.of(arguments[0]);
        long id = Long.parseLong(Files.readString(config.resolveSibling("data/myid")));
        synchronized (this) {
            // The tests give a standalone server the id -1.
            server = new ExternalServer(config.getParent().toFile(), id < 0 ? 1 : id, Files.readAllLines(config));
        }
        server.ended.join();
    }

    @Override
    public synchronized void shutdown() {
        if (server != null) {
            server.stop();
        }
    }
}
