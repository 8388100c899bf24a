//! Checks that a session ends neither too early nor too late.
//!
//! Both checks observe only the messages on client connections and the committed log. All times
//! are measured from the start of the run.
//!
//! Spec: `spec/promises.md`.

use crate::promises::client::EVENT;
use crate::promises::oracle::Oracle;
use crate::promises::{Promise, Violation};
use keepright_data::jute;
use keepright_data::znode::SessionId;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId};
use std::time::Duration;

/// The multiple of its limit under one leader after which a silent session must have ended,
/// however often the leader changes. Each server of a quorum must have served for that time.
const MAX_COUNTDOWNS: u32 = 2;

/// The last message that a server has sent for each session.
///
/// A client could lose its network right after that message, and would rely on its session until
/// its read timeout. The check therefore applies whatever happens to the client and to the close.
/// The exception is a *late* client, from which nothing has arrived for a third of its timeout. For
/// it, a close before the expiry is enough.
#[derive(Default)]
pub struct LastMessages {
    connections: VecMap<u64, Accepted>,
    /// For each connection, the time at which its last message has arrived, and those of the
    /// messages in flight.
    arrivals: VecMap<u64, Vec<Duration>>,
    /// The last message by its session and, for a late client, its connection.
    sessions: VecMap<(SessionId, Option<u64>), (Duration, Accepted)>,
}

/// A connection whose handshake a server has accepted.
#[derive(Clone, Copy)]
struct Accepted {
    session: SessionId,
    timeout: Duration,
    /// Whether the client can have learned that it owns ephemerals.
    is_global: bool,
    /// The end of the time in which the client counts as late.
    late_until: Duration,
}

impl LastMessages {
    /// Records that a client sends a message, which will reach its server at the time `at`.
    pub fn on_request(&mut self, id: u64, now: Duration, at: Duration) {
        let arrivals = self.arrivals.entry(id).or_default();
        let last = arrivals.iter().copied().filter(|it| *it <= now).max();
        arrivals.retain(|it| Some(*it) >= last);
        arrivals.push(at);
    }

    /// Records that a server cannot read a connection. Earlier requests may still be in the socket.
    pub fn on_unreadable(&mut self, id: u64) {
        self.arrivals.remove(&id);
    }

    /// Records a message, without its length prefix, that a server sends on a connection. After an
    /// event for a late client, the client counts as late for `grace`.
    pub fn on_sent(
        &mut self,
        id: u64,
        message: &[u8],
        starts_local: bool,
        grace: Duration,
        oracle: &Oracle,
    ) {
        let is_event = matches!(jute::decode_reply_header(message), Ok((EVENT, ..)));
        if let Some(accepted) = self.connections.get_mut(&id) {
            let is_recent = |at: &Duration| (*at..*at + accepted.timeout / 3).contains(&oracle.now);
            if is_event && !self.arrivals.get(&id).into_iter().flatten().any(is_recent) {
                accepted.late_until = oracle.now + grace;
            }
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
                late_until: Duration::ZERO,
            };
            self.connections.insert(id, accepted);
        }
        if let Some(&accepted) = self.connections.get(&id)
            && accepted.is_global
            && !oracle.is_closing(accepted.session)
        {
            let late = (is_event && oracle.now < accepted.late_until).then_some(id);
            self.sessions
                .insert((accepted.session, late), (oracle.now, accepted));
        }
    }

    /// Forgets the messages for late clients that need no further warning. `is_excused` gets the
    /// connection and the time of the message.
    pub fn excuse_late(&mut self, mut is_excused: impl FnMut(SessionId, u64, Duration) -> bool) {
        self.sessions.retain(|&(session, late), (sent, _)| {
            late.is_none_or(|id| !is_excused(session, id, *sent))
        });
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
        self.sessions.retain(|(session, _), (sent, accepted)| {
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
    /// The value of [`Oracle::activations`] in the previous interval.
    activations: usize,
}

#[derive(Default)]
struct Silence {
    reporters: VecMap<ServerId, Reporter>,
    /// For each server, the time for which it has served and could measure this silence.
    served: VecMap<ServerId, Duration>,
    /// The time since the last interruption of the service or change of the epoch.
    uninterrupted: Duration,
    epoch: Epoch,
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
    /// The servers that serve in a healthy, connected quorum.
    pub serving: &'a ServerSet,
    /// Returns whether these servers can end a session on the basis of their own measurements.
    pub is_quorum: &'a dyn Fn(&ServerSet) -> bool,
    /// The time that a new leader needs to collect those measurements.
    pub query_limit: Duration,
    /// Returns the end of a server's current pause.
    pub paused_until: &'a dyn Fn(ServerId) -> Option<Duration>,
    /// All servers.
    pub servers: &'a [ServerId],
    /// The servers whose links can delay their messages for a long time.
    pub congested: &'a ServerSet,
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

    /// Records that a server has lost its measurements, for example in a restart.
    pub fn forget(&mut self, server: ServerId) {
        for silence in self.sessions.values_mut() {
            silence.served.remove(&server);
        }
    }

    /// Counts the interval that ends now, and returns a violation for each overdue session.
    pub fn advance(&mut self, interval: &Interval, oracle: &Oracle) -> Vec<Violation> {
        let Some(open) = oracle.tree(oracle.last()).map(|tree| tree.sessions()) else {
            return Vec::new();
        };
        if std::mem::replace(&mut self.activations, oracle.activations) != oracle.activations {
            interval.servers.iter().for_each(|it| self.forget(*it));
        }
        for (_, session, server) in self.arrivals.extract_if(.., |it| it.0 <= oracle.now) {
            let silence = self.sessions.entry(session).or_default();
            silence.reporters.insert(server, Reporter::default());
        }
        let mut violations = Vec::new();
        for (&session, &timeout_ms) in open {
            let timeout = millis(timeout_ms);
            // The handshake has no session id yet. Any server may still have to report it.
            let silence = self.sessions.entry(session).or_insert_with(|| Silence {
                reporters: (interval.servers.iter().map(|it| (*it, Reporter::default()))).collect(),
                ..Silence::default()
            });
            silence.advance(interval, timeout, oracle.epoch());
            let limit = (interval.expiry_limit)(timeout);
            let has_measured =
                |id: &ServerId| silence.served.get(id) > Some(&(MAX_COUNTDOWNS * limit));
            let is_overdue = silence.uninterrupted > interval.query_limit
                && (interval.is_quorum)(&interval.serving.iter().filter(has_measured).collect());
            if is_overdue || silence.uninterrupted > limit {
                violations.push(Promise::Expiry.violation(format!(
                    "session {session} (timeout {timeout:?}) is still open, although the servers \
                     have served for {:?} without a message from its client, and for {:?} in the \
                     current epoch",
                    silence.served, silence.uninterrupted
                )));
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
            if pause.is_none() && !interval.congested.contains(*server) {
                reporter.age += interval.length;
            }
            reporter.age <= (interval.report_limit)(timeout)
        });
        if is_active {
            self.served.clear();
        }
        let has_new_epoch = std::mem::replace(&mut self.epoch, epoch) != epoch;
        if is_active || has_new_epoch || interval.serving.is_empty() {
            self.uninterrupted = Duration::ZERO;
            return;
        }
        for server in interval.serving.iter() {
            *self.served.entry(server).or_default() += interval.length;
        }
        self.uninterrupted += interval.length;
    }
}

fn millis(timeout_ms: i32) -> Duration {
    Duration::from_millis(timeout_ms.unsigned_abs().into())
}
