//! A client of a simulated ensemble: it speaks ZooKeeper's protocol in bytes, asks for several things at a time, comes back when it has lost
//! its connection, and complains when an answer is not what was promised.
//!
//! Spec: `spec/11-simulation.md`, "Judges"; `spec/5-service.md`, "Sessions". What it must never do: know more than a client can, but for
//! what the chronicle tells it of its answers.

use super::chronicle::Chronicle;
use bytes::Bytes;
use jute::{ConnectRequest, CreateMode, Reconfiguration, Request, SetWatches};
use server::rng::Rng;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};
use types::Zxid;
use znode::{CONFIG, ErrorCode, SessionId, acl};

/// How many requests a client has under way at most.
const WINDOW: u64 = 4;
/// How many one has that is greedy, and for how many it asks at a time.
const GREED: u64 = 2000;
const GULP: u64 = 200;
/// The xids of events, of setWatches, and of the answers to pings.
const EVENT: i32 = -1;
const SET_WATCHES: i32 = -8;
const PING: i32 = -2;
/// How many znodes all clients share.
const SHARED: u64 = 4;
/// How long znodes with a TTL live, in milliseconds: less than anybody waits for in the end, and more than a run takes.
const TTLS_MS: [i64; 2] = [300, 1_800_000];

/// What a client wants to do.
pub enum Step {
    Rest,
    /// To connect, and to begin with this.
    Connect(Vec<u8>),
    Say(Vec<Vec<u8>>),
    /// To close its connection, because nobody answers.
    GiveUp,
}

/// What a client asks for when it has no plan.
#[derive(Clone, Copy, Debug)]
pub enum Habit {
    Anything,
    /// Writes of a kilobyte.
    Writes,
    Pings,
}

/// A request that waits.
struct Asked {
    xid: i32,
    request: Request,
    /// What somebody had seen when it was sent.
    floor: Zxid,
    at: Instant,
}

/// A watch, which fires once.
struct Watch {
    /// The state that its client knows.
    since: Zxid,
    awaits: Awaits,
}

/// What a watch waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaits {
    /// That a znode is set or deleted.
    Change,
    /// That a znode is created which was missing.
    Creation,
    /// That a znode has other children.
    Children,
}

/// When a session was resumed: what the client had asked for before either has its place by then, or never.
struct Resumption {
    session: SessionId,
    first_xid: i32,
    zxid: Zxid,
}

pub struct Client {
    pub number: usize,
    /// Its connection.
    pub stream: Option<u64>,
    opened: bool,
    session: SessionId,
    password: Bytes,
    /// How long it wants its session to last.
    pub timeout: Duration,
    xid: i32,
    seen: Zxid,
    waiting: VecDeque<Asked>,
    /// When it has last heard anything, or has connected.
    heard: Instant,
    /// Its watches. At no path are there two that wait for different things.
    watches: BTreeMap<String, Watch>,
    /// Requests that were said to have had no effect.
    denied: Vec<(SessionId, i32)>,
    resumptions: Vec<Resumption>,
    /// The first request of this connection, until it is answered, if the session is older than that.
    resumes_with: Option<i32>,
    /// How many requests were answered.
    pub answered: u64,
    /// When each was sent, and how long it took.
    pub took: Vec<(Instant, Duration)>,
    /// It takes no part.
    pub is_absent: bool,
    /// It asks for nothing more.
    pub rests: bool,
    /// Until then it does nothing, as if its machine stood still.
    pub stands_still_until: Instant,
    /// Until then it reads nothing.
    pub deaf_until: Instant,
    /// Until then it does not end the request that it has begun to send.
    pub stops_until: Instant,
    /// Until then it asks for all that it can.
    pub greedy_until: Instant,
    pub expirations: u64,
    /// The members that it is to ask for: it is an administrator.
    wanted: Option<Reconfiguration>,
    /// What it asks for before it invents anything.
    pub plan: VecDeque<Request>,
    pub habit: Habit,
    /// The only server that it knows, if it does not know all.
    pub server: Option<u8>,
    /// From where it wants to be told of changes when it comes back, if not from what it has seen.
    pub counts_from: Option<Zxid>,
}

