//! Keys and certificates from PEM files.
//!
//! Spec: `spec/6-server.md`, "TLS". What it must never do: take a file that it cannot read for an empty one.

use super::certificate;
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use std::fs;
use std::path::Path;

/// A PEM file that the configuration names.
#[derive(Clone, Copy, Debug)]
pub struct PemFile<'a> {
    /// The key of the configuration that names it.
    pub option: &'a str,
    pub path: &'a Path,
}

/// What a file is there for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Store {
    Key,
    Trust,
}

impl PemFile<'_> {
    /// How messages name it.
    pub fn place(&self) -> String {
        format!("{} {}", self.option, self.path.display())
    }

    /// The certificates of those by whom others are trusted, and what trusts them.
    ///
    /// # Errors
    /// If the file cannot be used: why, and how to mend that.
    pub fn authorities(&self) -> Result<(Vec<CertificateDer<'static>>, RootCertStore), String> {
        let place = self.place();
        let authorities = certificates(&self.read(Store::Trust)?, &place)?;
        let mut roots = RootCertStore::empty();
        for authority in &authorities {
            roots.add(authority.clone()).map_err(|error| {
                format!("{place}: a certificate cannot be used: {error}; replace or remove it")
            })?;
        }
        Ok((authorities, roots))
    }

    /// A private key and its certificates.
    ///
    /// # Errors
    /// As [`Self::authorities`].
    pub fn certified_key(&self, provider: &CryptoProvider) -> Result<CertifiedKey, String> {
        let place = self.place();
        let bytes = self.read(Store::Key)?;
        let certificates = certificates(&bytes, &place)?;
        let key = PrivateKeyDer::from_pem_slice(&bytes).map_err(|error| match error {
            pem::Error::NoItemsFound => format!(
                "{place} holds no private key; append it: cat KEY.pem >> {}",
                self.path.display()
            ),
            error => format!("{place}: the private key cannot be read: {error}; is the file PEM?"),
        })?;
        let key = provider.key_provider.load_private_key(key).map_err(|error| {
            format!("{place}: the private key cannot be used: {error}; make one of RSA or ECDSA (P-256, P-384)")
        })?;
        // Not rustls's own comparison: it refuses certificates of X.509 version 1.
        let own = key.public_key();
        let certified = certificate::public_key(&certificates[0]);
        if let (Some(own), Some(certified)) = (own, certified)
            && *own != *certified
        {
            return Err(format!(
                "{place}: the first certificate is not that of the private key; put the server's own first"
            ));
        }
        Ok(CertifiedKey::new(certificates, key))
    }

    /// The content of a PEM file without a password.
    fn read(&self, store: Store) -> Result<Vec<u8>, String> {
        let place = self.place();
        let bytes = fs::read(self.path)
            .map_err(|error| format!("{place} cannot be read: {error}; name a PEM file"))?;
        let shown = self.path.display();
        let convert = match store {
            Store::Key => format!("openssl pkcs12 -in {shown}.p12 -nodes -out {shown}.pem"),
            Store::Trust => format!("openssl pkcs12 -in {shown}.p12 -nokeys -out {shown}.pem"),
        };
        let import = format!(
            "keytool -importkeystore -srckeystore {shown} -destkeystore {shown}.p12 -deststoretype PKCS12"
        );
        match &bytes[..] {
            // The marks of Java's own formats, JKS and JCEKS.
            [0xFE, 0xED, 0xFE, 0xED, ..] | [0xCE, 0xCE, 0xCE, 0xCE, ..] => Err(format!(
                "{place} is a Java key store; convert it with `{import}` and then `{convert}`, and set {}={shown}.pem",
                self.option
            )),
            // A sequence in DER: PKCS #12 is one, and PEM is none.
            [0x30, 0x80..=0x84, ..] => Err(format!(
                "{place} is a PKCS #12 key store; convert it with `{}`, and set {}={shown}.pem",
                convert.replacen(".p12", "", 1),
                self.option
            )),
            _ if holds(&bytes, b"ENCRYPTED") => Err(format!(
                "{place} holds a private key with a password; take the password off with \
                 `openssl pkey -in {shown} -out KEY.pem`, and name a file with KEY.pem and the certificates"
            )),
            // The mark that some editors put before a text.
            _ => Ok(bytes
                .strip_prefix(b"\xEF\xBB\xBF")
                .unwrap_or(&bytes)
                .to_vec()),
        }
    }
}

fn certificates(bytes: &[u8], place: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
    let certificates = certificates.map_err(|error| {
        format!("{place}: a certificate cannot be read: {error}; is the file PEM?")
    })?;
    match certificates.is_empty() {
        true => Err(format!("{place} holds no certificate; append it as PEM")),
        false => Ok(certificates),
    }
}

fn holds(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}
