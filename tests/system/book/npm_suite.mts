// Tests each method of the npm package, and its types. test_examples.py runs this file.
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { Ensemble, EnsembleError } from "keepright";
import zookeeper from "node-zookeeper-client";

async function connect(ensemble: Ensemble) {
  const client = zookeeper.createClient(ensemble.connectString, { spinDelay: 10 });
  client.connect();
  await once(client, "connected");
  return client;
}

test("each fault replaces the leader", async () => {
  const ensemble = await Ensemble.start();
  const repairs = { kill: "restart", stopServer: "startServer", pause: "resume" } as const;
  for (const fault of ["kill", "stopServer", "pause", "partition"] as const) {
    const first = await ensemble.leader();
    await ensemble[fault](first);
    assert.notEqual(await ensemble.leader(), first);
    await (fault === "partition" ? ensemble.heal() : ensemble[repairs[fault]](first));
    await ensemble.leader();
    const roles = (await ensemble.status()).servers.map((server) => server.role);
    assert.deepEqual(roles.sort(), ["follower", "follower", "leader"]);
  }
  await ensemble.stop();
  await ensemble.stop();
  await assert.rejects(ensemble.status(), /has stopped/);
});

// This test does not stop its ensemble, and the process must still exit.
test("the faults of a session accept each form of its id", async (context) => {
  const ensemble = await Ensemble.start({ servers: 1, directory: "data" });
  assert.ok(existsSync("data/server-1/version-2"));
  const client = await connect(ensemble);
  context.after(() => client.close());
  const session = client.getSessionId();
  const create = (path: string) => new Promise((resolve) => client.create(path, resolve));

  await Promise.all([once(client, "connected"), ensemble.dropConnection(session.readBigInt64BE())]);
  await ensemble.delayResponses(3_600_000, session.toString("hex"));
  const delayed = create("/a");
  await ensemble.delayResponses(0, (await ensemble.status()).sessions[0].id);
  assert.equal(await delayed, null);

  await ensemble.dropResponse({ session, path: "/b" });
  assert.equal((await ensemble.status()).pendingDrops, 1);
  assert.match(String(await create("/b")), /CONNECTION_LOSS/);

  await ensemble.blockSession(session);
  await ensemble.advanceClock(3_600_000);
  await Promise.all([once(client, "expired"), ensemble.unblockSession(session)]);
});

test("errors name their cause", async () => {
  await assert.rejects(Ensemble.start({ settings: { tickTime: "soon" } }), /tickTime/);
  const ensemble = await Ensemble.start({ servers: 1 });
  const clientPort = Number(ensemble.connectString.split(":")[1]);
  await assert.rejects(ensemble.startServer(2, { clientPort }), /cannot use client port/);
  // @ts-expect-error: A number is not a session id.
  await assert.rejects(ensemble.expireSession(7), EnsembleError);
  await ensemble.stop();
});
