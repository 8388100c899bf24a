package suite;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.apache.zookeeper.client.FourLetterWordMain;
import org.apache.zookeeper.common.X509Exception;
import org.apache.zookeeper.server.quorum.QuorumPeer;
import org.apache.zookeeper.server.quorum.flexible.QuorumVerifier;

/** Replaces a member of an ensemble that a test constructs. */
public class ExternalPeer extends QuorumPeer {
    private final File directory;
    private ExternalServer server;
    private volatile boolean isStarted;

    /** The last argument may be a quorum system, or an oracle, which only matters with two voters. */
    public ExternalPeer(Map<Long, QuorumServer> members, File directory, File logs, int port, int election,
            long id, int tick, int init, int sync, int connect, Object... more) throws IOException {
        super(members, directory, logs, port, election, id, tick, init, sync, connect,
            more.length > 0 && more[0] instanceof QuorumVerifier quorums ? quorums : null);
        this.directory = directory;
    }

    @Override
    public synchronized void start() {
        List<String> lines = List.of(
            "tickTime=" + getTickTime(),
            "initLimit=" + getInitLimit(),
            "syncLimit=" + getSyncLimit(),
            "maxClientCnxns=0",
            "standaloneEnabled=false",
            "reconfigEnabled=" + isReconfigEnabled(),
            "localSessionsEnabled=" + areLocalSessionsEnabled(),
            "localSessionsUpgradingEnabled=" + isLocalSessionsUpgradingEnabled(),
            "clientPort=" + getClientPort(),
            getQuorumVerifier().toString().replaceAll("version=.*", ""));
        try {
            server = new ExternalServer(directory, getMyId(), lines);
            isStarted = true;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    @Override
    public void shutdown() {
        isStarted = false;
        if (server != null) {
            server.stop();
        }
    }

    @Override
    public synchronized ServerState getPeerState() {
        // A running server accepts no connections for a moment while it moves its client port.
        for (int attempt = 0; isStarted && attempt < 100; attempt++) {
            try {
                String status = FourLetterWordMain.send4LetterWord("127.0.0.1", getClientPort(), "srvr");
                return switch (status.replaceAll("(?s).*Mode: (\\w+).*", "$1")) {
                    case "leader" -> ServerState.LEADING;
                    case "follower" -> ServerState.FOLLOWING;
                    case "observer" -> ServerState.OBSERVING;
                    default -> ServerState.LOOKING;
                };
            } catch (IOException | X509Exception error) {
                System.err.println("server " + getMyId() + " has not responded to srvr: " + error);
                LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(50));
            }
        }
        return ServerState.LOOKING;
    }
}
