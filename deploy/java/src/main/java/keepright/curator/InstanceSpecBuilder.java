package keepright.curator;

import java.io.File;
import java.util.HashMap;
import java.util.Map;

/** Builds an {@link InstanceSpec}, as Curator does after release 5.9. */
public class InstanceSpecBuilder {
    private int id = -1;
    private String host;
    private int clientPort = -1;
    private int peerPort = -1;
    private int electionPort = -1;
    private int tickMs = -1;
    private int maxConnections = -1;
    private Map<String, String> settings;
    private File directory;
    private boolean isTemporary = true;

    /** Sets the id of the server in a cluster. */
    public InstanceSpecBuilder withServerId(int id) {
        this.id = id;
        return this;
    }

    /** Sets the host on which the server listens. */
    public InstanceSpecBuilder withHostname(String host) {
        this.host = host;
        return this;
    }

    /** Sets the port for clients. */
    public InstanceSpecBuilder withPort(int clientPort) {
        this.clientPort = clientPort;
        return this;
    }

    /** Sets the UDP port for the other servers. */
    public InstanceSpecBuilder withQuorumPort(int peerPort) {
        this.peerPort = peerPort;
        return this;
    }

    /** Sets the election port, which keepright lists but does not use. */
    public InstanceSpecBuilder withElectionPort(int electionPort) {
        this.electionPort = electionPort;
        return this;
    }

    /** Sets {@code tickTime} in milliseconds. */
    public InstanceSpecBuilder withTickTime(int tickMs) {
        this.tickMs = tickMs;
        return this;
    }

    /** Sets the limit of connections from one address. */
    public InstanceSpecBuilder withMaxClientCnxns(int maxConnections) {
        this.maxConnections = maxConnections;
        return this;
    }

    /** Sets other keys of zoo.cfg. */
    public InstanceSpecBuilder withCustomProperties(Map<String, String> settings) {
        this.settings = settings;
        return this;
    }

    /** Sets the data directory. */
    public InstanceSpecBuilder withDataDirectory(File directory) {
        this.directory = directory;
        return this;
    }

    /** Also sets whether closing the server deletes the directory, which is the default. */
    public InstanceSpecBuilder withDataDirectory(File directory, boolean isTemporary) {
        this.isTemporary = isTemporary;
        return withDataDirectory(directory);
    }

    /** Returns a spec. Each call chooses a new id, ports and a directory, unless they were set. */
    public InstanceSpec build() {
        return new InstanceSpec(directory, clientPort, electionPort, peerPort, isTemporary, id,
                tickMs, maxConnections, settings == null ? null : new HashMap<>(settings), host);
    }
}
