//! Loads private keys and certificates from PEM files.
//!
//! A file that is unreadable or has another format is an error. It is never treated as empty.
//!
//! Spec: `spec/6-server.md`.

use super::error::{PemProblem, TlsError};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, RootCertStore};
use std::fs;
use std::path::Path;

/// A PEM file that the configuration or the command line specifies.
#[derive(Clone, Copy, Debug)]
pub struct PemFile<'a> {
    /// The configuration key or flag that specifies the file. Used in errors.
    option: &'a str,
    /// The path of the file.
    path: &'a Path,
}

impl<'a> PemFile<'a> {
    /// Refers to the file at `path`, which the key or flag `option` specifies.
    pub fn new(option: &'a str, path: &'a Path) -> Self {
        Self { option, path }
    }

    /// Loads the certificates of a trust store.
    ///
    /// # Errors
    /// Fails if the file is unreadable, is not PEM, or has no certificate.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let loaded = self.read("-nokeys").and_then(|bytes| certificates(&bytes));
        loaded.map_err(|problem| self.error(problem))
    }

    /// Loads a trust store. Returns its CA certificates, both as a list and as a root store.
    ///
    /// # Errors
    /// Fails if the file is unreadable, is not PEM, or has no certificate or an invalid one.
    pub fn authorities(&self) -> Result<(Vec<CertificateDer<'static>>, RootCertStore), TlsError> {
        let (authorities, mut roots) = (self.certificates()?, RootCertStore::empty());
        for authority in &authorities {
            let added = roots.add(authority.clone());
            added.map_err(|error| self.error(PemProblem::InvalidCertificate(error)))?;
        }
        Ok((authorities, roots))
    }

    /// Loads a private key and its certificate chain.
    ///
    /// # Errors
    /// Fails if the file is unreadable or is not PEM, if the key or the certificate is missing or
    /// invalid, or if they do not match.
    pub fn certified_key(&self, provider: &CryptoProvider) -> Result<CertifiedKey, TlsError> {
        certified_key(&self.contents()?, provider).map_err(|problem| self.error(problem))
    }

    /// Returns the bytes of a key store.
    ///
    /// # Errors
    /// Fails if the file is unreadable or is not PEM.
    pub fn contents(&self) -> Result<Vec<u8>, TlsError> {
        self.read("-nodes").map_err(|problem| self.error(problem))
    }

    /// Returns the error for a problem with this file.
    pub fn error(&self, problem: PemProblem) -> TlsError {
        TlsError::File {
            option: self.option.to_owned(),
            path: self.path.to_owned(),
            problem,
        }
    }

    /// Reads the file, and rejects other key store formats and encrypted keys. `convert_flag` is
    /// the `openssl pkcs12` flag that the error suggests.
    fn read(&self, convert_flag: &'static str) -> Result<Vec<u8>, PemProblem> {
        let bytes = fs::read(self.path).map_err(PemProblem::Unreadable)?;
        match &bytes[..] {
            // These are the magic numbers of Java's formats JKS and JCEKS.
            [0xFE, 0xED, 0xFE, 0xED, ..] | [0xCE, 0xCE, 0xCE, 0xCE, ..] => {
                Err(PemProblem::JavaKeyStore(convert_flag))
            }
            // A PKCS #12 file starts with a DER sequence, and a PEM file never does.
            [0x30, 0x80..=0x84, ..] => Err(PemProblem::Pkcs12(convert_flag)),
            _ if bytes.windows(9).any(|word| word == b"ENCRYPTED") => Err(PemProblem::Encrypted),
            // Some editors add a byte order mark.
            [0xEF, 0xBB, 0xBF, text @ ..] => Ok(text.to_vec()),
            _ => Ok(bytes),
        }
    }
}

fn certified_key(bytes: &[u8], provider: &CryptoProvider) -> Result<CertifiedKey, PemProblem> {
    let certificates = certificates(bytes)?;
    let key = PrivateKeyDer::from_pem_slice(bytes).map_err(|error| match error {
        pem::Error::NoItemsFound => PemProblem::NoKey,
        error => PemProblem::Syntax(error),
    })?;
    let key = provider.key_provider.load_private_key(key);
    let own = CertifiedKey::new(certificates, key.map_err(PemProblem::InvalidKey)?);
    // Other errors concern certificates that rustls cannot parse, but that clients may accept.
    if own.keys_match() == Err(InconsistentKeys::KeyMismatch.into()) {
        return Err(PemProblem::KeyMismatch);
    }
    Ok(own)
}

fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemProblem> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
    let certificates = certificates.map_err(PemProblem::Syntax)?;
    if certificates.is_empty() {
        return Err(PemProblem::NoCertificate);
    }
    Ok(certificates)
}
