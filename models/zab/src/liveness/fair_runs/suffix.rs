//! The fault-free suffix of a run: its states, its transitions and their fairness classes.
//!
//! Every transition runs the production handlers. Only the messages that their sender retransmits
//! arrive. They follow from the states of the servers, so a state of the suffix has no network.
//!
//! Spec: `spec/verification/liveness.md`.

use crate::bounded::model::{Action, Environment};
use crate::bounded::state::{Budget, CachedProcess, Envelope, Inbox, Process, World, Writes};
use crate::bounded::statuses::is_status;
use keepright_engine::search::fair::{Branching, Class, Step};
use keepright_engine::search::intern::Interned;
use keepright_engine::search::memo::Memo;
use keepright_engine::search::panics::{Panic, catch};
use keepright_properties::invariants::Record;
use keepright_properties::runtime::Input;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_zab::{Message, Role, State, Storage, Timer};

/// The number of epochs that a suffix may add, apart from those that its writes need. A run that
/// proposes more ends there as a violation, which keeps the graph finite.
const MAX_NEW_EPOCHS: u32 = 6;

/// Generates the graph of the fault-free runs of one model.
pub struct Suffix<'a> {
    pub model: &'a Environment,
    /// An empty record. The liveness properties do not read the past.
    record: Interned<Record<u8>>,
    /// A server that never starts again, so that its disk does not matter.
    stopped: Interned<CachedProcess>,
    max_epoch: u32,
    /// The panics, by the fingerprint of the state whose steps have caused them.
    panics: Memo<&'static Panic>,
}

impl Branching for Suffix<'_> {
    type State = World;

    fn steps(&self, world: &World) -> Vec<Step<World>> {
        let transitions = catch(|| self.transitions(world)).unwrap_or_else(|panic| {
            self.panics
                .insert((world.fingerprint, 0), Box::leak(Box::new(panic)));
            Vec::new()
        });
        transitions.into_iter().map(|(_, step)| step).collect()
    }
}

impl<'a> Suffix<'a> {
    /// Creates the generator for the runs whose faults end in one of the states `ends`.
    pub fn new(model: &'a Environment, ends: &[World]) -> Self {
        let latest = ends.iter().map(latest_epoch).max().unwrap_or_default();
        Self {
            model,
            record: model.intern_record(Record::default()),
            stopped: model.intern_process(Process::down(Storage::default())),
            max_epoch: latest + MAX_NEW_EPOCHS + u32::from(model.bounds.writes),
            panics: Memo::default(),
        }
    }

    /// Returns the first states of the suffix if the faults end in `end`. Either all servers keep
    /// running, or one that the others do not need for a quorum stops permanently.
    pub fn starts(&self, end: &World) -> Vec<World> {
        let is_spare = |spare: &ServerId| {
            let others = end.ids().filter(|id| id != spare).collect();
            self.model.zab.config.membership.is_quorum(&others)
        };
        let start = |stops: Option<ServerId>| {
            let server = |id| {
                if Some(id) == stops {
                    self.stopped
                } else {
                    end.server(id)
                }
            };
            self.state(&Vec::from_iter(end.ids().map(server)), end.budget.writes)
        };
        let spare = end.ids().filter(is_spare).map(Some);
        [None].into_iter().chain(spare).map(start).collect()
    }

    /// Returns all transitions from a state, in a deterministic order.
    pub fn transitions(&self, world: &World) -> Vec<(Action, Step<World>)> {
        let mut all = Vec::new();
        if self.has_too_many_epochs(world) {
            return all;
        }
        for action in self.enabled(world) {
            let Some(taken) = self.model.step_of(world, action) else {
                continue;
            };
            let server = |id| {
                if id == taken.server {
                    taken.after
                } else {
                    world.server(id)
                }
            };
            let writes = world.budget.writes - u8::from(matches!(action, Action::Write(_)));
            let step = Step {
                to: self.state(&Vec::from_iter(world.ids().map(server)), writes),
                class: class(action),
            };
            if all.iter().all(|(_, known)| *known != step) {
                all.push((action, step));
            }
        }
        all
    }

    /// Returns the panic of a step from an explored state. A run ends there as a violation.
    pub fn panic_in(&self, world: &World) -> Option<&Panic> {
        self.panics.find((world.fingerprint, 0))
    }

    /// Returns whether a run ends in this state because of [`MAX_NEW_EPOCHS`].
    pub fn has_too_many_epochs(&self, world: &World) -> bool {
        latest_epoch(world) > self.max_epoch
    }

