//! Tests of the service model, and tests of the service that start from states of that model.

/// Returns an error with the formatted message unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+));
        }
    };
}

mod alone;
mod reductions;
mod startup;
mod sweeps;
mod tables;

use keepright_data::jute::CreateMode::{Container, Ephemeral};
use keepright_engine::explore::checked::Checked;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::search::engine::{Limits, Outcome};
use keepright_engine::search::intern::fingerprint;
use keepright_server_models::service::bounds::Fault::{Election, Expiration, Reconnect, Sweep};
use keepright_server_models::service::bounds::{Bounds, FAULTS};
use keepright_server_models::service::oracle::SWEEP_MS;
use keepright_server_models::service::oracle::catalogue::{RECORDED, bounds};
use keepright_server_models::service::scenario::{EMPTY, Scenario};
use keepright_server_models::service::script::Op::{Close, Create, Multi, Set};
use keepright_server_models::service::script::{ExpiringKind, client};
use keepright_server_models::service::{Action, Model, Mutant, Server, World, mutants, replica};
use keepright_types::ServerId;
use stateright::Model as _;
use std::collections::HashSet;

/// The result of a check. An error describes what the server does wrong.
type Verdict = Result<(), String>;

/// Runs the search that the library has compiled, because this crate is not optimized.
fn search(model: Model, limits: Limits) -> Outcome {
    Box::<dyn Exploration>::from(model).run(limits, "").outcome
}

/// Returns all states of a small model.
fn reachable(model: &Model) -> Vec<World> {
    let mut ahead = model.init_states();
    let mut known = HashSet::new();
    let mut all = Vec::new();
    while let Some(world) = ahead.pop() {
        if known.insert(fingerprint(&world)) {
            ahead.extend(model.next_states(&world));
            all.push(world);
        }
    }
    all
}

/// Runs `check` on each state of a server in a scenario with container and TTL znodes.
fn from_each_server(check: fn(&Server, &keepright_service::Config) -> Verdict) {
    const SCENARIO: Scenario = Scenario {
        clients: &[client(2, 1).sends(&[
            Multi(&[
                Create("/c", Container),
                Create("/c/x", Ephemeral),
                Create("/d", Container),
            ]),
            Set("/t", -1),
            Create("/t/x", Ephemeral),
            Close,
        ])],
        expiring: &[("/t", ExpiringKind::Ttl)],
        ..EMPTY
    };
    let model = Model::unmodified(Bounds::new(&SCENARIO).on(2).with(Sweep, 1));
    let mut known = HashSet::new();
    for world in reachable(&model) {
        for (index, server) in world.servers.iter().enumerate() {
            if known.insert(server.fingerprint())
                && let Err(what) = check(server, &model.config(server))
            {
                panic!(
                    "if server {} leads from here on, it {what}:\n{world:?}",
                    index + 1
                );
            }
        }
    }
}

#[test]
fn unused_znodes_are_deleted_in_time() {
    from_each_server(|server, config| sweeps::check(server, config, SWEEP_MS));
}

#[test]
fn sessions_start_in_rare_circumstances() {
    from_each_server(startup::check);
}

#[test]
fn recorded_bounds_cover_every_mutant() {
    for case in mutants::ALL {
        let own = case.bounds;
        let covers = |it: &Bounds| {
            it.scenario == own.scenario
                && it.servers == own.servers
                && it.operations >= own.operations
                && FAULTS
                    .iter()
                    .all(|(fault, _)| it.budget[*fault] >= own.budget[*fault])
        };
        let mut recorded = RECORDED.iter().chain(replica::catalogue::RECORDED);
        assert!(recorded.any(covers), "{}: {own}", case.name);
    }
}

#[test]
fn linearizability_violation_names_the_deletion_of_an_unused_znode() {
    let id = "writes_linearizable";
    let model = Model::new(
        bounds("ttl", &[Sweep, Sweep, Expiration]),
        Mutant::ReplyWhenForwarded,
        &[id],
    );
    let send = Action::Send {
        client: 0,
        server: ServerId(2),
        op: &Set("/t", -1),
    };
    let mut world = model.init_states().remove(0);
    for action in [Action::Sweep, Action::Sweep, Action::Expire(1), send] {
        world = model.next_state(&world, action).expect("it has an effect");
    }
    let why = model
        .explain(id, None, &world)
        .expect("no set has that result");
    assert!(
        why.contains("the leader's deletion of the unused /t"),
        "{why}"
    );
    assert!(why.contains("client 2's expiry"), "{why}");
}

#[test]
fn state_counts_do_not_depend_on_the_number_of_threads() {
    let [one, four] = [1, 4].map(|threads| {
        let outcome = search(
            Model::unmodified(bounds("watches", &[Election])),
            Limits::none_in_tests(threads),
        );
        (outcome.distinct, outcome.generated, outcome.depth)
    });
    assert_eq!(one, four);
}

/// The model compares a read with the response of the view only if there is one.
#[test]
fn initial_state_has_a_read_view() {
    let model = Model::unmodified(bounds("watches", &[]));
    let server = model.init_states()[0].servers[1];
    let service = server.service().expect("it runs");
    let id = service.connections().next().expect("it has a client").id;
    let view = service.view(&model.config(&server));
    assert!(view.is_some_and(|it| it.session_view(id).is_some()));
}

#[test]
fn hashed_and_exact_state_counts_agree() {
    for bounds in [
        bounds("moves", &[Reconnect]),
        bounds("locks", &[]),
        bounds("registers", &[Election]),
    ] {
        let model = Box::<dyn Exploration>::from(Model::unmodified(bounds.sending(1)));
        let compared = model.compare(Limits::none_in_tests(1));
        assert!(compared.agree(), "{}", compared.line());
    }
}
