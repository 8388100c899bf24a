//! Evaluates the protocol's invariants on a replayed run.
//!
//! The observer maintains the same ghost record as the protocol models. It derives it from the
//! replayed states and messages. Long histories are abridged first, as described in `window.rs`.
//!
//! Spec: `spec/invariants.toml`.

use super::window::{Abridged, Window};
use keepright_properties::invariants::{self, Ensemble, Invariant, Server};
use keepright_properties::prelude::*;
use keepright_properties::refinement::Unrefined;
use keepright_service::TreePayload;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{DurableMark, Message, Payload, State, Storage, Zab};

/// The invariants are evaluated in every relevant state while each abridged history has fewer than
/// twice this many transactions. Beyond that they are evaluated less often, because their cost is
/// quadratic.
const FULL_CHECK_TXNS: usize = 64;

/// A server's real state, and the abridged form that the invariants see.
pub struct ObservedServer {
    /// The durable state.
    pub disk: Storage<TreePayload>,
    /// The volatile state, or `None` while the server is down.
    pub state: Option<State<TreePayload>>,
    seen_disk: Storage<Abridged>,
    seen: Option<State<Abridged>>,
}

impl ObservedServer {
    /// Describes the server's role, epochs and history in one line.
    pub fn describe(&self, id: ServerId) -> String {
        let durable = summary(&self.disk);
        let Some(state) = &self.state else {
            return format!("s{id} down; {durable}");
        };
        let role = state.role();
        let current = summary(state.storage());
        let mut line = format!("s{id} {role}; {current}; committed {}", state.committed());
        if current != durable {
            line += &format!("; on disk {durable}");
        }
        line
    }
}

/// The results for one invariant so far.
pub struct Finding {
    pub invariant: Invariant<Abridged>,
    /// The step that violated the invariant.
    pub violated_in: Option<u64>,
    /// The first step that reached its witness.
    pub witnessed_in: Option<u64>,
    /// Whether the invariant is not evaluated, because the disk of some voter is unknown.
    pub is_skipped: bool,
}

/// Tracks the state of all servers and evaluates the invariants.
pub struct Observer {
    /// The protocol actor with the abridged payload. `zab` is the one with the real payload.
    seen_zab: Zab<Abridged>,
    zab: Zab<TreePayload>,
    pub window: Window,
    pub servers: VecMap<ServerId, ObservedServer>,
    /// The servers that kept running after their journals ended, so that their disks are unknown.
    lost: ServerSet,
    pub findings: Vec<Finding>,
    /// The number of states that could affect an invariant.
    pub states: u64,
    /// The number of those states in which the invariants were evaluated.
    pub evaluated: u64,
    /// The number of those states since the last evaluation.
    unevaluated: u64,
    /// The number of times that a server became leader.
    pub elections: u64,
}

impl Observer {
    /// Creates an observer for servers that are down and have the given disks.
    pub fn new(zab: Zab<TreePayload>, disks: VecMap<ServerId, Storage<TreePayload>>) -> Self {
        let mut window = Window::default();
        disks.values().for_each(|disk| window.give(&disk.history));
        for disk in disks.values() {
            window.propose_given(disk.history.entries().iter());
        }
        let mut config = zab.config.clone();
        if let Some(initial) = disks
            .values()
            .find_map(|it| it.lineage.initial_membership())
        {
            config.membership = initial.clone();
        }
        if let Some(given) = disks
            .values()
            .max_by_key(|disk| disk.history.snapshot().zxid)
            && let Some(agreed) = TreePayload::membership(&given.history.snapshot().state)
        {
            config.membership = agreed;
        }
        let mut voters = config.membership.voters.iter();
        let has_all_voters = voters.all(|voter| disks.contains_key(&voter));
        let observe = |(id, disk): (ServerId, Storage<TreePayload>)| {
            let observed = ObservedServer {
                seen_disk: disk.with_history(window.view(&disk.history)),
                disk,
                state: None,
                seen: None,
            };
            (id, observed)
        };
        let finding = |invariant: Invariant<Abridged>| Finding {
            is_skipped: !has_all_voters && needs_all_voters(&invariant),
            invariant,
            violated_in: None,
            witnessed_in: None,
        };
        Self {
            seen_zab: Zab::new(config.clone()),
            zab,
            servers: disks.into_iter().map(observe).collect(),
            window,
            lost: ServerSet::default(),
            findings: invariants::general().into_iter().map(finding).collect(),
            states: 0,
            evaluated: 0,
            unevaluated: 0,
            elections: 0,
        }
    }

