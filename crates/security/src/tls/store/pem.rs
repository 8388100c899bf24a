//! Parses PEM files. The private key may be an encrypted PKCS #8 key (RFC 7468, section 11).

use super::decoding::non_empty;
use super::encryption::Decryptor;
use super::key::{Entry, KeyEntry};
use crate::tls::error::StoreProblem;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::pem::parse_x509_pem;

/// Returns all certificates, and fails if there is none.
pub(super) fn certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, StoreProblem> {
    let certificates = CertificateDer::pem_slice_iter(text).collect::<Result<_, _>>()?;
    non_empty(certificates, StoreProblem::NoCertificate)
}

/// Returns the private key, with all certificates as its chain.
pub(super) fn key(text: &[u8], password: &str) -> Entry {
    let find = |part: &[u8]| text.windows(part.len()).position(|window| window == part);
    if find(b"Proc-Type: 4,ENCRYPTED").is_some() {
        return Err(StoreProblem::TraditionalEncryption);
    }
    let chain = certificates(text)?;
    let key = if let Some(start) = find(b"-----BEGIN ENCRYPTED PRIVATE KEY-----") {
        let section = parse_x509_pem(&text[start..]);
        let (_, section) =
            section.map_err(|_| StoreProblem::malformed("the PEM key is invalid"))?;
        Decryptor::new(password).private_key(&section.contents)?
    } else {
        PrivateKeyDer::from_pem_slice(text).map_err(|error| match error {
            pem::Error::NoItemsFound => StoreProblem::NoKey,
            error => error.into(),
        })?
    };
    Ok(KeyEntry { key, chain })
}
