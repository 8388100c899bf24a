//! Fuzz targets for every parser of external input in keepright.
//!
//! Each [`Target`] accepts arbitrary bytes. It fails by panicking, which includes exceeding its
//! memory limit or violating a property that it asserts. The inputs come from libFuzzer (`main.rs`)
//! or from random mutation (`mutation.rs`).

mod client;
mod config;
mod ensemble;
mod files;
mod journal;
mod kerberos;
#[cfg(test)]
mod mutation;
mod peers;
mod pieces;
mod stores;

/// A fuzz target.
pub struct Target {
    /// The name by which `run.sh` selects the target.
    pub name: &'static str,
    /// Returns valid inputs, from which mutation starts.
    pub seeds: fn() -> Vec<Vec<u8>>,
    run: fn(&[u8]),
    /// The limit on peak memory: a fixed number of bytes, and a number of bytes per input byte.
    memory_limit: (usize, usize),
}

/// The usual fixed memory allowance of a target, in bytes.
const BASE_BYTES: usize = 256 << 10;
/// The usual memory allowance per input byte. Lists of short strings need the most.
const BYTES_PER_INPUT_BYTE: usize = 64;

/// All fuzz targets.
pub const ALL: [Target; 20] = [
    client::REQUESTS,
    client::FRAMES,
    kerberos::TOKENS,
    kerberos::PLAINTEXTS,
    kerberos::KEYTABS,
    kerberos::RULES,
    peers::HANDSHAKES,
    peers::STREAMS,
    peers::MESSAGES,
    files::TRANSACTIONS,
    files::SNAPSHOTS,
    files::DIRECTORIES,
    config::ZOO_CFG,
    config::MEMBERS,
    config::JAAS,
    config::PEM,
    stores::JKS,
    stores::PKCS12,
    stores::ENCRYPTED_KEYS,
    journal::JOURNALS,
];

impl Target {
    /// Runs the target on one input.
    ///
    /// # Panics
    /// Panics if the target fails or exceeds its memory limit.
    pub fn run(&self, bytes: &[u8]) {
        let taken = allocation_counter::measure(|| (self.run)(bytes)).bytes_max as usize;
        let (own, each) = self.memory_limit;
        let limit = own + each * bytes.len();
        assert!(
            taken <= limit,
            "{}: {taken} bytes of memory for {} bytes",
            self.name,
            bytes.len()
        );
    }
}
