//! A simulated ZooKeeper client.
//!
//! It encodes and decodes the real wire format, pipelines requests, and reconnects after a lost
//! connection. It uses the oracle only to check responses and watch events, never to choose its
//! requests.
//!
//! Spec: `spec/promises.md` and `spec/service/service.md`.

mod library;
mod operations;
mod watches;

pub use library::Library;

use super::oracle::Oracle;
use super::specification::caller;
use crate::promises::{Promise, Violation};
use bytes::Bytes;
use keepright_data::jute;
use keepright_data::jute::{
    ConnectRequest, CreateMode, KeeperWrite, Reconfiguration, Request, SetWatches,
};
use keepright_data::znode::{Acl, AuthId, CONFIG, ErrorCode, Perms, SessionId, acl};
use keepright_server_models::reference::Caller;
use keepright_service::ClientOutput;
use keepright_types::rng::Rng;
use keepright_types::{ServerId, Zxid};
use library::Traffic;
use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};
use watches::Watches;

/// The maximum number of outstanding requests of a normal client.
const WINDOW: u64 = 4;
/// The maximum number of outstanding requests of a greedy client.
const GREEDY_WINDOW: u64 = 2000;
/// The number of requests that a greedy client sends at once.
const GREEDY_BATCH: u64 = 200;
/// The reserved xids of watch events, authentication, `setWatches` and pings.
pub(super) const EVENT: i32 = -1;
const AUTH: i32 = -4;
const SET_WATCHES: i32 = -8;
const PING: i32 = -2;
/// The number of znodes that all clients share.
const SHARED_ZNODES: u64 = 4;
/// A TTL that is long enough for servers to restart before it ends.
pub const LEASE_MS: i64 = 8000;
/// The TTLs that clients use. The last one does not end within a run.
const TTLS_MS: [i64; 3] = [300, LEASE_MS, 1_800_000];

/// A client's next action.
pub enum Step {
    /// Do nothing.
    Idle,
    /// Open a connection and send this connect request.
    Connect(Vec<u8>),
    /// Send these requests.
    Send(Vec<Vec<u8>>),
    /// Close the connection, because the server does not respond.
    Disconnect,
}

/// The znode of the application that takes a lock, and that lock.
pub const LOCKS: &str = "/l";
const LOCK: &str = "/l/lock";

/// The requests that a client generates when it has no planned ones.
#[derive(Clone, Copy, Debug)]
pub enum Workload {
    /// A mix of reads and writes, with changes of ACLs and with the writes of ClickHouse Keeper.
    Anything,
    /// Every operation, including closeSession, persistent watches and ACLs that deny.
    Complete,
    /// Writes of 1,000 bytes.
    Writes,
    /// Writes that grow the data in every way, as from a client with a leak.
    Growth,
    /// Takes and releases a lock below [`LOCKS`], from an address of its own.
    Locks,
    /// Only pings, as from a client that holds a lock.
    Pings,
}

/// An outstanding request.
struct Pending {
    xid: i32,
    request: Request,
    /// The latest zxid that any client had seen when the request was sent.
    floor: Zxid,
    at: Instant,
}

/// The first reply after a session was resumed. A request from an earlier connection must be
/// committed by `zxid`, or never.
struct Resumption {
    session: SessionId,
    first_xid: i32,
    zxid: Zxid,
}

