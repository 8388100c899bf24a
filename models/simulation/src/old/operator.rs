//! A simulated operator, who performs rolling restarts, reconfigurations and restores.
//!
//! The operator follows the guides in `docs/src/operators/`. For example, it never retires a server
//! whose vote still counts, and restores old data only when all other servers are up to date.
//!
//! Spec: `spec/verification/simulation.md`.

use super::faults::End;
use super::machine::{Machine, line};
use super::{CLIENTS, Event, World};
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_wire::jute::Reconfiguration;
use keepright_wire::members::Members;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The interval at which the operator checks its current step.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The operator abandons a procedure if one step takes longer than this.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// The duration of an fsync on a busy machine.
const BUSY_FLUSH: Duration = Duration::from_millis(100);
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
    /// Wait until a joining server is in contact with the leader.
    AwaitContact(u8),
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
    /// The memberships that it has requested since its last successful request. Any of them may
    /// still be committed.
    pub requested: Vec<Membership>,
    /// The server with an empty disk that the current request adds, if it is in contact with the
    /// leader.
    pub new_voter: Option<u8>,
    /// Whether the leader dies as soon as the current request is acknowledged.
    pub loses_leader: bool,
}

impl Operator {
    pub fn new(now: Instant) -> Self {
        Self {
            steps: VecDeque::new(),
            since: now,
            copy: None,
            requested: Vec::new(),
            new_voter: None,
            loses_leader: false,
        }
    }

    /// Returns whether a procedure is in progress.
    pub fn is_busy(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Returns whether it is waiting for a reconfiguration.
    pub fn is_changing_members(&self) -> bool {
        matches!(
            self.steps.front(),
            Some(Step::AwaitContact(_) | Step::Replace(_))
        )
    }
}

impl World {
    /// Returns the committed membership, or the initial one if there is no commit yet.
    pub(super) fn members(&self) -> Members {
        let [latest, _] = &self.oracle.memberships;
        latest.as_ref().unwrap_or(&self.initial_members).clone()
    }

    /// Returns the committed memberships of which a decision needs a quorum: two during a
    /// reconfiguration, and otherwise one.
    pub(super) fn committed_memberships(&self) -> Vec<Membership> {
        self.oracle.deciding_memberships(&self.initial_members, [])
    }

    /// Returns whether a server is a member.
    pub(super) fn is_member(&self, sid: u8) -> bool {
        self.members()
            .servers()
            .contains_key(&ServerId(u64::from(sid)))
    }

    /// Returns whether a server is a member and holds this ensemble's data.
    fn is_valid_member(&self, sid: u8) -> bool {
        self.is_member(sid) && self.machines[&sid].foreign_data.is_none()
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
        (self.operator.new_voter, self.operator.loses_leader) = (None, false);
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
            Step::AwaitContact(sid) => self.is_joined(*sid),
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
                    self.operator.requested.clear();
                    return true;
                }
                // The leader adds a server that it does not know to be running without waiting.
                let voter = self.operator.new_voter;
                self.operator.new_voter = voter.filter(|sid| self.is_joined(*sid));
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
        let machine = &self.machines[&sid];
        if machine.process.is_none() {
            return self.break_connections(sid);
        }
        if machine.defect(self.now).is_some() && self.health.is_monitored {
            // A server that cannot finish its work does not stop in time.
            self.note(|| format!("server {sid} is stopped by force"));
            return self.kill(sid);
        }
        self.note(|| format!("server {sid} is stopped"));
        self.on_failure(sid);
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
        let epoch = self.oracle.epoch();
        let last = self.oracle.last();
        // A former member that has missed its removal could form a quorum with the old copy.
        let may_vote = |it: &&Machine| self.is_member(it.sid) || (it.has_data && !it.is_retired);
        let mut servers = self.machines.values().filter(may_vote);
        let are_caught_up = servers.all(|it| it.sid == sid || it.is_caught_up(epoch, last));
        if !are_caught_up || !self.oracle.is_membership_active() {
            return false;
        }
        if let Some(copy) = self.operator.copy.take() {
            self.note(|| format!("server {sid} gets an old copy of a directory"));
            self.kill(sid);
            self.forget_datagrams(sid);
            self.machine(sid).restore(&copy);
            self.machine(sid).was_corrupt = self.machines.values().any(|it| it.was_corrupt);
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
        // A sole voter would serve from an old copy, and a copy of a blank disk would be a wipe.
        let voters = self.members().membership().voters.clone();
        let is_settled = self.oracle.is_membership_active() && self.operator.requested.is_empty();
        if !self.is_member(sid)
            || voters.len() < 2
            || !is_settled
            || !self.blank_servers().is_empty()
        {
            return;
        }
        match self.operator.copy {
            None => self.instruct([Step::Copy(sid)]),
            Some(_) => self.instruct([Step::Restore(sid), Step::Await(sid)]),
        }
    }

