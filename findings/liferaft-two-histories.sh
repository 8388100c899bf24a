#!/bin/sh
# @markwylde/liferaft 1.4.0 (Node.js): a deposed leader applies its own uncommitted command instead
# of the one that the majority committed.
#
# Raft requires a follower to replace an entry that has the same index but another term. This
# package compares only the index, so one short partition leaves one of three members with a
# different history. The script runs three members in one process.
#
# Workaround: Use an implementation that has been tested with partitions.
#
# Requires Node.js 20 with npm. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
npm install --silent --no-fund --no-audit --prefix "$dir" @markwylde/liferaft@1.4.0 memdown@6.1.1
cat > "$dir/finding.mjs" <<'JS'
import Raft from '@markwylde/liferaft';
import Log from '@markwylde/liferaft/log.js';
import memdown from 'memdown';
import { setTimeout as sleep } from 'node:timers/promises';

const members = new Map();
const away = new Set();

class Member extends Raft {
  /** Delivers a packet from the member `sender` to the member at this address. */
  write(packet, callback) {
    if (away.has(this.sender) || away.has(this.address)) callback(new Error('no connection'));
    else members.get(this.address).emit('data', structuredClone(packet), (answer) => callback(undefined, answer));
  }
}

for (const address of ['a', 'b', 'c']) {
  const times = { 'election min': '2 s', 'election max': '6 s', heartbeat: '200 ms' };
  const member = new Member({ address, ...times, Log, adapter: memdown, path: address });
  member.done = new Set(); // A leader reports some commands twice.
  member.on('commit', (command) => member.done.add(command));
  member.on('error', () => {});
  members.set(address, member);
}
for (const member of members.values()) {
  for (const address of members.keys()) {
    const other = member.join(address);
    if (other) other.on('error', () => {}).sender = member.address;
  }
}

async function until(condition) {
  while (!condition()) await sleep(20);
}

async function leader() {
  const leads = (member) => member.state === Raft.LEADER && !away.has(member.address);
  await until(() => [...members.values()].some(leads));
  return [...members.values()].find(leads);
}

const has = (command) => (member) => member.done.has(command);
const old = await leader();
await old.command('first');
await until(() => [...members.values()].every(has('first')));
away.add(old.address);
await old.command('of the old leader');
await (await leader()).command('of the new leader');
const others = [...members.values()].filter((member) => member !== old);
await until(() => others.every(has('of the new leader')));
away.clear();
await until(() => old.done.size > 1);
await sleep(2000);
console.log(`two members have done: ${[...others[0].done].join(', ')}; the old leader: ${[...old.done].join(', ')}`);
process.exit();
JS
found="$(timeout 200 node "$dir/finding.mjs")"
echo "$found"
[ "$found" = "two members have done: first, of the new leader; the old leader: first, of the old leader" ]