/// A client with one session at a time. Its messages include their length prefix.
pub struct Client {
    /// The number that identifies the client in messages and in its paths.
    pub number: usize,
    /// The id of its current connection.
    pub stream: Option<u64>,
    opened: bool,
    /// The time at which it sent the last request that has a response, or else the handshake.
    confirmed_at: Instant,
    /// The session timeout that the server has granted, as the client's clock measures it.
    granted: Duration,
    /// Whether the connection has been silent for a read timeout.
    has_timed_out: bool,
    session: SessionId,
    password: Bytes,
    /// The session timeout that it requests.
    pub timeout: Duration,
    xid: i32,
    seen: Zxid,
    waiting: VecDeque<Pending>,
    /// The time of the last received message or connection attempt.
    last_contact: Instant,
    /// The time of the last request or ping.
    last_sent: Instant,
    /// The time of the last handshake whose connection ended without a response.
    abandoned_handshake: Option<Instant>,
    watches: Watches,
    /// The zxid and the error of each attempt to take a lock that is not checked yet.
    pub lock_attempts: Vec<(Zxid, Option<ErrorCode>)>,
    /// Whether it has sent closeSession.
    is_closing: bool,
    /// The library that sends its pings. A client without one sends something at each action.
    pub library: Option<Library>,
    /// The real duration of one second on its clock, in seconds.
    pub clock_scale: f64,
    /// Whether it authenticates on each connection.
    pub is_privileged: bool,
    /// A fault of its network, or its own silence, affects the client until this time.
    disturbed_until: Instant,
    /// The requests whose error code promises that they had no effect.
    denied: Vec<(SessionId, i32)>,
    resumptions: Vec<Resumption>,
    /// On a resumed session, the xid of the connection's first request until its reply arrives.
    resumes_with: Option<i32>,
    /// Whether the client is excluded from the run.
    pub is_absent: bool,
    /// The client is paused until this time.
    pub paused_until: Instant,
    /// The client reads nothing until this time.
    pub not_reading_until: Instant,
    /// The client stalls in the middle of a request until this time.
    pub stalled_until: Instant,
    /// The client sends as many reads as it can until this time.
    pub greedy_until: Instant,
    /// The reconfiguration that the administrator client requests next.
    wanted: Option<Reconfiguration>,
    /// Requests to send all at once, regardless of the limit on outstanding requests.
    pub burst: Vec<Request>,
    /// The maximum size of the occasional large value.
    pub max_value_bytes: u64,
    /// Whether the last response acknowledged a reconfiguration.
    pub has_reconfigured: bool,
    /// The number of further times that it sends requests as soon as it has all responses.
    pub follow_ups: u64,
    /// The requests that it generates.
    pub workload: Workload,
}

impl Client {
    /// Creates a client that will request a session with this timeout.
    pub fn new(number: usize, timeout: Duration, now: Instant) -> Self {
        Self {
            number,
            stream: None,
            opened: false,
            confirmed_at: now,
            granted: timeout,
            has_timed_out: false,
            session: SessionId(0),
            password: Bytes::from_static(&[0; 16]),
            timeout,
            xid: 0,
            seen: Zxid::ZERO,
            waiting: VecDeque::new(),
            last_contact: now,
            last_sent: now,
            abandoned_handshake: None,
            watches: Watches::default(),
            is_closing: false,
            library: None,
            clock_scale: 1.0,
            is_privileged: false,
            disturbed_until: now,
            denied: Vec::new(),
            resumptions: Vec::new(),
            resumes_with: None,
            is_absent: false,
            paused_until: now,
            not_reading_until: now,
            stalled_until: now,
            greedy_until: now,
            wanted: None,
            burst: Vec::new(),
            max_value_bytes: 100_000,
            has_reconfigured: false,
            follow_ups: 0,
            workload: Workload::Anything,
            lock_attempts: Vec::new(),
        }
    }

    /// Returns the current session id, or 0 if there is no session.
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// Sets the reconfiguration to request next, unless one is already outstanding.
    pub fn want(&mut self, members: Option<&Reconfiguration>) {
        let mut waiting = self.waiting.iter();
        let asks = waiting.any(|pending| matches!(pending.request, Request::Reconfig(_)));
        self.wanted = members.filter(|_| !asks).cloned();
    }

    /// Chooses the next action.
    pub fn act(&mut self, now: Instant, rng: &mut Rng, oracle: &mut Oracle) -> Step {
        if self.is_absent || now < self.paused_until {
            return Step::Idle;
        }
        if self.stream.is_none() {
            self.last_contact = now;
            self.last_sent = now;
            self.confirmed_at = now;
            self.has_timed_out = false;
            return Step::Connect(self.connect_request());
        }
        let has_timers = self.library.is_some() && !self.is_closing;
        let waits = !self.opened || !has_timers && !self.waiting.is_empty();
        let silent_since = self.last_contact.max(self.not_reading_until);
        if waits && now.saturating_duration_since(silent_since) > self.timeout * 2 / 3 {
            return Step::Disconnect;
        }
        let is_greedy = now < self.greedy_until;
        let window = if is_greedy { GREEDY_WINDOW } else { WINDOW };
        let is_full = self.waiting.len() as u64 >= window;
        // Client libraries send pings also while requests are outstanding.
        let has_sent = |last: &Pending| now - last.at < self.timeout / 16;
        if !self.opened || self.is_closing || is_full && self.waiting.back().is_some_and(has_sent) {
            return Step::Idle;
        }
        let mut requests = if is_full {
            vec![Request::Ping]
        } else if !self.burst.is_empty() {
            std::mem::take(&mut self.burst)
        } else if is_greedy {
            (0..GREEDY_BATCH).map(|_| plain_read(rng)).collect()
        } else {
            (0..=rng.below(WINDOW - 1))
                .map(|_| match self.wanted.take() {
                    Some(members) => Request::Reconfig(members),
                    None if self.follow_ups > 0 && !rng.one_in(4) => plain_read(rng),
                    None => self.next_request(rng),
                })
                .collect()
        };
        requests.retain(|it| !has_timers || *it != Request::Ping);
        if let Some(last) = requests.iter().position(|it| *it == Request::CloseSession) {
            requests.truncate(last + 1);
            self.is_closing = true;
        }
        let encode = |request: Request| self.encode_request(now, oracle, request);
        Step::Send(requests.into_iter().map(encode).collect())
    }

