"""Checks that a keepright server under a ZooKeeper leader handles each kind of request."""

import subprocess
import threading
import time

import pytest
from kazoo import exceptions
from kazoo.protocol.serialization import Create2
from kazoo.security import OPEN_ACL_UNSAFE, make_acl, make_digest_acl

from harness.clients import connected

LIMIT_S = 60


class CreateContainer(Create2):
    """The request that Curator sends for the parent of a lock. kazoo lacks it."""

    type = 19


def check(servers, sid):
    """Send requests to the keepright server `sid`, and compare the results with the leader's."""
    root, leader = f"/features-{sid}", servers.host(servers.leader())
    with connected(servers.host(sid), timeout=4) as own, connected(leader) as other:
        path, stat = own.create(root, b"a", include_data=True)
        assert (path, stat) == (root, other.exists(root))
        with pytest.raises(exceptions.NodeExistsError):
            own.create(root)
        assert own.set(root, b"b", 0) == other.exists(root)
        with pytest.raises(exceptions.BadVersionError):
            own.delete(root, 0)

        transaction = own.transaction()
        transaction.create(f"{root}/s", sequence=True)
        transaction.check(root, 1)
        assert transaction.commit() == [f"{root}/s0000000000", True]
        transaction = own.transaction()
        transaction.create(f"{root}/t")
        transaction.check(root, 7)
        errors = [exceptions.RolledBackError, exceptions.BadVersionError]
        assert list(map(type, transaction.commit())) == errors

        # A client cannot see that a znode is a container, but the digest depends on it.
        result = own.handler.async_result()
        own._call(CreateContainer(f"{root}-container", b"", OPEN_ACL_UNSAFE, 4), result)
        assert result.get(LIMIT_S)[0] == f"{root}-container"

        # The leader checks ACLs, so the request must carry the connection's identities.
        own.create(f"{root}/private", acl=[make_digest_acl("user", "word", all=True)])
        with pytest.raises(exceptions.NoAuthError):
            own.set(f"{root}/private", b"")
        own.add_auth("digest", "user:word")
        own.set_acls(f"{root}/private", [make_acl("ip", "127.0.0.1", all=True)])
        own.set(f"{root}/private", b"x" * 900_000)

        changed = threading.Event()
        own.get(root, watch=lambda _: changed.set())
        for number in range(50):
            other.set(root, b"%d" % number)
            own.sync(root)
            assert own.get(root)[0] == b"%d" % number
        assert changed.wait(LIMIT_S)

        # Only pings keep this session alive, and only the keepright server receives them.
        own.create(f"{root}/alive", ephemeral=True)
        time.sleep(8)
        assert other.exists(f"{root}/alive").ephemeralOwner == own.client_id[0]
        with pytest.raises(exceptions.ZookeeperError):
            own.reconfig(joining=None, leaving="2", new_members=None)
    with connected(leader) as other:
        assert not other.exists(f"{root}/alive")
    command = [servers.binary, "move-leader", servers.host(sid)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S)
    assert done.returncode != 0, done.stdout


def fill(servers, count):
    """Create `count` znodes of 100 bytes, 1,000 under each parent."""
    with connected(servers.hosts) as session:
        for parent in range(count // 1000):
            transaction = session.transaction()
            transaction.create(f"/tree-{parent}")
            for child in range(999):
                transaction.create(f"/tree-{parent}/{child}", b"x" * 100)
            assert all(isinstance(path, str) for path in transaction.commit())
