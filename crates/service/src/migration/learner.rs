//! Follows or observes a ZooKeeper leader.
//!
//! ZooKeeper's synchronization differs from Zab's in five ways that matter here:
//!
//! * A COMMIT before UPTODATE commits nothing, so Zab receives no commit until then.
//! * A SNAP is *fuzzy*: it may include transactions after its zxid. The leader sends all of them
//!   again before NEWLEADER, and replaying them gives an exact snapshot.
//! * A SNAP may include transactions that a later leader discards. This server cannot truncate a
//!   snapshot, so it then requests another one.
//! * An ACK covers only one proposal.
//! * A proposal does not name its predecessor, and a faulty leader can omit transactions.
//!
//! Spec: `spec/server/migration.md`.

use crate::migration::interface::snapshot_request;
use crate::migration::status::{self, Relation};
use crate::migration::{Host, Input, Link, Output, Packet, Problem, Replay, start_of};
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{
    Commit, Difference, Entry, Lineage, Message, NewEpoch, NewLeader, Payload, Proposal, Role,
    Snapshot, SyncStep,
};
use std::collections::VecDeque;
use std::sync::Arc;

/// This server's contact with a ZooKeeper leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Learner<P: Payload> {
    connection: Option<Connection<P>>,
    /// The epoch whose leader must send a snapshot, because its TRUNC or DIFF did not apply, and
    /// the last zxid that this server reports in order to get one.
    needs_snapshot: Option<(Epoch, Zxid)>,
    /// Whether a synchronization has failed since the last poll.
    has_failed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Connection<P: Payload> {
    leader: ServerId,
    /// Whether this server has introduced itself as an observer.
    is_observer: bool,
    /// The leader's epoch, from [`Stage::Promising`] on.
    epoch: Epoch,
    stage: Stage<P>,
    /// The last zxid that the leader has reported as committed.
    committed: Zxid,
    /// The proposals that still need an ACK, oldest first.
    unacknowledged: VecDeque<Zxid>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Stage<P: Payload> {
    Dialing,
    /// The learner has sent its accepted epoch.
    Introduced,
    /// Zab follows the leader, and is saving its promise.
    Promising,
    /// The learner has reported that its history ends at this zxid.
    Reported(Zxid),
    /// The learner collects the transactions that precede NEWLEADER.
    Receiving(Base<P>, Vec<Entry<P::Txn>>),
    /// Zab is saving the epoch and the history up to this zxid.
    Adopting(Zxid),
    /// The learner has acknowledged NEWLEADER.
    Synchronized,
    /// The leader has sent UPTODATE.
    Serving,
}

/// The history that the transactions of a synchronization continue.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Base<P: Payload> {
    /// The learner's own history up to this zxid.
    Own(Zxid),
    Snapshot(Arc<Snapshot<P::Snapshot>>),
}

impl<P: Payload> Default for Learner<P> {
    fn default() -> Self {
        Self {
            connection: None,
            needs_snapshot: None,
            has_failed: false,
        }
    }
}

impl<P: Replay> Learner<P> {
    /// Returns the server that has accepted this server's connection.
    pub(crate) fn leader(&self) -> Option<ServerId> {
        let connection = self.connection.as_ref()?;
        (connection.stage != Stage::Dialing).then_some(connection.leader)
    }

    /// Returns the server whose epoch Zab has joined.
    pub(crate) fn following(&self) -> Option<ServerId> {
        let connection = self.connection.as_ref()?;
        connection.is_following().then_some(connection.leader)
    }

    pub(crate) fn serving_under(&self) -> Option<ServerId> {
        let connection = self.connection.as_ref()?;
        matches!(connection.stage, Stage::Serving).then_some(connection.leader)
    }

