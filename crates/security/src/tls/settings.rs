//! The settings of TLS, which come from the configuration file or from the flags of a tool.

use std::fmt;
use std::path::PathBuf;

/// The TLS settings of the client ports or the AdminServer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The private key and the certificate chain.
    pub key_store: Store,
    /// The files for verifying clients.
    pub trust: Option<Trust>,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// The enabled protocol versions and cipher suites.
    pub offered: TlsProtocols,
}

impl Tls {
    /// Returns the paths of all files.
    pub fn files(&self) -> Vec<PathBuf> {
        let trust = self.trust.iter().flat_map(Trust::files);
        trust.chain(self.key_store.files()).collect()
    }
}

/// The enabled TLS versions and cipher suites, by their Java names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsProtocols {
    /// The protocol versions, such as `TLSv1.3`. An empty list enables all supported versions.
    pub versions: Vec<String>,
    /// The cipher suites. An empty list enables all supported suites.
    pub suites: Vec<String>,
}

/// The policy for client certificates (`ssl.clientAuth`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// The server does not request a certificate.
    None,
    /// A certificate is optional. If a client presents one, it must be trusted.
    Want,
    /// Every client must present a trusted certificate.
    Need,
}

/// A file with private keys, certificates or revocation lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store {
    /// The configuration key or flag that specifies the file. Used in errors.
    pub option: String,
    /// The path of the file.
    pub path: PathBuf,
    /// The password of the file and of its private keys. It may be empty.
    pub password: Password,
    /// A file with the password. It takes precedence over [`Self::password`].
    pub password_path: Option<PathBuf>,
}

impl Store {
    /// Refers to a file without a password, which the key or flag `option` specifies.
    pub fn new(option: &str, path: impl Into<PathBuf>) -> Self {
        Self {
            option: option.to_owned(),
            path: path.into(),
            password: Password(String::new()),
            password_path: None,
        }
    }

    /// Returns the paths of the store and of its password file.
    pub fn files(&self) -> Vec<PathBuf> {
        let files = [&self.path].into_iter().chain(&self.password_path);
        files.cloned().collect()
    }
}

/// The files that determine which certificates are trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trust {
    /// The trust store.
    pub store: Store,
    /// The certificate revocation lists. With `None`, revocation is not checked.
    pub revocation_lists: Option<Store>,
}

impl Trust {
    /// Returns the paths of all files.
    pub fn files(&self) -> Vec<PathBuf> {
        let stores = [&self.store].into_iter().chain(&self.revocation_lists);
        stores.flat_map(Store::files).collect()
    }
}

/// A password that is omitted from debug output.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(pub String);

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}
