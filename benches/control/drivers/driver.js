// The driver of node-zookeeper-client. __init__.py describes its input and its output.

const readline = require('node:readline');
const zookeeper = require('node-zookeeper-client');

const sessions = new Map();

function open(name, hosts, sessionTimeout) {
  let client;
  do {
    // The library shuffles the hosts.
    client = zookeeper.createClient(hosts, { sessionTimeout });
  } while (client.connectionManager.servers.map((it) => `${it.host}:${it.port}`).join() !== hosts);
  for (const state of ['connected', 'disconnected', 'expired']) {
    client.on(state, () => console.log(name, state));
  }
  client.connect();
  sessions.set(name, { client, watcher: (event) => console.log(name, 'event', event.path) });
}

readline.createInterface({ input: process.stdin }).on('line', (line) => {
  const [name, id, command, argument] = line.split(' ');
  const { client, watcher } = sessions.get(name) ?? {};
  const respond = (error, result) => {
    console.log(name, error ? `failed ${id} ${error.name}` : `done ${id} ${result?.version ?? -1}`);
  };
  const mode = zookeeper.CreateMode.PERSISTENT_SEQUENTIAL;
  const commands = {
    open: () => open(name, argument, Number(id)),
    close: () => client.close(),
    read: () => client.getData(argument, respond),
    write: () => client.create(argument, Buffer.alloc(100), mode, respond),
    watch: () => client.exists(argument, watcher, respond),
  };
  commands[command]();
});
