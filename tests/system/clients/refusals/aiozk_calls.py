"""The driver of aiozk. ../test_refusals.py describes its interface."""

import asyncio
import os
import sys

from aiozk import ZKClient
from aiozk.exc import ZKError
from aiozk.retry import RetryPolicy


async def multi(client, path):
    async with client.begin_transaction() as transaction:
        transaction.check_version(path, -1)
        transaction.set_data(path, b"a")


CALLS = {
    "create": lambda client, path: client.create(f"{path}/a"),
    "set": lambda client, path: client.set_data(path, b"a"),
    "watch": lambda client, path: client.exists(path, watch=True),
    "multi": multi,
    "Lock": lambda client, path: client.recipes.Lock(path).acquire(),
    "LeaderElection": lambda client, path: client.recipes.LeaderElection(path).volunteer(),
}


async def run(root):
    client = ZKClient(os.environ["HOSTS"], session_timeout=20, retry_policy=RetryPolicy.n_times(4))
    await client.start()
    await client.create(f"{root}/held", ephemeral=True)
    try:
        await CALLS[os.path.basename(root)](client, f"{root}/refused")
        outcome = "silent"
    except ZKError:
        outcome = "error"
    print("=", root, outcome, "kept" if await client.exists(f"{root}/held") else "lost", flush=True)
    await client.close()


async def main():
    await asyncio.gather(*map(run, sys.argv[1:]))


asyncio.run(main())
