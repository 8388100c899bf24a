//! Chooses the actions that correspond to a step of a server or of its disk.
//!
//! The choice needs no trust. If it is wrong, a guard or a claim fails.
//!
//! Spec: `spec/verification/proof.md`.

use super::claims::{self, Sink, Votes, epoch, server};
use super::execution::{Action, Execution, Fact};
use super::origin::{self, Segment};
use super::quorums::{self, Deciders};
use super::tree::Tree;
use super::{Verdict, ensure};
use crate::proof::interpreter::Value;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{ServerId, Zxid};
use keepright_zab::{
    Difference, DurableMark, Entry, History, Message, Payload, Stage, State, Storage, Zab,
};

/// The handling of one input, during which the disk does not change. It may include the proposals
/// and the snapshots with which the service reacts.
pub struct Step<'a, P: Payload> {
    /// The actor. The check reads only its configured membership.
    pub zab: &'a Zab<P>,
    /// The server that takes the step.
    pub id: ServerId,
    /// The durable state, including all saves that the input reports as durable.
    pub disk: &'a Storage<P>,
    /// The state before the step, or `None` if the server starts.
    pub before: Option<&'a State<P>>,
    /// The input with its sender, if it is a message from a peer.
    pub received: Option<(ServerId, &'a Message<P>)>,
    /// The state after the step.
    pub after: &'a State<P>,
    /// The saves that the step requests, in order.
    pub saves: &'a [&'a Storage<P>],
    /// The messages that the step sends, with their recipients.
    pub sent: &'a [(ServerId, &'a Message<P>)],
}

impl<'a, P: Payload> Step<'a, P> {
    /// Checks that the step is a possibly empty sequence of actions whose guards hold.
    ///
    /// # Errors
    /// Describes the first guard or claim that is false.
    pub fn check(&self) -> Verdict {
        let id = self.id;
        let after = self.after;
        let mut old = self.old();
        let tree = tree([&old.history; 3], Some(self.configured()));
        let delivered = self.before.map_or(Zxid::ZERO, State::committed);
        let run = &mut Execution::new(id, self.disk, delivered, tree);
        self.assume_inputs(&mut |fact, arguments| run.assume(fact, arguments));

        if self.before.is_none() {
            quorums::check_index(id, self.configured(), None, &after.storage.history)?;
        }
        self.commit(run);
        self.deliver(run, old);
        for new in self.saves {
            run.tree.advance(&new.history);
            self.save(run, old, new)?;
            quorums::check_index(id, self.configured(), Some(&old.history), &new.history)?;
            self.deliver(run, new);
            old = new;
        }
        ensure(id, outline(old) == outline(&after.storage), || {
            format!(
                "has {} in memory, but its last save has {}",
                describe(&after.storage),
                describe(old)
            )
        })?;
        ensure(id, after.durable == DurableMark::from(self.disk), || {
            format!(
                "is wrong about what is durable: its disk has {}",
                describe(self.disk)
            )
        })?;
        let me = server(id);
        let committed = after.committed.0;
        if run.value(Fact::Delivered, &[me]) != committed {
            run.execute(Action::Deliver, &[me, committed])?;
        }
        let [c, a, h] = position(old);
        run.require(
            &|| "its commit point".to_owned(),
            Fact::Prefix,
            &[committed, h],
        )?;
        if after.serving() && !self.before.is_some_and(State::serving) {
            run.execute(Action::Serve, &[me, c, a, h])?;
        }
        let votes = self.votes(&old.history, false);
        require(run, &|| "its state".to_owned(), &|claim| {
            claims::of_state(id, after, self.disk, &votes, claim);
        })?;
        self.check_buffers()?;
        ensure(id, !has_outdated_promise(after), || {
            "promises an epoch below its accepted epoch".to_owned()
        })?;
        for (to, message) in self.sent {
            self.send(run, *to, message)?;
        }
        self.check_disk_rules()
    }

