#!/bin/sh
# Tests the Python wheel as a new user would, and measures how long that takes: creates a virtual
# environment, installs the wheel, and runs the example of docs/src/testing/lock.md. It then runs the
# book's other Python example and the tests of the fixture.
#   tests/cluster/wheel.sh [BINARY | WHEEL]     builds a release version if neither is given
set -eu
LIMIT_SECONDS=30
root="$(cd "$(dirname "$0")/../.." && pwd)"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
case "${1:-}" in
    *.whl) cp "$1" "$work" ;;
    *) "$root/deploy/python/build.sh" "$work" "$@" ;;
esac
cd "$work"
example() { sed -n '/^```python/,/^```$/{/^```/!p;}' "$root/docs/src/testing/$1.md" > "test_$1.py"; }
example lock
example ensembles
# The fixture must find the program in the wheel.
unset KEEPRIGHT

start="$(date +%s)"
python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check --no-cache-dir ./keepright-*.whl kazoo==2.11.0 pytest
installed="$(date +%s)"
venv/bin/pytest --quiet --tb=line -rf test_lock.py | tee lock.log
end="$(date +%s)"
grep -q '^FAILED .*naive_lock' lock.log
grep -qF "the queue is ['x-0000000000', 'x-0000000001']" lock.log
grep -q '^1 failed, 1 passed' lock.log
echo "The example has found the bug, as the book describes."

cp "$root/tests/cluster/test_fixture.py" .
venv/bin/pytest --quiet test_ensembles.py test_fixture.py

echo "The installation took $((installed - start)) s, and the example $((end - installed)) s."
echo "The total is $((end - start)) s, and it must be under $LIMIT_SECONDS s."
[ $((end - start)) -lt "$LIMIT_SECONDS" ]
