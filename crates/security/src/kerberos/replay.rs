//! The replay cache, which lets each authenticator succeed only once (RFC 4120, section 3.2.3).
//!
//! An authenticator is accepted only while its timestamp is within the allowed clock skew, so the
//! cache can forget it afterwards.
//!
//! Spec: `spec/server/kerberos.md`.

use crate::kerberos::{LoginError, Principal};
use std::collections::BTreeSet;

/// The last bytes of an encrypted authenticator. They belong to its integrity check value, so an
/// attacker cannot change them. Unlike the client's name and time, they also differ if two
/// processes of one user log in within the same microsecond.
pub(crate) type Tag = [u8; 12];

/// The authenticators that have been accepted recently.
pub(crate) struct ReplayCache {
    /// The timestamp of each authenticator, in seconds since the Unix epoch, and its tag.
    seen: BTreeSet<(i64, Tag)>,
    capacity: usize,
    /// The newest timestamp that has been removed. If the server's clock is set back, this
    /// prevents forgotten authenticators from becoming acceptable again.
    forgotten_until: i64,
}

impl ReplayCache {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            seen: BTreeSet::new(),
            capacity,
            forgotten_until: i64::MIN,
        }
    }

    /// Removes some authenticators whose timestamp is before `oldest_valid`. A login adds one
    /// entry and removes several, so the cache shrinks without a long pause.
    pub(crate) fn expire(&mut self, oldest_valid: i64) {
        for _ in 0..16 {
            let Some(&(time, _)) = self.seen.first().filter(|it| it.0 < oldest_valid) else {
                return;
            };
            self.seen.pop_first();
            self.forgotten_until = time;
        }
    }

    /// Records an authenticator of `client`. Fails if it may have been seen before.
    pub(crate) fn insert(
        &mut self,
        client: &Principal,
        time: i64,
        tag: Tag,
    ) -> Result<(), LoginError> {
        if self.seen.len() >= self.capacity {
            return Err(LoginError::ReplayCacheFull);
        }
        if time <= self.forgotten_until || !self.seen.insert((time, tag)) {
            return Err(LoginError::Replay(client.clone()));
        }
        Ok(())
    }
}
