//! Loads private keys, certificates and revocation lists from PEM, JKS and PKCS #12 files.
//!
//! The content of a file determines its format. A file that cannot be used is an error, and is
//! never treated as empty. The size of a file, its number of keys and the work of deriving keys
//! from its password are limited.
//!
//! Spec: `spec/server/clients.md`. Differs from ZooKeeper: D43 in `spec/deviations.toml`.

mod decoding;
mod encryption;
mod jks;
mod key;
mod pem;
mod pkcs12;
#[cfg(test)]
mod tests;

pub use key::Key;

use super::error::{StoreProblem, TlsError};
use crate::tls::limits::MAX_FILE_BYTES;
use crate::tls::settings::Store;
use decoding::non_empty;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Loads the usable private keys of a key store, with the preferred one first. The result is never
/// empty.
///
/// # Errors
/// Fails if the file is unreadable or invalid, if the password is wrong, or if no key is usable.
pub fn keys(store: &Store) -> Result<Vec<Key>, TlsError> {
    load(store, parse_keys)
}

/// Loads the certificates of a trust store.
///
/// # Errors
/// Fails if the file is unreadable or invalid, if the password is wrong, or if the file has no
/// trusted certificate.
pub fn certificates(store: &Store) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    load(store, parse_certificates)
}

/// Loads a trust store. Returns its CA certificates, both as a list and as a root store.
///
/// # Errors
/// Fails like [`certificates`], and if a certificate is invalid.
pub fn authorities(
    store: &Store,
) -> Result<(Vec<CertificateDer<'static>>, RootCertStore), TlsError> {
    let authorities = certificates(store)?;
    let mut roots = RootCertStore::empty();
    for authority in &authorities {
        let added = roots.add(authority.clone());
        added.map_err(|error| StoreProblem::InvalidCertificate(error).in_store(store))?;
    }
    Ok((authorities, roots))
}

/// Loads one revocation list in DER format, or several in PEM format.
pub(crate) fn revocation_lists(
    store: &Store,
) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
    load(store, |bytes, _| {
        if is_der(bytes) {
            return Ok(vec![bytes.to_vec().into()]);
        }
        let lists = CertificateRevocationListDer::pem_slice_iter(bytes);
        let lists = lists.collect::<Result<Vec<_>, _>>()?;
        // rustls would not check revocation at all if it had no list.
        non_empty(lists, StoreProblem::NoRevocationList)
    })
}

/// Parses the content of a key store. See [`keys`].
///
/// # Errors
/// Fails if the content is invalid, if the password is wrong, or if no key is usable.
pub fn parse_keys(bytes: &[u8], password: &str) -> Result<Vec<Key>, StoreProblem> {
    key::usable(match Format::of(bytes)? {
        Format::Pem(text) => vec![pem::key(text, password)],
        Format::Jks => jks::parse(bytes, password)?.keys(password)?,
        Format::Pkcs12 => pkcs12::parse(bytes, password)?.keys()?,
    })
}

/// Parses the content of a trust store. See [`certificates`].
///
/// # Errors
/// Fails if the content is invalid, if the password is wrong, or if no certificate is trusted.
pub fn parse_certificates(
    bytes: &[u8],
    password: &str,
) -> Result<Vec<CertificateDer<'static>>, StoreProblem> {
    let trusted = match Format::of(bytes)? {
        Format::Pem(text) => return pem::certificates(text),
        Format::Jks => jks::parse(bytes, password)?.trusted,
        Format::Pkcs12 => pkcs12::parse(bytes, password)?.trusted(),
    };
    non_empty(trusted, StoreProblem::NoTrustedCertificate)
}

enum Format<'a> {
    Pem(&'a [u8]),
    Jks,
    Pkcs12,
}

impl<'a> Format<'a> {
    fn of(bytes: &'a [u8]) -> Result<Self, StoreProblem> {
        match bytes {
            [0xFE, 0xED, 0xFE, 0xED, ..] => Ok(Self::Jks),
            [0xCE, 0xCE, 0xCE, 0xCE, ..] => Err(StoreProblem::Jceks),
            _ if is_der(bytes) => Ok(Self::Pkcs12),
            // Some editors add a byte order mark.
            [0xEF, 0xBB, 0xBF, text @ ..] | text => Ok(Self::Pem(text)),
        }
    }
}

/// Returns whether a file starts with a long ASN.1 sequence, which a text file never does.
fn is_der(bytes: &[u8]) -> bool {
    matches!(bytes, [0x30, 0x80..=0x84, ..])
}

/// Reads a store and its password, and passes both to `parse`.
fn load<T>(
    store: &Store,
    parse: impl Fn(&[u8], &str) -> Result<T, StoreProblem>,
) -> Result<T, TlsError> {
    let bytes = read(&store.path).map_err(StoreProblem::Unreadable);
    let parsed = bytes.and_then(|bytes| parse(&bytes, &password(store)?));
    parsed.map_err(|problem| problem.in_store(store))
}

pub(crate) fn password(store: &Store) -> Result<String, StoreProblem> {
    let Some(path) = &store.password_path else {
        return Ok(store.password.0.clone());
    };
    let bytes = read(path).map_err(|error| StoreProblem::NoPasswordFile(path.clone(), error))?;
    // As in ZooKeeper, only one final line feed is removed.
    let password = bytes.strip_suffix(b"\n").unwrap_or(&bytes);
    Ok(String::from_utf8_lossy(password).into_owned())
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(MAX_FILE_BYTES + 1);
    if file.read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
        let limit = MAX_FILE_BYTES >> 20;
        return Err(io::Error::other(format!("it is larger than {limit} MiB")));
    }
    Ok(bytes)
}
