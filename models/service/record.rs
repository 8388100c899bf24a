//! A ghost log of requests and their results, and its linearizability check.
//!
//! The log holds the writes, each sync that a getData follows, session expirations, and deletions
//! of unused znodes. Other reads need not be linearizable. No server or client reads this log.
//!
//! Spec: `spec/invariants.toml`.

use super::reference::{Event, ReferenceTree, Ret};
use super::script::{Op, Scenario};
use stateright::semantics::{ConsistencyTester, LinearizabilityTester};

/// The number of slots per client. The last slot is for the expiry of its session. The one before
/// it is for the leader's deletion of the container or TTL znode with the same index as the client.
pub const SLOTS: u8 = 8;

/// The requests so far, with their results.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RequestLog {
    /// The requests by slot. `None` means that a request was not sent, is of a kind that is not
    /// logged, or is known to have had no effect.
    requests: Vec<Option<Request>>,
    /// The invariants that a received message has violated, as a bit set indexed like the list of
    /// invariants.
    pub broken: u32,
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
            broken: 0,
        }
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
        let mut sent: Vec<(usize, &Request)> = self.sent_requests().collect();
        sent.sort_by_key(|(slot, request)| (request.after.count_ones(), *slot));
        let expiring = scenario.expiring.iter().map(|(path, _)| *path);
        let znodes: Vec<&str> = scenario.znodes.iter().copied().chain(expiring).collect();
        let clients = (0..).zip(scenario.clients);
        let privileged = clients.filter(|(_, script)| script.is_privileged);
        let privileged = privileged.map(|(client, _)| client).collect();
        let mut tester = LinearizabilityTester::new(ReferenceTree::new(&znodes, privileged));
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
        return Event::Unused { path };
    }
    let ops = scenario.clients[client].ops;
    let (client, data) = (client as u8, data(client, number as u8));
    match (ops.get(number), ops.get(number + 1)) {
        (None, _) => Event::Expired { client },
        (Some(Op::Sync(_)), Some(Op::Get(path, _))) => Event::SyncedGet { client, path },
        (Some(&op), _) => Event::Request { client, op, data },
    }
}

/// Returns the data that a request writes, which is unique to that request.
pub fn data(client: usize, number: u8) -> u8 {
    (slot(client, number) + 1) as u8
}
