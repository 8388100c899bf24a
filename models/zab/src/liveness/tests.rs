//! Tests of the fair scheduler and of convergence within small bounds.

use super::recovery_time::ConvergenceModel;
use super::scheduler::{Length, RoundState, Schedule};
use crate::bounded::bounds::Bounds;
use crate::bounded::catalogue;
use crate::bounded::countdown::Timers;
use crate::bounded::graph::LinkGraph;
use crate::bounded::model::Environment;
use crate::bounded::state::{Process, World, Writes};
use keepright_engine::explore;
use keepright_engine::search::engine::{self, Limits, Progress};
use keepright_properties::runtime::Input;
use keepright_properties::{Mutant, torn};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{
    Config, Decision, EpochRecord, Fitness, History, Msg, PeerRole, Role, Snapshot, State, Storage,
};
use std::collections::BTreeSet;
use std::sync::Mutex;

const LIMITS: Limits = Limits::none_in_tests(2);

fn checked(model: &str, bounds: Bounds, mutant: Mutant) -> ConvergenceModel {
    let spec = catalogue::find(model).expect("a model of the catalogue");
    ConvergenceModel::new(spec, bounds, mutant)
}

/// A change in these numbers means that the protocol, the scheduler or the environment changed.
/// Explain it in the commit message. Delayed messages from one sender arrive in the order of their
/// hashes, so a new field of a message can also change them.
#[test]
fn every_state_converges_within_the_recorded_rounds() {
    let recorded = [
        ("zab", Bounds::new(3, 1, 1, 0), 26),
        ("ensemble", Bounds::new(2, 1, 1, 0), 12),
        // In this configuration, a server waits for a better vote.
        ("ensemble", Bounds::new(3, 1, 0, 0), 11),
        ("ensemble", Bounds::new(2, 1, 0, 1).with_pending_saves(), 19),
    ];
    for (model, bounds, most) in recorded {
        let checked = checked(model, bounds, Mutant::Unmodified);
        let outcome = checked.check(LIMITS, false);
        assert!(outcome.is_complete, "{model} {bounds}");
        assert_eq!(outcome.failure, None);
        let found = outcome.recoveries();
        let rounds = found.iter().map(|found| found.slowest.length.rounds).max();
        assert_eq!(rounds, Some(most), "{model} {bounds}");
        let very_late = found.last().expect("there are schedules").slowest;
        assert_eq!(
            (very_late.schedule, very_late.length.rounds),
            (Schedule::VeryLate, 0),
            "old messages must not disturb a converged ensemble"
        );
    }
}

#[test]
fn every_state_is_measured() {
    let checked = checked("ensemble", Bounds::new(2, 1, 1, 0), Mutant::Unmodified);
    let outcome = checked.check(LIMITS, false);
    let search = engine::search(&checked.model, LIMITS, &Progress::default());
    assert_eq!(outcome.recoveries()[0].states(), search.distinct);
}

#[test]
fn each_round_shortens_the_remaining_run_by_one() {
    let checked = checked("ensemble", Bounds::new(3, 0, 0, 0), Mutant::Unmodified);
    let scheduler = checked.under(Schedule::Restart);
    let world = stateright::Model::init_states(&checked.model).remove(0);
    let mut ensemble = scheduler.start_from(&world);
    let (whole, _) = scheduler.walk(ensemble.clone()).expect("it converges");
    for gone in 0..whole.rounds {
        assert!(!scheduler.is_converged(&ensemble), "after {gone} rounds");
        let (left, _) = scheduler.walk(ensemble.clone()).expect("it converges");
        assert_eq!(left.rounds, whole.rounds - gone);
        ensemble = scheduler.round(&ensemble).0;
    }
    assert!(scheduler.is_converged(&ensemble));
}

#[test]
fn votes_cycle_only_where_the_epochs_differ() {
    let checked = checked("election", Bounds::new(3, 0, 0, 0), Mutant::VotesCycle);
    let stuck = Mutex::new(Vec::new());
    let look = |world: &World, _| {
        if !explore::checked::Checked::violated(&checked.model, world).is_empty() {
            stuck
                .lock()
                .expect("no thread panics with this lock")
                .push(world.clone());
        }
    };
    let limits = Limits {
        stop_at_first: false,
        ..Limits::none_in_tests(1)
    };
    engine::search_and_visit(&checked.model, limits, &Progress::default(), &look);
    let stuck = stuck.into_inner().expect("no thread panics with this lock");
    assert!(!stuck.is_empty());
    for world in &stuck {
        let epochs: BTreeSet<_> = world
            .ids()
            .map(|id| world.server(id).disk.current_epoch)
            .collect();
        assert!(epochs.len() > 1, "{epochs:?}");
    }
}

