//! The steps between settled states.
//!
//! What it must never do: leave out a step of the model with budgets.

use super::bounds::Bounds;
use super::quotient::{self, Kept, Parts};
use super::steps::Loss;
use crate::zab::bounds as budgets;
use crate::zab::catalogue::{self, Spec};
use crate::zab::model::{self, Environment};
use crate::zab::properties::{Verdicts, properties};
use crate::zab::state::{Budget, Envelope, Sums, World, Writes};
use crate::zab::successors;
use explore::properties::Numbered;
use search::engine::{self, Expand, Successor};
use search::intern::Interned;
use smallvec::SmallVec;
use stateright::{Model, Property};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use types::{Epoch, ServerId, Zxid};
use zab::{Message, Role, Variant};

/// One thing that can happen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// As with budgets.
    Step(model::Action),
    /// A server joins the leader that has proposed this epoch to it.
    Join { lost: Loss, by: Interned<Envelope> },
    /// A server begins the epoch after `accepted`, with the promise of `first`. Which epoch that is among those that others know of is open: it may
    /// be one of them, or lie `apart`, before the next one.
    Begin {
        lost: Loss,
        server: ServerId,
        accepted: Epoch,
        apart: bool,
        /// Who promises it first, and how that server loses the role that it has.
        first: (ServerId, Loss),
    },
}

/// An ensemble without budgets.
pub struct Unbounded {
    pub environment: Environment,
    pub bounds: Bounds,
    properties: Vec<Property<Self>>,
    /// Steps that were left out, because more epochs would have been alive after them.
    pub left_out: AtomicU64,
}

/// What a search remembers from one state to the next.
#[derive(Default)]
pub struct Memory {
    pub(super) steps: successors::Memory,
    pub(super) parts: Parts,
    verdicts: Verdicts,
}

pub type Losses = SmallVec<[Loss; 3]>;

/// So many can be told apart. The protocol as it should be never comes to that.
const MOST_EPOCHS: u8 = 40;

/// Given back after each step, so that the rules of what is obsolete never change.
const BUDGET: u8 = Budget::UNCOUNTED;

impl Unbounded {
    /// An ensemble of a variant of the protocol, checking the invariants with these ids.
    pub fn new(bounds: Bounds, variant: Variant, ids: &[&str]) -> Self {
        let budgets = budgets::Bounds {
            pending_saves: bounds.pending_saves,
            ..budgets::Bounds::new(bounds.servers, BUDGET, BUDGET, BUDGET)
        };
        let environment = Environment::new(spec().setting, budgets, variant, ids, true);
        let (properties, _) = properties(&environment.invariants, true);
        Self {
            environment,
            bounds,
            properties,
            left_out: AtomicU64::new(0),
        }
    }

    /// The settled state for one of the model with budgets; `None` if too much is alive in it.
    pub fn settled(&self, memory: &Memory, world: &World) -> Option<World> {
        let (mut next, numbering) =
            quotient::settled(&self.environment, &memory.parts, world, Kept::LITTLE);
        if numbering.alive() > self.bounds.epochs.unwrap_or(MOST_EPOCHS).into() {
            self.left_out.fetch_add(1, Relaxed);
            return None;
        }
        next.budget = Budget::of(&self.environment.bounds);
        if self.repeats_a_zxid(&next) {
            next.budget.writes -= 1; // What is written next has another content.
        }
        next.fingerprint = Sums::of(&next).seal(next.budget);
        Some(next)
    }

    /// Whether a leader would give out a zxid again that was given out before. Only a broken one does.
    fn repeats_a_zxid(&self, world: &World) -> bool {
        world.ids().any(|id| {
            let state = world.server(id).get().state.as_ref();
            let next = state.and_then(zab::State::next_zxid);
            next.is_some_and(|zxid| world.record.proposed.iter().any(|known| known.zxid == zxid))
        })
    }

