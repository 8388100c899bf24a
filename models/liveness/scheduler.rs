//! The deterministic fair scheduler, which continues a run without faults.
//!
//! The scheduler works in rounds. Each message arrives in the round after it was sent, saves become
//! durable, and timers fire when they are due. It takes only steps that a real fault-free
//! deployment would take.
//!
//! Spec: `spec/7-convergence.md`.

use super::convergence::ConvergenceCache;
use crate::zab::graph::LinkGraph;
use crate::zab::model::Environment;
use crate::zab::state::{CachedProcess, Envelope, Process, Step, World, Writes};
use crate::zab::timers::{self, Timers};
use search::intern::{Images, Interned, fingerprint};
use search::memo::Key;
use smallvec::SmallVec;
use types::ServerId;
use types::quorum::ServerSet;
use zab::{Elections, Message, Msg, Role, State, Timer};

/// The transaction that a client writes during the schedule. No model uses this number for its own
/// writes.
pub const WRITE: u8 = u8::MAX;

/// Runs an ensemble without faults, starting from any state of a model.
#[derive(Clone, Copy)]
pub struct Scheduler<'a> {
    pub model: &'a Environment,
    pub cache: &'a ConvergenceCache,
}

/// The parameters of one deterministic run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Schedule {
    /// Whether servers that are down start in the first round; otherwise they stay down.
    pub restart: bool,
    /// Whether the messages of a round arrive in descending order of sender id.
    pub descending: bool,
    /// The treatment of messages that were in flight when the faults ended.
    pub old: OldMessages,
    /// The links that work during the run.
    pub graph: LinkGraph,
}

/// The treatment of messages that were in flight when the faults ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum OldMessages {
    /// The messages are lost. Immediate delivery of some of them needs no schedule, because it
    /// leads to another state of the model.
    Lost,
    /// The messages arrive in this round, before the messages of the previous round.
    InRound(u8),
    /// The messages arrive after the ensemble has converged.
    Afterwards,
}

/// The inputs from the environment to one server at the start of a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Inputs {
    start: bool,
    elected: Option<ServerId>,
    write: bool,
    /// The reachable peers, if the server does not know them yet.
    links: Option<ServerSet>,
}

/// The messages for one server, in order of arrival.
pub type Inbox = Vec<Interned<Envelope>>;

/// The state of one server between two rounds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Member {
    pub process: Interned<CachedProcess>,
    pub timers: Timers,
    pub inbox: Interned<Inbox>,
}

/// The state of the ensemble between two rounds.
#[derive(Clone, PartialEq, Eq)]
pub struct RoundState {
    /// The servers, indexed by id minus 1.
    pub members: SmallVec<[Member; 3]>,
}

/// The result of one round at one server.
pub struct ServerRound {
    after: Interned<CachedProcess>,
    timers: Timers,
    sent: SmallVec<[Interned<Envelope>; 4]>,
    /// The number of messages, saves, timers and other inputs that the server handled.
    pub steps: u16,
}

impl RoundState {
    /// Returns a cache key that is equal for equal states under equivalent schedules.
    pub fn key(&self, schedule: Schedule) -> Key {
        let parts = |f: fn(&Member) -> u64| {
            let parts: SmallVec<[u64; 3]> = self.members.iter().map(f).collect();
            fingerprint(&(schedule.restart, schedule.descending, schedule.graph, parts))
        };
        (
            parts(|member| member.process.fingerprint()),
            parts(|member| fingerprint(&(member.timers, member.inbox.fingerprint()))),
        )
    }

    /// Returns the servers with their ids.
    pub fn servers(&self) -> impl Iterator<Item = (ServerId, &'static Process)> {
        let ids = (1..).map(ServerId);
        ids.zip(
            self.members
                .iter()
                .map(|member| &member.process.get().process),
        )
    }

    /// Returns whether a server is down and cannot start from its disk.
    pub fn has_unusable_disk(&self) -> bool {
        let mut down = self
            .servers()
            .filter(|(_, process)| process.state.is_none());
        down.any(|(_, process)| process.disk.incomplete_epoch().is_some())
    }

    /// Returns the running servers.
    pub fn up(&self) -> impl Iterator<Item = (ServerId, &'static State<Writes>)> {
        self.servers()
            .filter_map(|(id, process)| Some((id, process.state.as_ref()?)))
    }
}

