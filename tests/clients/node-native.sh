#!/bin/sh
# Runs the integration tests of npm's zookeeper 7.3.0, which wraps Apache's C library, before and
# after the leader is killed. It then checks that a session survives the failure of its server.
#   tests/clients/node-native.sh [BINARY]     the release build if none is given
# Needs Node.js with npm, make, a C++ compiler and Python. Building the client takes a few minutes.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/setup.sh"
command -v node > /dev/null && command -v npm > /dev/null || { echo "install Node.js and npm"; exit 2; }
MODULES="$CACHE/node-native/node_modules"
export MODULES
if ! [ -e "$CACHE/node-native/complete" ]; then
    echo "installing zookeeper 7.3.0 and ava 6.4.1 into $CACHE/node-native"
    mkdir -p "$CACHE/node-native"
    echo '{"private": true}' > "$CACHE/node-native/package.json"
    npm install --prefix "$CACHE/node-native" --silent --no-audit --no-fund zookeeper@7.3.0 ava@6.4.1
    touch "$CACHE/node-native/complete"
fi
cd "$MODULES/zookeeper"
python3 "$HERE/suite.py" "$BINARY" sh -c "exec node '$MODULES/ava/entrypoints/cli.mjs' 'tests/integration/*.js' -- \$HOSTS"
exec python3 "$HERE/run.py" "$BINARY" node "$HERE/node/native.js"