    fn successor(&self, memory: &Memory, world: &World, action: Action) -> Option<World> {
        let next = self.taken(memory, world, action)?;
        self.finished(memory, world, next)
    }

    fn finished(&self, memory: &Memory, before: &World, next: World) -> Option<World> {
        let next = self.settled(memory, &self.quiet(memory, next))?;
        (next != *before).then_some(next)
    }

    pub fn all_actions(&self, memory: &Memory, world: &World, actions: &mut Vec<Action>) {
        let known = quotient::epochs(&memory.parts, world, Kept::LITTLE);
        let latest = known.ilog2();
        let mut steps = Vec::new();
        self.environment.actions_of_servers(world, &mut steps);
        let losses: Vec<Losses> = world
            .ids()
            .map(|id| self.losses(world, &steps, id))
            .collect();
        for (server, ways) in world.ids().zip(&losses) {
            let accepted = world.server(server).get().mark.accepted_epoch;
            for lost in ways.iter().copied() {
                let proposals = world.node(server).get().inbox.iter().copied();
                let proposals = proposals
                    .filter(|envelope| matches!(envelope.message, Message::NewEpoch { .. }));
                actions.extend(proposals.map(|by| Action::Join { lost, by }));
                for epoch in accepted.0..=latest {
                    let apart = [false, true]
                        .into_iter()
                        .take(1 + usize::from(epoch < latest));
                    for apart in apart {
                        let can_promise = |id: ServerId| {
                            id != server && world.server(id).get().mark.accepted_epoch.0 <= epoch
                        };
                        let others = world.ids().zip(&losses).filter(|(id, _)| can_promise(*id));
                        let firsts =
                            others.flat_map(|(id, ways)| ways.iter().map(move |lost| (id, *lost)));
                        actions.extend(firsts.map(|first| Action::Begin {
                            lost,
                            server,
                            accepted: Epoch(epoch),
                            apart,
                            first,
                        }));
                    }
                }
            }
        }
        steps.retain(|step| match step {
            model::Action::Write(server) => self.has_room(world, *server),
            model::Action::Elect { .. }
            | model::Action::Timeout(_)
            | model::Action::Crash { .. } => false,
            _ => true,
        });
        actions.extend(steps.into_iter().map(Action::Step));
    }

    /// How a server can lose its role: `None` if it has none.
    pub fn losses(&self, world: &World, steps: &[model::Action], server: ServerId) -> Losses {
        // Without anything that is not saved, or known to be committed, a crash is a timeout.
        let process = world.server(server);
        let committed = process.state.as_ref().map(zab::State::committed);
        let loses = !process.unsaved.is_empty() || committed > Some(Zxid::ZERO);
        let losses = steps.iter().copied().filter(|step| match step {
            model::Action::Timeout(of) => *of == server,
            model::Action::Crash { server: of, .. } => *of == server && loses,
            _ => false,
        });
        let looks = matches!(role(world, server), Some(Role::Looking(_)));
        looks
            .then_some(None)
            .into_iter()
            .chain(losses.map(Some))
            .collect()
    }

    /// Whether a leader may write: its history is not too long yet.
    pub fn has_room(&self, world: &World, server: ServerId) -> bool {
        let state = world.server(server).get().state.as_ref();
        state.is_some_and(|state| {
            state.storage().history.entries().len() < self.bounds.entries.into()
        })
    }
}

/// What a server does, unless it is down.
pub fn role(world: &World, server: ServerId) -> Option<&Role<Writes>> {
    let state = world.server(server).get().state.as_ref();
    state.map(zab::State::role)
}

/// The model with budgets.
pub fn spec() -> &'static Spec {
    catalogue::find("zab").expect("it is in the catalogue")
}

