//! Authenticates another server of the ensemble, in either role of the TLS handshake.
//!
//! Trust depends only on keys and signatures, never on a name that the peer could choose freely.
//!
//! Spec: `spec/server/server.md`.

use super::certificate::{ClientVerifier, verify_host};
use super::error::{StoreProblem, TlsError};
use super::expiry::Expiry;
use super::provider;
use super::version1::Version1;
use crate::tls::settings::{ClientAuth, Trust};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls::{server::ParsedCertificate, sign::CertifiedKey};

/// Verifies the credentials of a peer, which may be the TLS client or the TLS server.
#[derive(Debug)]
pub enum PeerVerifier {
    /// Trusts a peer that has the private key for one of these public keys, each a DER-encoded
    /// `SubjectPublicKeyInfo`. The peer presents its public key in place of a certificate.
    Keys(Vec<CertificateDer<'static>>),
    /// Trusts a peer whose certificate chains to the trust store.
    Certificates(ClientVerifier),
    /// Trusts every peer.
    All,
}

impl PeerVerifier {
    /// Creates a verifier that accepts certificates from the authorities in a trust store.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid.
    pub fn of_certificates(trust: &Trust) -> Result<Self, TlsError> {
        let provider = provider().into();
        ClientVerifier::load(trust, &provider, ClientAuth::Need).map(Self::Certificates)
    }

    /// Returns the first expiry among the trusted authorities, and among the revocation lists.
    pub fn expiries(&self) -> &[Expiry] {
        match self {
            Self::Certificates(it) => &it.expiries,
            Self::Keys(_) | Self::All => &[],
        }
    }

    /// Checks this server's own certificate chain as a peer would, including its `host`
    /// if one is given.
    ///
    /// # Errors
    /// Fails if the certificate is not trusted, is not valid now, or is not for the host.
    pub fn check_own(&self, own: &CertifiedKey, host: Option<&str>) -> Result<(), StoreProblem> {
        let (first, intermediates) = own.cert.split_first().ok_or(StoreProblem::NoCertificate)?;
        let verified = self.verify_client_cert(first, intermediates, UnixTime::now());
        verified.map_err(StoreProblem::Untrusted)?;
        let wrong = host.filter(|host| verify_host(&own.cert, host).is_err());
        wrong.map_or(Ok(()), |host| Err(StoreProblem::WrongHost(host.to_owned())))
    }
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

/// The error for a peer that has none of the shared keys.
const UNKNOWN_KEY: &str = "the key of one server is not in the other's ensembleKeyFile";

/// Implements the signature methods that both verifier traits require.
macro_rules! signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General("peers use only TLS 1.3".to_owned()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            presented: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            if let Some(certificate) = Version1::parse(presented) {
                return certificate.verify_tls13_signature(message, signed);
            }
            // The extension for raw public keys (RFC 7250) is not used, because rustls then accepts
            // no certificates. A server must accept both while certificates are being rolled out.
            if ParsedCertificate::try_from(presented).is_ok() {
                return crypto::verify_tls13_signature(message, presented, signed, &algorithms());
            }
            let key = SubjectPublicKeyInfoDer::from(presented.as_ref());
            crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &algorithms())
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            algorithms().supported_schemes()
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
        match self {
            Self::Keys(keys) if !keys.contains(presented) => {
                Err(Error::General(UNKNOWN_KEY.into()))
            }
            Self::Keys(_) | Self::All => Ok(ClientCertVerified::assertion()),
            Self::Certificates(it) => it.verify_client_cert(presented, intermediates, now),
        }
    }

    signatures!();
}
