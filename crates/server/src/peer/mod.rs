//! Communication between the servers of an ensemble, over QUIC.
//!
//! From top to bottom, the layers are:
//!
//! | module | job |
//! | --- | --- |
//! | [`link_layer`] | reports messages, links, transfers and congestion to the actor |
//! | [`encoding`] | turns messages into frames, and splits snapshots into many frames |
//! | [`transport`] | opens and admits connections, fills their streams, and detects failures |
//! | [`network`] | UDP sockets and name resolution |
//!
//! [`identity`] configures TLS, and [`status`] describes each link for operators. `quinn-proto`
//! provides encryption, retransmission, congestion control and path MTU discovery.
//!
//! Only [`network`] does network I/O, so the other layers also run in a deterministic simulation.
//!
//! Spec: `spec/server/server.md`.

pub mod assembly;
pub mod continuation;
pub mod encoding;
pub mod identity;
pub mod link_layer;
pub mod network;
pub mod stall;
pub mod status;
#[cfg(test)]
pub(crate) mod tests;
pub mod transport;
mod versions;
