//! Tests that a canonical state can simulate every state that it represents.

mod assumptions;
mod containment;

use super::action::Action;
use super::bounds::Bounds;
use super::cache::SearchCache;
use super::enabled::Deliveries;
use super::model;
use super::{Unbounded, unmodified};
use crate::bounded::bounds as budgets;
use crate::bounded::features::{OBSERVER, PENDING, SNAPSHOT};
use crate::bounded::model::{self as steps, Environment};
use crate::bounded::state::{Envelope, World, Writes};
use explore::checked::Checked as _;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};
use search::engine::{self, Expand, Limits, Progress};
use search::intern::Interned;
use stateright::Model;
use std::collections::{BTreeMap, BTreeSet};
use types::{Epoch, ServerId, Zxid};
use verification::Mutant;
use zab::{Difference, Message, Role, Stage, Storage};

const WIDE: Bounds = Bounds::new(3, 40).with_overlap();

/// Builds a model that checks no invariants.
fn unchecked(bounds: Bounds) -> Unbounded {
    Unbounded::new(bounds, Mutant::Unmodified, &[])
}

/// Applies an action and normalizes the result, but does not renumber it.
fn after(model: &Unbounded, memory: &SearchCache, world: &World, action: Action) -> Option<World> {
    let quotient = model.quotient(memory);
    let mut draft = quotient.draft(world);
    quotient.take(&mut draft, action)?;
    quotient.normalize(&mut draft);
    draft.budget.writes = model.environment.bounds.writes;
    Some(quotient.world(&draft))
}

/// The search uses caches and omits the deliveries that only repeat a response. The explorer and
/// the reconstruction of a path do neither.
#[test]
fn search_and_explorer_find_the_same_successors() {
    let changing = Bounds::new(2, 1).with_members(1, 1).with(SNAPSHOT);
    for bounds in [Bounds::new(3, 1).with(PENDING), changing.with_epochs(2)] {
        let model = unmodified(bounds);
        let mut memory = SearchCache::default();
        memory.grow();
        let compare = |world: &World, _| {
            if world.fingerprint.is_multiple_of(32) {
                let mut found = Vec::new();
                model.successors(&memory, std::slice::from_ref(world), &mut found);
                let found: BTreeSet<_> = found.iter().map(|it| it.state.fingerprint).collect();
                let expected = model.next_states(world).into_iter();
                assert_eq!(
                    found,
                    expected.map(|it| it.fingerprint).collect(),
                    "{world:?}"
                );
            }
        };
        let limits = Limits {
            max_states: Some(10_000),
            ..Limits::none(1)
        };
        engine::search_and_visit(&model, limits, &Progress::default(), &compare);
    }
}

/// Returns whether a message is part of a SNAP whose snapshot contains only the trimmed prefix.
/// Such a SNAP adds nothing to the response to the learner's own AckEpoch.
fn offers_nothing(inbox: &[Interned<Envelope>], repeated: &Envelope) -> bool {
    let is_empty = |other: &Envelope| {
        matches!(&other.message, Message::Sync(zab::SyncStep { epoch, step: Difference::Snap { snapshot, .. }, .. })
            if snapshot.zxid == Zxid::ZERO && Some(*epoch) == repeated.message.epoch())
    };
    let ends_it = matches!(repeated.message, Message::NewLeader(_));
    is_empty(repeated) || (ends_it && inbox.iter().any(|other| is_empty(other)))
}

