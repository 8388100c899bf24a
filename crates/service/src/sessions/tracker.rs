//! Session ids, timeout negotiation and session expiry.
//!
//! Time is counted in session ticks. A session never expires before its client has been inactive
//! for the whole timeout.
//!
//! Spec: `spec/service/service.md`.

use keepright_data::znode::SessionId;
use keepright_types::persistent::{OrdMap, OrdSet};
use std::time::Duration;

/// Growing a wheel moves every session, so a wheel with this many sessions grows to its final size.
const MANY_SESSIONS: usize = 1024;
/// That size, in ticks. Empty slots take no memory.
const FINAL_SIZE: u32 = 1 << 30;

/// The bit that is set in all session ids of keepright.
const OWN_BIT: u64 = 1 << 55;

/// Returns whether keepright cannot have created this id. Since release 3.5, ZooKeeper derives its
/// ids from a monotonic clock, which reaches [`OWN_BIT`] after 17 years.
pub(crate) fn is_foreign(session: SessionId) -> bool {
    session.0 != 0 && session.0 as u64 & OWN_BIT == 0
}

/// Returns the id of the `counter`th session that a server creates in one incarnation.
///
/// The top 8 bits are the session prefix of the server. The next bit is always set, so that no id
/// looks like the owner field of a container or TTL znode. The remaining bits are the incarnation
/// times 2^16, plus the counter. Incarnations are random: if two of them create up to 65,536
/// sessions each, the probability of a collision is about 10^-11.
pub fn session_id(prefix: u8, incarnation: u64, counter: u64) -> SessionId {
    let low = (incarnation << 16).wrapping_add(counter) & (OWN_BIT - 1);
    SessionId((u64::from(prefix) << 56 | OWN_BIT | low) as i64)
}

/// Converts a session timeout to session ticks. One tick is added, because the first tick can occur
/// immediately after the client's last request.
pub fn timeout_ticks(tick: Duration, timeout_ms: i32) -> u32 {
    let tick_ms = u32::try_from(tick.as_millis()).unwrap_or(u32::MAX).max(1);
    let timeout_ms = timeout_ms.max(0) as u32;
    timeout_ms.div_ceil(tick_ms) + 1
}

/// Returns the ticks after which a global session expires. One more tick is added, because a
/// learner reports client activity only once per tick.
pub(crate) fn countdown_ticks(tick: Duration, timeout_ms: i32) -> u32 {
    timeout_ticks(tick, timeout_ms) + 1
}

/// A timing wheel that tracks the remaining ticks of each session.
///
/// A tick only marks the sessions of one slot as due. All counters wrap around, which keeps the
/// model checker's state space finite.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Expiry {
    /// The current slot, which is less than `size`.
    now: u32,
    /// The number of slots, which is more than the longest timeout so far.
    size: u32,
    slots: OrdMap<u32, OrdSet<SessionId>>,
    sessions: OrdMap<SessionId, Position>,
    /// The sessions that have timed out and are not removed yet. They are in no slot.
    due: OrdSet<SessionId>,
    /// The sessions whose activity no longer restarts their timeouts.
    revoked: OrdSet<SessionId>,
}

/// A session's slot in the wheel, and its timeout in ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Position {
    slot: u32,
    timeout: u32,
}

impl Expiry {
    /// Starts tracking a session that expires after `timeout` ticks.
    pub fn insert(&mut self, session: SessionId, timeout: u32) {
        if self.len() >= MANY_SESSIONS {
            self.grow(FINAL_SIZE);
        }
        self.grow(timeout.saturating_add(1));
        self.remove(session);
        let slot = (self.now + timeout) % self.size;
        self.put(session, Position { slot, timeout });
    }

    /// Returns the number of tracked sessions.
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Stops tracking a session.
    pub fn remove(&mut self, session: SessionId) {
        if let Some(position) = self.sessions.remove(&session) {
            self.leave(session, position.slot);
        }
    }

