//! A ghost log of requests and their results, and its linearizability check.
//!
//! The log holds the writes, each sync that a getData follows, session expirations, and deletions
//! of unused znodes. Other reads need not be linearizable. No server or client reads this log.
//!
//! Spec: `spec/invariants.toml`.

use super::scenario::Scenario;
use super::script::{Access, Op};
use crate::reference::{Caller, ReferenceTree};
use keepright_data::jute;
use keepright_data::jute::{MultiResult, Response};
use keepright_data::znode::{ErrorCode, Lifetime, SessionId};
use stateright::semantics::{ConsistencyTester, LinearizabilityTester, SequentialSpec};

/// The number of slots per client. The last slot is for the expiry of its session. The one before
/// it is for the leader's deletion of the container or TTL znode with the same index as the client.
pub const SLOTS: u8 = 8;

/// The requests so far, with their results.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RequestLog {
    /// The requests by slot. `None` means that a request was not sent, is of a kind that is not
    /// logged, or is known to have had no effect.
    requests: Vec<Option<Request>>,
    /// The id of each invariant that a step has violated, with a description of that step.
    pub violations: Vec<(&'static str, String)>,
}

/// A request that was sent.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Request {
    /// The slots of the requests that completed before this one was sent, as a bit set.
    pub after: u32,
    /// The result. It is `None` while the request is in flight, and stays so if the connection is
    /// lost.
    pub ret: Option<Ret>,
}

/// The result of an operation, without the zxids that depend on its position in the log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ret {
    Done,
    Path(String),
    Version(i32),
    Data(u8, i32),
    Multi(Vec<Self>),
    Error(ErrorCode),
}

/// An operation that takes effect atomically.
#[derive(Clone, Debug)]
pub enum Event {
    /// A client's write.
    Write(Caller, jute::Request),
    /// A sync and the read that follows it.
    SyncedRead(Caller, jute::Request),
    /// A session expires.
    Expired(SessionId),
    /// The leader deletes an unused znode.
    Unused(&'static str),
}

/// Returns the slot of a client's request.
pub fn slot(client: usize, number: u8) -> usize {
    client * usize::from(SLOTS) + usize::from(number)
}

/// Converts a slot to the index of a client and of its request.
pub fn of_slot(slot: usize) -> (usize, usize) {
    (slot / usize::from(SLOTS), slot % usize::from(SLOTS))
}

/// Returns the slot for the expiry of a client's session.
pub fn expiry(client: usize) -> usize {
    slot(client, SLOTS - 1)
}

/// Returns the slot for the deletion of a container or TTL znode.
pub fn deletion(index: usize) -> usize {
    slot(index, SLOTS - 2)
}

impl RequestLog {
    pub fn new(clients: usize) -> Self {
        Self {
            requests: vec![None; slot(clients, 0)],
            violations: Vec::new(),
        }
    }

    /// Describes the step that has violated `invariant`, if there is one.
    pub fn violation(&self, invariant: &str) -> Option<&String> {
        let found = self.violations.iter().find(|(id, _)| *id == invariant);
        found.map(|(_, how)| how)
    }

    fn completed(&self) -> impl Iterator<Item = (usize, &Request)> {
        self.sent_requests().filter(|(_, sent)| sent.ret.is_some())
    }

    /// Records that a request was sent.
    pub fn sent(&mut self, slot: usize) {
        let after = self.completed().fold(0, |mask, (slot, _)| mask | 1 << slot);
        self.requests[slot].get_or_insert(Request { after, ret: None });
    }

    /// Records the result of a request.
    pub fn returned(&mut self, slot: usize, ret: Ret) {
        if let Some(request) = &mut self.requests[slot] {
            request.ret = Some(ret);
        }
    }

    /// Removes a request that was reported to have had no effect.
    pub fn denied(&mut self, slot: usize) {
        self.requests[slot] = None;
    }

    /// Returns whether two completed requests of different clients were concurrent.
    pub fn overlap(&self) -> bool {
        self.completed().any(|(one, first)| {
            self.completed().any(|(two, second)| {
                of_slot(one).0 != of_slot(two).0
                    && first.after & 1 << two == 0
                    && second.after & 1 << one == 0
            })
        })
    }

    /// Returns the requests that may have had an effect, with their slots.
    pub fn sent_requests(&self) -> impl Iterator<Item = (usize, &Request)> {
        let slots = self.requests.iter().enumerate();
        slots.filter_map(|(slot, request)| Some((slot, request.as_ref()?)))
    }

