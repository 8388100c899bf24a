//! Checks that a session ends neither too early nor too late.
//!
//! Both checks observe only the messages on client connections and the committed log. All times
//! are measured from the start of the run.
//!
//! Spec: `spec/promises.md`.

use crate::promises::oracle::Oracle;
use crate::promises::{Promise, Violation};
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId};
use keepright_wire::jute;
use keepright_wire::znode::SessionId;
use std::time::Duration;

/// The multiple of its limit under one leader after which a silent session must have ended,
/// however often the leader changes.
const MAX_COUNTDOWNS: u32 = 2;

/// The last message that a server has sent for each session.
///
/// A client could lose its network right after that message, and would rely on its session until
/// its read timeout. The check therefore applies whatever happens to the client and to the close.
#[derive(Default)]
pub struct LastMessages {
    connections: VecMap<u64, Accepted>,
    sessions: VecMap<SessionId, (Duration, Accepted)>,
}

/// A connection whose handshake a server has accepted.
#[derive(Clone, Copy)]
struct Accepted {
    session: SessionId,
    timeout: Duration,
    /// Whether the client can have learned that it owns ephemerals.
    is_global: bool,
}

impl LastMessages {
    /// Records a message, without its length prefix, that a server sends on a connection.
    pub fn on_sent(&mut self, id: u64, message: &[u8], starts_local: bool, oracle: &Oracle) {
        if let Some(accepted) = self.connections.get_mut(&id) {
            if !accepted.is_global
                && let Ok((_, zxid, _)) = jute::decode_reply_header(message)
                && let Some(tree) = oracle.tree(zxid)
            {
                accepted.is_global = tree.sessions().contains_key(&accepted.session);
            }
        } else if let Ok(response) = jute::decode_connect_response(message)
            && response.timeout_ms > 0
        {
            let accepted = Accepted {
                session: response.session,
                timeout: millis(response.timeout_ms),
                is_global: !starts_local,
            };
            self.connections.insert(id, accepted);
        }
        if let Some(&accepted) = self.connections.get(&id)
            && accepted.is_global
            && !oracle.is_closing(accepted.session)
        {
            self.sessions
                .insert(accepted.session, (oracle.now, accepted));
        }
    }

    /// Checks the sessions that have expired. `required` gives, for a session timeout, the time for
    /// which the session must outlast a message.
    ///
    /// # Errors
    ///
    /// Fails if a session has expired earlier.
    pub fn check(
        &mut self,
        oracle: &Oracle,
        required: impl Fn(Duration) -> Duration,
    ) -> Result<(), Violation> {
        let mut result = Ok(());
        self.sessions.retain(|session, (sent, accepted)| {
            let Some(expiry) = oracle.expiry_of(*session) else {
                return !oracle.is_closing(*session);
            };
            let timeout = accepted.timeout;
            let required = required(timeout);
            if expiry < *sent + required {
                result = Err(Promise::Sessions.violation(format!(
                    "session {session} (timeout {timeout:?}) expires at {expiry:?}, but a server \
                     sends a message for it at {sent:?}, after which a client may believe for \
                     {required:?} that it is still connected"
                )));
            }
            false
        });
        result
    }
}

/// The time for which the ensemble has served since the last activity of each open session.
#[derive(Default)]
pub struct Silences {
    /// The messages of clients that are in flight, with their times of arrival.
    arrivals: Vec<(Duration, SessionId, ServerId)>,
    sessions: VecMap<SessionId, Silence>,
}

#[derive(Default)]
struct Silence {
    reporters: VecMap<ServerId, Reporter>,
    total: Duration,
    /// The part of `total` since the last interruption of the service or change of the epoch.
    uninterrupted: Duration,
    /// The epochs that `total` includes.
    epochs: Vec<Epoch>,
}

/// A server that may still report a message of the session to the leader.
#[derive(Default)]
struct Reporter {
    /// The time that the server has had for that report.
    age: Duration,
    /// The end of its pause, as of the previous interval.
    paused_until: Option<Duration>,
}

/// The conditions during one interval.
pub struct Interval<'a> {
    /// The length of the interval.
    pub length: Duration,
    /// Whether a healthy, connected quorum serves.
    pub serves: bool,
    /// Returns the end of a server's current pause.
    pub paused_until: &'a dyn Fn(ServerId) -> Option<Duration>,
    /// Returns whether the links of a server can delay its messages for a long time.
    pub is_congested: &'a dyn Fn(ServerId) -> bool,
    /// Returns, for a session timeout, the time for which a server may report old activity.
    pub report_limit: &'a dyn Fn(Duration) -> Duration,
    /// Returns, for a session timeout, the time that one leader may take to end the session.
    pub expiry_limit: &'a dyn Fn(Duration) -> Duration,
}

impl Silences {
    /// Records that a message of a session will reach a server at the time `at`.
    pub fn on_request(&mut self, at: Duration, session: SessionId, server: ServerId) {
        self.arrivals.push((at, session, server));
    }

    /// Counts the interval that ends now, and returns a violation for each overdue session.
    pub fn advance(&mut self, interval: &Interval, oracle: &Oracle) -> Vec<Violation> {
        let Some(open) = oracle.tree(oracle.last()).map(|tree| tree.sessions()) else {
            return Vec::new();
        };
        for (_, session, server) in self.arrivals.extract_if(.., |it| it.0 <= oracle.now) {
            let silence = self.sessions.entry(session).or_default();
            silence.reporters.insert(server, Reporter::default());
        }
        let mut violations = Vec::new();
        for (&session, &timeout_ms) in open {
            let timeout = millis(timeout_ms);
            let silence = self.sessions.entry(session).or_default();
            silence.advance(interval, timeout, oracle.epoch());
            let limit = (interval.expiry_limit)(timeout);
            let is_leader_late = silence.uninterrupted > limit;
            if is_leader_late || silence.total > MAX_COUNTDOWNS * limit {
                let epochs = silence.epochs.len();
                let violation = Promise::Expiry.violation(format!(
                    "session {session} (timeout {timeout:?}) is still open, although the ensemble \
                     has served for {:?} in {epochs} epoch(s) without a message from its client",
                    silence.total
                ));
                let has_restarted = !is_leader_late && epochs > MAX_COUNTDOWNS as usize;
                violations.push(violation.during(has_restarted.then_some("repeated-elections")));
            }
        }
        violations
    }
}

impl Silence {
    fn advance(&mut self, interval: &Interval, timeout: Duration, epoch: Epoch) {
        let mut is_active = false;
        self.reporters.retain(|server, reporter| {
            let pause = (interval.paused_until)(*server);
            // A server can run between two pauses within one interval.
            is_active |=
                std::mem::replace(&mut reporter.paused_until, pause) != pause || pause.is_none();
            if pause.is_none() && !(interval.is_congested)(*server) {
                reporter.age += interval.length;
            }
            reporter.age <= (interval.report_limit)(timeout)
        });
        if is_active {
            self.total = Duration::ZERO;
            self.epochs.clear();
        }
        if is_active || !interval.serves {
            self.uninterrupted = Duration::ZERO;
            return;
        }
        if self.epochs.last() != Some(&epoch) {
            self.epochs.push(epoch);
            self.uninterrupted = Duration::ZERO;
        }
        self.total += interval.length;
        self.uninterrupted += interval.length;
    }
}

fn millis(timeout_ms: i32) -> Duration {
    Duration::from_millis(timeout_ms.unsigned_abs().into())
}
