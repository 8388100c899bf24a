package keepright.curator;

import java.io.Closeable;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.List;

/** The member list with which a {@link TestingZooKeeperServer} starts. */
public class QuorumConfigBuilder implements Closeable {
    /** The process of the servers that are created from this list. */
    final SharedEnsemble shared;

    private final List<InstanceSpec> members;
    private final boolean wasEmpty;

    /** Lists these servers, or one new server if there are none. */
    public QuorumConfigBuilder(InstanceSpec... members) {
        this(members == null ? Collections.emptyList() : Arrays.asList(members));
    }

    /** Lists these servers, or one new server if there are none. */
    public QuorumConfigBuilder(Collection<InstanceSpec> members) {
        this(members, new SharedEnsemble());
    }

    QuorumConfigBuilder(Collection<InstanceSpec> members, SharedEnsemble shared) {
        this.shared = shared;
        this.members = new ArrayList<>(members);
        wasEmpty = members.isEmpty();
        if (wasEmpty) {
            this.members.add(InstanceSpec.newInstanceSpec());
        }
    }

    /** Returns whether the constructor has received no servers. */
    public boolean isFromRandom() {
        return wasEmpty;
    }

    /** Returns the member at an index, which starts at 0. */
    public InstanceSpec getInstanceSpec(int index) {
        return members.get(index);
    }

    /** Returns all members. */
    public List<InstanceSpec> getInstanceSpecs() {
        return Collections.unmodifiableList(members);
    }

    /** Returns the number of members. A single member runs standalone. */
    public int size() {
        return members.size();
    }

    /** Has no effect, because each server owns its files. */
    @Override
    public void close() {}
}
