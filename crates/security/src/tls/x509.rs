//! Parses X.509 certificates.

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The size limit of a certificate, which is also that of a TLS handshake message in rustls.
pub(crate) const MAX_BYTES: usize = 64 << 10;

pub(crate) fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    let (rest, parsed) = X509Certificate::from_der(certificate).ok()?;
    rest.is_empty().then_some(parsed)
}
