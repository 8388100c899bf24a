//! Decrypts data that is protected by a password, in PKCS #12 files and in PEM keys.
//!
//! Current tools use PBES2 (RFC 8018). Java 8 and OpenSSL 1 use the older schemes of RFC 7292,
//! appendix C. This module only selects the algorithms, which libraries implement.

use super::decoding::{decode, utf16};
use crate::tls::error::StoreProblem;
use crate::tls::limits::MAX_ITERATIONS;
use aes::{Aes128, Aes192, Aes256};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit};
use der::asn1::{AnyRef, ObjectIdentifier as Oid, OctetStringRef};
use der::{Decode, Sequence};
use des::TdesEde3;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use pkcs12::mac_data::MacData;
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pbes2Params, Pkcs12PbeParams};
use rc2::Rc2;
use ring::{hmac, pbkdf2};
use rustls::pki_types::PrivateKeyDer;
use sha1::Sha1;
use sha2::{Sha256, Sha384, Sha512};
use spki::AlgorithmIdentifierOwned as Algorithm;
use std::num::NonZeroU32;

const SHA1: Oid = Oid::new_unwrap("1.3.14.3.2.26");
const SHA256: Oid = Oid::new_unwrap("2.16.840.1.101.3.4.2.1");
const SHA384: Oid = Oid::new_unwrap("2.16.840.1.101.3.4.2.2");
const SHA512: Oid = Oid::new_unwrap("2.16.840.1.101.3.4.2.3");
const PBKDF2: Oid = Oid::new_unwrap("1.2.840.113549.1.5.12");
const PBES2: Oid = Oid::new_unwrap("1.2.840.113549.1.5.13");
const HMAC_SHA1: Oid = Oid::new_unwrap("1.2.840.113549.2.7");
const HMAC_SHA256: Oid = Oid::new_unwrap("1.2.840.113549.2.9");
const HMAC_SHA384: Oid = Oid::new_unwrap("1.2.840.113549.2.10");
const HMAC_SHA512: Oid = Oid::new_unwrap("1.2.840.113549.2.11");
const AES128_CBC: Oid = Oid::new_unwrap("2.16.840.1.101.3.4.1.2");
const AES192_CBC: Oid = Oid::new_unwrap("2.16.840.1.101.3.4.1.22");
const AES256_CBC: Oid = Oid::new_unwrap("2.16.840.1.101.3.4.1.42");
const DES_EDE3_CBC: Oid = Oid::new_unwrap("1.2.840.113549.3.7");

/// The block size of 3DES and RC2.
const LEGACY_BLOCK_BYTES: usize = 8;

/// Decrypts a ciphertext, given a key and an initialization vector.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;
/// The key derivation function of PKCS #12 for one hash function.
type Kdf = fn(&[u8], &[u8], Pkcs12KeyType, i32, usize) -> Vec<u8>;

/// The parameters of PBKDF2. The type in the crate `pkcs12` requires the optional function.
#[derive(Sequence)]
struct Pbkdf2Params<'a> {
    salt: OctetStringRef<'a>,
    iterations: i32,
    key_length: Option<u16>,
    function: Option<Algorithm>,
}

/// Decrypts the parts of one file, and limits the total work.
pub(super) struct Decryptor<'a> {
    password: &'a str,
    /// The password for the key derivation function of PKCS #12: UTF-16 with a final zero.
    encoded: Vec<u8>,
    iterations_left: u32,
}

impl<'a> Decryptor<'a> {
    pub(super) fn new(password: &'a str) -> Self {
        Self {
            password,
            encoded: [utf16(password), vec![0, 0]].concat(),
            iterations_left: MAX_ITERATIONS,
        }
    }

    /// Verifies the MAC of a PKCS #12 file.
    pub(super) fn verify_mac(&mut self, mac: &MacData, content: &[u8]) -> Result<(), StoreProblem> {
        let (derive, algorithm): (Kdf, _) = match mac.mac.algorithm.oid {
            SHA1 => (derive_key::<Sha1>, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
            SHA256 => (derive_key::<Sha256>, hmac::HMAC_SHA256),
            SHA384 => (derive_key::<Sha384>, hmac::HMAC_SHA384),
            SHA512 => (derive_key::<Sha512>, hmac::HMAC_SHA512),
            other => return Err(StoreProblem::UnsupportedAlgorithm(other)),
        };
        let salt = mac.mac_salt.as_bytes();
        let iterations = mac.iterations;
        let length = algorithm.digest_algorithm().output_len();
        // Some tools encode an empty password without the final zero.
        let alternative = self.password.is_empty().then(Vec::new);
        for encoded in [self.encoded.clone()].into_iter().chain(alternative) {
            self.spend(iterations)?;
            let key = derive(&encoded, salt, Pkcs12KeyType::Mac, iterations, length);
            let key = hmac::Key::new(algorithm, &key);
            if hmac::verify(&key, content, mac.mac.digest.as_bytes()).is_ok() {
                self.encoded = encoded;
                return Ok(());
            }
        }
        Err(StoreProblem::WrongPassword)
    }

    /// Decrypts an `EncryptedPrivateKeyInfo` (RFC 5958).
    pub(super) fn private_key(
        &mut self,
        der: &[u8],
    ) -> Result<PrivateKeyDer<'static>, StoreProblem> {
        let info: EncryptedPrivateKeyInfo = decode(der)?;
        let key = self.decrypt(&info.encryption_algorithm, info.encrypted_data.as_bytes())?;
        Ok(PrivateKeyDer::Pkcs8(key.into()))
    }

