//! Kerberos authentication with the SASL mechanism GSSAPI (RFC 4752).
//!
//! * The server verifies tickets with an [`Acceptor`]. It needs a keytab, and never contacts a key
//!   distribution center (KDC).
//! * The tools log in with an [`Initiator`], which uses the tickets that `kinit` has stored.
//!
//! The crate `kerbcore` provides all cryptography and decodes the Kerberos messages. This crate
//! reads the files of a Kerberos installation, decides whether a login is valid, and maps the
//! principal to a ZooKeeper user name.
//!
//! Spec: `spec/server/kerberos.md`.

mod acceptor;
mod ccache;
mod error;
mod initiator;
mod kdc;
mod keytab;
mod messages;
mod names;
mod principal;
mod profile;
mod reader;
mod replay;
pub mod testing;
mod wrap;

pub use acceptor::{Acceptor, Exchange, Settings, Step};
pub use ccache::TicketCache;
pub use error::{FileError, KeytabError, LoginError};
pub use initiator::{Initiator, InitiatorError, Login};
pub use keytab::Keytab;
pub use names::{NameMapping, RuleError, Rules};
pub use principal::Principal;
pub use profile::Profile;

#[cfg(test)]
mod tests;
