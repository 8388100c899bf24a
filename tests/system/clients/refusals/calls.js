// The driver of both libraries for Node.js. ../test_refusals.py describes its interface.
'use strict';
const { once } = require('events');
const { basename } = require('path');
const { promisify } = require('util');

const { HOSTS, MODULES } = process.env;
const DATA = Buffer.from('a');
const EPHEMERAL = 1;

async function pure() {
    const library = require(`${MODULES}/node-zookeeper-client`);
    const client = library.createClient(HOSTS, { sessionTimeout: 20000, retries: 3 });
    client.connect();
    await once(client, 'connected');
    const call = (target, method, ...rest) => promisify(target[method]).call(target, ...rest);
    return {
        hold: (path) => call(client, 'create', path, DATA, EPHEMERAL),
        exists: (path) => call(client, 'exists', path),
        create: (path) => call(client, 'create', `${path}/a`, DATA),
        set: (path) => call(client, 'setData', path, DATA, -1),
        watch: (path) => call(client, 'exists', path, () => {}),
        multi: (path) => call(client.transaction().check(path, -1).setData(path, DATA, -1), 'commit'),
    };
}

async function native() {
    const { constants, Promise: ZooKeeper } = require(`${MODULES}/zookeeper`);
    const client = new ZooKeeper({ connect: HOSTS, timeout: 20000, debug_level: constants.ZOO_LOG_LEVEL_ERROR });
    client.init({});
    await once(client, 'connect');
    return {
        hold: (path) => client.create(path, DATA, EPHEMERAL),
        exists: (path) => client.exists(path, false),
        create: (path) => client.create(`${path}/a`, DATA, 0),
        set: (path) => client.set(path, DATA, -1),
        watch: (path) => client.w_get(path, () => {}),
    };
}

async function run(root) {
    const client = await (root.startsWith('/node-native/') ? native() : pure());
    await client.hold(`${root}/held`);
    const outcome = await client[basename(root)](`${root}/refused`).then(() => 'silent', () => 'error');
    const stat = await client.exists(`${root}/held`).catch(() => null);
    console.log(`= ${root} ${outcome} ${stat ? 'kept' : 'lost'}`);
}

Promise.all(process.argv.slice(2).map(run)).then(() => process.exit(0));