/// In words.
impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Step(step) => write!(f, "{step:?}"),
            Self::Join { lost, by } => {
                lost.iter().try_for_each(|lost| write!(f, "{lost:?}; "))?;
                write!(f, "server {} follows server {}: {:?}", by.dst, by.src, **by)
            }
            Self::Begin {
                lost,
                server,
                accepted,
                apart,
                first: (follower, follower_lost),
            } => {
                lost.iter().try_for_each(|lost| write!(f, "{lost:?}; "))?;
                write!(
                    f,
                    "server {server} leads, and proposes epoch {}",
                    accepted.0 + 1
                )?;
                if *apart {
                    f.write_str(", which lies before every later one")?;
                }
                f.write_str("; ")?;
                follower_lost
                    .iter()
                    .try_for_each(|lost| write!(f, "{lost:?}; "))?;
                write!(f, "server {follower} promises it")
            }
        }
    }
}

impl Model for Unbounded {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let states = self.environment.init_states().into_iter();
        let memory = Memory::default();
        states
            .filter_map(|world| self.settled(&memory, &world))
            .collect()
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        self.all_actions(&Memory::default(), world, actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        self.successor(&Memory::default(), world, action)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        self.properties.clone()
    }

    fn format_action(&self, action: &Action) -> String {
        format!("{action:?}")
    }
}

impl Numbered for Unbounded {
    fn holds(&self, number: usize, world: &World) -> bool {
        self.environment.holds(number, world)
    }

    fn is_witness(&self, number: usize, world: &World) -> bool {
        self.environment.is_witness(number, world)
    }
}

impl Expand for Unbounded {
    type Memory = Memory;

    fn collisions(&self) -> f64 {
        self.environment.collisions()
    }

    fn make_room(memory: &mut Memory) {
        Environment::make_room(&mut memory.steps);
        memory.parts.grow();
        memory.verdicts.grow();
    }

    fn successors(&self, memory: &Memory, worlds: &[World], found: &mut Vec<Successor<World>>) {
        let mut actions = Vec::new();
        for (parent, world) in worlds.iter().enumerate() {
            self.all_actions(memory, world, &mut actions);
            let mut proposal = None;
            for action in actions.drain(..) {
                let next = match action {
                    Action::Begin {
                        lost,
                        server,
                        accepted,
                        apart,
                        first,
                    } => {
                        // The same for everybody who may be the first to promise it.
                        let which = (lost, server, accepted, apart);
                        if proposal.as_ref().is_none_or(|(known, _)| *known != which) {
                            proposal = Some((which, self.proposed(memory, world, action)));
                        }
                        let proposed = proposal.as_ref().and_then(|(_, next)| next.as_ref());
                        proposed.and_then(|world| self.begun(memory, world, server, first))
                    }
                    _ => self.taken(memory, world, action),
                };
                if let Some(state) = next.and_then(|next| self.finished(memory, world, next)) {
                    let hash = engine::fingerprint(&state.fingerprint);
                    found.push(Successor {
                        hash,
                        parent,
                        state,
                    });
                }
            }
        }
    }

    fn counters(&self) -> Vec<&AtomicU64> {
        [vec![&self.left_out], self.environment.counters()].concat()
    }

    fn pack(&self, worlds: &[World]) -> Option<Vec<u8>> {
        self.environment.pack(worlds)
    }

    fn unpack(&self, bytes: &[u8]) -> Option<Vec<World>> {
        self.environment.unpack(bytes)
    }

    fn numbers(&self, worlds: &[World]) -> Option<Vec<u32>> {
        self.environment.numbers(worlds)
    }

    fn numbered(&self, numbers: &[u32]) -> Vec<World> {
        self.environment.numbered(numbers)
    }

    fn discovered(
        &self,
        memory: &Memory,
        _: &[Property<Self>],
        open: u64,
        worlds: &[World],
    ) -> impl Iterator<Item = u64> {
        let asked = self.environment.still_asked(open);
        worlds.iter().map(move |world| {
            let key = Verdicts::key(world);
            self.environment.news(&memory.verdicts, world, key, asked) & open
        })
    }
}
