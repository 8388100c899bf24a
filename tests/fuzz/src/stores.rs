//! Fuzz targets for key stores and trust stores.
//!
//! JKS entries are parsed before the hash is checked, and one PKCS #12 seed has no MAC, so
//! mutations reach the parsers without a repair of the checksums.

use super::{BASE_BYTES, BYTES_PER_INPUT_BYTE, Target};
use keepright_security::tls;
use std::path::Path;

/// Parses a JKS store.
pub const JKS: Target = target("jks", || vec![test_file("store.jks")]);
/// Parses a PKCS #12 store.
pub const PKCS12: Target = target("pkcs12", || {
    Vec::from(["unprotected.p12", "legacy.p12"].map(test_file))
});
/// Parses and decrypts a PEM key.
pub const ENCRYPTED_KEYS: Target = target("encrypted_keys", || vec![test_file("encrypted.pem")]);

const fn target(name: &'static str, seeds: fn() -> Vec<Vec<u8>>) -> Target {
    Target {
        name,
        seeds,
        run: |bytes| {
            let keys = tls::store::parse_keys(bytes, "secret");
            assert!(!keys.is_ok_and(|keys| keys.is_empty()));
            let trusted = tls::store::parse_certificates(bytes, "secret");
            assert!(!trusted.is_ok_and(|trusted| trusted.is_empty()));
        },
        memory_limit: (4 * BASE_BYTES, BYTES_PER_INPUT_BYTE),
    }
}

/// Returns the content of a file in `tests/tls`.
pub fn test_file(name: &str) -> Vec<u8> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tls");
    std::fs::read(folder.join(name)).expect("a file of the tests")
}
