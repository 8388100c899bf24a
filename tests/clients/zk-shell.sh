#!/bin/sh
# Runs zk-shell 1.3.4 against three servers, and kills one server. The package has no tests.
#   tests/clients/zk-shell.sh [BINARY]     the release build if none is given
# Needs Python with venv; zk-shell comes from PyPI.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/setup.sh"
venv zk-shell zk-shell==1.3.4 kazoo==2.11.0
ZK_SHELL="$VENV/bin/zk-shell" exec python3 "$HERE/command_lines.py" shell "$BINARY"