    /// Dials `leader`, unless this server already follows one.
    pub(crate) fn dial(&mut self, host: &mut impl Host<P>, leader: Option<ServerId>) {
        match &self.connection {
            Some(it) if it.is_following() || Some(it.leader) == leader => return,
            Some(_) | None => self.close(host),
        }
        if let Some(leader) = leader.filter(|_| !self.has_failed) {
            self.connection = Some(Connection {
                leader,
                epoch: Epoch(0),
                is_observer: false,
                stage: Stage::Dialing,
                committed: Zxid::ZERO,
                unacknowledged: VecDeque::new(),
            });
            host.emit(Output::Dial(leader));
        }
    }

    pub(crate) fn on_connected(&mut self, host: &mut impl Host<P>, leader: ServerId) {
        if let Some(connection) = self.connection.as_mut().filter(|it| it.leader == leader) {
            connection.stage = Stage::Introduced;
            connection.is_observer = is_observer(host);
            // The leader's epoch will exceed this one, so that every voter can join it.
            let voters = (host.state().statuses()).filter(|(id, _)| host.voter_config().votes(*id));
            let accepted = voters.map(|(_, it)| it.facts.accepted_epoch);
            let info = Packet::Info {
                id: host.id(),
                accepted_epoch: accepted.fold(host.state().storage().accepted_epoch, Epoch::max),
                is_observer: connection.is_observer,
            };
            connection.send(host, info);
        }
    }

    pub(crate) fn on_closed(&mut self, host: &mut impl Host<P>, leader: ServerId) {
        if self.leader() == Some(leader) {
            self.has_failed = self.serving_under().is_none();
            self.close(host);
        }
    }

    pub(crate) fn on_poll(&mut self, host: &mut impl Host<P>) {
        self.has_failed = false;
        // Zab receives nothing during a long synchronization. Only initLimit may end that.
        if let Some(it) = &self.connection
            && it.is_following()
            && it.stage != Stage::Serving
        {
            it.propose_epoch(host);
        }
    }

    pub(crate) fn on_packet(
        &mut self,
        host: &mut impl Host<P>,
        leader: ServerId,
        packet: Packet<P>,
    ) {
        self.close_if_left(host);
        let Some(connection) = self.connection.as_mut().filter(|it| it.leader == leader) else {
            return;
        };
        match connection.on_packet(host, packet) {
            Ok(()) => return,
            Err(Failure::Problem(problem)) => host.emit(Output::Warn(problem)),
            Err(Failure::Ignored) => {}
            Err(Failure::Incomplete) => {
                host.emit(Output::Warn(Problem::Incomplete(leader)));
                self.needs_snapshot = Some((connection.epoch, snapshot_request(connection.epoch)));
            }
            Err(Failure::DoesNotApply) => {
                // The first request for a snapshot need not wait.
                if self
                    .needs_snapshot
                    .is_none_or(|(epoch, _)| epoch != connection.epoch)
                {
                    self.needs_snapshot = Some((connection.epoch, Zxid::ZERO));
                    return self.close(host);
                }
            }
        }
        self.has_failed = true;
        self.close(host);
    }

    /// Sends the promise and the acknowledgements that have become durable.
    pub(crate) fn review(&mut self, host: &mut impl Host<P>) {
        self.close_if_left(host);
        let Some(it) = &mut self.connection else {
            return;
        };
        let state = host.state();
        let durable = host.state().durable();
        match it.stage {
            Stage::Promising if state.pending_saves() == 0 => {
                let is_promise = state.follower().is_some_and(|follower| follower.promised);
                // Without a promise, the leader does not compare this report with its own history.
                let last_zxid = match self.needs_snapshot {
                    Some((epoch, request)) if !is_promise && epoch == it.epoch => request,
                    _ => durable.last_zxid,
                };
                it.stage = Stage::Reported(last_zxid);
                let report = Packet::AckEpoch {
                    current_epoch: is_promise.then_some(durable.current_epoch),
                    last_zxid,
                };
                it.send(host, report);
            }
            Stage::Adopting(end)
                if durable.current_epoch == it.epoch && durable.last_zxid >= end =>
            {
                (it.stage, self.needs_snapshot) = (Stage::Synchronized, None);
                it.send(host, Packet::Ack(start_of(it.epoch)));
            }
            _ => {}
        }
        while matches!(it.stage, Stage::Synchronized | Stage::Serving)
            && let Some(&zxid) = it.unacknowledged.front()
            && zxid <= durable.last_zxid
        {
            it.unacknowledged.pop_front();
            it.send(host, Packet::Ack(zxid));
        }
    }

