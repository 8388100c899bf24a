#!/bin/sh
# Runs the unit tests of the alerts, and tests the alerts and the dashboard with a real Prometheus
# and a real ensemble.
#   tests/deploy/prometheus.sh [BINARY]     the release build of keepright if none is given
# Needs Prometheus with promtool: Debian's package is unpacked into the user's cache directory if
# they are missing.
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
BINARY="${1:-}"
. "$here/../kazoo/setup.sh"
. "$here/promtool.sh"
promtool test rules "$here/../../deploy/prometheus/keepright.tests.yml"
PYTHONPATH="$here/../kazoo" exec "$PYTHON" "$here/prometheus.py" "$BINARY"
