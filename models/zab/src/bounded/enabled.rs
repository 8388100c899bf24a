//! The initial states and the enabled actions of a model, and its stateright `Model`
//! implementation.

use super::action::{Action, Report};
use super::bootstrap;
use super::bounds::Reconfiguration;
use super::explain;
use super::faults;
use super::graph::Links;
use super::model::Environment;
use super::state::{Budget, CachedProcess, Envelope, OwnSteps, Process, World, Writes, sort_inbox};
use super::statuses;
use super::successors::SuccessorCache;
use keepright_engine::search::intern::Interned;
use keepright_properties::Mutant;
use keepright_properties::invariants::Record;
use keepright_properties::prelude::*;
use keepright_properties::refinement::check_initial_message;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{
    Elections, LeaderTransfer, Message, PeerRole, Role, State, Status, Storage, Timer,
};
use stateright::{Model, Property};

impl Environment {
    fn init_state(&self, disks: &[Storage<Writes>]) -> World {
        let injected = self.forged().into_iter().collect();
        let injected = self.intern_envelopes(injected);
        let down = |(id, disk): (ServerId, &Storage<Writes>)| {
            let process = self.intern_process(Process::down(disk.clone()));
            let inbox = injected.iter().copied().filter(|e| e.dst == id);
            self.intern_node(id, process, inbox.collect())
        };
        let nodes = (1..).map(ServerId).zip(disks).map(down).collect();
        let mut record = Record::default();
        for sent in injected.iter().filter(|_| self.checks_refinement) {
            let verdict = check_initial_message(&self.zab, (sent.src, sent.dst), &sent.message);
            record.unrefined.add(&verdict.into());
        }
        let record = self.intern_record(record);
        let mut world = World::new(nodes, record, Budget::of(&self.bounds));
        if !self.setting.start_down {
            for id in world.ids() {
                let started = self.next_state(&world, Action::Restart(id));
                world = started.expect("a server can start from its initial disk");
            }
        }
        for vote in self.intern_envelopes(self.malformed_votes().collect()) {
            let node = &mut world.nodes[vote.dst.0 as usize - 1];
            let mut inbox = node.inbox.clone();
            inbox.retain(|earlier| !statuses::replaces(&vote, earlier));
            inbox.push(vote);
            sort_inbox(&mut inbox);
            *node = self.intern_node(node.id, node.process, inbox);
        }
        world.seal();
        world
    }

    /// Returns statuses that vote for a server that does not exist. The last server sends one to the
    /// first, the second last to the second, and so on.
    pub fn malformed_votes(&self) -> impl Iterator<Item = Envelope> {
        let mut status = Status {
            role: PeerRole::Looking(Some(ServerId(u64::from(u8::MAX)))),
            ..Status::default()
        };
        status.facts.voter_info.now = self.zab.config.membership.clone();
        (0..self.bounds.malformed_votes.min(self.bounds.servers / 2)).map(move |i| Envelope {
            src: ServerId(u64::from(self.bounds.servers - i)),
            dst: ServerId(u64::from(1 + i)),
            message: Message::Status(status.clone().into()),
        })
    }

    /// Returns an Ack that an unauthenticated peer forges in the name of server 2, for the first
    /// transaction of epoch 1. Only a mutant has this message, because an encrypted channel rejects
    /// it.
    fn forged(&self) -> Option<Envelope> {
        let is_accepted = self.zab.mutant() == Mutant::SpoofedSenderTrusted;
        is_accepted.then_some(Envelope {
            src: ServerId(2),
            dst: ServerId(1),
            message: Message::Ack(keepright_zab::Ack {
                epoch: Epoch(1),
                zxid: Zxid::new(Epoch(1), 1),
                recovering: false,
                disk_id: keepright_zab::DiskId::NONE,
            }),
        })
    }

    /// Returns the steps other than message deliveries that a server can take within `budget`.
    pub fn own_steps(
        &self,
        id: ServerId,
        process: Interned<CachedProcess>,
        budget: &Budget,
    ) -> OwnSteps {
        let mut actions = Vec::new();
        self.local_actions(id, &process, budget, &mut actions);
        let step = |action| self.known_step(id, process, budget, action);
        actions.into_iter().filter_map(step).collect()
    }

    /// Appends all enabled actions except outages.
    pub fn actions_of_servers(&self, world: &World, actions: &mut Vec<Action>) {
        if self.setting.whole_phases {
            return self.phase_actions(world, actions);
        }
        faults::replacements(self, world, actions);
        for envelope in world.network() {
            if world.server(envelope.dst).state.is_some() {
                actions.push(Action::Deliver(envelope));
            }
        }
        for server in world.ids() {
            self.local_actions(server, &world.server(server), &world.budget, actions);
        }
    }