    /// Closes the connection if Zab has left its leader. Zab may since have promised a later epoch.
    /// A server whose role has changed must also connect again.
    fn close_if_left(&mut self, host: &mut impl Host<P>) {
        if let Some(it) = &self.connection
            && it.is_following()
            && (!it.is_current(host) || it.is_observer != is_observer(host))
        {
            self.close(host);
        }
    }

    pub(crate) fn close(&mut self, host: &mut impl Host<P>) {
        if let Some(it) = self.connection.take() {
            host.emit(Output::Close(Link::Leader(it.leader)));
            if it.is_following() {
                status::report(host, it.leader, Relation::Undecided);
            }
        }
    }
}

/// The reason why a connection must end.
enum Failure {
    Problem(Problem),
    /// Zab did not accept an epoch or a transaction at this time.
    Ignored,
    /// The leader's TRUNC or DIFF does not apply to this server's history.
    DoesNotApply,
    /// The leader's synchronization omits transactions.
    Incomplete,
}

impl<P: Replay> Connection<P> {
    fn is_following(&self) -> bool {
        !matches!(self.stage, Stage::Dialing | Stage::Introduced)
    }

    /// Returns whether Zab follows this connection's leader in its epoch.
    fn is_current(&self, host: &impl Host<P>) -> bool {
        host.state().following() == Some(self.leader) && host.state().epoch() == Some(self.epoch)
    }

    fn send(&self, host: &mut impl Host<P>, packet: Packet<P>) {
        host.emit(Output::Send(Link::Leader(self.leader), packet));
    }

    fn pass_on(&self, host: &mut impl Host<P>, message: Message<P>) {
        host.run(Input::Receive(self.leader, message));
    }

    fn on_packet(&mut self, host: &mut impl Host<P>, packet: Packet<P>) -> Result<(), Failure> {
        use Stage::{Adopting, Introduced, Receiving, Reported, Serving, Synchronized};
        match (&mut self.stage, packet) {
            (Introduced, Packet::LeaderInfo(epoch)) => self.on_leader_info(host, epoch)?,
            (Reported(last), Packet::Diff) => {
                let last = *last;
                self.begin_receiving(Base::Own(last), last);
            }
            // A leader that was an observer can send this although the history is committed.
            (Reported(_), Packet::Trunc(Zxid::ZERO)) => return Err(Failure::Incomplete),
            (Reported(_), Packet::Trunc(to)) => self.begin_receiving(Base::Own(to), to),
            (Reported(_), Packet::Snap(snapshot)) => {
                let zxid = snapshot.zxid;
                self.begin_receiving(Base::Snapshot(snapshot), zxid);
            }
            (Receiving(..) | Adopting(_) | Synchronized | Serving, Packet::Proposal(entry)) => {
                if !self.is_observer {
                    self.unacknowledged.push_back(entry.zxid);
                }
                self.log(host, entry)?;
            }
            (Receiving(..) | Adopting(_) | Synchronized | Serving, Packet::Inform(entry)) => {
                let zxid = entry.zxid;
                self.log(host, entry)?;
                self.on_commit(host, zxid);
            }
            (Receiving(..) | Adopting(_) | Synchronized | Serving, Packet::Commit(zxid)) => {
                self.on_commit(host, zxid);
            }
            (Receiving(base, entries), Packet::NewLeader(epoch, _)) if epoch == self.epoch => {
                let base = base.clone();
                let entries = std::mem::take(entries);
                self.stage = Adopting(self.adopt(host, base, entries)?);
            }
            (Synchronized, Packet::UpToDate) => {
                self.stage = Serving;
                self.send(host, Packet::Ack(start_of(self.epoch)));
                self.on_commit(host, self.committed);
            }
            (Receiving(..) | Adopting(_) | Synchronized | Serving, Packet::Ping(zxid)) => {
                // Before the ACK of NEWLEADER, the leader would take any packet for that ACK.
                if matches!(self.stage, Synchronized | Serving) {
                    self.send(host, Packet::Ping(zxid));
                }
                self.on_commit(host, self.committed);
            }
            (Serving, Packet::Sync) => host.emit(Output::Synced(host.state().committed())),
            _ => return Err(Failure::Problem(Problem::Unexpected(self.leader))),
        }
        Ok(())
    }