    /// Excludes a server that kept running after its journal ended. From now on, it is treated like
    /// a server without a journal.
    pub fn lose(&mut self, server: ServerId) {
        if self.servers.contains_key(&server) && self.lost.insert(server) {
            self.skip_quorum_invariants();
        }
    }

    /// Records the result of the refinement check for step `number`.
    pub fn on_refinement_checked(&mut self, number: u64, result: &Unrefined) {
        if result.0.is_some() && self.window.record.unrefined.0.is_none() {
            self.window.record.unrefined.add(result);
            self.evaluate(number);
        }
    }

    /// Records that `server` is down after step `number`. Returns the same as [`Self::on_step`].
    pub fn on_down(&mut self, number: u64, server: ServerId, disk: &Storage<TreePayload>) -> bool {
        self.on_step(number, server, None, disk, &[])
    }

    /// Records the result of step `number` of `server`, and evaluates the invariants if that is
    /// due. `state` is `None` if the server is down now. Returns whether the step changed anything
    /// that the invariants can see.
    pub fn on_step(
        &mut self,
        number: u64,
        server: ServerId,
        state: Option<&State<TreePayload>>,
        disk: &Storage<TreePayload>,
        sent: &[(ServerId, &Message<TreePayload>)],
    ) -> bool {
        let before = self.servers.remove(&server).expect("an observed server");
        for (_, message) in sent {
            self.window.record.sent_before_durable |= !invariants::is_durable(disk, message);
        }
        if let (Some(before), Some(after)) = (&before.state, state) {
            self.window.record.left_behind |=
                invariants::leaves_behind(&self.zab, before, after, sent);
            self.elections += u64::from(!before.is_leading() && after.is_leading());
        }
        let has_same_disk = extent(&before.disk) == extent(disk);
        if has_same_disk && before.state.as_ref().map(outline) == state.map(outline) {
            let state = state.cloned();
            self.servers
                .insert(server, ObservedServer { state, ..before });
            return false;
        }
        let seen_disk = if has_same_disk {
            disk.with_history(before.seen_disk.history)
        } else {
            disk.with_history(self.window.view(&disk.history))
        };
        let seen = state.map(|state| {
            let known = before.state.as_ref().zip(before.seen.as_ref());
            match known.filter(|(known, _)| extent(known.storage()) == extent(state.storage())) {
                Some((_, seen)) => state.with_history(seen.storage().history.clone()),
                None => state.with_history(self.window.view(&state.storage().history)),
            }
        });
        if let (Some(seen), Some(state)) = (&seen, state) {
            let record = &mut self.window.record;
            record.observe(server, before.seen.as_ref(), seen);
            let delivered = before.state.as_ref().map_or(Zxid::ZERO, State::committed);
            let history = &state.storage().history;
            self.window.compare(history, delivered, state.committed());
        }
        let observed = ObservedServer {
            disk: disk.clone(),
            state: state.cloned(),
            seen_disk,
            seen,
        };
        self.servers.insert(server, observed);
        let delivered = self.window.committed();
        if self.window.advance() {
            self.view_all();
        }
        self.check_new_voters(delivered);
        self.states += 1;
        self.evaluate_if_due(number);
        true
    }

    /// Skips the invariants that need every voter's disk, if a membership delivered after the first
    /// `known` transactions has a voter without a journal.
    fn check_new_voters(&mut self, known: usize) {
        let memberships = self.window.proposed_after(known);
        let voters: ServerSet = memberships.flat_map(|new| new.voters.iter()).collect();
        if !voters.iter().all(|id| self.servers.contains_key(&id)) {
            self.skip_quorum_invariants();
        }
    }

