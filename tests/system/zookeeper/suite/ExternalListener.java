package suite;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.zookeeper.server.ServerCnxn;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

/**
 * Replaces both of ZooKeeper's listeners, so that no client can reach a server in the tests' JVM. The
 * test's server object stays idle, and only provides the settings of a standalone server.
 */
public class ExternalListener extends ServerCnxnFactory {
    /** The client port of the standalone server that started last. */
    public static int latestPort;

    private InetSocketAddress address;
    private int perClient;
    private ExternalServer server;

    @Override
    public void configure(InetSocketAddress address, int perClient, int backlog, boolean secure) {
        this.address = address;
        this.perClient = perClient;
        this.secure = secure;
    }

    @Override
    public void startup(ZooKeeperServer idle, boolean starts) throws IOException {
        setZooKeeperServer(idle);
        String port = secure ? "secureClientPort" : "clientPort";
        List<String> lines = new ArrayList<>(List.of(
            port + "=" + getLocalPort(), "tickTime=" + idle.getTickTime(), "maxClientCnxns=" + perClient,
            "reconfigEnabled=" + idle.isReconfigEnabled()));
        if (!address.getAddress().isAnyLocalAddress()) {
            lines.add(port + "Address=" + address.getHostString());
        }
        server = new ExternalServer(idle.getTxnLogFactory().getSnapDir().getParentFile(), 1, lines);
        server.awaitListener(address);
        latestPort = getLocalPort();
    }

    @Override
    public void shutdown() {
        if (server != null) {
            server.stop();
        }
    }

    @Override
    public void join() {}

    @Override
    public int getLocalPort() {
        return address.getPort();
    }

    @Override
    public InetSocketAddress getLocalAddress() {
        return address;
    }

    @Override
    public int getMaxClientCnxnsPerHost() {
        return perClient;
    }

    @Override
    public void setMaxClientCnxnsPerHost(int perClient) {
        this.perClient = perClient;
    }

    @Override
    public int getSocketListenBacklog() {
        return -1;
    }

    @Override
    public Iterable<ServerCnxn> getConnections() {
        throw inside();
    }

    @Override
    public Iterable<Map<String, Object>> getAllConnectionInfo(boolean brief) {
        throw inside();
    }

    @Override
    public void start() {
        throw inside();
    }

    @Override
    public void reconfigure(InetSocketAddress address) {
        throw inside();
    }

    @Override
    public void closeAll(ServerCnxn.DisconnectReason reason) {
        throw inside();
    }

    @Override
    public void resetAllConnectionStats() {
        throw inside();
    }

    private static RuntimeException inside() {
        return new UnsupportedOperationException("the listener is in another process");
    }
}
