//! The steps of one server for every role and all cached statuses, as its handlers take them.

use super::situation::{EPOCH, Server, index};
use keepright_properties::Writes;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{
    Broadcast, Follower, Leader, LeaderTransfer, Out, PeerRole, Role, Stage, State, StateSummary,
    Status, StepOutcome, Timer, TransferReason,
};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// All steps of one server.
pub struct Table {
    pub server: Server,
    pub modes: Vec<Mode>,
    /// The statuses that the peers can have cached for this server.
    pub statuses: Vec<Arc<Status>>,
    pub steps: Vec<Step>,
}

/// The part of a server's state that the election changes, apart from the cached statuses.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Mode {
    pub leader: Option<ServerId>,
    /// Whether the server still serves in the epoch before the election.
    is_serving: bool,
    is_finalizing: bool,
    leader_transfer: LeaderTransfer,
}

/// For each linked peer, its position and an index into its [`Table::statuses`].
type Cache = SmallVec<(usize, usize), 2>;

/// One application of the rules.
pub struct Step {
    /// The mode before the step, as an index into [`Table::modes`].
    pub from: usize,
    pub cache: Cache,
    /// Whether the [`Mode::timer`] fires.
    pub is_timeout: bool,
    /// The mode after the step.
    pub to: usize,
    /// The status that the server sends, as an index into [`Table::statuses`].
    pub sent: usize,
    /// Whether the server leaves its role. It may take the same role again within the step.
    pub steps_down: bool,
}

/// Builds the table of each server. It starts with all roles and votes, and adds the modes and
/// statuses that the steps produce. With `any_successor`, it also starts with all leader transfers.
pub fn tabulate(servers: &[Server], any_successor: bool) -> Vec<Table> {
    let table = |(server, status): (&Server, _)| Table {
        server: server.clone(),
        modes: initial_modes(server, servers, any_successor),
        statuses: with_any_vote(server, status),
        steps: Vec::new(),
    };
    let mut tables = Vec::from_iter(servers.iter().zip(true_statuses(servers)).map(table));
    let mut done = BTreeSet::new();
    loop {
        let before = done.len();
        for (own, server) in servers.iter().enumerate() {
            for cache in caches(server, &tables) {
                for from in 0..tables[own].modes.len() {
                    if done.insert((own, from, cache.clone())) {
                        add_steps(&mut tables, own, from, &cache);
                    }
                }
            }
        }
        if done.len() == before {
            return tables;
        }
    }
}

/// Builds the state of the server at position `own` in the mode `from`.
pub fn state(tables: &[Table], own: usize, from: usize, cache: &Cache) -> State<Writes> {
    let Table { server, modes, .. } = &tables[own];
    let mut state = server.state.clone();
    for &(peer, status) in cache {
        let Table {
            server, statuses, ..
        } = &tables[peer];
        state
            .election
            .statuses
            .insert(server.id, statuses[status].clone());
    }
    state.role = modes[from].role(server);
    state.election.is_finalizing = modes[from].is_finalizing;
    state.election.leader_transfer = modes[from].leader_transfer;
    state
}

/// Runs the handlers. Every handler ends by applying the rules, so a heartbeat stands for all.
fn add_steps(tables: &mut [Table], own: usize, from: usize, cache: &Cache) {
    for timer in [Timer::Heartbeat]
        .into_iter()
        .chain(tables[own].modes[from].timer())
    {
        let mut state = Cow::Owned(state(tables, own, from, cache));
        let table = &mut tables[own];
        let Server { id, zab, .. } = &table.server;
        let outcome = zab.handle_timeout((*id).into(), &mut state, &timer, &mut Out::new());
        let mode = Mode::of(*id, &state);
        let sent = state.to_mut().election.sent.take();
        let mut sent = sent.expect("the first step of a server sends its status");
        // The winner proposes its epoch at once, but that belongs to the continuation.
        Arc::make_mut(&mut sent).facts.accepted_epoch = table.server.state.storage.accepted_epoch;
        table.steps.push(Step {
            from,
            cache: cache.clone(),
            is_timeout: timer != Timer::Heartbeat,
            to: number(&mut table.modes, mode),
            sent: number(&mut table.statuses, sent),
            steps_down: matches!(outcome, StepOutcome::StartedElection(_)),
        });
    }
}

/// Returns the index of `value` in `known`, to which it is added if it is new.
fn number<T: PartialEq>(known: &mut Vec<T>, value: T) -> usize {
    known.iter().position(|it| *it == value).unwrap_or_else(|| {
        known.push(value);
        known.len() - 1
    })
}

