//! A random walk through the states of an ensemble, without a clock.
//!
//! Any enabled step may happen next, and every message that was ever sent may arrive again. The
//! walk goes deeper than the checker, but is not exhaustive.
//!
//! Spec: `spec/verification/zab-models.md`.

use crate::cluster::{
    Cluster, Event, JOINING_WITNESS, RECOVERY_WITNESS, STANDALONE_WITNESS, config, is_status,
    voters, witnesses_except,
};
use crate::seeds::{Random, few_seeds, with_seeds};
use keepright_properties::Mutant;
use keepright_properties::{Envelope, Writes};
use keepright_types::ServerId;
use keepright_zab::{Config, DiskHealth, Elections, FlowControl, Message, Msg, Role, Timer};

/// A random choice of events for a cluster.
pub struct Walk {
    pub cluster: Cluster,
    pub random: Random,
    written: u8,
    /// A leader that takes no steps for a while, so that the others can replace it.
    paused: Option<ServerId>,
    /// Whether the walk includes reconfigurations.
    reconfigures: bool,
    /// The faults that may still occur.
    faults: Faults,
}

/// The kinds of faults that a walk may choose.
struct Faults {
    compacts: bool,
    crashes: bool,
    steps_down: bool,
    drops_learners: bool,
}

impl Walk {
    /// Starts an ensemble whose size and settings are derived from the seed.
    pub fn new(seed: u64, elections: Elections) -> Self {
        Self::of(seed, elections, Mutant::Unmodified)
    }

    /// Starts such an ensemble with a mutant of the protocol.
    fn of(seed: u64, elections: Elections, mutant: Mutant) -> Self {
        Self::with(seed, elections, mutant, seed % 4 > 1, false)
    }

    /// Starts such an ensemble with a fixed membership.
    pub fn with_fixed_voters(seed: u64, elections: Elections) -> Self {
        Self::with(seed, elections, Mutant::Unmodified, false, false)
    }

    /// Starts such an ensemble with batches and flow control, whose limits are a few transactions.
    /// Each step of the walk must pass the refinement check.
    pub fn with_flow_control(seed: u64, elections: Elections) -> Self {
        Self::with(seed, elections, Mutant::Unmodified, seed % 4 > 2, true)
    }

    fn with(
        seed: u64,
        elections: Elections,
        mutant: Mutant,
        reconfigures: bool,
        has_flow_control: bool,
    ) -> Self {
        let mut random = Random(seed);
        let voters = [2, 3, 3, 3, 4, 5][random.below(6)];
        let observers = [0, 0, 1][random.below(3)];
        let mut config = Config {
            elections,
            max_counter: [u32::MAX, 1, 2, 3][random.below(4)],
            retain: [0, 0, 1, 500][random.below(4)],
            ..config(voters, observers)
        };
        if has_flow_control {
            config.max_counter = [u32::MAX, 9][random.below(2)];
            config.max_batch_bytes = 1 + random.below(3);
            config.flow_control = Some(FlowControl {
                stall_timeout: 2 * config.heartbeat,
                max_fetch_ticks: 2,
                repeat_bytes: 1,
                window_bytes: 1 + random.below(4),
                early_bytes: 1 + random.below(8),
                unsaved_bytes: 1 + random.below(8),
                ..FlowControl::default()
            });
        }
        // Server 6 starts as a non-member, unless the ensemble already has six servers.
        let joining: &[u64] = if reconfigures { &[6] } else { &[] };
        let mut cluster = Cluster::of(Writes::actor(mutant, config)).with_non_members(joining);
        cluster.keep_messages();
        cluster.instant_saves = random.chance(50);
        cluster.checks_refinement = has_flow_control;
        cluster.start_all();
        Self {
            cluster,
            written: 0,
            paused: None,
            reconfigures,
            faults: Faults {
                compacts: random.chance(50),
                crashes: true,
                steps_down: true,
                drops_learners: random.chance(50),
            },
            random,
        }
    }