    /// Returns whether the step sends nothing and changes nothing that the check reads.
    pub(super) fn is_stutter(&self) -> bool {
        let view = |it: &'a State<P>| {
            let progress = (it.durable, it.pending_saves(), it.committed);
            (
                progress,
                outline(&it.storage),
                &it.role,
                &it.search,
                it.receive_window.has_gap(),
            )
        };
        let is_quiet = self.received.is_none() && self.saves.is_empty() && self.sent.is_empty();
        is_quiet && self.before.map(view) == Some(view(self.after))
    }

    /// Returns the storage in memory before the step.
    pub(super) fn old(&self) -> &'a Storage<P> {
        self.before.map_or(self.disk, State::storage)
    }

    /// Returns the initial membership, which the specification calls `configured`. A server uses
    /// that of its file until its data has one.
    pub(super) fn configured(&self) -> &'a Membership {
        let stored = self.after.storage.lineage.initial_membership();
        stored.unwrap_or(&self.zab.config.membership)
    }

    pub(super) fn stage(&self) -> Option<&'a Stage<P>> {
        Some(&self.before?.leading()?.stage)
    }

    fn votes(&self, history: &'a History<P>, is_assumed: bool) -> Votes<'a, P> {
        Votes {
            history,
            configured: self.configured(),
            is_assumed,
        }
    }

    fn assume_inputs(&self, claim: Sink<'_>) {
        let votes = self.votes(&self.old().history, true);
        match self.before {
            Some(before) => claims::of_state(self.id, before, self.disk, &votes, claim),
            None => claims::of_storage(self.disk, claim),
        }
        if let Some((from, message)) = self.received {
            claims::of_message((from, self.id), message, &votes, claim);
        }
    }

    /// Leader: commits up to its new commit point with all servers that have acknowledged it.
    fn commit(&self, run: &mut Execution<'a, P>) {
        let Some(Stage::Broadcast(broadcast)) = self.stage() else {
            return;
        };
        let e = epoch(broadcast.epoch);
        let z = self.after.committed.0;
        if run.holds(Fact::Committed, &[e, z]) {
            return;
        }
        run.attempt(Action::Acknowledge, &[server(self.id)]);
        let acks = run
            .tuples(Fact::Acked)
            .filter(|it| it[1] == e && it[2] >= z);
        run.tree.quorum = acks.map(|it| ServerId(it[0])).collect();
        run.attempt(Action::Commit, &[e, z, self.old().history.last_zxid().0, 0]);
    }

    /// Delivers up to the new commit point as soon as the facts and `storage` allow it.
    fn deliver(&self, run: &mut Execution<'a, P>, storage: &Storage<P>) {
        let me = server(self.id);
        let x = self.after.committed.0;
        if run.value(Fact::Delivered, &[me]) == x {
            return;
        }
        let [c, a, h] = position(storage);
        let commits = run.tuples(Fact::Committed).filter(|it| it[0] == c);
        if let Some(z) = commits.map(|it| it[1]).max() {
            run.attempt(Action::Learn, &[c, a, h, z, x]);
        }
        if run.holds(Fact::Chosen, &[x]) {
            run.attempt(Action::Deliver, &[me, x]);
        }
    }

    /// Executes the actions that justify the save of `new`.
    fn save(&self, run: &mut Execution<'a, P>, old: &Storage<P>, new: &'a Storage<P>) -> Verdict {
        let me = server(self.id);
        let [c, _, h] = position(old);
        let [next, a, z] = position(new);
        let e = self.before.and_then(State::epoch).map_or(c, epoch);
        if z > h && run.holds(Fact::Leads, &[me, c, h]) {
            let mut last = h;
            for entry in new.history.after(Zxid(h)) {
                run.execute(
                    Action::Propose,
                    &[me, c, last, entry.zxid.0, self.after.committed.0],
                )?;
                last = entry.zxid.0;
            }
        } else {
            self.check_transactions(run, &old.history, &new.history)?;
        }
        self.check_snapshot(&old.history, &new.history)?;
        if run.holds(Fact::Candidate, &[me, e]) && (h != z || c != next) {
            self.begin(run, e, z)?;
        }
        let truncation = self.received.and_then(|(_, message)| truncation(message));
        match truncation {
            _ if h == z => {}
            Some((x, y)) => run.execute(Action::Truncate, &[c, a, h, e, z, x, y])?,
            None if h < z => run.execute(Action::Append, &[c, a, h, e, z])?,
            None => run.execute(Action::Replace, &[c, a, h, e, z])?,
        }
        if c != next {
            run.execute(Action::Adopt, &[a, z, next])?;
        }
        require(run, &|| "a save".to_owned(), &|claim| {
            claims::of_save(old, new, claim)
        })
    }

    /// Begins the epoch `e` with the history `h`, and with all servers whose reports are not newer.
    fn begin(&self, run: &mut Execution<'a, P>, e: Value, h: Value) -> Verdict {
        let me = server(self.id);
        run.attempt(Action::Report, &[me, me]);
        let reports = || {
            run.tuples(Fact::Reported)
                .filter(|it| (it[1], it[2]) == (e, me))
        };
        let c = reports()
            .filter(|it| it[4] == h)
            .map(|it| it[3])
            .max()
            .unwrap_or(0);
        let covered = reports().filter(|it| (it[3], it[4]) <= (c, h));
        run.tree.quorum = covered.map(|it| ServerId(it[0])).collect();
        run.execute(Action::Begin, &[me, e, 0, c, h])
    }

    /// Executes the action that justifies a message, and requires its claims.
    fn send(&self, run: &mut Execution<'a, P>, to: ServerId, message: &Message<P>) -> Verdict {
        let id = self.id;
        let e = message.epoch().map_or(0, epoch);
        match (message, truncation(message), self.after.broadcast()) {
            (Message::AckEpoch(_), ..) => run.attempt(Action::Report, &[server(id), server(to)]),
            (Message::Ack(_), ..) => run.attempt(Action::Acknowledge, &[server(id)]),
            (_, Some((x, y)), Some(broadcast)) => {
                let last = self.after.storage.history.last_zxid();
                let h = if broadcast.initial.0 <= x {
                    broadcast.initial
                } else {
                    last
                };
                run.attempt(Action::SendTrunc, &[e, h.0, x, y])
            }
            _ => false,
        };
        let subject = || format!("its message {message} to server {to}");
        let is_own = |it: Segment<'_, P>| run.tree.histories.iter().any(|own| it.is_part_of(own));
        ensure(id, Segment::of_message(message).is_none_or(is_own), || {
            format!("sends data that differs from its history in {}", subject())
        })?;
        let votes = self.votes(&self.disk.history, false);
        require(run, &subject, &|claim| {
            match message {
                // The claim must not lapse merely because the disk has a later snapshot.
                Message::Ack(ack) if ack.zxid < self.disk.history.snapshot().zxid => {
                    claim(Fact::Acked, &[server(id), e, ack.zxid.0]);
                }
                _ => claims::of_message((id, to), message, &votes, claim),
            }
        })
    }

    /// Returns the data in the input and in the reports that a leader has collected.
    fn segments(&self) -> impl Iterator<Item = Segment<'a, P>> {
        let reports = match self.stage() {
            Some(Stage::NewEpoch { reports, .. }) => Some(reports.values()),
            _ => None,
        };
        let reported = reports
            .into_iter()
            .flatten()
            .filter_map(|it| it.newer.as_deref());
        let received = self
            .received
            .and_then(|(_, message)| Segment::of_message(message));
        received
            .into_iter()
            .chain(reported.filter_map(Segment::of_difference))
    }

    /// Checks that each added transaction was received.
    fn check_transactions(
        &self,
        run: &mut Execution<'a, P>,
        old: &History<P>,
        new: &History<P>,
    ) -> Verdict {
        // The messages that arrived early and start before `end`, with the latest start first.
        let early = |end: Zxid| {
            let kept = self.before.and_then(|before| before.receive_window.early());
            let all = kept
                .into_iter()
                .flat_map(move |it| it.proposals.range(..end).rev());
            all.map(|(_, message)| message)
        };
        let is_given = |previous, entry: &Entry<P::Txn>| {
            let kept = early(entry.zxid).filter_map(Segment::of_message);
            self.segments()
                .chain(kept)
                .any(|it| it.has(previous, entry))
        };
        // An early message keeps its claims, and the save may end anywhere within a batch.
        let last = new.last_zxid();
        let received = self.received.map(|(_, message)| message);
        for message in early(last).chain(received) {
            let batch = message.proposal().map_or(&[][..], |it| &it.batch);
            if batch.binary_search_by_key(&last, |it| it.zxid).is_ok() {
                claims::of_batch(message, last, &mut |fact, values| run.assume(fact, values));
            }
        }
        check_origin(self.id, old, new, &is_given)
    }

    /// Checks that a new snapshot was received, or that the service took it from the old history.
    /// A snapshot has only one membership, so it must not end during a reconfiguration.
    fn check_snapshot(&self, old: &History<P>, new: &History<P>) -> Verdict {
        let snapshot = new.snapshot();
        let received = self.segments().filter_map(|segment| segment.snapshot);
        let mut received = received.filter(|it| it.zxid == snapshot.zxid).peekable();
        let is_valid = origin::is_same(old.snapshot(), snapshot)
            || if received.peek().is_some() {
                received.any(|it| origin::is_same(it, snapshot))
            } else {
                let deciders = Deciders::at(old, self.configured(), snapshot.zxid);
                old.contains(snapshot.zxid) && deciders.proposed.is_none()
            };
        ensure(self.id, is_valid, || {
            format!(
                "saves a snapshot at {} that it has neither received nor taken",
                snapshot.zxid
            )
        })
    }

    /// Checks that the server keeps for later use only data that it has received.
    fn check_buffers(&self) -> Verdict {
        let message = self.received.map(|(_, message)| message);
        let mut is_received = true;
        if let Some(early) = self.after.receive_window.early() {
            let old = self.before.and_then(|it| it.receive_window.early());
            is_received &= early.proposals.iter().all(|(after, kept)| {
                let earlier = old.as_ref().and_then(|old| old.proposals.get(after));
                [earlier, message].contains(&Some(kept))
            });
        }
        if let Some(Stage::NewEpoch { reports, .. }) = self.after.leading().map(|it| &it.stage) {
            is_received &= reports.iter().all(|(peer, report)| {
                let is_same = |newer: &_| *newer == report.newer;
                matches!(message, Some(Message::AckEpoch(ack)) if is_same(&ack.newer))
                    || matches!(self.stage(), Some(Stage::NewEpoch { reports, .. })
                        if reports.get(peer).is_some_and(|old| is_same(&old.newer)))
            });
        }
        ensure(self.id, is_received, || {
            "keeps transactions that it has not received".to_owned()
        })
    }
}

