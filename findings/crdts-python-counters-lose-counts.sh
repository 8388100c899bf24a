#!/bin/sh
# crdts 0.0.4 (Python): two PNCounter replicas that each add one converge to one.
#
# PNCounter and Counter keep a single total instead of one per replica, and a merge takes the
# maximum. Concurrent increments are lost, although the replicas and their checksums agree.
#
# Workaround: Use CounterSet, with a separate name for each replica.
#
# Requires Python with venv and pip. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check crdts==0.0.4
cat > "$dir/finding.py" <<'PYTHON'
from crdts import CounterSet, PNCounter


def counted(counter, names):
    """Increment two replicas ten times each, exchange the updates, and return both counts."""
    replicas = [counter, type(counter).unpack(counter.pack())]
    for _ in range(10):
        updates = [replica.increase(*name) for replica, name in zip(replicas, names)]
        replicas[0].update(updates[1])
        replicas[1].update(updates[0])
    return [replica.read() for replica in replicas]


found = counted(PNCounter(), [(), ()]), counted(CounterSet(), [("first",), ("second",)])
print("two replicas add ten each: PNCounter {}, CounterSet {}".format(*found))
assert found == ([10, 10], [20, 20]), "crdts behaves differently now"
PYTHON
"$dir/venv/bin/python" "$dir/finding.py"
