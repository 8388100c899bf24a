//! Tests that the reductions of the service model change neither verdicts nor client observations.
//!
//! Configurations that are too large to explore without reductions are counted, not skipped
//! silently.
//!
//! Spec: `spec/verification/service-model.md`.

use keepright_engine::search::engine::{End, Limits, Outcome};
use keepright_engine::search::intern::fingerprint;
use keepright_server_models::service::World;
use keepright_server_models::service::bounds::Bounds;
use keepright_server_models::service::bounds::Fault::{Crash, Election, Reconnect, Snapshot};
use keepright_server_models::service::oracle::catalogue::bounds;
use keepright_server_models::service::scenario::Layer;
use keepright_server_models::service::{Action, Model, mutants};
use stateright::Model as _;
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// The maximum number of states in one exploration.
const MAX_STATES: usize = 100_000;

/// A witness that can exist only between two messages to a client. With reductions, a client that
/// cannot reconnect receives both in one step.
const BETWEEN_MESSAGES: &str = "response_within_pipeline";

/// Returns small bounds that together include each kind of event.
fn small() -> [Bounds; 9] {
    [
        bounds("moves", &[Election]),
        bounds("moves", &[Crash]),
        bounds("moves", &[Reconnect]),
        bounds("registers", &[]),
        bounds("watches", &[]),
        bounds("watches", &[Snapshot]),
        bounds("multis", &[]),
        bounds("locks", &[]),
        bounds("logins", &[]).on(2),
    ]
}

fn unreduced(bounds: Bounds) -> Bounds {
    Bounds {
        unreduced: true,
        ..bounds
    }
}

/// Explores a model. Returns `None` if it has too many states.
fn explore(model: Model) -> Option<Outcome> {
    let limits = Limits {
        max_states: Some(MAX_STATES),
        ..Limits::none_in_tests(1)
    };
    let outcome = super::search(model, limits);
    (outcome.end != End::Stopped).then_some(outcome)
}

/// Returns the violated invariants and the witnesses found. Depths are not compared, because the
/// reductions merge steps.
fn found(outcome: &Outcome) -> BTreeSet<&'static str> {
    let all = outcome.discoveries.iter().map(|d| d.property);
    all.filter(|id| *id != BETWEEN_MESSAGES).collect()
}

#[test]
fn no_reduction_changes_a_verdict_of_the_service() {
    for bounds in small() {
        let full = explore(Model::unmodified(unreduced(bounds)));
        let full = full.unwrap_or_else(|| panic!("{bounds} is too large"));
        let reduced = explore(Model::unmodified(bounds)).expect("there are fewer states");

        assert_eq!(full.end, End::Complete, "{bounds}: {:?}", found(&full));
        assert_eq!(found(&reduced), found(&full), "{bounds}");
    }
}

#[test]
fn every_mutant_of_the_service_is_caught_without_reductions_too() {
    let mut too_large = Vec::new();
    for mutant in mutants::ALL {
        if mutant.bounds.scenario.layer == Layer::Zab {
            continue;
        }
        match explore(Model::new(
            unreduced(mutant.bounds),
            mutant.mutant,
            &[mutant.invariant],
        )) {
            None => too_large.push(mutant.name),
            Some(outcome) => assert_eq!(outcome.end, End::Violation, "{}", mutant.name),
        }
    }

    assert!(too_large.len() <= 5, "{too_large:?}");
}

/// Describes what clients can observe once they have received all messages: the committed
/// transactions, their results and their watches. The result is text, so that a difference is
/// readable.
fn observed(world: &World) -> String {
    let scripted = world
        .log
        .committed
        .iter()
        .filter(|entry| entry.txn.cxid > 0);
    let committed: Vec<_> = scripted
        .map(|entry| (entry.zxid, entry.txn.to_owned()))
        .collect();
    let requests = world.record.get().sent_requests();
    let results: BTreeMap<_, _> = requests
        .filter_map(|(slot, request)| Some((slot, request.ret.as_ref()?)))
        .collect();
    let clients = world.clients.iter().map(|client| {
        let client = client.get();
        let kinds = client.watches.iter().map(|watch| (watch.kind, &watch.path));
        let watches: Vec<_> = kinds.collect();
        let ghost = &client.ghost;
        let received = (ghost.event, ghost.event_caught_up, ghost.read);
        let connected = client.connection.is_some();
        (
            client.completed,
            client.ended,
            client.seen,
            watches,
            received,
            connected,
        )
    });
    let clients: Vec<_> = clients.collect();
    format!("{committed:?} {results:?} {clients:?}")
}

/// Returns every observation that is possible within the bounds.
fn observable(bounds: Bounds) -> BTreeSet<String> {
    let model = Model::unmodified(bounds);
    let mut ahead = model.init_states();
    let mut known = HashSet::new();
    let mut all = BTreeSet::new();
    while let Some(world) = ahead.pop() {
        if !known.insert(fingerprint(&world)) {
            continue;
        }
        assert!(known.len() < MAX_STATES, "{bounds} is too large");
        if !world.clients.iter().any(|client| client.has_unread()) {
            all.insert(observed(&world));
        }
        let steps = model.next_steps(&world).into_iter();
        let steps = steps.filter(|(action, _)| !loses_unread(&model, &world, action));
        ahead.extend(steps.map(|(_, next)| next));
    }
    all
}

/// Returns whether a client that cannot reconnect loses messages from a crashed server. It then
/// observes less than if it had received them, so the guarantees for that case cover this one.
fn loses_unread(model: &Model, world: &World, action: &Action) -> bool {
    match action {
        Action::DetectCrash(client) => {
            world.clients[*client].has_unread() && !model.may_return(world, *client)
        }
        _ => false,
    }
}

#[test]
fn clients_observe_the_same_with_and_without_reductions() {
    let mut differences = Vec::new();
    for bounds in small() {
        let reduced = observable(bounds);
        let full = observable(unreduced(bounds));

        let only = reduced.symmetric_difference(&full).next();
        differences.extend(only.map(|observed| format!("{bounds}: {observed}")));
    }
    assert!(differences.is_empty(), "{differences:#?}");
}