    /// Takes a random step, and returns its event.
    pub fn step(&mut self) -> Event {
        let event = self.choose();
        self.cluster.take(&event);
        event
    }

    /// Chooses the next step.
    pub fn choose(&mut self) -> Event {
        let ids = self.cluster.ids();
        loop {
            let id = self.random.pick(&ids).expect("the server exists");
            if self.paused == Some(id) {
                self.paused.take_if(|_| self.random.below(300) == 0);
                continue;
            }
            let Some(state) = &self.cluster.nodes[&id].state else {
                if self.random.chance(20) {
                    return Event::Start(id);
                }
                continue;
            };
            let unsaved = self.cluster.nodes[&id].unsaved.len();
            match self.random.below(100) {
                0 if self.faults.crashes && self.random.chance(50) => {
                    return Event::Crash(id, self.random.below(unsaved + 1));
                }
                1..20 if unsaved > 0 => return Event::Flush(id, 1),
                20..22 => return Event::Fire(id, Timer::Heartbeat),
                23..28 if state.receive_window.has_gap() => return Event::Fire(id, Timer::Fetch),
                22..30 => {
                    if let Some(step) = self.election(id) {
                        return step;
                    }
                }
                30 if self.faults.steps_down
                    && self.cluster.zab.config.elections == Elections::Held
                    && self.faults.drops_learners
                    && self.random.chance(50) =>
                {
                    let links = ids.iter().copied().filter(|other| *other != id);
                    let links = links.filter(|_| self.random.chance(70)).collect();
                    return Event::Input(id, Msg::Links(links));
                }
                31 if self.faults.steps_down
                    && self.cluster.zab.config.elections == Elections::Held
                    && self.random.chance(30) =>
                {
                    let disks = [DiskHealth::Healthy, DiskHealth::Slow, DiskHealth::Stalled];
                    let report = match self.random.below(5) {
                        3 => Msg::TransferLeader(None),
                        4 => Msg::Transferring(
                            ids.iter()
                                .copied()
                                .filter(|_| self.random.chance(50))
                                .collect(),
                        ),
                        disk => Msg::Disk(disks[disk]),
                    };
                    return Event::Input(id, report);
                }
                30..32 if self.faults.steps_down => {
                    if let Some(step) = self.timeout(id) {
                        return step;
                    }
                }
                32..40 if self.written < 30 && state.next_zxid().is_some() => {
                    self.written += 1;
                    let number = if self.reconfigures && self.random.chance(20) {
                        self.some_voters()
                    } else {
                        self.written
                    };
                    let mut txns = vec![number];
                    while self.has_flow_control() && txns.len() < 4 && self.random.chance(60) {
                        self.written += 1;
                        txns.push(self.written);
                    }
                    return Event::Input(id, Msg::Propose(txns));
                }
                40..42 if self.faults.compacts => return Event::Snapshot(id),
                42.. => {
                    if let Some(envelope) = self.datagram(id) {
                        return Event::Deliver(envelope);
                    }
                }
                _ => {}
            }
        }
    }

    fn has_flow_control(&self) -> bool {
        self.cluster.zab.config.flow_control.is_some()
    }

    /// Returns a transaction that proposes a random subset of the servers as the voters.
    fn some_voters(&mut self) -> u8 {
        let mut ids: Vec<u64> = self.cluster.ids().iter().map(|id| id.0).collect();
        let one = self.random.pick(&ids).expect("the server exists");
        ids.retain(|id| *id == one || self.random.chance(75));
        voters(&ids)
    }

