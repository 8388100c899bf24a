//! Bounds of a model: the size of the ensemble and a budget for each kind of event.

use clap::Args;
use keepright_properties::transaction;
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet, Weight};
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

/// The bounds of a model. Each budget limits the total number of such events in one run, over all
/// servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Args)]
pub struct Bounds {
    /// Number of voters, 1 to 6
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=6))]
    pub servers: u8,
    /// Number of observers, at most 2
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=2))]
    pub observers: u8,
    /// Number of client writes
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = budget())]
    pub writes: u8,
    /// Number of timeouts after which a leader or follower goes LOOKING, or a vote is withdrawn
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = budget())]
    pub timeouts: u8,
    /// Number of server crashes. A crashed server can restart
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = budget())]
    pub crashes: u8,
    /// Number of power outages, which crash all servers at once
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = budget())]
    pub outages: u8,
    /// Number of failed saves, each of which stops its server (needs --pending-saves)
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = budget())]
    pub disk_errors: u8,
    /// Number of times that the disk of an observer is replaced by an empty one (needs --observers)
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = budget())]
    pub wipes: u8,
    /// Number of times that a leader loses contact with one learner. In the model `links`: number
    /// of times that a server detects a change in its set of reachable peers. In the model
    /// `health`: number of reports about a disk or a transfer. In the models `production` and
    /// `fresh`: number of delays after which the timers of flow control fire
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = budget())]
    pub link_failures: u8,
    /// Number of snapshots. Each snapshot lets its server discard older transactions
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = budget())]
    pub snapshots: u8,
    /// Make saves durable in a later step, in order. A crash can lose the newest saves and leave
    /// the first lost save partly written. Without this flag, saves are durable at once
    #[arg(long, default_value_t = false)]
    pub pending_saves: bool,
    /// Make each write a batch of two transactions. A follower can receive or save only its first
    #[arg(long, default_value_t = false)]
    pub batches: bool,
    /// Let every status of the election be delayed. Without this flag, a status arrives at once if
    /// its recipient would only store it
    #[arg(long, default_value_t = false)]
    pub late_statuses: bool,
    /// Number of malformed votes that are in the network at the start, each addressed to a
    /// different server (at most half of --servers)
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = budget())]
    pub malformed_votes: u8,
    /// Highest zxid counter in an epoch. A small value forces the leader to start new epochs
    #[arg(long, value_name = "N", default_value_t = u32::MAX, hide_default_value = true,
          value_parser = clap::value_parser!(u32).range(1..))]
    pub max_counter: u32,
    /// Epoch that every server has accepted at the start. A large value reveals overflows
    #[arg(long, value_name = "N", default_value_t = 0,
          value_parser = clap::value_parser!(u32).range(0..=4_000_000_000))]
    pub accepted_epoch: u32,
    /// Highest epoch that a leader may propose. With the real election, competing leaders can start
    /// further epochs without a fault [default: no limit]
    #[arg(long, value_name = "N", default_value_t = u32::MAX, hide_default_value = true,
          value_parser = clap::value_parser!(u32).range(1..))]
    pub max_epoch: u32,
    /// Vote weight of each server, for example `3,1,0`. A slash separates groups, as in `1,1/1`
    /// [default: 1 for every server]
    #[arg(long, default_value_t = Weights::EQUAL, hide_default_value = true)]
    pub weights: Weights,
    /// Do not merge states that differ only in server ids
    #[arg(long, default_value_t = false)]
    pub unreduced: bool,
    /// Use partial-order reduction. Verdicts are unchanged; counterexamples may be longer
    #[arg(long, default_value_t = false)]
    pub por: bool,
    /// Make one write a reconfiguration. With `1=2,3`, the first write makes servers 2 and 3 the
    /// voters. Servers that are not yet in the ensemble are added. With `1=2,3/1,2`, the next write
    /// is a second reconfiguration
    #[arg(long)]
    pub reconfigure: Option<Reconfiguration>,
}

