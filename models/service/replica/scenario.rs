//! The bounds of the replica model: a scenario, and a budget for each kind of fault.
//!
//! Spec: `spec/verification/replica-model.md`.

use crate::replica::actor::SYNC_LIMIT_TICKS;
use crate::replica::state::World;
use crate::script;
use clap::Args;
use members::Members;
use service::{Input, PeerMsg};
use std::fmt::{self, Write as _};
use std::str::FromStr;
use std::time::Duration;
use types::ServerId;
use types::quorum::{Membership, ServerSet};
use zab::{Bootstrap, Message};

/// An ensemble with its clients, its network and the faults that can occur.
pub struct Scenario {
    /// The name on the command line.
    pub name: &'static str,
    /// A one-line description.
    pub about: &'static str,
    /// The number of servers, from 1 to 5.
    pub(crate) servers: u8,
    /// The member list in each server's configuration file, or `None` for a standalone server.
    pub(crate) members: fn(ServerId) -> Option<&'static str>,
    /// Changes the default configuration of a server.
    pub(crate) configure: fn(&mut service::Config, &mut zab::Config),
    /// The clients and the initial znodes. A privileged client is the superuser.
    pub(crate) workload: script::Scenario,
    /// The reconfigurations that a client can send instead of its first operation, which must also
    /// be a reconfiguration. The search tries each one.
    pub(crate) choices: &'static [script::Op],
    pub(crate) start: Start,
    /// The kinds of messages that are unreliable, as a union of the constants in [`kinds`]. All
    /// other messages are timely.
    pub(crate) unreliable: u8,
    /// The server to whose links `unreliable` is limited, if any.
    pub(crate) only_at: Option<u8>,
    /// Whether Zab's obsolete messages are removed from the network.
    pub(crate) drops_obsolete: bool,
    /// Whether a save becomes durable in a later step than the one that requests it.
    pub(crate) pending_saves: bool,
    /// Whether a leader can handle further inputs before it acknowledges forwarded writes.
    pub(crate) batches: bool,
    /// Whether a client can send as many requests as its window allows in one input.
    pub(crate) pipelines: bool,
    pub(crate) suspects: Suspects,
    /// Whether a client can move to another server while its connection works.
    pub(crate) moves: bool,
    /// Whether clients send pings.
    pub(crate) pings: bool,
    /// Whether a client can connect to a server that is waiting for a leader.
    pub(crate) connects_early: bool,
    /// Whether ticks and pings follow real time. See [`crate::replica::time`].
    pub(crate) is_timed: bool,
    /// The servers that can crash or be isolated.
    pub(crate) faulty: &'static [u8],
    /// The servers whose session timers fire.
    pub(crate) ticking: &'static [u8],
    /// The facts that the runtime can report to server 1.
    pub(crate) reports: fn() -> Vec<Input>,
    /// Describes what a fault-free run has not achieved yet, in addition to the general goal.
    pub(crate) goal: fn(&World) -> Option<String>,
    /// The number of [random walks](crate::replica::walk), or zero for an exhaustive search.
    pub(crate) walks: u16,
    /// The recorded budgets.
    pub(crate) faults: &'static [(Fault, u8)],
}

/// The state in which a search starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    /// All servers have just started with empty disks.
    Empty,
    /// The servers have elected a leader, the znodes exist, and each client has a session.
    Serving,
    /// Like `Serving`, but the given server has never run.
    Without(u8),
    /// After `Serving`, all servers have stopped, and the given server's snapshot is corrupt.
    Corrupt(u8),
}

/// The peers that a server can time out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Suspects {
    /// A learner can time out a leader that has stopped, has stepped down or is unreachable.
    LostLeader,
    /// In addition, a leader can time out a learner that has stopped, has left or is unreachable.
    LostPeer,
    /// A server can time out any peer, and a prospective leader can abandon its attempt.
    Any,
}

/// The kinds of messages between servers.
pub(crate) mod kinds {
    /// The messages of election and discovery.
    pub const ELECTION: u8 = 1;
    /// DIFF, TRUNC, SNAP and NewLeader.
    pub const SYNC: u8 = 2;
    /// Propose, Inform and Fetch.
    pub const PROPOSALS: u8 = 4;
    pub const ACKS: u8 = 8;
    pub const COMMITS: u8 = 16;
    /// The messages of the service, such as forwarded writes.
    pub const SERVICE: u8 = 32;
    pub const ALL: u8 = 63;
}

impl Scenario {
    /// Returns the ids of the servers.
    pub(crate) fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (1..=self.servers).map(|id| ServerId(id.into()))
    }

    /// Returns whether the network can lose, duplicate, delay and reorder this message.
    pub(crate) fn is_unreliable(&self, from: ServerId, to: ServerId, message: &PeerMsg) -> bool {
        let kind = match message {
            PeerMsg::Zab(message) => match message {
                Message::Notification(_)
                | Message::Notice(_)
                | Message::FollowerInfo(_)
                | Message::NewEpoch(_)
                | Message::AckEpoch(_)
                | Message::Reject(_) => kinds::ELECTION,
                Message::Sync(_) | Message::NewLeader(_) => kinds::SYNC,
                Message::Propose(_) | Message::Inform(_) | Message::Fetch(_) => kinds::PROPOSALS,
                Message::Ack(_) => kinds::ACKS,
                Message::Commit(_) => kinds::COMMITS,
            },
            _ => kinds::SERVICE,
        };
        self.unreliable & kind != 0
            && self
                .only_at
                .is_none_or(|id| [from.0, to.0].contains(&id.into()))
    }

    /// Returns the configuration of the server `id` in one of its incarnations. A session tick is
    /// one millisecond.
    pub(crate) fn config(&self, id: ServerId, incarnation: u64) -> (service::Config, zab::Config) {
        let parse = |text| Members::parse(text).expect("a scenario's member list is valid");
        let members = (self.members)(id).map(parse);
        let membership = match &members {
            Some(members) => members.membership().clone(),
            None => Membership::majority(ServerSet::of(id)),
        };
        let listen = Duration::ZERO;
        let wait = None;
        let mut zab = zab::Config {
            peer_timeout: Duration::from_millis(SYNC_LIMIT_TICKS.into()),
            strict_reconfig: true,
            bootstrap: members.is_some().then_some(Bootstrap { listen, wait }),
            ..zab::Config::new(membership)
        };
        let mut service = service::Config {
            // No search has enough ticks to reach this timeout.
            min_session_timeout_ms: 100,
            max_session_timeout_ms: 100,
            members,
            reconfig: true,
            ..service::Config::new(id, incarnation, Duration::from_millis(2))
        };
        (self.configure)(&mut service, &mut zab);
        (service, zab)
    }
}

