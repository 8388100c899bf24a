#!/bin/sh
# vectorclock 0.5.3 (Python): `compare(other, tiebreak=True)` is not transitive, so the winning
# version depends on the order of arrival.
#
# The comparison uses causality first, and then counts and text. Each rule is an order, but their
# combination can give a < b < c < a, so replicas with the same versions can keep different ones.
#
# Workaround: Use a total order, such as the sum of the counts followed by the text.
#
# Requires Python with venv and pip. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check vectorclock==0.5.3
cat > "$dir/finding.py" <<'PYTHON'
from itertools import permutations

from vectorclock.vectorclock import VectorClock

versions = {
    "a": VectorClock({"paris": 2}),
    "b": VectorClock({"paris": 2, "berlin": 1}),  # The writer of b had seen a.
    "c": VectorClock({"berlin": 2}),
}
found = {}
for order in permutations(versions):
    kept = order[0]
    for other in order[1:]:
        if versions[other].compare(versions[kept], tiebreak=True) > 0:
            kept = other
    found["".join(order)] = kept
print("kept, by the order in which the versions come:", ", ".join(f"{order}: {kept}" for order, kept in found.items()))
assert found == {"abc": "c", "acb": "b", "bac": "c", "bca": "a", "cab": "b", "cba": "a"}, "vectorclock behaves differently now"
PYTHON
"$dir/venv/bin/python" "$dir/finding.py"
