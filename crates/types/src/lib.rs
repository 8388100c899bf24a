//! Basic types for all layers of keepright: server ids, epochs, zxids, quorums, and collections
//! that are cheap to clone.
//!
//! This crate depends on no other keepright crate.
//!
//! Spec: `spec/protocol/assumptions.md`.

// This lint keeps the crate deterministic.
#![deny(clippy::disallowed_types, clippy::disallowed_methods)]

mod mutant;
pub mod nesting;
pub mod persistent;
pub mod quorum;
pub mod rng;
pub mod shard;
pub mod small;
pub mod spelling;
pub mod storage;
pub mod version;

mod ids;

pub use ids::{Epoch, EpochId, ParseEpochIdError, ServerId, Zxid};
