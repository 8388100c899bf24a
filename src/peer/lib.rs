//! Communication between the servers of an ensemble.
//!
//! From top to bottom, the layers are:
//!
//! | module | job |
//! | --- | --- |
//! | [`link_layer`] | encodes messages, and reports links, transfers and congestion to the actor |
//! | [`transport`] | packs messages into datagrams, fragments large ones, sends link heartbeats |
//! | [`channel`] | authenticates peers and encrypts datagrams |
//! | [`peers`] | UDP sockets and name resolution |
//!
//! Only [`peers`] does network I/O, so the other layers also run in a deterministic simulation.
//!
//! Spec: `spec/6-server.md`.

mod backlog;
pub mod channel;
pub mod encoding;
mod keepalive;
pub mod link_layer;
mod offload;
pub mod peers;
pub mod silence;
mod sockets;
pub mod transport;
