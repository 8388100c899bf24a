#!/bin/sh
# Compares the time until a new ensemble of three servers is ready with that of ZooKeeper 3.9.5.
#   benches/startup/run.sh BINARY [ROUNDS]     use a release build; the default is 10 rounds
# Installs Java and ZooKeeper if they are missing.
set -eu
[ $# -ge 1 ] || { echo "usage: $0 BINARY [ROUNDS]" >&2; exit 2; }
here="$(dirname "$0")"
classpath="$("$here/../../tests/zookeeper/classpath.sh" 3.9)"
exec python3 "$here/startup.py" "$1" "$classpath" "${2:-10}"
