#!/bin/sh
# kubernetes 37.0.3 (Python): a one-second outage of the API server ends the leader election in all
# candidates, without stopping the leader's work.
#
# A connection error from urllib3 propagates out of `run` at the first failure, instead of being
# retried until `renew_deadline`. `onstopped_leading` is not called, and the thread that runs
# `onstarted_leading` continues.
#
# Workaround: Call `run` in the main thread, or catch its exceptions and exit the process.
#
# Requires Python with venv and pip, micromamba and openssl. The script fails if the behaviour
# changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cat > "$dir/server.py" <<'PYTHON'
import atexit
import logging
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request

logging.disable()  # The clients would log each expected disconnect.


def free_port():
    """Return an unused port on the loopback interface."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def until_it_listens(port):
    """Wait until a server accepts connections."""
    for _ in range(600):
        try:
            socket.create_connection(("127.0.0.1", port)).close()
            return
        except OSError:
            time.sleep(0.1)
    sys.exit("the server does not start")


def run_beside(command, log=subprocess.DEVNULL):
    """Start a program, and kill it when this script exits."""
    process = subprocess.Popen(command, stdout=log, stderr=log)
    atexit.register(lambda: (process.kill(), process.wait()))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("timed out"))


def etcd(program):
    """Start etcd and return its port."""
    folder = tempfile.mkdtemp()
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    port = free_port()
    clients, peers = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{free_port()}"
    flags = {"data-dir": folder, "listen-client-urls": clients, "advertise-client-urls": clients, "listen-peer-urls": peers}
    flags |= {"initial-advertise-peer-urls": peers, "initial-cluster": f"default={peers}"}
    run_beside([program, *(f"--{name}={value}" for name, value in flags.items())])
    until_it_listens(port)
    return port


def kubernetes(folder):
    """Start a Kubernetes API server with its etcd, and return its HTTPS port."""
    subprocess.run(["openssl", "genrsa", "-out", f"{folder}/accounts.key", "2048"], check=True, stderr=subprocess.DEVNULL)
    with open(f"{folder}/tokens", "w", encoding="utf-8") as tokens:
        tokens.write("token,tester,1,system:masters\n")
    port = free_port()
    flags = {
        "etcd-servers": f"http://127.0.0.1:{etcd(f'{folder}/servers/bin/etcd')}",
        "bind-address": "127.0.0.1",
        "secure-port": port,
        "cert-dir": folder,
        "service-cluster-ip-range": "10.0.0.0/24",
        "service-account-issuer": "https://example.org",
        "service-account-key-file": f"{folder}/accounts.key",
        "service-account-signing-key-file": f"{folder}/accounts.key",
        "authorization-mode": "AlwaysAllow",
        "token-auth-file": f"{folder}/tokens",
    }
    run_beside([f"{folder}/servers/bin/kube-apiserver", *(f"--{name}={value}" for name, value in flags.items())])
    until_it_listens(port)
    namespace = f"https://127.0.0.1:{port}/api/v1/namespaces/default"
    request = urllib.request.Request(namespace, headers={"Authorization": "Bearer token"})
    while True:
        try:
            urllib.request.urlopen(request, context=ssl._create_unverified_context()).close()
            return port
        except urllib.error.HTTPError:  # The namespace is created a little later.
            time.sleep(0.5)


class Link:
    """A TCP proxy that can close its connections or silently drop data."""

    def __init__(self, port):
        self.to = port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.drops_responses = False
        self.drops_requests = False
        self.is_down = False
        self.sockets = []
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self, seconds=0):
        """Close all connections, and refuse new ones for the given time."""
        self.is_down = seconds > 0
        self.drops_responses = False
        old, self.sockets = self.sockets, []
        for end in old:
            self._end(end)
        time.sleep(seconds)
        self.is_down = False

    def _accept(self):
        while True:
            client = self.listener.accept()[0]
            if self.is_down:
                client.close()
                continue
            server = socket.create_connection(("127.0.0.1", self.to))
            self.sockets += [client, server]
            threading.Thread(target=self._copy, args=(client, server, False), daemon=True).start()
            threading.Thread(target=self._copy, args=(server, client, True), daemon=True).start()

    def _copy(self, source, target, are_responses):
        def is_dropped():
            return self.drops_responses if are_responses else self.drops_requests

        try:
            while data := source.recv(65536):
                if not is_dropped():
                    target.sendall(data)
        except OSError:
            pass
        if not is_dropped():  # A dropped direction also hides the close.
            self._end(target)

    @staticmethod
    def _end(end):
        try:
            end.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass
PYTHON
micromamba create --yes --quiet --root-prefix "$dir/mamba" --prefix "$dir/servers" --channel conda-forge \
    etcd=3.4.16 kubernetes-server=1.34.3 > "$dir/log"
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check kubernetes==37.0.3
cat > "$dir/finding.py" <<'PYTHON'
import sys
import threading
import time
import warnings

import server
from kubernetes import client
from kubernetes.leaderelection.electionconfig import Config
from kubernetes.leaderelection.leaderelection import LeaderElection
from kubernetes.leaderelection.resourcelock.leaselock import LeaseLock

folder = sys.argv[1]
warnings.simplefilter("ignore")  # The server's certificate is self-signed.
failures = {}
threading.excepthook = lambda failure: failures.update({failure.thread.name: failure.exc_type.__name__})
link = server.Link(server.kubernetes(folder))
configuration = client.Configuration(f"https://127.0.0.1:{link.port}", api_key={"authorization": "Bearer token"})
configuration.verify_ssl = False
client.Configuration.set_default(configuration)

told = []


def stand(name, seconds):
    """Start a candidate in its own thread and wait for the given time."""
    config = Config(
        LeaseLock("job", "default", name),
        lease_duration=6,
        renew_deadline=4,
        retry_period=1,
        onstarted_leading=lambda: told.append(f"{name} starts"),
        onstopped_leading=lambda: told.append(f"{name} stops"),
    )
    threading.Thread(target=LeaderElection(config).run, name=name, daemon=True).start()
    time.sleep(seconds)


def be_away_until_it_is_noticed(*names):
    """Disconnect the candidates for a second at a time until each has failed. A busy machine may
    need several attempts."""
    while not failures.keys() >= set(names):
        link.cut(seconds=1)


stand("first", 3)
stand("second", 3)
be_away_until_it_is_noticed("first", "second")
time.sleep(12)  # Wait for twice the lease duration.
ended, alone = dict(failures), list(told)
stand("third", 12)
be_away_until_it_is_noticed("third")  # End this thread too, so that none runs at exit.
print(f"ended: {ended}; told until then: {alone}, and when a third candidate has come: {told}")
assert ended == {"first": "MaxRetryError", "second": "MaxRetryError"}, "the client behaves differently now"
assert (alone, told) == (["first starts"], ["first starts", "third starts"]), "the client behaves differently now"
PYTHON
timeout 200 "$dir/venv/bin/python" "$dir/finding.py" "$dir"
