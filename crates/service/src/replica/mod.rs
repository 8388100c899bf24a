//! The actor that a server runs: Zab with the service on top.
//!
//! The service sees only committed transactions, except that the leader validates writes against
//! its own proposals. The replica passes Zab's messages and saves to the runtime unchanged.
//!
//! Spec: `spec/service/service.md`.

mod capacity;
pub(crate) mod input;
mod lag;
mod lease;
pub mod read_index;
pub mod renewal;
mod resend;
mod silence;

use crate::jobs::{Job, Paused};
use crate::payload::ZooKeeper;
use crate::reconfig::{self, EnsembleStatus};
use crate::replica::lag::Lag;
use crate::replica::lease::Leases;
use crate::replica::read_index::ReadIndexes;
use crate::replica::renewal::Renewals;
use crate::replica::resend::Resend;
use crate::replication::{self, Replication};
use crate::requests::view::View;
use crate::stats::{Mode, Stats};
use crate::{Config, Effect, Env, Msg, PeerMsg, Service};
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::members::PeerAddress;
use keepright_wire::znode::{SessionId, Tree, Txn};
use keepright_zab::{History, Role, Snapshot, StepOutcome, Storage, Zab};
use serde::{Deserialize, Serialize};
use stateright::actor::{Actor, Command, Id, Out};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The delay of [`Timer::Jobs`]. A timer without any delay would fire in the same iteration of the
/// event loop, before the sockets are polled.
const JOB_PAUSE: Duration = Duration::from_micros(1);

/// The actor of one server. Its mutable state is in [`State`].
#[derive(Clone, Debug)]
pub struct Replica {
    zab: Zab<ZooKeeper>,
    config: Config,
}

/// The state of one server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// Always owned, so Zab changes it in place.
    zab: Cow<'static, keepright_zab::State<ZooKeeper>>,
    service: Service,
    /// Progress toward the next snapshot, in transactions weighted by their size.
    since_snapshot: u64,
    /// The lag behind the current leader.
    lag: Lag,
    /// The tree at the end of the recovered history. It is kept until that history is committed.
    end: Option<Snapshot<Tree>>,
    forwarding: Forwarding,
    reads: ReadIndexes,
    leases: Leases,
    renewals: Renewals,
    /// The jobs that wait for [`Timer::Jobs`].
    paused: Paused,
}

/// The timing of forwarded writes and of their acknowledgements.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Forwarding {
    /// On a learner, the schedule of retransmissions.
    resend: Resend,
    /// On the leader, the latest acknowledgement for each origin. It waits for [`Timer::Accept`].
    accepted: VecMap<ServerId, PeerMsg>,
}

/// The timers of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Timer {
    /// A timer of the replication protocol.
    Zab(keepright_zab::Timer),
    /// The periodic tick, every half tickTime, that drives session expiry and the lag check.
    Session,
    /// Forwarded writes are due for retransmission.
    Retransmit,
    /// The leader acknowledges the forwarded writes of one batch of inputs together. This timer has
    /// no delay.
    Accept,
    /// The paused [jobs](crate::jobs) get their next slice.
    Jobs,
    /// The leader's sweep for unused znodes is due between two session ticks.
    Sweep,
}

impl State {
    /// Records `status` as the last one that Zab has sent. A model uses this to send statuses
    /// between heartbeats.
    pub fn set_sent_status(&mut self, status: Arc<keepright_zab::Status>) {
        self.zab.to_mut().election.sent = Some(status);
    }

    /// Returns the state of the replication protocol.
    pub fn zab(&self) -> &keepright_zab::State<ZooKeeper> {
        &self.zab
    }

    /// Returns the state of the service.
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Returns the [view](Service::view) of the service, without the connections whose withheld
    /// output a read would overtake. [`Msg::Lease`] also limits the responses from a view.
    pub fn view(&self, config: &Config) -> Option<View> {
        let mut view = self.service.view(config)?;
        view.blocked = self.leases.blocked.clone();
        Some(view)
    }

    /// Supplies the tree at the end of the history that was passed to [`Replica::on_start`].
    /// Recovery has already computed it, so the replica need not apply those transactions again.
    pub fn set_recovered_state(&mut self, end: Snapshot<Tree>) {
        self.end = Some(end);
    }

    /// Returns whether the server serves clients: Zab allows it, and the server leads or has caught
    /// up with its leader.
    #[inline]
    pub fn serving(&self) -> bool {
        is_ready(&self.zab, &self.lag) && (self.service.is_serving() || self.paused.is_empty())
    }

