//! The opcodes of requests, which also identify transactions and the results of a multi.
//!
//! The numbers are those of ZooKeeper's `ZooDefs.OpCode`. The numbers from 500 belong to ClickHouse
//! Keeper, and those from [`MOVE_LEADER`] downward belong to keepright.
//!
//! Spec: `spec/service/service.md`.

/// Creates a znode and returns its path.
pub const CREATE: i32 = 1;
/// Deletes a znode.
pub const DELETE: i32 = 2;
/// Returns the stat of a znode.
pub const EXISTS: i32 = 3;
/// Returns the data and stat of a znode.
pub const GET_DATA: i32 = 4;
/// Sets the data of a znode.
pub const SET_DATA: i32 = 5;
/// Returns the ACL and stat of a znode.
pub const GET_ACL: i32 = 6;
/// Sets the ACL of a znode.
pub const SET_ACL: i32 = 7;
/// Lists the children of a znode.
pub const GET_CHILDREN: i32 = 8;
/// Waits until the server has caught up with the leader.
pub const SYNC: i32 = 9;
/// Keeps a session alive.
pub const PING: i32 = 11;
/// Lists the children of a znode and returns its stat.
pub const GET_CHILDREN2: i32 = 12;
/// Checks the version of a znode inside a multi.
pub const CHECK: i32 = 13;
/// Applies several operations atomically.
pub const MULTI: i32 = 14;
/// Creates a znode and returns its path and stat.
pub const CREATE2: i32 = 15;
/// Changes the members of the ensemble.
pub const RECONFIG: i32 = 16;
/// Checks whether the connection has a watch.
pub const CHECK_WATCHES: i32 = 17;
/// Removes watches of the connection.
pub const REMOVE_WATCHES: i32 = 18;
/// Creates a container znode.
pub const CREATE_CONTAINER: i32 = 19;
/// Deletes an unused container or TTL znode. It appears only in transaction logs.
pub const DELETE_CONTAINER: i32 = 20;
/// Creates a znode with a time to live.
pub const CREATE_TTL: i32 = 21;
/// Performs several reads in one request.
pub const MULTI_READ: i32 = 22;
/// Adds credentials to the connection.
pub const AUTH: i32 = 100;
/// Restores one-time watches after a reconnect.
pub const SET_WATCHES: i32 = 101;
/// Performs one step of SASL authentication.
pub const SASL: i32 = 102;
/// Lists the ephemeral znodes of the session.
pub const GET_EPHEMERALS: i32 = 103;
/// Counts the descendants of a znode.
pub const GET_ALL_CHILDREN_NUMBER: i32 = 104;
/// Restores one-time and persistent watches after a reconnect.
pub const SET_WATCHES2: i32 = 105;
/// Adds a persistent watch.
pub const ADD_WATCH: i32 = 106;
/// Lists the identities of the connection.
pub const WHO_AM_I: i32 = 107;
/// Lists the children that match a filter (ClickHouse Keeper).
pub const FILTERED_LIST: i32 = 500;
/// Checks that a znode does not exist (ClickHouse Keeper).
pub const CHECK_NOT_EXISTS: i32 = 501;
/// Creates a znode unless it exists (ClickHouse Keeper).
pub const CREATE_IF_NOT_EXISTS: i32 = 502;
/// Deletes a subtree (ClickHouse Keeper).
pub const REMOVE_RECURSIVE: i32 = 503;
/// Checks the whole stat of a znode (ClickHouse Keeper).
pub const CHECK_STAT: i32 = 504;
/// Deletes a znode if possible (ClickHouse Keeper).
pub const TRY_REMOVE: i32 = 505;
/// Lists children with their stats and data (ClickHouse Keeper).
pub const FILTERED_LIST_WITH_STATS_AND_DATA: i32 = 506;
/// Lists the descendants of a znode (ClickHouse Keeper).
pub const LIST_RECURSIVE: i32 = 507;
/// Opens a session. It appears only in transaction logs.
pub const CREATE_SESSION: i32 = -10;
/// Closes a session.
pub const CLOSE_SESSION: i32 = -11;
/// Marks a failed request in a log, or a failed operation in the results of a multi.
pub const ERROR: i32 = -1;
/// Transfers leadership to another server (keepright only).
pub const MOVE_LEADER: i32 = -1000;
/// Raises the ensemble version (keepright only).
pub const RAISE_VERSION: i32 = -1001;
/// Ends the session of another client (keepright only).
pub const END_SESSION: i32 = -1002;
/// Raises the sequence counter or the version of a znode (keepright only).
pub const RAISE_COUNTER: i32 = -1003;
/// Returns a stat that shows the kind of a znode (keepright only).
pub const GET_STORED_STAT: i32 = -1004;

/// The ClickHouse Keeper operations that a multi may contain.
pub const KEEPER_WRITES: [i32; 5] = [
    CHECK_NOT_EXISTS,
    CREATE_IF_NOT_EXISTS,
    REMOVE_RECURSIVE,
    CHECK_STAT,
    TRY_REMOVE,
];
/// The ClickHouse Keeper operations that a multiRead may contain.
pub const KEEPER_READS: [i32; 3] = [
    FILTERED_LIST,
    FILTERED_LIST_WITH_STATS_AND_DATA,
    LIST_RECURSIVE,
];
