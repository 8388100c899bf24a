// Runs `keepright cluster` and calls its control API. index.d.ts documents the interface.
"use strict";

const { spawn } = require("node:child_process");
const { once } = require("node:events");
const http = require("node:http");
const path = require("node:path");
const { createInterface } = require("node:readline");
const { json } = require("node:stream/consumers");

// This exceeds every wait in the ensemble, so that the ensemble's own error is reported.
const TIMEOUT_MS = 60_000;
// The length of the end of the log that an error quotes.
const QUOTED_CHARACTERS = 2000;

class EnsembleError extends Error {
  name = "EnsembleError";
}

function program() {
  return process.env.KEEPRIGHT || path.join(__dirname, "bin", "keepright");
}

class Ensemble {
  #child;
  #control;

  constructor(child, ready) {
    this.#child = child;
    this.#control = ready.control;
    this.connectString = ready.connect_string;
  }

  static async start({ servers = 3, settings = {}, directory } = {}) {
    const options = [
      `--servers=${servers}`,
      directory === undefined ? "--in-memory" : `--dir=${directory}`,
      ...Object.entries(settings).map(([key, value]) => `-D${key}=${value}`),
    ];
    const child = spawn(program(), ["cluster", "--quiet", "--client-port=0", ...options], {
      stdio: ["ignore", "pipe", "pipe"],
    });
    let log = "";
    child.stderr.setEncoding("utf8").on("data", (text) => {
      process.stderr.write(text);
      log = (log + text).slice(-QUOTED_CHARACTERS);
    });
    const ready = await new Promise((resolve, reject) => {
      const fail = (reason) => reject(new EnsembleError(`keepright did not start: ${reason}`));
      child.on("error", (error) => fail(`${error.message}; set KEEPRIGHT to the program's path`));
      child.on("close", () => fail(log.trim()));
      createInterface({ input: child.stdout }).once("line", resolve);
    });
    // An ensemble that a test does not stop must not keep this process alive. It ends with it.
    [child, child.stdout, child.stderr].forEach((handle) => handle.unref());
    return new Ensemble(child, JSON.parse(ready));
  }

  async stop() {
    if (this.#child.kill()) {
      const timer = setTimeout(() => this.#child.kill("SIGKILL"), TIMEOUT_MS);
      this.#child.ref();
      await once(this.#child, "exit");
      clearTimeout(timer);
    }
  }

  async status() {
    const status = await this.#call("status");
    return {
      connectString: status.connect_string,
      servers: status.servers.map(({ id, role, address }) => ({ id, role, address })),
      sessions: status.sessions,
      pendingDrops: status.pending_drops,
    };
  }

  async leader() {
    return (await this.#call("wait-for-leader")).leader;
  }

  async startServer(server, { clientHost, clientPort, peerPort, ...others } = {}) {
    const ports = { client_host: clientHost, client_port: clientPort, peer_port: peerPort };
    return (await this.#call("start-server", { server, ...ports, ...others })).line;
  }

  async expireSession(session) {
    await this.#call("expire-session", { session });
  }

  async dropConnection(session) {
    await this.#call("drop-connection", { session });
  }

  async blockSession(session) {
    await this.#call("block-session", { session });
  }

  async unblockSession(session) {
    await this.#call("unblock-session", { session });
  }

  async dropResponse(filter) {
    await this.#call("drop-response", filter);
  }

  async delayResponses(ms, session) {
    await this.#call("delay-responses", { ms, session });
  }

  async stopServer(server) {
    await this.#call("stop-server", { server });
  }

  async kill(server) {
    await this.#call("kill", { server });
  }

  async restart(server) {
    await this.#call("restart", { server });
  }

  async pause(server) {
    await this.#call("pause", { server });
  }

  async resume(server) {
    await this.#call("resume", { server });
  }

  async partition(...servers) {
    await this.#call("partition", { servers });
  }

  async heal() {
    await this.#call("heal");
  }

  async advanceClock(ms) {
    await this.#call("advance-clock", { ms });
  }

  async #call(command, { session, ...others } = {}) {
    if (this.#child.killed) {
      throw new EnsembleError("the ensemble has stopped; start a new one");
    }
    const body = JSON.stringify({ session: encodeSession(session), ...others });
    // Unlike `fetch`, a request with its own agent never uses a proxy from the environment.
    const options = { method: "POST", agent: false, signal: AbortSignal.timeout(TIMEOUT_MS) };
    const request = http.request(`${this.#control}/${command}`, options).end(body);
    const [response] = await once(request, "response").catch((cause) => {
      throw new EnsembleError(`the ensemble did not respond to ${command}`, { cause });
    });
    const result = await json(response);
    if (response.statusCode !== 200) {
      throw new EnsembleError(result.error);
    }
    return result;
  }
}

function encodeSession(session) {
  if (ArrayBuffer.isView(session)) {
    return `0x${Buffer.from(session).toString("hex")}`;
  }
  if (typeof session === "bigint") {
    return `0x${BigInt.asUintN(64, session).toString(16)}`;
  }
  return typeof session === "string" ? session.replace(/^(0x)?/, "0x") : session;
}

module.exports = { Ensemble, EnsembleError, program };