    /// Returns the jobs that wait for their next slice.
    pub fn paused(&self) -> Paused {
        self.paused
    }
}

/// The definition of readiness, from which the service and all reports derive theirs.
fn is_ready(zab: &keepright_zab::State<ZooKeeper>, lag: &Lag) -> bool {
    zab.is_ready() && (zab.is_leading() || lag.is_caught_up())
}

impl Replica {
    /// Creates the actor. It must run with the id `config.sid`. The service's setting for
    /// reconfigurations also applies to `zab`.
    pub fn new(mut zab: Zab<ZooKeeper>, config: Config) -> Self {
        zab.config.reconfig_enabled = config.reconfig;
        Self { zab, config }
    }

    /// Returns the replication protocol.
    pub fn zab(&self) -> &Zab<ZooKeeper> {
        &self.zab
    }

    /// Returns the configuration of the service.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the number of session ticks that a learner may lag. Together with the tick that
    /// detects the lag, this equals syncLimit.
    pub(crate) fn lag_limit(&self) -> u32 {
        let ticks =
            self.zab.config.peer_timeout.as_millis() / self.config.session_tick.as_millis().max(1);
        u32::try_from(ticks).unwrap_or(u32::MAX).max(2) - 1
    }

    /// Returns the statistics of this server.
    pub fn stats(&self, state: &State) -> Stats {
        let Config { sid, .. } = self.config;
        let zab = state.zab();
        let voter_config = self.zab.voter_config(zab);
        let voters = voter_config.voters();
        let observers = voter_config.observers();
        let alone = self.config.members.is_none();
        let mode = match zab.role() {
            _ if state.service.is_read_only() => Mode::ReadOnly,
            _ if !state.serving() || state.service.mismatch().is_some() => Mode::Looking,
            Role::Leading(_) if alone => Mode::Standalone,
            Role::Leading(_) => Mode::Leader,
            Role::Following(_) if observers.contains(sid) => Mode::Observer,
            Role::Following(_) => Mode::Follower,
            Role::Looking => Mode::Looking,
        };
        let synced = zab.learners();
        let followers = synced.intersection(&voters).len();
        let learners = synced.iter().collect();
        state.service.stats(mode, learners, followers)
    }

    /// Returns the addresses of the active members, of any proposed members, and of those that the
    /// configuration file requests. The map is empty for a standalone server.
    pub fn servers(&self, state: &State) -> BTreeMap<ServerId, PeerAddress> {
        let zab = state.zab();
        let storage = zab.repair().map_or(zab.storage(), |it| &it.storage);
        let configured = self.config.members.as_ref();
        let mut all = reconfig::servers(configured, &storage.history, state.service.moves());
        let Some(configured) = configured else {
            return BTreeMap::new();
        };
        // During a repair, the latest membership may be unreadable, and the file may have it.
        if !self.config.reconfig || zab.repair().is_some() {
            all.extend(configured.servers().clone());
        }
        let config = storage.voter_config(configured.membership());
        let members = config.voters().union(&config.observers());
        let missing = members.difference(&all.keys().copied().collect());
        if !missing.is_empty()
            && let Some(published) = reconfig::last_published(&storage.history)
        {
            let lines = published.servers().clone().into_iter();
            all.extend(lines.filter(|(id, _)| missing.contains(*id)));
        }
        all
    }
}

impl Actor for Replica {
    type Msg = Msg;
    type Timer = Timer;
    type State = State;
    type Storage = Storage<ZooKeeper>;
    type Random = ();

    fn on_start(&self, id: Id, storage: &Option<Self::Storage>, o: &mut Out<Self>) -> State {
        let mut commands = Out::new();
        let zab = self.zab.on_start(id, storage, &mut commands);
        translate(commands, o);
        let tick = self.config.session_tick;
        o.set_timer(Timer::Session, tick..tick);
        let mut service = Service::recover(&zab.storage().history);
        service.moves = self.config.moves.clone();
        let mut state = State {
            zab: Cow::Owned(zab),
            service,
            since_snapshot: replication::initial_snapshot_progress(&self.config),
            lag: Lag::default(),
            end: None,
            forwarding: Forwarding::default(),
            reads: ReadIndexes::default(),
            leases: Leases::default(),
            renewals: Renewals::default(),
            paused: Paused::default(),
        };
        ActorStep::new(self, id, &mut state, o).finish();
        state
    }

