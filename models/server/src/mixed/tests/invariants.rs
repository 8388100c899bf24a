//! The invariants of a mixed ensemble. They are those of Zab, stated for servers of both kinds.

use super::keepright::transactions;
use super::world::{Server, World, is_start};
use crate::mixed::payload::Zxids;
use crate::mixed::zookeeper::{Disk, Role};
use keepright_service::migration::Packet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};

/// The facts about the past that the invariants need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ghost {
    /// The server that has completed discovery in each epoch.
    leaders: VecMap<Epoch, ServerId>,
    /// The longest sequence of transactions that a server has served to clients.
    pub committed: Vec<Zxid>,
    /// The first violation that a step has caused.
    violation: Option<String>,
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
            let problem = format!("server {id} sends {packet:?}, but its disk has {disk:?}");
            self.violation.get_or_insert(problem);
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
                && let other = *ghost.leaders.entry(epoch).or_insert(*id)
                && other != *id
            {
                let problem = format!("the servers {other} and {id} both lead epoch {epoch}");
                ghost.violation.get_or_insert(problem);
            }
            let served = server.served().unwrap_or_default();
            if served.starts_with(&ghost.committed) {
                ghost.committed = served;
            } else if !ghost.committed.starts_with(&served) {
                let problem = format!("server {id} serves {served:?} after {:?}", ghost.committed);
                ghost.violation.get_or_insert(problem);
            }
        }
    }

    /// Describes how this state violates an invariant, if it does.
    pub(crate) fn violation(&self) -> Option<String> {
        let recorded = self.ghost.violation.clone();
        recorded
            .or_else(|| self.losable_commit())
            .or_else(|| self.inexact_snapshot())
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
            "{committed:?} is committed, but a quorum could elect server {id} with {disk:?}"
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
}
