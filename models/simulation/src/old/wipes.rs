//! Disk wipes, and the assumptions that limit them.
//!
//! A server is *blank* from the time at which it gets an empty disk until it has recovered. The
//! simulator never lets blank servers form a quorum of their own configuration files unless they
//! can find out that an ensemble exists, or `db.autocreate` is false.
//!
//! Spec: `spec/verification/simulation.md` and `spec/extensions/lineage.md`.

use super::World;
use super::faults::{End, FaultKind};
use super::machine::Machine;
use crate::promises::progress::reports_serving;
use keepright_storage::testing::Plan;
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_wire::members::Members;
use std::time::Duration;

/// The time for which no other fault begins after a wipe that needs evidence of the ensemble.
const WATCH: Duration = Duration::from_secs(4);

impl Machine {
    /// Ends the blank state of a server that reports that it serves.
    pub(super) fn update_data(&mut self) {
        if let Some(process) = self.process.as_ref().filter(|_| !self.has_data) {
            let server = &process.event_loop;
            self.has_data = reports_serving(server.replica(), server.state());
        }
    }
}

impl World {
    /// Returns the servers that lack the ensemble's data.
    pub(super) fn blank_servers(&self) -> ServerSet {
        let blank = self.machines.values().filter(|machine| !machine.has_data);
        blank
            .map(|machine| ServerId(u64::from(machine.sid)))
            .collect()
    }

    /// Returns whether a server's configuration file lists the current voters.
    pub(super) fn knows_voters(&self, sid: u8) -> bool {
        listed(&self.machines[&sid].members).voters == self.members().membership().voters
    }

    /// Returns whether the servers with data are a quorum of every membership that is or may become
    /// active, even without the servers in `lost`.
    pub(super) fn has_quorum_without(&self, lost: ServerSet) -> bool {
        let lost = lost.union(&self.blank_servers());
        let committed = self.committed_memberships();
        let mut memberships = committed.iter().chain(&self.operator.requested);
        memberships.all(|membership| membership.is_quorum(&membership.voters.difference(&lost)))
    }

    /// Returns whether the blank servers and `more` could start an ensemble if they found no other
    /// server. `file` is the configuration file that one of them is about to get.
    pub(super) fn could_bootstrap(&self, more: ServerSet, file: Option<(u8, &str)>) -> bool {
        let blank = self.blank_servers().union(&more);
        let is_quorum = |ServerId(sid)| match file {
            Some((owner, file)) if owner == sid as u8 => listed(file).is_quorum(&blank),
            _ => listed(&self.machines[&(sid as u8)].members).is_quorum(&blank),
        };
        self.settings.autocreates && blank.iter().any(is_quorum)
    }

    /// Returns whether a member may get the data of another ensemble now.
    pub(super) fn may_add_foreign_data(&self, sid: u8) -> bool {
        self.limits.foreign.is_empty()
            && self.blank_servers().is_empty()
            && !self.operator.is_busy()
            && self.has_quorum_without(ServerSet::of(ServerId(u64::from(sid))))
            && !self.is_discovering()
    }

    /// Returns whether the ensemble recovers by itself if this server loses its disk now.
    fn survives_wipe(&self, sid: u8) -> bool {
        let voters = self.members().membership().voters.clone();
        let is_pair = voters.len() == 2
            && self.oracle.is_membership_active()
            && self.operator.requested.is_empty()
            && self.has_quorum_without(ServerSet::EMPTY);
        is_pair || self.has_quorum_without(ServerSet::of(ServerId(u64::from(sid))))
    }

    /// Returns whether a wipe could outlive a discovery phase, which is unsafe with more than three
    /// voters.
    fn is_discovering(&self) -> bool {
        let mut machines = self.machines.values();
        self.machines.len() > 3 && machines.any(|machine| machine.leads() && !machine.serves())
    }

    /// Returns whether all members run and reach each other, and the operator is idle.
    pub(super) fn is_fault_free(&self) -> bool {
        let members = self.members();
        let mut sids = members.servers().keys();
        sids.all(|sid| {
            let machine = &self.machines[&(sid.0 as u8)];
            machine.defect(self.now).is_none()
                && machine.has_data
                && machine.serves()
                && !self.routes.is_moving(sid.0 as u8)
        }) && self.network.is_fault_free()
            && !self.operator.is_busy()
            && self.operator.requested.is_empty()
            && self.oracle.is_membership_active()
    }

