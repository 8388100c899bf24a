//! Evaluates the protocol's invariants on a replayed run.
//!
//! The observer maintains the same ghost record as the protocol models. It derives it from the
//! replayed states and messages. Long histories are abridged first, as described in `window.rs`.
//!
//! Spec: `spec/invariants.toml`.

use super::window::{Abridged, Window};
use service::ZooKeeper;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::quorum::ServerSet;
use types::{ServerId, Zxid};
use verification::invariants::{self, Ensemble, Invariant, Server};
use verification::prelude::*;
use zab::{DurableMark, Entry, Message, Payload, Role, State, Storage, Zab};
use znode::Txn;

/// The invariants are evaluated in every relevant state while each abridged history has fewer than
/// twice this many transactions. Beyond that they are evaluated less often, because their cost is
/// quadratic.
const FULL_CHECK_TXNS: usize = 64;

/// A server's real state, and the abridged form that the invariants see.
pub struct ObservedServer {
    /// The durable state.
    pub disk: Storage<ZooKeeper>,
    /// The volatile state, or `None` while the server is down.
    pub state: Option<State<ZooKeeper>>,
    seen_disk: Storage<Abridged>,
    seen: Option<State<Abridged>>,
}

/// The result of one step of a server.
pub struct StepEffects<'a> {
    pub server: ServerId,
    /// `None` if the server is down now.
    pub state: Option<&'a State<ZooKeeper>>,
    pub disk: &'a Storage<ZooKeeper>,
    pub sent: &'a [(ServerId, &'a Message<ZooKeeper>)],
}

impl<'a> StepEffects<'a> {
    /// Returns the result of a server going down.
    pub fn down(server: ServerId, disk: &'a Storage<ZooKeeper>) -> Self {
        Self {
            server,
            state: None,
            disk,
            sent: &[],
        }
    }
}

/// The results for one invariant so far.
pub struct Finding {
    pub invariant: Invariant<Abridged>,
    /// The step that violated the invariant.
    pub broken: Option<u64>,
    /// The first step that reached its witness.
    pub witnessed: Option<u64>,
    /// The reason why the invariant is not evaluated, if it is skipped.
    pub unasked: Option<&'static str>,
}

/// Tracks the state of all servers and evaluates the invariants.
pub struct Observer {
    /// The protocol actor with the abridged payload. `zab` is the one with the real payload.
    seen_zab: Zab<Abridged>,
    zab: Zab<ZooKeeper>,
    pub window: Window,
    pub servers: BTreeMap<ServerId, ObservedServer>,
    /// The servers that kept running after their journals ended, so that their disks are unknown.
    lost: ServerSet,
    pub verdicts: Vec<Finding>,
    /// The number of states that could affect an invariant.
    pub states: u64,
    /// The number of those states in which the invariants were evaluated.
    pub evaluated: u64,
    /// The number of those states since the last evaluation.
    unasked: u64,
    /// The number of times that a server became leader.
    pub elections: u64,
}

impl Observer {
    /// Creates an observer for servers that are down and have the given disks.
    pub fn new(zab: Zab<ZooKeeper>, disks: BTreeMap<ServerId, Storage<ZooKeeper>>) -> Self {
        let mut window = Window::default();
        disks.values().for_each(|disk| window.give(&disk.history));
        for disk in disks.values() {
            window.propose_given(disk.history.entries().iter());
        }
        let mut config = zab.config.clone();
        if let Some(given) = disks
            .values()
            .max_by_key(|disk| disk.history.snapshot().zxid)
            && let Some(agreed) = ZooKeeper::membership(&given.history.snapshot().state)
        {
            config.membership = agreed;
        }
        let all_vote = config
            .membership
            .voters
            .iter()
            .all(|voter| disks.contains_key(&voter));
        let watch = |(id, disk): (ServerId, Storage<ZooKeeper>)| {
            let watched = ObservedServer {
                seen_disk: disk.with_history(window.view(&disk.history)),
                disk,
                state: None,
                seen: None,
            };
            (id, watched)
        };
        let servers = disks.into_iter().map(watch).collect();
        let verdict = |invariant: Invariant<Abridged>| Finding {
            unasked: (!all_vote && needs_all_voters(&invariant)).then_some(NEEDS_ALL_VOTERS),
            invariant,
            broken: None,
            witnessed: None,
        };
        Self {
            seen_zab: Zab::new(config),
            zab,
            window,
            servers,
            lost: ServerSet::default(),
            verdicts: invariants::all().into_iter().map(verdict).collect(),
            states: 0,
            evaluated: 0,
            unasked: 0,
            elections: 0,
        }
    }

