//! Random walks with generated requests, options and faults, checked against the sequential
//! specification.
//!
//! The exhaustive scenarios have at most two clients with short scripts, and one option at a time.
//! A walk combines everything, but it is only a sample. The seeds are fixed, so a failure repeats.
//!
//! Spec: `spec/service/service.md`.

mod clients;
mod connection;
mod ensemble;
mod requests;
mod servers;

use super::{Verdict, lone_server};
use crate::alone::Alone;
use crate::mutants;
use crate::script::{Feature, Sessions, Settings};
use connection::Stage;
use ensemble::{Ensemble, Server, TICK_MS};
use explore::rng::Rng;
use jute::Request;
use service::Config;
use std::collections::BTreeSet;
use std::time::Duration;
use types::ServerId;

const WALKS: u32 = 3000;

/// Seeds beyond [`WALKS`] that have found a bug. A change to the generators invalidates them.
const REGRESSIONS: [u64; 2] = [
    18_183, // A snapshot skips only changes to hidden znodes below a recursive watch.
    78_235, // A multi sets the data of a child, and then deletes the watched parent.
];

const STEPS: usize = 300;
const MAX_CONNECTIONS: usize = 6;

/// The number of fault-free rounds after which the ensemble counts as never coming to rest.
const MAX_ROUNDS: usize = 200;

/// The ticks beyond its timeout within which an idle session must expire.
const EXPIRY_DELAY_TICKS: i32 = 3;

/// The number of actions and of characters of the problem that a failure shows.
const SHOWN: (usize, usize) = (20, 2000);

#[derive(Clone, Copy, Debug)]
enum Action {
    Connect,
    Read,
    Write,
    Authenticate,
    Disconnect,
    Deliver,
    Duplicate,
    Drop,
    Retransmit,
    Commit,
    Apply,
    Confirm,
    Leave,
    Join,
    Elect,
    Snapshot,
    Restart,
    Tick,
    Settle,
}

/// The actions with their usual weights. Each walk scales them at random.
const ACTIONS: [(Action, u64); 19] = [
    (Action::Connect, 16),
    (Action::Read, 50),
    (Action::Write, 50),
    (Action::Authenticate, 3),
    (Action::Disconnect, 3),
    (Action::Deliver, 50),
    (Action::Duplicate, 6),
    (Action::Drop, 4),
    (Action::Retransmit, 8),
    (Action::Commit, 40),
    (Action::Apply, 50),
    (Action::Confirm, 12),
    (Action::Leave, 4),
    (Action::Join, 12),
    (Action::Elect, 2),
    (Action::Snapshot, 4),
    (Action::Restart, 1),
    (Action::Tick, 10),
    (Action::Settle, 4),
];

#[test]
fn walks_meet_the_specification() {
    let config = lone_server().config;
    for seed in REGRESSIONS {
        assert_eq!(walk(&config, seed), Ok(()));
    }
    support::seeds::check(WALKS, &|seed| walk(&config, seed));
}

/// Each mutant has a scenario that was written for it. The walks were not.
#[test]
fn walks_catch_the_mutants_of_the_service() {
    let mut config = Config::new(ServerId(1), 1, Duration::from_secs(1));
    // The first changes the model's restarts, and the second affects only the format of an id.
    let others = ["incarnation_repeats", "session_id_looks_like_ttl"];
    for case in mutants::ALL
        .iter()
        .filter(|case| !others.contains(&case.name))
    {
        config.hooks = mutants::hooks(case.mutant);
        assert!(
            (0..WALKS).any(|seed| walk(&config, seed.into()).is_err()),
            "{}",
            case.name
        );
    }
}

fn walk(config: &Config, seed: u64) -> Verdict {
    let mut ensemble = Ensemble::new(config, seed);
    let weights = ACTIONS.map(|(_, weight)| weight * ensemble.rng.pick(&[1, 4, 4, 12]));
    let mut trace = Vec::new();
    let mut run = || {
        ensemble.settle()?;
        for _ in 0..STEPS {
            let (action, _) = ACTIONS[ensemble
                .rng
                .weighted(&weights)
                .expect("weights are positive")];
            if let Some(target) = ensemble.target(action) {
                trace.push((action, target));
                ensemble.perform(action, target)?;
            }
        }
        ensemble
            .finish()
            .map_err(|what| format!("{what} at the end"))
    };
    run().map_err(|what| {
        let last = &trace[trace.len().saturating_sub(SHOWN.0)..];
        format!(
            "{what:.0$} in random walk {seed}, whose last actions are {last:?}",
            SHOWN.1
        )
    })
}

