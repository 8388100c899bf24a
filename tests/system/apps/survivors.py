"""Helpers for the tests in which an application must not notice that the leader is killed."""

import contextlib

from kazoo.client import KazooClient

from harness.process import LIMIT, background

# The timeout in seconds for the start of a Java server, which takes minutes on a busy machine.
START_LIMIT = 300


class Survivors(contextlib.ExitStack):
    """The two followers of an ensemble, and the processes of an application that uses them.

    `hosts` is the connect string of the followers, and `client` is a kazoo session on them.
    """

    def __init__(self, servers):
        super().__init__()
        self.servers, self.leader = servers, servers.wait_serving()
        self.hosts = ",".join(servers.host(sid) for sid in servers.ids if sid != self.leader)
        self.client = KazooClient(self.hosts, timeout=20, command_retry={"max_tries": 10})
        self.client.start(LIMIT)
        self.callback(self.client.close)
        self.callback(self.client.stop)

    def spawn(self, command, log, environment=None):
        """Start a process, which is killed at the end of the test."""
        return self.enter_context(background(*command, log=log, env=environment))

    def children(self, path):
        exists = self.client.retry(self.client.exists, path)
        return sorted(self.client.retry(self.client.get_children, path)) if exists else []

    def owners(self, paths):
        """Return the zxid that created each ephemeral znode, and the session that owns it."""
        stats = {path: self.client.retry(self.client.exists, path) for path in paths}
        return {path: stat and (stat.czxid, stat.ephemeralOwner) for path, stat in stats.items()}

    @contextlib.contextmanager
    def unchanged(self, paths):
        """Check that the body changes neither these ephemeral znodes nor their connections."""
        before = self.owners(paths)
        assert all(before.values()), f"some znodes are missing: {before}"
        sessions = [session for _, session in before.values()]
        connections = list(map(self.servers.connection_of, sessions))
        yield
        changed = [path for path, owner in self.owners(paths).items() if owner != before[path]]
        assert not changed, f"these znodes were deleted or created again: {changed}"
        after = list(map(self.servers.connection_of, sessions))
        assert after == connections, f"the application reconnected: {connections} became {after}"

    def kill_leader(self):
        """Kill the leader, and wait for its successor."""
        assert self.servers.kill_leader() == self.leader, "the leader changed before it was killed"
        print(f"    server {self.servers.wait_serving()} leads")