/// Runs random walks without renumbering. For each step, checks that the canonical form of the
/// source state has a matching step.
#[test]
fn renumbering_commutes_with_steps() {
    let ensembles = [
        WIDE,
        Bounds::new(3, 40),
        WIDE.with(OBSERVER),
        WIDE.with(SNAPSHOT),
        WIDE.with(PENDING),
        Bounds::new(2, 40).with_overlap().with_members(2, 3),
    ];
    let models = ensembles.map(unchecked);
    for (seed, model) in (0..120).zip(models.iter().cycle()) {
        let mut memory = SearchCache::default();
        memory.grow();
        let quotient = model.quotient(&memory);
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut world = model.environment.init_states().remove(0);
        for _ in 0..100 {
            let draft = quotient.draft(&world);
            let mut actions = Vec::new();
            quotient.actions(&draft, Deliveries::All, &mut actions);
            // Make role changes rare, so that leaders live long enough to commit.
            let often = random.next_u32() % 8 > 0;
            let is_rare = |action: &Action| {
                matches!(
                    action,
                    Action::StepDown(_) | Action::Join { lost: Some(_), .. }
                )
            };
            if often && !actions.iter().all(is_rare) {
                actions.retain(|action| !is_rare(action));
            }
            let Some(chosen) = (random.next_u32() as usize).checked_rem(actions.len()) else {
                break; // No action is enabled, because a leader that is a quorum by itself did not step down.
            };
            let action = actions[chosen];
            let Some(next) = after(model, &memory, &world, action) else {
                continue;
            };
            let canonical = |world| {
                let mut draft = quotient.draft(world);
                let is_within = model.canonical(&quotient, &mut draft);
                is_within.expect("the state is within the bounds");
                quotient.world(&draft)
            };
            let before = canonical(&world);
            let after = canonical(&next);
            // The canonical state may have more messages. If a leader discarded only the shared
            // prefix, it can send a DIFF where the original had to send a SNAP.
            let covers = |other: &World| {
                let mut nodes = other.nodes.iter().zip(&after.nodes);
                (other.record, other.budget) == (after.record, after.budget)
                    && nodes.all(|(more, node)| {
                        more.process == node.process
                            && node.inbox.iter().all(|envelope| {
                                more.inbox.contains(envelope)
                                    || offers_nothing(&node.inbox, envelope)
                            })
                    })
            };
            // Exception: a non-voter adopts an epoch after it promised a later one. The canonical
            // form may omit that promise.
            let mark = |world: &World| world.server(action.step().server()).mark;
            let old = mark(&world);
            let new = mark(&next);
            let comes_back =
                old.current_epoch < new.current_epoch && new.current_epoch < new.accepted_epoch;
            // Exception: the leader responds to the outdated report of a non-voter with a DIFF that
            // starts within the shared prefix. The canonical form then keeps that prefix.
            let restores_prefix = world.ids().any(|id| {
                let length = |world: &World| world.server(id).mark.last_zxid.counter();
                id != action.step().server()
                    && !model.environment.always_votes(id)
                    && length(&after) > length(&before)
            });
            let is_step = restores_prefix
                || (comes_back && !model.environment.always_votes(action.step().server()))
                || covers(&before)
                || model.next_states(&before).iter().any(covers);
            assert!(
                is_step,
                "{}, seed {seed}, {action:?}:\n{before:?}\n=>\n{after:?}",
                model.bounds
            );
            world = next;
        }
    }
}

/// A run of the bounded model: each action with the state after it.
type Run = Vec<(steps::Action, World)>;

/// The start of an epoch in a run. The server `first` promised in step `promised`, and the leader
/// received the promise in step `at`.
struct EpochStart {
    leader: ServerId,
    epoch: Epoch,
    first: ServerId,
    promised: usize,
    at: usize,
}

fn epoch_starts(run: &Run) -> Vec<EpochStart> {
    let datagrams = run.iter().enumerate().skip(1);
    let datagrams = datagrams.filter_map(|(at, (action, _))| match action {
        steps::Action::Deliver(by) => Some((at, by)),
        _ => None,
    });
    let begun = datagrams.clone().filter_map(|(at, by)| {
        let first = by.src;
        let leader = by.dst;
        let Message::AckEpoch(zab::AckEpoch { epoch, .. }) = by.message else {
            return None;
        };
        let begins = |at: usize| has_started(&run[at].1, leader, epoch);
        if begins(at - 1) || !begins(at) {
            return None;
        }
        let promises = |(at, by): &(usize, &Interned<Envelope>)| {
            let accepted = |at: usize| run[at].1.server(first).get().mark.accepted_epoch;
            (by.src, by.dst) == (leader, first)
                && accepted(at - 1) < epoch
                && accepted(*at) == epoch
        };
        let (promised, _) = datagrams
            .clone()
            .take_while(|(later, _)| *later < at)
            .filter(promises)
            .last()?;
        Some(EpochStart {
            leader,
            epoch,
            first,
            promised,
            at,
        })
    });
    begun.collect()
}

fn has_started(world: &World, server: ServerId, epoch: Epoch) -> bool {
    matches!(world.role(server), Some(Role::Leading(leader))
        if leader.epoch() == Some(epoch) && matches!(leader.stage, Stage::Broadcast(_)))
}

/// Returns the leader and epoch that a server follows.
fn follows(world: &World, server: ServerId) -> Option<(ServerId, Epoch)> {
    match world.role(server) {
        Some(Role::Following(follower)) => Some((follower.leader, follower.epoch?)),
        _ => None,
    }
}

