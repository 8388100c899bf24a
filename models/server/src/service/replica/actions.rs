//! The actions of replicas and of their network.

use crate::service::bounds::Fault;
use crate::service::cache::pack;
use crate::service::scenario::Suspects;
use crate::service::server::{Server, SharedServer};
use crate::service::state::{SharedInbox, World};
use crate::service::steps::{Envelope, Input};
use crate::service::{Action, Model};
use keepright_engine::search::intern::Interned;
use keepright_engine::search::memo::Memo;
use keepright_service::replica::{State, Timer};
use keepright_types::ServerId;
use keepright_zab::{Contact, Role};
use smallvec::SmallVec;

/// The cached operations on inboxes.
#[derive(Default)]
pub struct Cache {
    deliveries: Memo<&'static [Interned<Envelope>]>,
}

impl Model {
    /// Appends the actions of the replicas and of their network.
    pub(crate) fn enabled_on_zab(&self, world: &World, all: &mut Vec<Action>) {
        let scenario = world.scenario;
        for (server, inbox) in world.servers.iter().zip(&world.inboxes) {
            let id = server.id;
            for envelope in self.deliveries(*server, *inbox) {
                if !world.is_separated(envelope.src, id) {
                    all.push(Action::Deliver(*envelope));
                }
            }
            for &action in server
                .cache
                .actions
                .get_or_init(|| self.own_actions(server))
            {
                if !matches!(action, Action::Local(.., Some(fault)) if !world.budget.allows(fault))
                {
                    all.push(action);
                }
            }
            if world.budget.allows(Fault::Timeout) {
                for timer in timeouts(world, id, scenario.suspects) {
                    all.push(Action::Local(
                        id,
                        Input::Timeout(Timer::Zab(timer)),
                        Some(Fault::Timeout),
                    ));
                }
            }
            if scenario.starts_empty {
                all.extend(self.contacts(world, id));
            }
        }
    }

    /// Returns the messages of an inbox whose delivery has an effect.
    fn deliveries(
        &self,
        server: SharedServer,
        inbox: SharedInbox,
    ) -> &'static [Interned<Envelope>] {
        let has_effect = |envelope: &Interned<Envelope>| {
            let step = self.step(server, Input::Peer(*envelope));
            let effects = &step.effects;
            step.after != server
                || !effects.to_clients.is_empty()
                || !effects.sent.is_empty()
                || !effects.violations.is_empty()
        };
        let find = || &*Vec::from_iter(inbox.iter().copied().filter(has_effect)).leak();
        let numbers = [server.number(), inbox.number()];
        self.zab.network.deliveries.get(pack(numbers), find)
    }

    /// Returns the actions that depend only on the server itself.
    fn own_actions(&self, server: &Server) -> Vec<Action> {
        let Some(state) = &server.replica().state else {
            return Vec::new();
        };
        let scenario = self.bounds.scenario;
        let id = server.id;
        let timers = server.timers;
        let mut all = Vec::new();
        let mut fire = |is_enabled: bool, timer, fault| {
            all.extend(is_enabled.then_some(Action::Local(id, Input::Timeout(timer), fault)));
        };
        // Flow control counts heartbeats, so they need a budget. Otherwise they only repeat facts.
        let config = &self.actor(id, server.starts).replica.zab().config;
        let resend = Some(Fault::Retransmit);
        let is_looking = matches!(state.zab().role(), Role::Looking);
        let heartbeat = config.flow_control.and(resend).filter(|_| !is_looking);
        fire(true, Timer::Zab(keepright_zab::Timer::Heartbeat), heartbeat);
        fire(is_looking, Timer::Zab(keepright_zab::Timer::Finalize), None);
        let has_gap = state.zab().receive_window.has_gap();
        fire(has_gap, Timer::Zab(keepright_zab::Timer::Fetch), resend);
        fire(timers.accept, Timer::Accept, None);
        fire(timers.jobs, Timer::Jobs, None);
        fire(timers.retransmit, Timer::Retransmit, resend);
        let ticks = timers.session && scenario.ticking.contains(&(id.0 as u8));
        fire(ticks, Timer::Session, Some(Fault::Tick));
        if !server.replica().unsaved.is_empty() {
            all.push(Action::Local(
                id,
                self.runtime_input(keepright_service::Input::Saved(1)),
                None,
            ));
        }

        all
    }

    /// Returns the runtime's reports about the running peers, while the server `id` searches for an
    /// existing ensemble.
    pub(crate) fn contacts(&self, world: &World, id: ServerId) -> impl Iterator<Item = Action> {
        let searches = world
            .replica(id)
            .is_some_and(|it| it.zab().search.is_some());
        let peers = world.replicas();
        let peers = peers.filter(move |(peer, _)| searches && *peer != id);
        peers.map(move |(peer, state)| {
            let has_data = state.zab().storage().has_data();
            let contact = keepright_service::Input::Contact(Contact { peer, has_data });
            Action::Local(id, self.runtime_input(contact), None)
        })
    }
}

/// Returns the failure detectors of the server `id` that can fire.
pub fn timeouts(
    world: &World,
    id: ServerId,
    suspects: Suspects,
) -> SmallVec<keepright_zab::Timer, 3> {
    let mut all = SmallVec::new();
    let is_any = suspects == Suspects::Any;
    let Some(zab) = world.replica(id).map(State::zab) else {
        return all;
    };
    match zab.role() {
        Role::Looking => {
            let is_gone = |it| world.replica(it).is_none() || world.is_separated(id, it);
            if zab.candidate().is_some_and(|it| it != id && is_gone(it)) {
                all.push(keepright_zab::Timer::Candidate);
            }
        }
        Role::Following(follower) => {
            let leader = world.replica(follower.leader).map(State::zab);
            let leads = leader.is_some_and(|it| it.is_leading() && it.epoch() == follower.epoch);
            let is_gone = !leads && (follower.epoch.is_some() || leader.is_none());
            if is_any || is_gone || world.is_separated(id, follower.leader) {
                all.push(keepright_zab::Timer::Peer(follower.leader));
            }
        }
        Role::Leading(_) if suspects == Suspects::LostLeader => {}
        Role::Leading(leader) => {
            let is_gone = |peer: ServerId| {
                let follows = world.replica(peer).and_then(|it| it.zab().following());
                follows != Some(id) || world.is_separated(id, peer)
            };
            let peers = leader.active.iter();
            let peers = peers.filter(|peer| is_any || is_gone(*peer));
            all.extend(peers.map(keepright_zab::Timer::Peer));
            if is_any && !leader.established() {
                all.push(keepright_zab::Timer::Establish);
            }
        }
    }
    all
}
