#!/bin/sh
# Builds the Python wheel with maturin, which it installs into the user's cache directory.
#   deploy/python/build.sh OUTPUT_DIRECTORY [BINARY [MATURIN_OPTION...]]
# Without BINARY, maturin compiles a release build. With it, the wheel contains that program, and
# nothing is compiled. For a program of another platform, add the option --target TRIPLE.
set -eu
[ $# -ge 1 ] || { echo "usage: $0 OUTPUT_DIRECTORY [BINARY [MATURIN_OPTION...]]" >&2; exit 2; }
here="$(cd "$(dirname "$0")" && pwd)"
mkdir -p "$1"
output="$(cd "$1" && pwd)"
shift
venv="${XDG_CACHE_HOME:-$HOME/.cache}/keepright/maturin-1.9.6"
if ! [ -x "$venv/bin/maturin" ]; then
    echo "installing maturin 1.9.6 into $venv" >&2
    python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check maturin==1.9.6
fi
if [ $# -ge 1 ]; then
    [ -x "$1" ] || { echo "$1 is not a program" >&2; exit 2; }
    # maturin may link or move the file that cargo reports, so it gets a copy.
    work="$(mktemp -d)"
    trap 'rm -rf "$work"' EXIT
    cp "$1" "$work/keepright"
    shift
    export PREBUILT="$work/keepright" CARGO="$here/prebuilt_cargo.py"
fi
cd "$here"
"$venv/bin/maturin" build --release --out "$output" "$@"