    /// Decrypts a DER value.
    pub(super) fn decrypt(
        &mut self,
        algorithm: &Algorithm,
        ciphertext: &[u8],
    ) -> Result<Vec<u8>, StoreProblem> {
        let plaintext = match algorithm.oid {
            PBES2 => self.pbes2(&parameters(algorithm).decode_as()?, ciphertext)?,
            _ => self.legacy(algorithm, ciphertext)?,
        };
        // One wrong password in 256 results in valid padding.
        let plaintext = plaintext.filter(|der| AnyRef::from_der(der).is_ok());
        plaintext.ok_or(StoreProblem::WrongPassword)
    }

    fn pbes2(
        &mut self,
        Pbes2Params { kdf, encryption }: &Pbes2Params,
        ciphertext: &[u8],
    ) -> Result<Option<Vec<u8>>, StoreProblem> {
        if kdf.oid != PBKDF2 {
            return Err(StoreProblem::UnsupportedAlgorithm(kdf.oid));
        }
        let kdf: Pbkdf2Params = parameters(kdf).decode_as()?;
        let function = match kdf.function.map_or(HMAC_SHA1, |function| function.oid) {
            HMAC_SHA1 => pbkdf2::PBKDF2_HMAC_SHA1,
            HMAC_SHA256 => pbkdf2::PBKDF2_HMAC_SHA256,
            HMAC_SHA384 => pbkdf2::PBKDF2_HMAC_SHA384,
            HMAC_SHA512 => pbkdf2::PBKDF2_HMAC_SHA512,
            other => return Err(StoreProblem::UnsupportedAlgorithm(other)),
        };
        let (cipher, key_bytes): (Cipher, _) = match encryption.oid {
            AES128_CBC => (decrypt_cbc::<Aes128>, 16),
            AES192_CBC => (decrypt_cbc::<Aes192>, 24),
            AES256_CBC => (decrypt_cbc::<Aes256>, 32),
            DES_EDE3_CBC => (decrypt_cbc::<TdesEde3>, 24),
            other => return Err(StoreProblem::UnsupportedAlgorithm(other)),
        };
        let iterations = self.spend(kdf.iterations)?;
        let mut key = vec![0; key_bytes];
        let salt = kdf.salt.as_bytes();
        let password = self.password.as_bytes();
        pbkdf2::derive(function, iterations, salt, password, &mut key);
        Ok(cipher(&key, parameters(encryption).value(), ciphertext))
    }

    fn legacy(
        &mut self,
        algorithm: &Algorithm,
        ciphertext: &[u8],
    ) -> Result<Option<Vec<u8>>, StoreProblem> {
        let (cipher, key_bytes): (Cipher, _) = match algorithm.oid {
            pkcs12::PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC => (decrypt_cbc::<TdesEde3>, 24),
            pkcs12::PKCS_12_PBE_WITH_SHAAND128_BIT_RC2_CBC => (decrypt_cbc::<Rc2>, 16),
            pkcs12::PKCS_12_PBEWITH_SHAAND40_BIT_RC2_CBC => (decrypt_cbc::<Rc2>, 5),
            other => return Err(StoreProblem::UnsupportedAlgorithm(other)),
        };
        let Pkcs12PbeParams { salt, iterations } = parameters(algorithm).decode_as()?;
        self.spend(iterations)?;
        let password = &self.encoded;
        let salt = salt.as_bytes();
        let derive = |kind, length| derive_key::<Sha1>(password, salt, kind, iterations, length);
        let key = derive(Pkcs12KeyType::EncryptionKey, key_bytes);
        let iv = derive(Pkcs12KeyType::Iv, LEGACY_BLOCK_BYTES);
        Ok(cipher(&key, &iv, ciphertext))
    }

    /// Subtracts an iteration count from the budget of the file, before the work is done.
    fn spend(&mut self, iterations: i32) -> Result<NonZeroU32, StoreProblem> {
        let count = u32::try_from(iterations).ok().and_then(NonZeroU32::new);
        let count = count.ok_or(StoreProblem::malformed(
            "an iteration count is not positive",
        ))?;
        let left = self.iterations_left.checked_sub(count.get());
        self.iterations_left = left.ok_or(StoreProblem::TooManyIterations)?;
        Ok(count)
    }
}

fn parameters(algorithm: &Algorithm) -> AnyRef<'_> {
    let parameters = algorithm.parameters.as_ref();
    parameters.map_or(AnyRef::NULL, AnyRef::from)
}

fn decrypt_cbc<C>(key: &[u8], iv: &[u8], ciphertext: &[u8]) -> Option<Vec<u8>>
where
    C: BlockCipherDecrypt + KeyInit,
{
    let cipher = cbc::Decryptor::inner_iv_slice_init(C::new_from_slice(key).ok()?, iv).ok()?;
    let mut buffer = ciphertext.to_vec();
    let length = cipher.decrypt_padded::<Pkcs7>(&mut buffer).ok()?.len();
    buffer.truncate(length);
    Some(buffer)
}