impl Scheduler<'_> {
    /// Converts a state of the model into the scheduler's initial state. All needed timers start
    /// with their full duration.
    pub fn start_from(&self, world: &World) -> RoundState {
        let member = |id: ServerId| {
            let process = world.server(id);
            let mut timers = Timers::default();
            for timer in self.model.needed_timers(id, process.state.as_ref()) {
                timers.set(timer, Some(timers::duration(timer)));
            }
            Member {
                process,
                timers,
                inbox: self.inbox(Inbox::new()),
            }
        };
        RoundState {
            members: world.ids().map(member).collect(),
        }
    }

    /// Adds the messages that are in flight in `world` to the front of each inbox.
    pub fn with_old(&self, ensemble: &RoundState, world: &World, schedule: Schedule) -> RoundState {
        let mut ensemble = ensemble.clone();
        for (id, member) in world.ids().zip(&mut ensemble.members) {
            let mut inbox = Inbox::new();
            for src in senders(world.ids(), schedule) {
                let old = world.node(id).get().inbox.iter();
                inbox.extend(old.filter(|e| e.src == src));
            }
            inbox.extend(member.inbox.iter());
            member.inbox = self.inbox(inbox);
        }
        ensemble
    }

    fn inbox(&self, inbox: Inbox) -> Interned<Inbox> {
        self.cache.inboxes.intern(inbox, |_| Images::new())
    }

    /// Runs one round. Returns the next state and the number of steps taken.
    pub fn round(&self, schedule: Schedule, ensemble: &RoundState) -> (RoundState, u16) {
        let inputs = self.inputs(schedule, ensemble);
        let ids = || (1..=ensemble.members.len() as u8).map(ServerId);
        let server_rounds: SmallVec<[&ServerRound; 3]> = ids()
            .zip(&ensemble.members)
            .zip(inputs)
            .map(|((id, member), inputs)| self.server_round(id, member, inputs))
            .collect();
        let member = |id: ServerId| {
            let mut inbox = Inbox::new();
            let is_connected = |src: &ServerId| schedule.graph.is_connected(id, *src);
            for src in senders(ids(), schedule).into_iter().filter(is_connected) {
                let sent = &server_rounds[usize::from(src.0) - 1].sent;
                for envelope in sent.iter().filter(|envelope| envelope.dst == id) {
                    if !inbox.contains(envelope) {
                        inbox.push(*envelope);
                    }
                }
            }
            let server_round = server_rounds[usize::from(id.0) - 1];
            Member {
                process: server_round.after,
                timers: server_round.timers,
                inbox: self.inbox(inbox),
            }
        };
        let next = RoundState {
            members: ids().map(member).collect(),
        };
        (
            next,
            server_rounds
                .iter()
                .map(|server_round| server_round.steps)
                .sum(),
        )
    }

    fn server_round(&self, id: ServerId, member: &Member, inputs: Inputs) -> &'static ServerRound {
        let Member {
            process,
            timers,
            inbox,
        } = *member;
        let rest = fingerprint(&(id, timers, inbox.address(), inputs));
        self.cache
            .server_rounds
            .get((process.address() as u64, rest), || {
                Box::leak(Box::new(self.run_server_round(id, member, inputs, None)))
            })
    }

    /// Describes each step of the next round.
    pub fn describe_round(&self, schedule: Schedule, ensemble: &RoundState) -> Vec<String> {
        let mut descriptions = Vec::new();
        let inputs = self.inputs(schedule, ensemble);
        for ((id, member), inputs) in (1..).map(ServerId).zip(&ensemble.members).zip(inputs) {
            self.run_server_round(
                id,
                member,
                inputs,
                Some(&mut |what| descriptions.push(what)),
            );
        }
        descriptions
    }

    /// Runs one round at one server: it starts if required, its saves become durable, it handles
    /// its inputs and the messages of the previous round, and its due timers fire.
    fn run_server_round<'a>(
        &'a self,
        id: ServerId,
        member: &Member,
        inputs: Inputs,
        log: Option<&'a mut (dyn FnMut(String) + 'a)>,
    ) -> ServerRound {
        let mut run = RoundRunner {
            environment: self.model,
            id,
            process: member.process.process.clone(),
            timers: member.timers,
            sent: SmallVec::new(),
            steps: 0,
            log,
        };
        let all = self.all_timers();
        run.timers.advance(&all);
        if inputs.start
            && let Some(step) = self.model.start(id, &run.process.disk)
        {
            run.take(|| format!("server {id} starts"), step);
        }
        for _ in 0..run.process.unsaved.len() {
            let save = run.process.unsaved.remove(0);
            self.model.report(&mut run.process, save);
            run.input(|| format!("server {id}: a save is durable"), Msg::Saved(1));
        }
        if let Some(links) = inputs.links {
            let describe = || format!("server {id} detects that its reachable peers are {links:?}");
            run.input(describe, Msg::Links(links));
        }
        if let Some(leader) = inputs.elected {
            let describe = || format!("server {id} learns that server {leader} is elected");
            run.input(describe, Msg::Elected(leader));
        }
        if inputs.write {
            let describe = || format!("a client sends a write to leader {id}");
            run.input(describe, Msg::Propose(WRITE));
        }
        for envelope in member.inbox.iter() {
            run.deliver(envelope);
        }
        for timer in all {
            if run.timers.get(timer) == 1 {
                run.timers.put(timer, 0);
                run.fire(timer);
            }
        }
        let RoundRunner {
            process,
            timers,
            sent,
            steps,
            ..
        } = run;
        ServerRound {
            after: self.model.intern_process(process),
            timers,
            sent: self.model.intern_envelopes(sent),
            steps,
        }
    }

    fn all_timers(&self) -> SmallVec<[Timer; 8]> {
        let peers = (1..=self.model.size()).map(|id| Timer::Peer(ServerId(id)));
        [Timer::Heartbeat, Timer::Finalize, Timer::Establish]
            .into_iter()
            .chain(peers)
            .collect()
    }

    /// Returns the inputs of each server for the next round.
    fn inputs(&self, schedule: Schedule, ensemble: &RoundState) -> SmallVec<[Inputs; 3]> {
        let elected = match self.model.zab.config.elections {
            Elections::Held => None,
            Elections::External => self.elect(ensemble),
        };
        let writer = ensemble
            .up()
            .filter(|(_, state)| state.next_zxid().is_some())
            .max_by_key(|(_, state)| state.epoch())
            .filter(|(_, state)| !has_write(state))
            .map(|(id, _)| id);
        let up: ServerSet = ensemble.up().map(|(id, _)| id).collect();
        ensemble
            .servers()
            .map(|(id, process)| {
                let looking = |state: &State<Writes>| matches!(state.role(), Role::Looking(_));
                Inputs {
                    start: process.state.is_none() && schedule.restart,
                    elected: elected.filter(|_| process.state.as_ref().is_some_and(looking)),
                    write: writer == Some(id),
                    links: process.state.as_ref().and_then(|state| {
                        let links = schedule.graph.links(id, up);
                        let is_new = self.model.setting.links && state.links() != Some(links);
                        is_new.then_some(links)
                    }),
                }
            })
            .collect()
    }

    /// Returns the server that an undisturbed election would choose. That is a current leader,
    /// preferably an established one. Otherwise, if a quorum is LOOKING, it is the LOOKING voter
    /// with the most recent history.
    pub fn elect(&self, ensemble: &RoundState) -> Option<ServerId> {
        let leads = |established: bool| {
            let leaders = ensemble.up().filter(|(_, state)| match state.role() {
                Role::Leading(leader) => leader.established() == established,
                Role::Looking(_) | Role::Following(_) => false,
            });
            leaders
                .max_by_key(|(id, state)| (state.epoch(), *id))
                .map(|(id, _)| id)
        };
        let looking = || {
            ensemble
                .up()
                .filter(|(_, state)| matches!(state.role(), Role::Looking(_)))
        };
        let together: ServerSet = looking().map(|(id, _)| id).collect();
        let best = || {
            let voters =
                looking().filter(|(id, state)| self.model.zab.voter_config(state).votes(*id));
            let best = voters.max_by_key(|(id, state)| (state.summary(), *id));
            best.filter(|(_, state)| self.model.zab.voter_config(state).is_quorum(&together))
                .map(|(id, _)| id)
        };
        leads(true).or_else(|| leads(false)).or_else(best)
    }
}

