"""Starts a ZooKeeper-compatible ensemble for a test, and injects faults into it.

`Ensemble` runs `keepright cluster` and calls its control API. With pytest, use the `zookeeper`
fixture.
"""

import json
import os
import shutil
import subprocess
import urllib.error
import urllib.request
from importlib import metadata

__all__ = ["Ensemble", "EnsembleError", "program"]

# Longer than any wait in the ensemble, so that the ensemble's own error is reported.
_TIMEOUT_SECONDS = 60


class EnsembleError(Exception):
    """The ensemble did not start, or it rejected a command."""


def program():
    """Returns the path of the program: $KEEPRIGHT, the one in this package, or the one in PATH."""
    if path := os.environ.get("KEEPRIGHT"):
        return path
    try:
        # The virtual environment need not be activated, so its directory may be missing in PATH.
        for file in metadata.files("keepright") or []:
            if file.name in ("keepright", "keepright.exe") and os.path.isfile(
                file.locate()
            ):
                return os.path.normpath(file.locate())
    except metadata.PackageNotFoundError:
        pass
    if path := shutil.which("keepright"):
        return path
    raise EnsembleError(
        "cannot find the keepright program; install the wheel, or set KEEPRIGHT"
    )


class Ensemble:
    """A running ensemble on free loopback ports. It serves clients when the constructor returns.

    `settings` maps keys of zoo.cfg to values. The data is in memory, unless `directory` is given.
    The ensemble stops when `stop` is called, when a `with` block ends, or when this process exits.

    Servers are numbered from 1. A session is identified by its id, or by kazoo's
    `client.client_id`. Times are in seconds.
    """

    def __init__(self, servers=3, settings=None, directory=None):
        command = [
            program(),
            "cluster",
            "--quiet",
            "--client-port=0",
            f"--servers={servers}",
        ]
        command.append("--in-memory" if directory is None else f"--dir={directory}")
        for key, value in (settings or {}).items():
            command.append(
                f"-D{key}={str(value).lower() if isinstance(value, bool) else value}"
            )
        self._process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE
        )
        with self._process.stdout as output:
            line = output.readline()
        if not line:
            code = self._process.wait()
            raise EnsembleError(
                f"keepright exited with code {code}; see its standard error"
            )
        self._control = json.loads(line)["control"]
        # A proxy from the environment could not reach the loopback interface.
        self._http = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    @property
    def connect_string(self):
        """The current addresses of all servers, for a ZooKeeper client."""
        return self.status()["connect_string"]

    @property
    def addresses(self):
        """The current client address of each server, by id."""
        return {server["id"]: server["address"] for server in self.status()["servers"]}

    def stop(self):
        """Stops all servers, and waits until they have stopped."""
        self._process.terminate()
        try:
            self._process.wait(_TIMEOUT_SECONDS)
        finally:
            self._process.kill()

    def status(self):
        """Returns the role of each server, the connected sessions and the pending faults."""
        return self._call("status")

    def leader(self):
        """Waits until every server that can reach a quorum serves, and returns the leader's id."""
        return self._call("wait-for-leader")["leader"]

    def expire_session(self, session):
        """Ends a session and deletes its ephemeral znodes. Its client sees that it has expired."""
        self._call("expire-session", session=session)

    def drop_connection(self, session):
        """Closes the connection of a session. The client may reconnect immediately."""
        self._call("drop-connection", session=session)

    def block_session(self, session):
        """Closes the connection of a session, and rejects new ones until `unblock_session`."""
        self._call("block-session", session=session)

    def unblock_session(self, session):
        """Lets the client of a blocked session reconnect."""
        self._call("unblock-session", session=session)

    def drop_response(self, session=None, path=None):
        """Commits the next successful write, and closes its connection instead of responding.

        If `session` or `path` is given, only a write of that session, or to that znode or one below
        it, is affected.
        """
        self._call("drop-response", session=session, path=path)

    def delay_responses(self, seconds, session=None):
        """Delays all responses and watch events, or those of one session. Zero ends the delay."""
        self._call("delay-responses", ms=round(seconds * 1000), session=session)

    def start_server(self, server, **options):
        """Starts a new server, or one that is down. Returns its line for a `reconfig` request.

        The options are `client_host`, `client_port`, `peer_port`, `directory` and `settings`.
        """
        return self._call("start-server", server=server, **options)["line"]

    def stop_server(self, server):
        """Stops a server as SIGTERM would. A leader first transfers its leadership."""
        self._call("stop-server", server=server)

    def kill(self, server):
        """Stops a server as `kill -9` would. The server keeps its data."""
        self._call("kill", server=server)

    def restart(self, server):
        """Starts a server again on the same ports. Kills it first if it is running."""
        self._call("restart", server=server)

    def pause(self, server):
        """Freezes a server as SIGSTOP would. Its connections stay open."""
        self._call("pause", server=server)

    def resume(self, server):
        """Lets a paused server continue."""
        self._call("resume", server=server)

    def partition(self, *servers):
        """Drops all traffic between these servers and the others. Clients still reach them."""
        self._call("partition", servers=servers)

    def heal(self):
        """Ends all partitions."""
        self._call("heal")

    def advance_clock(self, seconds):
        """Lets time pass for TTL znodes, containers and the sessions that have no connection."""
        self._call("advance-clock", ms=round(seconds * 1000))

    def _call(self, command, **arguments):
        if isinstance(arguments.get("session"), tuple):
            arguments["session"], _password = arguments["session"]
        url = f"{self._control}/{command}"
        body = json.dumps(arguments, default=str).encode()
        try:
            with self._http.open(url, body, _TIMEOUT_SECONDS) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            with error:
                raise EnsembleError(json.load(error)["error"]) from None