    /// Returns whether the client has all its responses, and sends its next requests at once.
    pub fn take_follow_up(&mut self) -> bool {
        let is_due = self.follow_ups > 0 && self.opened && self.waiting.is_empty();
        self.follow_ups -= u64::from(is_due);
        is_due
    }

    /// Runs the timers of the library. Returns the action, and the time until the next call.
    pub fn poll(&mut self, now: Instant, oracle: &mut Oracle) -> (Step, Duration) {
        // No library sets a timer for less than this.
        let interval = (self.granted / 8).min(Duration::from_secs(1));
        let is_running = self.opened && !self.is_closing && self.paused_until <= now;
        let Some(library) = self.library.filter(|_| is_running) else {
            return (Step::Idle, interval);
        };
        if self.waiting.is_empty() && now - self.last_sent > self.granted * 3 / 4 {
            // Events postpone the pings of some libraries, until any server must end the session.
            self.disturb(now);
        }
        let traffic = Traffic {
            timeout: self.granted,
            last_sent: self.last_sent,
            last_received: self.last_contact,
            awaits_response: !self.waiting.is_empty(),
            awaits_ping: self.waiting.iter().any(|it| it.xid == PING),
        };
        let [deadline, ping] = [library.read_deadline(&traffic), library.next_ping(&traffic)]
            .map(|at| at.map_or(interval, |at| at.saturating_duration_since(now)));
        if deadline.is_zero() {
            (Step::Disconnect, interval)
        } else if ping.is_zero() {
            let message = self.encode_request(now, oracle, Request::Ping);
            (Step::Send(vec![message]), interval.min(deadline))
        } else {
            (Step::Idle, interval.min(deadline).min(ping))
        }
    }

    /// Returns the address from which this client connects.
    pub fn address(&self) -> IpAddr {
        let takes_locks = matches!(self.workload, Workload::Locks);
        Ipv4Addr::new(127, 0, 0, 1 + u8::from(takes_locks)).into()
    }

    fn caller(&self) -> Caller {
        caller(self.session, self.is_privileged)
    }

    /// Returns the longest read timeout of any library that has one.
    pub fn read_timeout(&self) -> Duration {
        self.granted * 2 / 3
    }