/// The reason why bounds are invalid. Each message names the flag to change.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum BoundsError {
    #[error("expected WRITE=IDS, for example `1=2,3`")]
    ReconfigurationSyntax,
    #[error("`{0}`: {1}")]
    InvalidNumber(String, ParseIntError),
    #[error("server id {0} is not in the range 1 to 6")]
    InvalidServerId(u8),
    #[error("--weights may list at most six servers, and no more than --servers")]
    TooManyWeights,
    #[error("--weights must give at least one of the --servers a weight above 0")]
    NoVoter,
    #[error("--por does not apply to the model reconfig, whose steps are whole phases")]
    PorModel,
    #[error("--late-statuses is only for the models with the real election, such as ensemble")]
    LateStatusesModel,
    #[error(
        "the model reconfig accepts only --servers, --observers, --writes, --timeouts, \
         --snapshots, --weights, --reconfigure and --unreduced"
    )]
    PhaseBounds,
    #[error("--reconfigure must name a write from 1 to the value of --writes; raise --writes")]
    ReconfigurationWrite,
    #[error("--wipes applies only to servers that never vote; remove --reconfigure")]
    WipesWithReconfiguration,
    #[error("--wipes applies only to observers; add --observers 1")]
    WipesWithoutObservers,
    #[error("--disk-errors applies only to pending saves; add --pending-saves")]
    DiskErrorsWithoutPendingSaves,
    #[error("--malformed-votes can be at most {} with --servers {servers}", servers / 2)]
    TooManyMalformedVotes { servers: u8 },
    #[error("--fair needs at most three --servers, and no --observers, --reconfigure or --por")]
    FairBounds,
}

fn parse_number(text: &str) -> Result<u8, BoundsError> {
    text.parse()
        .map_err(|error| BoundsError::InvalidNumber(text.to_owned(), error))
}

/// A write that replaces the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reconfiguration {
    /// The number of the write, starting at 1.
    pub write: u8,
    /// The new voters, as a bit mask in which bit `id` is set for each voter (ids 1 to 6).
    voters: u8,
    /// The voters that the next write proposes, or 0 if it is an ordinary write.
    second: u8,
}

impl Reconfiguration {
    /// Returns the reconfiguration in which write number `write` makes servers `first..=last` the
    /// voters.
    pub const fn of_range(write: u8, first: u8, last: u8) -> Self {
        let voters = (1 << (last + 1)) - (1 << first);
        Self {
            write,
            voters,
            second: 0,
        }
    }

    /// Returns the reconfiguration in which write number `write` makes `voters` the voters. Unless
    /// `second` is empty, the next write proposes those.
    pub const fn of(write: u8, voters: &[u8], second: &[u8]) -> Self {
        const fn mask(ids: &[u8]) -> u8 {
            match ids {
                [] => 0,
                [id, others @ ..] => 1 << *id | mask(others),
            }
        }
        Self {
            write,
            voters: mask(voters),
            second: mask(second),
        }
    }

    /// Returns the voters of the second reconfiguration, if there is one.
    pub fn second(self) -> Option<ServerSet> {
        (self.second != 0).then(|| transaction::voters(self.second))
    }

    /// Returns the voters of each new membership, in order.
    pub fn memberships(self) -> impl Iterator<Item = ServerSet> {
        [self.voters()].into_iter().chain(self.second())
    }

    /// Returns the servers that vote in at least one new membership.
    pub fn all_voters(self) -> ServerSet {
        transaction::voters(self.voters | self.second)
    }

    /// Returns the new voters.
    pub fn voters(self) -> ServerSet {
        transaction::voters(self.voters)
    }

    /// Formats the ids of the new voters, for example `2,3` or `2,3/1,2`.
    pub fn ids(self) -> String {
        let list = |set: ServerSet| Vec::from_iter(set.iter().map(|sid| sid.to_string())).join(",");
        Vec::from_iter(self.memberships().map(list)).join("/")
    }

    /// Returns the highest id among the new voters.
    fn highest(self) -> u8 {
        7 - (self.voters | self.second).leading_zeros() as u8
    }
}

impl FromStr for Reconfiguration {
    type Err = BoundsError;

