//! What people do to an ensemble at work: they restart one server after the other, replace members, and put copies of directories back.
//!
//! Spec: `spec/11-simulation.md`, "Faults"; `docs/src/operators/`. What it must never do: what the guides forbid, such as to switch off a
//! server whose vote still counts, or to put old data back while the others do not have everything.

use super::machine::{Machine, line};
use super::{CLIENTS, Event, World};
use jute::Reconfiguration;
use members::Members;
use service::reconfig;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use types::ServerId;
use zab::DiskState;

/// How often an operator looks how things are.
const LOOK: Duration = Duration::from_millis(100);
/// After so long an operator gives up what does not get on.
const PATIENCE: Duration = Duration::from_secs(20);
/// How many machines there are at most.
const MACHINES: usize = 7;

/// One step of what an operator has begun.
#[derive(Clone, Debug)]
pub enum Step {
    /// A server is stopped in order, and starts again.
    Restart(u8),
    /// It serves.
    Await(u8),
    /// A server is stopped, its directory copied, and it starts again.
    Copy(u8),
    /// A server gets what was copied, as soon as all others have everything.
    Restore(u8),
    /// The members are replaced by these, for which this is asked.
    Replace(Box<(Members, Reconfiguration)>),
    /// A server that is no member any more is switched off.
    Retire(u8),
    /// The file with the keys is changed on all servers.
    Keys(Vec<u8>),
    /// So much time passes.
    Wait(Duration),
}

/// An operator, who does one thing at a time.
pub struct Operator {
    steps: VecDeque<Step>,
    /// When the present step was begun.
    since: Instant,
    /// The latest copy of a directory.
    copy: Option<PathBuf>,
}

impl Operator {
    pub fn new(now: Instant) -> Self {
        Self {
            steps: VecDeque::new(),
            since: now,
            copy: None,
        }
    }

    /// Whether anything is under way.
    pub fn is_busy(&self) -> bool {
        !self.steps.is_empty()
    }
}

impl World {
    /// The members that the ensemble has agreed on, or those of the configuration.
    pub(super) fn members(&self) -> Members {
        let tree = self.chronicle.tree(self.chronicle.last());
        let agreed = tree.and_then(reconfig::agreed);
        agreed.unwrap_or_else(|| self.founders.clone())
    }

    /// Whether this server is one of them.
    pub(super) fn is_member(&self, sid: u8) -> bool {
        self.members().servers().contains_key(&ServerId(sid))
    }

    /// Whether this server is a member that has data of this ensemble.
    fn is_sound(&self, sid: u8) -> bool {
        self.is_member(sid) && self.machines[&sid].stranger.is_none()
    }

    /// Whether the ensemble can bear that a member forgets what it has promised. It can once, where the others are a quorum, stay members, and have
    /// forgotten nothing: who has just joined had an empty disk, too.
    pub(super) fn may_forget(&self) -> bool {
        let members = self.members();
        let voters = members.membership().voters;
        !self.has_forgotten
            && voters.len() > 2
            && !self.operator.is_busy()
            && self.chronicle.is_in_force()
            && self.all_remember(&members)
    }

    /// Whether no disk of a voter has forgotten what its server promised.
    fn all_remember(&self, members: &Members) -> bool {
        let mut voters = members.membership().voters.iter();
        voters.all(|sid| {
            let process = self.machines[&sid.0].process.as_ref();
            process.is_some_and(|process| {
                process.event_loop.state().zab().storage().disk_state == DiskState::Intact
            })
        })
    }

    /// Begins something, unless the operator is busy.
    pub(super) fn instruct(&mut self, steps: impl IntoIterator<Item = Step>) {
        if !self.operator.is_busy() {
            self.operator.steps.extend(steps);
            self.operator.since = self.now;
            self.later(Duration::ZERO, Event::Operator);
        }
    }