    fn connect_request(&self) -> Vec<u8> {
        jute::encode_connect(&ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.seen,
            timeout_ms: self.timeout.as_millis() as i32,
            session: self.session,
            password: self.password.clone(),
            read_only: None,
        })
    }

    fn encode_request(&mut self, now: Instant, oracle: &mut Oracle, request: Request) -> Vec<u8> {
        let xid = match &request {
            Request::SetWatches(_) => SET_WATCHES,
            Request::Ping => PING,
            Request::Auth { .. } => AUTH,
            _ => {
                self.xid += 1;
                self.xid
            }
        };
        let bytes = jute::encode_request(xid, &request);
        oracle.on_request(self.caller(), xid, &request);
        self.last_sent = now;
        self.waiting.push_back(Pending {
            xid,
            request,
            floor: oracle.seen,
            at: now,
        });
        bytes
    }

    fn next_request(&self, rng: &mut Rng) -> Request {
        match self.workload {
            Workload::Complete if rng.one_in(2) => operations::draw(rng),
            Workload::Anything | Workload::Complete if rng.one_in(10) => rare_write(rng),
            Workload::Anything | Workload::Complete => self.random_request(rng),
            Workload::Writes => Request::SetData {
                path: "/".to_owned(),
                data: vec![0; 1000].into(),
                version: -1,
            },
            Workload::Growth => growing_write(rng, self.max_value_bytes),
            Workload::Locks => lock_request(rng),
            Workload::Pings => Request::Ping,
        }
    }

    fn random_request(&self, rng: &mut Rng) -> Request {
        let path = match rng.below(40) {
            0 => {
                return Request::GetData {
                    path: CONFIG.to_owned(),
                    watch: true,
                };
            }
            _ => format!("/k{}", rng.below(SHARED_ZNODES)),
        };
        let length = match rng.below(60) {
            0 => rng.below(self.max_value_bytes),
            _ => rng.below(200),
        };
        let data = vec![rng.next_u64() as u8; length as usize];
        let create = |path: String, data: Vec<u8>, mode| Request::Create {
            path,
            data: data.into(),
            acl: acl::open_unsafe().to_vec(),
            mode,
            with_stat: matches!(mode, CreateMode::Ttl(_) | CreateMode::Container),
        };
        match rng.below(100) {
            0..25 => Request::SetData {
                path,
                data: data.into(),
                version: rng.below(4) as i32 - 1,
            },
            25..40 => create(path, data, CreateMode::Persistent),
            40..48 => Request::Delete { path, version: -1 },
            48..64 => Request::GetData {
                path,
                watch: rng.below(2) == 0,
            },
            64..70 => Request::Exists {
                path,
                watch: rng.below(2) == 0,
            },
            70..74 => Request::GetChildren {
                path: "/".to_owned(),
                watch: rng.below(2) == 0,
                with_stat: false,
            },
            74..82 => create(format!("/e{}", self.number), data, CreateMode::Ephemeral),
            82..86 => create(path + "/s-", Vec::new(), CreateMode::EphemeralSequential),
            86..92 => Request::Multi(vec![
                create(path.clone(), data.clone(), CreateMode::Persistent),
                Request::SetData {
                    path,
                    data: data.into(),
                    version: 0,
                },
            ]),
            92..95 => Request::Sync { path: Some(path) },
            95..97 => {
                let ttl = TTLS_MS[rng.below(3) as usize];
                create(format!("/t{ttl}"), data, CreateMode::Ttl(ttl))
            }
            97..99 => match rng.below(3) {
                0 => create("/c".to_owned(), data, CreateMode::Container),
                1 => create("/c/x".to_owned(), data, CreateMode::Persistent),
                _ => Request::Delete {
                    path: "/c/x".to_owned(),
                    version: -1,
                },
            },
            _ => Request::Ping,
        }
    }

    /// Handles a lost connection. The outcome of the outstanding requests is unknown. A pause of its
    /// server, or a fault of that server's links, may hold them until `delayed_until`.
    pub fn lose_connection(&mut self, delayed_until: Instant) {
        // A request for a new session cannot move any session.
        if self.stream.take().is_some() && !self.opened && self.session != SessionId(0) {
            let arrival = self.last_sent.max(delayed_until);
            self.abandoned_handshake = self.abandoned_handshake.max(Some(arrival));
        }
        self.opened = false;
        self.waiting.clear();
        self.resumes_with = None;
        if self.is_closing {
            self.forget_session();
        }
    }

    /// Abandons the session, so that the next connection opens a new one.
    pub fn forget_session(&mut self) {
        self.session = SessionId(0);
        self.password = Bytes::from_static(&[0; 16]);
        self.watches = Watches::default();
        self.abandoned_handshake = None;
        self.is_closing = false;
    }

    /// Records that the client or its network is faulty until the given time.
    pub fn disturb(&mut self, until: Instant) {
        self.disturbed_until = self.disturbed_until.max(until);
    }

    /// Handles and checks a message from the server. Returns the messages to send in response.
    ///
    /// # Errors
    ///
    /// Fails if the message is wrong, or if it confirms a session that has expired.
    pub fn receive(
        &mut self,
        now: Instant,
        message: &[u8],
        oracle: &mut Oracle,
    ) -> Result<Vec<Vec<u8>>, Violation> {
        self.has_timed_out |= self.opened && now - self.last_contact >= self.read_timeout();
        let messages = self.handle(now, message, oracle);
        let messages = messages.map_err(|what| Promise::Consistency.violation(what))?;
        self.check_session(now, oracle).map(|()| messages)
    }

    /// Records that a server reads a handshake. If the client is connected, it has abandoned that.
    pub fn on_handshake_read(&mut self, now: Instant, session: SessionId) {
        if self.opened && session == self.session {
            self.abandoned_handshake = self.abandoned_handshake.max(Some(now));
        }
    }

    /// Returns whether a server has accepted the client's current connection.
    pub fn is_open(&self) -> bool {
        self.opened
    }

    /// Returns whether the server can read the client's requests. It stops if the responses stay
    /// unread, or if a request is unfinished.
    pub fn is_readable(&self, now: Instant) -> bool {
        now >= (self.not_reading_until.max(self.greedy_until)).max(self.stalled_until)
    }

    /// Returns whether the connection is open, and has worked since the client's last fault.
    pub fn is_responsive(&self) -> bool {
        let faults = [
            self.paused_until,
            self.not_reading_until,
            self.stalled_until,
            self.greedy_until,
            self.disturbed_until,
        ];
        self.opened
            && !self.is_absent
            && !self.is_closing
            && faults.iter().all(|end| *end <= self.confirmed_at)
    }

    /// Checks that the client cannot believe in a lock that it has lost. Call it after each commit.
    ///
    /// # Errors
    ///
    /// Fails if the session has expired, although a client library would report it as connected.
    pub fn check_session(&self, now: Instant, oracle: &Oracle) -> Result<(), Violation> {
        let silence = now - self.last_contact;
        let is_connected =
            self.is_responsive() && !self.has_timed_out && silence < self.read_timeout();
        match oracle.expiry_of(self.session) {
            Some(at) if is_connected => Err(Promise::Sessions.violation(format!(
                "the session of client {} has expired at {at:?}, but the client is still connected; \
                 its last response is {silence:?} old, and its read timeout is {:?}",
                self.number, self.read_timeout()
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the time at which the client sent the last request that has a response.
    pub fn confirmed_at(&self) -> Instant {
        self.confirmed_at
    }

    /// Returns the last time at which a server could read a handshake that the client has given up.
    pub fn abandoned_handshake(&self) -> Option<Instant> {
        self.abandoned_handshake
    }

    /// Returns the time at which the client sent its oldest outstanding request.
    pub fn waiting_since(&self) -> Option<Instant> {
        Some(self.waiting.front()?.at)
    }

    /// Returns whether that request is a reconfiguration.
    pub fn awaits_reconfiguration(&self) -> bool {
        (self.waiting.front()).is_some_and(|it| matches!(it.request, Request::Reconfig(_)))
    }

    /// Checks a responsive client of `server`, which has served in a healthy quorum for `limit`.
    ///
    /// # Errors
    ///
    /// Fails if the event of a change that was committed before that time has not arrived.
    pub fn check_events(
        &self,
        now: Instant,
        limit: Duration,
        server: ServerId,
        oracle: &Oracle,
    ) -> Result<(), Violation> {
        let due = oracle
            .specification()
            .and_then(|it| self.watches.due(self.caller(), it));
        let Some((_, due)) = due.filter(|(_, it)| it.at + limit < oracle.now) else {
            return Ok(());
        };
        Err(Promise::Events.violation(format!(
            "client {} has waited for the event {due} for {:?}, although server {server} is part \
             of a healthy quorum; its last request or ping is {:?} old",
            self.number,
            oracle.now - due.at,
            now - self.last_sent
        )))
    }

    fn handle(
        &mut self,
        now: Instant,
        message: &[u8],
        oracle: &mut Oracle,
    ) -> Result<Vec<Vec<u8>>, String> {
        self.last_contact = now;
        let malformed = |error: jute::DecodeError| {
            format!("client {} cannot decode a message: {error}", self.number)
        };
        if !self.opened {
            let response = jute::decode_connect_response(message).map_err(malformed)?;
            return self.on_connected(now, response, oracle);
        }
        let (xid, zxid, _) = jute::decode_reply_header(message).map_err(malformed)?;
        let caller = self.caller();
        let of_client = |what| format!("client {} {what}", self.number);
        if xid == EVENT {
            let event = jute::decode_event(message).map_err(malformed)?;
            if let Some(specification) = oracle.specification() {
                self.watches
                    .on_event(&event, caller, specification)
                    .map_err(of_client)?;
            }
            oracle.events += 1;
            return Ok(Vec::new());
        }
        let pending = match self.waiting.pop_front() {
            Some(pending) if pending.xid == xid => pending,
            awaited => {
                let awaited = awaited.map(|pending| (pending.xid, pending.request));
                let number = self.number;
                return Err(format!(
                    "client {number} received xid {xid} out of order; it expected {awaited:?}"
                ));
            }
        };
        let reply = jute::decode_reply(message, &pending.request).map_err(malformed)?;
        if let Err(ErrorCode::SessionMoved | ErrorCode::SessionExpired) = reply.result {
            self.denied.push((self.session, xid));
            return Ok(Vec::new());
        }
        if xid == AUTH {
            // This response has no zxid.
            let result = reply.result.map(|_| Vec::new());
            return result.map_err(|error| of_client(format!("cannot authenticate: {error:?}")));
        }
        if zxid < self.seen {
            return Err(format!(
                "client {} has seen zxid {}, but {:?} got the older reply {reply:?}",
                self.number, self.seen, pending.request
            ));
        }
        self.seen = zxid;
        self.confirmed_at = pending.at;
        let checked = oracle.check_reply(self.session, &pending.request, pending.floor, &reply);
        checked.map_err(|error| format!("client {}: {error}", self.number))?;
        if let Some(specification) = oracle.specification() {
            self.watches
                .on_reply(&pending.request, &reply, caller, specification)
                .map_err(of_client)?;
        }
        if self.resumes_with == Some(xid) {
            self.resumes_with = None;
            self.resumptions.push(Resumption {
                session: self.session,
                first_xid: xid,
                zxid,
            });
        }
        if matches!(&pending.request, Request::Create { path, .. } if path == LOCK) {
            self.lock_attempts
                .push((zxid, reply.result.as_ref().err().copied()));
        }
        self.has_reconfigured =
            matches!(pending.request, Request::Reconfig(_)) && reply.result.is_ok();
        Ok(Vec::new())
    }

    fn on_connected(
        &mut self,
        now: Instant,
        response: jute::ConnectResponse,
        oracle: &mut Oracle,
    ) -> Result<Vec<Vec<u8>>, String> {
        if response.timeout_ms == 0 {
            if !oracle.is_over(self.session) {
                let number = self.number;
                let session = self.session;
                return Err(format!(
                    "client {number} was informed that its open session {session} has expired"
                ));
            }
            self.forget_session();
            return Ok(Vec::new());
        }
        self.opened = true;
        let granted = Duration::from_millis(response.timeout_ms.unsigned_abs().into());
        self.granted = granted.mul_f64(self.clock_scale);
        let resumes = self.session != SessionId(0);
        self.session = response.session;
        self.password = response.password;
        self.resumes_with = resumes.then_some(self.xid + 1);
        let authentication = self.is_privileged.then(|| Request::Auth {
            scheme: "digest".to_owned(),
            auth: b"insider:password".to_vec().into(),
        });
        let watches = self.watches.restore(self.seen).map(|all| {
            Request::SetWatches(SetWatches {
                relative_zxid: self.seen,
                ..all
            })
        });
        let requests = authentication.into_iter().chain(watches);
        Ok(requests
            .map(|it| self.encode_request(now, oracle, it))
            .collect())
    }

    /// Checks at the end of a run that no rejected request was committed, and that no request from
    /// an earlier connection was committed after the first reply on a resumed session.
    ///
    /// # Errors
    ///
    /// Fails at the first such request.
    pub fn check_history(&self, oracle: &Oracle) -> Result<(), Violation> {
        self.check_commits(oracle)
            .map_err(|what| Promise::Consistency.violation(what))
    }

    fn check_commits(&self, oracle: &Oracle) -> Result<(), String> {
        for (session, xid) in &self.denied {
            if let Some((_, zxid)) = oracle.requests(*session).find(|(other, _)| other == xid) {
                let number = self.number;
                return Err(format!(
                    "request {xid} of client {number} was rejected, but committed as {zxid}"
                ));
            }
        }
        for Resumption {
            session,
            first_xid,
            zxid,
        } in &self.resumptions
        {
            let mut requests = oracle.requests(*session);
            let late = requests.find(|(xid, at)| xid < first_xid && at > zxid);
            if let Some((xid, at)) = late {
                let number = self.number;
                return Err(format!(
                    "client {number} reconnected and saw zxid {zxid}, but its earlier request {xid} was committed later, as {at}"
                ));
            }
        }
        Ok(())
    }
}

/// Encodes a server's output as it would reach the client. `None` closes the connection.
pub fn encode(output: ClientOutput) -> Option<Vec<u8>> {
    match output {
        ClientOutput::Connected(response) => Some(jute::encode_connect_response(&response)),
        ClientOutput::Reply { reply, .. } => Some(jute::encode_reply(&reply)),
        ClientOutput::LongRead(read) => Some(jute::encode_reply(&read.respond())),
        ClientOutput::Events(events) => Some(Vec::from_iter(events.messages()).concat()),
        ClientOutput::Close => None,
    }
}

/// Returns the request that creates a persistent znode with this many bytes of data.
pub fn persistent_create(path: String, bytes: u64) -> Request {
    Request::Create {
        path,
        data: vec![0; bytes as usize].into(),
        acl: acl::open_unsafe().to_vec(),
        mode: CreateMode::Persistent,
        with_stat: false,
    }
}

/// Returns a read that a server can serve in parallel with its event loop.
fn plain_read(rng: &mut Rng) -> Request {
    Request::GetData {
        path: format!("/k{}", rng.below(SHARED_ZNODES)),
        watch: false,
    }
}

fn lock_request(rng: &mut Rng) -> Request {
    let path = LOCK.to_owned();
    match rng.below(8) {
        // The sibling keeps the list of children, which is as large as the lock.
        0 => Request::Multi(vec![
            persistent_create(LOCKS.to_owned(), 0),
            persistent_create(format!("{LOCKS}/x"), 0),
        ]),
        1..4 => Request::Delete { path, version: -1 },
        _ => Request::Create {
            path,
            data: Vec::new().into(),
            acl: acl::open_unsafe().to_vec(),
            mode: CreateMode::Ephemeral,
            with_stat: false,
        },
    }
}

fn growing_write(rng: &mut Rng, max_bytes: u64) -> Request {
    let path = format!("/r{}", rng.below(SHARED_ZNODES));
    let unique = format!("/r{:x}", rng.next_u64());
    let bytes = rng.below(max_bytes);
    let version = -1;
    match rng.below(8) {
        0 => Request::SetData {
            path,
            data: vec![0; bytes as usize].into(),
            version,
        },
        1 => {
            let who = AuthId::new("digest", "x".repeat(bytes as usize) + "x:y");
            let mut acl = acl::open_unsafe().to_vec();
            acl.push(Acl {
                perms: Perms::READ,
                who,
            });
            Request::SetAcl { path, acl, version }
        }
        2 => Request::Multi(vec![
            Request::Delete { path, version },
            persistent_create(unique, bytes),
        ]),
        3 => Request::Multi(vec![
            persistent_create(unique.clone(), 0),
            persistent_create(unique + "/x", 0),
        ]),
        4 => persistent_create(path, bytes),
        _ => persistent_create(unique, bytes),
    }
}

fn rare_write(rng: &mut Rng) -> Request {
    let path = format!("/k{}", rng.below(SHARED_ZNODES));
    let version = rng.below(3) as i32 - 1;
    let acl = acl::open_unsafe().to_vec();
    Request::KeeperWrite(match rng.below(4) {
        0 => return Request::SetAcl { path, acl, version },
        1 => KeeperWrite::RemoveRecursive { path, limit: 5 },
        2 => KeeperWrite::TryRemove { path, version },
        _ => KeeperWrite::CreateIfNotExists {
            path,
            data: vec![1].into(),
            acl,
            mode: CreateMode::Persistent,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_requests_survive_encoding_and_decoding() {
        let client = Client::new(1, Duration::from_secs(1), Instant::now());
        let mut rng = Rng::new(1);
        let mut writes = 0;
        let mut reads = 0;
        for _ in 0..500 {
            let request = client.random_request(&mut rng);
            // Pings require this xid, and the other requests accept any.
            let xid = PING;
            let bytes = jute::encode_request(xid, &request);
            let read = jute::decode_request(&bytes[4..]);
            assert_eq!(read, Ok((xid, request.clone())));
            if request.class().is_write() {
                writes += 1;
            } else {
                reads += 1;
            }
        }
        assert!(writes > 100 && reads > 100);
    }
}
