//! Parses PKCS #12 files (RFC 7292).
//!
//! A file contains lists of *bags*, and a MAC of those lists. A bag holds one certificate or one
//! private key. Both a whole list and a single key can be encrypted.

use super::decoding::decode;
use super::encryption::Decryptor;
use super::key::{Entry, KeyEntry};
use crate::tls::error::StoreProblem;
use crate::tls::limits::MAX_KEYS;
use crate::tls::x509;
use cms::content_info::ContentInfo;
use cms::enveloped_data::EncryptedContentInfo;
use der::asn1::{Any, AnyRef, ObjectIdentifier as Oid, OctetStringRef};
use der::oid::db::rfc5911::{ID_DATA, ID_ENCRYPTED_DATA};
use der::{Decode, Encode, Reader, Sequence, SliceReader};
use pkcs12::{PKCS_12_CERT_BAG_OID, PKCS_12_KEY_BAG_OID, PKCS_12_PKCS8_KEY_BAG_OID};
use pkcs12::{cert_type::CertBag, pfx::Pfx};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The attribute that has the same value for a key and its certificate.
const LOCAL_KEY_ID: Oid = Oid::new_unwrap("1.2.840.113549.1.9.21");
/// The attribute with which Java marks a trusted certificate.
const TRUSTED_KEY_USAGE: Oid = Oid::new_unwrap("2.16.840.1.113894.746875.1.1");
/// The maximum length of a certificate chain.
const MAX_CHAIN: usize = 10;

/// The bags of a PKCS #12 file.
pub(super) struct Pkcs12<'a> {
    decryptor: Decryptor<'a>,
    keys: Vec<KeyBag>,
    certificates: Vec<CertificateBag>,
}

struct KeyBag {
    der: Vec<u8>,
    is_encrypted: bool,
    key_id: Option<Any>,
}

struct CertificateBag {
    der: CertificateDer<'static>,
    subject: Vec<u8>,
    issuer: Vec<u8>,
    is_trusted: bool,
    key_id: Option<Any>,
}

/// A bag with undecoded attributes. The type in the crate `pkcs12` sorts them in quadratic time.
#[derive(Sequence)]
struct SafeBag<'a> {
    kind: Oid,
    /// The value, wrapped in an explicit tag.
    value: AnyRef<'a>,
    attributes: Option<AnyRef<'a>>,
}

#[derive(Sequence)]
struct Attribute<'a> {
    kind: Oid,
    values: AnyRef<'a>,
}

#[derive(Sequence)]
struct EncryptedData {
    version: u8,
    info: EncryptedContentInfo,
}

/// Verifies the MAC of a file, and decrypts its lists of bags.
pub(super) fn parse<'a>(bytes: &[u8], password: &'a str) -> Result<Pkcs12<'a>, StoreProblem> {
    let pfx: Pfx = decode(bytes).map_err(StoreProblem::NotPkcs12)?;
    let content = pfx.auth_safe.content.decode_as::<OctetStringRef>()?;
    let mut store = Pkcs12 {
        decryptor: Decryptor::new(password),
        keys: Vec::new(),
        certificates: Vec::new(),
    };
    if let Some(mac) = &pfx.mac_data {
        store.decryptor.verify_mac(mac, content.as_bytes())?;
    }
    for list in decode::<Vec<ContentInfo>>(content.as_bytes())? {
        let bags = match list.content_type {
            ID_DATA => list.content.value().to_vec(),
            ID_ENCRYPTED_DATA => {
                let EncryptedData { info, .. } = list.content.decode_as()?;
                let ciphertext = info.encrypted_content.as_ref();
                let ciphertext = ciphertext.map_or(&[][..], |it| it.as_bytes());
                store.decryptor.decrypt(&info.content_enc_alg, ciphertext)?
            }
            other => return Err(StoreProblem::UnsupportedAlgorithm(other)),
        };
        for bag in decode::<Vec<SafeBag>>(&bags)? {
            store.add(&bag)?;
        }
    }
    Ok(store)
}

impl Pkcs12<'_> {
    /// Returns the certificates that are marked as trusted. As in ZooKeeper, the chain of a key is
    /// not trusted. OpenSSL sets no marks, so a file without keys and marks is trusted as a whole.
    pub(super) fn trusted(self) -> Vec<CertificateDer<'static>> {
        let has_marks = self.certificates.iter().any(|bag| bag.is_trusted);
        let trusts_all = self.keys.is_empty() && !has_marks;
        let bags = self.certificates.into_iter();
        let trusted = bags.filter(|bag| trusts_all || bag.is_trusted);
        trusted.map(|bag| bag.der).collect()
    }

    /// Decrypts the private keys and finds their chains.
    pub(super) fn keys(mut self) -> Result<Vec<Entry>, StoreProblem> {
        if self.keys.len() > MAX_KEYS {
            return Err(StoreProblem::TooManyKeys);
        }
        let bags = std::mem::take(&mut self.keys);
        let entry = |bag: KeyBag| {
            let key = if bag.is_encrypted {
                self.decryptor.private_key(&bag.der)?
            } else {
                PrivateKeyDer::Pkcs8(bag.der.into())
            };
            let chain = self.chain(&bag.key_id);
            Ok(KeyEntry { key, chain })
        };
        Ok(bags.into_iter().map(entry).collect())
    }

    /// Returns the certificate with this key id, followed by its issuers.
    fn chain(&self, key_id: &Option<Any>) -> Vec<CertificateDer<'static>> {
        let bags = || self.certificates.iter();
        let own = bags().find(|bag| key_id.is_none() || bag.key_id == *key_id);
        let chain = std::iter::successors(own, |last| {
            let issuer = bags().find(|bag| bag.subject == last.issuer);
            issuer.filter(|_| last.subject != last.issuer)
        });
        chain.take(MAX_CHAIN).map(|bag| bag.der.clone()).collect()
    }

    fn add(&mut self, bag: &SafeBag) -> Result<(), StoreProblem> {
        let mut key_id = None;
        let mut is_trusted = false;
        let mut attributes = SliceReader::new(bag.attributes.map_or(&[], AnyRef::value))?;
        while !attributes.is_finished() {
            let Attribute { kind, values } = attributes.decode()?;
            is_trusted |= kind == TRUSTED_KEY_USAGE;
            if kind == LOCAL_KEY_ID {
                key_id = Some(values.into());
            }
        }
        let value = AnyRef::from_der(bag.value.value())?;
        match bag.kind {
            PKCS_12_KEY_BAG_OID | PKCS_12_PKCS8_KEY_BAG_OID => self.keys.push(KeyBag {
                der: value.to_der()?,
                is_encrypted: bag.kind == PKCS_12_PKCS8_KEY_BAG_OID,
                key_id,
            }),
            PKCS_12_CERT_BAG_OID => {
                let der = value.decode_as::<CertBag>()?.cert_value.into_bytes();
                if der.len() > x509::MAX_BYTES {
                    return Err(StoreProblem::malformed("a certificate is too large"));
                }
                let der = CertificateDer::from(der);
                let parsed = x509::parse(&der);
                let parsed = parsed.ok_or(StoreProblem::malformed("a certificate is invalid"))?;
                let subject = parsed.subject().as_raw().to_vec();
                let issuer = parsed.issuer().as_raw().to_vec();
                self.certificates.push(CertificateBag {
                    der,
                    subject,
                    issuer,
                    is_trusted,
                    key_id,
                });
            }
            _ => {} // TLS does not need the other bags, such as those with symmetric keys.
        }
        Ok(())
    }
}
