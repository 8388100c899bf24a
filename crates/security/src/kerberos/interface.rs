//! The settings and the results of an acceptor, which exist in every build.

use crate::kerberos::{NameMapping, Principal};
use std::path::PathBuf;

/// The Kerberos settings of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The principal for which clients must have a ticket.
    pub principal: Principal,
    /// The keytab with the keys of this principal.
    pub keytab: PathBuf,
    /// The largest accepted difference between the clocks of a client and the server, in seconds.
    pub clock_skew_s: u32,
    /// The mapping of principals to user names.
    pub names: NameMapping,
}

/// The result of accepting a token.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// The client must respond to this token.
    Challenge(Vec<u8>),
    /// The login is complete, and the client has this user name.
    Authenticated(String),
    /// The token was empty and came after the exchange.
    Nothing,
}
