#!/bin/sh
# @actual-app/crdt 3.1.3 (Node.js): `merkle.build` always returns an empty tree.
#
# `merkle.build(timestamps)` should equal inserting each timestamp. However, `insert` returns a new
# tree, and `build` discards that result. `diff` of any two built trees returns null, so replicas
# that lack messages look equal and are never synchronized.
#
# Workaround: Insert the timestamps one at a time, and keep the tree that `insert` returns.
#
# Requires Node.js 20 with npm. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
npm install --silent --no-fund --no-audit --prefix "$dir" @actual-app/crdt@3.1.3
cat > "$dir/trees.mjs" <<'JS'
import { Timestamp, merkle } from '@actual-app/crdt';

const at = (hour) => Timestamp.parse(`2026-12-24T0${hour}:00:00.000Z-0000-0123456789abcdef`);
const insertEach = (timestamps) => timestamps.reduce((tree, timestamp) => merkle.insert(tree, timestamp), merkle.emptyTrie());
for (const build of [merkle.build, insertEach]) {
  const [some, all] = [[at(1), at(2)], [at(1), at(2), at(3)]].map(build);
  console.log(`${build.name}: they are the same: ${merkle.diff(some, all) === null}; the tree of three has the hash 0: ${all.hash === 0}`);
}
JS
found="$(node "$dir/trees.mjs")"
echo "$found"
[ "$found" = "build: they are the same: true; the tree of three has the hash 0: true
insertEach: they are the same: false; the tree of three has the hash 0: false" ]