/// Checks that a disk may change from `old` to `result` while it writes `save`, the oldest pending
/// save of the server `id`. `result` differs from `save` if a crash interrupts the write. `state`
/// is the state of the server, or `None` if it crashes.
///
/// # Errors
/// Describes the first guard that is false.
pub fn check_write<P: Payload>(
    id: ServerId,
    state: Option<&State<P>>,
    old: &Storage<P>,
    save: &Storage<P>,
    result: &Storage<P>,
) -> Verdict {
    execute_write(id, state, old, save, result)?;
    if std::ptr::eq(result, save) {
        return Ok(());
    }
    let is_written =
        |it: &&Storage<P>| origin::is_same(it.history.snapshot(), result.history.snapshot());
    ensure(id, [old, save].iter().any(is_written), || {
        "has a torn snapshot on its disk".to_owned()
    })?;
    let is_saved = |previous, entry: &_| origin::has(&save.history, previous, entry);
    check_origin(id, &old.history, &result.history, &is_saved)
}

/// Returns whether a real server may recover `found` after a crash during the write of `save`.
///
/// Unlike [`check_write`], this allows an earlier snapshot together with the log that follows it,
/// because a real server writes its snapshots in the background. It also allows any snapshot up to
/// `newest_snapshot`, the newest one that the server has saved before. A real server keeps that
/// file if it adopts a history with an older snapshot.
pub(super) fn may_recover<P: Payload>(
    id: ServerId,
    old: &Storage<P>,
    save: &Storage<P>,
    found: &Storage<P>,
    newest_snapshot: Zxid,
) -> bool {
    let is_source = |it: &&Storage<P>| {
        found.history.snapshot().zxid <= it.history.snapshot().zxid.max(newest_snapshot)
            && origin::is_prefix(&found.history, &it.history)
    };
    found.accepted_epoch <= save.accepted_epoch
        && execute_write(id, None, old, save, found).is_ok()
        && [old, save].iter().any(is_source)
}