    /// Ignores all further activity of a session, so that it expires.
    pub(crate) fn revoke(&mut self, session: SessionId) {
        self.revoked.insert(session);
    }

    pub(crate) fn is_revoked(&self, session: SessionId) -> bool {
        self.revoked.contains(&session)
    }

    /// Removes a session that has ended, together with its revocation.
    pub(crate) fn forget(&mut self, session: SessionId) {
        self.remove(session);
        self.revoked.remove(&session);
    }

    /// Returns whether a session is tracked.
    pub(crate) fn contains(&self, session: SessionId) -> bool {
        self.sessions.contains_key(&session)
    }

    /// Restarts a session's timeout.
    ///
    /// Unknown sessions are ignored, because they have been closed in the meantime.
    pub fn touch(&mut self, session: SessionId) {
        let Some(&Position { slot, timeout }) = self.sessions.get(&session) else {
            return;
        };
        if (timeout > self.left(slot) || self.due.contains(&session)) && !self.is_revoked(session) {
            self.leave(session, slot);
            let slot = (self.now + timeout) % self.size;
            self.put(session, Position { slot, timeout });
        }
    }

    /// Ends the timeout of a tracked session now.
    pub(crate) fn end(&mut self, session: SessionId) {
        if let Some(&Position { slot, .. }) = self.sessions.get(&session) {
            self.leave(session, slot);
            self.due.insert(session);
        }
    }

    /// Returns whether touching the session now would have no effect.
    pub(crate) fn is_fresh(&self, session: SessionId) -> bool {
        let position = self.sessions.get(&session);
        position.is_none_or(|position| self.left(position.slot) >= position.timeout)
            && !self.due.contains(&session)
    }

    /// Advances by one tick.
    pub fn tick(&mut self) {
        if self.size == 0 {
            return;
        }
        self.now = (self.now + 1) % self.size;
        if let Some(mut expired) = self.slots.remove(&self.now) {
            if expired.len() > self.due.len() {
                std::mem::swap(&mut expired, &mut self.due);
            }
            self.due.extend(expired);
        }
    }

    /// Returns a session that has timed out. It stays due until it is removed or touched.
    pub fn first_due(&self) -> Option<SessionId> {
        self.due.get_min().copied()
    }

    /// Returns the number of ticks until `slot` is the current slot.
    fn left(&self, slot: u32) -> u32 {
        (slot + self.size - self.now) % self.size
    }

    fn put(&mut self, session: SessionId, position: Position) {
        self.slots.entry(position.slot).or_default().insert(session);
        self.sessions.insert(session, position);
    }

    fn leave(&mut self, session: SessionId, slot: u32) {
        self.due.remove(&session);
        if let Some(sessions) = self.slots.get_mut(&slot) {
            sessions.remove(&session);
            if sessions.is_empty() {
                self.slots.remove(&slot);
            }
        }
    }

