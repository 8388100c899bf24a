package keepright.testing;

import java.net.InetAddress;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;

/**
 * The options for {@link Ensemble#startServer}. By default, a new server gets free ports, and a
 * known server keeps its ports.
 */
public final class ServerOptions {
    final Map<String, Object> arguments = new HashMap<>();

    /** Creates the default options for the server with this id. */
    public ServerOptions(long server) {
        arguments.put("server", server);
    }

    /** Sets the local address for clients. The default is 127.0.0.1. */
    public ServerOptions clientHost(InetAddress host) {
        return with("client_host", host.getHostAddress());
    }

    /** Sets the TCP port for clients. */
    public ServerOptions clientPort(int port) {
        return with("client_port", port);
    }

    /** Sets the UDP port for the other servers. */
    public ServerOptions peerPort(int port) {
        return with("peer_port", port);
    }

    /** Sets the directory for the server's data and its zoo.cfg. Existing data is reused. */
    public ServerOptions directory(Path directory) {
        return with("directory", directory.toAbsolutePath());
    }

    /**
     * Sets keys of zoo.cfg, which override those of the ensemble. Without {@code server.N} keys,
     * the member list has all servers that the ensemble has started so far.
     */
    public ServerOptions settings(Map<String, ?> settings) {
        return with("settings", new HashMap<>(settings));
    }

    private ServerOptions with(String name, Object value) {
        arguments.put(name, value);
        return this;
    }
}