    fn on_msg(&self, id: Id, state: &mut Cow<State>, src: Id, msg: Msg, o: &mut Out<Self>) {
        self.handle(id, state.to_mut(), src, msg, o);
    }

    fn on_timeout(&self, id: Id, state: &mut Cow<State>, timer: &Timer, o: &mut Out<Self>) {
        self.handle_timeout(id, state.to_mut(), timer, o);
    }

    fn name(&self) -> String {
        "replica".to_owned()
    }
}

impl Replica {
    /// Handles a message like [`Actor::on_msg`], but changes the state in place.
    pub fn handle(&self, id: Id, state: &mut State, src: Id, msg: Msg, o: &mut Out<Self>) {
        if let Msg::Clock(time) = msg {
            // A clock reading causes no other work, and paused jobs wait for their timer.
            return state.service.on_clock(time);
        }
        let mut step = ActorStep::new(self, id, state, o);
        match msg {
            Msg::Peer(message) => step.on_peer(src, message),
            Msg::Saved(count) => {
                step.replication
                    .on_msg(src, keepright_zab::Msg::Saved(count));
            }
            Msg::Contact(contact) => {
                step.replication
                    .on_msg(id, keepright_zab::Msg::Contact(contact));
            }
            Msg::RoundTrips(all) => {
                step.replication
                    .on_msg(id, keepright_zab::Msg::RoundTrips(all));
            }
            Msg::Links(links) => {
                step.replication
                    .on_msg(id, keepright_zab::Msg::Links(links));
                step.report_capacity();
            }
            Msg::Disk(health) => {
                step.replication
                    .on_msg(id, keepright_zab::Msg::Disk(health));
            }
            Msg::Transferring(peers) => {
                step.replication
                    .on_msg(id, keepright_zab::Msg::Transferring(peers));
            }
            Msg::Congested(peers) => {
                step.replication
                    .on_msg(id, keepright_zab::Msg::Congested(peers));
            }
            Msg::Build(peer, build) => step.service.on_build(peer, build),
            Msg::Resources(resources) => step.on_resources(resources),
            Msg::TakeSnapshot => step.take_snapshot(),
            Msg::Sync => step.service.start_round(),
            Msg::Stopping => {
                step.replication.on_msg(id, keepright_zab::Msg::Stopping);
            }
            Msg::Renew(sessions) => {
                sessions.iter().for_each(|it| step.renewals.forget(*it));
                step.renew(sessions);
            }
            Msg::Client(input) => step.on_client(src, input),
            Msg::Pipeline(inputs) => {
                for input in inputs {
                    step.on_client(src, input);
                }
            }
            Msg::Clock(_) => unreachable!("handled above"),
            // These are outputs.
            Msg::ToClient(_) | Msg::Lease(_) | Msg::Warning(_) | Msg::Outcome(_) => {}
        }
        step.finish();
    }

    /// Handles a timeout like [`Actor::on_timeout`], but changes the state in place.
    pub fn handle_timeout(&self, id: Id, state: &mut State, timer: &Timer, o: &mut Out<Self>) {
        if *timer == Timer::Jobs {
            state.paused = Paused::default();
        }
        let mut step = ActorStep::new(self, id, state, o);
        match timer {
            Timer::Jobs => {} // Every step ends by running the jobs that are not paused.
            Timer::Zab(timer) => {
                if *timer == keepright_zab::Timer::Heartbeat {
                    // A request or its response may have been lost.
                    step.reads.requested = None;
                    step.repeats_renewals = true;
                    step.release_late_clients();
                }
                step.replication
                    .step(|zab, id, state, out| zab.handle_timeout(id, state, timer, out));
            }
            Timer::Session => {
                let tick = self.config.session_tick;
                step.replication.out.set_timer(Timer::Session, tick..tick);
                let mut position = lag::position(step.replication.state);
                if replication::has_unapplied(step.service, &step.replication) {
                    position = position.min(step.service.applied());
                }
                step.replication.lag.on_tick(position, self.lag_limit());
                step.on_capacity_tick();
                step.record_contact(step.replication.me); // It may be the only voter.
                let is_serving = step.service.is_serving();
                (step.service.silences).on_tick(step.service.now_ms(), is_serving);
                step.renew_on_tick();
                step.service.on_session_timeout(&mut step.env);
                step.set_sweep_timer();
                // The clients of a lagging learner have waited long enough, and others can serve.
                let lags = step.service.is_serving() && step.replication.leader().is_none();
                if lags || step.service.has_long_hold() && step.replication.waits_for_own_disk() {
                    step.service.end(&mut step.env);
                }
            }
            Timer::Sweep => {
                step.service.sweep_if_due(&mut step.env);
                step.set_sweep_timer();
            }
            Timer::Retransmit => step.on_retransmit_timeout(),
            Timer::Accept => {
                for (origin, message) in std::mem::take(&mut step.forwarding.accepted) {
                    step.replication.out.send(origin.into(), Msg::Peer(message));
                }
            }
        }
        step.finish();
    }
}