    /// Grows the wheel to at least `size` slots. Every session keeps its remaining time.
    fn grow(&mut self, size: u32) {
        if size <= self.size {
            return;
        }
        let old = std::mem::take(self);
        self.size = size;
        self.revoked.clone_from(&old.revoked);
        for (&session, &Position { slot, timeout }) in &old.sessions {
            // The result is unambiguous: the wheel is longer than any timeout, so no session is a
            // full rotation away.
            let slot = old.left(slot);
            self.put(session, Position { slot, timeout });
            if old.due.contains(&session) {
                self.leave(session, slot);
                self.due.insert(session);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// Advances by one tick, and removes and returns the sessions that are due.
    fn expire(expiry: &mut Expiry) -> OrdSet<SessionId> {
        expiry.tick();
        std::iter::from_fn(|| expiry.first_due().inspect(|it| expiry.remove(*it))).collect()
    }

    #[test]
    fn due_session_stays_due_until_it_is_touched() {
        let mut expiry = Expiry::default();
        (1..=2).for_each(|id| expiry.insert(SessionId(id), 2));
        (0..3).for_each(|_| expiry.tick());
        assert!(!expiry.is_fresh(SessionId(1)));
        expiry.touch(SessionId(1));
        expiry.insert(SessionId(3), 9);
        assert_eq!(expire(&mut expiry), OrdSet::from_iter([SessionId(2)]));
        assert_eq!(expire(&mut expiry), OrdSet::from_iter([SessionId(1)]));
    }

    #[test]
    fn inactive_session_expires_exactly_at_its_timeout() {
        let mut expiry = Expiry::default();
        expiry.insert(SessionId(1), 2);
        assert!(expire(&mut expiry).is_empty());
        expiry.insert(SessionId(2), 5);
        assert_eq!(expire(&mut expiry), OrdSet::from_iter([SessionId(1)]));
        for _ in 0..3 {
            assert!(expire(&mut expiry).is_empty());
        }
        assert_eq!(expire(&mut expiry), OrdSet::from_iter([SessionId(2)]));
        for _ in 0..20 {
            assert!(expire(&mut expiry).is_empty());
        }
    }

    #[test]
    fn touched_session_does_not_expire() {
        let mut expiry = Expiry::default();
        expiry.insert(SessionId(1), 3);
        for _ in 0..50 {
            assert!(expire(&mut expiry).is_empty());
            assert!(expire(&mut expiry).is_empty());
            expiry.touch(SessionId(1));
        }
        expiry.remove(SessionId(1));
        expiry.touch(SessionId(1));
        for _ in 0..50 {
            assert!(expire(&mut expiry).is_empty());
        }
    }

    #[test]
    fn timeout_in_ticks_rounds_up() {
        let tick = Duration::from_millis(1000);
        assert_eq!(timeout_ticks(tick, 4000), 5);
        assert_eq!(timeout_ticks(tick, 4001), 6);
        assert_eq!(timeout_ticks(tick, -1), 1);
    }

    #[test]
    fn session_ids_differ_between_servers_incarnations_and_counts() {
        let mut ids = std::collections::BTreeSet::new();
        for sid in [1, 200, 255] {
            for incarnation in [1, 2, 1_700_000_000_000, u64::MAX] {
                for counter in 1..100 {
                    let id = session_id(sid, incarnation, counter);
                    assert!(ids.insert(id));
                    // The server id is followed by a set bit.
                    assert_eq!(id.0 as u64 >> 55, u64::from(sid) << 1 | 1);
                }
            }
        }
    }

    proptest! {
        /// Compares the wheel with a map that counts down each session's remaining ticks.
        #[test]
        fn wheel_matches_a_simple_countdown(
            steps in prop::collection::vec((0..5, 0..4_i64, 0..12_u32), 0..200),
        ) {
            let mut expiry = Expiry::default();
            let mut left: BTreeMap<SessionId, (u32, u32)> = BTreeMap::new();
            for (step, session, timeout) in steps {
                let session = SessionId(session);
                match step {
                    0 => {
                        expiry.insert(session, timeout + 1);
                        left.insert(session, (timeout + 1, timeout + 1));
                    }
                    1 => {
                        expiry.touch(session);
                        left.entry(session).and_modify(|(left, timeout)| *left = *timeout);
                    }
                    2 => {
                        expiry.remove(session);
                        left.remove(&session);
                    }
                    _ => {
                        left.values_mut().for_each(|(left, _)| *left -= 1);
                        let expired = left.extract_if(.., |_, (left, _)| *left == 0);
                        let expired: OrdSet<SessionId> = expired.map(|(session, _)| session).collect();
                        prop_assert_eq!(expire(&mut expiry), expired);
                    }
                }
                prop_assert_eq!(expiry.len(), left.len());
                prop_assert!(expiry.slots.len() <= left.len(), "an empty slot is kept");
            }
        }
    }
}
