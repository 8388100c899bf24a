#!/bin/sh
# Runs the ZooKeeper tests of Zuul 14.3 over TLS against three servers, and kills the leader
# between their two modules. Neither Zuul nor kazoo is modified.
#   tests/apps/zuul.sh [BINARY]     the release build if none is given
# Needs Python 3.11 or later with venv, openssl, and Debian's package bubblewrap; installs the
# package with apt-get if it may. Zuul comes from PyPI.
set -eu
BINARY="${1:-}"
. "$(dirname "$0")/../clients/setup.sh"
needs /usr/bin/bwrap bubblewrap
# The tests import the packages after the first line for their other drivers.
venv zuul zuul==14.3.0 kazoo==2.11.0 stestr \
    beautifulsoup4 graphene 'graphql-core<=3.2.6' requests_mock responses
# Only the source distribution contains the tests.
if ! [ -e "$CACHE/zuul-14.3.0/tests/unit/test_zk.py" ]; then
    "$VENV/bin/python" -m pip download --quiet --disable-pip-version-check --no-deps \
        --no-binary zuul --dest "$CACHE" zuul==14.3.0
    tar -xzf "$CACHE/zuul-14.3.0.tar.gz" -C "$CACHE"
fi
cd "$CACHE/zuul-14.3.0"
PYTHONPATH="$HERE/../clients:$HERE/../kazoo" exec "$VENV/bin/python" "$HERE/zuul/suite.py" "$BINARY"