/// Returns every combination of the statuses of the peers of `server`.
fn caches(server: &Server, tables: &[Table]) -> Vec<Cache> {
    let mut all = vec![Cache::new()];
    for peer in server.peers().map(index) {
        for cache in std::mem::take(&mut all) {
            let extended = |status| cache.iter().copied().chain([(peer, status)]).collect();
            all.extend((0..tables[peer].statuses.len()).map(extended));
        }
    }
    all
}

/// Returns the statuses of LOOKING servers. Three exchanges make the facts, then the vetoes, and
/// then the fitness true.
fn true_statuses(servers: &[Server]) -> Vec<Arc<Status>> {
    (0..3).fold(Vec::new(), |earlier: Vec<Arc<Status>>, _| {
        let status = |server: &Server| {
            let mut state = server.state.clone();
            let cached = |peer| Some((peer, earlier.get(index(peer))?.clone()));
            state.election.statuses = server.peers().filter_map(cached).collect();
            Arc::new(server.zab.status(server.id, &state))
        };
        servers.iter().map(status).collect()
    })
}

fn with_any_vote(server: &Server, status: Arc<Status>) -> Vec<Arc<Status>> {
    let votes = server.peers().map(Some).chain([Some(server.id), None]);
    let with_role = |role| {
        Arc::new(Status {
            role,
            ..Status::clone(&status)
        })
    };
    let leading = PeerRole::Leading {
        after: status.facts.accepted_epoch,
    };
    let roles = votes
        .map(PeerRole::Looking)
        .chain(server.peers().map(PeerRole::Following));
    roles.chain([leading]).map(with_role).collect()
}

/// Returns all roles of `server`. Only the last server has the whole log, so only it can still be
/// the established leader.
fn initial_modes(server: &Server, servers: &[Server], any_successor: bool) -> Vec<Mode> {
    let mode = |leader, is_serving| Mode {
        leader,
        is_serving,
        ..Mode::default()
    };
    let mut modes = vec![Mode::default()];
    modes.extend(servers.iter().map(|it| mode(Some(it.id), false)));
    let last = servers.last().filter(|it| it.voters().votes(it.id));
    if server.state.storage.current_epoch == EPOCH {
        modes.extend(last.map(|it| mode(Some(it.id), true)));
    }
    if any_successor {
        // A server forgets its successor when it starts to follow.
        for mode in modes
            .clone()
            .into_iter()
            .filter(|it| it.leader.is_none_or(|id| id == server.id))
        {
            let offers = server
                .peers()
                .map(|it| LeaderTransfer::Offered(it, TransferReason::Requested));
            modes.extend(offers.map(|leader_transfer| Mode {
                leader_transfer,
                ..mode
            }));
        }
    }
    modes
}

impl Mode {
    /// Returns the mode of the server `id`.
    pub fn of(id: ServerId, state: &State<Writes>) -> Self {
        Self {
            leader: state.leader(id),
            is_serving: state.serving(),
            is_finalizing: state.election.is_finalizing,
            leader_transfer: state.election.leader_transfer,
        }
    }

    /// Returns the timer that must fire if the server stays in this mode. The timers that detect
    /// failures never fire, so the election cannot rely on them.
    pub fn timer(self) -> Option<Timer> {
        match self.leader_transfer {
            LeaderTransfer::Tolerated(_)
            | LeaderTransfer::Considered(..)
            | LeaderTransfer::CatchingUp(..)
            | LeaderTransfer::Offered(_, TransferReason::Requested) => Some(Timer::LeaderTransfer),
            LeaderTransfer::None | LeaderTransfer::Offered(..) => {
                self.is_finalizing.then_some(Timer::Finalize)
            }
        }
    }

    fn role(self, server: &Server) -> Role<Writes> {
        let storage = &server.state.storage;
        let highest = storage.accepted_epoch;
        let prospective = || Leader {
            after: highest,
            active: ServerSet::EMPTY,
            serving: false,
            own_summary: storage.summary(),
            own_lineage: storage.lineage.clone(),
            stage: Stage::Discovery { highest },
        };
        match self.leader {
            None => Role::Looking,
            Some(leader) if leader != server.id => Role::Following(Follower {
                leader,
                epoch: self.is_serving.then_some(EPOCH),
                proposer: 0,
                promised: self.is_serving,
                leader_summary: StateSummary::default(),
                serving: self.is_serving,
            }),
            Some(_) if !self.is_serving => Role::Leading(prospective()),
            Some(_) => Role::Leading(Leader {
                after: Default::default(),
                active: server.peers().collect(),
                serving: true,
                stage: Stage::Broadcast(Broadcast {
                    epoch: EPOCH,
                    initial: Zxid::ZERO,
                    acked: VecMap::new(),
                    progress: VecMap::new(),
                    recovering: VecMap::new(),
                    incarnations: VecMap::new(),
                    disks_changed_after: None,
                    unconfirmed: ServerSet::EMPTY,
                    established: true,
                }),
                ..prospective()
            }),
        }
    }
}