/// Returns the converged ensemble with one more write that only the leader has.
fn with_a_write_at(model: &Environment, ensemble: &RoundState, leader: ServerId) -> RoundState {
    let mut ensemble = ensemble.clone();
    let member = &mut ensemble.members[leader.0 as usize - 1];
    let process = &member.process.get().process;
    let written = model.handle(leader, process, &[Input::Local(Msg::Propose(vec![1]))]);
    let (step, has_effect) = written.expect("the leader is up");
    assert!(has_effect, "it is established");
    member.process = model.intern_process(step.process);
    ensemble
}

/// Returns every undirected graph on five servers.
fn graphs_of_five() -> impl Iterator<Item = LinkGraph> {
    (0..1 << 10).map(|number| {
        let mut pair = 0;
        LinkGraph::mutual(5, |_, _| {
            pair += 1;
            number >> (pair - 1) & 1 == 1
        })
    })
}

/// Runs five servers under every undirected graph, starting from each possible leader, which alone
/// has the newest transaction. Returns the highest number of rounds and the number of runs that end
/// with a leader. The error names a graph that does not converge.
fn lead_five(mutant: Mutant) -> Result<(u16, usize), String> {
    let checked = checked("links", Bounds::new(5, 0, 0, 0), mutant);
    let within = |graph| checked.under(Schedule::Links(graph));
    let world = stateright::Model::init_states(&checked.model).remove(0);
    let all: ServerSet = world.ids().collect();
    let mut worst = Length::default();
    let mut led = 0;
    for hub in world.ids() {
        let star = LinkGraph::mutual(5, |one, other| one == hub || other == hub);
        let walk = within(star).walk(within(star).start_from(&world));
        let (_, ensemble) = walk.ok_or_else(|| format!("no leader is elected when {star}"))?;
        let ensemble = with_a_write_at(&checked.model, ensemble, hub);
        for graph in graphs_of_five() {
            let what = || format!("after server {hub} has led, where {graph}");
            let walk = within(graph).walk(ensemble.clone());
            let (length, end) = walk.ok_or_else(what)?;
            let has_leader = end.up().any(|(_, state)| state.is_leading());
            let can_lead = |id| graph.links(id, all.clone()).len() >= 2;
            assert_eq!(has_leader, world.ids().any(can_lead), "{}", what());
            worst = worst.max(length);
            led += usize::from(has_leader);
        }
    }
    Ok((worst.rounds, led))
}

#[test]
fn five_servers_elect_a_leader_whenever_one_is_connected_to_a_quorum() {
    let (rounds, led) = lead_five(Mutant::Unmodified).expect("it converges in each");
    // There are 1,024 graphs for each of the five initial leaders.
    assert_eq!(led, 5 * LED, "after {rounds} rounds at most");
}

/// The number of graphs on five servers in which some server has at least two neighbours.
const LED: usize = 1024 - 26;

/// Server 2 votes for server 1. Server 3 has the most recent history, whose quorum needs server 4,
/// which has another leader. The model `election_ends` has too few servers for this.
#[test]
fn candidate_does_not_start_if_the_stop_rule_would_apply() {
    let majority = |ids: &[u64]| Membership::majority(ids.iter().copied().map(ServerId).collect());
    let me = ServerId(1);
    let actor = |mutant| Writes::actor(mutant, Config::new(majority(&[1, 2, 3])));
    let real = actor(Mutant::Unmodified);
    let mut state = State::restored(disk(&[1]), Role::Looking);
    state.links = Some(majority(&[2, 3, 4]).voters);
    let own = real.status(me, &state);
    for (peer, counter, voters, role) in [
        (2, 2, &[1, 2, 3][..], PeerRole::Looking(Some(me))),
        (3, 3, &[3, 4], PeerRole::Looking(None)),
        (4, 2, &[1, 2, 3], PeerRole::Following(ServerId(5))),
    ] {
        let mut status = own.clone();
        (status.role, status.fitness) = (role, Fitness::Unable);
        status.facts.history.last_zxid = Zxid::new(Epoch(1), counter);
        status.facts.voter_info.now = majority(voters);
        status.facts.voter_info.source = keepright_zab::MembershipSource::Reconfiguration;
        state
            .election
            .statuses
            .insert(ServerId(peer), status.into());
    }
    assert_eq!(real.decide(me, &state), Decision::Stay);
    let mutant = actor(Mutant::StartIgnoresOtherPeers);
    assert_eq!(mutant.decide(me, &state), Decision::Lead);
}