    fn on_leader_info(&mut self, host: &mut impl Host<P>, epoch: Epoch) -> Result<(), Failure> {
        // The leader may count this server under a list that it has not received yet.
        if !self.is_observer && epoch < host.state().storage().accepted_epoch {
            return Err(Failure::Problem(Problem::EarlierEpoch(self.leader, epoch)));
        }
        if matches!(host.state().role(), Role::Looking) {
            host.run(Input::RunsZooKeeper(self.leader));
            status::report(host, self.leader, Relation::Leader);
        }
        (self.epoch, self.stage) = (epoch, Stage::Promising);
        self.propose_epoch(host);
        self.is_current(host).then_some(()).ok_or(Failure::Ignored)
    }

    /// Passes LEADERINFO to Zab. ZooKeeper does not describe its history, and never adopts another
    /// one, so the message claims the most recent history that is possible.
    fn propose_epoch(&self, host: &mut impl Host<P>) {
        let proposal = NewEpoch {
            epoch: self.epoch,
            id: EpochId::NONE,
            current_epoch: self.epoch,
            last_zxid: Zxid::new(self.epoch, u32::MAX),
            lineage: Lineage::default(),
        };
        self.pass_on(host, Message::NewEpoch(proposal));
    }

    fn begin_receiving(&mut self, base: Base<P>, end: Zxid) {
        (self.stage, self.committed) = (Stage::Receiving(base, Vec::new()), end);
    }

    fn log(&mut self, host: &mut impl Host<P>, mut entry: Entry<P::Txn>) -> Result<(), Failure> {
        // ZooKeeper logs a request that it cannot parse with the previous zxid, which may be the
        // start of the epoch. Such a record is no transaction.
        if entry.zxid.counter() == 0 {
            return Ok(());
        }
        if let Stage::Receiving(_, entries) = &mut self.stage {
            if entries.last().is_none_or(|last| last.zxid < entry.zxid) {
                entries.push(entry);
            }
            return Ok(());
        }
        let epoch = self.epoch;
        let zxid = entry.zxid;
        let after = last_zxid(host);
        if leaves_gap(after, zxid) {
            return Err(Failure::Problem(Problem::Incomplete(self.leader)));
        }
        host.audit(std::slice::from_mut(&mut entry));
        let proposal = Proposal {
            epoch,
            after,
            batch: entry.into(),
            disks: None,
        };
        self.pass_on(host, Message::Propose(proposal));
        // Zab drops proposals while its disk is too far behind, and ZooKeeper never repeats one.
        (last_zxid(host) >= zxid)
            .then_some(())
            .ok_or(Failure::Ignored)
    }

    fn on_commit(&mut self, host: &mut impl Host<P>, zxid: Zxid) {
        self.committed = self.committed.max(zxid);
        if matches!(self.stage, Stage::Receiving(..)) {
            // The transactions of the leader's history need no ACK.
            while self.unacknowledged.front().is_some_and(|it| *it <= zxid) {
                self.unacknowledged.pop_front();
            }
        } else if matches!(self.stage, Stage::Serving) {
            // The start of an epoch is no transaction, so a later history need not contain it.
            let zxid = host.state().storage().history.floor(self.committed);
            let commit = Commit {
                epoch: self.epoch,
                zxid: zxid.filter(|it| it.counter() > 0).unwrap_or(Zxid::ZERO),
                counts: true,
            };
            self.pass_on(host, Message::Commit(commit));
        }
    }