    /// Records transactions from a server without a journal as proposed.
    pub fn propose_given<'a>(&mut self, entries: impl Iterator<Item = &'a Entry<Arc<Txn>>>) {
        self.window.propose_given(entries);
    }

    /// Excludes a server that kept running after its journal ended. From now on, it is treated like
    /// a server without a journal.
    pub fn lose(&mut self, server: ServerId) {
        if self.servers.contains_key(&server) && self.lost.insert(server) {
            self.skip_quorum_invariants();
        }
    }

    /// Records step `number`, and evaluates the invariants if that is due. Returns whether the step
    /// changed anything that the invariants can see.
    pub fn on_step(&mut self, number: u64, step: &StepEffects<'_>) -> bool {
        let StepEffects {
            server,
            state,
            disk,
            sent,
        } = *step;
        let before = self
            .servers
            .remove(&server)
            .expect("a server that is watched");
        for (_, message) in sent {
            self.window.record.sent_before_durable |= !invariants::is_durable(disk, message);
        }
        if let (Some(before), Some(after)) = (&before.state, state) {
            self.window.record.left_behind |=
                invariants::leaves_behind(&self.zab, before, after, sent);
            self.elections += u64::from(!before.is_leading() && after.is_leading());
        }
        let is_new = outline(before.state.as_ref()) != outline(state)
            || role(before.state.as_ref()) != role(state)
            || end(&before.disk) != end(disk);
        if !is_new {
            let state = state.cloned();
            self.servers
                .insert(server, ObservedServer { state, ..before });
            return false;
        }
        let seen_disk = if end(&before.disk) == end(disk) {
            disk.with_history(before.seen_disk.history)
        } else {
            disk.with_history(self.window.view(&disk.history))
        };
        let seen = state.map(|state| {
            let known = before.state.as_ref().zip(before.seen.as_ref());
            match known.filter(|(known, _)| end(known.storage()) == end(state.storage())) {
                Some((_, seen)) => state.with_history(seen.storage().history.clone()),
                None => state.with_history(self.window.view(&state.storage().history)),
            }
        });
        if let (Some(seen), Some(state)) = (&seen, state) {
            let others = &self.servers;
            let other = |id| others.get(&id).and_then(|other| other.seen.as_ref());
            let record = &mut self.window.record;
            record.observe(server, before.seen.as_ref(), seen, other);
            let delivered = before.state.as_ref().map_or(Zxid::ZERO, State::committed);
            let history = &state.storage().history;
            self.window.compare(history, delivered, state.committed());
        }
        let watched = ObservedServer {
            disk: disk.clone(),
            state: state.cloned(),
            seen_disk,
            seen,
        };
        self.servers.insert(server, watched);
        let delivered = self.window.committed();
        if self.window.advance() {
            self.view_all();
        }
        self.look_for_voters(delivered);
        self.states += 1;
        self.evaluate_if_due(number);
        true
    }

    /// Skips the invariants that need every voter's disk, if a membership delivered after the first
    /// `known` transactions has a voter without a journal.
    fn look_for_voters(&mut self, known: usize) {
        let unknown = |voters: &ServerSet| voters.iter().any(|v| !self.servers.contains_key(&v));
        let lacks_some = self
            .window
            .proposed_after(known)
            .any(|membership| unknown(&membership.voters));
        if lacks_some {
            self.skip_quorum_invariants();
        }
    }

    /// Skips the invariants that need every voter's disk.
    fn skip_quorum_invariants(&mut self) {
        for verdict in &mut self.verdicts {
            if needs_all_voters(&verdict.invariant) && verdict.broken.is_none() {
                verdict.unasked = Some(NEEDS_ALL_VOTERS);
            }
        }
    }

    /// Rebuilds the shortened copy of each server's history, on which the invariants are evaluated.
    /// This is needed whenever `self.window` omits a different set of old transactions.
    fn view_all(&mut self) {
        for watched in self.servers.values_mut() {
            let ObservedServer { disk, state, .. } = &*watched;
            let view = |storage: &Storage<ZooKeeper>| self.window.view(&storage.history);
            let seen = state.as_ref();
            let seen = seen.map(|state| state.with_history(view(state.storage())));
            (watched.seen_disk, watched.seen) = (disk.with_history(view(disk)), seen);
        }
    }

    fn evaluate_if_due(&mut self, number: u64) {
        let entries = |watched: &ObservedServer| match &watched.seen {
            Some(seen) => seen.storage().history.entries().len(),
            None => watched.seen_disk.history.entries().len(),
        };
        let longest = self.servers.values().map(entries).max().unwrap_or(0);
        self.unasked += 1;
        if self.unasked >= ((longest / FULL_CHECK_TXNS) as u64).pow(2) {
            self.evaluate(number);
        }
    }

    /// Evaluates the invariants in the final state, unless that has been done.
    pub fn finish(&mut self, number: u64) {
        if self.unasked > 0 {
            self.evaluate(number);
        }
    }

    /// Evaluates the invariants in the current state.
    fn evaluate(&mut self, number: u64) {
        self.unasked = 0;
        self.evaluated += 1;
        let servers: Vec<Server<'_, Abridged>> = self
            .servers
            .iter()
            .filter(|(id, _)| !self.lost.contains(**id))
            .map(|(id, watched)| Server {
                id: *id,
                disk: &watched.seen_disk,
                state: watched.seen.as_ref(),
            })
            .collect();
        let ensemble = Ensemble {
            zab: &self.seen_zab,
            servers: &servers,
            record: &self.window.record,
        };
        for verdict in &mut self.verdicts {
            let Invariant { holds, witness, .. } = verdict.invariant;
            if verdict.unasked.is_none() && verdict.broken.is_none() && !holds(&ensemble) {
                verdict.broken = Some(number);
            }
            if verdict.witnessed.is_none() && witness(&ensemble) {
                verdict.witnessed = Some(number);
            }
        }
    }

    /// Returns the invariants that step `number` violated.
    pub fn violated_by(&self, number: u64) -> impl Iterator<Item = &'static str> {
        let broken = self
            .verdicts
            .iter()
            .filter(move |v| v.broken == Some(number));
        broken.map(|verdict| verdict.invariant.id)
    }
}

const NEEDS_ALL_VOTERS: &str = "needs all voters";

/// Returns whether an invariant depends on the disks of a quorum.
fn needs_all_voters(invariant: &Invariant<Abridged>) -> bool {
    ["committed_survives", "reconfigured_by_both"].contains(&invariant.id)
}

/// Returns the bounds of a stored history. The history changes only if they do.
fn end(storage: &Storage<ZooKeeper>) -> (DurableMark, Zxid, Zxid) {
    let history = &storage.history;
    (
        DurableMark::from(storage),
        history.start(),
        history.snapshot().zxid,
    )
}

type Outline = ((DurableMark, Zxid, Zxid), DurableMark, Zxid, usize);

/// Returns everything that the invariants can see of a state, except its role.
fn outline(state: Option<&State<ZooKeeper>>) -> Option<Outline> {
    state.map(|state| {
        (
            end(state.storage()),
            state.durable(),
            state.committed(),
            state.pending_saves(),
        )
    })
}

fn role(state: Option<&State<ZooKeeper>>) -> Option<&Role<ZooKeeper>> {
    state.map(State::role)
}
