#!/bin/sh
# Runs the test suite of aiozk 0.32 against three servers, before and after the leader is killed. It
# then checks that a session survives the failure of its server.
#   tests/clients/aiozk.sh [BINARY]     the release build if none is given
# Needs Python with venv; the client comes from PyPI. Takes four minutes.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/setup.sh"
venv aiozk aiozk==0.32.0 pytest==9.2.0 pytest-asyncio==1.5.0
cd "$CACHE"
# The suite uses `ZK_HOST:ZK_PORT` as the connect string.
python3 "$HERE/suite.py" "$BINARY" sh -c "ZK_HOST=\${HOSTS%:*} ZK_PORT=\${HOSTS##*:} exec '$VENV/bin/python' -m pytest -q \
    --no-header -p no:cacheprovider -o asyncio_mode=auto --pyargs aiozk"
exec python3 "$HERE/run.py" "$BINARY" "$VENV/bin/python" "$HERE/aiozk_session.py"
