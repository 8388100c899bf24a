//! Request processing.
//!
//! [`classify`] separates reads from writes. The server that holds the client's connection (the
//! *origin*) serves a read from its own tree. A write takes three steps:
//!
//! 1. The origin sends it to the leader ([`forward`]).
//! 2. The leader validates it and turns it into a transaction (`prepare`).
//! 3. Every server applies the committed transaction, and the origin responds (`commit`).
//!
//! Spec: `spec/service/service.md`.

pub mod sync;
pub mod view;

pub(crate) mod commit;
mod keeper;
pub(crate) mod missed;
pub(crate) mod prepare;

pub use ::requests::{classify, forward, long_read, visible};
pub(crate) use ::requests::{connection, response, size};
