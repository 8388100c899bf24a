package keepright.testing;

import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Stream;

/** The state of an ensemble at one moment. */
public final class Status {
    /** The role that a server reports. A partitioned leader may not have stepped down yet. */
    public enum Role {
        /** The server leads, or runs standalone. */
        LEADER,
        /** The server serves clients under another server. */
        FOLLOWER,
        /** The server is running, and has no leader yet. */
        LOOKING,
        /** The server is paused. */
        PAUSED,
        /** The server was killed or stopped, or has failed. */
        DOWN
    }

    private final Map<?, ?> response;

    Status(Map<?, ?> response) {
        this.response = response;
    }

    /** Returns the ids of all servers in ascending order. */
    public long[] servers() {
        return objects("servers").mapToLong(server -> (Long) server.get("id")).toArray();
    }

    /** Returns the role of a server. */
    public Role role(long server) {
        return Role.valueOf(field(server, "role").toUpperCase(Locale.ROOT));
    }

    /** Returns the client address of a server, as {@code host:port}. */
    public String address(long server) {
        return field(server, "address");
    }

    /** Returns the sessions that have a connection, each with the id of its server. */
    public Map<Long, Long> sessions() {
        Map<Long, Long> sessions = new TreeMap<>();
        objects("sessions").forEach(session -> {
            String digits = ((String) session.get("id")).substring("0x".length());
            sessions.put(Long.parseUnsignedLong(digits, 16), (Long) session.get("server"));
        });
        return sessions;
    }

    /** Returns the number of calls of {@code dropResponse} that have not affected a write yet. */
    public int pendingDrops() {
        return ((Long) response.get("pending_drops")).intValue();
    }

    @Override
    public String toString() {
        return response.toString();
    }

    private String field(long id, String name) {
        return (String) objects("servers")
                .filter(server -> server.get("id").equals(id))
                .findAny()
                .orElseThrow(() -> new EnsembleException("there is no server " + id))
                .get(name);
    }

    private Stream<Map<?, ?>> objects(String name) {
        return ((List<?>) response.get(name)).stream().map(item -> (Map<?, ?>) item);
    }
}
