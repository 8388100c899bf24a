//! The operator's mistakes: wrong server lines, a wrong id, and wrong directories.
//!
//! One such mistake, together with the other faults, must lose no acknowledged write and create no
//! second ensemble. The ensemble must recover once the operator has corrected it.
//!
//! Spec: `spec/extensions/configuration-files.md`.

use super::operator::Data;
use super::procedures::Action;
use super::{Event, World};
use crate::promises::Promise;
use crate::setup::{describe_members, draw_members, with_server};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::rng::Rng;
use std::time::Duration;

impl World<'_> {
    /// Restarts a server with a random member list, and corrects its file after `lasts`.
    pub(super) fn mistype_file(
        &mut self,
        index: usize,
        lasts: Duration,
        rng: &mut Rng,
    ) -> Option<String> {
        let id = self.setup.ids[index];
        let members = with_server(&draw_members(rng, &self.setup.ids), id, false);
        self.begin_mistake(index, lasts)?;
        let text = format!(
            "server {id} restarts for {lasts:?} with {}",
            describe_members(&members)
        );
        self.restart_with(index, members);
        Some(text)
    }

    /// Restarts a server with the id of another machine, and corrects it after `lasts`. If that
    /// machine runs a server too, two processes have the same id.
    pub(super) fn mistype_id(
        &mut self,
        index: usize,
        lasts: Duration,
        rng: &mut Rng,
    ) -> Option<String> {
        let other = self.draw_other_machine(index, rng)?;
        let [own, id] = [index, other].map(|it| self.setup.ids[it]);
        let members = with_server(self.view().members(), id, false);
        // The server may mark its disk as wiped, because that disk is not recorded for the id.
        (self.may_lose_data(index) && !self.could_bootstrap(index, &members)).then_some(())?;
        self.begin_mistake(index, lasts)?;
        self.crash(index, Duration::ZERO);
        let machine = &mut self.machines[index];
        machine.file.members = members;
        machine.wrong_id = Some(id);
        machine.has_data = false;
        machine.directory_mut().monitor = None;
        self.operator.lost.insert(own);
        // The peers may connect to either process.
        let rightful = &mut self.machines[other];
        rightful.blocked_until = rightful.blocked_until.max(self.now + lasts);
        self.on_failure(other);
        Some(format!(
            "server {own} restarts with the id {id} for {lasts:?}"
        ))
    }

    pub(super) fn has_wrong_id(&self) -> bool {
        self.machines.iter().any(|it| it.wrong_id.is_some())
    }

    /// Records that a server must recover, because a process with its id has replaced its disk.
    pub(super) fn record_displaced_disk(&mut self) {
        let wrong_id = self.machines.iter().find_map(|it| it.wrong_id);
        let Some(index) = wrong_id.and_then(|id| self.index_of(id)) else {
            return;
        };
        let rightful = &self.machines[index];
        let others = self.machines.iter().filter(|it| it.wrong_id.is_none());
        let mut tables = others.filter_map(|it| Some(it.zab()?.storage.lineage.disks()));
        if tables.any(|it| it.is_replaced(rightful.id, rightful.disk.disk_id)) {
            self.operator.lost.insert(rightful.id);
            self.machines[index].has_data = false;
        }
    }

    /// Restarts a server with a copy of the directory of another server.
    pub(super) fn copy_other_directory(
        &mut self,
        index: usize,
        downtime: Duration,
        rng: &mut Rng,
    ) -> Option<String> {
        let source = &self.machines[self.draw_other_machine(index, rng)?];
        let id = self.setup.ids[index];
        let members = &self.machines[index].file.members;
        if !source.has_data || !self.may_lose_data(index) || self.could_bootstrap(index, members) {
            return None;
        }
        let text = format!(
            "server {id} gets a copy of the directory of server {}",
            source.id
        );
        let data = Data {
            machine: index,
            disk: source.disk.clone(),
            directory: source.directory.clone(),
            file: self.machines[index].file.clone(),
        };
        self.swap_data(data, downtime / 4);
        Some(text)
    }

    /// Starts a server with a `dataLogDir` that lacks its logs. It must refuse, and it stays down
    /// until the operator corrects the setting.
    pub(super) fn mistype_log_directory(
        &mut self,
        index: usize,
        lasts: Duration,
        rng: &mut Rng,
    ) -> Option<String> {
        let machine = &self.machines[index];
        let id = machine.id;
        let history = &machine.disk.history;
        let has_log = history.last_zxid() > history.snapshot().zxid;
        (machine.has_data && has_log).then_some(())?;
        self.crash(index, lasts);
        let mut config = self.configure(index);
        let is_omitted = self.setup.servers.separates_logs && rng.one_in(2);
        config.data_log_dir = config.data_dir.clone();
        (config.data_log_dir).extend((!is_omitted).then_some("empty"));
        if self.machines[index].directory().open(&config).is_ok() {
            let problem = format!("server {id} starts without its logs");
            self.fail(Promise::Durability.violation(problem));
        }
        Some(format!("server {id} has a wrong dataLogDir for {lasts:?}"))
    }

    /// Restarts a server with its own id and the current member list.
    pub(super) fn correct(&mut self, index: usize) {
        self.operator.has_wrong_file = false;
        let members = with_server(self.view().members(), self.setup.ids[index], false);
        if self.machines[index].wrong_id.is_none() {
            return self.restart_with(index, members);
        }
        self.record_displaced_disk();
        self.crash(index, Duration::ZERO);
        let machine = &mut self.machines[index];
        machine.file.members = members;
        machine.wrong_id = None;
        machine.directory_mut().monitor = None;
    }

    /// Schedules the correction of a mistake, or returns `None` if none is allowed now. Only one
    /// file is wrong at a time. A server that is a quorum by itself could adopt a wrong list.
    fn begin_mistake(&mut self, index: usize, lasts: Duration) -> Option<()> {
        let machine = &self.machines[index];
        let is_quorum = |it: &Membership| it.is_quorum(&ServerSet::of(machine.id));
        if self.operator.has_wrong_file
            || !self.is_membership_settled()
            || self.view().deciding_memberships().iter().any(is_quorum)
            || !machine.has_data
            || machine.disk.corruption.is_some()
        {
            return None;
        }
        self.operator.has_wrong_file = true;
        self.schedule(lasts, Event::Action(Action::Correct(index)));
        Some(())
    }

    fn draw_other_machine(&self, index: usize, rng: &mut Rng) -> Option<usize> {
        let others = Vec::from_iter(self.indices().filter(|it| *it != index));
        (!others.is_empty()).then(|| rng.pick(&others))
    }
}
