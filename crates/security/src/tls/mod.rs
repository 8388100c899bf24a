//! TLS for clients and peers: loads key stores and verifies certificates.
//!
//! Spec: `spec/server/clients.md`.

mod acceptor;
mod certificate;
mod error;
mod expiry;
mod limits;
mod peers;
mod reload;
mod settings;
pub mod store;
mod version1;
mod x509;

pub use certificate::{subject, verify_host};
pub use error::{StoreProblem, TlsError};
pub use expiry::Expiry;
pub use peers::PeerVerifier;
pub use reload::{ReloadingAcceptor, reload_on_change};
pub use settings::{ClientAuth, Password, Store, Tls, TlsProtocols, Trust};

/// The first byte of a TLS handshake. No HTTP request, four-letter command or connect request
/// starts with it, so one port can accept both TLS and plaintext.
pub const HANDSHAKE: u8 = 0x16;

/// Returns the algorithms of all TLS and QUIC connections.
///
/// They come from ring, which has no post-quantum key exchange. `spec/server/clients.md` explains the
/// choice.
#[expect(deprecated, reason = "rustls recommends a post-quantum provider")]
pub fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
