//! The limits that bound the time and the memory for reading a key store.

/// The maximum size of a file. Java's store of all public authorities has about 200 KB.
pub(crate) const MAX_FILE_BYTES: u64 = 16 << 20;
/// The maximum number of private keys in a key store.
pub(crate) const MAX_KEYS: usize = 64;
/// The maximum sum of the iteration counts in a file. keytool uses 10,000 for each key, for the
/// certificates and for the integrity check.
pub(crate) const MAX_ITERATIONS: u32 = 3_000_000;