    fn election(&mut self, id: ServerId) -> Option<Event> {
        if !matches!(self.cluster.state(id).role(), Role::Looking) {
            return None;
        }
        match self.cluster.zab.config.elections {
            Elections::Held => Some(Event::Fire(id, Timer::Finalize)),
            Elections::External => {
                let voters: Vec<_> = if self.reconfigures {
                    self.cluster.ids()
                } else {
                    self.cluster.zab.config.membership.voters.iter().collect()
                };
                // Prefer a plausible result: a leader that some server already follows.
                let followed = self.cluster.nodes.values().find_map(|node| {
                    let state = node.state.as_ref()?;
                    state.following()
                });
                let leader = match followed {
                    Some(leader) if self.random.chance(80) => leader,
                    _ => self.random.pick(&voters)?,
                };
                Some(Event::Input(id, Msg::Elected(leader)))
            }
        }
    }

    fn timeout(&mut self, id: ServerId) -> Option<Event> {
        if self.paused.is_none() && self.random.chance(20) {
            self.paused = self.cluster.leader();
        }
        let timers: Vec<_> = match self.cluster.state(id).role() {
            Role::Looking => vec![Timer::Candidate, Timer::Penalty],
            Role::Following(follower) => vec![Timer::Peer(follower.leader), Timer::Establish],
            Role::Leading(leader) => {
                let peers = leader.active.iter().filter(|_| self.faults.drops_learners);
                let others = [Timer::Discovery, Timer::LeaderTransfer, Timer::Commit];
                let other = self.random.pick(&others);
                peers
                    .map(Timer::Peer)
                    .chain([Timer::Establish])
                    .chain(other)
                    .collect()
            }
        };
        Some(Event::Fire(id, self.random.pick(&timers)?))
    }

    /// Picks a peer, and returns its latest status if the server `dst` lacks it.
    fn missing_status(&mut self, dst: ServerId) -> Option<Envelope> {
        let receiver = &self.cluster.state(dst).election;
        receiver.sent.as_ref()?;
        let src = self.random.pick(&self.cluster.ids())?;
        if self.paused == Some(src) {
            return None;
        }
        let status = self.cluster.nodes[&src]
            .state
            .as_ref()?
            .election
            .sent
            .clone()?;
        let is_missing =
            receiver.statuses.get(&src) != Some(&status) || receiver.expired.contains(src);
        let message = Message::Status(status);
        Some(Envelope { src, dst, message }).filter(|it| is_missing && self.cluster.is_kept(it))
    }

    /// Picks a message to a server, usually a recent one.
    fn datagram(&mut self, to: ServerId) -> Option<Envelope> {
        let is_recent = self.random.chance(85);
        if is_recent && let Some(status) = self.missing_status(to) {
            return Some(status);
        }
        // Old statuses end most attempts to lead, so they must be rare.
        let allows_status = self.random.chance(2);
        let sent = self.cluster.sent.iter().rev().map(|(_, it)| it);
        let allowed = sent.filter(|it| allows_status || !is_status(it));
        let recent = allowed.take(if is_recent { 30 } else { usize::MAX });
        let mut to_it: Vec<_> = recent.filter(|e| e.dst == to).collect();
        to_it.reverse();
        self.random.pick(&to_it).cloned()
    }
}

#[test]
fn walks_reach_every_witness_and_violate_no_invariant() {
    let mut missing = witnesses_except(&[STANDALONE_WITNESS, JOINING_WITNESS, RECOVERY_WITNESS]);
    for (elections, seeds) in [(Elections::External, 40), (Elections::Held, 40)] {
        with_seeds("walks_reach", seeds, |seed| {
            let mut walk = Walk::new(seed, elections);
            for _ in 0..1500 {
                walk.step();
                walk.cluster.remove_witnessed(&mut missing);
            }
        });
    }
    assert!(
        few_seeds() || missing.is_empty(),
        "no walk reached {missing:?}"
    );
}

/// Returns the number of walks that it takes to detect a mutant, and the violated invariants.
fn detect(mutant: Mutant) -> Option<(u64, Vec<&'static str>)> {
    (0..1000).find_map(|seed| {
        let elections = match seed % 2 {
            0 => Elections::External,
            _ => Elections::Held,
        };
        let mut walk = Walk::of(seed, elections, mutant);
        walk.cluster.violated = Some(Vec::new());
        for _ in 0..1500 {
            walk.step();
            let violated = walk
                .cluster
                .violated
                .clone()
                .expect("violations are collected");
            if !violated.is_empty() {
                return Some((seed + 1, violated));
            }
        }
        None
    })
}

