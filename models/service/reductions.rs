//! What the model of the service leaves out loses nothing: reduced and full exploration come to the same verdicts, and
//! clients observe the same.
//!
//! Spec: `spec/5-service.md`, "What is checked of it". What it must never do: call a reduction
//! harmless where it was not compared; what is too large to be explored in full is counted.

use super::bounds::Bounds;
use super::record::SLOTS;
use super::state::World;
use super::successors::has_mail;
use super::{Action, Model, faithful, mutants, script};
use console::outln;
use search::engine::{self, End, Limits, Outcome, Progress};
use search::intern::fingerprint;
use stateright::Model as _;
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// More states than this are not explored here.
const MANY: usize = 100_000;

/// The witness that is a state between two messages which a client that will not come back reads at once.
const BETWEEN_MESSAGES: &str = "write_completed_before_another";

/// Small bounds with each kind of event.
fn small() -> [Bounds; 9] {
    let of = |name| Bounds::new(script::find(name).expect("it is there"));
    [
        of("moves").with(1, 0, 0, 0),
        of("moves").with(0, 1, 0, 0),
        of("moves").with(0, 0, 1, 0),
        of("registers"),
        of("watches"),
        Bounds {
            snapshots: 1,
            ..of("watches")
        },
        of("multis"),
        of("locks"),
        of("secrets"),
    ]
}

/// `None` if there are too many states.
fn explore(model: &Model) -> Option<Outcome> {
    let limits = Limits {
        max_states: Some(MANY),
        ..Limits::none_in_tests(2)
    };
    let outcome = engine::search(model, limits, &Progress::default());
    (outcome.end != End::Stopped).then_some(outcome)
}

/// The invariants that fell and the witnesses that were found. (Not their depth: to read a message is a step.)
fn found(outcome: &Outcome) -> BTreeSet<&'static str> {
    let all = outcome.discoveries.iter().map(|d| d.property);
    all.filter(|id| *id != BETWEEN_MESSAGES).collect()
}

#[test]
fn no_reduction_changes_a_verdict_of_the_service() {
    for bounds in small() {
        let full = explore(&faithful(bounds.without_reductions()));
        let full = full.unwrap_or_else(|| panic!("{bounds} is too large"));
        let reduced = explore(&faithful(bounds)).expect("there are fewer states");
        outln!("{bounds}: {} of {}", reduced.distinct, full.distinct);
        assert_eq!(full.end, End::Complete, "{bounds}: {:?}", found(&full));
        assert_eq!(found(&reduced), found(&full), "{bounds}");
    }
}

#[test]
fn every_mutant_of_the_service_is_caught_without_reductions_too() {
    let mut too_large = Vec::new();
    for mutant in mutants::ALL {
        let mut case = mutant.case();
        case.bounds = case.bounds.without_reductions();
        match explore(&case.model()) {
            None => too_large.push(mutant.name),
            Some(outcome) => assert_eq!(outcome.end, End::Violation, "{}", mutant.name),
        }
    }
    outln!("not compared: {too_large:?}");
    assert!(too_large.len() <= 4, "{too_large:?}");
}

/// What clients can tell of a state in which they have read everything: what is committed, which answers they have had,
/// and what they still wait for. In words, so that a difference can be read.
fn observed(world: &World) -> String {
    let scripted = world
        .log
        .committed
        .iter()
        .filter(|entry| entry.txn.cxid > 0);
    let committed: Vec<_> = scripted
        .map(|entry| (entry.zxid, entry.txn.to_owned()))
        .collect();
    let slots = 0..world.clients.len() * usize::from(SLOTS);
    let answers: BTreeMap<_, _> = slots
        .filter_map(|slot| Some((slot, world.record.get().ret(slot)?)))
        .collect();
    let clients = world.clients.iter().map(|client| {
        let client = client.get();
        let kinds = client.watches.iter().map(|watch| (watch.kind, watch.path));
        let watches: Vec<_> = kinds.collect();
        let ghost = &client.ghost;
        let heard = (ghost.event, ghost.event_caught_up, ghost.read);
        let connected = client.connection.is_some();
        (
            client.answered,
            client.ended,
            client.seen,
            watches,
            heard,
            connected,
        )
    });
    let clients: Vec<_> = clients.collect();
    format!("{committed:?} {answers:?} {clients:?}")
}

/// All that clients can observe within the bounds.
fn observable(bounds: Bounds) -> BTreeSet<String> {
    let model = faithful(bounds);
    let mut ahead = model.init_states();
    let (mut known, mut all) = (HashSet::new(), BTreeSet::new());
    while let Some(world) = ahead.pop() {
        if !known.insert(fingerprint(&world)) {
            continue;
        }
        assert!(known.len() < MANY, "{bounds} is too large");
        if !world.clients.iter().any(|client| has_mail(client.get())) {
            all.insert(observed(&world));
        }
        let steps = model.next_steps(&world).into_iter();
        let steps = steps.filter(|(action, _)| !loses_mail(&model, &world, action));
        ahead.extend(steps.map(|(_, next)| next));
    }
    all
}

/// Whether a client that will not come back loses what a server that has crashed had sent to it. It knows less than if it had
/// read that, and nothing follows: so every promise that holds for who has read it holds for this one.
fn loses_mail(model: &Model, world: &World, action: &Action) -> bool {
    match action {
        Action::Break(client) => {
            has_mail(world.clients[*client].get()) && !model.may_return(world, *client)
        }
        _ => false,
    }
}

#[test]
fn clients_observe_the_same_with_and_without_reductions() {
    let mut differences = Vec::new();
    for bounds in small() {
        let (reduced, full) = (observable(bounds), observable(bounds.without_reductions()));
        outln!("{bounds}: {} and {}", reduced.len(), full.len());
        let only = reduced.symmetric_difference(&full).next();
        differences.extend(only.map(|observed| format!("{bounds}: {observed}")));
    }
    assert!(differences.is_empty(), "{differences:#?}");
}