    /// Returns whether some order of the requests explains every result and respects real-time
    /// order.
    ///
    /// The tester treats each request as a separate thread, because a client can have several in
    /// flight and may never learn some results. The `after` sets only grow over time, so their
    /// sizes give the order in which the requests were sent.
    pub fn is_linearizable(&self, scenario: &Scenario) -> bool {
        if self.completed().next().is_none() {
            return true;
        }
        let mut sent: Vec<(usize, &Request)> = self.sent_requests().collect();
        sent.sort_by_key(|(slot, request)| (request.after.count_ones(), *slot));
        let expiring = scenario.expiring.iter().map(|(path, _)| *path);
        let mut tree = ReferenceTree::default();
        let data = vec![0].into();
        let acl = Access::Public.acl();
        for path in scenario.znodes.iter().copied().chain(expiring) {
            tree.insert(
                path,
                &data,
                &acl,
                Lifetime::Persistent,
                SessionId::default(),
            );
        }
        tree.changes.clear();
        let mut tester = LinearizabilityTester::new(Sequential(tree));
        let mut returned = 0;
        let mut complete = |tester: &mut LinearizabilityTester<_, _>, slots: u32| {
            for (slot, request) in &sent {
                if let Some(ret) = &request.ret
                    && slots & !returned & 1 << slot != 0
                {
                    returned |= 1 << slot;
                    let recorded = tester.on_return(*slot, Ret::clone(ret));
                    assert!(
                        recorded.is_ok(),
                        "a request returns once, after it was sent"
                    );
                }
            }
        };
        for (slot, request) in &sent {
            complete(&mut tester, request.after);
            let recorded = tester.on_invoke(*slot, step(scenario, *slot));
            assert!(recorded.is_ok(), "a request is sent once");
        }
        complete(&mut tester, u32::MAX);
        tester.is_consistent()
    }
}

/// Converts the request in a slot to an operation of the sequential specification.
fn step(scenario: &Scenario, slot: usize) -> Event {
    let (client, number) = of_slot(slot);
    if slot == deletion(client) {
        let (path, _) = scenario.expiring[client];
        return Event::Unused(path);
    }
    let ops = scenario.clients[client].ops;
    let session = SessionId(client as i64 + 1);
    let caller = || scenario.caller(client, number as u8, session);
    match (ops.get(number), ops.get(number + 1)) {
        (None, _) => Event::Expired(session),
        (Some(Op::Sync(_)), Some(get @ Op::Get(..))) => Event::SyncedRead(caller(), get.request(0)),
        (Some(op), _) => Event::Write(caller(), op.request(data(client, number as u8))),
    }
}

/// Adapts the sequential specification to stateright's linearizability tester.
#[derive(Clone)]
struct Sequential(ReferenceTree);

impl SequentialSpec for Sequential {
    type Op = Event;
    type Ret = Ret;

    fn invoke(&mut self, event: &Event) -> Ret {
        let mut result = Ok(Response::Empty);
        match event {
            Event::Write(caller, request) => result = self.0.write(*caller, request),
            Event::SyncedRead(caller, request) => {
                result = self.0.read(*caller, request, &mut [].into())
            }
            Event::Expired(session) => self.0.close(*session),
            // The invariant `unused_deleted` checks whether the znode was unused.
            Event::Unused(path) => self.0.remove(path),
        }
        self.0.changes.clear();
        Ret::of(&result)
    }
}

impl Ret {
    /// Converts a response to a result.
    pub fn of(result: &Result<Response, ErrorCode>) -> Self {
        match result {
            Ok(Response::Path(path) | Response::PathAndStat(path, _)) => Self::Path(path.clone()),
            Ok(Response::Stat(stat)) => Self::Version(stat.version),
            Ok(Response::Data(data, stat)) => {
                Self::Data(data.first().copied().unwrap_or_default(), stat.version)
            }
            Ok(Response::Multi(results)) => Self::Multi(results.iter().map(part).collect()),
            Ok(_) => Self::Done,
            Err(error) => Self::Error(*error),
        }
    }
}

fn part(result: &MultiResult) -> Ret {
    match result {
        MultiResult::Create(path)
        | MultiResult::Create2(path, _)
        | MultiResult::CreateIfNotExists(path) => Ret::Path(path.clone()),
        MultiResult::SetData(stat) => Ret::Version(stat.version),
        MultiResult::Error(Some(error)) | MultiResult::Failed(_, error) => Ret::Error(*error),
        _ => Ret::Done,
    }
}

/// Returns the data that a request writes, which is unique to that request.
pub fn data(client: usize, number: u8) -> u8 {
    (slot(client, number) + 1) as u8
}
