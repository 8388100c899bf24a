# Sourced by the scripts in this folder: helpers that load pages in headless Chromium and check
# their content. The caller sets $work to a temporary folder.
if ! command -v chromium >/dev/null; then
    echo "installing chromium"
    apt-get update -qq >/dev/null && apt-get install -y -qq chromium >/dev/null
fi
passed=0
failed=0

# Chromium does not start as root with its sandbox enabled.
unprotected=""
[ "$(id -u)" != 0 ] || unprotected="--no-sandbox"

browse() {
    timeout 60 chromium --headless $unprotected --disable-gpu --disable-quic --no-first-run \
        --disable-background-networking --disable-component-update --disable-sync \
        --user-data-dir="$work/profile" --window-size="${SIZE:-1700,1300}" --virtual-time-budget=20000 \
        "$@" 2>/dev/null
}

expect() {
    if grep -qF -- "$1" "$work/page.html"; then
        passed=$((passed + 1))
        echo "  on the page: $2"
    else
        failed=$((failed + 1))
        echo "  MISSING on the page: $2 ($1)"
    fi
}
