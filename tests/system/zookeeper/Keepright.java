import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.zookeeper.server.ServerCnxn;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

/**
 * Replaces ZooKeeper's client listener with a keepright process. The server that Apache's tests start
 * stays idle, and clients connect to keepright. The test's system properties become configuration keys.
 */
public class Keepright extends ServerCnxnFactory {
    /** ZooKeeper reads this property once. One test removes it, and later tests need it. */
    private static final String SUPERUSER = "zookeeper.DigestAuthenticationProvider.superDigest";
    private static final String SUPER_DIGEST = System.getProperty(SUPERUSER);

    private InetSocketAddress address;
    private int perClient;
    private Process process;

    @Override
    public void configure(InetSocketAddress address, int perClient, int backlog, boolean secure) throws IOException {
        if (secure) {
            throw new IOException("only tests without TLS are supported");
        }
        this.address = address;
        this.perClient = perClient;
    }

    @Override
    public void startup(ZooKeeperServer idle, boolean starts) throws IOException {
        setZooKeeperServer(idle);
        // Store the data next to the test server's files, so that both are deleted together.
        File home = new File(idle.getTxnLogFactory().getSnapDir().getParentFile(), "keepright");
        home.mkdirs();
        File config = new File(home, "zoo.cfg");
        Files.writeString(config.toPath(), "tickTime=" + idle.getTickTime() + "\ndataDir=" + home + "\nclientPort=" + getLocalPort()
            + "\nmaxClientCnxns=" + perClient + "\nadmin.enableServer=false\n");
        List<String> command = new ArrayList<>(
            List.of(System.getenv("KEEPRIGHT"), "server", "--config", config.getPath(), "-D" + SUPERUSER + "=" + SUPER_DIGEST));
        for (String key : System.getProperties().stringPropertyNames()) {
            boolean counts = key.startsWith("zookeeper.") || key.equals("readonlymode.enabled") || key.equals("java.security.auth.login.config");
            // keepright does not have the test-only providers or ZooKeeper's example provider.
            boolean isTests = System.getProperty(key).matches("org.apache.zookeeper.(test|server.auth.KeyAuth).*");
            if (counts && !isTests && !List.of("zookeeper.serverCnxnFactory", SUPERUSER).contains(key)) {
                command.add("-D" + key + "=" + System.getProperty(key));
            }
        }
        process = new ProcessBuilder(command).redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.appendTo(log())).start();
        // The process must not outlive the tests, even if they fail.
        Runtime.getRuntime().addShutdownHook(new Thread(process::destroyForcibly));
    }

    private static File log() {
        return new File(System.getenv("KEEPRIGHT_LOG"));
    }

    @Override
    public void shutdown() {
        if (process != null) {
            process.destroy();
            join();
        }
    }

    @Override
    public void join() {
        process.onExit().join();
    }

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
        return List.of();
    }

    @Override
    public Iterable<Map<String, Object>> getAllConnectionInfo(boolean brief) {
        return List.of();
    }

    @Override
    public void start() {}

    @Override
    public void reconfigure(InetSocketAddress address) {}

    @Override
    public void closeAll(ServerCnxn.DisconnectReason reason) {}

    @Override
    public void resetAllConnectionStats() {}
}
