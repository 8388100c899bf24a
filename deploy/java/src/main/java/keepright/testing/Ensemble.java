package keepright.testing;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/**
 * A ZooKeeper-compatible ensemble on free loopback ports, into which a test can inject faults.
 *
 * <p>The servers run in a child process, which ends at {@link #close} or with this JVM. They are
 * numbered from 1. A session is identified by {@code ZooKeeper.getSessionId()}. All methods are
 * thread-safe, and throw an {@link EnsembleException} if the ensemble rejects the command.
 *
 * @see WithEnsemble
 */
public final class Ensemble implements AutoCloseable {
    private final ClusterProcess process;

    private Ensemble(String storage, int servers, String... settings) {
        List<String> options = new ArrayList<>(Arrays.asList(storage, "--servers=" + servers));
        for (String setting : settings) {
            options.add("-D" + setting);
        }
        process = new ClusterProcess(options);
    }

    /**
     * Starts servers that keep their data in memory, and waits until they serve clients.
     *
     * @param servers the number of servers, from 0 to 9
     * @param settings keys of zoo.cfg for all servers, each as {@code key=value}
     */
    public static Ensemble start(int servers, String... settings) {
        return new Ensemble("--in-memory", servers, settings);
    }

    /** Starts servers that keep their data in a directory. Existing data is reused. */
    public static Ensemble start(Path directory, int servers, String... settings) {
        return new Ensemble("--dir=" + directory, servers, settings);
    }

    /** Returns the current addresses of all servers, for a ZooKeeper client. */
    public String connectString() {
        return (String) call("status").get("connect_string");
    }

    /** Returns the servers, the connected sessions and the pending faults. */
    public Status status() {
        return new Status(call("status"));
    }

    /** Waits until every server that can reach a quorum serves, and returns the leader's id. */
    public long leader() {
        return (Long) call("wait-for-leader").get("leader");
    }

    /** Ends a session and deletes its ephemeral znodes. Its client sees that it has expired. */
    public void expireSession(long session) {
        call("expire-session", "session", session);
    }

    /** Closes the connection of a session. The client may reconnect immediately. */
    public void dropConnection(long session) {
        call("drop-connection", "session", session);
    }

    /** Closes the connection of a session, and rejects new ones until it is unblocked. */
    public void blockSession(long session) {
        call("block-session", "session", session);
    }

    /** Lets the client of a blocked session reconnect. */
    public void unblockSession(long session) {
        call("unblock-session", "session", session);
    }

    /**
     * Commits the next successful write to this znode or to one below it, and closes the
     * connection instead of responding. The path includes any chroot or Curator namespace.
     */
    public void dropResponse(String path) {
        call("drop-response", "path", path);
    }

    /** Does the same as {@link #dropResponse(String)}, but only for a write of this session. */
    public void dropResponse(String path, long session) {
        call("drop-response", "path", path, "session", session);
    }

    /** Delays all responses and watch events. Zero ends the delay. */
    public void delayResponses(Duration delay) {
        call("delay-responses", "ms", delay.toMillis());
    }

    /** Delays the responses and watch events of one session. Zero ends the delay. */
    public void delayResponses(Duration delay, long session) {
        call("delay-responses", "ms", delay.toMillis(), "session", session);
    }

    /** Starts a new server, or one that is down. Returns its line for a reconfig request. */
    public String startServer(ServerOptions options) {
        return (String) process.call("start-server", options.arguments).get("line");
    }

    /** Stops a server as SIGTERM would. A leader first transfers its leadership. */
    public void stopServer(long server) {
        call("stop-server", "server", server);
    }

    /** Stops a server as {@code kill -9} would. The server keeps its data. */
    public void kill(long server) {
        call("kill", "server", server);
    }

    /** Starts a server again on the same ports. Kills it first if it is running. */
    public void restart(long server) {
        call("restart", "server", server);
    }

    /** Freezes a server as SIGSTOP would. Its connections stay open. */
    public void pause(long server) {
        call("pause", "server", server);
    }

    /** Lets a paused server continue. */
    public void resume(long server) {
        call("resume", "server", server);
    }

    /** Drops all traffic between these servers and the others. Clients still reach them. */
    public void partition(long... servers) {
        call("partition", "servers", Arrays.stream(servers).boxed().collect(Collectors.toList()));
    }

    /** Ends all partitions. */
    public void heal() {
        call("heal");
    }

    /** Lets time pass for TTL znodes, containers and the sessions that have no connection. */
    public void advanceClock(Duration time) {
        call("advance-clock", "ms", time.toMillis());
    }

    /** Stops all servers, and waits until they have stopped. */
    @Override
    public void close() {
        process.stop();
    }

    private Map<?, ?> call(String command, Object... namesAndValues) {
        Map<String, Object> arguments = new HashMap<>();
        for (int index = 0; index < namesAndValues.length; index += 2) {
            arguments.put((String) namesAndValues[index], namesAndValues[index + 1]);
        }
        return process.call(command, arguments);
    }
}