    /// Wipes a server's disk if the ensemble can recover from that. Returns whether it did.
    ///
    /// If `is_stale` is true, the server keeps the configuration file with which it was installed.
    pub(super) fn wipe_at_random(&mut self, sid: u8, is_stale: bool) -> bool {
        let has_foreign_data = self.machines.values().any(|m| m.foreign_data.is_some());
        if has_foreign_data || self.is_discovering() || !self.survives_wipe(sid) {
            return false;
        }
        let file = if is_stale {
            self.machines[&sid].members.clone()
        } else {
            self.current_file(sid)
        };
        let victim = ServerSet::of(ServerId(u64::from(sid)));
        let needs_evidence = self.could_bootstrap(victim.clone(), Some((sid, &file)));
        if needs_evidence && !(self.is_member(sid) && self.is_fault_free()) {
            return false;
        }
        self.machine(sid).members = file;
        if !self.knows_voters(sid) {
            self.note(|| "a wiped server has a stale configuration file".to_owned());
        }
        if self.operator.is_changing_members() {
            self.note(|| "a disk is wiped during a reconfiguration".to_owned());
        }
        self.wipe(sid);
        if needs_evidence {
            self.watch(victim);
            self.renew_stale_files();
        } else if self.rng.below(3) == 0 {
            // The servers return in any order, and the first ones may have to wait for the others.
            self.inject_fault(FaultKind::KillAll, sid, Duration::ZERO);
        } else {
            self.restart_later(sid);
        }
        true
    }

    /// Restarts a quorum of the voters with empty disks, while at least one voter keeps its data.
    /// The ensemble must wait. The operator then mounts the original disks again, and restarts all
    /// servers. Returns whether
    /// the fault was possible.
    pub(super) fn wipe_quorum(&mut self) -> bool {
        let membership = self.members().membership().clone();
        if membership.voters.len() < 3 || !self.is_fault_free() || !self.blank_servers().is_empty()
        {
            return false;
        }
        let mut voters: Vec<ServerId> = membership.voters.iter().collect();
        let mut victims = ServerSet::EMPTY;
        while !membership.is_quorum(&victims) {
            let index = self.rng.below(voters.len() as u64) as usize;
            victims.insert(voters.swap_remove(index));
        }
        let root = self.root.path().to_owned();
        let number = self.sequence;
        let original = |sid: u8| root.join(format!("unmounted-{number}-{sid}"));
        for sid in victims.iter().map(|id| id.0 as u8) {
            self.kill(sid);
            self.machine(sid).copy_to(&original(sid));
            self.wipe(sid);
        }
        // The other servers may need some time to find the new machines, as with a DNS cache.
        let unreachable = Duration::from_millis(self.rng.below(3 * self.settings.tick_ms));
        // A server waits only for the voters in its own configuration file.
        let waits =
            !self.settings.autocreates || victims.iter().all(|it| self.knows_voters(it.0 as u8));
        if self.rng.below(2) == 0 && waits {
            for from in self
                .sids()
                .into_iter()
                .filter(|sid| !victims.contains(ServerId(u64::from(*sid))))
            {
                self.network
                    .cut
                    .extend(victims.iter().map(|to| (from, to.0 as u8)));
            }
            self.end_later(End::Links, unreachable);
        }
        self.watch(victims.clone());
        if self.failure.is_none() && self.blank_servers() != victims {
            self.fail(format!(
                "the servers {victims:?} have lost their disks together, and one of them counts again"
            ));
        }
        // A leader would keep the reports that it has received about the empty disks.
        self.inject_fault(FaultKind::KillAll, 0, Duration::ZERO);
        for sid in victims.iter().map(|id| id.0 as u8) {
            self.note(|| format!("server {sid} gets its original disk back"));
            self.forget_datagrams(sid);
            self.machine(sid).restore(&original(sid));
            self.machine(sid).has_data = true;
        }
        true
    }

    /// Kills a server and replaces its disk with an empty one.
    pub(super) fn wipe(&mut self, sid: u8) {
        self.note(|| format!("server {sid} is killed, and its disk is wiped"));
        self.kill(sid);
        self.forget_datagrams(sid);
        self.machine(sid).empty_disk();
        self.operator.new_voter.take_if(|voter| *voter == sid);
    }

    /// Starts the wiped servers, and lets them run while nothing else fails.
    fn watch(&mut self, wiped: ServerSet) {
        for machine in self.machines.values() {
            machine.break_disk(Plan::None);
        }
        for sid in wiped.iter().map(|id| id.0 as u8) {
            // The longer delay lets the other servers notice the failure first.
            let most_ms = [1, 100, 1500][self.rng.below(3) as usize];
            let delay = Duration::from_millis(self.rng.below(most_ms));
            self.advance(delay);
            self.machine(sid).is_retired = false;
            self.start(sid);
        }
        self.advance(WATCH);
    }

    /// Updates the configuration files of members that are still blank, and restarts them. A server
    /// whose file lists no current member may be unable to find the ensemble.
    pub(super) fn renew_stale_files(&mut self) {
        for sid in self.blank_servers().iter().map(|id| id.0 as u8) {
            if self.is_member(sid) && !self.knows_voters(sid) {
                self.note(|| format!("the configuration file of server {sid} is updated"));
                self.kill(sid);
                self.renew_configuration(sid);
                self.restart_later(sid);
            }
        }
    }
}

/// Returns the membership in the `server.N` lines of a configuration file.
fn listed(file: &str) -> Membership {
    let members = Members::parse(file).expect("the simulator writes valid server lines");
    members.membership().clone()
}
