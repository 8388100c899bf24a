//! TLS: what clients and other servers prove themselves by, from PEM files.
//!
//! Spec: `spec/6-server.md`, "TLS" and "Strangers".

mod acceptor;
mod certificate;
mod fresh;
mod peers;
pub mod pem;

pub use certificate::{subject, valid_until};
pub use fresh::FreshAcceptor;
pub use peers::PeerVerifier;
