//! The histories, memberships, links and disks with which an election takes place.

use super::bounds::Bounds;
use crate::bounded::graph::Links;
use keepright_properties::transaction::{self, ACTIVATE};
use keepright_properties::{Mutant, Writes};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{
    Config, DiskHealth, DiskState, EpochRecord, Role, Search, State, Storage, VoterConfig, Zab,
};
use std::fmt::{self, Display, Formatter};

/// The epoch of all histories before the election.
pub const EPOCH: Epoch = Epoch(1);

/// The facts that stay constant during an election.
///
/// The election uses ids only to order equal histories. A server with a higher id therefore never
/// needs a shorter history: renaming the servers would give the same runs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Situation {
    /// The voters at the start of the log.
    voters: ServerSet,
    /// The longest history.
    log: Vec<u8>,
    hosts: Vec<Host>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Host {
    /// The voters in the server's configuration file.
    configured: ServerSet,
    /// The number of transactions that the server has logged.
    length: usize,
    links: ServerSet,
    fault: Option<DiskFault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DiskFault {
    Slow,
    Stalled,
    Wiped,
}

/// An event before the election.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    Log(ServerId, u8),
    Configure(ServerId, ServerSet),
    Disconnect(ServerId, ServerId),
    Disk(ServerId, DiskFault),
}

/// One server with the production actor.
#[derive(Clone)]
pub struct Server {
    pub id: ServerId,
    pub zab: Zab<Writes>,
    pub state: State<Writes>,
    /// Whether the server measures a slow disk after the election. The leader transfer that follows
    /// needs the statuses of a link in order, which the endings do not assume.
    pub is_slow: bool,
}

/// Returns the position of server `id` in a list of all servers.
pub fn index(id: ServerId) -> usize {
    id.0 as usize - 1
}

/// Returns the non-empty sets of the first `count` servers, starting with the full one.
fn subsets(count: usize) -> impl Iterator<Item = ServerSet> {
    (1..1 << count).rev().map(|bits| Links(bits).servers())
}

/// Returns whether some servers with working disks are all linked to each other, and are a quorum.
/// They must be a quorum for each of them, or for a voter that has their most recent history. A
/// server that is a quorum by itself also needs a quorum of its edited file.
///
/// This is the premise of the promise of availability. It uses no rule of the election.
pub fn has_healthy_quorum(servers: &[Server]) -> bool {
    subsets(servers.len()).any(|set| {
        let members = || set.iter().map(|id| &servers[index(id)]);
        let is_usable = |Server { id, state, .. }: &Server| {
            state.disk_health != DiskHealth::Stalled
                && state.storage.disk_state == DiskState::Intact
                && set.difference(&state.links().unwrap_or_default()) == ServerSet::of(*id)
        };
        let latest = members().map(|it| it.state.summary()).max();
        let is_current =
            |it: &&Server| Some(it.state.summary()) == latest && it.voters().votes(it.id);
        let has_quorum = |it: &Server| {
            let is_alone = it.voters().is_quorum(&ServerSet::of(it.id))
                && !it.state.storage.history.is_reconfigured();
            it.voters().is_quorum(&set) && (!is_alone || it.zab.config.membership.is_quorum(&set))
        };
        let is_quorum = members().all(has_quorum) || members().filter(is_current).any(has_quorum);
        is_quorum && members().all(is_usable)
    })
}

impl Situation {
    /// Returns a situation without faults for each set of voters among `count` servers.
    pub fn initial(count: u8) -> Vec<Self> {
        let all = ServerSet::from_iter((1..=count.into()).map(ServerId));
        let situation = |voters: ServerSet| {
            let host = |id| Host {
                configured: voters.clone(),
                length: 0,
                links: all.difference(&ServerSet::of(id)),
                fault: None,
            };
            Self {
                hosts: all.iter().map(host).collect(),
                log: Vec::new(),
                voters,
            }
        };
        subsets(count.into()).map(situation).collect()
    }

    /// Returns the events that can happen next within `bounds`.
    pub fn events(&self, bounds: Bounds) -> Vec<Event> {
        let mut events = Vec::new();
        let faults = self.those(|host| host.fault.is_some()).len();
        for (id, host) in self.hosts() {
            let txns = match self.hosts.get(index(id) + 1) {
                Some(next) if next.length > host.length => vec![self.log[host.length]],
                Some(_) => Vec::new(),
                None => self.proposals(bounds),
            };
            events.extend(txns.into_iter().map(|txn| Event::Log(id, txn)));
            if bounds.options.edited_files && host.configured == self.voters {
                events.extend(self.edits().map(|voters| Event::Configure(id, voters)));
            }
            let peers = host.links.iter().filter(|peer| *peer > id);
            events.extend(peers.map(|peer| Event::Disconnect(id, peer)));
            if host.fault.is_none() && faults < bounds.options.faulty_disks.into() {
                let all = [DiskFault::Slow, DiskFault::Stalled, DiskFault::Wiped];
                events.extend(all.map(|fault| Event::Disk(id, fault)));
            }
        }
        events
    }

    /// Returns the situation after `event`.
    pub fn after(&self, event: Event) -> Self {
        let mut next = self.clone();
        match event {
            Event::Log(id, txn) => {
                next.hosts[index(id)].length += 1;
                if next.hosts[index(id)].length > next.log.len() {
                    next.log.push(txn);
                }
            }
            Event::Configure(id, voters) => next.hosts[index(id)].configured = voters,
            Event::Disconnect(one, other) => {
                next.hosts[index(one)].links.remove(other);
                next.hosts[index(other)].links.remove(one);
            }
            Event::Disk(id, fault) => next.hosts[index(id)].fault = Some(fault),
        }
        next
    }

