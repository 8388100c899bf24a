//! The bootstrap rule: when empty servers may start a new ensemble.
//!
//! An empty server cannot distinguish the first start of an ensemble from the loss of its disk. If
//! enough empty servers elected one of themselves, they would serve an empty tree beside the real
//! data. With a stale configuration file, a single server may be enough. Therefore:
//!
//! **An empty server never helps to start an ensemble while there is evidence that one exists, and
//! it searches for such evidence first.**
//!
//! 1. The server listens for a short time, because a member that its configuration does not list
//!    can be found only when that member contacts it.
//! 2. It also waits until every configured voter has reported that it is empty too, or until a
//!    time limit has passed.
//! 3. Any contact from a server with data is evidence, whether that server is a known member or
//!    not.
//!
//! Until the search ends without evidence, the server declines leadership and supports only servers
//! that have data. It can always join an existing ensemble without delay.
//! [`recovering`](super::recovering) then decides whether it counts toward a quorum.
//!
//! Spec: `spec/extensions/bootstrap.md`. Departs from ZooKeeper: D121 in `spec/deviations.toml`.

use crate::actor::Zab;
use crate::config::Bootstrap;
use crate::history::{DiskState, Payload};
use crate::message::Contact;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Role, Search, State};
use crate::status::Status;
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use std::time::Duration;

impl Search {
    /// Returns the servers that are known to have data.
    pub fn servers_with_data(&self) -> ServerSet {
        match self {
            Self::Found(servers) => servers.clone(),
            Self::Running { .. } | Self::NothingFound => ServerSet::EMPTY,
        }
    }

    /// Returns a running search, or the result if there is nothing left to wait for.
    fn running(left: Bootstrap, silent: ServerSet) -> Self {
        let has_waited = silent.is_empty() || left.wait == Some(Duration::ZERO);
        if left.listen.is_zero() && has_waited {
            Self::NothingFound
        } else {
            Self::Running { left, silent }
        }
    }
}

impl<P: Payload> State<P> {
    /// Returns the search for an existing ensemble, or `None` once this server has joined one.
    pub fn search(&self) -> Option<Search> {
        self.search.as_deref().cloned()
    }

    /// Returns the servers that this server's search has found to have data.
    pub(crate) fn servers_with_data(&self) -> ServerSet {
        self.search()
            .map_or(ServerSet::EMPTY, |search| search.servers_with_data())
    }
}

impl<P: Payload> Zab<P> {
    /// Returns whether the server `me` reports to its peers that it has data.
    ///
    /// A non-voter needs a transaction for that. It may have adopted the first epoch before any
    /// voter did, and the voters would then wait for a server that can never lead.
    pub fn reports_data(&self, me: ServerId, state: &State<P>) -> bool {
        let storage = &state.storage;
        storage.end() > Zxid::ZERO || storage.has_data() && self.voter_config(state).votes(me)
    }

    /// Returns whether the bootstrap rule forbids a server to start an ensemble.
    pub(crate) fn must_not_bootstrap(&self, state: &State<P>) -> bool {
        state
            .search()
            .is_some_and(|search| search != Search::NothingFound)
    }

    /// Returns whether the bootstrap rule allows a server to vote for or follow `leader`.
    pub(crate) fn may_support(&self, state: &State<P>, leader: ServerId) -> bool {
        !self.must_not_bootstrap(state) || state.servers_with_data().contains(leader)
    }
}

impl<P: Payload> Step<'_, '_, P> {
    /// Starts the search if this server has not joined an ensemble.
    pub(crate) fn begin_search(&mut self) {
        if !self.state.storage.has_joined() {
            self.state.to_mut().search = self.new_search().map(Box::new);
        }
    }

    /// Ends the search if this server has joined an ensemble.
    pub(crate) fn end_search_if_joined(&mut self) {
        if self.state.search.is_some() && self.state.storage.has_joined() {
            self.state.to_mut().search = None;
        }
    }

    fn new_search(&self) -> Option<Search> {
        let silent = match self.state.storage.disk_state {
            // The operator has declared that this server is new, so it waits for no voter.
            DiskState::Intact => ServerSet::EMPTY,
            DiskState::New | DiskState::Wiped => self
                .voter_config()
                .voters()
                .difference(&ServerSet::of(self.me)),
        };
        Some(Search::running(self.zab.config.bootstrap?, silent))
    }

    /// Subtracts one heartbeat interval from the remaining time of the search.
    pub(crate) fn advance_search(&mut self) {
        if let Some(Search::Running { left, silent }) = self.state.search() {
            let less = |time: Duration| time.saturating_sub(self.zab.config.heartbeat);
            let listen = less(left.listen);
            let wait = left.wait.map(less);
            // The passing of time provides no evidence, so this server keeps its role.
            let _ = self.update_search(Search::running(Bootstrap { listen, wait }, silent));
        }
    }

    /// Records whether a peer has data.
    pub(crate) fn on_contact(&mut self, contact: Contact) -> StepOutcome {
        let Contact { peer, has_data } = contact;
        let Some(search) = self.state.search() else {
            return StepOutcome::Ignored(Ignored::Obsolete);
        };
        let peer = ServerSet::of(peer).difference(&ServerSet::of(self.me));
        let next = match search {
            _ if peer.is_empty() => return StepOutcome::Ignored(Ignored::NoPeer),
            _ if has_data => Search::Found(search.servers_with_data().union(&peer)),
            Search::Running { left, silent } => Search::running(left, silent.difference(&peer)),
            // The only known copy of the data is gone, but there may be others.
            Search::Found(ref servers) if *servers == peer => self.new_search().unwrap_or(search),
            Search::Found(servers) => Search::Found(servers.difference(&peer)),
            Search::NothingFound => search,
        };
        self.update_search(next)
    }

    /// Records the evidence in a status: its sender is an established leader or has transactions.
    pub(crate) fn record_evidence(&mut self, peer: ServerId, status: &Status) -> StepOutcome {
        let is_established = status.is_leading() && status.is_serving;
        let has_data = is_established || status.facts.history.last_zxid > Zxid::ZERO;
        if !has_data || self.state.search.is_none() {
            return StepOutcome::Handled;
        }
        self.on_contact(Contact { peer, has_data })
    }

    /// Stores the progress of the search. Abandons an attempt to start an ensemble if evidence has
    /// arrived after the search.
    fn update_search(&mut self, search: Search) -> StepOutcome {
        if self.state.search() == Some(search.clone()) {
            return StepOutcome::Handled;
        }
        let was_allowed = !self.zab.must_not_bootstrap(self.state);
        self.state.to_mut().search = Some(Box::new(search));
        let must_leave = match &self.state.role {
            Role::Looking => false,
            Role::Following(it) => !it.serving && !self.zab.may_support(self.state, it.leader),
            Role::Leading(_) => self.zab.must_not_bootstrap(self.state),
        };
        if was_allowed && must_leave {
            return self.step_down(ElectionReason::EnsembleExists);
        }
        StepOutcome::Handled
    }
}

#[cfg(test)]
mod tests;