/// One step of the actor.
struct ActorStep<'a> {
    service: &'a mut Service,
    since_snapshot: &'a mut u64,
    end: &'a mut Option<Snapshot<Tree>>,
    forwarding: &'a mut Forwarding,
    reads: &'a mut ReadIndexes,
    leases: &'a mut Leases,
    renewals: &'a mut Renewals,
    paused: &'a mut Paused,
    /// Whether the step ends by requesting all renewals for which output waits.
    repeats_renewals: bool,
    env: Env<'a>,
    replication: ZabLayer<'a>,
}

/// Adapts Zab to the [`Replication`] interface of the service.
struct ZabLayer<'a> {
    actor: &'a Zab<ZooKeeper>,
    id: Id,
    me: ServerId,
    state: &'a mut Cow<'static, keepright_zab::State<ZooKeeper>>,
    lag: &'a mut Lag,
    out: &'a mut Out<Replica>,
}

impl Replication for ZabLayer<'_> {
    fn committed(&self) -> Zxid {
        self.actor.deliverable(self.state)
    }

    fn leader(&self) -> Option<ServerId> {
        let leader = self.state.leader(self.me);
        leader.filter(|_| is_ready(self.state, self.lag))
    }

    fn epoch(&self) -> Epoch {
        self.state.storage().current_epoch
    }

    fn history(&self) -> &History<ZooKeeper> {
        &self.state.storage().history
    }

    fn next_zxid(&self) -> Option<Zxid> {
        self.state.next_zxid()
    }

    fn saved(&self) -> Zxid {
        self.state.durable().last_zxid
    }

    fn ensemble(&self) -> EnsembleStatus {
        let config = self.actor.voter_config(self.state);
        EnsembleStatus {
            members: config.voters().union(&config.observers()),
            unlisted: (*config.now != self.actor.config.membership).then(|| config.now.clone()),
            is_changing: config.next.is_some(),
            synchronized: self.actor.up_to_date_servers(self.state, self.me),
            catching_up: self.actor.catching_up_servers(self.state, self.me),
            too_small: ServerSet::EMPTY,
        }
    }

    fn is_file_due(&self) -> bool {
        self.actor.due_membership(self.me, self.state).is_some()
    }

    fn servers_behind(&self, zxid: Zxid) -> ServerSet {
        self.state.servers_behind(self.me, zxid)
    }

    fn max_counter(&self) -> u32 {
        self.actor.config.max_counter
    }

    fn propose(&mut self, txns: Vec<Arc<Txn>>) {
        self.on_msg(self.id, keepright_zab::Msg::Propose(txns));
    }

    fn compact(&mut self, snapshot: Snapshot<Tree>) {
        self.on_msg(self.id, keepright_zab::Msg::Snapshot(snapshot));
    }
}

impl ZabLayer<'_> {
    /// Passes a message to Zab and returns whether Zab handled it.
    fn on_msg(&mut self, src: Id, msg: keepright_zab::Msg<ZooKeeper>) -> bool {
        self.step(|zab, id, state, out| zab.handle(id, state, src, msg, out))
    }

    /// Returns whether a leader serves, but this server's disk keeps it from joining that leader.
    fn waits_for_own_disk(&self) -> bool {
        let mut statuses = self.state.statuses();
        self.state.stalled_servers(self.me).contains(self.me)
            && statuses.any(|(_, it)| it.is_leading() && it.is_serving)
    }

    fn decline_leadership(&mut self, declines: bool) {
        let me = self.me;
        self.step(|zab, _, state, out| zab.decline_leadership(me, state, declines, out));
    }

    /// Runs one handler of Zab and forwards its commands. If Zab ignored the input or started an
    /// election, reports that to the runtime and returns `false`.
    fn step(
        &mut self,
        step: impl FnOnce(
            &Zab<ZooKeeper>,
            Id,
            &mut Cow<'static, keepright_zab::State<ZooKeeper>>,
            &mut Out<Zab<ZooKeeper>>,
        ) -> StepOutcome,
    ) -> bool {
        let mut commands = Out::new();
        let outcome = step(self.actor, self.id, self.state, &mut commands);
        translate(commands, self.out);
        if let StepOutcome::StartedElection(_) = outcome {
            *self.lag = Lag::default(); // The server may already follow the next leader.
        }
        let is_handled = outcome == StepOutcome::Handled;
        if !is_handled {
            self.out.send(self.id, Msg::Outcome(outcome));
        }
        is_handled
    }
}