    /// Passes the leader's history and NEWLEADER to Zab. Returns the last zxid of that history.
    fn adopt(
        &mut self,
        host: &mut impl Host<P>,
        base: Base<P>,
        mut entries: Vec<Entry<P::Txn>>,
    ) -> Result<Zxid, Failure> {
        if self.is_incomplete(&base, &entries) {
            return Err(Failure::Incomplete);
        }
        let from = last_zxid(host);
        let (step, start) = match base {
            // A history that was reported as empty is replaced, whatever it contains.
            Base::Own(Zxid::ZERO) => (snap(Arc::default()), Zxid::ZERO),
            Base::Own(to) => (Difference::Trunc { from, to }, to),
            Base::Snapshot(mut snapshot) => {
                let included = entries.iter().take_while(|it| it.zxid <= self.committed);
                P::roll_forward(Arc::make_mut(&mut snapshot), included);
                let start = snapshot.zxid;
                (snap(snapshot), start)
            }
        };
        entries.retain(|it| it.zxid > start);
        let end = entries.last().map_or(start, |it| it.zxid);
        self.synchronize(host, step);

        if host.state().storage().current_epoch == self.epoch {
            // This server has followed the same leader before, so its history is a prefix of the
            // leader's. Zab ignores a TRUNC, which would remove acknowledged proposals.
            if last_zxid(host) < start && start != start_of(self.epoch) {
                return Err(Failure::DoesNotApply);
            }
            self.stage = Stage::Adopting(end);
            for entry in entries {
                self.log(host, entry).map_err(|_| Failure::DoesNotApply)?;
            }
            return Ok(last_zxid(host));
        }
        if last_zxid(host) != start {
            return Err(Failure::DoesNotApply);
        }
        host.audit(&mut entries);
        let after = start;
        self.synchronize(host, Difference::Diff { after, entries });
        let new_leader = NewLeader {
            epoch: self.epoch,
            last_zxid: end,
            lineage: Lineage::default(),
            counts: true,
        };
        self.pass_on(host, Message::NewLeader(new_leader));
        let has_adopted = host.state().storage().current_epoch == self.epoch;
        has_adopted.then_some(end).ok_or(Failure::DoesNotApply)
    }

    /// Returns whether transactions may be missing from a synchronization. Only the digests reveal
    /// a loss at the end of an epoch.
    fn is_incomplete(&self, base: &Base<P>, entries: &[Entry<P::Txn>]) -> bool {
        let mut last = match base {
            Base::Own(Zxid::ZERO) if entries.first().is_some_and(|it| it.zxid.epoch().0 > 1) => {
                return true;
            }
            Base::Own(to) => *to,
            Base::Snapshot(snapshot) => snapshot.zxid,
        };
        for entry in entries {
            if leaves_gap(last, entry.zxid) {
                return true;
            }
            last = last.max(entry.zxid);
        }
        last < self.committed && self.committed.counter() > 0
    }

    fn synchronize(&self, host: &mut impl Host<P>, step: Difference<P>) {
        let sync = SyncStep {
            epoch: self.epoch,
            step,
            lineage: Lineage::default(),
        };
        self.pass_on(host, Message::Sync(sync));
    }
}

/// Returns whether a transaction must exist between `last` and `next`.
fn leaves_gap(last: Zxid, next: Zxid) -> bool {
    next.counter() > 1 && next.0 - 1 > last.0
}

fn is_observer<P: Payload>(host: &impl Host<P>) -> bool {
    host.voter_config().observers().contains(host.id())
}

fn snap<P: Payload>(snapshot: Arc<Snapshot<P::Snapshot>>) -> Difference<P> {
    let entries = Vec::new();
    Difference::Snap { snapshot, entries }
}

fn last_zxid<P: Payload>(host: &impl Host<P>) -> Zxid {
    host.state().storage().history.last_zxid()
}
