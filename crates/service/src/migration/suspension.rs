//! Limits the time for which a ZooKeeper server can keep a quorum of keepright servers from
//! serving.
//!
//! The keepright servers prefer a ZooKeeper leader, but only an attempt shows whether it can lead.
//! If the attempt fails, they *suspend* that server: they ignore it, and elect one of themselves.
//! Each further attempt interrupts the service, so each suspension is twice as long as the previous
//! one. None of these times depends on initLimit or tickTime.
//!
//! Spec: `spec/server/migration.md`.

use crate::migration::{Host, Output, Problem};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_zab::Payload;

/// The number of polls for which the quorum port of a server that has won may be unreachable.
const MAX_UNREACHABLE_POLLS: u32 = 4;
/// The limit on a first attempt with a small tree, in polls.
const ATTEMPT_POLLS: u32 = 8;
/// The increase of that limit after each failure, which lets a slow server succeed.
const POLLS_PER_FAILURE: u32 = 2;
/// The size of the tree that adds one poll to the limit. A ZooKeeper leader writes a snapshot
/// before it responds to its learners.
const TREE_BYTES_PER_POLL: u64 = 10 << 20;
/// The number of polls after which the suspensions end if the keepright servers have no leader
/// either.
const MAX_LEADERLESS_POLLS: u32 = 4;
/// The length of the first suspension, in polls.
const FIRST_POLLS: u32 = 20;
/// The number of failures after which the times stop growing.
const MAX_FAILURES: u32 = 6;

/// The attempts of the ZooKeeper servers to lead.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Suspensions {
    servers: VecMap<ServerId, Record>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Record {
    /// The number of polls without service, in the current attempt or suspension.
    waited: u32,
    /// The number of those polls at which the server led, but could not be reached.
    unreachable: u32,
    /// The number of polls until the suspension ends.
    remaining: u32,
    failures: u32,
    /// Whether the election of a keepright server would count as a failure of this attempt.
    is_expected: bool,
}

impl Suspensions {
    pub(crate) fn suspended(&self) -> ServerSet {
        let suspended = self.servers.iter().filter(|(_, it)| it.remaining > 0);
        suspended.map(|(id, _)| *id).collect()
    }

    /// Forgets the failures of a server that leads or no longer runs ZooKeeper.
    pub(crate) fn forget(&mut self, id: ServerId) {
        self.servers.remove(&id);
    }

    /// Ends the suspensions, but remembers the failures.
    pub(crate) fn end_all(&mut self) {
        self.servers.values_mut().for_each(|it| it.remaining = 0);
    }

    /// Records that this leader resigns, so that one of `successors` can lead.
    pub(crate) fn on_handover(&mut self, successors: &ServerSet) {
        for id in successors.iter() {
            self.servers.entry(id).or_default().is_expected = true;
        }
    }

    /// Ends all attempts, because this server serves. `leader` is its ZooKeeper leader.
    pub(crate) fn on_serving<P: Payload>(
        &mut self,
        host: &mut impl Host<P>,
        leader: Option<ServerId>,
    ) {
        self.servers.retain(|id, _| Some(*id) != leader);
        for (id, record) in self.servers.iter_mut() {
            if record.is_expected && leader.is_none() {
                record.suspend(host, *id);
            }
            record.end_attempt();
        }
    }

    /// Counts a poll. This server waits for one of `awaited` to lead, and cannot connect to the
    /// leader `unreachable`.
    pub(crate) fn on_poll<P: Payload>(
        &mut self,
        host: &mut impl Host<P>,
        awaited: &ServerSet,
        unreachable: Option<ServerId>,
    ) {
        let is_looking = host.state().leader(host.id()).is_none();
        for record in self.servers.values_mut().filter(|it| it.remaining > 0) {
            record.remaining -= 1;
            record.waited += u32::from(is_looking);
            // The fault may be this server's own, and the others may follow that leader.
            if record.waited >= MAX_LEADERLESS_POLLS {
                record.remaining = 0;
                record.end_attempt();
            }
        }
        let for_tree = u16::try_from(host.tree_bytes() / TREE_BYTES_PER_POLL).unwrap_or(u16::MAX);
        for id in awaited.iter() {
            let record = self.servers.entry(id).or_default();
            record.waited += 1;
            record.unreachable += u32::from(unreachable == Some(id));
            // Another server may reach its limit first. The suspension must grow on this one too.
            record.is_expected |=
                record.waited > ATTEMPT_POLLS / 2 || record.unreachable > MAX_UNREACHABLE_POLLS / 2;
            let limit = ATTEMPT_POLLS + POLLS_PER_FAILURE * record.failures + u32::from(for_tree);
            if record.waited >= limit || record.unreachable >= MAX_UNREACHABLE_POLLS {
                record.suspend(host, id);
            }
        }
    }

    pub(crate) fn suspend<P: Payload>(&mut self, host: &mut impl Host<P>, id: ServerId) {
        self.servers.entry(id).or_default().suspend(host, id);
    }
}

impl Record {
    fn suspend<P: Payload>(&mut self, host: &mut impl Host<P>, id: ServerId) {
        self.end_attempt();
        self.remaining = FIRST_POLLS << self.failures;
        self.failures = MAX_FAILURES.min(self.failures + 1);
        host.emit(Output::Warn(Problem::Suspended(id, self.remaining)));
    }

    fn end_attempt(&mut self) {
        self.waited = 0;
        self.unreachable = 0;
        self.is_expected = false;
    }
}
