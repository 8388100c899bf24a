//! A life with its servers, and the evaluation of its invariants.

use super::bounds::Bounds;
use super::life::servers;
use super::server::{Recent, Shared, Transition, new_disk};
use super::world::{File, Millis, World, millis};
use crate::bounded::diagram::lane;
use keepright_engine::explore::checked::{InvariantIds, ids};
use keepright_engine::search::intern::fingerprint;
use keepright_properties::invariants::{Ensemble, Invariant, Record, Server};
use keepright_properties::prelude::*;
use keepright_properties::{Mutant, Writes};
use keepright_types::ServerId;
use keepright_types::quorum::Membership;
use keepright_zab::{Election, State, Zab};
use std::sync::{Arc, OnceLock};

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

/// The number of different files.
const FILES: usize = 1 << u8::BITS;

/// Returns the invariants of safety. No server of a life starts a second ensemble, and `leadership2` implies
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
    /// The actor with the first membership, against which the invariants are checked.
    pub(super) first: Zab<Writes>,
    /// The actor of each server for each file, which is created when a run needs it.
    actors: Vec<OnceLock<Zab<Writes>>>,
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
        let bug = mutant.map_or(Mutant::Unmodified, |it| it.1);
        let size = usize::from(bounds.members() + bounds.life.joiners);
        let mut safety = safety();
        safety.retain(|it| ids.contains(&it.id));
        let progress = [RECOVERS, STABLE].into_iter();
        let checked = safety.iter().map(ids_of);
        let checked = checked.chain(progress.filter(|it| ids.contains(&it.id)));
        Self {
            bounds,
            first: actor(
                bounds,
                bug,
                ServerId(1),
                File::listing(servers(bounds.voters)),
            ),
            actors: (0..size * FILES).map(|_| OnceLock::new()).collect(),
            mutant: mutant.map(|it| it.0),
            checked: checked.collect(),
            safety,
            transitions: Recent::default(),
            records: Recent::default(),
            evaluations: Recent::default(),
        }
    }

    pub(super) fn size(&self) -> u8 {
        self.bounds.members() + self.bounds.life.joiners
    }

    /// Returns the actor that the server `id` runs with its present file.
    pub(super) fn actor(&self, world: &World, id: ServerId) -> &Zab<Writes> {
        let file = world.member(id).present_file();
        let slot = &self.actors[lane(id) * FILES + usize::from(file.0)];
        slot.get_or_init(|| actor(self.bounds, self.first.mutant(), id, file))
    }

    pub(super) fn heartbeat(&self) -> Millis {
        millis(self.first.config.heartbeat)
    }

    /// Returns the violated invariants of safety, with one bit for each.
    pub(super) fn evaluate(&self, world: &World) -> u64 {
        let servers = world.members.iter().map(|it| it.host.observed);
        let key = servers.chain([
            world.record.fingerprint(),
            world.has_lost_disk.into(),
            fingerprint(&world.foreign),
        ]);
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
                let all = all
                    .filter(|(_, it)| world.foreign.is_none() || it.id != "member_never_rejected");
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
        let empty = new_disk();
        let servers = world.ids().map(|id| Server {
            id,
            disk: if world.is_apart(id) {
                &empty
            } else {
                &world.process(id).disk
            },
            state: state(id).filter(|_| !world.is_apart(id)),
        });
        read(&Ensemble {
            zab: &self.first,
            servers: &Vec::from_iter(servers),
            record: &world.record,
        })
    }
}

/// Returns the actor of the server `id`. Its file also lists the observers of the first membership.
fn actor(bounds: Bounds, mutant: Mutant, id: ServerId, file: File) -> Zab<Writes> {
    let voters = file.voters();
    let observers = servers(bounds.members()).difference(&servers(bounds.voters));
    let members = (file != File::STANDALONE).then(|| {
        Membership::majority(voters.clone()).with_observers(observers.difference(&voters))
    });
    Writes::actor(mutant, bounds.life.config(id, members, bounds.members()))
}
