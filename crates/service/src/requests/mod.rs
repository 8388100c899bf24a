//! Request processing.
//!
//! [`classify`] separates reads from writes. The server that holds the client's connection (the
//! *origin*) serves a read from its own tree. A write takes three steps:
//!
//! 1. The origin sends it to the leader ([`crate::forwarding`]).
//! 2. The leader validates it and turns it into a transaction (`prepare`).
//! 3. Every server applies the committed transaction, and the origin responds (`commit`).
//!
//! Spec: `spec/service/service.md`.

pub mod classify;
pub mod connection;
pub(crate) mod fair_queue;
pub mod keeper;
pub mod long_read;
pub mod sync;
pub mod view;
pub mod visible;
pub(crate) mod work;

pub(crate) mod commit;
pub(crate) mod missed;
pub mod prepare;
pub(crate) mod response;
pub(crate) mod size;

mod counters;
pub(crate) mod rounds;
