//! Servers that do not belong to the ensemble, because of their data or their keys.

use super::operator::Data;
use super::procedures::Action;
use super::{Event, World, millis};
use crate::promises::{Promise, Violation};
use crate::setup::with_server;
use crate::{Plan, Subject};
use keepright_engine::search::panics::NO_PANIC;
use keepright_types::Zxid;
use keepright_types::quorum::ServerSet;
use keepright_types::rng::Rng;
use keepright_zab::Startup;
use std::time::Duration;

impl World<'_> {
    /// Restarts a server with a history that it has written alone, from an empty disk or from its
    /// own data. The operator resets it after `lasts`.
    pub(super) fn diverge(
        &mut self,
        index: usize,
        lasts: Duration,
        rng: &mut Rng,
    ) -> Option<String> {
        let id = self.setup.ids[index];
        let members = with_server(self.view().members(), id, false);
        // Only a transaction binds a server to its ensemble.
        let mut installed = self.machines.iter().filter(|it| it.is_installed);
        let is_complete = installed.all(|it| it.has_data && it.disk.end() > Zxid::ZERO);
        let is_quorum = members.membership().is_quorum(&ServerSet::of(id));
        if !is_complete || is_quorum || !self.is_membership_settled() || !self.may_lose_data(index)
        {
            return None;
        }
        let mut data = self.swap_data(self.empty_data(index), lasts / 8);
        // A history that only extends the committed one would not diverge from it. If the server
        // refuses to start from its data, the operator gives it an empty disk.
        let is_behind = data.disk.end() < self.oracle.last()
            && Startup::new(id, None).admit(&data.disk).is_ok();
        if !is_behind {
            data = self.empty_data(index);
        }
        let mut data = self.run_alone(data, rng);
        data.file.members = members;
        let ensemble = data.disk.lineage.ensemble();
        self.swap_data(data, lasts / 8);
        self.machines[index].foreign_ensemble = Some(ensemble);
        self.machines[index].was_foreign = true;
        self.schedule(lasts, Event::Action(Action::Reset(index)));
        let origin = if is_behind {
            "its own data"
        } else {
            "an empty disk"
        };
        Some(format!(
            "server {id} has run standalone from {origin}, and returns for {lasts:?}"
        ))
    }

    /// Runs a standalone server with clients in a world of its own, and returns its data.
    fn run_alone(&self, data: Data, rng: &mut Rng) -> Data {
        let subject = Subject {
            only: Some(NO_PANIC),
            ..Subject::default()
        };
        let plan = Plan::without_faults(rng.next_u64(), 2);
        let setup = self.setup.standalone(self.setup.ids[data.machine]);
        let mut world = World::new(&plan, setup, &subject);
        world.oracle.has_ended = true;
        if data.disk.has_data() {
            world.machines[0].disk = data.disk;
            world.machines[0].directory = data.directory;
        }
        // Each start begins an epoch, so the result can have the best vote.
        for _ in 0..rng.pick(&[1, 1, 5]) {
            world.start(0);
            for _ in 0..10 {
                (0..world.users.len()).for_each(|number| world.let_client_act(number));
                world.run_for(millis(100));
            }
            world.crash(0, Duration::ZERO);
        }
        let machine = world.machines.remove(0);
        Data {
            disk: machine.disk,
            directory: machine.directory,
            ..data
        }
    }

    /// Checks that a foreign server stays apart, and that no other server is taken for one.
    pub(super) fn check_separation(&self, index: usize) -> Result<(), Violation> {
        let machine = &self.machines[index];
        let id = machine.id;
        let Some(state) = machine.process.as_ref().map(|it| it.state()) else {
            return Ok(());
        };
        let zab = state.zab();
        if let Some(ensemble) = machine.foreign_ensemble
            && (state.serving() || zab.storage().lineage.ensemble() != ensemble)
        {
            return Err(Promise::OneEnsemble.violation(format!(
                "the diverged history of server {id} has merged with the ensemble's"
            )));
        }
        if machine.wrong_keys.is_some()
            && zab
                .links()
                .is_some_and(|links| links.iter().any(|it| it != id))
        {
            return Err(Promise::OneEnsemble
                .violation(format!("server {id} has a link without the ensemble key")));
        }
        for (peer, diverged) in zab.diverged().iter().filter(|_| !machine.was_foreign) {
            if self
                .index_of(*peer)
                .is_some_and(|it| !self.machines[it].was_foreign && self.machines[it].has_data)
            {
                return Err(Promise::Availability.violation(format!(
                    "server {peer} is rejected as diverged by server {id}: {}",
                    diverged.divergence
                )));
            }
        }
        Ok(())
    }
}
