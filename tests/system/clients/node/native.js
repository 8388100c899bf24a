// Tests a session of npm's zookeeper package. HOSTS lists the servers, and harness/clients.py
// describes the output.
'use strict';
const assert = require('assert');
const { once } = require('events');
const { constants, Promise: ZooKeeper } = require(process.env.MODULES + '/zookeeper');

const report = (what) => console.log(`- ${what}`);

async function connect() {
    const client = new ZooKeeper({ connect: process.env.HOSTS, timeout: 10000, debug_level: constants.ZOO_LOG_LEVEL_ERROR });
    client.init({});
    await once(client, 'connect');
    return client;
}

async function main() {
    const client = await connect();

    report('versions');
    assert.strictEqual(await client.create('/a', 'one', 0), '/a');
    assert.strictEqual((await client.set('/a', 'two', 0)).version, 1);
    await assert.rejects(client.set('/a', 'three', 0), /bad version/);

    report('the session, its ephemeral and its watch outlive the server');
    await client.create('/eph', 'mine', constants.ZOO_EPHEMERAL);
    let fired;
    const fires = new Promise((resolve) => { fired = resolve; });
    // The watcher is also called for the disconnect and the reconnect.
    await client.w_get('/a', (type, state, path) => type !== constants.ZOO_SESSION_EVENT && fired([type, path]));
    const session = client.client_id;
    const back = once(client, 'connect');
    console.log(`KILL 0x${session}`);
    await back;
    assert.strictEqual(client.client_id, session);
    assert((await client.exists('/eph', false)).createdInThisSession);
    await client.set('/a', 'three', 1);
    assert.deepStrictEqual(await fires, [constants.ZOO_CHANGED_EVENT, '/a']);

    report('the session ends, and its ephemeral with it');
    const other = await connect();
    await other.sync('/');
    const gone = Promise.withResolvers();
    await other.w_exists('/eph', gone.resolve);
    client.close();
    assert.strictEqual(await gone.promise, constants.ZOO_DELETED_EVENT);
    other.close();
    console.log('PASSED');
}

main().catch((error) => {
    console.log(`FAILED: ${error.stack}`);
    process.exit(1);
});
