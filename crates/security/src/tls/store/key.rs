//! Converts the entries of a key store into signing keys, and orders them by preference.

use crate::tls::error::StoreProblem;
use crate::tls::x509;
use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier as Oid, OctetStringRef};
use der::{Decode, Encode, Sequence};
use ring::digest::{SHA256, digest};
use rustls::SignatureAlgorithm;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use std::sync::Arc;

/// A decrypted private key, and its certificate chain.
pub(super) struct KeyEntry {
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// A private key that TLS can use, with its certificate chain.
pub struct Key {
    /// The key and the chain.
    pub certified: Arc<CertifiedKey>,
    /// The decrypted private key, for a library that cannot use [`Self::certified`].
    pub der: PrivateKeyDer<'static>,
    /// A hash of the private key, from which other secrets can be derived. It stays the same when
    /// a start script encrypts the key again.
    pub secret: Vec<u8>,
}

/// Returns the usable keys, or the first problem if there is none.
///
/// As in Java, a currently valid certificate is preferred, then one that is meant for servers, then
/// a key on an elliptic curve, and then the first entry.
pub(super) fn usable(entries: Vec<Entry>) -> Result<Vec<Key>, StoreProblem> {
    let mut keys = Vec::new();
    let mut first_problem = None;
    for entry in entries {
        match entry.and_then(load) {
            Ok(key) => keys.push(key),
            Err(problem) => first_problem = first_problem.or(Some(problem)),
        }
    }
    keys.sort_by_cached_key(|key| {
        let own = x509::parse(&key.certified.cert[0])?;
        let usage = own.extended_key_usage().ok().flatten();
        let is_for_servers = usage.is_none_or(|usage| usage.value.server_auth || usage.value.any);
        let is_rsa = key.certified.key.algorithm() == SignatureAlgorithm::RSA;
        Some((!own.validity().is_valid(), !is_for_servers, is_rsa))
    });
    super::decoding::non_empty(keys, first_problem.unwrap_or(StoreProblem::NoKey))
}

fn load(KeyEntry { key, chain }: KeyEntry) -> Result<Key, StoreProblem> {
    let own = x509::parse(chain.first().ok_or(StoreProblem::NoCertificate)?);
    let own = own.ok_or(StoreProblem::malformed("a certificate is invalid"))?;
    let public = own.public_key();
    let with_signer = |der| any_supported_type(&der).map(|signer| (der, signer));
    let (der, signer) = with_signer(key.clone_key()).or_else(|error| {
        let completed = with_public_key(&key, &public.subject_public_key.data);
        let completed = completed.and_then(|key| with_signer(key).ok());
        completed.ok_or(StoreProblem::InvalidKey(error))
    })?;
    if signer.public_key().is_some_and(|it| *it != *public.raw) {
        return Err(StoreProblem::KeyMismatch);
    }
    Ok(Key {
        der,
        secret: digest(&SHA256, key.secret_der()).as_ref().to_vec(),
        certified: Arc::new(CertifiedKey::new(chain, signer)),
    })
}

/// A PKCS #8 key (RFC 5208).
#[derive(Sequence)]
struct PrivateKeyInfo<'a> {
    version: u8,
    algorithm: AnyRef<'a>,
    key: OctetStringRef<'a>,
    attributes: Option<AnyRef<'a>>,
}

/// A private key on an elliptic curve (RFC 5915).
#[derive(Sequence)]
struct EcPrivateKey<'a> {
    version: u8,
    private: OctetStringRef<'a>,
    #[asn1(context_specific = "0", optional = "true")]
    curve: Option<Oid>,
    #[asn1(context_specific = "1", optional = "true")]
    public: Option<BitStringRef<'a>>,
}

/// Adds the public key from the certificate to a private key on an elliptic curve.
///
/// keytool omits this optional field. ring requires it, and checks it against the private key.
fn with_public_key(key: &PrivateKeyDer, public: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let info = PrivateKeyInfo::from_der(key.secret_der()).ok()?;
    let completed = EcPrivateKey {
        public: Some(BitStringRef::from_bytes(public).ok()?),
        ..EcPrivateKey::from_der(info.key.as_bytes()).ok()?
    };
    Some(PrivateKeyDer::Sec1(completed.to_der().ok()?.into()))
}

/// A private key of a store, or the reason why it cannot be read. Other keys may still be usable.
pub(super) type Entry = Result<KeyEntry, StoreProblem>;
