//! An operator who changes memberships, edits configuration files and replaces disks.
//!
//! The operator acts during any other fault. The conditions in this file are the assumptions of
//! `spec/promises.md`. They exclude only actions for which no promise is made.

use super::procedures::Action;
use super::{Event, ProcessEvent, World, millis};
use crate::checks::Checks;
use crate::machine::{Disk, empty_disk};
use crate::promises::faults::FaultKind;
use crate::server::ServerEvent;
use crate::server::directory::Directory;
use crate::server::routes::Route;
use crate::setup::Setup;
use crate::setup::{File, describe_members, draw_members, line, with_server};
use crate::user::ADMINISTRATOR;
use keepright_data::jute::{Reconfiguration, Request};
use keepright_data::members::Members;
use keepright_data::znode;
use keepright_types::Zxid;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::rng::Rng;
use std::time::Duration;

/// The interval at which the operator repeats a reconfiguration that has failed.
const RETRY_INTERVAL: Duration = Duration::from_millis(400);

/// The time after the restore of an old copy in which no fault begins.
const RESTORE_TIME: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Operator {
    change: Option<Change>,
    /// The memberships that were requested since the last reconfiguration. Each may still commit.
    requested: Vec<Membership>,
    /// The version of the membership that those requests name.
    version: Option<Zxid>,
    /// The servers that have lost their data and have not served since.
    pub lost: ServerSet,
    /// A copy of the directory of each server.
    copies: Vec<Data>,
    /// No fault begins before this time.
    pub quiet_until: Duration,
    /// The disks that were replaced.
    replaced: Vec<Data>,
    /// Whether a server runs with a mistake in its file.
    pub has_wrong_file: bool,
    /// The ensemble keys. Servers use the first one.
    pub keys: Vec<u8>,
    /// The time for which the leader is down once the current change is acknowledged.
    leader_outage: Option<Duration>,
    /// The empty non-voters that have been in contact with the leader since its first attempt.
    joiners: Option<ServerSet>,
}

impl Operator {
    pub fn new(setup: &Setup) -> Self {
        Self {
            keys: Vec::from_iter(setup.servers.has_key.then_some(1)),
            ..Self::default()
        }
    }
}

/// A reconfiguration that the operator tries to make.
struct Change {
    request: Reconfiguration,
    next_attempt: Duration,
    until: Duration,
}

/// The data and the configuration file of a machine.
pub struct Data {
    pub machine: usize,
    pub disk: Disk,
    pub directory: Option<Directory>,
    pub file: File,
}

