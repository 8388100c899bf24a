//! The invariants of the mixed model. They are those of Zab, stated for servers of both kinds.
//!
//! Spec: `spec/invariants.toml`.

use crate::keepright::{Zxids, transactions};
use crate::world::{Server, World, is_start};
use crate::zookeeper::{Disk, Learner, Role};
use explore::checked::{InvariantIds, ids};
use migration::Packet;
use types::small::VecMap;
use types::{Epoch, ServerId, Zxid};

/// All invariants, each with its witness.
pub const ALL: [InvariantIds; 5] = [
    ids("mixed_one_leader_per_epoch", "both_kinds_lead"),
    ids("mixed_committed_survives", "commit_crosses_protocols"),
    ids("mixed_durable_before_sent", "proposal_of_zookeeper_acked"),
    ids("mixed_snapshot_is_exact", "snapshot_of_zookeeper_saved"),
    ids("mixed_learner_keeps_up", "keepright_serves_under_zookeeper"),
];

/// The facts about the past that the invariants need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Ghost {
    /// The server that has completed discovery in each epoch, and whether it ran keepright.
    leaders: VecMap<Epoch, (ServerId, bool)>,
    /// The longest sequence of transactions that a server has served to clients.
    pub committed: Vec<Zxid>,
    /// The first violation of each of the first three invariants.
    violations: [Option<String>; 3],
}

impl Ghost {
    /// Checks a packet that a keepright server with this disk sends to ZooKeeper.
    pub fn on_send(&mut self, id: ServerId, disk: &Disk, packet: &Packet<Zxids>) {
        let is_true = match *packet {
            Packet::AckEpoch {
                current_epoch: Some(epoch),
                last_zxid,
            } => disk.accepted > epoch && (epoch, last_zxid) == (disk.current, disk.last()),
            Packet::Ack(zxid) => {
                let is_logged = is_start(zxid) || disk.log.contains(&zxid);
                is_logged && [disk.accepted, disk.current] == [zxid.epoch(); 2]
            }
            _ => true,
        };
        if !is_true {
            let problem = format!("server {id} sends {packet:?}, but its disk has {disk}");
            self.violations[2].get_or_insert(problem);
        }
    }
}

impl Server {
    /// Returns the epoch whose discovery this server has completed as the leader.
    fn leads(&self) -> Option<Epoch> {
        match self {
            Self::ZooKeeper(state) => match &state.role {
                Role::Leading(leader) => leader.epoch.filter(|_| leader.has_promises),
                _ => None,
            },
            Self::Keepright(it) => Some(it.zab.broadcast()?.epoch),
            Self::Down(_) => None,
        }
    }

    /// Returns the transactions that this server's clients can see, if it serves any.
    pub(crate) fn served(&self) -> Option<Vec<Zxid>> {
        let (mut log, committed) = match self {
            Self::ZooKeeper(state) => match &state.role {
                Role::Leading(it) if it.is_established => {
                    return Some(it.log[..it.committed].to_vec());
                }
                Role::Following(it) if it.is_serving => (state.final_disk().log, it.committed),
                _ => return None,
            },
            Self::Keepright(it) if it.zab.serving() => {
                let history = &it.zab.storage().history;
                let committed = it.zab.committed().max(history.snapshot().zxid);
                (transactions(history), committed)
            }
            Self::Keepright(_) | Self::Down(_) => return None,
        };
        log.retain(|zxid| *zxid <= committed);
        Some(log)
    }
}

impl World {
    /// Records the leaders and commits of the current state.
    pub(crate) fn observe(&mut self) {
        let ghost = &mut self.ghost;
        for (id, server) in &self.servers {
            if let Some(epoch) = server.leads()
                && let (other, _) =
                    *(ghost.leaders.entry(epoch)).or_insert((*id, server.is_keepright()))
                && other != *id
            {
                let problem = format!("the servers {other} and {id} both lead epoch {epoch}");
                ghost.violations[0].get_or_insert(problem);
            }
            let served = server.served().unwrap_or_default();
            if served.starts_with(&ghost.committed) {
                ghost.committed = served;
            } else if !ghost.committed.starts_with(&served) {
                let problem = format!("server {id} serves {served:?} after {:?}", ghost.committed);
                ghost.violations[1].get_or_insert(problem);
            }
        }
    }