/// A run of the unbounded model that simulates a run of the bounded model. In this run, a server
/// keeps its role until it takes another one, all possible messages are sent, and servers promise
/// only epochs that start.
struct Shadow<'a> {
    model: &'a Unbounded,
    memory: &'a SearchCache,
    world: World,
    /// For each server, the fault that ended its role in the bounded run but is not yet applied
    /// here.
    lost: BTreeMap<ServerId, steps::Action>,
}

impl Shadow<'_> {
    fn take(&mut self, action: Action) {
        let next = after(self.model, self.memory, &self.world, action);
        let next = next.unwrap_or_else(|| panic!("{action:?} is not enabled in\n{:?}", self.world));
        self.world = next;
    }

    /// Returns the fault that ends the current role of a server in this run.
    fn loss(&mut self, server: ServerId) -> Option<steps::Action> {
        let lost = self.lost.remove(&server);
        match self.world.role(server) {
            Some(Role::Looking(_)) => {
                lost.filter(|lost| matches!(lost, steps::Action::Crash { .. }))
            }
            // Following the same leader into a later epoch is simulated by a timeout and a new
            // join.
            _ => Some(lost.unwrap_or(steps::Action::Timeout(server))),
        }
    }

    /// Makes a server join an epoch that has started.
    fn join(&mut self, server: ServerId, (leader, epoch): (ServerId, Epoch)) {
        let inbox = &self.world.node(server).get().inbox;
        let mut inbox = inbox.iter().copied();
        let proposal = inbox.find(|envelope| {
            envelope.src == leader
                && matches!(envelope.message, Message::NewEpoch(zab::NewEpoch { epoch: of, .. }) if of == epoch)
        });
        if let Some(by) = proposal {
            let lost = self.loss(server);
            self.take(Action::Join { lost, by });
        }
    }

    /// Returns whether a server has lost its role in `world`, has rejoined the same epoch, and is
    /// only delivering again what it has delivered in this run, where it has kept the role.
    fn has_delivered(&self, world: &World, server: ServerId) -> bool {
        let (Some(ours), Some(theirs)) = (self.world.state(server), world.state(server)) else {
            return false;
        };
        self.lost.contains_key(&server)
            && follows(&self.world, server) == follows(world, server)
            && ours.serving()
            && ours.committed() >= theirs.committed()
    }

    /// Simulates step number `index` of the bounded run.
    fn follow(&mut self, run: &Run, index: usize, epoch_starts: &[EpochStart]) {
        let (action, after) = &run[index];
        let server = action.server();
        match action {
            // A timeout after a crash loses nothing more, so keep the crash.
            steps::Action::Timeout(_) => {
                self.lost.entry(server).or_insert(*action);
            }
            steps::Action::Crash { .. } => {
                self.lost.insert(server, *action);
            }
            steps::Action::Restart(_) | steps::Action::Elect { .. } => {}
            steps::Action::Deliver(by) => match by.message {
                Message::NewEpoch(_) => {
                    if let Some(begins) = epoch_starts.iter().find(|b| b.promised == index) {
                        let lost = self.loss(begins.leader);
                        let first = (begins.first, self.loss(begins.first));
                        self.take(Action::StepDown([(begins.leader, lost), first]));
                        self.take(Action::BeginEpoch {
                            server: begins.leader,
                            accepted: Epoch(begins.epoch.0 - 1),
                            apart: false,
                            first: Some(begins.first),
                        });
                        // Join the servers that promised this epoch earlier and are waiting.
                        for id in after.ids().filter(|id| *id != begins.first) {
                            if follows(after, id) == Some((begins.leader, begins.epoch)) {
                                self.join(id, (begins.leader, begins.epoch));
                            }
                        }
                    } else if let Some(led) = follows(after, server)
                        && has_started(&self.world, led.0, led.1)
                    {
                        self.join(server, led);
                    }
                }
                Message::FollowerInfo(_) | Message::AckEpoch(_) => {}
                _ if after.server(server) == run[index - 1].1.server(server) => {}
                Message::Commit(_) if self.has_delivered(after, server) => {}
                _ => {
                    // Intern the same message in the unbounded model.
                    let again = smallvec::smallvec![(**by).clone()];
                    let mut again = self.model.environment.intern_envelopes(again);
                    let by = again.pop().expect("there is one");
                    self.take(Action::Step(steps::Action::Deliver(by)));
                }
            },
            _ => self.take(Action::Step(*action)),
        }
    }

    /// Returns whether a server has the same disk in both runs, ignoring promises for epochs that
    /// never start, and has every relevant message in its inbox.
    fn covers(&self, world: &World, id: ServerId) -> bool {
        let ours = self.world.node(id).get();
        let theirs = world.node(id).get();
        let accepted = ours.process.disk.accepted_epoch;
        let without_promise = |disk: &Storage<Writes>| Storage {
            accepted_epoch: Epoch(0),
            lineage: disk.known_lineage(),
            ..disk.clone()
        };
        let is_relevant = |envelope: &Interned<Envelope>| match envelope.message {
            Message::FollowerInfo(_) | Message::NewEpoch(_) | Message::AckEpoch(_) => false,
            Message::Sync(zab::SyncStep { epoch, .. })
            | Message::NewLeader(zab::NewLeader { epoch, .. }) => epoch <= accepted,
            // Ignore an Ack for an epoch with the same number and a different leader.
            Message::Ack(zab::Ack { epoch, .. }) => has_started(&self.world, id, epoch),
            _ => true,
        };
        let is_there =
            |envelope: &Interned<Envelope>| ours.inbox.iter().any(|known| **known == **envelope);
        accepted <= theirs.process.disk.accepted_epoch
            && without_promise(&ours.process.disk) == without_promise(&theirs.process.disk)
            && theirs
                .inbox
                .iter()
                .filter(|envelope| is_relevant(envelope))
                .all(is_there)
    }
}

