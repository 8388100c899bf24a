//! Phase 3, broadcast: proposals, acknowledgements by a majority, commits in order.
//!
//! Spec: `spec/4-broadcast.md`. What it must never do: acknowledge what is not durable, commit what a
//! quorum has not acknowledged, or leave a gap.

use super::{Broadcast, Change, Entry, Ignored, Leader, Message, Out, StepOutcome};
use super::{ElectionReason, Payload, Role, Snapshot, Stage, State, Timer, Zab, at, send};
use std::borrow::Cow;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};

/// How many transactions a leader repeats to a learner in one tick.
const REPEAT: usize = 64;

impl<P: Payload> State<P> {
    /// The zxid that the next [`Msg::Propose`](super::Msg::Propose) will get, or `None` while this
    /// server cannot propose: it does not lead, is not established, or is on its way to a new epoch
    /// because the counter of the last one is full.
    pub fn next_zxid(&self) -> Option<Zxid> {
        let Broadcast { epoch, .. } = *self.broadcast().filter(|epoch| epoch.established)?;
        let last = self.storage.history.last_zxid();
        let counter = if last.epoch() == epoch {
            last.counter()
        } else {
            0
        };
        Some(Zxid::new(epoch, counter.checked_add(1)?))
    }
}

impl<P: Payload> Zab<P> {
    /// Leader: a transaction of a client. With the last counter of the epoch used, the leader goes
    /// on to the next epoch with those who follow it; nobody has to be elected.
    ///
    /// Departs from ZooKeeper: D14 in `spec/deviations.toml`.
    pub(super) fn on_propose(
        &self,
        s: &mut Cow<State<P>>,
        txn: P::Txn,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if s.next_zxid().is_none() {
            return StepOutcome::Ignored(Ignored::CannotPropose); // The service keeps it until it can be.
        }
        let is_changing = self.voter_config(s).next.is_some();
        match P::change(&txn) {
            None => {}
            Some(Change::Propose(_)) if !is_changing => {}
            // One change after the other, and when it is complete, the leader itself finds out.
            Some(Change::Propose(_) | Change::Activate) => {
                return StepOutcome::Ignored(Ignored::MembershipChanging);
            }
        }
        self.propose(s.to_mut(), txn, o);
        self.variant_proposed(s, o);
        StepOutcome::Handled
    }

    /// Leader: the next transaction of the epoch.
    pub(super) fn propose(&self, s: &mut State<P>, txn: P::Txn, o: &mut Out<P>) {
        let Some(zxid) = s.next_zxid() else { return };
        let after = s.storage.history.last_zxid();
        let entry = Entry { zxid, txn };
        s.storage.history.append(zxid, entry.txn.clone());
        self.save(s, o);
        // An observer until now lacks what is not committed: it is repeated to it.
        let observers = self.voter_config(s).observers();
        for peer in self.synchronized(s).difference(&observers).iter() {
            send(
                peer,
                Message::Propose(crate::Proposal {
                    epoch: zxid.epoch(),
                    after,
                    entry: entry.clone(),
                }),
                o,
            );
        }
        if zxid.counter() >= self.config.max_counter {
            o.set_timer(Timer::Establish, at(self.config.establish_timeout));
            self.propose_epoch(s, s.storage.accepted_epoch, o);
        }
    }

