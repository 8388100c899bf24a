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
//! Without the feature `logins`, the crate does not depend on `kerbcore`, and each of these
//! operations returns [`Unavailable`].
//!
//! Spec: `spec/server/kerberos.md`.

// Only logins use some parts of principals and of `krb5.conf`.
#![cfg_attr(not(feature = "logins"), allow(dead_code))]

mod error;
mod interface;
mod names;
mod principal;
mod profile;
mod reader;

#[cfg(feature = "logins")]
mod acceptor;
#[cfg(feature = "logins")]
mod ccache;
#[cfg(feature = "logins")]
mod initiator;
#[cfg(feature = "logins")]
mod kdc;
#[cfg(feature = "logins")]
mod keytab;
#[cfg(feature = "logins")]
mod messages;
#[cfg(feature = "logins")]
mod replay;
#[cfg(feature = "logins")]
pub mod testing;
#[cfg(feature = "logins")]
mod wrap;

#[cfg(not(feature = "logins"))]
mod disabled;

pub use error::{FileError, KeytabError, LoginError, Unavailable};
pub use interface::{Settings, Step};
pub use names::{NameMapping, RuleError, Rules};
pub use principal::Principal;
pub use profile::Profile;

#[cfg(not(feature = "logins"))]
pub use disabled::{Acceptor, Exchange, Initiator, InitiatorError, Keytab, Login};
#[cfg(feature = "logins")]
pub use {
    acceptor::{Acceptor, Exchange},
    ccache::TicketCache,
    initiator::{Initiator, InitiatorError, Login},
    keytab::Keytab,
};

/// Whether this build supports Kerberos.
pub const IS_AVAILABLE: bool = cfg!(feature = "logins");

#[cfg(all(test, feature = "logins"))]
mod tests;
