//! The actor that a server runs: Zab with the service on top.
//!
//! The service sees only committed transactions, except that the leader validates writes against
//! its own proposals. The replica passes Zab's messages and saves to the runtime unchanged.
//!
//! Spec: `spec/service/service.md`.

mod capacity;
pub(crate) mod input;
mod lag;
pub mod read_index;

use crate::forwarding::{Action, Forwarding};
use crate::jobs::{Job, Paused};
use crate::payload::TreePayload;
use crate::reconfig::{self, EnsembleStatus};
use crate::replica::lag::Lag;
use crate::replica::read_index::ReadIndexes;
use crate::replication::{self, Replication};
use crate::sessions::lifetime;
use crate::stats::{Mode, Stats};
use crate::{ClientInput, Config, Effect, Env, Input, Msg, Output, PeerMsg, Service};
use keepright_data::members::PeerAddress;
use keepright_data::znode::{Tree, Txn};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};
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
    zab: Zab<TreePayload>,
    config: Config,
}

/// The state of one server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// Always owned, so Zab changes it in place.
    zab: Cow<'static, keepright_zab::State<TreePayload>>,
    service: Service,
    /// Progress toward the next snapshot, in transactions weighted by their size.
    since_snapshot: u64,
    /// The lag behind the current leader.
    lag: Lag,
    /// The tree at the end of the recovered history. It is kept until that history is committed.
    end: Option<Snapshot<Tree>>,
    forwarding: Forwarding,
    reads: ReadIndexes,
    /// The jobs that wait for [`Timer::Jobs`].
    paused: Paused,
    /// The requests of learners that have begun to serve before this leader.
    early_requests: Vec<(ServerId, PeerMsg)>,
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
    pub fn zab(&self) -> &keepright_zab::State<TreePayload> {
        &self.zab
    }

    /// Returns the state of the service.
    pub fn service(&self) -> &Service {
        &self.service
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
fn is_ready(zab: &keepright_zab::State<TreePayload>, lag: &Lag) -> bool {
    zab.is_ready() && (zab.is_leading() || lag.is_caught_up())
}

impl Replica {
    /// Creates the actor. It must run with the id `config.sid`. The service's setting for
    /// reconfigurations also applies to `zab`.
    pub fn new(mut zab: Zab<TreePayload>, config: Config) -> Self {
        zab.config.reconfig_enabled = config.reconfig;
        Self { zab, config }
    }

    /// Returns the replication protocol.
    pub fn zab(&self) -> &Zab<TreePayload> {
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
    type Storage = Storage<TreePayload>;
    type Random = ();

    fn on_start(&self, _: Id, storage: &Option<Self::Storage>, o: &mut Out<Self>) -> State {
        self.start(storage.clone().unwrap_or_default(), o)
    }

    fn on_msg(&self, _: Id, state: &mut Cow<State>, src: Id, msg: Msg, o: &mut Out<Self>) {
        let input = match (msg, ServerId::from_actor(src)) {
            (Msg::Peer(message), Some(from)) => Input::Peer(from, message),
            (Msg::Input(input), _) => input,
            // Only servers send peer messages, and only the runtime receives outputs.
            (Msg::Peer(_), None) | (Msg::Output(_), _) => return,
        };
        self.handle(state.to_mut(), input, o);
    }

    fn on_timeout(&self, _: Id, state: &mut Cow<State>, timer: &Timer, o: &mut Out<Self>) {
        self.handle(state.to_mut(), Input::Timeout(*timer), o);
    }

    fn name(&self) -> String {
        "replica".to_owned()
    }
}

impl Replica {
    /// Returns the state of a server that has recovered `storage`.
    fn start(&self, storage: Storage<TreePayload>, o: &mut Out<Self>) -> State {
        let mut commands = Out::new();
        let zab = self
            .zab
            .on_start(self.config.sid.into(), &Some(storage), &mut commands);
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
            paused: Paused::default(),
            early_requests: Vec::new(),
        };
        ActorStep::new(self, &mut state, o).finish();
        state
    }

    /// Handles an input, and changes the state in place.
    fn handle(&self, state: &mut State, input: Input, o: &mut Out<Self>) {
        use keepright_zab::Msg as Zab;
        let mut step = ActorStep::new(self, state, o);
        match input {
            Input::Start(storage) => return *state = self.start(*storage, o),
            Input::Timeout(timer) => return self.handle_timeout(state, &timer, o),
            // A clock reading causes no other work, and paused jobs wait for their timer.
            Input::Clock(time) => return step.service.on_clock(time),
            Input::Peer(from, message) => step.on_peer(from, message),
            Input::Saved(count) => step.replication.report(Zab::Saved(count)),
            Input::Contact(contact) => step.replication.report(Zab::Contact(contact)),
            Input::RoundTrips(all) => step.replication.report(Zab::RoundTrips(all)),
            Input::Links(links) => {
                step.replication.report(Zab::Links(links));
                step.report_capacity();
            }
            Input::Disk(health) => step.replication.report(Zab::Disk(health)),
            Input::Transferring(peers) => step.replication.report(Zab::Transferring(peers)),
            Input::Congested(peers) => step.replication.report(Zab::Congested(peers)),
            Input::Stopping => step.replication.report(Zab::Stopping),
            Input::Build(peer, build) => step.service.on_build(peer, build),
            Input::Resources(resources) => step.on_resources(resources),
            Input::TakeSnapshot => step.take_snapshot(),
            Input::Sync => step.service.start_round(),
            Input::Renew(sessions) => step.with_sessions(|it| it.on_ended_leases(sessions)),
            Input::Client(id, input) => step.on_client(Id::from(id as usize), input),
            Input::Pipeline(id, inputs) => {
                for input in inputs {
                    step.on_client(Id::from(id as usize), input);
                }
            }
        }
        step.finish();
    }

    fn handle_timeout(&self, state: &mut State, timer: &Timer, o: &mut Out<Self>) {
        if *timer == Timer::Jobs {
            state.paused = Paused::default();
        }
        let mut step = ActorStep::new(self, state, o);
        match timer {
            Timer::Jobs => {} // Every step ends by running the jobs that are not paused.
            Timer::Zab(timer) => {
                if *timer == keepright_zab::Timer::Heartbeat {
                    // A request or its response may have been lost.
                    step.reads.requested = None;
                    step.with_sessions(|it| it.on_heartbeat());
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
                step.with_sessions(|it| it.on_tick());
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
            Timer::Retransmit => {
                let in_flight = step.service.forwarded_in_flight();
                let action = step
                    .forwarding
                    .on_timeout(in_flight, step.replication.is_congested());
                step.forward(action);
            }
            Timer::Accept => {
                for (origin, message) in step.forwarding.take_acks() {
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
    paused: &'a mut Paused,
    early_requests: &'a mut Vec<(ServerId, PeerMsg)>,
    /// A buffer for the effects of the sessions.
    effects: lifetime::Effects,
    env: Env<'a>,
    replication: ZabLayer<'a>,
}

/// Adapts Zab to the [`Replication`] interface of the service.
struct ZabLayer<'a> {
    actor: &'a Zab<TreePayload>,
    id: Id,
    me: ServerId,
    state: &'a mut Cow<'static, keepright_zab::State<TreePayload>>,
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

    fn history(&self) -> &History<TreePayload> {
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
        self.report(keepright_zab::Msg::Propose(txns));
    }

    fn compact(&mut self, snapshot: Snapshot<Tree>) {
        self.report(keepright_zab::Msg::Snapshot(snapshot));
    }
}

impl ZabLayer<'_> {
    fn protocol(&self) -> lifetime::Protocol<'_> {
        lifetime::Protocol {
            actor: self.actor,
            state: self.state,
        }
    }

    /// Passes a fact or a request from this server to Zab.
    fn report(&mut self, msg: keepright_zab::Msg<TreePayload>) {
        self.on_msg(self.id, msg);
    }

    /// Passes a message to Zab and returns whether Zab handled it.
    fn on_msg(&mut self, src: Id, msg: keepright_zab::Msg<TreePayload>) -> bool {
        self.step(|zab, id, state, out| zab.handle(id, state, src, msg, out))
    }

    /// Returns whether a leader serves, but this server's disk keeps it from joining that leader.
    fn waits_for_own_disk(&self) -> bool {
        let mut statuses = self.state.statuses();
        self.state.stalled_servers(self.me).contains(self.me)
            && statuses.any(|(_, it)| it.is_leading() && it.is_serving)
    }

    /// Returns whether earlier data still occupies the link to this server's leader.
    fn is_congested(&self) -> bool {
        (self.state.following()).is_some_and(|it| self.state.congested.contains(it))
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
            &Zab<TreePayload>,
            Id,
            &mut Cow<'static, keepright_zab::State<TreePayload>>,
            &mut Out<Zab<TreePayload>>,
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
            self.out.send(self.id, Output::Outcome(outcome).into());
        }
        is_handled
    }
}

impl<'a> ActorStep<'a> {
    fn new(replica: &'a Replica, state: &'a mut State, out: &'a mut Out<Replica>) -> Self {
        let replication = ZabLayer {
            actor: &replica.zab,
            id: replica.config.sid.into(),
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
            effects: lifetime::Effects::new(),
            env: Env::with_paused(&replica.config, state.paused),
            paused: &mut state.paused,
            early_requests: &mut state.early_requests,
            replication,
        }
    }

    fn on_client(&mut self, id: Id, input: ClientInput) {
        self.with_sessions(|it| it.before_input(id, &input));
        self.service.on_client(&mut self.env, id, input);
        self.with_sessions(|it| it.after_input(id));
    }

    fn on_peer(&mut self, from: ServerId, message: PeerMsg) {
        // The learner would repeat a dropped request only after a timeout.
        if matches!(message, PeerMsg::Forward(_) | PeerMsg::Touch(_)) && self.is_starting_leader() {
            return self.early_requests.push((from, message));
        }
        let Some(message) = self.with_sessions(|it| it.on_peer(from, message)) else {
            return;
        };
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
                    .on_msg(from.into(), keepright_zab::Msg::Peer(message));
                if let Some(zxid) = commit.filter(|_| is_taken) {
                    self.replication.lag.on_commit(zxid);
                }
            }
            PeerMsg::ReadIndex(round, step) => self.on_round_step(from, round, step),
            PeerMsg::Capacity(capacity) => self.on_capacity(from, capacity),
            PeerMsg::Accepted { .. } => {
                let before = self.service.forwarded_in_flight();
                self.service.on_peer(&mut self.env, from, message);
                let after = self.service.forwarded_in_flight();
                let action = self
                    .forwarding
                    .on_ack(before, after, self.replication.is_congested());
                self.forward(action);
            }
            message => self.service.on_peer(&mut self.env, from, message),
        }
    }

    /// Returns whether this server leads, but must apply more of its history before it serves.
    fn is_starting_leader(&self) -> bool {
        let zab = &self.replication.state;
        !self.service.is_serving()
            && zab.is_leading()
            && zab.is_ready()
            && !self.env.budget.paused().is_empty()
    }

    /// Sends a message to a server, or handles it at once if that is this server.
    fn send_to_peer(&mut self, to: ServerId, message: PeerMsg) {
        if to == self.replication.me {
            self.on_peer(to, message);
        } else {
            self.replication.out.send(to.into(), Msg::Peer(message));
        }
    }

    /// Runs one step of the sessions, and carries out its effects.
    fn with_sessions<T>(&mut self, step: impl FnOnce(&mut lifetime::Step) -> T) -> T {
        let zab = self.replication.protocol();
        let result = step(&mut lifetime::Step::new(
            self.service,
            &mut self.env,
            zab,
            &mut self.effects,
        ));
        if !self.effects.is_empty() {
            self.execute_session_effects();
        }
        result
    }

    fn execute_session_effects(&mut self) {
        let out = &mut *self.replication.out;
        for effect in self.effects.drain(..) {
            match effect {
                lifetime::Effect::ToPeer(peer, message) => {
                    out.send(peer.into(), Msg::Peer(message))
                }
                lifetime::Effect::ToClient(id, it) => out.send(id, Output::ToClient(it).into()),
                lifetime::Effect::Lease(id, time) => out.send(id, Output::Lease(time).into()),
                lifetime::Effect::Close(id) => self.service.close(&mut self.env, id),
                lifetime::Effect::Forget(id) => {
                    self.service.forget_connection(self.env.config, id);
                    self.service.watches.remove_closed(&mut self.env.budget);
                }
                lifetime::Effect::Warn(warning) => self.env.out.push(Effect::Warn(warning)),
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

    fn forward(&mut self, action: Action) {
        match action {
            Action::Nothing => {}
            Action::Wait => self.env.out.push(Effect::SetRetransmitTimer),
            Action::Retransmit => self.service.on_retransmit_timeout(&mut self.env),
        }
    }

    /// Lets the service and Zab exchange commits and proposals, and then emits the service's
    /// effects.
    fn finish(mut self) {
        self.with_sessions(|it| it.query_silences());
        let stream = self.service.stream();
        let last_change = self.replication.history().last_change();
        self.exchange_with_zab();
        if stream != self.service.stream() {
            self.report_capacity(); // The new leader may have missed the last report.
            self.set_sweep_timer();
            self.with_sessions(|it| it.on_new_period());
        } else if last_change != self.replication.history().last_change() {
            self.update_limit();
        }
        if !self.early_requests.is_empty() && !self.is_starting_leader() {
            for (from, message) in std::mem::take(self.early_requests) {
                self.on_peer(from, message);
            }
            return self.finish();
        }
        self.request_read_index();
        self.with_sessions(|it| it.review());
        let deadline_ms = self.service.sessions.deadline_ms();
        if deadline_ms.is_some_and(|it| it <= self.service.now_ms()) {
            self.with_sessions(|it| it.on_deadline());
        }
        // The effects follow Zab's commands from the same step, so a response never precedes the
        // replication messages for its transaction.
        while !self.env.out.is_empty() {
            self.emit_effects();
        }
        self.with_sessions(|it| it.finish());
        let paused = self.env.budget.paused();
        if std::mem::replace(self.paused, paused).is_empty() && !paused.is_empty() {
            self.replication
                .out
                .set_timer(Timer::Jobs, JOB_PAUSE..JOB_PAUSE);
        }
    }

    /// Applies the commits to the service, and passes its proposals to Zab.
    fn exchange_with_zab(&mut self) {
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
    }

    fn emit_effects(&mut self) {
        for effect in std::mem::take(&mut self.env.out) {
            let out = &mut *self.replication.out;
            let forwarding = &mut *self.forwarding;
            match effect {
                Effect::ToClient(id, output) => {
                    self.with_sessions(|it| it.send_to_client(id, output))
                }
                Effect::ToPeer(peer, message @ PeerMsg::Accepted { .. }) => {
                    if let Some(wait) = forwarding.hold_ack(peer, message) {
                        out.set_timer(Timer::Accept, wait..wait);
                    }
                }
                Effect::ToPeer(peer, message) => out.send(peer.into(), Msg::Peer(message)),
                Effect::Warn(warning) => {
                    out.send(self.replication.id, Output::Warning(warning).into())
                }
                Effect::SetRetransmitTimer => {
                    let wait = forwarding.start_wait(self.service.forwarded_in_flight());
                    out.set_timer(Timer::Retransmit, wait..wait);
                }
            }
        }
    }
}

/// Converts Zab's commands to commands of the replica.
fn translate(commands: Out<Zab<TreePayload>>, o: &mut Out<Replica>) {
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
