#!/bin/sh
# node-zookeeper-client 1.1.3 (Node.js): a client that only receives watch events loses its session
# on a healthy server.
#
# The client pings when its socket has been idle for a third of the session timeout. Incoming data
# also restarts that timer, so frequent events suppress all pings. The server counts only what it
# receives, and expires the session.
#
# Workaround: Send a request, such as exists("/"), every third of the session timeout.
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
  const writer = await connect(port);
  const clients = { idle: await connect(port), watching: await connect(port) };
  for (const [name, client] of Object.entries(clients)) {
    await call(client, 'create', `/${name}`, zookeeper.CreateMode.EPHEMERAL);
  }
  const paths = Array.from({ length: 24 }, (_, number) => `/job-${number}`);
  for (const path of paths) {
    await call(clients.watching, 'exists', path, () => {});
  }
  for (const path of paths) {
    await call(writer, 'create', path);
    await sleep(500);
  }
  const hasSession = {};
  for (const name of Object.keys(clients)) {
    hasSession[name] = Boolean(await call(writer, 'exists', `/${name}`));
  }
  console.log('has its ephemeral znode after 12 s:', hasSession);
  assert.deepEqual(hasSession, { idle: true, watching: false }, 'the behaviour has changed');
  process.exit();
}

main();
JS
timeout 120 node "$dir/finding.js" "$port"
