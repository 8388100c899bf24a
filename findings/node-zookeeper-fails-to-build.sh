#!/bin/sh
# zookeeper 7.3.0 (Node.js): the installation fails on Node.js 26, because the addon does not compile.
#
# The addon uses V8's constant `DEFAULT`, which Node.js 26 no longer has. The compiler reports
# "'DEFAULT' was not declared in this scope". nan 2.31.0 has a replacement.
#
# Workaround: Install with --ignore-scripts, replace `DEFAULT` with `Nan::DEFAULT` in
# src/node-zk.cpp, and run `npm rebuild`.
#
# Requires Linux, Node.js 26 with npm, g++ and make. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"
export LC_ALL=C
echo '{"private": true}' > package.json
npm install --silent --ignore-scripts --no-audit --no-fund zookeeper@7.3.0 nan@2.31.0
if npm rebuild > log 2>&1; then
    echo "The addon compiles."
    exit 1
fi
grep -m 1 "'DEFAULT' was not declared in this scope" log
sed -i 's/, DEFAULT,/, Nan::DEFAULT,/' node_modules/zookeeper/src/node-zk.cpp
npm rebuild
node -e 'require("zookeeper"); console.log("The edited addon loads.")'
