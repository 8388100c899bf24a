//! Each server's measurement of the time for which a session has not been renewed.
//!
//! A leader's countdowns end with its leadership. If the next leader started them all again,
//! recurring elections would keep the locks of a dead client forever. Every server therefore counts
//! the silence of each session, from the last renewal in which it took part. A renewal needs a
//! quorum, so a session that is silent on a quorum has not been renewed anywhere.
//!
//! Spec: `spec/service/leases.md`. Deviations from ZooKeeper: D162 in `spec/deviations.toml`.

use crate::sessions::tracker::countdown_ticks;
use keepright_data::znode::{SessionId, Txn, TxnBody};
use keepright_types::ServerId;
use keepright_types::persistent::OrdMap;
use keepright_types::quorum::ServerSet;
use std::time::Duration;

/// The ticks for which a contact with the ensemble is evidence that it could renew a session.
const CONTACT_TICKS: u8 = 2;
/// The ticks at the start of an outage in which a server holds handshakes instead of rejecting them.
const HELD_TICKS: u8 = 2;

/// The silence of all global sessions, as far as one process knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Silences {
    now: Ticks,
    /// The monotonic time of the last tick.
    ticked_ms: i64,
    /// The time before which this process may have missed a renewal.
    start: Ticks,
    /// The last renewal of each session that has had one after `start`.
    renewed: OrdMap<SessionId, Ticks>,
    /// The ticks since the last contact with the ensemble, up to [`CONTACT_TICKS`].
    since_contact: u8,
    /// The peers that have sent a message since then.
    senders: ServerSet,
    /// The ticks of the current outage, up to [`HELD_TICKS`].
    held: u8,
}

/// The numbers of session ticks at which the server has served, and at which it has rejected clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Ticks {
    serving: u64,
    rejecting: u64,
}

impl Silences {
    /// Counts a session tick, unless no time has passed. A model without a clock thus stays small.
    ///
    /// A tick without recent contact counts as an outage, even if the server still serves. The
    /// failure detector may take longer than a session lasts.
    pub(super) fn on_tick(&mut self, now_ms: i64, is_serving: bool) {
        if std::mem::replace(&mut self.ticked_ms, now_ms) < now_ms {
            let is_serving = is_serving && self.since_contact < CONTACT_TICKS;
            self.now.serving += u64::from(is_serving);
            self.now.rejecting += u64::from(!is_serving && self.held == HELD_TICKS);
            self.held = HELD_TICKS.min(self.held + 1) * u8::from(!is_serving);
            self.since_contact = CONTACT_TICKS.min(self.since_contact + 1);
        }
    }

    /// Records a message from a peer. `is_contact` decides whether the servers that have sent one
    /// are enough to renew a session.
    pub(super) fn on_message(&mut self, peer: ServerId, is_contact: impl Fn(&ServerSet) -> bool) {
        if self.since_contact > 0 {
            self.senders.insert(peer);
            if is_contact(&self.senders) {
                (self.since_contact, self.senders) = (0, ServerSet::EMPTY);
            }
        }
    }

    /// Records that this server takes part in a renewal of an open session.
    pub(super) fn on_renewal(&mut self, session: SessionId) {
        if self.now != self.start {
            self.renewed.insert(session, self.now);
        }
    }

    /// Records a committed transaction. `is_open` is whether its session exists afterwards.
    pub(super) fn on_applied(&mut self, txn: &Txn, is_open: impl Fn() -> bool) {
        match txn.body {
            TxnBody::CloseSession { .. } => drop(self.renewed.remove(&txn.session)),
            // A quorum of the new members need not include any server that confirmed a renewal.
            TxnBody::Activate => self.restart(),
            // A handshake is a renewal too. Unlike a request, it has a negative cxid.
            _ if txn.cxid < 0 && is_open() => self.on_renewal(txn.session),
            _ => {}
        }
    }

    /// Starts all measurements again, because this server may have missed a renewal.
    pub(super) fn restart(&mut self) {
        self.start = self.now;
        self.renewed.clear();
    }

    /// Returns whether this server has served for a whole countdown since the last renewal.
    ///
    /// Each tick at which it rejects clients extends the countdown by another tick, to at most twice
    /// its length. The longer a library is rejected, the longer it waits before it reconnects.
    pub(super) fn has_timed_out(
        &self,
        session: SessionId,
        tick: Duration,
        timeout_ms: i32,
    ) -> bool {
        let since = self.renewed.get(&session).unwrap_or(&self.start);
        let countdown = u64::from(countdown_ticks(tick, timeout_ms));
        let extension = (self.now.rejecting - since.rejecting).min(countdown);
        self.now.serving - since.serving >= countdown + extension
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::payload::new_txn;

    const SESSION: SessionId = SessionId(1);
    /// The ticks of the countdown for a timeout of four ticks.
    const COUNTDOWN: usize = 6;

    fn run(silences: &mut Silences, ticks: usize, is_serving: bool) {
        for _ in 0..ticks {
            silences.on_tick(silences.ticked_ms + 1000, is_serving);
            silences.on_message(ServerId(1), |_| true);
        }
    }

    /// Returns the number of ticks of service after which the session has timed out.
    fn remaining(mut silences: Silences) -> usize {
        let ticks = (0..100).find(|_| {
            let has_timed_out = silences.has_timed_out(SESSION, Duration::from_secs(1), 4000);
            run(&mut silences, 1, true);
            has_timed_out
        });
        ticks.unwrap()
    }

    #[test]
    fn outage_extends_the_countdown_to_at_most_twice_its_length() {
        for (outage, extension) in [(0, 0), (2, 0), (3, 1), (6, 4), (1000, COUNTDOWN)] {
            let mut silences = Silences::default();
            run(&mut silences, 3, false);
            silences.on_renewal(SESSION);
            run(&mut silences, 2, true);
            run(&mut silences, outage, false);
            assert_eq!(remaining(silences), COUNTDOWN - 2 + extension, "{outage}");
        }
    }

    #[test]
    fn handshakes_and_new_memberships_restart_the_countdown() {
        let cases = [
            (-7, TxnBody::Noop, COUNTDOWN),
            (0, TxnBody::Activate, COUNTDOWN),
            (7, TxnBody::Noop, COUNTDOWN - 3),
        ];
        for (cxid, body, expected) in cases {
            let mut silences = Silences::default();
            run(&mut silences, 3, true);
            silences.on_applied(&new_txn(SESSION, cxid, 0, body), || true);
            assert_eq!(remaining(silences), expected, "cxid {cxid}");
        }
    }
}