/// Executes the actions that change a disk from `old` to `result` during the write of `save`.
fn execute_write<P: Payload>(
    id: ServerId,
    state: Option<&State<P>>,
    old: &Storage<P>,
    save: &Storage<P>,
    result: &Storage<P>,
) -> Verdict {
    let tree = tree([&save.history, &old.history, &old.history], None);
    let run = &mut Execution::new(id, old, Zxid::ZERO, tree);
    claims::of_save(old, save, &mut |fact, arguments| {
        run.assume(fact, arguments)
    });
    let me = server(id);
    let [c, a, h] = position(old);
    let [current, accepted, x] = position(result);
    if accepted != a {
        let leader = state.and_then(State::following).map_or(me, server);
        run.execute(Action::Promise, &[me, leader, accepted])?;
    }
    if x != h {
        run.execute(Action::WriteLog, &[me, save.history.last_zxid().0, x])?;
    }
    if current != c {
        run.execute(Action::WriteEpoch, &[me, current])?;
    }
    Ok(())
}

/// Checks a message that is in the network before any server has taken a step.
///
/// # Errors
/// Describes a claim of the message, because no fact is established yet.
pub fn check_initial_message<P: Payload>(
    zab: &Zab<P>,
    (from, to): (ServerId, ServerId),
    message: &Message<P>,
) -> Verdict {
    let disk = Storage::default();
    let configured = &zab.config.membership;
    let run = Execution::new(from, &disk, Zxid::ZERO, tree([&disk.history; 3], None));
    let votes = Votes {
        history: &disk.history,
        configured,
        is_assumed: false,
    };
    require(
        &run,
        &|| format!("the initial message {message}"),
        &|claim| {
            claims::of_message((from, to), message, &votes, claim);
        },
    )
}

