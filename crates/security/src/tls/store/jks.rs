//! Parses Java's JKS format.
//!
//! A file has a header, a list of entries, and a SHA-1 hash of the password and all earlier bytes.
//! An entry is a trusted certificate, or an encrypted private key with its certificate chain.
//! Numbers are big-endian. No length or count from the file is used to allocate memory.

use super::decoding::{decode, utf16};
use super::key::{Entry, KeyEntry};
use crate::tls::error::StoreProblem;
use crate::tls::limits::MAX_KEYS;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha1::{Digest, Sha1};

const HASH_BYTES: usize = 20;
/// The constant that the format hashes between the password and the content.
const HASH_SEPARATOR: &[u8] = b"Mighty Aphrodite";
const PRIVATE_KEY_TAG: u32 = 1;
const TRUSTED_CERTIFICATE_TAG: u32 = 2;

/// The entries of a JKS file.
#[derive(Default)]
pub(super) struct Jks<'a> {
    pub(super) trusted: Vec<CertificateDer<'static>>,
    /// Each encrypted key, with its chain.
    keys: Vec<(&'a [u8], Vec<CertificateDer<'static>>)>,
}

/// Parses a file and verifies its hash.
pub(super) fn parse<'a>(bytes: &'a [u8], password: &str) -> Result<Jks<'a>, StoreProblem> {
    let mut reader = Reader(bytes);
    let _magic = reader.number()?;
    let version = reader.number()?;
    if version != 2 {
        return Err(StoreProblem::malformed("the JKS version is not 2"));
    }
    let mut store = Jks::default();
    for _ in 0..reader.number()? {
        let tag = reader.number()?;
        let _alias = reader.text()?;
        let _creation_time = reader.take(8)?;
        match tag {
            PRIVATE_KEY_TAG => {
                let key = reader.bytes()?;
                let chain = (0..reader.number()?).map(|_| reader.certificate());
                store.keys.push((key, chain.collect::<Result<_, _>>()?));
            }
            TRUSTED_CERTIFICATE_TAG => store.trusted.push(reader.certificate()?),
            _ => return Err(StoreProblem::malformed("a JKS entry has an unknown type")),
        }
    }
    let content = &bytes[..bytes.len() - reader.0.len()];
    if reader.take(HASH_BYTES)? != hash(&[&utf16(password), HASH_SEPARATOR, content]) {
        return Err(StoreProblem::WrongPassword);
    }
    Ok(store)
}

impl Jks<'_> {
    /// Decrypts the private keys. ZooKeeper uses the password of the store for them, too.
    pub(super) fn keys(self, password: &str) -> Result<Vec<Entry>, StoreProblem> {
        if self.keys.len() > MAX_KEYS {
            return Err(StoreProblem::TooManyKeys);
        }
        let password = utf16(password);
        let entry = |(key, chain)| decrypt(key, &password).map(|key| KeyEntry { key, chain });
        Ok(self.keys.into_iter().map(entry).collect())
    }
}

/// Decrypts a key, which consists of a salt, the ciphertext and a hash of the plaintext. Each block
/// of the key stream is the hash of the password and the previous block, starting with the salt.
fn decrypt(encrypted: &[u8], password: &[u8]) -> Result<PrivateKeyDer<'static>, StoreProblem> {
    let info: EncryptedPrivateKeyInfo = decode(encrypted)?;
    let data = info.encrypted_data.as_bytes();
    let (salt, rest) = data.split_first_chunk().ok_or_else(truncated)?;
    let (ciphertext, expected) = rest.split_last_chunk().ok_or_else(truncated)?;
    let mut key = ciphertext.to_vec();
    let mut block: [u8; HASH_BYTES] = *salt;
    for chunk in key.chunks_mut(HASH_BYTES) {
        block = hash(&[password, &block]);
        for (byte, mask) in chunk.iter_mut().zip(block) {
            *byte ^= mask;
        }
    }
    if hash(&[password, &key]) != *expected {
        return Err(StoreProblem::OtherKeyPassword);
    }
    Ok(PrivateKeyDer::Pkcs8(key.into()))
}

fn hash(parts: &[&[u8]]) -> [u8; HASH_BYTES] {
    let hasher = parts.iter().fold(Sha1::new(), Sha1::chain_update);
    hasher.finalize().into()
}

fn truncated() -> StoreProblem {
    StoreProblem::malformed("the JKS data ends too early")
}

/// The part of a file that has not been parsed yet.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], StoreProblem> {
        self.0.split_off(..length).ok_or_else(truncated)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], StoreProblem> {
        self.take(N)?.try_into().map_err(|_| truncated())
    }

    fn number(&mut self) -> Result<u32, StoreProblem> {
        self.array().map(u32::from_be_bytes)
    }

    /// Reads a string with a 16-bit length.
    fn text(&mut self) -> Result<&'a [u8], StoreProblem> {
        let length = u16::from_be_bytes(self.array()?);
        self.take(length.into())
    }

    /// Reads a byte array with a 32-bit length.
    fn bytes(&mut self) -> Result<&'a [u8], StoreProblem> {
        let length = self.number()?;
        self.take(length as usize)
    }

    fn certificate(&mut self) -> Result<CertificateDer<'static>, StoreProblem> {
        let _type = self.text()?;
        Ok(self.bytes()?.to_vec().into())
    }
}
