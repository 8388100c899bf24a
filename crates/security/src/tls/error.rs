//! The errors of loading TLS credentials. Each message names the file, the cause and the next step.

use super::limits::{MAX_ITERATIONS, MAX_KEYS};
use crate::tls::settings::Store;
use rustls::pki_types::pem;
use rustls::server::VerifierBuilderError;
use std::io;
use std::path::PathBuf;

/// The reason why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A key store, a trust store or a revocation list cannot be used.
    #[error("{option} {}{}", path.display(), problem.describe(option, &path.display().to_string()))]
    File {
        /// The configuration key or flag that specifies the file.
        option: String,
        /// The path of the file.
        path: PathBuf,
        /// The reason why the file cannot be used.
        problem: StoreProblem,
    },
    /// The configuration excludes every supported version or cipher suite.
    #[error(
        "ssl.enabledProtocols, ssl.protocol and ssl.ciphersuites leave no usable cipher suite; \
         keepright supports TLSv1.3, TLSv1.2 and {}",
        supported.join(", ")
    )]
    NoCipherSuite {
        /// The Java names of the supported suites.
        supported: Vec<String>,
    },
    /// rustls rejected the configuration.
    #[error("cannot set up TLS: {0}")]
    Setup(#[from] rustls::Error),
}

/// The reason why a store cannot be used.
#[derive(Debug)]
pub enum StoreProblem {
    /// The file cannot be read.
    Unreadable(io::Error),
    /// This file with the password cannot be read.
    NoPasswordFile(PathBuf, io::Error),
    /// The password is wrong, or the file is corrupt.
    WrongPassword,
    /// A private key in a JKS file has another password than the file.
    OtherKeyPassword,
    /// The file has Java's format JCEKS.
    Jceks,
    /// The file is ASN.1 data, but not a DER-encoded PKCS #12 store.
    NotPkcs12(der::Error),
    /// A PEM key is encrypted in OpenSSL's format that preceded PKCS #8.
    TraditionalEncryption,
    /// The file is protected with this unsupported algorithm.
    UnsupportedAlgorithm(der::oid::ObjectIdentifier),
    /// Deriving keys from the password would take too long.
    TooManyIterations,
    /// The file contains too many private keys.
    TooManyKeys,
    /// The file contains no revocation list.
    NoRevocationList,
    /// A JKS or PKCS #12 file contains no entry that is marked as trusted.
    NoTrustedCertificate,
    /// The file contains no certificate.
    NoCertificate,
    /// The file contains no private key.
    NoKey,
    /// The file violates its format. The string describes how.
    Malformed(String),
    /// A CA certificate is invalid.
    InvalidCertificate(rustls::Error),
    /// The private key is invalid or has an unsupported type.
    InvalidKey(rustls::Error),
    /// The first certificate does not belong to the private key.
    KeyMismatch,
    /// A peer with the same trust store would reject this server's certificate.
    Untrusted(rustls::Error),
    /// This server's certificate is not for this host, which is the one in its server line.
    WrongHost(String),
    /// No verifier can be built from the CA certificates or the revocation lists.
    Verifier(VerifierBuilderError),
}

impl From<der::Error> for StoreProblem {
    fn from(error: der::Error) -> Self {
        Self::malformed(error)
    }
}

impl From<pem::Error> for StoreProblem {
    fn from(error: pem::Error) -> Self {
        Self::malformed(error)
    }
}

impl StoreProblem {
    /// Returns the error for this problem with `store`.
    pub fn in_store(self, store: &Store) -> TlsError {
        TlsError::File {
            option: store.option.clone(),
            path: store.path.clone(),
            problem: self,
        }
    }

    pub(crate) fn malformed(cause: impl ToString) -> Self {
        Self::Malformed(cause.to_string())
    }