/// A kind of event that has a budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A server crashes. It can always restart.
    Crash,
    /// A server is isolated from all others. The partition can always heal.
    Partition,
    /// A server times out a peer, or its attempt to establish an epoch.
    Timeout,
    /// A client opens another connection.
    Reconnect,
    /// The retransmission timer of forwarded writes fires, or a timer of flow control.
    Retransmit,
    /// The session timer of one server fires.
    Tick,
    /// The runtime reports a fact, such as a congested link.
    Report,
}

/// Each kind of fault with its name on the command line.
const FAULTS: [(Fault, &str); 7] = [
    (Fault::Crash, "crashes"),
    (Fault::Partition, "partitions"),
    (Fault::Timeout, "timeouts"),
    (Fault::Reconnect, "reconnects"),
    (Fault::Retransmit, "resends"),
    (Fault::Tick, "ticks"),
    (Fault::Report, "reports"),
];

/// The number of times that each kind of fault can still occur.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Budget([u8; FAULTS.len()]);

impl Budget {
    pub fn allows(self, fault: Fault) -> bool {
        self.0[fault as usize] > 0
    }

    pub fn spend(&mut self, fault: Fault) {
        self.0[fault as usize] -= 1;
    }
}

impl fmt::Display for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = FAULTS.iter().zip(self.0).filter(|(_, count)| *count > 0);
        let all = Vec::from_iter(all.map(|((_, name), count)| format!("{name} {count}")));
        match all.as_slice() {
            [] => f.write_str("no faults"),
            all => f.write_str(&all.join(", ")),
        }
    }
}

/// The value of `--budget`: a kind of fault and its number.
#[derive(Clone, Copy, Debug)]
pub struct Allowance(Fault, u8);

impl FromStr for Allowance {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.split_once('=').and_then(|(kind, count)| {
            let (fault, _) = FAULTS.iter().find(|(_, name)| *name == kind)?;
            Some(Self(*fault, count.parse().ok()?))
        });
        let kinds = FAULTS.map(|(_, name)| name).join(", ");
        parsed.ok_or_else(|| format!("expected KIND=N, where KIND is one of {kinds}"))
    }
}

/// The command-line options for the bounds of the replica model.
#[derive(Args, Clone, Debug)]
#[group(id = "replica")]
#[command(next_help_heading = "Replica model")]
pub struct Options {
    /// Scenario of whole replicas to explore (see `check list replica`)
    #[arg(long, value_name = "NAME", default_value = "failover")]
    pub case: String,
    /// Replace a recorded budget: crashes, partitions, timeouts, reconnects, resends, ticks or
    /// reports
    #[arg(long, value_name = "KIND=N")]
    pub budget: Vec<Allowance>,
}

/// A scenario and its budgets. Each budget is a total for the whole run.
#[derive(Clone, Copy)]
pub struct Bounds {
    pub(crate) scenario: &'static Scenario,
    pub(crate) budget: Budget,
}

impl Bounds {
    /// Returns the recorded bounds of `scenario`, with the budgets in `changes` replaced.
    pub fn of(scenario: &'static Scenario, changes: &[Allowance]) -> Self {
        let mut budget = Budget::default();
        let changes = changes.iter().map(|change| (change.0, change.1));
        for (fault, count) in scenario.faults.iter().copied().chain(changes) {
            budget.0[fault as usize] = count;
        }
        Self { scenario, budget }
    }

    /// Returns the bounds of `scenario` that allow exactly `faults`.
    pub(crate) const fn with_only(scenario: &'static Scenario, mut faults: &[Fault]) -> Self {
        let mut budget = Budget([0; FAULTS.len()]);
        while let [fault, rest @ ..] = faults {
            budget.0[*fault as usize] += 1;
            faults = rest;
        }
        Self { scenario, budget }
    }

    /// Returns all bounds in which exactly one budget is one lower.
    pub(crate) fn smaller(self) -> impl Iterator<Item = Self> {
        FAULTS.into_iter().filter_map(move |(fault, _)| {
            let mut smaller = self;
            self.budget.allows(fault).then(|| {
                smaller.budget.spend(fault);
                smaller
            })
        })
    }

    /// Formats the bounds as command-line options.
    pub fn flags(&self) -> String {
        let mut flags = format!("--case {}", self.scenario.name);
        let recorded = Self::of(self.scenario, &[]).budget;
        for (index, (_, name)) in FAULTS.iter().enumerate() {
            if self.budget.0[index] != recorded.0[index] {
                let _ = write!(flags, " --budget {name}={}", self.budget.0[index]);
            }
        }
        flags
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.scenario.name, self.budget)
    }
}
