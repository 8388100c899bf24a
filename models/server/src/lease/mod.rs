//! The lease model: production replicas in real time, and one client that holds a lock.
//!
//! One step is a session tick of all servers, with the messages that it causes. Faults begin and
//! end between any two ticks. A run need not continue until the session expires, because the
//! invariant compares the client's read timeout with the earliest time at which that could happen.
//!
//! Spec: `spec/service/leases.md`.

mod bounds;
mod definition;
mod invariants;
mod model;
mod node;
mod world;

pub use definition::entry;

/// The session tick with the default tickTime.
const TICK_MS: i64 = 1000;