    /// Returns whether a link is down.
    pub fn is_partitioned(&self) -> bool {
        (self.hosts.iter()).any(|host| host.links.len() + 1 < self.hosts.len())
    }

    /// Builds the servers. They are LOOKING, and have received no status.
    pub fn servers(&self, mutant: Mutant) -> Vec<Server> {
        let server = |(id, host): (ServerId, &Host)| {
            let mut state = State::restored(self.storage(host.length), Role::Looking);
            match host.fault {
                None | Some(DiskFault::Slow) => {}
                Some(DiskFault::Stalled) => state.disk_health = DiskHealth::Stalled,
                Some(DiskFault::Wiped) => {
                    let empty = Storage {
                        disk_state: DiskState::Wiped,
                        ..Storage::default()
                    };
                    state = State::restored(empty, Role::Looking);
                    let with_data = self.those(|it| it.fault != host.fault);
                    state.search = Some(Box::new(Search::Found(with_data)));
                }
            }
            state.links = Some(host.links.clone());
            let config = Config {
                reconfig_enabled: true,
                ..Config::new(Membership::majority(host.configured.clone()))
            };
            let zab = Writes::actor(mutant, config);
            Server {
                id,
                zab,
                state,
                is_slow: host.fault == Some(DiskFault::Slow),
            }
        };
        self.hosts().map(server).collect()
    }

    /// Describes each server in one line.
    pub fn describe(&self) -> Vec<String> {
        let line = |(id, host): (ServerId, &Host)| {
            let names = self.log[..host.length]
                .iter()
                .copied()
                .map(transaction::name);
            let log = Vec::from_iter(names).join(", ");
            let disk = host
                .fault
                .map_or(String::new(), |it| format!("; its disk is {it}"));
            let Host {
                configured, links, ..
            } = host;
            format!("s{id} configured voters {configured:?}; [{log}]; links to {links:?}{disk}")
        };
        self.hosts().map(line).collect()
    }

    /// Returns the transactions that can extend the log. An activation needs a committed log.
    fn proposals(&self, bounds: Bounds) -> Vec<u8> {
        let configured = Membership::majority(self.voters.clone());
        let is_committed = |length| {
            let holders = self.those(|host| host.length >= length);
            let history = self.storage(length).history;
            history.voter_config(&configured).is_quorum(&holders)
        };
        let history = self.storage(self.log.len()).history;
        let voters = history.voter_config(&configured);
        let changes = history.changes().len() as u8;
        let writes = self.log.len() as u8 - changes;
        let mut txns = Vec::from_iter((writes < bounds.options.lag).then_some(writes + 1));
        if voters.next.is_some() {
            txns.extend((1..=self.log.len()).all(is_committed).then_some(ACTIVATE));
        } else if changes / 2 < bounds.options.membership_changes {
            let others = subsets(self.hosts.len()).filter(|it| *it != voters.now.voters);
            txns.extend(others.map(transaction::proposing));
        }
        txns
    }

    /// Returns the voters that an edited file can have. The operator adds the same server to each
    /// file. A removal passes through the same files in the opposite order.
    fn edits(&self) -> impl Iterator<Item = ServerSet> {
        let added = self.hosts().filter(|(id, _)| !self.voters.contains(*id));
        let edits = added.map(|(id, _)| self.voters.union(&ServerSet::of(id)));
        edits.filter(|new| {
            (self.hosts.iter()).all(|it| [&self.voters, new].contains(&&it.configured))
        })
    }

    fn storage(&self, length: usize) -> Storage<Writes> {
        let mut storage = Storage {
            accepted_epoch: EPOCH,
            current_epoch: EPOCH,
            ..Storage::default()
        };
        storage.lineage = storage.lineage.begin(EpochRecord {
            epoch: EPOCH,
            id: EpochId::NONE,
            after: Zxid::ZERO,
        });
        let initial = Membership::majority(self.voters.clone());
        storage.lineage = storage.lineage.with_initial_membership(initial);
        for (counter, txn) in (1..).zip(&self.log[..length]) {
            storage.history.append(Zxid::new(EPOCH, counter), *txn);
        }
        storage
    }

    fn hosts(&self) -> impl Iterator<Item = (ServerId, &Host)> {
        (1..).map(ServerId).zip(&self.hosts)
    }

    fn those(&self, filter: impl Fn(&Host) -> bool) -> ServerSet {
        let hosts = self.hosts().filter(|(_, host)| filter(host));
        hosts.map(|(id, _)| id).collect()
    }
}

impl Server {
    /// Returns the memberships at the end of the server's history.
    pub fn voters(&self) -> VoterConfig<'_> {
        self.state.storage.voter_config(&self.zab.config.membership)
    }

    /// Returns the linked peers in ascending order.
    pub fn peers(&self) -> impl Iterator<Item = ServerId> + use<> {
        self.state.links().unwrap_or_default().iter()
    }
}

impl Display for DiskFault {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Slow => "slow",
            Self::Stalled => "stalled",
            Self::Wiped => "wiped",
        })
    }
}

impl Display for Event {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(id, txn) => write!(f, "server {id} logs {}", transaction::name(*txn)),
            Self::Configure(id, voters) => write!(
                f,
                "server {id} restarts with the configured voters {voters:?}"
            ),
            Self::Disconnect(one, other) => {
                write!(f, "the link between servers {one} and {other} fails")
            }
            Self::Disk(id, fault) => write!(f, "the disk of server {id} is {fault}"),
        }
    }
}
