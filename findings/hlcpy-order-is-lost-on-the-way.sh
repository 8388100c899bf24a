#!/bin/sh
# hlcpy 0.0.2 (Python): `to_bytes` can reverse the order of two hybrid logical clock timestamps.
#
# A timestamp has nanoseconds and a counter. `to_bytes` rounds the time to milliseconds and keeps
# the counter, so a later timestamp with counter 0 sorts before an earlier one with a higher
# counter. The script replaces the package's clock.
#
# Workaround: Send `str(timestamp)` and parse it with `from_str`.
#
# Requires Python with venv and pip. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
python3 -m venv "$dir/venv"
"$dir/venv/bin/python" -m pip install --quiet --disable-pip-version-check hlcpy==0.0.2
cat > "$dir/finding.py" <<'PYTHON'
import time

from hlcpy import HLC

START = 1_800_000_000_000_000_000
now = START + 100_000
time.time_ns = lambda: now


def stamp(clock):
    """Return the clock's next timestamp."""
    clock.sync()
    return HLC.from_str(str(clock))


def compare(first, second):
    return "earlier" if first < second else "equal" if first == second else "later"


clock = HLC.from_now()
clock.merge(HLC(nanos=START + 200_000))  # A timestamp from a node whose clock is 0.1 ms ahead.
stamps = []
for microseconds in (110, 300, 400):
    now = START + microseconds * 1000
    stamps.append(stamp(clock))
arrived = [HLC.from_bytes(stamp.to_bytes()) for stamp in stamps]
found = [[compare(*pair) for pair in zip(order, order[1:])] for order in (stamps, arrived)]
print(f"three timestamps, each against the next one: {', '.join(found[0])}; after a journey as bytes: {', '.join(found[1])}")
assert found == [["earlier", "earlier"], ["later", "equal"]], "hlcpy behaves differently now"
PYTHON
"$dir/venv/bin/python" "$dir/finding.py"