    /// Skips the invariants that need every voter's disk.
    fn skip_quorum_invariants(&mut self) {
        for finding in &mut self.findings {
            finding.is_skipped |= needs_all_voters(&finding.invariant);
        }
    }

    /// Rebuilds the shortened copy of each server's history, on which the invariants are evaluated.
    /// This is needed whenever `self.window` omits a different set of old transactions.
    fn view_all(&mut self) {
        for server in self.servers.values_mut() {
            let view = |storage: &Storage<TreePayload>| self.window.view(&storage.history);
            let state = server.state.as_ref();
            server.seen = state.map(|state| state.with_history(view(state.storage())));
            server.seen_disk = server.disk.with_history(view(&server.disk));
        }
    }

    fn evaluate_if_due(&mut self, number: u64) {
        let entries = |server: &ObservedServer| match &server.seen {
            Some(seen) => seen.storage().history.entries().len(),
            None => server.seen_disk.history.entries().len(),
        };
        let longest = self.servers.values().map(entries).max().unwrap_or(0);
        self.unevaluated += 1;
        if self.unevaluated >= ((longest / FULL_CHECK_TXNS) as u64).pow(2) {
            self.evaluate(number);
        }
    }

    /// Evaluates the invariants in the final state, unless that has been done.
    pub fn finish(&mut self, number: u64) {
        if self.unevaluated > 0 {
            self.evaluate(number);
        }
    }

    /// Evaluates the invariants in the current state.
    fn evaluate(&mut self, number: u64) {
        self.unevaluated = 0;
        self.evaluated += 1;
        let servers: Vec<Server<'_, Abridged>> = self
            .servers
            .iter()
            .filter(|(id, _)| !self.lost.contains(**id))
            .map(|(id, server)| Server {
                id: *id,
                disk: &server.seen_disk,
                state: server.seen.as_ref(),
            })
            .collect();
        let ensemble = Ensemble {
            zab: &self.seen_zab,
            servers: &servers,
            record: &self.window.record,
        };
        for finding in &mut self.findings {
            let invariant = &finding.invariant;
            if !finding.is_skipped && finding.violated_in.is_none() && !invariant.holds(&ensemble) {
                finding.violated_in = Some(number);
            }
            if finding.witnessed_in.is_none() && (invariant.witness)(&ensemble) {
                finding.witnessed_in = Some(number);
            }
        }
    }

    /// Returns the invariants that step `number` violated.
    pub fn violated_by(&self, number: u64) -> impl Iterator<Item = &'static str> {
        let findings = self.findings.iter();
        let violated = findings.filter(move |finding| finding.violated_in == Some(number));
        violated.map(|finding| finding.invariant.id)
    }
}

/// Returns whether an invariant depends on the disks of a quorum.
fn needs_all_voters(invariant: &Invariant<Abridged>) -> bool {
    [
        "committed_survives",
        "reconfigured_by_both",
        "reconfig_survives_leader",
    ]
    .contains(&invariant.id)
}

/// Returns the bounds of a stored history. The history changes only if they do.
fn extent(storage: &Storage<TreePayload>) -> (DurableMark, Zxid, Zxid) {
    let start = storage.history.start();
    let snapshot = storage.history.snapshot();
    (DurableMark::from(storage), start, snapshot.zxid)
}

/// Returns everything that the invariants can see of a state.
fn outline(state: &State<TreePayload>) -> impl PartialEq {
    let progress = (state.durable(), state.committed(), state.pending_saves());
    (extent(state.storage()), progress, state.role())
}

/// Summarizes the epochs (current/accepted) and the history.
fn summary(storage: &Storage<TreePayload>) -> String {
    let current = storage.current_epoch;
    let accepted = storage.accepted_epoch;
    let last = storage.history.last_zxid();
    let snapshot = match storage.history.snapshot().zxid {
        Zxid::ZERO => String::new(),
        zxid => format!(" with a snapshot at {zxid}"),
    };
    format!("epochs {current}/{accepted}, history to {last}{snapshot}")
}
