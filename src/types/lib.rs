//! What every layer of keepright speaks of: server ids, epochs and zxids, who votes, and collections that are cheap to copy.
//!
//! It depends on no other layer. Spec: `spec/0-assumptions.md`.

pub mod nesting;
pub mod persistent;
pub mod quorum;
pub mod shard;
pub mod spelling;

mod ids;

pub use ids::{Epoch, EpochId, Round, ServerId, Zxid};