/// Returns whether a server's history contains the scheduler's write.
pub fn has_write(state: &State<Writes>) -> bool {
    let history = &state.storage().history;
    let mut entries = history.entries().iter();
    entries.any(|entry| entry.txn == WRITE)
}

/// Returns the servers in the order in which their messages arrive.
fn senders(ids: impl Iterator<Item = ServerId>, schedule: Schedule) -> SmallVec<[ServerId; 4]> {
    let mut senders: SmallVec<[ServerId; 4]> = ids.collect();
    if schedule.descending {
        senders.reverse();
    }
    senders
}

/// The state of one server during a round.
struct RoundRunner<'a> {
    environment: &'a Environment,
    id: ServerId,
    process: Process,
    timers: Timers,
    sent: SmallVec<[Envelope; 8]>,
    steps: u16,
    log: Option<&'a mut (dyn FnMut(String) + 'a)>,
}

impl RoundRunner<'_> {
    fn take(&mut self, describe: impl FnOnce() -> String, step: Step) {
        if let Some(log) = &mut self.log {
            log(describe());
        }
        self.steps += 1;
        self.timers.follow(&step);
        self.process = step.process;
        let alone = self.environment.setting.election_alone;
        let kept = step
            .sent
            .into_iter()
            .filter(|e| !alone || matches!(e.message, Message::Notification(_)));
        self.sent.extend(kept);
    }

    fn input(&mut self, describe: impl FnOnce() -> String, msg: Msg<Writes>) {
        let step = self
            .environment
            .handle(self.id, &self.process, |zab, id, state, out| {
                zab.on_msg(id, state, id, msg, out);
            });
        if let Some((step, _)) = step {
            self.take(describe, step);
        }
    }

    fn deliver(&mut self, envelope: &Interned<Envelope>) {
        let Envelope { src, dst, message } = envelope.get();
        let step = self
            .environment
            .handle(self.id, &self.process, |zab, id, state, out| {
                zab.on_msg(id, state, (*src).into(), Msg::Peer(message.clone()), out);
            });
        if let Some((step, _)) = step {
            let what = || message.to_string();
            let describe = || format!("server {dst} receives {} from server {src}", what());
            self.take(describe, step);
        }
    }

    fn fire(&mut self, timer: Timer) {
        let step = self
            .environment
            .handle(self.id, &self.process, |zab, id, state, out| {
                zab.on_timeout(id, state, &timer, out);
            });
        if let Some((step, _)) = step {
            let id = self.id;
            self.take(|| format!("server {id}: {timer:?} fires"), step);
        }
    }
}
