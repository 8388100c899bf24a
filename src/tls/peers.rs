//! Whom a server takes for another one of its ensemble, whoever of the two has begun.
//!
//! Spec: `spec/6-server.md`, "Strangers". What it must never do: judge by a name that anybody may choose.

use super::certificate::ClientVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;

/// Checks what another server shows, be it the client or the server of TLS.
#[derive(Debug)]
pub struct PeerVerifier(Believes);

#[derive(Debug)]
enum Believes {
    /// Who has the secret of one of these public keys.
    Keys(
        Vec<SubjectPublicKeyInfoDer<'static>>,
        WebPkiSupportedAlgorithms,
    ),
    /// Whom an authority has signed.
    Certificates(ClientVerifier),
}

impl PeerVerifier {
    pub fn of_keys(keys: Vec<SubjectPublicKeyInfoDer<'static>>, provider: &CryptoProvider) -> Self {
        let algorithms = provider.signature_verification_algorithms;
        Self(Believes::Keys(keys, algorithms))
    }

    pub fn of_certificates(
        strict: Arc<dyn ClientCertVerifier>,
        authorities: Vec<CertificateDer<'static>>,
        provider: &CryptoProvider,
    ) -> Self {
        let algorithms = provider.signature_verification_algorithms;
        let verifier = ClientVerifier::new(strict, authorities, algorithms);
        Self(Believes::Certificates(verifier))
    }

    fn verify(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        match &self.0 {
            Believes::Keys(keys, _) => {
                let is_known = keys.iter().any(|key| key.as_ref() == shown.as_ref());
                let refusal = CertificateError::UnknownIssuer.into();
                is_known.then_some(()).ok_or(refusal)
            }
            Believes::Certificates(verifier) => verifier
                .verify_client_cert(shown, intermediates, now)
                .map(|_| ()),
        }
    }

    fn verify_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match &self.0 {
            Believes::Keys(_, algorithms) => {
                let key = SubjectPublicKeyInfoDer::from(shown.as_ref());
                verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
            }
            Believes::Certificates(verifier) => {
                verifier.verify_tls13_signature(message, shown, signed)
            }
        }
    }

    fn schemes(&self) -> Vec<SignatureScheme> {
        match &self.0 {
            Believes::Keys(..) => vec![SignatureScheme::ED25519],
            Believes::Certificates(verifier) => verifier.supported_verify_schemes(),
        }
    }

    fn believes_keys(&self) -> bool {
        matches!(self.0, Believes::Keys(..))
    }
}

/// Only TLS 1.3 is spoken.
const OLD: &str = "a signature of TLS 1.2";

/// What both traits ask about signatures.
macro_rules! signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General(OLD.to_owned()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            shown: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.verify_signature(message, shown, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.schemes()
        }

        fn requires_raw_public_keys(&self) -> bool {
            self.believes_keys()
        }
    };
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(shown, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    signatures!();
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(shown, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
    }

    signatures!();
}
