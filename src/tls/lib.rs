//! TLS for clients and peers: loads PEM files and verifies certificates.
//!
//! Spec: `spec/6-server.md`.

mod acceptor;
mod certificate;
mod error;
mod peers;
pub mod pem;
mod reload;

pub use certificate::{subject, valid_until, verify_host};
pub use error::{PemProblem, TlsError};
pub use peers::PeerVerifier;
pub use reload::{ReloadingAcceptor, reload_on_change};