    /// Returns the part of the error message that follows the option and the path.
    fn describe(&self, option: &str, path: &str) -> String {
        match self {
            Self::Unreadable(error) => {
                format!(" cannot be read: {error}; specify a PEM, JKS or PKCS #12 file")
            }
            Self::NoPasswordFile(file, error) => {
                let setting = if option.starts_with("--") {
                    format!("{option}-password-file")
                } else {
                    "passwordPath".to_owned()
                };
                let file = file.display();
                format!(": the password file {file} cannot be read: {error}; correct {setting}")
            }
            Self::WrongPassword => match option.strip_suffix(".location") {
                Some(store) => format!(
                    ": the password is wrong, or the file is corrupt; check {store}.password, or \
                     {store}.passwordPath, which takes precedence"
                ),
                None if option.starts_with("--") => format!(
                    ": the password is missing or wrong, or the file is corrupt; specify a file \
                     with the password in {option}-password-file"
                ),
                None => " needs a password; specify a PEM file without one".to_owned(),
            },
            Self::OtherKeyPassword => format!(
                ": the private key has another password than the store; change it with `keytool \
                 -keypasswd -keystore {path} -alias ALIAS`"
            ),
            Self::Jceks => format!(
                " has the unsupported format JCEKS; convert it with `keytool -importkeystore \
                 -srckeystore {path} -destkeystore NEW.p12`"
            ),
            Self::NotPkcs12(error) => format!(
                " is not a PKCS #12 file in DER encoding: {error}; convert a key store with \
                 `keytool -importkeystore`, or a single certificate with `openssl x509`"
            ),
            Self::TraditionalEncryption => format!(
                " contains a private key in OpenSSL's traditional encrypted format; convert it \
                 with `openssl pkcs8 -topk8 -in {path} -out KEY.pem`, and append the certificates"
            ),
            Self::UnsupportedAlgorithm(id) => format!(
                " is protected with the unsupported algorithm {id}; create it again with the \
                 default settings of keytool or OpenSSL"
            ),
            Self::TooManyIterations => format!(
                " needs more than {MAX_ITERATIONS} iterations of key derivation in total; create \
                 it again with a lower iteration count"
            ),
            Self::TooManyKeys => {
                format!(" contains more than {MAX_KEYS} private keys; remove the unused ones")
            }
            Self::NoRevocationList => {
                " contains no revocation list; specify lists in PEM format, or one in DER format"
                    .to_owned()
            }
            Self::NoTrustedCertificate => format!(
                " contains no trusted certificate; add one with `keytool -importcert -keystore \
                 {path} -file CA.pem`"
            ),
            Self::NoCertificate => " contains no certificate; add it to the file".to_owned(),
            Self::NoKey => " contains no private key; add it to the file".to_owned(),
            Self::Malformed(cause) => {
                format!(" cannot be parsed: {cause}; specify an intact PEM, JKS or PKCS #12 file")
            }
            Self::InvalidCertificate(error) => {
                format!(": a certificate is invalid: {error}; replace or remove it")
            }
            Self::InvalidKey(error) => format!(
                ": the private key is invalid or unsupported: {error}; use RSA with 2048 to 4096 \
                 bits, ECDSA on P-256 or P-384 (not P-521), or Ed25519"
            ),
            Self::KeyMismatch => ": the first certificate does not match the private key; put the \
                                  server's own certificate first"
                .to_owned(),
            Self::Untrusted(error) => format!(
                ": peers would reject this certificate: {error}; use a current certificate that \
                 allows client authentication, add it or its CA to \
                 ssl.quorum.trustStore.location, and keep any revocation lists current"
            ),
            Self::WrongHost(host) => format!(
                ": peers would reject this certificate, because it is not for {host}, the host in \
                 this server's line; add that host as a subject alternative name, or set \
                 ssl.quorum.hostnameVerification=false"
            ),
            Self::Verifier(error @ VerifierBuilderError::InvalidCrl(_)) => format!(
                ": {error}; use a valid revocation list of version 2, which OpenSSL writes if its \
                 configuration sets crlnumber"
            ),
            Self::Verifier(error) => format!(": {error}; replace the file"),
        }
    }
}