    /// Returns the enabled actions.
    fn enabled(&self, world: &World) -> Vec<Action> {
        let changes_server = |action: &Action| {
            let step = self.model.step_of(world, *action);
            step.is_some_and(|step| step.after != world.server(step.server))
        };
        let repeated = self.repeated_messages(world);
        let mut enabled: Vec<_> = repeated.iter().copied().map(Action::Deliver).collect();
        enabled.extend(world.ids().map(Action::Heartbeat));
        let saving = world
            .ids()
            .filter(|id| !world.server(*id).unsaved.is_empty());
        enabled.extend(saving.map(Action::Flush));
        enabled.retain(changes_server);
        // The model `election_ends` covers all delays of statuses. Here they would multiply the
        // states of the later phases.
        let delivers_status =
            |it: &Action| matches!(it, Action::Deliver(envelope) if is_status(envelope));
        if enabled.iter().any(delivers_status) {
            enabled.retain(delivers_status);
            return enabled;
        }
        // The wait for a better vote is longer than any of those steps takes, and all other
        // timeouts are longer still.
        if enabled.is_empty() {
            enabled.extend(world.ids().map(Action::Finalize).filter(changes_server));
        }
        if enabled.is_empty() {
            let waiting = world
                .ids()
                .filter(|id| self.times_out(world, *id, &repeated));
            enabled.extend(waiting.map(Action::Timeout));
        }
        if world.budget.writes > 0 {
            let accepts = |id: &ServerId| world.state(*id).and_then(State::next_zxid).is_some();
            enabled.extend(world.ids().filter(accepts).map(Action::Write));
        }
        enabled
    }

    /// Returns the messages that the servers keep sending while their states do not change: those
    /// of the heartbeats, and the responses that these cause.
    fn repeated_messages(&self, world: &World) -> Vec<Interned<Envelope>> {
        let mut actions: Vec<_> = world.ids().map(Action::Heartbeat).collect();
        let mut repeated = Vec::new();
        while let Some(action) = actions.pop() {
            let step = self.model.step_of(world, action);
            let Some(step) = step.filter(|step| step.after == world.server(step.server)) else {
                continue;
            };
            let effects = step.remote_effects.iter();
            for envelope in effects.flat_map(|remote| &remote.effect.get().sent) {
                if !repeated.contains(envelope) {
                    repeated.push(*envelope);
                    actions.push(Action::Deliver(*envelope));
                }
            }
        }
        repeated
    }

    /// Returns whether a server leaves its role if it only ever receives the `repeated` messages.
    fn times_out(&self, world: &World, id: ServerId, repeated: &[Interned<Envelope>]) -> bool {
        let resets_timer = |envelope: &&Interned<Envelope>| {
            let handled = self
                .model
                .handle(id, &world.server(id), &[Input::Deliver(envelope)]);
            let mut commands = handled.iter().flat_map(|(step, _)| &step.timers);
            commands.any(|(timer, set)| *timer == Timer::Peer(envelope.src) && set.is_some())
        };
        let received = repeated.iter().filter(|envelope| envelope.dst == id);
        let senders = received.filter(resets_timer).map(|envelope| envelope.src);
        let contacts: ServerSet = senders.chain([id]).collect();
        match world.role(id) {
            None => false,
            Some(Role::Looking) => {
                let candidate = world.state(id).and_then(State::candidate);
                candidate.is_some_and(|it| world.state(it).is_none())
            }
            Some(Role::Following(own)) => !own.serving || !contacts.contains(own.leader),
            Some(Role::Leading(own)) => {
                !own.established() || !self.model.zab.config.membership.is_quorum(&contacts)
            }
        }
    }

    /// Returns the state with these servers and remaining writes.
    fn state(&self, servers: &[Interned<CachedProcess>], writes: u8) -> World {
        let node = |(id, server): (u64, &Interned<CachedProcess>)| {
            self.model.intern_node(ServerId(id), *server, Inbox::new())
        };
        let budget = Budget {
            writes,
            ..Budget::default()
        };
        World::new((1..).zip(servers).map(node).collect(), self.record, budget)
    }
}

fn latest_epoch(world: &World) -> u32 {
    let epochs = world.ids().map(|id| world.server(id).disk.accepted_epoch.0);
    epochs.max().unwrap_or_default()
}

/// Returns the fairness class of an action, or `None` if it need not happen. Each of three servers
/// has a class for each kind of local step, and one for each sender and type of message.
fn class(action: Action) -> Option<Class> {
    const LOCAL_KINDS: u8 = 4;
    let index = |id: ServerId| id.0 as u8 - 1;
    let of_server = |kind| Class::new(3 * kind + index(action.server()));
    match action {
        Action::Heartbeat(_) => of_server(0),
        Action::Flush(_) => of_server(1),
        // A timer keeps running while other servers start and abandon their attempts.
        Action::Finalize(_) => of_server(2).map(Class::strong),
        Action::Timeout(_) => of_server(3).map(Class::strong),
        Action::Deliver(envelope) => {
            of_server(LOCAL_KINDS + 3 * message_kind(&envelope.message) + index(envelope.src))
        }
        _ => None,
    }
}

fn message_kind(message: &Message<Writes>) -> u8 {
    match message {
        Message::Status(_) => 0,
        Message::FollowerInfo(_) => 1,
        Message::NewEpoch(_) => 2,
        Message::AckEpoch(_) => 3,
        Message::Sync(_) => 4,
        Message::NewLeader(_) => 5,
        Message::Propose(_) => 6,
        Message::Ack(_) => 7,
        Message::Commit(_) => 8,
        Message::Fetch(_) => 9,
        // The model has no diverged histories, replaced disks, observers or corruption.
        Message::Reject(_)
        | Message::DiskReplaced(_)
        | Message::Inform(_)
        | Message::RepairRequest(_)
        | Message::RepairResponse(_) => 10,
    }
}