    /// Follower: the next transaction of the epoch.
    #[allow(clippy::too_many_arguments)] // One for each field of the message.
    pub(super) fn on_proposal(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        epoch: Epoch,
        after: Zxid,
        entry: Entry<P::Txn>,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if self.variant_takes_proposal(s, peer, epoch, &entry, o) {
            return StepOutcome::Handled;
        }
        if !self.is_synchronized(s, peer, epoch) {
            return StepOutcome::Ignored(Ignored::StaleEpoch); // Or too early: the leader will repeat it.
        }
        if entry.zxid.epoch() != epoch {
            return StepOutcome::Ignored(Ignored::Malformed);
        }
        self.restart_peer_timer(peer, o);
        let last = s.storage.history.last_zxid();
        if entry.zxid <= last {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        if !self.variant_follows(after == last) {
            return StepOutcome::Ignored(Ignored::Gap);
        }
        let s = s.to_mut();
        let zxid = self.variant_zxid(entry.zxid, last);
        s.storage.history.append(zxid, entry.txn);
        self.save(s, o);
        self.variant_took_proposal(me, s, o);
        StepOutcome::Handled
    }

    /// Learner: says that everything up to here is durable, if it is, in this epoch.
    pub(super) fn acknowledge(&self, s: &State<P>, leader: ServerId, epoch: Epoch, o: &mut Out<P>) {
        let durable = s.durable;
        let zxid = (durable.current_epoch == epoch).then_some(durable.last_zxid);
        // Otherwise it is said as soon as it is durable.
        if let Some(zxid) = self.variant_acknowledged(zxid, s) {
            send(leader, Message::Ack(crate::Ack { epoch, zxid }), o);
        }
    }

    /// Leader: a learner has made everything up to `zxid` durable in this epoch.
    ///
    /// Departs from ZooKeeper: D01, D16 in `spec/deviations.toml`.
    pub(super) fn on_ack(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        epoch: Epoch,
        zxid: Zxid,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let (Some(leader), Some(ours)) = (s.leading(), s.broadcast()) else {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        };
        if self.variant_other_term(ours.epoch != epoch, epoch, ours.epoch) {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        // What lies before the start of this history is in its snapshot, so it is known as well.
        let history = &s.storage.history;
        if !self.variant_known(history.covers(zxid), history, zxid) {
            return StepOutcome::Ignored(Ignored::Malformed);
        }
        self.restart_peer_timer(peer, o);
        let known = ours.acked.get(&peer).copied();
        if known.is_some_and(|known| known >= zxid) && leader.active.contains(peer) {
            // A heartbeat, an old one, or that of a server whose disk was replaced: it lacks what comes next.
            self.send_entries(s, peer, epoch, zxid, 1, o);
            return StepOutcome::Handled;
        }
        let s = s.to_mut();
        if let Some(leader) = s.leading_mut() {
            leader.active.insert(peer);
        }
        if let Some(ours) = s.broadcast_mut() {
            ours.acked
                .insert(peer, known.map_or(zxid, |known| known.max(zxid)));
        }
        if known.is_none() {
            self.bring_up_to_date(s, peer, zxid, o);
        }
        if zxid >= s.committed {
            self.on_newcomer_synchronized(s, peer, o);
        }
        self.advance_commit(me, s, o)
    }

    /// Leader: a learner has taken over the epoch, with everything up to `zxid`. From now on it gets every new proposal;
    /// these are the ones before, and what is committed.
    fn bring_up_to_date(&self, s: &State<P>, peer: ServerId, zxid: Zxid, o: &mut Out<P>) {
        let Some(&Broadcast {
            epoch,
            initial,
            established,
            ..
        }) = s.broadcast()
        else {
            return;
        };
        if self.variant_repeats(true) {
            self.send_entries(s, peer, epoch, zxid, usize::MAX, o);
        }
        if established {
            let zxid = self.variant_told(s.committed, initial);
            self.send_commit(s, peer, epoch, zxid, o);
        }
    }

    fn send_commit(&self, s: &State<P>, peer: ServerId, epoch: Epoch, zxid: Zxid, o: &mut Out<P>) {
        let commit = Message::Commit(crate::Commit {
            epoch,
            zxid,
            counts: self.counts(s, peer),
        });
        send(peer, commit, o);
    }

    /// Leader: what a quorum of the voters has made durable is committed. The first time, that is
    /// the initial history, and the leader is established.
    pub(super) fn advance_commit(
        &self,
        me: ServerId,
        s: &mut State<P>,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let Some(ours) = s.broadcast() else {
            return StepOutcome::Handled;
        };
        let (epoch, established) = (ours.epoch, ours.established);
        let own = (s.durable.current_epoch == epoch).then_some((me, s.durable.last_zxid));
        let votes = || {
            let acked = ours.acked.iter().map(|(peer, zxid)| (*peer, *zxid));
            acked.chain(own).filter(|(sid, _)| self.counts(s, *sid))
        };
        let voter_config = self.commit_electorate(s);
        let has_quorum = |zxid: &Zxid| {
            let holders = votes().filter(|(_, acked)| acked >= zxid);
            self.is_quorum(voter_config, &holders.map(|(peer, _)| peer).collect())
        };
        let committed = votes().map(|(_, zxid)| zxid).filter(has_quorum).max();
        let Some(committed) = self.variant_committed(committed, s, ours) else {
            return StepOutcome::Handled;
        };
        if established && committed <= s.committed {
            return StepOutcome::Handled;
        }
        self.assert_held(s, committed);
        let before = s.committed;
        s.committed = before.max(committed);
        if let Some(ours) = s.broadcast_mut() {
            ours.established = true;
        }
        if let Some(leader) = s.leading_mut() {
            leader.serving = true;
        }
        if !established {
            o.cancel_timer(Timer::Establish);
        }
        self.admit(me, s, o);
        let observers = self.voter_config(s).observers();
        for peer in self.synchronized(s).iter() {
            if established && observers.contains(peer) {
                self.send_entries(s, peer, epoch, before, usize::MAX, o);
            } else {
                self.send_commit(s, peer, epoch, s.committed, o);
            }
        }
        let reaction = self.complete_change(me, s, o);
        self.prove_leadership(s, o);
        reaction
    }

    /// Leader: a membership that is proposed and committed is activated; and a leader that has no vote by the
    /// one that decides, and is known to a quorum of it, gives up.
    fn complete_change(&self, me: ServerId, s: &mut State<P>, o: &mut Out<P>) -> StepOutcome {
        let voter_config = s.storage.history.voter_config(&self.config.membership);
        let committed = s.committed;
        if let Some((zxid, _)) = voter_config.next {
            if zxid <= committed
                && let Some(txn) = P::activation()
            {
                self.propose(s, txn, o);
            }
            return StepOutcome::Handled;
        }
        let mut changes = s.storage.history.changes().iter();
        let is_known = changes.all(|(zxid, _)| *zxid <= committed);
        match is_known && !voter_config.now.voters.contains(me) {
            true => self.go_looking(me, s, ElectionReason::Removed, o),
            false => StepOutcome::Handled,
        }
    }

    /// Learner: everything up to here is committed, and the leader is established.
    ///
    /// Departs from ZooKeeper: D02, D16 in `spec/deviations.toml`.
    #[allow(clippy::too_many_arguments)] // One for each field of the message.
    pub(super) fn on_commit(
        &self,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        epoch: Epoch,
        zxid: Zxid,
        counts: bool,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if !self.is_synchronized(s, peer, epoch) {
            return StepOutcome::Ignored(Ignored::StaleEpoch); // Or too early: the leader will repeat it.
        }
        self.restart_peer_timer(peer, o);
        if counts {
            self.on_told_to_count(s, peer, epoch, o);
        }
        // What is not here yet will be committed by a repetition.
        let committed = zxid.min(s.storage.history.last_zxid());
        let committed = self.variant_delivered(committed, zxid, s);
        if committed <= s.committed && s.serving() {
            return StepOutcome::Handled; // A heartbeat.
        }
        let s = s.to_mut();
        s.committed = s.committed.max(committed);
        let was_serving = s.serving();
        self.begin_serving(s, o);
        self.variant_up_to_date(s, was_serving, o);
        StepOutcome::Handled
    }

    /// Observer: the next committed transaction.
    ///
    /// Departs from ZooKeeper: D10 in `spec/deviations.toml`.
    #[allow(clippy::too_many_arguments)] // One for each field of the message.
    pub(super) fn on_inform(
        &self,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        epoch: Epoch,
        after: Zxid,
        entry: Entry<P::Txn>,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if !self.is_synchronized(s, peer, epoch) {
            return StepOutcome::Ignored(Ignored::StaleEpoch); // Or too early: the leader will repeat it.
        }
        if entry.zxid.epoch() != epoch {
            return StepOutcome::Ignored(Ignored::Malformed);
        }
        self.restart_peer_timer(peer, o);
        let last = s.storage.history.last_zxid();
        if entry.zxid <= last {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        if after != last {
            return StepOutcome::Ignored(Ignored::Gap);
        }
        let s = s.to_mut();
        s.committed = entry.zxid;
        s.storage.history.append(entry.zxid, entry.txn);
        self.begin_serving(s, o);
        self.save(s, o);
        StepOutcome::Handled
    }

    /// Whether this server follows `peer` in `epoch`, and holds the initial history of that epoch.
    pub(super) fn is_synchronized(&self, s: &State<P>, peer: ServerId, epoch: Epoch) -> bool {
        self.follows_in(s, peer, epoch) && s.storage.current_epoch == epoch
    }

    fn begin_serving(&self, s: &mut State<P>, o: &mut Out<P>) {
        if let Some(follower) = s.follower_mut() {
            if !follower.serving {
                o.cancel_timer(Timer::Establish);
            }
            follower.serving = true;
        }
    }

    /// Leader: something of its own has become durable.
    pub(super) fn on_leader_saved(
        &self,
        me: ServerId,
        s: &mut State<P>,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if s.broadcast().is_some() {
            return self.advance_commit(me, s, o);
        }
        self.repeat_epoch(me, s, o);
        self.conclude_discovery(me, s, o)
    }

    /// Leader: proposes its epoch to those who have not promised it yet.
    fn repeat_epoch(&self, me: ServerId, s: &State<P>, o: &mut Out<P>) {
        if let Some(leader) = s.leading()
            && let Stage::NewEpoch { reports, .. } = &leader.stage
        {
            let active = leader.active.iter();
            let waiting = active.filter(|peer| !reports.contains_key(peer));
            self.announce_epoch(me, s, waiting.collect(), o);
        }
    }

    /// Leader: on a tick, sends to each learner what by its last status it may lack.
    pub(super) fn repeat_to_learners(&self, me: ServerId, s: &State<P>, o: &mut Out<P>) {
        let (Some(leader), Some(ours)) = (s.leading(), s.broadcast()) else {
            return self.repeat_epoch(me, s, o);
        };
        for peer in leader.active.iter() {
            match ours.acked.get(&peer) {
                None => self.announce_epoch(me, s, ServerSet::of(peer), o),
                Some(zxid) => {
                    self.send_entries(s, peer, ours.epoch, *zxid, REPEAT, o);
                    if ours.established {
                        self.send_commit(s, peer, ours.epoch, s.committed, o);
                    }
                }
            }
        }
    }

    /// The learners that are synchronized in the epoch of this leader.
    fn synchronized(&self, s: &State<P>) -> ServerSet {
        s.broadcast()
            .map_or(ServerSet::EMPTY, Broadcast::synchronized)
    }

    /// Leader: sends up to `limit` transactions after `from`: proposals to a follower, what is
    /// committed to an observer.
    fn send_entries(
        &self,
        s: &State<P>,
        peer: ServerId,
        epoch: Epoch,
        from: Zxid,
        limit: usize,
        o: &mut Out<P>,
    ) {
        if from < s.storage.history.start() {
            // The next ones are not kept any more: the learner would not see that some are missing.
            return self.send_snapshot(s, peer, epoch, o);
        }
        for message in self.entries(s, peer, epoch, from).take(limit) {
            send(peer, message, o);
        }
    }

    /// Leader: the transactions after `from` as they are sent: proposals to a follower, what is committed to an
    /// observer. Whoever runs the actor may send again what it has sent, as a network would.
    pub fn entries<'a>(
        &self,
        s: &'a State<P>,
        peer: ServerId,
        epoch: Epoch,
        from: Zxid,
    ) -> impl Iterator<Item = Message<P>> + use<'a, P> {
        let observer = self.voter_config(s).observers().contains(peer);
        let mut after = from;
        let entries = s.storage.history.after(from);
        let sent = entries.take_while(move |entry| !observer || entry.zxid <= s.committed);
        sent.map(move |entry| {
            let before = std::mem::replace(&mut after, entry.zxid);
            let (after, entry) = (before, entry.clone());
            match observer {
                true => Message::Inform(crate::Inform {
                    epoch,
                    after,
                    entry,
                }),
                false => Message::Propose(crate::Proposal {
                    epoch,
                    after,
                    entry,
                }),
            }
        })
    }

    /// Leader: brings a learner of this epoch to the snapshot. What comes after it follows when the
    /// learner has acknowledged that.
    fn send_snapshot(&self, s: &State<P>, peer: ServerId, epoch: Epoch, o: &mut Out<P>) {
        let step = s.storage.history.up_to_snapshot();
        let lineage = s.storage.lineage.clone();
        let sync = Message::Sync(crate::SyncStep {
            epoch,
            step,
            lineage,
        });
        send(peer, sync, o);
    }

    /// The service has a snapshot at a committed transaction: older ones need not be kept, except
    /// those that an active learner has not acknowledged yet.
    pub(super) fn on_snapshot(
        &self,
        s: &mut State<P>,
        snapshot: Snapshot<P::Snapshot>,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let keep_after = match &s.role {
            Role::Leading(Leader {
                active,
                stage: Stage::Broadcast(ours),
                ..
            }) => active
                .iter()
                .filter_map(|peer| ours.acked.get(&peer))
                .min()
                .copied(),
            Role::Leading(_) | Role::Following(_) | Role::Looking(_) => None,
        };
        let keep_after = keep_after.unwrap_or(snapshot.zxid);
        let history = &mut s.storage.history;
        // A snapshot tells of one membership: while one is being replaced there is none.
        let at_snapshot = history.voter_config_at(&self.config.membership, snapshot.zxid);
        let newer = snapshot.zxid > history.snapshot().zxid
            && snapshot.zxid <= s.committed
            && at_snapshot.next.is_none();
        if !newer || !history.contains(snapshot.zxid) {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        history.compact(snapshot, self.config.retain, keep_after);
        self.save(s, o);
        StepOutcome::Handled
    }
}