    fn from_str(text: &str) -> Result<Self, BoundsError> {
        let (write, ids) = text
            .split_once('=')
            .ok_or(BoundsError::ReconfigurationSyntax)?;
        let mask = |ids: &str| {
            ids.split(',')
                .try_fold(0, |mask, id| match parse_number(id)? {
                    id @ 1..=6 => Ok(mask | 1 << id),
                    id => Err(BoundsError::InvalidServerId(id)),
                })
        };
        let (voters, second) = match ids.split_once('/') {
            None => (mask(ids)?, 0),
            Some((first, second)) => (mask(first)?, mask(second)?),
        };
        Ok(Self {
            write: parse_number(write)?,
            voters,
            second,
        })
    }
}

impl fmt::Display for Reconfiguration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.write, self.ids())
    }
}

/// The vote weight of each server, and the division of the servers into groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Weights {
    /// The weights, indexed by id minus 1. The default is 1.
    weights: [u8; 6],
    /// Whether each server is the first one of a further group.
    starts_group: [bool; 6],
}

impl Weights {
    /// Every server has weight 1.
    pub const EQUAL: Self = Self::of_three([1; 3]);
    /// Server 1 is one group, and all other servers are a second one.
    pub const TWO_GROUPS: Self = Self {
        starts_group: [false, true, false, false, false, false],
        ..Self::EQUAL
    };

    /// Sets the weights of the first three servers. The other servers have weight 1.
    pub const fn of_three([one, two, three]: [u8; 3]) -> Self {
        Self {
            weights: [one, two, three, 1, 1, 1],
            starts_group: [false; 6],
        }
    }

    /// Returns the groups of the first `servers` servers.
    fn groups(self, servers: u8) -> Vec<Vec<(ServerId, Weight)>> {
        let mut groups: Vec<Vec<_>> = Vec::new();
        for (id, (weight, is_first)) in
            (1..=servers).zip(self.weights.iter().zip(self.starts_group))
        {
            let member = (ServerId(id.into()), Weight::from(*weight));
            match groups.last_mut().filter(|_| !is_first) {
                Some(group) => group.push(member),
                None => groups.push(vec![member]),
            }
        }
        groups
    }

    /// Returns the number of servers up to the last one that differs from the default, or else 1.
    fn significant(self) -> usize {
        let differs = |i: &usize| self.weights[*i] != 1 || self.starts_group[*i];
        (0..6).rfind(differs).unwrap_or(0) + 1
    }
}

impl FromStr for Weights {
    type Err = BoundsError;

    fn from_str(text: &str) -> Result<Self, BoundsError> {
        let mut parsed = Self::EQUAL;
        let numbers = text.split('/').flat_map(|it| it.split(',').enumerate());
        for (i, (position, number)) in numbers.enumerate() {
            *parsed
                .weights
                .get_mut(i)
                .ok_or(BoundsError::TooManyWeights)? = parse_number(number)?;
            parsed.starts_group[i] = position == 0 && i > 0;
        }
        match parsed.weights {
            [0, 0, 0, 0, 0, 0] => Err(BoundsError::NoVoter),
            _ => Ok(parsed),
        }
    }
}

/// Formats the weights as they are parsed, and omits trailing weights of 1.
impl fmt::Display for Weights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.weights[0])?;
        (1..self.significant()).try_for_each(|i| {
            let separator = if self.starts_group[i] { '/' } else { ',' };
            write!(f, "{separator}{}", self.weights[i])
        })
    }
}

/// Parses a budget. The upper limit of 100 is far beyond what a search can exhaust.
fn budget() -> clap::builder::RangedI64ValueParser<u8> {
    clap::value_parser!(u8).range(0..=100)
}

impl Bounds {
    /// Returns the number of servers, including those that a reconfiguration adds.
    pub fn size(&self) -> u8 {
        let joining = self.reconfigure.map_or(0, Reconfiguration::highest);
        joining.max(self.servers + self.observers)
    }

    /// Returns the initial membership.
    pub fn membership(&self) -> Membership {
        let voters = (1..=self.servers).map(|id| ServerId(id.into()));
        let observers = self.servers + 1..=self.servers + self.observers;
        let observers: ServerSet = observers.map(|id| ServerId(id.into())).collect();
        let membership = match self.weights {
            Weights::EQUAL => Membership::majority(voters.collect()),
            weights => Membership::weighted(weights.groups(self.servers)),
        };
        membership.with_observers(observers)
    }