fn run_at_random(budgets: &Environment, seed: u64) -> Run {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut world = budgets.init_states().remove(0);
    let mut run = Vec::new();
    for _ in 0..300 {
        let mut actions = Vec::new();
        budgets.actions_of_servers(&world, &mut actions);
        // Make crashes and timeouts rare, so that leaders live long enough to commit.
        let is_rare = |action: &steps::Action| {
            matches!(
                action,
                steps::Action::Timeout(_) | steps::Action::Crash { .. }
            )
        };
        let often = random.next_u32() % 20 > 0;
        actions.retain(|action| !(often && is_rare(action)));
        let Some(chosen) = (random.next_u32() as usize).checked_rem(actions.len()) else {
            continue;
        };
        if let Some(next) = budgets.next_state(&world, actions[chosen]) {
            // Restore the budget, so that all writes have the same payload, as in the unbounded
            // model.
            let budget = world.budget;
            world = World { budget, ..next };
            run.push((actions[chosen], world.clone()));
        }
    }
    run
}

#[test]
fn unbounded_model_simulates_random_bounded_runs() {
    let budgets = model::spec(WIDE).unmodified(budgets::Bounds::new(3, 9, 99, 99));
    let model = unchecked(WIDE);
    let mut memory = SearchCache::default();
    let mut epochs = 0;
    let mut delivered = 0;
    for seed in 0..300 {
        memory.grow();
        let run = run_at_random(&budgets, seed);
        let epoch_starts = epoch_starts(&run);
        let mut shadow = Shadow {
            model: &model,
            memory: &memory,
            world: model.init_states().remove(0),
            lost: BTreeMap::new(),
        };
        for (index, (action, world)) in run.iter().enumerate() {
            shadow.follow(&run, index, &epoch_starts);
            for id in world.ids() {
                // The leader has started its epoch here, but in the bounded run it has not received
                // the promise yet.
                let is_ahead =
                    |b: &EpochStart| b.leader == id && (b.promised..b.at).contains(&index);
                let covers = epoch_starts.iter().any(is_ahead) || shadow.covers(world, id);
                assert!(
                    covers,
                    "seed {seed}, step {index}, server {id}, {action:?}:\n{world:?}\n{:?}",
                    shadow.world
                );
            }
        }
        let last = &run.last().expect("there are steps").1;
        epochs += last.record.leaders.len();
        delivered += last.record.delivered.len();
    }
    assert!(epochs > 300 && delivered > 300, "{epochs}, {delivered}");
}

#[test]
fn claim_names_its_assumptions_and_is_never_vacuous() {
    let claim = |bounds| unmodified(bounds).unbounded_claim();
    assert_eq!(claim(Bounds::new(3, 0)), None);
    assert_eq!(claim(Bounds::new(1, 2)), None);
    let plain = claim(Bounds::new(3, 2)).expect("a claim");
    for assumption in [
        "instant saves",
        "fixed membership",
        "no snapshots",
        "no epoch ids",
        "election oracle",
    ] {
        assert!(plain.contains(assumption), "{plain}");
    }
    let snapshots = Bounds::new(3, 2).with(SNAPSHOT);
    assert!(!claim(snapshots).expect("a claim").contains("no snapshots"));
}