impl World<'_> {
    /// Returns whether no reconfiguration is in progress or may still commit.
    pub(super) fn is_membership_settled(&self) -> bool {
        self.operator.requested.is_empty() && self.oracle.is_membership_active()
    }

    /// Returns whether the network has no fault.
    pub(super) fn is_connected(&self) -> bool {
        !self.network.is_degraded(self.now)
            && !self.network.lossy.iter().any(|it| it.has_effect(self.now))
            && self
                .network
                .cut_until
                .iter()
                .flatten()
                .all(|end| *end <= self.now)
    }

    /// Continues the operator's work, ends clean shutdowns, and rewrites configuration files.
    pub(super) fn operate(&mut self) {
        self.operator.lost = self
            .operator
            .lost
            .difference(&self.view().servers_with_data());
        let version = self.view().members().version();
        if std::mem::replace(&mut self.operator.version, version) != version {
            self.operator.requested.clear();
            self.operator.change = None;
        }
        self.record_file_requests();
        self.record_displaced_disk();
        self.operator
            .change
            .take_if(|change| change.until < self.now);
        let joiners = self.joiners();
        if let Some(earlier) = &mut self.operator.joiners {
            *earlier = earlier.intersection(&joiners);
        }
        // A voter that has lost its disk is not running until it has synchronized.
        let joiners = joiners.difference(&self.view().members().membership().voters);
        let client = &mut self.users[ADMINISTRATOR].client;
        match &mut self.operator.change {
            Some(change) if change.next_attempt <= self.now => {
                change.next_attempt = self.now + RETRY_INTERVAL;
                self.operator.joiners.get_or_insert(joiners);
                client.want(Some(&change.request));
                self.let_client_act(ADMINISTRATOR);
            }
            Some(_) => {}
            None => client.want(None),
        }
        for index in self.indices() {
            self.continue_shutdown(index);
            let machine = &self.machines[index];
            let Some(process) = machine.awake(self.now) else {
                continue;
            };
            let zab = process.state().zab();
            if self.setup.rewrites_files
                && self.setup.reconfigures
                && machine.serves()
                && machine.wrong_id.is_none()
                && machine.file.members.version() != version
                && self.view().members().servers().contains_key(&machine.id)
                && self.oracle.is_membership_active()
                && zab.committed().min(zab.durable().last_zxid) >= self.oracle.last()
            {
                self.machines[index].file.members = self.view().members().clone();
            }
        }
    }

    /// Requests a random membership, and starts the servers that it adds. Removed servers keep
    /// running. The operator makes sure to have a copy of the directories first.
    pub(super) fn reconfigure(&mut self, patience: Duration, rng: &mut Rng) -> Option<String> {
        let tree = self.oracle.tree(self.oracle.last())?;
        let current = self.view().members().clone();
        let version = current.version().unwrap_or(tree.node(znode::CONFIG)?.mzxid);
        let leaving = rng.pick(&self.setup.ids).to_string();
        let joining = line(rng.pick(&self.setup.ids), rng.one_in(4));
        let small_change = match rng.below(5) {
            0 => current.change(&[&leaving], &[]).ok(),
            1 => current.change(&[], &[&joining]).ok(),
            2 => current.change(&[&leaving], &[&joining]).ok(),
            _ => None,
        };
        let next = small_change.unwrap_or_else(|| draw_members(rng, &self.setup.ids));
        let membership = next.membership();
        // The leader may not know yet that a server has lost its data.
        if !membership.is_quorum(&membership.voters.difference(&self.operator.lost)) {
            return None;
        }
        // An empty member could not join a leader that its new file omits.
        let has_joined = |it: usize| self.machines[it].has_data || !self.view().is_member(it);
        let is_idle = self.is_membership_settled()
            && !self.operator.has_wrong_file
            && self.indices().all(has_joined);
        (self.setup.reconfigures || is_idle).then_some(())?;
        // The correction of a wrong id removes a disk, on which the new quorums could depend.
        (!self.has_wrong_id()).then_some(())?;
        let restarted = Vec::from_iter(self.indices().filter(|it| {
            self.machines[*it].is_installed && next.servers().contains_key(&self.setup.ids[*it])
        }));
        for index in self.indices() {
            let id = self.setup.ids[index];
            if next.servers().contains_key(&id) && !self.machines[index].is_installed {
                let listed = if self.setup.reconfigures {
                    &current
                } else {
                    &next
                };
                let members = with_server(listed, id, !membership.voters.contains(id));
                if self.could_bootstrap(index, &members) {
                    return None;
                }
                self.machines[index].file.members = members;
                self.machines[index].is_installed = true;
                self.schedule(millis(rng.pick(&[0, 0, 1000])), Event::Start(index));
            }
        }
        if self.operator.copies.is_empty() {
            self.copy_directories();
        }
        if !self.setup.reconfigures {
            self.edit_in_turn(restarted, &next)?;
            self.operator.requested.push(membership.clone());
            return Some(format!(
                "the operator edits the files to list {}",
                describe_members(&next)
            ));
        }
        self.operator.requested.push(membership.clone());
        self.operator.joiners = None;
        self.operator.leader_outage = None;
        self.operator.change = Some(Change {
            request: Reconfiguration {
                joining: String::new(),
                leaving: String::new(),
                members: Vec::from_iter(next.lines().lines()).join(","),
                version: version.0.cast_signed(),
            },
            next_attempt: self.now,
            until: self.now + patience,
        });
        Some(format!("the operator requests {}", describe_members(&next)))
    }

    /// Requests a membership while the new servers are still catching up on busy disks. The leader
    /// dies as soon as the change is acknowledged.
    pub(super) fn reconfigure_fatally(&mut self, lasts: Duration, rng: &mut Rng) -> Option<String> {
        let text = self.reconfigure(lasts, rng)?;
        let Some(change) = &mut self.operator.change else {
            return Some(text); // The operator edits files, so nothing is acknowledged.
        };
        change.next_attempt += millis(rng.below(1200));
        self.operator.leader_outage = Some(lasts);
        for machine in self.machines.iter_mut().filter(|it| !it.has_data) {
            machine.slow_flush = millis(100);
            machine.slow_until = machine.slow_until.max(self.now + millis(1500));
        }
        Some(text)
    }

    /// Returns the servers without data that the leader counts as active.
    fn joiners(&self) -> ServerSet {
        let leader = self
            .view()
            .leader()
            .and_then(|it| self.machines[it].process.as_ref());
        let leader = leader
            .and_then(|it| it.state().zab().leading())
            .filter(|it| it.established());
        let empty = self
            .machines
            .iter()
            .filter(|it| !it.has_data && it.leader().is_some());
        empty
            .map(|it| it.id)
            .filter(|id| leader.is_some_and(|it| it.active.contains(*id)))
            .collect()
    }

    /// Handles the acknowledgement of a reconfiguration. From now on, the ensemble must survive the
    /// loss of its leader, so a new voter that is needed for that must count.
    pub(super) fn on_reconfigured(&mut self) {
        let Some((leader, outage)) = self.view().leader().zip(self.operator.leader_outage.take())
        else {
            return;
        };
        let joiners = self.operator.joiners.take().unwrap_or_default();
        let mut others = self.view().servers_with_data();
        others.remove(self.setup.ids[leader]);
        let membership = self.view().members().membership();
        if joiners.len() == 1
            && !membership.is_quorum(&others)
            && membership.is_quorum(&others.union(&joiners))
        {
            self.machines
                .iter_mut()
                .for_each(|it| it.has_data |= joiners.contains(it.id));
        }
        self.carry_out(Action::Inject(FaultKind::Kill, leader, outage));
    }

    pub(super) fn move_leader(&mut self, index: usize, rng: &mut Rng) -> Option<String> {
        let client = &mut self.users[ADMINISTRATOR].client;
        if !client.is_open() {
            return None;
        }
        let to = (!rng.one_in(4)).then_some(self.setup.ids[index]);
        client.burst = vec![Request::MoveLeader { to }];
        self.let_client_act(ADMINISTRATOR);
        self.users[ADMINISTRATOR].client.burst.clear();
        self.inspect(Checks::on_planned_change);
        let to = to.map_or("another server".to_owned(), |id| format!("server {id}"));
        Some(format!("the operator moves the leadership to {to}"))
    }

    /// Restarts a server with other settings, and with the current or the first member list.
    pub(super) fn edit_file(
        &mut self,
        index: usize,
        downtime: Duration,
        rng: &mut Rng,
    ) -> Option<String> {
        let machine = &self.machines[index];
        let (members, which) = if machine.has_data && rng.one_in(2) {
            (&self.setup.initial, "first")
        } else {
            (self.view().members(), "current")
        };
        let id = machine.id;
        let members = with_server(members, id, false);
        // A repairing server may depend on its file to find a copy.
        if !self.oracle.is_membership_active()
            || machine.disk.corruption.is_some()
            || machine.foreign_ensemble.is_some()
            || machine.wrong_id.is_some()
            || !machine.has_data && self.could_bootstrap(index, &members)
        {
            return None;
        }
        self.machines[index].file = File {
            members,
            seed: rng.next_u64(),
        };
        self.crash(index, downtime / 4);
        Some(format!(
            "server {id} restarts with other limits and the {which} member list"
        ))
    }

    /// Restarts a server with another member list, unless that could start a second ensemble.
    pub(super) fn restart_with(&mut self, index: usize, members: Members) {
        let machine = &self.machines[index];
        let is_safe = machine.has_data || !self.could_bootstrap(index, &members);
        if is_safe && machine.wrong_id.is_none() {
            self.machines[index].file.members = members;
            self.crash(index, Duration::ZERO);
        }
    }

    /// Records the member lists that a quorum of the files requests, because each may commit.
    fn record_file_requests(&mut self) {
        let current = self.view().members();
        if self.setup.reconfigures && current.version().is_some() {
            return;
        }
        let files = || self.machines.iter().filter(|it| it.is_installed);
        let lists = files().map(|it| it.file.members.membership());
        let requested = lists
            .filter(|list| *list != current.membership())
            .find(|list| {
                let requesters = files().filter(|it| it.file.members.membership() == *list);
                !self.operator.requested.contains(list)
                    && current
                        .membership()
                        .is_quorum(&requesters.map(|it| it.id).collect())
            });
        let requested = requested.cloned();
        self.operator.requested.extend(requested);
    }

    /// Replaces a machine with one that has an empty disk.
    pub(super) fn replace_disk(
        &mut self,
        index: usize,
        downtime: Duration,
        renews_file: bool,
    ) -> Option<String> {
        let id = self.setup.ids[index];
        let members = if renews_file {
            self.view().members()
        } else {
            &self.setup.initial
        };
        let members = with_server(members, id, false);
        if !(self.may_lose_data(index) || renews_file && self.is_intact_pair()) {
            return None;
        }
        let mut downtime = downtime / 4;
        if self.could_bootstrap(index, &members) {
            (self.view().is_member(index) && self.protect_search()).then_some(())?;
            downtime = downtime.min(millis(1000));
        }
        let mut data = self.empty_data(index);
        data.file.members = members;
        let old = self.swap_data(data, downtime);
        self.operator.replaced.push(old);
        let which = if renews_file { "current" } else { "first" };
        Some(format!(
            "server {id} gets an empty disk and the {which} member list"
        ))
    }

    /// Starts a machine that was replaced, in place of its successor.
    pub(super) fn return_old_disk(&mut self, downtime: Duration, rng: &mut Rng) -> Option<String> {
        let choice = rng.below(self.operator.replaced.len().max(1) as u64) as usize;
        let Data { machine, file, .. } = self.operator.replaced.get(choice)?;
        if !self.may_lose_data(*machine) || self.could_bootstrap(*machine, &file.members) {
            return None;
        }
        let id = self.setup.ids[*machine];
        let old = self.operator.replaced.remove(choice);
        let successor = self.swap_data(old, downtime / 4);
        self.operator.replaced.push(successor);
        Some(format!(
            "an earlier machine of server {id} returns with its disk"
        ))
    }

    /// Copies the directories of all servers, or restores the copy of one of them and starts all
    /// stopped servers. Nothing on a copy shows that it is old, so the members must be up to date,
    /// and the starting servers must reach them soon.
    pub(super) fn copy_or_restore(&mut self, index: usize, rng: &mut Rng) -> Option<String> {
        let Some(choice) = self
            .operator
            .copies
            .iter()
            .position(|it| it.machine == index)
        else {
            self.copy_directories();
            return Some("the operator copies the directories".to_owned());
        };
        let members = self.view().members().servers();
        let mut machines = self
            .machines
            .iter()
            .filter(|it| members.contains_key(&it.id));
        let are_up_to_date = machines.all(|it| {
            it.is_healthy(self.now)
                && it.serves()
                && it.disk.current_epoch == self.oracle.epoch()
                && it.disk.history.last_zxid() == self.oracle.last()
        });

        // Only a member that responds within the second of the consultation can expose old copies.
        let is_near = self.checks.round_trip() <= millis(100);
        // The members do not dial a removed server, and its copy may list none of them.
        let is_member = members.contains_key(&self.setup.ids[index]);
        if !are_up_to_date
            || !is_member
            || !is_near
            || !self.is_connected()
            || self.operator.change.is_some()
            || !self.may_lose_data(index)
        {
            return None;
        }
        let copy = self.operator.copies.remove(choice);
        self.swap_data(copy, Duration::ZERO);
        self.restore_removed_servers();
        let is_down: Vec<bool> = self
            .machines
            .iter()
            .map(|it| it.process.is_none())
            .collect();
        self.cut(self.now + millis(rng.below(600)), |from, to| {
            is_down[from] != is_down[to]
        });
        for stopped in self.indices().filter(|it| is_down[*it]) {
            self.machines[stopped].down_until = self.now;
            self.schedule(Duration::ZERO, Event::Start(stopped));
        }
        self.operator.quiet_until = self.now + RESTORE_TIME;
        let id = self.setup.ids[index];
        Some(format!(
            "server {id} and removed servers get old copies of their directories, and all servers start"
        ))
    }

    /// Gives the removed servers their old copies too, so that they have missed their removal. A
    /// copy must list a member that serves, because its server could not reach the ensemble
    /// otherwise.
    fn restore_removed_servers(&mut self) {
        let members: ServerSet = self.view().members().servers().keys().copied().collect();
        let serving = self
            .machines
            .iter()
            .filter(|it| it.serves())
            .map(|it| it.id);
        let serving = members.intersection(&serving.collect());
        for copy in std::mem::take(&mut self.operator.copies) {
            let voters = copy
                .disk
                .voter_config(copy.file.members.membership())
                .voters();
            if members.contains(self.setup.ids[copy.machine])
                || voters.intersection(&serving).is_empty()
            {
                self.operator.copies.push(copy);
            } else {
                self.swap_data(copy, Duration::ZERO);
            }
        }
    }

    fn copy_directories(&mut self) {
        let machines = self
            .machines
            .iter()
            .enumerate()
            .filter(|(_, it)| it.has_data);
        let copies = machines.map(|(machine, it)| Data {
            machine,
            disk: it.disk.clone(),
            directory: it.directory.clone(),
            file: it.file.clone(),
        });
        self.operator.copies = copies.collect();
    }

    pub(super) fn empty_data(&self, machine: usize) -> Data {
        Data {
            machine,
            disk: empty_disk(&self.setup),
            directory: self.setup.empty_directory(),
            file: self.machines[machine].file.clone(),
        }
    }

    /// Restarts a server with other data, and returns the data that it had.
    pub(super) fn swap_data(&mut self, mut data: Data, downtime: Duration) -> Data {
        let index = data.machine;
        self.cut_power(index, downtime);
        // No message outlives the replacement of a disk.
        let avoids = |route: &Route| route.from != index && route.to != index;
        let is_kept = |event: &ProcessEvent| match event {
            ProcessEvent::Message(it) => it.from != index,
            ProcessEvent::Server(ServerEvent::Datagram(route, _)) => avoids(route),
            _ => true,
        };
        self.events.retain(|event| match event {
            Event::Process(.., event) => is_kept(event),
            Event::Datagram(route, _) => avoids(route),
            _ => true,
        });
        self.udp.recorded.retain(|(route, _)| avoids(route));
        for process in self
            .machines
            .iter_mut()
            .filter_map(|it| it.process.as_mut())
        {
            process.backlog.retain(is_kept);
        }
        let machine = &mut self.machines[index];
        std::mem::swap(&mut machine.disk, &mut data.disk);
        std::mem::swap(&mut machine.file, &mut data.file);
        std::mem::swap(&mut machine.directory, &mut data.directory);
        machine.foreign_ensemble = None;
        machine.has_data = false;
        self.operator.lost.insert(machine.id);
        data
    }

    /// Returns whether the other servers with data are a quorum of every membership that is or may
    /// become active.
    pub(super) fn may_lose_data(&self, index: usize) -> bool {
        let mut others = self.view().servers_with_data();
        others.remove(self.setup.ids[index]);
        let mut memberships = self.view().deciding_memberships();
        memberships.extend(self.operator.requested.iter().cloned());
        // With more than three servers, a discovery phase must not outlive the replacement.
        let mut processes = self.machines.iter().filter_map(|it| it.process.as_ref());
        let is_discovering = self.machines.len() > 3
            && processes.any(|it| {
                it.state()
                    .zab()
                    .leading()
                    .is_some_and(|it| !it.established())
            });
        // This server may have the last copy of something that a repairing server needs.
        let is_repairing = self.machines.iter().any(|it| it.disk.corruption.is_some());
        let has_foreign_data = self.machines.iter().any(|it| it.foreign_ensemble.is_some());
        !is_discovering
            && !self.has_wrong_id()
            && !is_repairing
            && !has_foreign_data
            && memberships.iter().all(|it| it.is_quorum(&others))
    }

    /// Returns whether every quorum consists of the same two voters. Each of them then has every
    /// commit, so the other may lose its data.
    fn is_intact_pair(&self) -> bool {
        let membership = self.view().members().membership();
        let mut installed = self.machines.iter().filter(|it| it.is_installed);
        membership.voters.len() == 2
            && membership
                .voters
                .iter()
                .all(|it| !membership.is_quorum(&ServerSet::of(it)))
            && self.is_membership_settled()
            && installed.all(|it| it.has_data && it.disk.corruption.is_none())
    }

    /// Returns whether the servers without data could start a second ensemble in a partition, if
    /// one more server had no data and listed `members`.
    pub(super) fn could_bootstrap(&self, index: usize, members: &Members) -> bool {
        let others = self
            .machines
            .iter()
            .filter(|it| it.is_installed && !it.has_data);
        let mut empty: ServerSet = others.clone().map(|it| it.id).collect();
        empty.insert(self.setup.ids[index]);
        let mut files = others.map(|it| &it.file.members).chain([members]);
        self.setup.autocreates && files.any(|file| file.membership().is_quorum(&empty))
    }
}