    /// Returns these bounds if they are consistent and each of them can have an effect.
    ///
    /// # Errors
    /// Returns the first bound that cannot have an effect, or that contradicts another one.
    pub fn validate(self) -> Result<Self, BoundsError> {
        let is_write = |change: Reconfiguration| {
            let last = self.writes.saturating_sub((change.second != 0).into());
            (1..=last).contains(&change.write)
        };
        if self.membership().voters.is_empty() {
            Err(BoundsError::NoVoter)
        } else if self.weights.significant() > self.servers.into() {
            Err(BoundsError::TooManyWeights)
        } else if !self.reconfigure.is_none_or(is_write) {
            Err(BoundsError::ReconfigurationWrite)
        } else if self.reconfigure.is_some() && self.wipes > 0 {
            Err(BoundsError::WipesWithReconfiguration)
        } else if self.wipes > 0 && self.observers == 0 {
            Err(BoundsError::WipesWithoutObservers)
        } else if self.disk_errors > 0 && !self.pending_saves {
            Err(BoundsError::DiskErrorsWithoutPendingSaves)
        } else if self.malformed_votes > self.servers / 2 {
            let servers = self.servers;
            Err(BoundsError::TooManyMalformedVotes { servers })
        } else {
            Ok(self)
        }
    }

    /// Returns bounds with these four numbers, no other faults, and saves that are durable at once.
    pub const fn new(servers: u8, writes: u8, timeouts: u8, crashes: u8) -> Self {
        Self {
            servers,
            observers: 0,
            writes,
            timeouts,
            crashes,
            outages: 0,
            disk_errors: 0,
            wipes: 0,
            link_failures: 0,
            snapshots: 0,
            pending_saves: false,
            batches: false,
            late_statuses: false,
            malformed_votes: 0,
            max_counter: u32::MAX,
            accepted_epoch: 0,
            max_epoch: u32::MAX,
            unreduced: false,
            por: false,
            weights: Weights::EQUAL,
            reconfigure: None,
        }
    }

    /// Enables pending saves.
    pub const fn with_pending_saves(mut self) -> Self {
        self.pending_saves = true;
        self
    }

    /// Lets every status be delayed.
    pub const fn with_late_statuses(mut self) -> Self {
        self.late_statuses = true;
        self
    }

    /// Lets every server start with this accepted epoch.
    pub const fn with_accepted_epoch(mut self, epoch: u32) -> Self {
        self.accepted_epoch = epoch;
        self
    }

    /// Omits the steps that propose a higher epoch than this one.
    pub const fn with_max_epoch(mut self, epoch: u32) -> Self {
        self.max_epoch = epoch;
        self
    }

    /// Enables partial-order reduction.
    pub const fn with_por(self) -> Self {
        Self { por: true, ..self }
    }

    /// Disables the symmetry reduction.
    pub const fn without_reductions(mut self) -> Self {
        self.unreduced = true;
        self
    }

    /// Lets write number `write` make servers `first..=last` the voters.
    pub const fn with_reconfiguration(mut self, write: u8, first: u8, last: u8) -> Self {
        self.reconfigure = Some(Reconfiguration::of_range(write, first, last));
        self
    }

    /// Lets write number `write` make `voters` the voters. Unless `second` is empty, the next write
    /// proposes those.
    pub const fn with_voters(mut self, write: u8, voters: &[u8], second: &[u8]) -> Self {
        self.reconfigure = Some(Reconfiguration::of(write, voters, second));
        self
    }

    /// Returns whether every run within `other` is also a run within these bounds.
    pub fn covers(mut self, other: &Self) -> bool {
        // Raise `other` to these bounds. They cover it if the result is the same.
        let mut raised = *other;
        for budget in BUDGETS {
            *budget(&mut raised) = *budget(&mut raised).max(budget(&mut self));
        }
        // Pending saves include instant saves, because a save can be flushed in the next step.
        raised.pending_saves |= self.pending_saves;
        raised.late_statuses |= self.late_statuses;
        raised.max_epoch = raised.max_epoch.max(self.max_epoch);
        // The reductions omit runs but do not change verdicts.
        raised.unreduced = self.unreduced;
        raised.por = self.por;
        raised == self
    }