    pub(super) fn on_operator(&mut self) {
        let Some(step) = self.operator.steps.front().cloned() else {
            return;
        };
        if self.carry_out(&step) {
            self.operator.steps.pop_front();
            self.operator.since = self.now;
        } else if self.now - self.operator.since > PATIENCE {
            self.note(|| format!("the operator gives up: {step:?}"));
            self.rest();
        }
        if self.operator.is_busy() {
            self.later(LOOK, Event::Operator);
        }
    }

    /// The operator gives up what was begun.
    pub(super) fn rest(&mut self) {
        self.operator.steps.clear();
        if let Some(administrator) = self.clients.get_mut(CLIENTS) {
            administrator.want(None);
        }
    }

    /// Does what a step needs now, and says whether it is done.
    fn carry_out(&mut self, step: &Step) -> bool {
        match step {
            Step::Restart(sid) => {
                self.stop(*sid);
                self.restart_later(*sid);
                true
            }
            Step::Await(sid) => self.machines[sid].serves(),
            Step::Copy(sid) => {
                self.stop(*sid);
                let dir = self.root.path().join(format!("copy{}", self.sequence));
                self.note(|| format!("the directory of server {sid} is copied"));
                self.machine(*sid).copy_to(&dir);
                self.operator.copy = Some(dir);
                self.restart_later(*sid);
                true
            }
            Step::Restore(sid) => self.restore(*sid),
            Step::Replace(change) => {
                let (wanted, asked) = &**change;
                if self.members().servers() == wanted.servers() {
                    return true;
                }
                self.clients[CLIENTS].want(Some(asked));
                false
            }
            Step::Retire(sid) => {
                let may_go = self.chronicle.is_in_force() && !self.is_member(*sid);
                if may_go {
                    self.stop(*sid);
                    self.machine(*sid).is_retired = true;
                }
                may_go
            }
            Step::Keys(keys) => {
                self.note(|| format!("the keys are {keys:?} from now on"));
                self.change_keys(keys.clone());
                true
            }
            Step::Wait(time) => self.now - self.operator.since >= *time,
        }
    }

    /// A server stops in order.
    pub(super) fn stop(&mut self, sid: u8) {
        self.note(|| format!("server {sid} is stopped"));
        self.turn(sid, |server| {
            server.end_iteration();
            server.send_shutdown_notice();
        });
        self.machine(sid).stop();
        self.break_connections(sid);
    }

    /// Puts the latest copy into the place of a server's directory, if all others serve in the latest epoch and have everything that is committed: who has old data
    /// has forgotten what it promised and acknowledged, and nobody can see that it has.
    fn restore(&mut self, sid: u8) -> bool {
        let (epoch, last) = (self.chronicle.epoch(), self.chronicle.last());
        let members = self.members();
        let mut others = members.servers().keys().filter(|id| id.0 != sid);
        let are_level = others.all(|id| self.machines[&id.0].is_level(epoch, last));
        if !are_level || !self.chronicle.is_in_force() {
            return false;
        }
        if let Some(copy) = self.operator.copy.take() {
            self.note(|| format!("server {sid} gets an old copy of a directory"));
            self.kill(sid);
            self.forget_datagrams(sid);
            self.machine(sid).restore(&copy);
            self.restart_later(sid);
        }
        true
    }

    /// Begins to restart all servers, one after the other.
    pub(super) fn restart_all(&mut self) {
        let sids = self.sids().into_iter().filter(|sid| self.is_sound(*sid));
        let steps = sids.flat_map(|sid| [Step::Restart(sid), Step::Await(sid)]);
        let steps: Vec<Step> = steps.collect();
        self.instruct(steps);
    }

    /// Copies a directory, or puts a copy back if there is one.
    pub(super) fn copy_or_restore(&mut self, sid: u8) {
        if !self.is_sound(sid) {
            return;
        }
        match self.operator.copy {
            None => self.instruct([Step::Copy(sid)]),
            Some(_) => self.instruct([Step::Restore(sid), Step::Await(sid)]),
        }
    }

