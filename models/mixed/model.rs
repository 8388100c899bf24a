//! The transitions of the mixed model.
//!
//! Elections, joins, writes and crashes can happen between any two steps. Deliveries and disk writes
//! take turns in a fixed order, from which a run may depart a bounded number of times.

use crate::bounds::{ANY_ORDER, Bounds};
use crate::bug::Bug;
use crate::invariants;
use crate::world::{Internal, Run, Server, Setup, World};
use crate::zookeeper::{Disk, Role, Step, ZooKeeper};
use explore::erased::AnyModel;
use explore::exploration::Exploration;
use explore::properties::{self, IndexedProperties};
use explore::registry::Case;
use search::engine::Expand;
use stateright::Property;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};

pub const SERVERS: [ServerId; 3] = [ServerId(1), ServerId(2), ServerId(3)];

/// Three servers, within bounds.
pub struct Model {
    pub bounds: Bounds,
    pub mutant: Option<Case<Bug, Bounds>>,
    /// The indices of the invariants to check.
    pub invariants: Vec<usize>,
    setup: Setup,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub world: World,
    left: Budget,
}

/// The remaining number of each kind of action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Budget {
    leaders: u8,
    joins: u8,
    overtakes: u8,
    writes: u8,
    crashes: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The next step in turn.
    Continue(Internal),
    /// Any other step.
    Overtake(Internal),
    /// The first server leads, and the others follow it. The remaining one keeps its role.
    Elect(ServerId, ServerSet),
    /// The first server leaves its role, and follows the second.
    Join(ServerId, ServerId),
    Write(ServerId),
    /// The server crashes and restarts. The flag is whether it then runs keepright.
    Restart(ServerId, bool),
}

/// Builds the model, optionally with a mutant. It checks the invariants `ids`.
pub fn open(
    bounds: Bounds,
    mutant: Option<Case<Bug, Bounds>>,
    ids: &[&str],
) -> Box<dyn Exploration> {
    let zookeeper = ZooKeeper {
        voters: SERVERS.into_iter().collect(),
        elects: false,
        snap: bounds.options.snap,
        epoch_first: bounds.options.epoch_first,
    };
    let is_chosen = |index: &usize| ids.contains(&invariants::ALL[*index].id);
    let model = Model {
        bounds,
        mutant,
        invariants: (0..invariants::ALL.len()).filter(is_chosen).collect(),
        setup: Setup::new(zookeeper, mutant.map(|case| case.mutant)),
    };
    AnyModel::of(model).into()
}

impl Model {
    /// Returns the state after epoch 1, whose second transaction has reached the servers in the bit
    /// set `holders`. If they are a quorum, it was committed.
    fn initial(&self, holders: u8) -> State {
        let options = self.bounds.options;
        let mut world = World::default();
        let log = [1, 2].map(|counter| Zxid::new(Epoch(1), counter));
        let committed = 1 + usize::from(holders.count_ones() >= 2);
        world.ghost.committed = log[..committed].to_vec();
        let mut run = Run::new(&self.setup, &mut world);
        for (index, id) in (0..).zip(SERVERS) {
            let length = 1 + usize::from(holders >> index & 1);
            let disk = Disk {
                accepted: Epoch(1),
                current: Epoch(1),
                log: log[..length].to_vec(),
                lists: None,
                snapshot: if options.snap {
                    log[committed.min(length) - 1]
                } else {
                    Zxid::ZERO
                },
            };
            run.start(id, disk, index + options.keepright >= 3);
        }
        let left = Budget {
            leaders: options.leaders,
            joins: options.joins,
            overtakes: options.overtakes,
            writes: self.bounds.writes,
            crashes: self.bounds.crashes,
        };
        State { world, left }
    }

    /// Returns false for a ZooKeeper follower that has saved an epoch without its history, because
    /// ZooKeeper alone can lose transactions if it crashes then.
    fn may_crash(&self, server: &Server) -> bool {
        let Server::ZooKeeper(state) = server else {
            return true;
        };
        let is_old =
            |step: &Step| matches!(step, Step::Append(it) if it.epoch() < state.disk.current);
        let is_exposed = matches!(state.role, Role::Following(_)) && state.steps.iter().any(is_old);
        !is_exposed || self.setup.bug == Some(Bug::CrashAfterEpoch)
    }
}

impl stateright::Model for Model {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        // Servers of the same kind are interchangeable, so only the number of holders matters.
        let keepright = 3 - self.bounds.options.keepright;
        let is_sorted = |holders: &u8| {
            (0..2).all(|it| it + 1 == keepright || holders >> it & 1 >= holders >> (it + 1) & 1)
        };
        (1..7)
            .filter(is_sorted)
            .map(|it| self.initial(it))
            .collect()
    }

    fn actions(&self, State { world, left }: &State, actions: &mut Vec<Action>) {
        let mut steps = world.internal_steps();
        actions.extend(steps.next().map(Action::Continue));
        if left.overtakes > 0 {
            actions.extend(steps.map(Action::Overtake));
        }
        let voters = self.setup.zookeeper.voters.clone();
        for (&id, server) in &world.servers {
            let others = voters.difference(&ServerSet::of(id));
            if left.leaders > 0 {
                let mut groups =
                    Vec::from_iter(others.iter().map(ServerSet::of).chain([others.clone()]));
                if server.is_keepright() && self.setup.bug == Some(Bug::HasOtherVoters) {
                    groups.push(ServerSet::EMPTY);
                }
                actions.extend(groups.into_iter().map(|it| Action::Elect(id, it)));
            }
            if left.joins > 0 && server.is_leading() {
                actions.extend(others.iter().map(|it| Action::Join(it, id)));
            }
            if left.writes > 0 && server.can_propose() {
                actions.push(Action::Write(id));
            }
            if left.crashes > 0 && self.may_crash(server) {
                actions.push(Action::Restart(
                    id,
                    server.is_keepright() != self.bounds.options.replace,
                ));
            }
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let State {
            mut world,
            mut left,
        } = before.clone();
        let mut run = Run::new(&self.setup, &mut world);
        match action {
            Action::Continue(step) => run.take(step),
            Action::Overtake(step) => {
                left.overtakes -= u8::from(left.overtakes != ANY_ORDER);
                run.take(step);
            }
            Action::Elect(leader, followers) => {
                left.leaders -= 1;
                run.assign(leader, leader);
                followers.iter().for_each(|id| run.assign(id, leader));
            }
            Action::Join(id, leader) => {
                left.joins -= 1;
                run.assign(id, leader);
            }
            Action::Write(leader) => {
                left.writes -= 1;
                run.write(leader);
            }
            Action::Restart(id, is_keepright) => {
                left.crashes -= 1;
                let disk = run.crash(id);
                run.start(id, disk, is_keepright);
            }
        }
        world.observe();
        Some(State { world, left })
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let checked = self.invariants.iter().map(|&it| (it, invariants::ALL[it]));
        properties::all(checked, self.mutant.is_none())
    }

    fn format_action(&self, action: &Action) -> String {
        action.to_string()
    }
}

impl IndexedProperties for Model {
    fn holds(&self, index: usize, state: &State) -> bool {
        state.world.violation(index).is_none()
    }

    fn is_witness(&self, index: usize, state: &State) -> bool {
        state.world.is_witness(index)
    }
}

impl Expand for Model {
    type Memory = ();
}
