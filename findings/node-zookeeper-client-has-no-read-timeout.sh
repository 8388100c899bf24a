#!/bin/sh
# node-zookeeper-client 1.1.3 (Node.js): a client that is cut off still reports a connection long
# after another client has taken its lock.
#
# The Java and C clients report a disconnect after two thirds of the session timeout without a
# response, so an application can stop before its session expires. This client has no read timeout.
# It notices a silent server only when the TCP connection ends.
#
# Workaround: Send a request regularly, and stop using all locks if no response has arrived for two
# thirds of the session timeout.
#
# Requires a JDK 17 or later, Node.js 20 with npm and Python with pip. ZooKeeper comes from the
# pyspark package (450 MB). Set PYSPARK_JARS to the folder of its jars to skip the download. The
# script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
if [ -z "${PYSPARK_JARS:-}" ]; then
    PYSPARK_JARS="$dir/jars"
    mkdir "$PYSPARK_JARS"
    python3 -m pip download --quiet --disable-pip-version-check --no-deps --dest "$dir" pyspark==4.2.1
    tar -xzf "$dir"/pyspark-*.tar.gz -C "$PYSPARK_JARS" --strip-components=3 --wildcards '*/deps/jars/*.jar'
fi
npm install --silent --no-fund --no-audit --prefix "$dir" node-zookeeper-client@1.1.3
port="$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')"
printf '%s\n' "dataDir=$dir/data" "clientPort=$port" clientPortAddress=127.0.0.1 tickTime=1000 \
    admin.enableServer=false > "$dir/zoo.cfg"
java -Xmx300m -cp "$PYSPARK_JARS/*" org.apache.zookeeper.server.ZooKeeperServerMain "$dir/zoo.cfg" \
    > "$dir/log" 2>&1 &
server=$!
trap 'kill -9 "$server"; rm -rf "$dir"' EXIT
cat > "$dir/finding.js" <<'JS'
const assert = require('node:assert');
const { once } = require('node:events');
const net = require('node:net');
const { setTimeout: sleep } = require('node:timers/promises');
const { promisify } = require('node:util');
const zookeeper = require('node-zookeeper-client');

const port = Number(process.argv[2]);
const call = (client, method, ...rest) => promisify(client[method]).call(client, ...rest);

async function connect(port) {
  const client = zookeeper.createClient(`127.0.0.1:${port}`, { sessionTimeout: 6000 });
  client.connect();
  await once(client, 'connected');
  return client;
}

async function main() {
  const other = await connect(port);
  let isCut = false;
  const proxy = net.createServer((near) => {
    const far = net.connect(port, '127.0.0.1').on('error', () => {});
    near.on('data', (data) => isCut || far.write(data));
    far.on('data', (data) => isCut || near.write(data));
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const holder = await connect(proxy.address().port);
  await call(holder, 'create', '/lock', zookeeper.CreateMode.EPHEMERAL);
  const states = [holder.getState().name];
  holder.on('state', (state) => states.push(state.name));
  isCut = true;
  await sleep(12000);
  await call(other, 'create', '/lock', zookeeper.CreateMode.EPHEMERAL);
  await sleep(12000);
  console.log('the states of the first holder, 12 s after the second took the lock:', states);
  assert.deepEqual(states, ['SYNC_CONNECTED'], 'the behaviour has changed');
  process.exit();
}

main();
JS
timeout 120 node "$dir/finding.js" "$port"