    /// Returns the next smaller bounds: one for each budget that can be reduced by 1, and one
    /// without pending saves.
    pub fn smaller(&self) -> Vec<Self> {
        let mut all = [*self; BUDGETS.len() + 1];
        for (smaller, budget) in all.iter_mut().zip(BUDGETS) {
            *budget(smaller) = budget(smaller).saturating_sub(1);
        }
        all[BUDGETS.len()].pending_saves = false;
        all.into_iter().filter(|smaller| smaller != self).collect()
    }

    /// Formats the bounds as command-line flags.
    pub fn flags(&self) -> String {
        let [servers, writes, timeouts, crashes] = self.main_numbers();
        let more: String = self
            .options()
            .map(|(flag, _, value)| format!(" --{flag}{value}"))
            .collect();
        format!(
            "--servers {servers} --writes {writes} --timeouts {timeouts} --crashes {crashes}{more}"
        )
    }

    /// Returns the arguments of [`Self::new`].
    fn main_numbers(&self) -> [u8; 4] {
        [self.servers, self.writes, self.timeouts, self.crashes]
    }

    /// Returns the flag, the label and the value of each other bound that differs from its default.
    /// The value is preceded by a space, or is empty for a switch.
    fn options(&self) -> impl Iterator<Item = (&'static str, &'static str, String)> {
        let budget = |count: u8| (count > 0).then(|| format!(" {count}"));
        let switch = |is_on: bool| is_on.then(String::new);
        let counter = (self.max_counter != u32::MAX).then(|| format!(" {}", self.max_counter));
        let epoch = (self.accepted_epoch > 0).then(|| format!(" {}", self.accepted_epoch));
        let max_epoch = (self.max_epoch != u32::MAX).then(|| format!(" {}", self.max_epoch));
        let weights = (self.weights != Weights::EQUAL).then(|| format!(" {}", self.weights));
        let reconfigure = self.reconfigure.map(|change| format!(" {change}"));
        let malformed_votes = budget(self.malformed_votes);
        [
            ("observers", "observers", budget(self.observers)),
            ("outages", "outages", budget(self.outages)),
            ("disk-errors", "disk errors", budget(self.disk_errors)),
            ("wipes", "wipes", budget(self.wipes)),
            ("link-failures", "link failures", budget(self.link_failures)),
            ("snapshots", "snapshots", budget(self.snapshots)),
            ("malformed-votes", "malformed votes", malformed_votes),
            ("max-counter", "counter", counter),
            ("accepted-epoch", "epoch", epoch),
            ("max-epoch", "epochs", max_epoch),
            ("weights", "weights", weights),
            ("reconfigure", "reconfigure", reconfigure),
            ("batches", "batches", switch(self.batches)),
            ("pending-saves", "pending", switch(self.pending_saves)),
            ("late-statuses", "late", switch(self.late_statuses)),
            ("unreduced", "unreduced", switch(self.unreduced)),
            ("por", "por", switch(self.por)),
        ]
        .into_iter()
        .filter_map(|(flag, label, value)| Some((flag, label, value?)))
    }
}

/// The bounds for which a larger value allows every run that a smaller value allows.
const BUDGETS: [fn(&mut Bounds) -> &mut u8; 10] = [
    |b| &mut b.observers,
    |b| &mut b.writes,
    |b| &mut b.timeouts,
    |b| &mut b.crashes,
    |b| &mut b.outages,
    |b| &mut b.disk_errors,
    |b| &mut b.wipes,
    |b| &mut b.link_failures,
    |b| &mut b.snapshots,
    |b| &mut b.malformed_votes,
];

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [servers, writes, timeouts, crashes] = self.main_numbers();
        write!(f, "({servers},{writes},{timeouts},{crashes})")?;
        for (_, label, value) in self.options() {
            write!(f, " {label}{value}")?;
        }
        Ok(())
    }
}
