#!/bin/sh
# sqlalchemy-dlock 0.9.0 with SQLAlchemy 2.1.10 (Python): after a commit, a second session can
# acquire a lock that the first session still holds.
#
# A commit returns the session's connection to the pool, but a PostgreSQL advisory lock belongs to
# the connection and is reentrant. The next session that receives this connection also acquires the
# lock.
#
# Workaround: Give the lock its own connection: `with engine.connect() as connection`.
#
# Requires Python with venv and pip and micromamba. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cat > "$dir/server.py" <<'PYTHON'
import atexit
import logging
import signal
import socket
import subprocess
import sys
import time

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
PYTHON
micromamba create --yes --quiet --root-prefix "$dir/mamba" --prefix "$dir/postgresql" --channel conda-forge postgresql=18.6 > "$dir/log"
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check \
    sqlalchemy-dlock==0.9.0 sqlalchemy==2.1.10 psycopg2-binary==2.9.11
mkdir "$dir/data"
as=""
if [ "$(id -u)" = 0 ]; then # PostgreSQL does not run as root.
    chmod 755 "$dir"
    chown nobody "$dir/data"
    as="setpriv --reuid=nobody --clear-groups"
fi
$as "$dir/postgresql/bin/initdb" --pgdata="$dir/data" --auth=trust --username=worker > "$dir/log"
cat > "$dir/finding.py" <<'PYTHON'
import sys
import time

import server
from sqlalchemy import create_engine
from sqlalchemy.exc import OperationalError
from sqlalchemy.orm import Session
from sqlalchemy_dlock import create_sadlock

port = server.free_port()
server.run_beside([*sys.argv[1:], "-c", f"port={port}", "-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories="])
server.until_it_listens(port)
URL = f"postgresql+psycopg2://worker@127.0.0.1:{port}/postgres"


def acquire_twice(name, commits):
    """Return whether each of two sessions from one pool acquires the lock."""
    engine = create_engine(URL)
    with Session(engine) as first, Session(engine) as second:
        locks = [create_sadlock(session, name) for session in (first, second)]
        acquired = [locks[0].acquire()]
        if commits:
            first.commit()
        acquired.append(locks[1].acquire(block=False))
    engine.dispose()
    return acquired


for _ in range(100):
    try:
        create_engine(URL).connect().close()
        break
    except OperationalError:  # PostgreSQL listens before it accepts sessions.
        time.sleep(0.1)
found = [acquire_twice("first", commits=False), acquire_twice("second", commits=True)]
print(f"acquired without a commit: {found[0]}; with a commit: {found[1]}")
assert found == [[True, False], [True, True]], "they behave differently now"
PYTHON
timeout 120 "$dir/venv/bin/python" "$dir/finding.py" $as "$dir/postgresql/bin/postgres" -D "$dir/data"
