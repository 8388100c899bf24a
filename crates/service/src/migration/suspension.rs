//! Limits the time for which a ZooKeeper server can keep a quorum of keepright servers from
//! serving.
//!
//! The keepright servers prefer a ZooKeeper leader, but only an attempt shows whether it can lead.
//! If the attempt fails, they *suspend* that server: they ignore it, and elect one of themselves.
//! Each further attempt interrupts the service, so each suspension is twice as long as the previous
//! one.
//!
//! Spec: `spec/server/migration.md`.

use crate::migration::{Host, Output, Problem, polls_in};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_zab::Payload;

/// The number of polls for which the quorum port of a server that has won may be unreachable.
const MAX_UNREACHABLE_POLLS: u32 = 4;
/// The lowest limit on a whole attempt, in polls. The usual limit is initLimit.
const MIN_ATTEMPT_POLLS: u32 = 8;
/// The number of polls after which the suspensions end if the keepright servers have no leader
/// either.
const MAX_LEADERLESS_POLLS: u32 = 4;
/// The length of the first suspension, in polls.
const FIRST_POLLS: u32 = 20;
/// The number of times that this length doubles.
const MAX_DOUBLINGS: u32 = 4;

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
    doublings: u32,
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

    /// Counts a poll. This server waits for one of `awaited` to lead, and cannot connect to the
    /// leader `unreachable`.
    pub(crate) fn on_poll<P: Payload>(
        &mut self,
        host: &mut impl Host<P>,
        awaited: &ServerSet,
        unreachable: Option<ServerId>,
    ) {
        let is_looking = host.state().leader(host.id()).is_none();
        for record in self.servers.values_mut() {
            if host.state().serving() {
                record.waited = 0;
                record.unreachable = 0;
            }
            if record.remaining > 0 {
                record.remaining -= 1;
                record.waited += u32::from(is_looking);
                // The fault may be this server's own, and the others may follow that leader.
                if record.waited >= MAX_LEADERLESS_POLLS {
                    *record = Record::default();
                }
            }
        }
        let limit = polls_in(host.zab().config.establish_timeout).max(MIN_ATTEMPT_POLLS);
        for id in awaited.iter() {
            let record = self.servers.entry(id).or_default();
            record.waited += 1;
            record.unreachable += u32::from(unreachable == Some(id));
            if is_looking && (record.waited >= limit || record.unreachable >= MAX_UNREACHABLE_POLLS)
            {
                self.suspend(host, id);
            }
        }
    }

    pub(crate) fn suspend<P: Payload>(&mut self, host: &mut impl Host<P>, id: ServerId) {
        let record = self.servers.entry(id).or_default();
        *record = Record {
            remaining: FIRST_POLLS << record.doublings,
            doublings: MAX_DOUBLINGS.min(record.doublings + 1),
            ..Record::default()
        };
        host.emit(Output::Warn(Problem::Suspended(id, record.remaining)));
    }
}
