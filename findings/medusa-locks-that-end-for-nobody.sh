#!/bin/sh
# @medusajs/locking-postgres 2.21.2 (Node.js): `acquire` ignores the expiry time of another owner's
# lock.
#
# `acquire(key, { ownerId, expire: 60 })` stores the expiry time, but rejects any other owner
# without checking it. The script runs PostgreSQL in the process with PGlite.
#
# Workaround: Use `execute`, whose locks end with the transaction, or delete expired rows from the
# table `locking`.
#
# Requires Node.js 20 with npm. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
npm install --silent --no-fund --no-audit --ignore-scripts --legacy-peer-deps --prefix "$dir" \
    @medusajs/locking-postgres@2.21.2 @medusajs/framework@2.21.2 @electric-sql/pglite@0.3.14
cat > "$dir/finding.cjs" <<'JS'
const { setTimeout: sleep } = require('node:timers/promises');
const { PGlite } = require('@electric-sql/pglite');
const { default: provider } = require('@medusajs/locking-postgres');

const Locks = provider.services[0];

async function main() {
  const database = new PGlite();
  await database.exec('CREATE TABLE locking (id text PRIMARY KEY, owner_id text, expiration timestamptz)');
  const manager = {
    async execute(sql, values = []) {
      let count = 0;
      return (await database.query(sql.replaceAll('?', () => `$${(count += 1)}`), values)).rows;
    },
  };
  const locks = new Locks({ manager });
  const outcome = (owner) => locks.acquire('order', { ownerId: owner, expire: 1 }).then(() => 'OK', (error) => error.message);
  const first = await outcome('first');
  await sleep(3000);
  console.log(`for a second: ${first}; another owner, three seconds later: ${await outcome('second')}`);
}

main();
JS
found="$(timeout 300 node "$dir/finding.cjs")"
echo "$found"
[ "$found" = 'for a second: OK; another owner, three seconds later: Failed to acquire lock for key "order"' ]
