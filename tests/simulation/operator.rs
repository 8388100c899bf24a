//! A simulated operator, who performs rolling restarts, reconfigurations and restores.
//!
//! The operator follows the guides in `docs/src/operators/`. For example, it never retires a server
//! whose vote still counts, and restores old data only when all other servers are up to date.
//!
//! Spec: `spec/11-simulation.md`.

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

/// The interval at which the operator checks its current step.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The operator abandons a procedure if one step takes longer than this.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of machines.
const MAX_MACHINES: usize = 7;

/// A step of an operator's procedure.
#[derive(Clone, Debug)]
pub enum Step {
    /// Stop a server cleanly and start it again.
    Restart(u8),
    /// Wait until a server serves.
    Await(u8),
    /// Stop a server, copy its directory, and start it again.
    Copy(u8),
    /// Restore the copy on a server, once all other servers are up to date.
    Restore(u8),
    /// Send the request until the ensemble has this membership.
    Replace(Box<(Members, Reconfiguration)>),
    /// Shut down a server that has been removed.
    Retire(u8),
    /// Change the key file on all servers.
    Keys(Vec<u8>),
    /// Wait for this duration.
    Wait(Duration),
}

/// The operator, who runs one procedure at a time.
pub struct Operator {
    steps: VecDeque<Step>,
    /// The start of the current step.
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

    /// Returns whether a procedure is in progress.
    pub fn is_busy(&self) -> bool {
        !self.steps.is_empty()
    }
}

impl World {
    /// Returns the committed membership, or the initial one if there is no commit yet.
    pub(super) fn members(&self) -> Members {
        let tree = self.oracle.tree(self.oracle.last());
        let agreed = tree.and_then(reconfig::agreed);
        agreed.unwrap_or_else(|| self.initial_members.clone())
    }

    /// Returns whether a server is a member.
    pub(super) fn is_member(&self, sid: u8) -> bool {
        self.members().servers().contains_key(&ServerId(sid))
    }

    /// Returns whether a server is a member and holds this ensemble's data.
    fn is_valid_member(&self, sid: u8) -> bool {
        self.is_member(sid) && self.machines[&sid].foreign_data.is_none()
    }

    /// Returns whether the ensemble can tolerate a wiped disk now.
    ///
    /// This is allowed once per run, if the other voters form a quorum, remain members, and have
    /// intact disks. A voter that has just joined does not count as intact, because it started with
    /// an empty disk.
    pub(super) fn may_wipe_disk(&self) -> bool {
        let members = self.members();
        let voters = members.membership().voters;
        !self.has_wiped_disk
            && voters.len() > 2
            && !self.operator.is_busy()
            && self.oracle.is_membership_active()
            && self.all_disks_intact(&members)
    }

    /// Returns whether all voters are running with intact disks.
    fn all_disks_intact(&self, members: &Members) -> bool {
        let mut voters = members.membership().voters.iter();
        voters.all(|sid| {
            let process = self.machines[&sid.0].process.as_ref();
            process.is_some_and(|process| {
                process.event_loop.state().zab().storage().disk_state == DiskState::Intact
            })
        })
    }

    /// Starts a procedure, unless another one is in progress.
    pub(super) fn instruct(&mut self, steps: impl IntoIterator<Item = Step>) {
        if !self.operator.is_busy() {
            self.operator.steps.extend(steps);
            self.operator.since = self.now;
            self.schedule(Duration::ZERO, Event::Operator);
        }
    }

    pub(super) fn on_operator(&mut self) {
        let Some(step) = self.operator.steps.front().cloned() else {
            return;
        };
        if self.carry_out(&step) {
            self.operator.steps.pop_front();
            self.operator.since = self.now;
        } else if self.now - self.operator.since > STEP_TIMEOUT {
            self.note(|| format!("the operator abandons {step:?}"));
            self.rest();
        }
        if self.operator.is_busy() {
            self.schedule(POLL_INTERVAL, Event::Operator);
        }
    }

    /// Abandons the current procedure.
    pub(super) fn rest(&mut self) {
        self.operator.steps.clear();
        if let Some(administrator) = self.clients.get_mut(CLIENTS) {
            administrator.want(None);
        }
    }