    /// Describes how this state violates the invariant with this index, if it does.
    pub(crate) fn violation(&self, index: usize) -> Option<String> {
        let recorded = self.ghost.violations.get(index).cloned().flatten();
        recorded.or_else(|| match index {
            1 => self.losable_commit(),
            3 => self.inexact_snapshot(),
            4 => self.stuck_learner(),
            _ => None,
        })
    }

    /// Finds a server that lacks a committed transaction, although a quorum could elect it.
    fn losable_commit(&self) -> Option<String> {
        // A ZooKeeper server finishes its writes before it votes. Only a crash loses them.
        let disks = Vec::from_iter(self.servers.iter().map(|(id, server)| match &**server {
            Server::ZooKeeper(state) => (id, state.final_disk()),
            other => (id, other.disk().clone()),
        }));
        let summary = |disk: &Disk| (disk.current, disk.last());
        let (id, disk) = disks.iter().find(|(_, disk)| {
            let supporters = disks.iter().filter(|(_, it)| summary(it) <= summary(disk));
            2 * supporters.count() > disks.len() && !disk.log.starts_with(&self.ghost.committed)
        })?;
        let committed = &self.ghost.committed;
        Some(format!(
            "{committed:?} is committed, but a quorum could elect server {id} with {disk}"
        ))
    }

    fn inexact_snapshot(&self) -> Option<String> {
        self.servers.iter().find_map(|(id, server)| {
            let Server::Keepright(it) = &**server else {
                return None;
            };
            let snapshot = it.zab.storage().history.snapshot();
            let zxid = snapshot.zxid;
            let last = *snapshot.state.last()?;
            (last > zxid).then(|| format!("the snapshot of server {id} at {zxid} includes {last}"))
        })
    }

    /// Finds a keepright learner that takes part in its leader's epoch, but does not keep up although
    /// nothing is in flight.
    fn stuck_learner(&self) -> Option<String> {
        if self.internal_steps().next().is_some() {
            return None;
        }
        self.servers.iter().find_map(|(id, server)| {
            let Server::Keepright(learner) = &**server else {
                return None;
            };
            let leader = &self.servers[&learner.zab.following()?];
            let is_admitted = leader.leads().is_some() && leader.leads() == learner.zab.epoch();
            let owes_ack = matches!(&**leader, Server::ZooKeeper(state)
                if matches!(&state.role, Role::Leading(it)
                    if matches!(it.learners.get(id), Some(Learner::UpToDate(Some(_))))));
            // A keepright leader would repeat its commit on the next heartbeat.
            let must_serve = !leader.is_keepright() && leader.can_propose();
            let has_joined = Some(learner.disk.current) == leader.leads()
                && (!must_serve || server.served().is_some());
            (is_admitted && (owes_ack || !has_joined))
                .then(|| format!("server {id} does not keep up with its leader"))
        })
    }

    /// Returns whether this state is a witness of the invariant with this index.
    pub(crate) fn is_witness(&self, index: usize) -> bool {
        let leaders = &self.ghost.leaders;
        let kinds = |epochs: &dyn Fn(&Epoch) -> bool| {
            let mut kinds = leaders.iter().filter(|it| epochs(it.0)).map(|it| it.1.1);
            kinds.clone().any(|it| it) && kinds.any(|it| !it)
        };
        let mut learners = self.servers.values().filter_map(|server| match &**server {
            Server::Keepright(it) => it.gateway.leader().map(|_| it),
            _ => None,
        });
        match index {
            0 => kinds(&|_| true),
            1 => (self.ghost.committed.last()).is_some_and(|last| {
                leaders.contains_key(&last.epoch()) && kinds(&|epoch| *epoch >= last.epoch())
            }),
            2 => learners.any(|it| {
                it.disk
                    .log
                    .last()
                    .is_some_and(|last| last.epoch() == it.disk.current)
            }),
            3 => learners.any(|it| it.disk.snapshot.epoch() == it.disk.current),
            _ => learners.next().is_some(),
        }
    }
}
