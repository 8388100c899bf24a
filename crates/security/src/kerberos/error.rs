//! The errors of Kerberos files and of logins. No message contains a key.

use crate::kerberos::Principal;
use std::path::{Path, PathBuf};

/// The error of every operation in a build without Kerberos.
#[derive(Debug, thiserror::Error)]
#[error(
    "this build does not support Kerberos; use a release package, or build with `--features kerberos`"
)]
pub struct Unavailable;

/// A keytab, ticket cache or `krb5.conf` that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub struct FileError {
    path: PathBuf,
    problem: String,
}

impl FileError {
    pub(crate) fn new(path: &Path, problem: impl ToString) -> Self {
        Self {
            path: path.to_owned(),
            problem: problem.to_string(),
        }
    }
}

/// The reason why the content of a keytab cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeytabError {
    /// The file does not start like a keytab of version 2.
    #[error("the file is not a keytab")]
    NotKeytab,
    /// An entry cannot be decoded.
    #[error("the keytab is truncated or corrupt")]
    Corrupt,
    /// The keytab lacks this principal. The list names some of the principals that it has.
    #[error(
        "the keytab has no key of {0}; its principals include [{others}]",
        others = .1.join(", ")
    )]
    NoKey(Principal, Vec<String>),
    /// All keys of this principal have unsupported encryption types.
    #[error("the keytab has no AES key of {0}, and DES and RC4 are not supported")]
    NoAesKey(Principal),
}

/// The reason for rejecting a token. The server logs it, but never sends it to the client.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The first token belongs to another mechanism.
    #[error("the client does not use Kerberos; this server accepts only the mechanism GSSAPI")]
    OtherMechanism,
    /// The named part of a token cannot be decoded.
    #[error("the {0} is malformed")]
    Malformed(&'static str),
    /// The ticket is for another service.
    #[error("wrong service: the ticket is for {requested}, but this server is {own}")]
    WrongService {
        /// The service in the ticket.
        requested: Principal,
        /// The principal of this server.
        own: Principal,
    },
    /// A key has this encryption type, which is not one of the AES types.
    #[error("encryption type {0} is not supported; configure the KDC to use AES")]
    UnsupportedEncryption(i32),
    /// The keytab lacks the key with which the KDC encrypted the ticket.
    #[error(
        "unknown key version: the ticket needs version {version} with encryption type \
         {encryption_type}, but the keytab has the versions {known:?} of that type"
    )]
    UnknownKey {
        /// The key version number in the ticket, or 0 if it has none.
        version: u32,
        /// The encryption type of the ticket.
        encryption_type: i32,
        /// The versions of this type in the keytab.
        known: Vec<u32>,
    },
    /// The keytab has this key version, but the key does not decrypt the ticket.
    #[error("key version {0} of the keytab does not decrypt the ticket; export the keytab again")]
    WrongKey(u32),
    /// The named part of a token was modified, or made with another key.
    #[error("the {0} fails its integrity check")]
    Integrity(&'static str),
    /// The authenticator and the ticket name different clients.
    #[error("the ticket belongs to {0}, but the authenticator names another principal")]
    OtherClient(Principal),
    /// The clocks of the client and the server differ too much.
    #[error("clock skew: the clock of {client} is off by {offset_s} s; the limit is {limit_s} s")]
    ClockSkew {
        /// The client in the ticket.
        client: Principal,
        /// The client's time minus the server's time.
        offset_s: i64,
        /// The largest accepted difference.
        limit_s: i64,
    },
    /// The ticket of this client has expired.
    #[error("the ticket of {0} has expired")]
    Expired(Principal),
    /// The ticket of this client is postdated.
    #[error("the ticket of {0} is not valid yet")]
    NotYetValid(Principal),
    /// The server has accepted this authenticator before.
    #[error("replay: this token of {0} was used before")]
    Replay(Principal),
    /// The server cannot remember another authenticator.
    #[error("the replay cache is full, because clients log in too often")]
    ReplayCacheFull,
    /// The principal cannot be written as `name[/host]@realm` without ambiguity.
    #[error("the principal {0} does not have the form name[/host]@realm")]
    UnusableName(Principal),
    /// The other side insists on signing or encrypting requests with Kerberos.
    #[error("a SASL security layer was requested; use the quality of protection `auth`, and TLS")]
    SecurityLayer,
    /// A token arrived after the end of the exchange.
    #[error("the exchange has already finished")]
    Finished,
}
