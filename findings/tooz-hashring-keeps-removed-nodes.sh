#!/bin/sh
# tooz 9.2.0 (Python): lowering a node's weight in a HashRing does not reduce its share, and the
# node still receives objects after its removal.
#
# `add_node` with a lower weight updates `nodes` but keeps the old ring positions. `remove_node`
# then deletes only as many positions as the new weight implies.
#
# Workaround: Remove the node first, and then add it with the lower weight.
#
# Requires Python with venv and pip. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check tooz==9.2.0
cat > "$dir/finding.py" <<'PYTHON'
from tooz.hashring import HashRing


def share():
    """Return how many of 10,000 objects are assigned to the node "old"."""
    return sum("old" in ring.get_nodes(b"object %d" % number) for number in range(10000))


ring = HashRing([])
ring.add_node("old", weight=4)
ring.add_node("new", weight=4)
shares = [share()]
ring.add_node("old", weight=1)
shares.append(share())
ring.remove_node("old")
shares.append(share())
print("objects of the node with weight 4: {}, lowered to 1: {}, removed: {}".format(*shares), "while the nodes are", list(ring.nodes))
assert shares[1] == shares[0] and shares[2] > 3000 and "old" not in ring.nodes, "tooz behaves differently now"
PYTHON
"$dir/venv/bin/python" "$dir/finding.py"
