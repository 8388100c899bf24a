/**
 * A session id: a bigint, a hexadecimal string, or the eight bytes that `getSessionId()` of
 * node-zookeeper-client returns. A `number` cannot hold all 64 bits.
 */
export type Session = bigint | string | Uint8Array;

/** Keys of zoo.cfg with their values. */
export type Settings = Record<string, string | number | boolean>;

/** The role that a server reports. A partitioned leader may not have stepped down yet. */
export type Role = "leader" | "follower" | "looking" | "paused" | "down";

/** The options of an ensemble. */
export interface Options {
  /** The number of servers, from 0 to 9. The default is 3. Their ids start at 1. */
  servers?: number;
  /** The settings of all servers. */
  settings?: Settings;
  /** The directory for the data. Existing data is reused. By default, the data is in memory. */
  directory?: string;
}

/** The options of one server. By default, a new one gets free ports, and others keep theirs. */
export interface ServerOptions {
  /** The local IP address for clients. The default is 127.0.0.1. */
  clientHost?: string;
  /** The TCP port for clients. */
  clientPort?: number;
  /** The UDP port for the other servers. */
  peerPort?: number;
  /** The directory for the server's data and its zoo.cfg. */
  directory?: string;
  /** Further settings. Without `server.N` keys, the member list has all servers so far. */
  settings?: Settings;
}

/** Selects writes. An empty filter selects all of them. */
export interface WriteFilter {
  /** Selects only the writes of this session. */
  session?: Session;
  /** Selects only the writes to this znode and to those below it. It includes any chroot. */
  path?: string;
}

/** The state of an ensemble at one moment. */
export interface Status {
  /** The current addresses of all servers. */
  connectString: string;
  /** All servers, ordered by id. */
  servers: { id: number; role: Role; address: string }[];
  /** The sessions that have a connection. */
  sessions: { id: string; server: number }[];
  /** The number of calls of `dropResponse` that have not affected a write yet. */
  pendingDrops: number;
}

/** Reports that an ensemble did not start, or that it rejected a command. */
export class EnsembleError extends Error {}

/** Returns the path of the program: `$KEEPRIGHT`, or else the one in this package. */
export function program(): string;

/** A ZooKeeper-compatible ensemble on free loopback ports. It ends with this process. */
export class Ensemble {
  private constructor();
  /** Starts an ensemble, and waits until all of its servers serve clients. */
  static start(options?: Options): Promise<Ensemble>;
  /** The addresses that the servers had at the start, for a ZooKeeper client. */
  readonly connectString: string;
  /** Stops all servers, and waits until they have stopped. */
  stop(): Promise<void>;
  /** Returns the servers, the connected sessions and the pending faults. */
  status(): Promise<Status>;
  /** Waits until every server that can reach a quorum serves, and returns the leader's id. */
  leader(): Promise<number>;
  /** Starts a new server, or one that is down. Returns its line for a `reconfig` request. */
  startServer(server: number, options?: ServerOptions): Promise<string>;
  /** Ends a session and deletes its ephemeral znodes. Its client sees that it has expired. */
  expireSession(session: Session): Promise<void>;
  /** Closes the connection of a session. The client may reconnect immediately. */
  dropConnection(session: Session): Promise<void>;
  /** Closes the connection of a session, and rejects new ones until `unblockSession`. */
  blockSession(session: Session): Promise<void>;
  /** Lets the client of a blocked session reconnect. */
  unblockSession(session: Session): Promise<void>;
  /** Commits the next successful write, and closes its connection instead of responding. */
  dropResponse(filter?: WriteFilter): Promise<void>;
  /** Delays all responses and watch events, or those of one session. Zero ends the delay. */
  delayResponses(ms: number, session?: Session): Promise<void>;
  /** Stops a server as SIGTERM would. A leader first transfers its leadership. */
  stopServer(server: number): Promise<void>;
  /** Stops a server as `kill -9` would. The server keeps its data. */
  kill(server: number): Promise<void>;
  /** Starts a server again on the same ports. Kills it first if it is running. */
  restart(server: number): Promise<void>;
  /** Freezes a server as SIGSTOP would. Its connections stay open. */
  pause(server: number): Promise<void>;
  /** Lets a paused server continue. */
  resume(server: number): Promise<void>;
  /** Drops all traffic between these servers and the others. Clients still reach them. */
  partition(...servers: number[]): Promise<void>;
  /** Ends all partitions. */
  heal(): Promise<void>;
  /** Lets time pass for TTL znodes, containers and the sessions that have no connection. */
  advanceClock(ms: number): Promise<void>;
}
