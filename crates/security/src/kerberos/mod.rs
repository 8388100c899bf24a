//! Kerberos authentication with the SASL mechanism GSSAPI (RFC 4752).
//!
//! * The server verifies tickets with an [`Acceptor`]. It needs a keytab, and never contacts a key
//!   distribution center (KDC).
//! * The tools log in with an [`Initiator`], which uses the tickets that `kinit` has stored.
//!
//! The crate `kerbcore` provides all cryptography and decodes the Kerberos messages. This module
//! reads the files of a Kerberos installation, decides whether a login is valid, and maps the
//! principal to a ZooKeeper user name.
//!
//! Without the feature `kerberos`, the crate does not depend on `kerbcore`, and each of these
//! operations returns [`Unavailable`].
//!
//! Spec: `spec/server/kerberos.md`.

// Only logins use some parts of principals and of `krb5.conf`.
#![cfg_attr(not(feature = "kerberos"), allow(dead_code))]

mod error;
mod interface;
mod names;
mod principal;
mod profile;
mod reader;

#[cfg(feature = "kerberos")]
mod acceptor;
#[cfg(feature = "kerberos")]
mod ccache;
#[cfg(feature = "kerberos")]
mod initiator;
#[cfg(feature = "kerberos")]
mod kdc;
#[cfg(feature = "kerberos")]
mod keytab;
#[cfg(feature = "kerberos")]
mod messages;
#[cfg(feature = "kerberos")]
mod replay;
#[cfg(feature = "kerberos")]
pub mod testing;
#[cfg(feature = "kerberos")]
mod wrap;

#[cfg(not(feature = "kerberos"))]
mod disabled;

pub use error::{FileError, KeytabError, LoginError, Unavailable};
pub use interface::{Settings, Step};
pub use names::{NameMapping, RuleError, Rules};
pub use principal::Principal;
pub use profile::Profile;

#[cfg(not(feature = "kerberos"))]
pub use disabled::{Acceptor, Exchange, Initiator, InitiatorError, Keytab, Login};
#[cfg(feature = "kerberos")]
pub use {
    acceptor::{Acceptor, Exchange},
    ccache::TicketCache,
    initiator::{Initiator, InitiatorError, Login},
    keytab::Keytab,
};

/// Whether this build supports Kerberos.
pub const IS_AVAILABLE: bool = cfg!(feature = "kerberos");

#[cfg(all(test, feature = "kerberos"))]
mod tests;
