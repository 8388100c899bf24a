//! Tests that the induction enumerates the states that the model `zab` reaches.
//!
//! An induction over too few states would pass and prove nothing. Random runs of the model, which
//! does not use the lemmas, provide an independent check.
//!
//! Spec: `spec/verification/induction.md`.

use super::zab;
use crate::rng::Rng;
use crate::zab::bounds::Bounds;
use crate::zab::model::Action;
use crate::zab::state::{Envelope, World};
use ::induction::{Observer, Server, Universe};
use ::zab::{Role, Stage};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use stateright::Model as _;
use std::collections::HashSet;
use types::{ServerId, Zxid};
use verification::Process;

/// Converts a value to the induction's convention, in which a transaction is the id of its leader
/// and not the number of the write.
fn translated<T: DeserializeOwned>(observer: &Observer, value: &impl Serialize) -> T {
    let mut value = serde_json::to_value(value).expect("it has a serial form");
    rename(observer, &mut value);
    serde_json::from_value(value).expect("it has the same form there")
}

fn rename(observer: &Observer, value: &mut Value) {
    match value {
        Value::Object(fields) => {
            let zxid = fields.get("zxid").and_then(Value::as_u64);
            if let (Some(zxid), Some(txn)) = (zxid, fields.get_mut("txn")) {
                *txn = observer.txn(Zxid(zxid)).into();
            }
            fields
                .values_mut()
                .for_each(|value| rename(observer, value));
        }
        Value::Array(values) => values.iter_mut().for_each(|value| rename(observer, value)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Converts a server, or returns `None` if it is down.
fn server(observer: &Observer, world: &World, id: ServerId) -> Option<Server> {
    let process = &world.server(id).get().process;
    let is_up = process.state.is_some();
    is_up.then(|| Server::normalized(id, translated(observer, process)))
}

/// Returns the phase of a server and whether it serves clients.
fn stage(server: &Server) -> (&'static str, bool) {
    let state = server.state.as_ref().expect("the server is up");
    let stage = match state.role() {
        Role::Looking(_) => "looking",
        Role::Following(follower) if follower.epoch.is_none() => "follows",
        Role::Following(_) => "follows in an epoch",
        Role::Leading(leader) => match leader.stage {
            Stage::Discovery { .. } => "discovery",
            Stage::NewEpoch { .. } => "proposes an epoch",
            Stage::Broadcast(_) => "leads an epoch",
        },
    };
    (stage, state.serving())
}

#[test]
#[ignore = "slow; tests/all.sh runs it"]
fn induction_enumerates_every_state_of_random_runs() {
    let universe = Universe {
        epochs: 2,
        max_history: 2,
        pending_saves: false,
        snapshots: false,
    };
    let bounds = Bounds::new(3, 2, 2, 1);
    assert_enumerates_runs(universe, bounds);
    let with_snapshots = Universe {
        snapshots: true,
        ..universe
    };
    let snapshots = 1;
    assert_enumerates_runs(
        with_snapshots,
        Bounds {
            snapshots,
            ..bounds
        },
    );
    let universe = Universe {
        max_history: 1,
        pending_saves: true,
        ..universe
    };
    assert_enumerates_runs(universe, bounds.with_pending_saves());
}

fn assert_enumerates_runs(universe: Universe, bounds: Bounds) {
    let mut observer = Observer::new(universe);
    let environment = zab().unmodified(bounds);
    let (mut servers, mut envelopes) = (HashSet::new(), HashSet::new());
    let mut stages = HashSet::new();
    for seed in 0..400 {
        let mut rng = Rng::of(seed);
        observer.reset();
        let mut world = environment.init_states().remove(0);
        for step in 0..60 {
            for id in world.ids() {
                // Only one server took a step. Observing the others again changes nothing.
                if let Some(server) = server(&observer, &world, id) {
                    observer.observe(&server);
                }
            }
            if !observer.is_within_universe() {
                break;
            }
            let at = format!("step {step} of run {seed}");
            assert!(
                observer.lists_ghost(),
                "{at}: the ghost state is not listed"
            );
            for id in world.ids() {
                if let Some(server) = server(&observer, &world, id) {
                    stages.insert(stage(&server));
                    let process = &world.server(id).get().process;
                    servers.insert((id, translated::<Process>(&observer, process)));
                    let message = format!("{at}: {server:?} is not listed");
                    assert!(observer.lists_server(server), "{message}");
                }
            }
            for envelope in world.network() {
                let envelope: Envelope = translated(&observer, envelope.get());
                envelopes.insert(envelope.clone());
                let message = format!("{at}: {envelope:?} is not listed");
                assert!(observer.lists_message(envelope), "{message}");
            }
            let mut actions = Vec::new();
            environment.actions(&world, &mut actions);
            let next = actions.into_iter();
            let next: Vec<_> = next
                .filter_map(|action| Some((action, environment.next_state(&world, action)?)))
                .collect();
            if next.is_empty() {
                break;
            }
            let (action, after) = rng.pick(&next).clone();
            if let Action::Crash { server, left } = action {
                let unsaved = &world.server(server).get().unsaved;
                for disk in &unsaved[..left.kept.into()] {
                    let disk = translated(&observer, disk);
                    observer.observe_disk(server, &disk);
                }
            }
            world = after;
        }
    }
    // Check that the runs were diverse.
    let counts = (servers.len(), envelopes.len(), stages.len());
    assert!(matches!(counts, (301.., 101.., 8)), "{counts:?}");
}
