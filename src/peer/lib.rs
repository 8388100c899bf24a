//! Communication between the servers of an ensemble: UDP sockets, encryption, the message
//! transport, flow control and retransmission.
//!
//! Spec: `spec/6-server.md`.

mod backlog;
mod batches;
pub mod channel;
pub mod edge;
pub mod encoding;
mod farewell;
mod feed;
mod patience;
pub mod peers;
mod pulse;
mod repair;
pub mod resend;
pub mod silence;
mod sockets;
pub mod transport;
