//! Keeps the stored addresses of the members up to date.
//!
//! A server starts with the [`Moves`] that an operator has made in its configuration file. The
//! leader stores its moves with a reconfiguration that changes no vote. A server drops a move once
//! the member list has the new address or a later one.
//!
//! The leader stores the move of another server only when that server has confirmed it. A mistyped
//! address in one file would otherwise replace the right one everywhere, and its server could no
//! longer start.
//!
//! A server that lists itself as `0.0.0.0` does not know its own address. While it leads, its
//! learners send it the address that they use.
//!
//! Spec: `spec/extensions/reconfiguration.md`. Deviations from ZooKeeper: D126 in
//! `spec/deviations.toml`.

use crate::leader::state::{LeaderState, Queued};
use crate::{Config, Env, PeerMsg, Service, ServingRole, reconfig};
use keepright_data::members::{Address, Members, Move, Moves};
use keepright_data::znode::{CONFIG, TxnBody};
use keepright_types::ServerId;

impl Service {
    /// Returns the address changes that the member list does not contain yet.
    pub fn moves(&self) -> &Moves {
        &self.moves
    }

    /// Calls [`Self::review_addresses`] if an applied transaction has changed the member list.
    pub(crate) fn review_addresses_after(&mut self, env: &mut Env, body: &TxnBody) {
        let is_shown = matches!(body, TxnBody::SetData { path, .. } if path == CONFIG);
        if is_shown || matches!(body, TxnBody::Reconfigure { .. }) {
            self.review_addresses(env);
        }
    }

    /// Drops the moves that no longer apply, and takes the next step toward storing the others.
    /// Each session tick repeats this, because a step can fail.
    pub(crate) fn review_addresses(&mut self, env: &mut Env) {
        // The tree of a server that does not serve may be older than its moves.
        let Some(configured) = env.config.members.as_ref().filter(|_| self.is_serving()) else {
            return;
        };
        let agreed = reconfig::agreed(&self.tree);
        let listed = agreed.as_ref().unwrap_or(configured);
        self.moves.retain_pending(listed);
        if let ServingRole::Leader(leading) = &mut self.role {
            if !self.moves.as_slice().is_empty() {
                leading.waiting.push(Queued::Members);
            }
            for one in self.moves.public() {
                if !leading.may_store(env.config.sid, one) {
                    env.send_to_peer(one.server, PeerMsg::AddressQuery(one.to.clone()));
                }
            }
        } else if let Some(leader) = self.leader(env.config.sid)
            && let Some(used) = peer_address(&self.moves.apply_public(listed), leader)
            && let Some(shown) = self.shown_address(leader)
            && !used.is_wildcard()
            && (shown.is_wildcard() || agreed.is_some() && shown != used)
        {
            env.send_to_peer(leader, PeerMsg::LeaderAddress { shown, used });
        }
    }

    /// On the leader, handles a learner's report that it reaches this server at `used`, although
    /// the member list has `shown`. The first report stands.
    pub(crate) fn on_leader_address(&mut self, config: &Config, shown: Address, used: Address) {
        let (Some(configured), server) = (&config.members, config.sid) else {
            return;
        };
        let is_known = |one: &Move| {
            one.server == server && one.to.is_same_kind(&used) && !one.to.is_wildcard()
        };
        let is_usable = matches!(&used, Address::Peers(all) if !all.is_empty());
        if let ServingRole::Leader(leading) = &mut self.role
            && peer_address(configured, server).is_some_and(|own| own.is_wildcard())
            && is_usable
            && !self.moves.as_slice().iter().any(is_known)
        {
            let from = vec![shown];
            let to = used;
            self.moves.insert(Move { server, from, to });
            leading.waiting.push(Queued::Members);
        }
    }

    /// On a learner, confirms an address that it uses itself, or that its own file has. A server
    /// that listens on all interfaces does not know its peer address, so it confirms any.
    pub(crate) fn on_address_query(&self, env: &mut Env, leader: ServerId, address: Address) {
        let (Some(configured), me) = (&env.config.members, env.config.sid) else {
            return;
        };
        let agreed = reconfig::agreed(&self.tree);
        let used = self.moves.apply(agreed.as_ref().unwrap_or(configured));
        let lines = [&used, configured].map(|it| it.servers().get(&me));
        let mut own = lines.into_iter().flatten().flat_map(Address::all_of);
        let is_unknown = |it: Address| it.is_wildcard() && it.is_same_kind(&address);
        if own.any(|it| it == address) || peer_address(configured, me).is_some_and(is_unknown) {
            env.send_to_peer(leader, PeerMsg::AddressConfirmation(address));
        }
    }

    /// Returns the peer address of `server` in `/zookeeper/config`.
    fn shown_address(&self, server: ServerId) -> Option<Address> {
        let shown = crate::payload::parse(reconfig::published(&self.tree)?)?;
        peer_address(&shown, server)
    }
}

impl LeaderState {
    /// Returns whether the leader `me` may write a move to the member list.
    pub(crate) fn may_store(&self, me: ServerId, one: &Move) -> bool {
        let mut confirmed = self.confirmed_addresses.iter();
        one.server == me || confirmed.any(|(id, to)| *id == one.server && *to == one.to)
    }

    /// Records that the server `from` has confirmed an address, if one of `moves` leads there.
    pub(crate) fn on_address_confirmation(&mut self, moves: &Moves, from: ServerId, to: Address) {
        let is_pending = moves.public().any(|it| it.server == from && it.to == to);
        let confirmation = (from, to);
        if is_pending && !self.confirmed_addresses.contains(&confirmation) {
            self.confirmed_addresses.push(confirmation);
            self.waiting.push(Queued::Members);
        }
    }
}

fn peer_address(members: &Members, server: ServerId) -> Option<Address> {
    Address::all_of(members.servers().get(&server)?).next()
}