impl Client {
    pub fn new(number: usize, timeout: Duration, now: Instant) -> Self {
        Self {
            number,
            stream: None,
            opened: false,
            session: SessionId(0),
            password: Bytes::from_static(&[0; 16]),
            timeout,
            xid: 0,
            seen: Zxid::ZERO,
            waiting: VecDeque::new(),
            heard: now,
            watches: BTreeMap::new(),
            denied: Vec::new(),
            resumptions: Vec::new(),
            resumes_with: None,
            answered: 0,
            took: Vec::new(),
            is_absent: false,
            rests: false,
            stands_still_until: now,
            deaf_until: now,
            stops_until: now,
            greedy_until: now,
            expirations: 0,
            wanted: None,
            plan: VecDeque::new(),
            habit: Habit::Anything,
            server: None,
            counts_from: None,
        }
    }

    /// Its session, or the last that it had; 0 if it had none.
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// How many watches it has set that have not fired.
    pub fn watch_count(&self) -> usize {
        self.watches.len()
    }

    /// Tells an administrator for which members to ask, unless that is being asked already.
    pub fn want(&mut self, members: Option<&Reconfiguration>) {
        let mut waiting = self.waiting.iter();
        let asks = waiting.any(|asked| matches!(asked.request, Request::Reconfig(_)));
        self.wanted = members.filter(|_| !asks).cloned();
    }

    /// What it does next. `floor` is what anybody has seen.
    pub fn act(&mut self, now: Instant, rng: &mut Rng, floor: Zxid) -> Step {
        if self.is_absent || now < self.stands_still_until {
            return Step::Rest;
        }
        if self.stream.is_none() {
            self.heard = now;
            return Step::Connect(self.greeting());
        }
        let waits = !self.opened || !self.waiting.is_empty();
        let silent_since = self.heard.max(self.deaf_until);
        if waits && now.saturating_duration_since(silent_since) > self.timeout * 2 / 3 {
            return Step::GiveUp;
        }
        let is_greedy = now < self.greedy_until;
        let window = if is_greedy { GREED } else { WINDOW };
        if !self.opened || self.waiting.len() as u64 >= window {
            return Step::Rest;
        }
        let requests = match self.rests {
            true => vec![Request::Ping],
            false if is_greedy => (0..GULP)
                .map(|_| Request::GetData {
                    path: format!("/k{}", rng.below(SHARED)),
                    watch: false,
                })
                .collect(),
            false => (0..=rng.below(WINDOW - 1))
                .map(|_| match self.wanted.take() {
                    Some(members) => Request::Reconfig(members),
                    None => match self.plan.pop_front() {
                        Some(request) => request,
                        None => self.by_habit(rng),
                    },
                })
                .collect(),
        };
        let say = |request: Request| self.ask(now, floor, request);
        Step::Say(requests.into_iter().map(say).collect())
    }