impl Ensemble {
    /// Creates an empty ensemble with random options.
    fn new(config: &Config, seed: u64) -> Self {
        let mut rng = Rng::of(seed);
        let settings = Settings {
            sessions: *rng.pick(&[
                Sessions::Global,
                Sessions::Global,
                Sessions::Local,
                Sessions::Upgraded,
                Sessions::Upgraded,
            ]),
            feature: rng.one_in(2).then_some(Feature::Ttl),
            zab_proposes: false,
            timeouts_ms: *rng.pick(&[(3, 8), (6, 30), (24, 30)]),
        };
        let mut config = Config {
            session_tick: Duration::from_millis(TICK_MS as u64),
            min_session_timeout_ms: settings.timeouts_ms.0,
            max_session_timeout_ms: settings.timeouts_ms.1,
            local_sessions: settings.sessions != Sessions::Global,
            local_sessions_upgrading: settings.sessions == Sessions::Upgraded,
            extended_types: settings.feature.is_some(),
            container_check_ms: (2 * TICK_MS).into(),
            max_hold: Duration::from_millis(5 * TICK_MS as u64),
            hold_connections: !rng.one_in(5),
            leader_serves: !rng.one_in(8),
            read_only_mode: rng.one_in(2),
            reads_through_quorum: rng.one_in(5),
            digests: !rng.one_in(5),
            share_interval: rng.few(8).into(),
            max_queued_response_bytes: *rng.pick(&[0, 90, 1 << 14]),
            ..config.clone()
        };
        if rng.one_in(2) {
            let limits = &mut config.forwarding;
            (limits.window_writes, limits.burst_writes) = (rng.few(8).into(), rng.few(8).into());
            (limits.window_bytes, limits.burst_bytes) = (rng.few(90).into(), rng.few(60).into());
        }
        // The second server has negative session ids.
        let ids = [1, 200, 2].into_iter().take(2 + rng.below(2) as usize);
        let servers = ids.map(|id| Server {
            node: Alone {
                config: Config {
                    sid: ServerId(id),
                    incarnation: rng.below(u64::MAX),
                    ..config.clone()
                },
                service: Default::default(),
                copy: Default::default(),
                outputs: Vec::new(),
                now_ms: 0,
                skew: Default::default(),
            },
            applied: 0,
            process: Default::default(),
        });
        Self {
            servers: servers.collect(),
            has_large_writes: rng.one_in(12),
            rng,
            settings,
            leader: 0,
            entries: Vec::new(),
            log: Vec::new(),
            network: Vec::new(),
            connections: Vec::new(),
            sessions: Vec::new(),
            xids: Default::default(),
            now: 0,
            refreshed_at: Default::default(),
        }
    }

    fn connected(&self) -> Vec<usize> {
        (0..self.connections.len())
            .filter(|it| self.connections[*it].is_connected())
            .collect()
    }

    /// Picks the connection, message or server for an action, if there is one.
    fn target(&mut self, action: Action) -> Option<usize> {
        let all = match action {
            Action::Read | Action::Write | Action::Authenticate | Action::Disconnect => {
                self.connected()
            }
            Action::Connect if self.connected().len() >= MAX_CONNECTIONS => Vec::new(),
            Action::Deliver | Action::Duplicate | Action::Drop => (0..self.network.len()).collect(),
            _ => (0..self.servers.len()).collect(),
        };
        (!all.is_empty()).then(|| *self.rng.pick(&all))
    }

    fn perform(&mut self, action: Action, target: usize) -> Verdict {
        let count = usize::from(self.rng.few(3));
        match action {
            Action::Connect => self.connect(target, false),
            Action::Read => self.request(target, false),
            Action::Write => self.request(target, true),
            Action::Authenticate => self.authenticate(target),
            Action::Disconnect => self.disconnect(target),
            Action::Deliver => {
                let message = self.network.remove(target);
                self.deliver(message)
            }
            Action::Duplicate => self.deliver(self.network[target].clone()),
            Action::Drop => {
                self.network.remove(target);
                Ok(())
            }
            Action::Retransmit => self.retransmit(target),
            Action::Commit => (0..count).try_for_each(|_| self.commit()),
            Action::Apply => (0..count).try_for_each(|_| self.apply(target)),
            Action::Confirm => self.confirm(target, count - 1),
            Action::Leave => self.leave(target),
            Action::Join => self.join(target),
            Action::Elect => self.elect(target),
            Action::Snapshot => self.install_snapshot(target),
            Action::Restart => self.restart(target),
            Action::Tick => (0..count).try_for_each(|_| self.tick()),
            Action::Settle => self.settle(),
        }
    }

