# Sourced by the scripts in this folder. It sets BINARY (building the release binary if none is
# given), HERE, and CACHE, the folder for downloads and builds.
HERE="$(cd "$(dirname "$0")" && pwd)"
CACHE="${XDG_CACHE_HOME:-$HOME/.cache}/keepright/clients"
mkdir -p "$CACHE"
if [ -z "${BINARY:-}" ]; then
    root="$(cd "$HERE/../.." && pwd)"
    cargo build --release --quiet --manifest-path "$root/Cargo.toml" \
        -p keepright --features kerberos,opentelemetry
    BINARY="${CARGO_TARGET_DIR:-$root/target}/release/keepright"
fi
# Some scripts change their working directory.
BINARY="$(realpath "$BINARY")"

# needs FILE PACKAGE...: installs the Debian packages if the file does not exist.
needs() {
    if ! [ -e "$1" ]; then
        shift
        echo "installing Debian's packages $*"
        apt-get install -y -qq --no-install-recommends "$@" > /dev/null
    fi
}

# venv NAME PACKAGE...: sets VENV to a cached Python environment with these packages.
venv() {
    VENV="$CACHE/venv-$1"
    shift
    if ! [ -e "$VENV/complete" ]; then
        echo "installing $* into $VENV"
        python3 -m venv "$VENV"
        "$VENV/bin/python" -m pip install --quiet --disable-pip-version-check "$@"
        touch "$VENV/complete"
    fi
}

# conda NAME PACKAGE...: sets PREFIX to a cached environment with these packages from conda-forge.
conda() {
    PREFIX="$CACHE/conda-$1"
    shift
    if ! [ -e "$PREFIX/complete" ]; then
        if ! command -v micromamba > /dev/null; then
            echo "error: cannot install $*; install micromamba first" >&2
            exit 2
        fi
        echo "installing $* into $PREFIX"
        micromamba create --quiet --yes --prefix "$PREFIX" --channel conda-forge "$@" > /dev/null
        touch "$PREFIX/complete"
    fi
}