    fn greeting(&self) -> Vec<u8> {
        jute::encode_connect(&ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.seen,
            timeout_ms: self.timeout.as_millis() as i32,
            session: self.session,
            password: self.password.clone(),
            read_only: None,
        })
    }

    fn ask(&mut self, now: Instant, floor: Zxid, request: Request) -> Vec<u8> {
        let xid = match &request {
            Request::SetWatches(_) => SET_WATCHES,
            Request::Ping => PING,
            _ => {
                self.xid += 1;
                self.xid
            }
        };
        let bytes = jute::encode_request(xid, &request);
        self.waiting.push_back(Asked {
            xid,
            request,
            floor,
            at: now,
        });
        bytes
    }

    fn by_habit(&self, rng: &mut Rng) -> Request {
        match self.habit {
            Habit::Anything => self.invent(rng),
            Habit::Writes => Request::SetData {
                path: "/".to_owned(),
                data: vec![0; 1000].into(),
                version: -1,
            },
            Habit::Pings => Request::Ping,
        }
    }

    fn invent(&self, rng: &mut Rng) -> Request {
        let path = match rng.below(40) {
            0 => {
                return Request::GetData {
                    path: CONFIG.to_owned(),
                    watch: true,
                };
            }
            _ => format!("/k{}", rng.below(SHARED)),
        };
        let length = match rng.below(60) {
            0 => rng.below(100_000),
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
                let ttl = TTLS_MS[rng.below(2) as usize];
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

    /// It does nothing wrong any more.
    pub fn behave(&mut self, now: Instant) {
        self.stands_still_until = now;
        self.deaf_until = now;
        self.stops_until = now;
        self.greedy_until = now;
    }

    /// Its connection is gone: what it waits for has happened, or will, or will not.
    pub fn lose_connection(&mut self) {
        self.stream = None;
        self.opened = false;
        self.waiting.clear();
        self.resumes_with = None;
    }

    /// Reads a message of its server. The answer is what it says at once to that.
    pub fn hear(
        &mut self,
        now: Instant,
        message: &[u8],
        chronicle: &mut Chronicle,
    ) -> Result<Vec<Vec<u8>>, String> {
        self.heard = now;
        let garbled =
            |error: jute::DecodeError| format!("client {} cannot read: {error}", self.number);
        if !self.opened {
            let response = jute::decode_connect_response(message).map_err(garbled)?;
            return self.on_connected(now, response, chronicle);
        }
        let (xid, zxid, _) = jute::decode_reply_header(message).map_err(garbled)?;
        if xid == EVENT {
            let event = jute::decode_event(message).map_err(garbled)?;
            self.on_event(&event.path, chronicle)?;
            return Ok(Vec::new());
        }
        let asked = match self.waiting.pop_front() {
            Some(asked) if asked.xid == xid => asked,
            awaited => {
                let awaited = awaited.map(|asked| (asked.xid, asked.request));
                let number = self.number;
                return Err(format!(
                    "client {number} hears {xid} out of turn: it waits for {awaited:?}"
                ));
            }
        };
        let reply = jute::decode_reply(message, &asked.request).map_err(garbled)?;
        if let Err(ErrorCode::SessionMoved | ErrorCode::SessionExpired) = reply.result {
            self.denied.push((self.session, xid));
            return Ok(Vec::new());
        }
        if zxid < self.seen {
            return Err(format!(
                "client {} has seen the state at {}, and {:?} is answered {reply:?}",
                self.number, self.seen, asked.request
            ));
        }
        self.seen = zxid;
        if matches!(asked.request, Request::SetWatches(_)) {
            self.forgive(zxid, chronicle);
        }
        self.check_watches(zxid, chronicle)?;
        let judged = chronicle.judge(self.session, &asked.request, asked.floor, &reply);
        judged.map_err(|error| format!("client {}: {error}", self.number))?;
        if self.resumes_with == Some(xid) {
            self.resumes_with = None;
            self.resumptions.push(Resumption {
                session: self.session,
                first_xid: xid,
                zxid,
            });
        }
        let awaits = match (&asked.request, &reply.result) {
            (Request::GetData { watch: true, .. }, Ok(_)) => Some(Awaits::Change),
            (Request::Exists { watch: true, .. }, Ok(_)) => Some(Awaits::Change),
            (Request::Exists { watch: true, .. }, Err(_)) => Some(Awaits::Creation),
            (Request::GetChildren { watch: true, .. }, Ok(_)) => Some(Awaits::Children),
            _ => None,
        };
        if let Request::GetData { path, .. }
        | Request::Exists { path, .. }
        | Request::GetChildren { path, .. } = asked.request
            && let Some(awaits) = awaits
        {
            let since = zxid;
            self.watches.insert(path, Watch { since, awaits });
        }
        self.answered += 1;
        self.took.push((asked.at, now - asked.at));
        Ok(Vec::new())
    }

    fn on_connected(
        &mut self,
        now: Instant,
        response: jute::ConnectResponse,
        chronicle: &Chronicle,
    ) -> Result<Vec<Vec<u8>>, String> {
        if response.timeout_ms == 0 {
            if !chronicle.is_over(self.session) {
                let (number, session) = (self.number, self.session);
                return Err(format!(
                    "client {number} hears that its session {session} is over; it is not"
                ));
            }
            self.session = SessionId(0);
            self.password = Bytes::from_static(&[0; 16]);
            self.watches.clear();
            self.expirations += 1;
            return Ok(Vec::new());
        }
        self.opened = true;
        let resumes = self.session != SessionId(0);
        self.session = response.session;
        self.password = response.password;
        self.resumes_with = resumes.then_some(self.xid + 1);
        if self.watches.is_empty() {
            return Ok(Vec::new());
        }
        let all = |wanted: Awaits| {
            let watches = self.watches.iter();
            let watches = watches.filter(|(_, watch)| watch.awaits == wanted);
            watches.map(|(path, _)| path.clone()).collect()
        };
        let again = Request::SetWatches(SetWatches {
            relative_zxid: self.counts_from.unwrap_or(self.seen),
            data: all(Awaits::Change),
            exists: all(Awaits::Creation),
            children: all(Awaits::Children),
            persistent: Vec::new(),
            recursive: Vec::new(),
        });
        Ok(vec![self.ask(now, chronicle.seen, again)])
    }

    fn on_event(&mut self, path: &str, chronicle: &Chronicle) -> Result<(), String> {
        let is_true = self.watches.remove(path).is_some_and(|watch| {
            chronicle.has_changed(path, watch.awaits, watch.since, chronicle.last())
        });
        match is_true {
            true => Ok(()),
            false => Err(format!(
                "client {} is told that {path} has changed, and it has not, or nobody watched it",
                self.number
            )),
        }
    }

    /// The watches are set again. Who waits for a znode is not told that it has come and gone meanwhile: there is none, as before.
    fn forgive(&mut self, zxid: Zxid, chronicle: &Chronicle) {
        let tree = chronicle.tree(zxid);
        for (path, watch) in &mut self.watches {
            let is_missing = tree.is_some_and(|tree| !tree.contains(path));
            if watch.awaits == Awaits::Creation && is_missing {
                watch.since = zxid;
            }
        }
    }

    /// Whoever sees a state has been told before of all that led to it.
    fn check_watches(&self, zxid: Zxid, chronicle: &Chronicle) -> Result<(), String> {
        let mut watches = self.watches.iter();
        let missed = watches
            .find(|(path, watch)| chronicle.has_changed(path, watch.awaits, watch.since, zxid));
        missed.map_or(Ok(()), |(path, Watch { since, awaits })| {
            Err(format!(
                "client {} watches {path} since {since} ({awaits:?}), and sees the state at {zxid} without a word of that",
                self.number
            ))
        })
    }

    /// At the end: what was denied has not happened, and nothing of an earlier connection has happened after the client was shown what there
    /// was.
    pub fn check_past(&self, chronicle: &Chronicle) -> Result<(), String> {
        for (session, xid) in &self.denied {
            if let Some((_, zxid)) = chronicle.requests(*session).find(|(other, _)| other == xid) {
                let number = self.number;
                return Err(format!(
                    "client {number} was told that request {xid} had no effect; it is {zxid}"
                ));
            }
        }
        for Resumption {
            session,
            first_xid,
            zxid,
        } in &self.resumptions
        {
            let mut requests = chronicle.requests(*session);
            let late = requests.find(|(xid, at)| xid < first_xid && at > zxid);
            if let Some((xid, at)) = late {
                let number = self.number;
                return Err(format!(
                    "client {number} has come back and seen the state at {zxid}; its request {xid} of before happened later, at {at}"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::chronicle::is_write;
    use super::*;

    #[test]
    fn what_a_client_invents_can_be_encoded_and_read() {
        let client = Client::new(1, Duration::from_secs(1), Instant::now());
        let mut rng = Rng::new(1);
        let (mut writes, mut reads) = (0, 0);
        for _ in 0..500 {
            let request = client.invent(&mut rng);
            // The number that every ping has will do for the others.
            let xid = PING;
            let bytes = jute::encode_request(xid, &request);
            let read = jute::decode_request(&bytes[4..]);
            assert_eq!(read, Ok((xid, request.clone())));
            match is_write(&request) {
                true => writes += 1,
                false => reads += 1,
            }
        }
        assert!(writes > 100 && reads > 100);
    }
}
