//! The file descriptor budget of client connections.
//!
//! Clients cannot use up all descriptors, so the server can always open a log or snapshot file.
//!
//! Spec: `spec/server/clients.md`.

/// The descriptors reserved for storage, peer sockets, the journal and reads of `/proc`.
const RESERVED: u64 = 128;

/// Raises the process's open-file limit to the hard limit, and returns the number of sockets that
/// clients may use.
pub(crate) fn for_clients() -> u64 {
    let limit = keepright_platform::usage::raise_max_files().unwrap_or_else(|| {
        tracing::warn!(assumed = 1024, "cannot read the open-file limit");
        1024
    });
    without_reserve(limit)
}

/// Subtracts the reserve from `limit`, but leaves clients at least half.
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
