#!/bin/sh
# happn-swim 1.0.3 (Node.js): members with the same membership have different checksums if they all
# use the same port.
#
# `checksum()` sorts the members by port only. With one port on different hosts, the order depends
# on the member. Tests on a single machine use different ports and do not show the problem.
#
# Workaround: Sort the result of `members()` by `host`, and compare that.
#
# Requires Node.js 20 with npm. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
npm install --silent --no-fund --no-audit --prefix "$dir" happn-swim@1.0.3
cat > "$dir/members.js" <<'JS'
const Swim = require('happn-swim');

// Returns the number of distinct checksums among members that all know each other.
function checksums(hosts) {
  return new Set(hosts.map((host) => {
    const swim = new Swim({ local: { host } });
    for (const other of hosts.filter((one) => one !== host)) {
      swim.membership.onUpdate({ host: other, state: 0, incarnation: 0 }); // A network message would make this call.
    }
    return swim.checksum();
  })).size;
}

console.log(`three members on one machine: ${checksums(['10.0.0.1:11000', '10.0.0.1:11001', '10.0.0.1:11002'])} checksum`);
console.log(`on three machines: ${checksums(['10.0.0.1:11000', '10.0.0.2:11000', '10.0.0.3:11000'])} checksums`);
process.exit();
JS
found="$(node "$dir/members.js")"
echo "$found"
[ "$found" = "three members on one machine: 1 checksum
on three machines: 3 checksums" ]
