//! The hash function of the authentication scheme `digest`.

use crate::config::error::ConfigError;
use crate::config::parser::Parser;
use keepright_data::znode::AuthId;

const KEY: &str = "DigestAuthenticationProvider.digestAlg";

type Identify = fn(&[u8]) -> AuthId;

/// The hash functions with their names in Java. The first one is the default.
const ALGORITHMS: [(&str, Identify); 7] = [
    ("SHA1", AuthId::digest),
    ("SHA-256", AuthId::digest_with::<sha2::Sha256>),
    ("SHA-384", AuthId::digest_with::<sha2::Sha384>),
    ("SHA-512", AuthId::digest_with::<sha2::Sha512>),
    ("SHA3-256", AuthId::digest_with::<sha3::Sha3_256>),
    ("SHA3-384", AuthId::digest_with::<sha3::Sha3_384>),
    ("SHA3-512", AuthId::digest_with::<sha3::Sha3_512>),
];

/// The hash function for passwords (`DigestAuthenticationProvider.digestAlg`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DigestAlgorithm(usize);

impl DigestAlgorithm {
    /// Returns the `digest` identity for the credentials `user:password`.
    pub fn identify(self, credentials: &[u8]) -> AuthId {
        let (_, identify) = ALGORITHMS[self.0];
        identify(credentials)
    }
}

impl Parser {
    /// Returns the configured hash function. Case and hyphens do not matter in its name.
    pub(crate) fn digest_algorithm(&self) -> Result<DigestAlgorithm, ConfigError> {
        let names = ALGORITHMS.map(|(name, _)| name);
        let value = self.get_or(KEY, names[0].to_owned());
        let normalize = |name: &str| name.replace('-', "").to_ascii_uppercase();
        let wanted = normalize(&value);
        let index = names.iter().position(|name| normalize(name) == wanted);
        index.map(DigestAlgorithm).ok_or_else(|| {
            let hint = format!("write one of {}", names.join(", "));
            self.key_error(KEY, &format!("`{value}` is not supported"), &hint)
        })
    }
}
