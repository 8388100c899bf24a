//! How many sockets clients may have: a file is always to be had for the log and the snapshots.
//!
//! Spec: `spec/6-server.md`, "Greedy clients". What it must never do: let a client take the last file descriptor.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// What the rest of the server may need: files of the storage, sockets of the peers, the journal, the looks of `mntr` at `/proc`.
const RESERVED: u64 = 128;

/// Raises the limit of this process as far as the system allows, and says how many sockets clients may have.
pub(super) fn for_clients() -> u64 {
    let (soft, hard) = match getrlimit(Resource::RLIMIT_NOFILE) {
        Ok(limits) => limits,
        Err(error) => {
            tracing::warn!("the limit of open files is not known: {error}; 1024 is assumed");
            (1024, 1024)
        }
    };
    let limit = match soft < hard && setrlimit(Resource::RLIMIT_NOFILE, hard, hard).is_ok() {
        true => hard,
        false => soft,
    };
    without_reserve(limit)
}

/// Of very few descriptors clients get half.
fn without_reserve(limit: u64) -> u64 {
    limit - RESERVED.min(limit / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_never_get_all_descriptors() {
        assert_eq!(without_reserve(1024), 896);
        assert_eq!(without_reserve(100), 50);
        assert_eq!(without_reserve(u64::MAX), u64::MAX - RESERVED);
    }
}