    /// Begins to replace members: one joins, leaves, does both in the place of another, or gets a vote or loses it.
    pub(super) fn replace_members(&mut self) {
        let members = self.members();
        // Who joins has an empty disk, too: with another one there may be no quorum that remembers.
        if self.operator.is_busy() || self.has_forgotten && !self.all_remember(&members) {
            return;
        }
        let present: Vec<u8> = members.servers().keys().map(|id| id.0).collect();
        let any = present[self.rng.below(present.len() as u64) as usize];
        let (joins, leaves) = [(true, false), (false, true), (true, true), (false, false)]
            [self.rng.below(4) as usize];
        let newcomer = match joins {
            true => match self.outsider() {
                Some(sid) => Some(sid),
                None => return,
            },
            false => None,
        };
        let observes = self.rng.below(4) == 0;
        let joining = match newcomer {
            Some(sid) => line(sid, observes),
            None if leaves => String::new(),
            None => line(any, !members.servers()[&ServerId(any)].observer),
        };
        let leaving = match leaves {
            true => any.to_string(),
            false => String::new(),
        };
        let lists = [&leaving, &joining].map(|list| {
            let words = Some(list.as_str()).filter(|list| !list.is_empty());
            words.into_iter().collect::<Vec<_>>()
        });
        let Ok(wanted) = members.change(&lists[0], &lists[1]) else {
            return; // Nobody would vote.
        };
        // Two voters cannot do without one that has forgotten its promises.
        let least = if self.has_forgotten { 3 } else { 2 };
        if wanted.membership().voters.len() < least {
            return;
        }
        self.note(|| format!("joins: `{joining}`; leaves: `{leaving}`"));
        if let Some(sid) = newcomer {
            self.install(sid, &members, &joining);
        }
        let asked = Reconfiguration {
            joining,
            leaving,
            members: String::new(),
            version: -1,
        };
        let replaces = Step::Replace(Box::new((wanted, asked)));
        let goes = leaves && self.rng.below(2) == 0;
        self.instruct(
            [replaces]
                .into_iter()
                .chain(goes.then_some(Step::Retire(any))),
        );
    }

    /// A machine that is no member: one that has left, or a new one. `None` if there are enough machines.
    fn outsider(&mut self) -> Option<u8> {
        let members = self.members();
        let machines = self.machines.values();
        let free = machines.filter(|machine| {
            machine.stranger.is_none() && !members.servers().contains_key(&ServerId(machine.sid))
        });
        let mut free: Vec<u8> = free.map(|machine| machine.sid).collect();
        free.extend((self.machines.len() < MACHINES).then(|| self.machines.len() as u8 + 1));
        let choice = self.rng.below(free.len().max(1) as u64);
        free.get(choice as usize).copied()
    }

    /// Starts a server that is about to join: its `zoo.cfg` lists the present members and itself.
    pub(super) fn install(&mut self, sid: u8, members: &Members, own: &str) {
        let list = with_itself(members, sid, own);
        if !self.machines.contains_key(&sid) {
            let (root, journals) = (self.root.path(), self.journals.as_deref());
            let machine =
                Machine::new(sid, &self.settings, String::new(), root, journals, self.now);
            self.machines.insert(sid, machine);
        }
        self.stop(sid);
        let machine = self.machine(sid);
        (machine.members, machine.is_retired) = (list, false);
        self.start(sid);
    }

    /// The `zoo.cfg` of a server whose data are gone gets the present members.
    pub(super) fn renew_configuration(&mut self, sid: u8) {
        let members = self.members();
        let own = line(sid, false);
        self.machine(sid).members = with_itself(&members, sid, &own);
    }
}

/// The lines of the members, with one of the server itself if it is none of them.
fn with_itself(members: &Members, sid: u8, own: &str) -> String {
    let servers = members.servers().iter();
    let mut lines: Vec<String> = servers
        .map(|(id, server)| format!("server.{id}={server}"))
        .collect();
    if !members.servers().contains_key(&ServerId(sid)) {
        lines.push(own.to_owned());
    }
    lines.join("\n")
}