/// Returns a disk with one transaction in each of these epochs. Each epoch extends the previous
/// one, and the last is the current epoch.
fn disk(epochs: &[u32]) -> Storage<Writes> {
    let mut disk = Storage::default();
    for epoch in epochs.iter().copied().map(Epoch) {
        begin(&mut disk, epoch);
        disk.history.append(Zxid::new(epoch, 1), epoch.0 as u8);
    }
    disk
}

fn begin(disk: &mut Storage<Writes>, epoch: Epoch) {
    disk.lineage = disk.lineage.begin(EpochRecord {
        epoch,
        id: EpochId::NONE,
        after: disk.history.last_zxid(),
    });
    (disk.accepted_epoch, disk.current_epoch) = (epoch, epoch);
}

/// Server 3 has missed two epochs, and the disk of server 2 is empty. They cannot start an epoch.
/// Returns whether a write is committed without a long timeout after server 1 has started.
fn admits_third_server() -> bool {
    let checked = checked("health", Bounds::new(3, 0, 0, 0), Mutant::Unmodified);
    let model = &checked.model;
    let waiting = checked.under(Schedule::Down);
    let mut ensemble = waiting.start_from(&stateright::Model::init_states(model).remove(0));
    let empty = Storage {
        disk_state: keepright_zab::DiskState::Wiped,
        ..Storage::default()
    };
    ensemble.members[0].process = model.intern_process(Process::down(disk(&[1, 2, 3])));
    for (id, disk) in [(2, empty), (3, disk(&[1]))] {
        let started = model
            .start(ServerId(id), &disk)
            .expect("the disk is complete");
        ensemble.members[id as usize - 1].process = model.intern_process(started.process);
    }
    for _ in 0..6 {
        ensemble = waiting.round(&ensemble).0;
    }
    // There is no server 4, so this schedule only disables the long timeouts.
    checked
        .under(Schedule::HungDisk(ServerId(4)))
        .walk(ensemble)
        .is_some()
}

#[test]
fn servers_that_depend_on_an_empty_disk_admit_the_third_server() {
    assert!(admits_third_server());
}

/// Returns whether three servers converge after a power loss, for every partial result of the save
/// `after` on the disk of server 1.
fn converges_after_power_loss(
    mutant: Mutant,
    before: &Storage<Writes>,
    after: &Storage<Writes>,
) -> bool {
    let checked = checked("zab", Bounds::new(3, 0, 0, 0), Mutant::Unmodified);
    let scheduler = checked.under(Schedule::Restart);
    let world = stateright::Model::init_states(&checked.model).remove(0);
    let torn = torn::between(mutant, before, after);
    assert!(!torn.is_empty());
    torn.into_iter().all(|left| {
        let mut ensemble = scheduler.start_from(&world);
        for (member, disk) in ensemble
            .members
            .iter_mut()
            .zip([left, disk(&[1, 3]), disk(&[1, 3])])
        {
            member.timers = Timers::default();
            member.process = checked.model.intern_process(Process {
                disk,
                unsaved: Vec::new(),
                state: None,
            });
        }
        scheduler.walk(ensemble).is_some()
    })
}

/// The current epoch has no transactions yet and extends the transaction that is being truncated.
#[test]
fn server_restarts_after_power_loss_during_truncation() {
    let mut before = disk(&[1]);
    before.history.append(Zxid::new(Epoch(1), 2), 9);
    begin(&mut before, Epoch(2));
    before.accepted_epoch = Epoch(3);
    let after = Storage {
        history: disk(&[1]).history,
        lineage: disk(&[1]).lineage,
        ..before.clone()
    };
    assert!(converges_after_power_loss(
        Mutant::Unmodified,
        &before,
        &after
    ));
    let broken = Mutant::LineageAfterHistory;
    assert!(!converges_after_power_loss(broken, &before, &after));
}

/// If the new history kept the voters of the old lineage, the leader would reject it as diverged.
#[test]
fn server_rejoins_after_power_loss_during_snapshot_installation() {
    let leader = disk(&[1, 3]);
    let before = Storage {
        accepted_epoch: Epoch(3),
        ..disk(&[1])
    };
    let snapshot = Snapshot {
        zxid: leader.history.last_zxid(),
        state: leader.history.entries().clone(),
    };
    let mut after = Storage {
        history: History::from_snapshot(snapshot),
        current_epoch: Epoch(1),
        ..leader
    };
    after.history.append(Zxid::new(Epoch(3), 2), 9);
    assert!(converges_after_power_loss(
        Mutant::Unmodified,
        &before,
        &after
    ));
    let broken = Mutant::LineageAfterHistory;
    assert!(!converges_after_power_loss(broken, &before, &after));
}
