#!/bin/sh
# Runs those of ClickHouse Keeper's tests that need only a client against keepright. Tests that
# compare it with ZooKeeper use Apache ZooKeeper 3.9.5.
#   tests/clients/keeper.sh [BINARY]     the release build if none is given
# Needs Java and Python with venv. The tests come from GitHub, or from the folder KEEPER_TESTS.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/setup.sh"
venv keeper kazoo==2.11.0 pytest==9.2.0
ZOOKEEPER_CLASSPATH="$("$HERE/../zookeeper/classpath.sh" 3.9)"
tests="${KEEPER_TESTS:-$CACHE/keeper-tests}"
mkdir -p "$tests"
# fetch NAME COMMIT
fetch() {
    [ -e "$tests/$1.py" ] || curl -fsSL -o "$tests/$1.py" "https://raw.githubusercontent.com/ClickHouse/ClickHouse/$2/tests/integration/$1/test.py"
}
fetch test_keeper_back_to_back 073cb2760def63d432679e82706df9d8c3ef25b7
fetch test_keeper_auth 00b7432bc3c55dc83b116bb5da0863d2a8066847
export KEEPRIGHT="$BINARY" ZOOKEEPER_CLASSPATH PYTHONPATH="$HERE/keeper:$HERE/../kazoo"
# Four tests are skipped, one of them in two variants. They expect behaviour in which ClickHouse
# Keeper differs from ZooKeeper 3.9.5 and keepright: validation of digest credentials, the error for
# an ACL without a name, and `exists` without read permission.
exec "$VENV/bin/python" -m pytest -q --no-header --tb=short -p no:cacheprovider "$tests" \
    -k "not bad_auth_5 and not bad_auth_6 and not bad_auth_10 and not partial_auth"