    /// Runs the ensemble without faults until nothing is left to do.
    fn settle(&mut self) -> Verdict {
        let all = 0..self.servers.len();
        all.clone().try_for_each(|at| self.join(at))?;
        for _ in 0..MAX_ROUNDS {
            for message in std::mem::take(&mut self.network) {
                self.deliver(message)?;
            }
            while self.next_proposal().is_some() {
                self.commit()?;
            }
            let mut is_busy = false;
            for at in all.clone() {
                self.catch_up(at)?;
                if self.servers[at].node.service.awaited_round().is_some() {
                    self.confirm(at, 0)?;
                    is_busy = true;
                }
                if self.network.is_empty() {
                    self.retransmit(at)?;
                }
            }
            if !is_busy && self.network.is_empty() && self.next_proposal().is_none() {
                return self.check_at_rest();
            }
        }
        Err("does not come to rest".to_owned())
    }

    /// Checks that all requests are complete, and that the servers store only what is in use.
    fn check_at_rest(&mut self) -> Verdict {
        let mut sessions = BTreeSet::new();
        let mut watches = BTreeSet::new();
        for (index, it) in self.connections.iter_mut().enumerate() {
            if it.stage == Stage::Abandoned {
                let session = it.caller.session;
                let service = &self.servers[it.server].node.service;
                let is_global = service.tree().sessions().contains_key(&session);
                let lost = it
                    .next_write()
                    .filter(|it| is_global || it.request != Request::CloseSession);
                ensure!(
                    lost.is_none(),
                    "drops {lost:?} of the closed connection {index}"
                );
                it.stage = Stage::Closed;
            } else if it.is_connected() {
                let is_served = it.stage == Stage::Open && it.pending.is_empty();
                ensure!(
                    is_served,
                    "leaves connection {index} waiting for {:?}",
                    it.pending
                );
                ensure!(
                    sessions.insert(it.caller.session),
                    "keeps two connections of a session"
                );
                let (least, most) = self.settings.timeouts_ms;
                let stored = self.servers[it.server].timeout_ms(it.caller.session);
                ensure!(
                    stored == Some(it.handshake.timeout_ms.clamp(least, most)),
                    "stores the timeout {stored:?} for connection {index}"
                );
                it.has_gap = false;
                let id = crate::alone::connection(index);
                watches.extend(it.watcher.watches.iter().map(|watch| (&*watch.path, id)));
            }
        }
        let services = || self.servers.iter().map(|server| &server.node.service);
        let found = BTreeSet::from_iter(services().flat_map(|it| it.watches().iter()));
        ensure!(
            found == watches,
            "has the watches {found:?} instead of {watches:?}"
        );
        let connections =
            services().map(|it| it.connections().count() + it.pending_session_count());
        ensure!(
            connections.sum::<usize>() == sessions.len(),
            "keeps a closed connection"
        );
        let digest = self.log.last().map(|txn| txn.tree.digest());
        ensure!(
            services().all(|it| Some(it.tree().digest()) == digest),
            "has a different tree"
        );
        Ok(())
    }

    /// Lets one client stay active, and checks that all other sessions expire in time.
    fn finish(&mut self) -> Verdict {
        self.settle()?;
        let active = self.connected().pop();
        let survivor = active.map(|index| self.connections[index].caller.session);
        for ticks in 1..=self.settings.timeouts_ms.1 / TICK_MS + EXPIRY_DELAY_TICKS {
            if let Some(index) = active.filter(|it| self.connections[*it].is_connected()) {
                self.request(index, ticks % 2 == 0)?;
            }
            // Neither watch events, nor wrong passwords, nor a disconnection count as activity.
            self.connect(ticks as usize % self.servers.len(), true)?;
            if let Some(index) = self
                .target(Action::Disconnect)
                .filter(|_| self.rng.one_in(8))
            {
                self.disconnect(index)?;
            }
            self.tick()?;
            self.settle()?;
            let leader = &self.servers[self.leader].node.service;
            for (session, timeout_ms) in leader.tree().sessions() {
                let is_due = (ticks - EXPIRY_DELAY_TICKS) * TICK_MS >= *timeout_ms;
                ensure!(
                    !is_due || Some(*session) == survivor,
                    "does not expire {session}"
                );
            }
            ensure!(
                leader.tracked_sessions() == leader.tree().sessions().len(),
                "tracks a closed session"
            );
        }
        for server in &self.servers {
            let mut others = self
                .sessions
                .iter()
                .map(|it| it.session)
                .filter(|it| Some(*it) != survivor);
            ensure!(
                others.all(|it| server.timeout_ms(it).is_none()),
                "keeps an idle session"
            );
        }
        Ok(())
    }
}
