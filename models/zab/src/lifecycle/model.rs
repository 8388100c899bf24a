//! A life with its servers, and the evaluation of its invariants.

use super::bounds::Bounds;
use super::life::servers;
use super::server::{Recent, Shared, Transition};
use super::world::{Millis, World, millis};
use crate::bounded::diagram::lane;
use keepright_engine::explore::checked::{InvariantIds, ids};
use keepright_properties::invariants::{Ensemble, Invariant, Record, Server};
use keepright_properties::{Mutant, Writes};
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_zab::{Election, State, Zab};
use std::sync::Arc;

/// After the last fault of a stage, every member serves and has delivered every request.
pub const RECOVERS: InvariantIds = ids("every_member_serves", "life_completed");

/// An idle ensemble keeps its leader and its learners.
pub const STABLE: InvariantIds = ids("idle_leader_stays", "life_completed");

/// The invariants that count the servers whose disks hold a promise or a transaction.
const OF_INTACT_DISKS: &[&str] = &[
    "committed_survives",
    "acknowledged_is_held",
    "reconfigured_by_both",
    "promised_by_quorum",
    "reconfig_survives_leader",
];

/// Returns the invariants of safety. No server of a life runs standalone, and `leadership2` implies
/// `leadership1`, whose witness one deviation does not reach.
pub fn safety() -> Vec<Invariant<Writes>> {
    let mut all = Writes::all_invariants();
    all.retain(|it| !["standalone_writes_kept", "leadership1"].contains(&it.id));
    all
}

/// Returns the ids of an invariant and of its witness. A search has room for 64 properties, so the
/// end of the life stands for the witnesses that it implies.
pub fn ids_of(invariant: &Invariant<Writes>) -> InvariantIds {
    let implied = ["leader_elected", "leader_supported", "leader_established"];
    if implied.contains(&invariant.witness_id) {
        return ids(invariant.id, RECOVERS.witness_id);
    }
    ids(invariant.id, invariant.witness_id)
}

/// A life with its bounds and its caches.
pub struct Lifecycle {
    pub(super) bounds: Bounds,
    /// The actor of each server.
    pub(super) actors: Vec<Zab<Writes>>,
    pub(super) mutant: Option<&'static str>,
    /// The invariants of safety that the search checks.
    pub(super) safety: Vec<Invariant<Writes>>,
    /// The ids of `safety`, followed by those of the checked properties of progress.
    pub(super) checked: Vec<InvariantIds>,
    pub(super) transitions: Recent<Arc<Transition>>,
    pub(super) records: Recent<Shared<Record<u8>>>,
    pub(super) evaluations: Recent<u64>,
}

impl Lifecycle {
    /// Builds the model. It checks the properties `ids`.
    pub fn new(bounds: Bounds, mutant: Option<(&'static str, Mutant)>, ids: &[&str]) -> Self {
        let all = servers(bounds.members() + bounds.life.joiners);
        let voters = servers(bounds.voters);
        let members = servers(bounds.members());
        let actor = |id| {
            let membership = if members.contains(id) {
                Membership::majority(voters.clone()).with_observers(members.difference(&voters))
            } else {
                Membership::majority(voters.union(&ServerSet::of(id)))
            };
            let mutant = mutant.map_or(Mutant::Unmodified, |it| it.1);
            Writes::actor(mutant, bounds.life.config(id, membership, bounds.members()))
        };
        let mut safety = safety();
        safety.retain(|it| ids.contains(&it.id));
        let progress = [RECOVERS, STABLE].into_iter();
        let checked = safety.iter().map(ids_of);
        let checked = checked.chain(progress.filter(|it| ids.contains(&it.id)));
        Self {
            bounds,
            actors: all.iter().map(actor).collect(),
            mutant: mutant.map(|it| it.0),
            checked: checked.collect(),
            safety,
            transitions: Recent::default(),
            records: Recent::default(),
            evaluations: Recent::default(),
        }
    }

    pub(super) fn size(&self) -> u8 {
        self.actors.len() as u8
    }

    pub(super) fn actor(&self, id: ServerId) -> &Zab<Writes> {
        &self.actors[lane(id)]
    }

    pub(super) fn heartbeat(&self) -> Millis {
        millis(self.actors[0].config.heartbeat)
    }

    /// Returns the violated invariants of safety, with one bit for each.
    pub(super) fn evaluate(&self, world: &World) -> u64 {
        let servers = world.members.iter().map(|it| it.host.observed);
        let key = servers.chain([world.record.fingerprint(), world.has_lost_disk.into()]);
        self.evaluations.get(key, || {
            // The key omits the elections, so the invariants must not receive them.
            let without_election = |state: &State<Writes>| State {
                election: Election::default(),
                ..state.clone()
            };
            let states =
                Vec::from_iter(world.ids().map(|id| world.state(id).map(without_election)));
            let state = |id| states[lane(id)].as_ref();
            self.observe(world, &state, |ensemble| {
                let all = self.safety.iter().enumerate();
                let all = all
                    .filter(|(_, it)| !(world.has_lost_disk && OF_INTACT_DISKS.contains(&it.id)));
                let violated = all.filter(|(_, it)| !it.holds(ensemble));
                violated.fold(0, |bits, (index, _)| bits | 1 << index)
            })
        })
    }

    pub(super) fn observe<'a, R>(
        &'a self,
        world: &'a World,
        state: &dyn Fn(ServerId) -> Option<&'a State<Writes>>,
        read: impl FnOnce(&Ensemble<'_, Writes>) -> R,
    ) -> R {
        let servers = world.ids().map(|id| Server {
            id,
            disk: &world.process(id).disk,
            state: state(id),
        });
        read(&Ensemble {
            zab: &self.actors[0],
            servers: &Vec::from_iter(servers),
            record: &world.record,
        })
    }
}
