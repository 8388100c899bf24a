//! The errors of loading TLS credentials. Each message names the file, the cause and the next step.

use rustls::pki_types::pem;
use rustls::server::VerifierBuilderError;
use std::io;
use std::path::PathBuf;

/// The reason why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A PEM file cannot be used.
    #[error("{option} {}{}", path.display(), problem.describe(option, &path.display().to_string()))]
    File {
        /// The configuration key or flag that specifies the file.
        option: String,
        /// The path of the file.
        path: PathBuf,
        /// The reason why the file cannot be used.
        problem: PemProblem,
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

/// The reason why a PEM file cannot be used.
#[derive(Debug)]
pub enum PemProblem {
    /// The file cannot be read.
    Unreadable(io::Error),
    /// The file is a JKS or JCEKS store. The string is the `openssl pkcs12` flag for converting it.
    JavaKeyStore(&'static str),
    /// The file is a PKCS #12 store. The string is the `openssl pkcs12` flag for converting it.
    Pkcs12(&'static str),
    /// The private key is protected by a password.
    Encrypted,
    /// The file contains no certificate.
    NoCertificate,
    /// The file contains no private key.
    NoKey,
    /// The PEM syntax is invalid.
    Syntax(pem::Error),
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
    /// No verifier can be built from the CA certificates.
    Verifier(VerifierBuilderError),
}

impl PemProblem {
    /// Returns the part of the error message that follows the option and the path.
    fn describe(&self, option: &str, path: &str) -> String {
        match self {
            Self::Unreadable(error) => format!(" cannot be read: {error}; specify a PEM file"),
            Self::JavaKeyStore(flag) => format!(
                " is a Java key store; convert it with `keytool -importkeystore -srckeystore {path} \
                 -destkeystore {path}.p12 -deststoretype PKCS12` and then `openssl pkcs12 -in \
                 {path}.p12 {flag} -out {path}.pem`, and set {option}={path}.pem"
            ),
            Self::Pkcs12(flag) => format!(
                " is a PKCS #12 key store; convert it with `openssl pkcs12 -in {path} {flag} -out \
                 {path}.pem`, and set {option}={path}.pem"
            ),
            Self::Encrypted => format!(
                " contains a password-protected private key; remove the password with `openssl \
                 pkey -in {path} -out KEY.pem`, and specify a file with KEY.pem and the certificates"
            ),
            Self::NoCertificate => " contains no certificate; append it in PEM format".to_owned(),
            Self::NoKey => format!(" contains no private key; append it: cat KEY.pem >> {path}"),
            Self::Syntax(error) => {
                format!(" cannot be parsed: {error}; check that it is a PEM file")
            }
            Self::InvalidCertificate(error) => {
                format!(": a certificate is invalid: {error}; replace or remove it")
            }
            Self::InvalidKey(error) => format!(
                ": the private key is invalid: {error}; use an RSA or ECDSA (P-256, P-384) key"
            ),
            Self::KeyMismatch => ": the first certificate does not match the private key; put the \
                                  server's own certificate first"
                .to_owned(),
            Self::Untrusted(error) => format!(
                ": peers would reject this certificate: {error}; use a current X.509 version 3 \
                 certificate that allows client authentication, and add it or its CA to \
                 ssl.quorum.trustStore.location"
            ),
            Self::WrongHost(host) => format!(
                ": peers would reject this certificate, because it is not for {host}, the host in \
                 this server's line; add that host as a subject alternative name, or set \
                 ssl.quorum.hostnameVerification=false"
            ),
            Self::Verifier(error) => format!(": {error}; add CA certificates to the file"),
        }
    }
}
