//! The search engine of the checker. It visits every reachable state of a stateright `Model`.
//!
//! This module does not depend on any protocol.

pub mod collisions;
#[cfg(feature = "distributed")]
pub mod distributed;
pub mod engine;
pub mod fair;
pub mod intern;
pub mod lossy_cache;
pub mod memo;
pub mod memory;
pub mod panics;
pub mod row;
pub mod visited;
pub mod watchdog;
pub mod workers;