impl<'a> ActorStep<'a> {
    fn new(replica: &'a Replica, id: Id, state: &'a mut State, out: &'a mut Out<Replica>) -> Self {
        let replication = ZabLayer {
            actor: &replica.zab,
            id,
            me: replica.config.sid,
            state: &mut state.zab,
            lag: &mut state.lag,
            out,
        };
        Self {
            service: &mut state.service,
            since_snapshot: &mut state.since_snapshot,
            end: &mut state.end,
            forwarding: &mut state.forwarding,
            reads: &mut state.reads,
            leases: &mut state.leases,
            renewals: &mut state.renewals,
            repeats_renewals: false,
            env: Env::with_paused(&replica.config, state.paused),
            paused: &mut state.paused,
            replication,
        }
    }

    fn on_peer(&mut self, src: Id, message: PeerMsg) {
        let Some(from) = ServerId::from_actor(src) else {
            return; // Only servers may send peer messages.
        };
        self.record_contact(from);
        match message {
            PeerMsg::Zab(message) => {
                let commit = match &message {
                    keepright_zab::Message::Commit(keepright_zab::Commit { zxid, .. }) => {
                        Some(*zxid)
                    }
                    _ => None,
                };
                // A learner that logged faster than it applies would fall behind without a limit.
                if matches!(
                    message,
                    keepright_zab::Message::Propose(_) | keepright_zab::Message::Inform(_)
                ) {
                    self.env.budget.resume(Job::Apply);
                }
                // Zab handles a Commit only if it comes from the current leader.
                let is_taken = self
                    .replication
                    .on_msg(src, keepright_zab::Msg::Peer(message));
                if let Some(zxid) = commit.filter(|_| is_taken) {
                    self.replication.lag.on_commit(zxid);
                }
            }
            PeerMsg::ReadIndex(round, step) => self.on_round_step(from, round, step),
            PeerMsg::Capacity(capacity) => self.on_capacity(from, capacity),
            PeerMsg::Touch(touch) => self.on_touch(from, touch),
            PeerMsg::Renewal(id, step) => self.on_renewal_step(from, id, step),
            PeerMsg::SilenceQuery(query) => self.on_silence_query(from, query),
            PeerMsg::SilenceReport(report) => self.on_silence_report(from, report),
            message => {
                let is_accepted = matches!(message, PeerMsg::Accepted { .. });
                let before = resend::first_missing(self.service);
                self.service.on_peer(&mut self.env, from, message);
                if is_accepted && self.forwarding.resend.on_ack(before, self.service) {
                    self.retransmit();
                }
            }
        }
    }

    /// Sets the timer for the leader's next sweep, unless a session tick precedes that.
    fn set_sweep_timer(&mut self) {
        let config = self.env.config;
        if let Some(wait) = self
            .service
            .next_sweep(config)
            .filter(|it| *it < config.session_tick)
        {
            let wait = wait.max(Duration::from_millis(1));
            self.replication.out.set_timer(Timer::Sweep, wait..wait);
        }
    }

    /// Retransmits forwarded writes if the leader has accepted none since the timer was
    /// set.
    fn on_retransmit_timeout(&mut self) {
        if self.forwarding.resend.on_due(self.service) {
            self.retransmit();
        } else {
            self.env.out.push(Effect::SetRetransmitTimer);
        }
    }

    /// Retransmits the oldest unacknowledged writes, unless they are probably still in
    /// transit.
    fn retransmit(&mut self) {
        let zab = &self.replication.state;
        if zab.following().is_some_and(|it| zab.congested.contains(it)) {
            self.env.out.push(Effect::SetRetransmitTimer);
        } else {
            self.service.on_retransmit_timeout(&mut self.env);
        }
    }

