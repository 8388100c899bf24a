#!/bin/sh
# MinIO 2025-01-20 and rclone 1.73.3: a lock that is built on S3 conditional requests can be held
# twice.
#
# MinIO checks conditions when it creates or replaces an object. However, it ignores them on delete,
# and accepts a conditional write to a deleted object, for which S3 returns 404. `rclone serve s3`
# ignores all conditions. SeaweedFS 4.18 handles all of these cases correctly.
#
# Workaround: At startup, test each kind of request with a condition that must fail.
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
micromamba create --yes --quiet --root-prefix "$dir/mamba" --prefix "$dir/servers" --channel conda-forge \
    minio-server=2025.01.20.14.49.07 rclone=1.73.3 > "$dir/log"
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check boto3==1.45.7
cat > "$dir/finding.py" <<'PYTHON'
import os
import sys
import time

import boto3
import server
from botocore.exceptions import BotoCoreError, ClientError

folder = sys.argv[1]
USER, PASSWORD = "somebody", "some-password"
os.environ |= {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD}
LOCK = {"Bucket": "locks", "Key": "lock"}


def start(program, address, *arguments):
    """Start a server, create a bucket on it, and return the client."""
    port = server.free_port()
    os.mkdir(f"{folder}/{program}")
    server.run_beside([f"{folder}/servers/bin/{program}", *arguments, f"{folder}/{program}", f"{address}=127.0.0.1:{port}"])
    server.until_it_listens(port)
    client = boto3.client(
        "s3",
        endpoint_url=f"http://127.0.0.1:{port}",
        region_name="us-east-1",
        aws_access_key_id=USER,
        aws_secret_access_key=PASSWORD,
    )
    for _ in range(100):
        try:
            client.create_bucket(Bucket=LOCK["Bucket"])
            return client
        except (BotoCoreError, ClientError):  # The port opens before the server is ready.
            time.sleep(0.5)
    sys.exit(f"{program} does not serve")


def accepted(client):
    """Send four requests whose preconditions do not hold, and return those that the server
    executes."""
    found = []

    def attempt(what, request, **arguments):
        try:
            request(**LOCK, **arguments)
            found.append(what)
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] in (404, 412), error

    old = client.put_object(**LOCK, Body=b"first owner", IfNoneMatch="*")["ETag"]
    attempt("create", client.put_object, Body=b"another", IfNoneMatch="*")
    client.put_object(**LOCK, Body=b"next owner")
    attempt("replace", client.put_object, Body=b"first owner", IfMatch=old)
    client.put_object(**LOCK, Body=b"next owner")
    attempt("delete", client.delete_object, IfMatch=old)
    client.delete_object(**LOCK)
    attempt("replace what is gone", client.put_object, Body=b"first owner", IfMatch=old)
    return found


minio = accepted(start("minio", "--address", "server"))
rclone = accepted(start("rclone", "--addr", "serve", "s3", f"--auth-key={USER},{PASSWORD}"))
print(f"carried out though the condition does not hold: by MinIO {minio}, by rclone {rclone}")
assert minio == ["delete", "replace what is gone"], "MinIO behaves differently now"
assert rclone == ["create", "replace", "delete", "replace what is gone"], "rclone behaves differently now"
PYTHON
timeout 200 "$dir/venv/bin/python" "$dir/finding.py" "$dir"
