package keepright.curator;

import static java.util.stream.Collectors.joining;
import static java.util.stream.Collectors.toList;

import java.io.Closeable;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;
import java.util.stream.Stream;
import keepright.testing.Ensemble;
import org.apache.zookeeper.ZooKeeper;

/** An ensemble whose servers run in one child process. Call {@link #start} before using it. */
public class TestingCluster implements Closeable {
    private final SharedEnsemble shared = new SharedEnsemble();
    private final Map<InstanceSpec, TestingZooKeeperServer> servers = new LinkedHashMap<>();
    private volatile boolean hasStarted;

    /** Creates this number of servers, with ids from 1, free ports and temporary directories. */
    public TestingCluster(int count) {
        this(makeSpecs(count));
    }

    /** Creates these servers. */
    public TestingCluster(InstanceSpec... specs) {
        this(Arrays.asList(specs));
    }

    /** Creates these servers. */
    public TestingCluster(Collection<InstanceSpec> specs) {
        this(withSameMembers(specs));
    }

    /** Creates a server for each key. The value is its member list, which must contain the key. */
    public TestingCluster(Map<InstanceSpec, Collection<InstanceSpec>> memberLists) {
        memberLists.forEach((spec, list) -> {
            QuorumConfigBuilder members = new QuorumConfigBuilder(list, shared);
            int index = members.getInstanceSpecs().indexOf(spec);
            if (index < 0) {
                throw new IllegalStateException(spec + " is missing from its own member list");
            }
            servers.put(spec, new TestingZooKeeperServer(members, index));
        });
    }

    /** Returns the member lists of a new cluster whose ids start at 1. */
    public static Map<InstanceSpec, Collection<InstanceSpec>> makeSpecs(int count) {
        return makeSpecs(count, true);
    }

    /** Returns the member lists of a new cluster. Without a reset, it gets the next unused ids. */
    public static Map<InstanceSpec, Collection<InstanceSpec>> makeSpecs(
            int count, boolean shouldResetIds) {
        // The reset of a parallel test could otherwise give two servers the same id.
        synchronized (InstanceSpec.class) {
            if (shouldResetIds) {
                InstanceSpec.reset();
            }
            Stream<InstanceSpec> specs = Stream.generate(InstanceSpec::newInstanceSpec);
            return withSameMembers(specs.limit(count).collect(toList()));
        }
    }

    /** Returns the addresses of all servers, for a ZooKeeper client. */
    public String getConnectString() {
        return servers.keySet().stream().map(InstanceSpec::getConnectString).collect(joining(","));
    }

    /** Returns the specs of all servers. */
    public Collection<InstanceSpec> getInstances() {
        return new ArrayList<>(servers.keySet());
    }

    /** Returns all servers. */
    public List<TestingZooKeeperServer> getServers() {
        return new ArrayList<>(servers.values());
    }

    /** Returns the fault API of a cluster that has been started. It uses the ids of the specs. */
    public Ensemble getEnsemble() {
        return shared.get();
    }

    /** Starts all servers. If they list only each other, waits until they serve clients. */
    public void start() throws Exception {
        boolean shouldWait = !hasStarted && !servers.isEmpty();
        for (TestingZooKeeperServer server : getServers()) {
            server.start();
            shouldWait &= servers.keySet().containsAll(server.getInstanceSpecs());
        }
        hasStarted = true;
        if (shouldWait) {
            getEnsemble().leader();
        }
    }

    /** Stops all servers gracefully, and keeps their data. */
    public void stop() throws IOException {
        endAll(server -> server::stop);
    }

    /** Stops all servers permanently, and deletes their directories unless the specs keep them. */
    @Override
    public void close() throws IOException {
        endAll(server -> server);
    }

    /** Stops a server without notifying its peers. Returns false if it is not in this cluster. */
    public boolean killServer(InstanceSpec spec) throws Exception {
        Optional.ofNullable(servers.get(spec)).ifPresent(TestingZooKeeperServer::kill);
        return servers.containsKey(spec);
    }

    /** Restarts a server with its ports and data. Returns false if it is not in this cluster. */
    public boolean restartServer(InstanceSpec spec) throws Exception {
        TestingZooKeeperServer server = servers.get(spec);
        if (server != null) {
            server.restart();
        }
        return server != null;
    }

    /** Returns the server to which a client is connected, or null if there is none. */
    public InstanceSpec findConnectionInstance(ZooKeeper client) throws Exception {
        Long id = getEnsemble().status().sessions().get(client.getSessionId());
        return servers.keySet().stream()
                .filter(spec -> id != null && spec.getServerId() == id)
                .findAny()
                .orElse(null);
    }

    /** Continues after an error, so that no server remains running. */
    private void endAll(Function<TestingZooKeeperServer, Closeable> action) throws IOException {
        IOException failure = new IOException("cannot stop all servers cleanly");
        for (TestingZooKeeperServer server : getServers()) {
            try {
                action.apply(server).close();
            } catch (IOException | RuntimeException error) {
                failure.addSuppressed(error);
            }
        }
        if (failure.getSuppressed().length > 0) {
            throw failure;
        }
    }

    private static Map<InstanceSpec, Collection<InstanceSpec>> withSameMembers(
            Collection<InstanceSpec> specs) {
        Map<InstanceSpec, Collection<InstanceSpec>> memberLists = new LinkedHashMap<>();
        specs.forEach(spec -> memberLists.put(spec, specs));
        return Collections.unmodifiableMap(memberLists);
    }
}