    /// Continues a step, and returns whether it has finished.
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
                let (wanted, request) = &**change;
                if self.members().servers() == wanted.servers() {
                    return true;
                }
                self.clients[CLIENTS].want(Some(request));
                false
            }
            Step::Retire(sid) => {
                let may_go = self.oracle.is_membership_active() && !self.is_member(*sid);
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

    /// Stops a server cleanly.
    pub(super) fn stop(&mut self, sid: u8) {
        self.note(|| format!("server {sid} is stopped"));
        self.iterate(sid, |server| {
            server.end_iteration();
            server.send_shutdown_notice();
        });
        self.machine(sid).stop();
        self.break_connections(sid);
    }

    /// Restores the latest copy on a server, and returns whether the step has finished.
    ///
    /// All other servers must be up to date in the latest epoch. A server with old data has lost
    /// its promises and acknowledgements, and no server can detect that.
    fn restore(&mut self, sid: u8) -> bool {
        let (epoch, last) = (self.oracle.epoch(), self.oracle.last());
        let members = self.members();
        let mut others = members.servers().keys().filter(|id| id.0 != sid);
        let are_caught_up = others.all(|id| self.machines[&id.0].is_caught_up(epoch, last));
        if !are_caught_up || !self.oracle.is_membership_active() {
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

    /// Starts a rolling restart.
    pub(super) fn restart_all(&mut self) {
        let sids = self
            .sids()
            .into_iter()
            .filter(|sid| self.is_valid_member(*sid));
        let steps = sids.flat_map(|sid| [Step::Restart(sid), Step::Await(sid)]);
        let steps: Vec<Step> = steps.collect();
        self.instruct(steps);
    }

    /// Copies a server's directory, or restores the previous copy if there is one.
    pub(super) fn copy_or_restore(&mut self, sid: u8) {
        if !self.is_valid_member(sid) {
            return;
        }
        match self.operator.copy {
            None => self.instruct([Step::Copy(sid)]),
            Some(_) => self.instruct([Step::Restore(sid), Step::Await(sid)]),
        }
    }

    /// Starts a random reconfiguration: adds, removes or replaces a member, or switches one between
    /// voter and observer.
    pub(super) fn replace_members(&mut self) {
        let members = self.members();
        // A joining server has an empty disk. Combined with a wiped one, it could leave no quorum
        // of intact disks.
        if self.operator.is_busy() || self.has_wiped_disk && !self.all_disks_intact(&members) {
            return;
        }
        let present: Vec<u8> = members.servers().keys().map(|id| id.0).collect();
        let any = present[self.rng.below(present.len() as u64) as usize];
        let (joins, leaves) = [(true, false), (false, true), (true, true), (false, false)]
            [self.rng.below(4) as usize];
        let joiner = if joins { self.outsider() } else { None };
        if joins && joiner.is_none() {
            return;
        }
        let observes = self.rng.below(4) == 0;
        let joining = match joiner {
            Some(sid) => line(sid, observes),
            None if leaves => String::new(),
            None => line(any, !members.servers()[&ServerId(any)].observer),
        };
        let leaving = if leaves {
            any.to_string()
        } else {
            String::new()
        };
        let lists = [&leaving, &joining].map(|list| {
            let entry = Some(list.as_str()).filter(|list| !list.is_empty());
            entry.into_iter().collect::<Vec<_>>()
        });
        let Ok(wanted) = members.change(&lists[0], &lists[1]) else {
            return; // The change would leave no voter.
        };
        // With only two voters, every quorum would include the wiped server.
        let least = if self.has_wiped_disk { 3 } else { 2 };
        if wanted.membership().voters.len() < least {
            return;
        }
        self.note(|| format!("joins: `{joining}`; leaves: `{leaving}`"));
        if let Some(sid) = joiner {
            self.install(sid, &members, &joining);
        }
        let request = Reconfiguration {
            joining,
            leaving,
            members: String::new(),
            version: -1,
        };
        let replaces = Step::Replace(Box::new((wanted, request)));
        let goes = leaves && self.rng.below(2) == 0;
        self.instruct(
            [replaces]
                .into_iter()
                .chain(goes.then_some(Step::Retire(any))),
        );
    }

    /// Chooses a removed machine or a new one to join. Returns `None` if no machine is available.
    fn outsider(&mut self) -> Option<u8> {
        let members = self.members();
        let machines = self.machines.values();
        let free = machines.filter(|machine| {
            machine.foreign_data.is_none()
                && !members.servers().contains_key(&ServerId(machine.sid))
        });
        let mut free: Vec<u8> = free.map(|machine| machine.sid).collect();
        free.extend((self.machines.len() < MAX_MACHINES).then(|| self.machines.len() as u8 + 1));
        let choice = self.rng.below(free.len().max(1) as u64);
        free.get(choice as usize).copied()
    }

    /// Starts a server that is about to join. Its `zoo.cfg` lists the current members and itself.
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

    /// Writes the current membership to the `zoo.cfg` of a server that has lost its data.
    pub(super) fn renew_configuration(&mut self, sid: u8) {
        let members = self.members();
        let own = line(sid, false);
        self.machine(sid).members = with_itself(&members, sid, &own);
    }
}

/// Returns the `server.N` lines of the members, and adds `own` if `sid` is not a member.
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