    /// Lets the service and Zab exchange commits and proposals, and then emits the service's
    /// effects.
    fn finish(mut self) {
        self.query_silences();
        let stream = self.service.stream();
        let last_change = self.replication.history().last_change();
        let replication = &mut self.replication;
        match replication.state.following() {
            Some(_) => replication
                .lag
                .on_progress(lag::position(replication.state)),
            None => *replication.lag = Lag::default(),
        }
        let service = &mut *self.service;
        let env = &mut self.env;
        let since_snapshot = &mut *self.since_snapshot;
        if let Some(end) = self.end.take() {
            *self.end =
                replication::skip_to_recovered(service, env, replication, since_snapshot, end);
        }
        replication::settle(service, env, replication, since_snapshot);
        replication.decline_leadership(service.must_not_lead());
        if let Some(transfer) = service.take_committed_transfer() {
            replication.on_msg(
                replication.id,
                keepright_zab::Msg::TransferLeader(transfer.to),
            );
            // If the leader has stepped down, its serving period must end in the same step.
            replication::settle(service, env, replication, since_snapshot);
        }
        if stream != self.service.stream() {
            self.report_capacity(); // The new leader may have missed the last report.
        } else if last_change != self.replication.history().last_change() {
            self.update_limit();
        }
        self.request_read_index();
        self.restart_interrupted_renewals();
        let due = self.review_renewals();
        self.send_touches(&due);
        self.close_silent_clients();
        // The effects follow Zab's commands from the same step, so a response never precedes the
        // replication messages for its transaction.
        let mut awaited = Vec::new();
        while !self.env.out.is_empty() {
            self.emit_effects(&mut awaited);
        }
        self.release_withheld();
        if stream != self.service.stream() {
            // The requests of the previous serving period may have been lost.
            awaited.extend(self.renewals.due());
            self.set_sweep_timer();
        } else if self.repeats_renewals {
            awaited = self.leases.awaited();
        }
        self.renew_in_slices(awaited);
        let paused = self.env.budget.paused();
        if std::mem::replace(self.paused, paused).is_empty() && !paused.is_empty() {
            self.replication
                .out
                .set_timer(Timer::Jobs, JOB_PAUSE..JOB_PAUSE);
        }
    }

    /// Emits the service's effects, and appends the sessions that need a renewal to `awaited`.
    fn emit_effects(&mut self, awaited: &mut Vec<SessionId>) {
        for effect in std::mem::take(&mut self.env.out) {
            let out = &mut *self.replication.out;
            let forwarding = &mut *self.forwarding;
            match effect {
                Effect::ToClient(id, output) => awaited.extend(self.send_to_client(id, output)),
                Effect::ToPeer(peer, message @ PeerMsg::Accepted { .. }) => {
                    forwarding.acknowledge(peer, message, out);
                }
                Effect::ToPeer(peer, message) => out.send(peer.into(), Msg::Peer(message)),
                Effect::Warn(warning) => out.send(self.replication.id, Msg::Warning(warning)),
                Effect::SetRetransmitTimer => {
                    forwarding.resend.on_set(self.service);
                    out.set_timer(Timer::Retransmit, resend::TIMEOUT..resend::TIMEOUT);
                }
            }
        }
    }
}

impl Forwarding {
    /// Holds an acknowledgement until [`Timer::Accept`], because a later one replaces it.
    fn acknowledge(&mut self, origin: ServerId, message: PeerMsg, out: &mut Out<Replica>) {
        if self.accepted.is_empty() {
            out.set_timer(Timer::Accept, Duration::ZERO..Duration::ZERO);
        }
        self.accepted.insert(origin, message);
    }
}

/// Converts Zab's commands to commands of the replica.
fn translate(commands: Out<Zab<ZooKeeper>>, o: &mut Out<Replica>) {
    for command in commands {
        match command {
            Command::Send(to, keepright_zab::Msg::Peer(message)) => {
                o.send(to, Msg::Peer(PeerMsg::Zab(message)));
            }
            Command::Send(..) => {} // The other messages are inputs, which Zab never sends.
            Command::SetTimer(timer, range) => o.set_timer(Timer::Zab(timer), range),
            Command::CancelTimer(timer) => o.cancel_timer(Timer::Zab(timer)),
            Command::Save(storage) => o.save(storage),
            Command::ChooseRandom(..) => {} // Zab makes no choices.
        }
    }
}
