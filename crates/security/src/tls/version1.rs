//! Verifies X.509 version 1 certificates, which Java accepts and rustls rejects.
//!
//! `openssl x509 -req` creates them if no extension is given, at least up to OpenSSL 3.0, so many
//! installations have them. Such a certificate has no extensions. It is accepted only if an
//! authority in the trust store has signed it directly, so no path has to be built. The crate
//! `webpki` verifies the signatures, with the same algorithms as for other certificates.
//!
//! Spec: `spec/server/clients.md`. Differs from ZooKeeper: D43 in `spec/deviations.toml`.

use super::provider;
use super::x509::parse;
use der::Decode;
use der::asn1::AnyRef;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct, Error};
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::{X509Certificate, X509Version};

/// A version 1 certificate.
pub(super) struct Version1<'a> {
    der: &'a [u8],
    pub(super) parsed: X509Certificate<'a>,
}

impl<'a> Version1<'a> {
    /// Returns `None` if the certificate is invalid or has another version.
    pub(super) fn parse(der: &'a CertificateDer<'_>) -> Option<Self> {
        let parsed = parse(der).filter(|it| it.version() == X509Version::V1)?;
        // Extensions are invalid in version 1, and nothing here would check them.
        let is_plain = parsed.extensions().is_empty();
        is_plain.then_some(Self { der, parsed })
    }

    /// Checks that one of the authorities has signed this certificate.
    pub(super) fn verify_issuer(&self, authorities: &[CertificateDer<'_>]) -> Result<(), Error> {
        let fields = Vec::<AnyRef>::from_der(self.der).unwrap_or_default();
        let [_, algorithm_id, _] = fields[..] else {
            return Err(CertificateError::BadEncoding.into());
        };
        let all = provider().signature_verification_algorithms.all;
        let mut algorithms = all.to_vec();
        algorithms.retain(|it| *it.signature_alg_id() == *algorithm_id.value());
        let content = self.parsed.tbs_certificate.as_ref();
        let signature = &self.parsed.signature_value.data;
        let is_issuer = |authority: X509Certificate| {
            authority.subject().as_raw() == self.parsed.issuer().as_raw()
                // Name constraints are not checked here, so such an authority is not eligible.
                && authority.name_constraints() == Ok(None)
                && is_signed(&authority, &algorithms, content, signature)
        };
        let is_trusted = authorities.iter().filter_map(parse).any(is_issuer);
        is_trusted
            .then_some(())
            .ok_or(CertificateError::UnknownIssuer.into())
    }

    /// Verifies the signature of a TLS 1.2 handshake.
    pub(super) fn verify_tls12_signature(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let supported = provider().signature_verification_algorithms;
        let mut mapping = supported.mapping.iter();
        let is_valid = mapping.any(|(scheme, algorithms)| {
            *scheme == signed.scheme
                && is_signed(&self.parsed, algorithms, message, signed.signature())
        });
        is_valid
            .then(HandshakeSignatureValid::assertion)
            .ok_or(CertificateError::BadSignature.into())
    }

    /// Verifies the signature of a TLS 1.3 handshake.
    pub(super) fn verify_tls13_signature(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let supported = provider().signature_verification_algorithms;
        let key = self.parsed.public_key().raw.into();
        verify_tls13_signature_with_raw_key(message, &key, signed, &supported)
    }
}

/// Returns whether the key of `signer` has signed `message` with one of the algorithms.
fn is_signed(
    signer: &X509Certificate,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(signer.public_key().raw);
    RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
        let mut algorithms = algorithms.iter();
        algorithms.any(|it| key.verify_signature(*it, message, signature).is_ok())
    })
}
