//! The environment of the bootstrap rule: contacts, the end of a search, lost disks and stale
//! configuration files.
//!
//! These actions depend on several servers, because they encode the rule's assumptions.
//!
//! Spec: `spec/extensions/bootstrap.md`.

use super::action::Action;
use super::bounds::Bounds;
use super::durations::HEARTBEAT;
use super::model::Environment;
use super::state::{World, Writes};
use keepright_types::quorum::Membership;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{Bootstrap, Contact, Search, State, Zab};
use std::time::Duration;

/// A search that ends with the first heartbeat.
pub const BOUNDED: Bootstrap = Bootstrap {
    listen: HEARTBEAT,
    wait: Some(HEARTBEAT),
};

/// A search that ends as soon as every voter has responded, and never otherwise.
pub const STRICT: Bootstrap = Bootstrap {
    listen: Duration::ZERO,
    wait: None,
};

/// Returns the actor of a server that the reconfiguration adds. Its configuration file lists the
/// old and the new voters. No file is ever updated, so the others list only the old voters.
pub fn joiner(zab: &Zab<Writes>, bounds: &Bounds) -> Option<Zab<Writes>> {
    let added = bounds
        .reconfigure
        .filter(|_| zab.config.bootstrap.is_some())?;
    let mut zab = zab.clone();
    zab.config.membership =
        Membership::majority(added.voters().union(&zab.config.membership.voters));
    Some(zab)
}

/// Returns whether a heartbeat of this server can end its search. [`actions`] decides when it may.
pub fn is_timed(state: &State<Writes>) -> bool {
    matches!(state.search(), Some(Search::Running { left, .. }) if left.wait.is_some())
}

/// Appends the actions that concern the bootstrap rule.
pub fn actions(model: &Environment, world: &World, actions: &mut Vec<Action>) {
    let has_data = |id: ServerId| world.server(id).get().disk.has_data();
    for server in world.ids() {
        let Some(state) = world.state(server) else {
            continue;
        };
        let others = || world.ids().filter(move |id| *id != server);
        // Assumption: the last copy of the data is never lost. A server that is not one of the first
        // voters is a copy only if it has a transaction.
        let is_copy = |id: ServerId| {
            let is_voter = model.zab.config.membership.voters.contains(id);
            has_data(id) && (is_voter || world.server(id).get().disk.end() > Zxid::ZERO)
        };
        if world.budget.wipes > 0 && others().any(is_copy) {
            actions.push(Action::Wipe(server));
        }
        let Some(search) = state.search() else {
            continue;
        };
        // Assumptions: if a server reports data, that evidence arrives before the time is up. A
        // server that is to be added is started only after the ensemble, so it always finds evidence.
        let will_report = |id| {
            let state = world.state(id);
            state.map_or(has_data(id), |it| model.actor(id).reports_data(id, it))
        };
        if is_timed(state) && !others().any(will_report) && !model.is_joiner(server) {
            actions.push(Action::Heartbeat(server));
        }
        for (peer, theirs) in others().filter_map(|id| Some((id, world.state(id)?))) {
            let has_data = model.actor(peer).reports_data(peer, theirs);
            // A response from an empty server can only end a timed search sooner.
            if has_data || !is_timed(state) {
                let contact = Contact { peer, has_data };
                let is_news = has_data != search.servers_with_data().contains(peer)
                    || matches!(search, Search::Running { .. });
                actions.extend(is_news.then_some(Action::Contact { server, contact }));
            }
        }
    }
}

impl Environment {
    /// Returns the actor that a server runs.
    pub fn actor(&self, id: ServerId) -> &Zab<Writes> {
        let joiner = self.joiner.as_ref().filter(|_| self.is_joiner(id));
        joiner.unwrap_or(&self.zab)
    }

    fn is_joiner(&self, id: ServerId) -> bool {
        id.0 > u64::from(self.bounds.servers + self.bounds.observers)
    }
}
