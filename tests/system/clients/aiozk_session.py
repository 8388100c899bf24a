"""Checks that an aiozk session survives the failure of its server. See harness/clients.py."""

import asyncio
import os

from aiozk import WatchEvent, ZKClient
from aiozk.protocol import SyncRequest
from aiozk.states import States

# The timeout of each wait in seconds.
LIMIT = 30


async def main():
    client, other = [ZKClient(os.environ["HOSTS"], session_timeout=10) for _ in range(2)]
    await client.start()
    await other.start()

    print("- a transaction", flush=True)
    transaction = client.begin_transaction()
    transaction.create("/a", b"one")
    transaction.set_data("/a", b"two", 0)
    await transaction.commit()
    assert await client.get_data("/a") == b"two"

    print("- the session, its ephemeral and its watch outlive the server", flush=True)
    await client.create("/eph", b"mine", ephemeral=True)
    fires = client.wait_for_events([WatchEvent.DATA_CHANGED], "/a")
    await client.get_data("/a", watch=True)
    session = client.session.session_id
    print(f"KILL 0x{session % (1 << 64):x}", flush=True)
    # The client notices the lost connection at its next heartbeat.
    await asyncio.wait_for(client.session.state.wait_for(States.SUSPENDED), LIMIT)
    await asyncio.wait_for(client.session.ensure_safe_state(), LIMIT)
    assert client.session.session_id == session, "another session"
    assert await client.exists("/eph"), "the ephemeral has gone"
    # aiozk restores its watches with zxid 0, so this watch fires on any server without a change.
    await asyncio.wait_for(fires, LIMIT)

    print("- the session ends, and its ephemeral with it", flush=True)
    gone = other.wait_for_events([WatchEvent.DELETED], "/eph")
    await other.send(SyncRequest(path="/"))
    assert await other.exists("/eph", watch=True)
    await client.close()
    await asyncio.wait_for(gone, LIMIT)
    await other.close()
    print("PASSED", flush=True)


asyncio.run(main())
