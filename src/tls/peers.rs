//! Authenticates another server of the ensemble, in either role of the TLS handshake.
//!
//! Trust depends only on keys and signatures, never on a name that the peer could choose freely.
//!
//! Spec: `spec/6-server.md`.

use super::certificate::ClientVerifier;
use super::error::TlsError;
use super::pem::PemFile;
use config::ClientAuth;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;

/// Verifies the credentials of a peer, which may be the TLS client or the TLS server.
#[derive(Debug)]
pub struct PeerVerifier(Trust);

#[derive(Debug)]
enum Trust {
    /// Trusts a peer that has the private key for one of these public keys.
    Keys(
        Vec<SubjectPublicKeyInfoDer<'static>>,
        WebPkiSupportedAlgorithms,
    ),
    /// Trusts a peer whose certificate chains to the trust store.
    Certificates(ClientVerifier),
}

impl PeerVerifier {
    /// Creates a verifier that accepts only these raw public keys (RFC 7250).
    pub fn of_keys(keys: Vec<SubjectPublicKeyInfoDer<'static>>, provider: &CryptoProvider) -> Self {
        let algorithms = provider.signature_verification_algorithms;
        Self(Trust::Keys(keys, algorithms))
    }

    /// Creates a verifier that accepts certificates from the authorities in a trust store.
    ///
    /// # Errors
    /// Fails if the file is unreadable or invalid.
    pub fn of_certificates(
        file: PemFile,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, TlsError> {
        let verifier = ClientVerifier::load(file, provider, ClientAuth::Need)?;
        Ok(Self(Trust::Certificates(verifier)))
    }
}

/// The error for TLS 1.2, because peers use only TLS 1.3.
const TLS12_UNSUPPORTED: &str = "TLS 1.2 signatures are not supported between servers";

/// Implements the signature methods that both verifier traits require.
macro_rules! signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General(TLS12_UNSUPPORTED.to_owned()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            presented: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            match &self.0 {
                Trust::Keys(_, algorithms) => {
                    let key = SubjectPublicKeyInfoDer::from(presented.as_ref());
                    crypto::verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
                }
                Trust::Certificates(verifier) => {
                    verifier.verify_tls13_signature(message, presented, signed)
                }
            }
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            match &self.0 {
                Trust::Keys(..) => vec![SignatureScheme::ED25519],
                Trust::Certificates(verifier) => verifier.supported_verify_schemes(),
            }
        }

        fn requires_raw_public_keys(&self) -> bool {
            matches!(self.0, Trust::Keys(..))
        }
    };
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_client_cert(presented, intermediates, now)?;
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
        presented: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match &self.0 {
            Trust::Keys(keys, _) if keys.iter().any(|key| **key == **presented) => {
                Ok(ClientCertVerified::assertion())
            }
            Trust::Keys(..) => Err(CertificateError::UnknownIssuer.into()),
            Trust::Certificates(verifier) => {
                verifier.verify_client_cert(presented, intermediates, now)
            }
        }
    }

    signatures!();
}