    /// Appends the enabled actions of one server, except message deliveries.
    pub(crate) fn local_actions(
        &self,
        server: ServerId,
        process: &Process,
        budget: &Budget,
        actions: &mut Vec<Action>,
    ) {
        let Some(state) = &process.state else {
            actions.push(Action::Restart(server));
            return;
        };
        if !process.unsaved.is_empty() {
            actions.push(Action::Flush(server));
        }
        // The other models fail a leader only by `Timer::Establish`, which has the same effect.
        let has_backoff = self.setting.health || self.setting.election_alone;
        match state.role() {
            Role::Looking if self.setting.elections == Elections::External => {
                let joining = self.bounds.reconfigure.map(Reconfiguration::all_voters);
                let voters = self.zab.config.membership.voters.clone();
                for leader in voters.union(&joining.unwrap_or_default()).iter() {
                    actions.push(Action::Elect { server, leader });
                }
            }
            Role::Looking => {
                actions.extend(
                    state
                        .election
                        .is_finalizing
                        .then_some(Action::Finalize(server)),
                );
                let is_waiting = |candidate| candidate != server || has_backoff;
                let may_time_out = budget.timeouts > 0 && state.candidate().is_some_and(is_waiting);
                actions.extend(may_time_out.then_some(Action::Timeout(server)));
            }
            Role::Following(_) | Role::Leading(_) => {
                actions.extend((budget.timeouts > 0).then_some(Action::Timeout(server)));
            }
        }
        let may_fail = has_backoff && budget.timeouts > 0 && state.is_leading();
        // An offer does not expire here, because failed leader transfers could start any number of
        // epochs.
        for (timer, is_enabled) in [
            (Timer::Penalty, state.election.has_penalty),
            (
                Timer::LeaderTransfer,
                matches!(
                    state.election.leader_transfer,
                    LeaderTransfer::Tolerated(_)
                        | LeaderTransfer::Considered(..)
                        | LeaderTransfer::CatchingUp(..)
                ),
            ),
            (Timer::Discovery, may_fail),
            (Timer::Commit, may_fail),
        ] {
            actions.extend(is_enabled.then_some(Action::Expire { server, timer }));
        }
        let is_waiting = self.setting.delays && waits_for_transfer(state);
        if self.setting.delays {
            actions
                .extend((is_waiting && budget.link_failures > 0).then_some(Action::Delay(server)));
        } else if budget.link_failures > 0 && self.setting.links {
            let is_new = |links: &Links| state.links() != Some(links.servers());
            let all = Links::all(server, self.size()).filter(is_new);
            actions.extend(all.map(|links| Action::Links { server, links }));
        } else if budget.link_failures > 0 && self.setting.health {
            actions.extend(Report::ALL.map(|report| Action::Report { server, report }));
        } else if budget.link_failures > 0
            && let Role::Leading(leader) = state.role()
        {
            let timeout = |peer| Action::PeerTimeout { server, peer };
            actions.extend(leader.active.iter().map(timeout));
        }
        service_actions(server, state, budget, actions);
        faults::of_server(self, process, budget, server, actions);
        if !bootstrap::is_timed(state) && !is_waiting {
            actions.push(Action::Heartbeat(server));
        }
    }
}

/// Returns whether flow control measures how long this server waits: it is a learner with a gap,
/// or a leader with a learner that has not acknowledged everything.
fn waits_for_transfer(state: &State<Writes>) -> bool {
    let last = state.storage().history.last_zxid();
    let mut acked = state
        .broadcast()
        .into_iter()
        .flat_map(|it| it.acked.values());
    state.receive_window.has_gap() || acked.any(|zxid| *zxid < last)
}

/// Appends the writes and snapshots that the service of a running server can request.
pub(super) fn service_actions(
    server: ServerId,
    state: &State<Writes>,
    budget: &Budget,
    actions: &mut Vec<Action>,
) {
    if budget.writes > 0 && state.next_zxid().is_some() {
        actions.push(Action::Write(server));
    }
    if budget.snapshots > 0 && state.committed() > state.storage().history.snapshot().zxid {
        actions.push(Action::Snapshot(server));
    }
}

/// Returns initial disks that test the order in which votes are compared. Server 1 has the latest
/// epoch. Server 2 has the highest counter. Server 3 has the history of server 1 in an earlier
/// epoch. Other servers have empty disks. Server 1 wins only if the election compares epochs first
/// and ids last.
fn diverse_disk(id: u8) -> Storage<Writes> {
    let mut disk = Storage::default();
    let (epoch, last) = match id {
        1 => (Epoch(2), 1),
        2 => (Epoch(1), 2),
        3 => (Epoch(1), 1),
        _ => return disk,
    };
    disk.accepted_epoch = epoch;
    disk.current_epoch = epoch;
    for counter in 1..=last {
        disk.history
            .append(Zxid::new(Epoch(1), counter), counter as u8);
    }
    disk
}

impl Model for Environment {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        if let Some(start) = &self.start {
            return vec![start.clone()];
        }
        let new_disk = Storage {
            accepted_epoch: Epoch(self.bounds.accepted_epoch),
            ..self.setting.disks.new_disk()
        };
        let new_disks = vec![new_disk; self.size().into()];
        let mut worlds = vec![self.init_state(&new_disks)];
        if self.setting.election_alone {
            let disks: Vec<_> = (1..=self.size()).map(diverse_disk).collect();
            worlds.push(self.init_state(&disks));
        }
        worlds
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        self.actions_of_servers(world, actions);
        faults::outage_actions(self, world, actions);
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        self.successor(&SuccessorCache::default(), world, action)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        self.properties.clone()
    }

    fn format_action(&self, action: &Action) -> String {
        explain::describe_action(action)
    }
}
