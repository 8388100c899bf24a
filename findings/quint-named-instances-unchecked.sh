#!/bin/sh
# Quint 0.35.0: the invariants of a named instance are not checked, and the run reports "[ok] No
# violation found".
#
# `quint run` checks the invariants of the main module and of instances that are imported with `.*`,
# but not those of `import counter(N = 5) as c`. The only sign is that the line "Checked invariants"
# is missing.
#
# Workaround: Declare the invariants again in the main module: `invariant small = c::small`.
#
# Requires Node.js 20 with npm. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
npm install --silent --no-fund --no-audit --prefix "$dir" @informalsystems/quint@0.35.0
cat > "$dir/counter.qnt" <<'QUINT'
module counter {
  const N: int
  var n: int
  action init = n' = 0
  action step = n' = n + 1
  invariant small = n < N
}
module flat {
  import counter(N = 5).*
}
module named {
  import counter(N = 5) as c
  action init = c::init
  action step = c::step
}
module repeated {
  import counter(N = 5) as c
  action init = c::init
  action step = c::step
  invariant small = c::small
}
QUINT
for module in flat named repeated; do
    # The seed has no effect, because each state has one successor. A violation gives exit code 1.
    "$dir/node_modules/.bin/quint" run --backend=typescript --seed=1 --main="$module" "$dir/counter.qnt" > "$dir/log" 2>&1 || true
    verdict="$(grep -o -E '^\[(ok|violation)\] [A-Za-z ]*[a-z]' "$dir/log")"
    echo "$module: $verdict; $(grep -c -E 'n: 5 ' "$dir/log") state with n = 5" >> "$dir/found"
done
cat "$dir/found"
[ "$(cat "$dir/found")" = "flat: [violation] Found an issue; 1 state with n = 5
named: [ok] No violation found; 1 state with n = 5
repeated: [violation] Found an issue; 1 state with n = 5" ]
