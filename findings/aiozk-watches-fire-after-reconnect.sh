#!/bin/sh
# aiozk 0.32.0 (Python): every watch fires after a reconnect, even if nothing has changed.
#
# The setWatches request carries the last zxid that the client has seen, so that the server triggers
# only missed changes. aiozk resets that zxid while it resumes the session and sends 0. The script
# uses a minimal server that responds with zxid 1000, and prints the zxid that the client sends.
#
# Workaround: Read the znode and compare it after each event.
#
# Requires Python with venv and pip. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check aiozk==0.32.0
cat > "$dir/watches.py" <<'PYTHON'
import asyncio
import logging
import os
import struct

from aiozk import WatchEvent, ZKClient

logging.disable()
ZXID = 1000
STAT = struct.pack("!qqqqiiiqiiq", 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1)


async def main():
    told = asyncio.get_running_loop().create_future()
    sessions = []

    async def serve(reader, writer):
        async def frame():
            return await reader.readexactly(struct.unpack("!i", await reader.readexactly(4))[0])

        def answer(body):
            writer.write(struct.pack("!i", len(body)) + body)

        first = await reader.readexactly(4)
        if first == b"srvr":
            writer.write(b"Zookeeper version: 3.9.4-0, built on 2025-08-19 19:53 UTC\n")
            writer.close()
            return
        seen = struct.unpack_from("!iq", await reader.readexactly(struct.unpack("!i", first)[0]))[1]
        sessions.append(seen)
        answer(struct.pack("!iiqi16s", 0, 10000, 7, 16, b"p" * 16))
        while True:
            request = await frame()
            xid, kind = struct.unpack_from("!ii", request)
            if kind == 101:
                told.set_result(struct.unpack_from("!q", request, 8)[0])
            answer(struct.pack("!iqi", xid, ZXID, 0) + (struct.pack("!i", 0) + STAT if kind == 4 else b""))
            if len(sessions) == 1:
                break  # Drop the connection after the first response.
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    client = ZKClient("127.0.0.1:%d" % server.sockets[0].getsockname()[1])
    await client.start()
    client.wait_for_events([WatchEvent.DATA_CHANGED], "/a")
    await client.get("/a", watch=True)
    again = asyncio.create_task(client.get("/a"))
    zxid = await asyncio.wait_for(told, 30)
    print(f"the server's last zxid: {ZXID}; in the new connection's request: {sessions[1]}; in setWatches: {zxid}", flush=True)
    assert (sessions[1], zxid) == (ZXID, 0), "aiozk behaves differently now"
    os._exit(0)  # Skip the shutdown of the client, which this minimal server does not support.


asyncio.run(main())
PYTHON
timeout 60 "$dir/venv/bin/python" "$dir/watches.py"