/// Requires all claims that `list` passes to its argument.
fn require<P: Payload>(
    run: &Execution<'_, P>,
    subject: &dyn Fn() -> String,
    list: &dyn Fn(Sink<'_>),
) -> Verdict {
    let mut verdict = Ok(());
    list(&mut |fact, arguments| {
        if verdict.is_ok() {
            verdict = run.require(subject, fact, arguments);
        }
    });
    verdict
}

fn check_origin<P: Payload>(
    id: ServerId,
    old: &History<P>,
    new: &History<P>,
    is_given: &dyn Fn(Zxid, &Entry<P::Txn>) -> bool,
) -> Verdict {
    origin::unexplained(old, new, is_given).map_or(Ok(()), |zxid| {
        ensure(id, false, || {
            format!("logs {zxid} with another content or predecessor than it received")
        })
    })
}

fn tree<'a, P: Payload>(
    histories: [&'a History<P>; 3],
    configured: Option<&'a Membership>,
) -> Tree<'a, P> {
    Tree {
        histories,
        configured,
        quorum: ServerSet::EMPTY,
    }
}

fn has_outdated_promise<P: Payload>(state: &State<P>) -> bool {
    let accepted = Some(state.storage.accepted_epoch);
    state
        .follower()
        .is_some_and(|it| it.promised && it.epoch < accepted)
}

/// Returns the zxids after which and from which a message truncates, if it is a TRUNC.
fn truncation<P: Payload>(message: &Message<P>) -> Option<(Value, Value)> {
    match message {
        Message::Sync(keepright_zab::SyncStep {
            step: Difference::Trunc { from, to },
            ..
        }) => Some((to.0, from.0)),
        _ => None,
    }
}

/// Returns the current epoch, the accepted epoch and the last zxid.
fn position<P: Payload>(storage: &Storage<P>) -> [Value; 3] {
    let last = storage.history.last_zxid();
    [
        epoch(storage.current_epoch),
        epoch(storage.accepted_epoch),
        last.0,
    ]
}

/// Returns the values in which two storages of one server differ if they differ at all.
fn outline<P: Payload>(storage: &Storage<P>) -> ([Value; 3], Zxid, usize) {
    let history = &storage.history;
    (
        position(storage),
        history.snapshot().zxid,
        history.entries().len(),
    )
}

pub(super) fn describe<P: Payload>(storage: &Storage<P>) -> String {
    let [current, accepted, last] = position(storage);
    format!(
        "the epochs {current}/{accepted} and a history up to {}",
        Zxid(last)
    )
}