    /// Starts a random reconfiguration: adds, removes or replaces a member, or switches one between
    /// voter and observer. If `loses_leader` is true, the leader dies once the change is
    /// acknowledged.
    pub(super) fn replace_members(&mut self, loses_leader: bool) {
        let members = self.members();
        if self.operator.is_busy() {
            return;
        }
        let present: Vec<u8> = members.servers().keys().map(|id| id.0 as u8).collect();
        let any = present[self.rng.below(present.len() as u64) as usize];
        // A small ensemble usually grows.
        let grows = members.membership().voters.len() < 3 && self.rng.below(3) > 0;
        let choice = if grows { 0 } else { self.rng.below(4) };
        let (joins, leaves) =
            [(true, false), (false, true), (true, true), (false, false)][choice as usize];
        let joiner = if joins { self.outsider() } else { None };
        if joins && joiner.is_none() {
            return;
        }
        let observes = !grows && self.rng.below(4) == 0;
        let joining = match joiner {
            Some(sid) => line(sid, observes),
            None if leaves => String::new(),
            None => line(any, !members.servers()[&ServerId(u64::from(any))].observer),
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
        let membership = wanted.membership();
        if membership.voters.len() < 2 && !self.settings.allows_one_voter() {
            return;
        }
        // The leader checks that a joining server has caught up. It may not know yet that a member
        // has lost its disk.
        let joiners: ServerSet = joiner.map(|id| ServerId(id.into())).into_iter().collect();
        let lost = self.blank_servers().difference(&joiners);
        if !membership.is_quorum(&membership.voters.difference(&lost)) {
            return;
        }
        let is_blank = |sid: &u8| {
            self.machines
                .get(sid)
                .is_none_or(|machine| !machine.has_data)
        };
        let new = joiner.filter(is_blank);
        if let Some(sid) = new
            && self.could_bootstrap(joiners, Some((sid, &with_itself(&members, sid, &joining))))
        {
            return;
        }
        self.operator.requested.push(membership.clone());
        (self.operator.new_voter, self.operator.loses_leader) = (new, loses_leader);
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
        let awaits = joiner.filter(|_| loses_leader || self.rng.below(2) == 0);
        if let Some(sid) = awaits.filter(|_| loses_leader) {
            // On a busy machine, the new server is still catching up when the request arrives.
            self.machine(sid).flush = BUSY_FLUSH;
            self.end_later(End::SlowDisk(sid), 8 * BUSY_FLUSH);
        }
        let steps = [
            awaits.map(Step::AwaitContact),
            Some(replaces),
            goes.then_some(Step::Retire(any)),
        ];
        self.instruct(steps.into_iter().flatten());
    }

    /// Chooses a removed machine or a new one to join. Returns `None` if no machine is available.
    fn outsider(&mut self) -> Option<u8> {
        let members = self.members();
        let machines = self.machines.values();
        let free = machines.filter(|machine| {
            machine.foreign_data.is_none()
                && !members
                    .servers()
                    .contains_key(&ServerId(u64::from(machine.sid)))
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
            let root = self.root.path();
            let journals = self.journals.as_deref();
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
        self.machine(sid).members = self.current_file(sid);
    }

    /// Returns the `server.N` lines that an up-to-date `zoo.cfg` of a server has.
    pub(super) fn current_file(&self, sid: u8) -> String {
        with_itself(&self.members(), sid, &line(sid, false))
    }
}

/// Returns the `server.N` lines of the members, and adds `own` if `sid` is not a member.
fn with_itself(members: &Members, sid: u8, own: &str) -> String {
    let servers = members.servers().iter();
    let mut lines: Vec<String> = servers
        .map(|(id, server)| format!("server.{id}={server}"))
        .collect();
    if !members.servers().contains_key(&ServerId(u64::from(sid))) {
        lines.push(own.to_owned());
    }
    lines.join("\n")
}
