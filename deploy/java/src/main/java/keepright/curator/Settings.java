package keepright.curator;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.nio.file.Paths;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import keepright.testing.ServerOptions;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;

/** Collects the configuration that a ZooKeeper server in this JVM would have under Curator. */
final class Settings {
    private static final int DEFAULT_TICK_MS = 1000;

    /** The system properties that ZooKeeper reads. */
    private static final Pattern ZOOKEEPER_PROPERTY = Pattern.compile(
            "zookeeper\\..+|znode\\.container\\..+|jute\\.maxbuffer|readonlymode\\.enabled"
                    + "|java\\.security\\.(auth\\.login\\.config|krb5\\.(conf|realm))");

    /** The properties among them that configure only clients, such as Kafka's, or the JVM. */
    private static final Pattern CLIENT_PROPERTY = Pattern.compile(
            "zookeeper\\.(sasl\\.client.*|client\\.secure|ssl\\.(client\\.)?enabled?"
                    + "|clientCnxnSocket|disableAutoWatchReset|request\\.timeout|kinit|jmx\\..+)");

    /**
     * The keys that ZooKeeper reads only from its file. A property with such a name belongs to a
     * client or to the application, as {@code zookeeper.server.port} does.
     */
    private static final Pattern FILE_KEY = Pattern.compile(
            "(server|group|weight|autopurge|metricsProvider|quorum\\.auth)\\..+|myid|peerType"
                    + "|dataLogDir|dynamicConfigFile|(c|secureC)lientPort.*|(init|sync)Limit"
                    + "|maxSessionTimeout|maxClientCnxns|localSessions.+|standaloneEnabled"
                    + "|sslQuorum|portUnification|quorumListenOnAllIPs");

    private Settings() {}

    /** Returns the options of one member. Custom properties override all other sources. */
    static ServerOptions of(long id, InstanceSpec spec, List<InstanceSpec> members)
            throws UnknownHostException {
        Map<String, String> keys = new HashMap<>();
        // Tests that were written for ZooKeeper expect an election to disconnect their clients.
        keys.put("holdConnectionsDuringElection", "false");
        keys.put("reconfigEnabled", String.valueOf(QuorumPeerConfig.isReconfigEnabled()));
        for (String name : System.getProperties().stringPropertyNames()) {
            if (ZOOKEEPER_PROPERTY.matcher(name).matches()
                    && !CLIENT_PROPERTY.matcher(name).matches()
                    && !FILE_KEY.matcher(withoutPrefix(name)).matches()) {
                keys.put(withoutPrefix(name), System.getProperty(name, ""));
            }
        }
        // Curator overrides these two properties.
        keys.put("4lw.commands.whitelist", "*");
        keys.put("admin.enableServer", "false");
        putSpec(keys, spec);
        if (members.size() > 1) {
            members.forEach(member -> keys.put("server." + member.getServerId(), line(member)));
        }
        spec.getCustomProperties()
                .forEach((name, value) -> keys.put(withoutPrefix(name), String.valueOf(value)));
        return new ServerOptions(id)
                .directory(Paths.get(keys.remove("dataDir")))
                .clientHost(InetAddress.getByName(keys.remove("clientPortAddress")))
                .clientPort(Integer.parseInt(keys.remove("clientPort")))
                .settings(keys);
    }

    private static void putSpec(Map<String, String> keys, InstanceSpec spec) {
        keys.put("dataDir", spec.getDataDirectory().getPath());
        keys.put("clientPortAddress", spec.getHostname());
        keys.put("clientPort", String.valueOf(spec.getPort()));
        int tickMs = spec.getTickTime() > 0 ? spec.getTickTime() : DEFAULT_TICK_MS;
        keys.put("tickTime", String.valueOf(tickMs));
        keys.put("minSessionTimeout", String.valueOf(tickMs));
        if (spec.getMaxClientCnxns() != -1) {
            keys.put("maxClientCnxns", String.valueOf(spec.getMaxClientCnxns()));
        }
        if (Boolean.getBoolean("readonlymode.enabled")) {
            keys.put("localSessionsEnabled", "true");
            keys.put("localSessionsUpgradingEnabled", "true");
        }
    }

    private static String line(InstanceSpec member) {
        String ports = member.getQuorumPort() + ":" + member.getElectionPort();
        return member.getHostname() + ":" + ports + ";" + member.getConnectString();
    }

    private static String withoutPrefix(String name) {
        return name.replaceFirst("^zookeeper\\.", "");
    }
}