/// The mutants that a walk cannot detect. A walk has no disk faults and no spoofed messages. It
/// does not check liveness, and it does not record the messages that a leader omits.
const UNDETECTABLE: &[Mutant] = &[
    Mutant::Unmodified,
    Mutant::DiskErrorIgnored,
    Mutant::DirectoryNotFlushed,
    Mutant::LineageAfterHistory,
    Mutant::SpoofedSenderTrusted,
    Mutant::VoterDiskWiped,
    Mutant::EmptyDisksVote,
    Mutant::ReadmittedEarly,
    Mutant::AnyNotificationSupports,
    Mutant::MalformedVoteHaltsElection,
    Mutant::UnfitServerStands,
    Mutant::VotesCycle,
    Mutant::LeaderNotPreferred,
    Mutant::StartIgnoresOtherPeers,
    Mutant::StartWaitsForAll,
    Mutant::OnlySuccessorStands,
    Mutant::FollowsFormerLeader,
    Mutant::LeaderNeverStops,
    Mutant::VetoesNotReported,
    Mutant::PenaltyIgnored,
    Mutant::SuccessorNotPreferred,
    Mutant::SuccessorNeverConfirms,
    Mutant::StalledDiskLeads,
    Mutant::RemovedGivesNoSupport,
    Mutant::LaterPromiseIgnored,
    Mutant::LateJoinerNotCaughtUp,
    Mutant::LateJoinerStaleCommit,
    Mutant::CommitPointLowered,
    Mutant::CommitWaitsForAll,
    Mutant::SyncSentOnce,
    Mutant::SnapshotNotSent,
    Mutant::SnapshotKeepsLog,
    Mutant::LearnerWaitsForever,
    // These need weighted votes or specific reconfigurations.
    Mutant::UnionIsQuorum,
    Mutant::RemovedDropsLog,
    Mutant::WeightsIgnored,
    Mutant::ReconfiguredByOld,
    Mutant::ReconfiguredByNew,
    Mutant::AcknowledgedByOld,
    Mutant::ActivatedWhenProposed,
    Mutant::ElectedByOld,
    // These need long histories or large epochs.
    Mutant::LateGapAccepted,
    Mutant::EpochSaturates,
    // This one needs batches.
    Mutant::BatchOverlapLogged,
];

#[test]
fn walks_detect_mutants() {
    let mut missed = Vec::new();
    for mutant in Mutant::ALL.iter().filter(|v| !UNDETECTABLE.contains(v)) {
        let found = detect(*mutant);
        println!("{mutant:?}: {found:?}");
        if found.is_none() {
            missed.push(*mutant);
        }
    }
    assert!(missed.is_empty(), "not caught: {missed:?}");
}

#[test]
fn steps_that_handle_early_messages_refine_the_specification() {
    let mut repairs = 0;
    with_seeds("early_messages", 100, |seed| {
        let mut walk = Walk::with_flow_control(seed, Elections::Held);
        walk.faults.steps_down = seed % 3 == 0;
        walk.faults.crashes = seed % 3 == 0;
        for _ in 0..1000 {
            let step = walk.choose();
            let last = |walk: &Walk| {
                let state = walk.cluster.nodes[&step.server()].state.as_ref();
                state.map(|state| state.storage().history.last_zxid())
            };
            let before = last(&walk);
            walk.cluster.take(&step);
            if let Event::Deliver(envelope) = &step
                && let Some(proposal) = envelope.message.proposal()
            {
                repairs += usize::from(last(&walk) > before.max(Some(proposal.batch.last_zxid())));
            }
        }
    });
    println!("{repairs} steps appended early transactions");
    assert!(few_seeds() || repairs > 50, "the walks rarely repair a gap");
}
