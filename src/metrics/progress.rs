//! What a server sees of the protocol while it takes part in it: elections, synchronizations, and the way of each transaction.
//!
//! Spec: `spec/6-server.md`, "Metrics". What it must never do: change anything, or look into the history for a transaction more than once.
//!
//! How long a transaction takes is counted from the time that its leader has given it, as in ZooKeeper: on the other servers it says as much as
//! their clocks do.

use super::{Sizes, Spread};
use service::leader::NO_CXID;
use service::replica::State;
use service::{PeerMsg, Replica, ZooKeeper};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};
use types::{Epoch, ServerId, Zxid};
use zab::{Difference, ElectionReason, Entry, History, Message, Role, StepOutcome};
use znode::{Txn, TxnBody};

/// What was seen so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// How often this server has looked for a leader, how long until it had one, and until it served again; the last also for the times when it led
    /// then.
    pub looked: u64,
    pub elections: Spread,
    pub unavailable: Spread,
    pub leader_unavailable: Spread,
    /// From the leader that was found until this server was up to date with it.
    pub follower_syncs: Spread,
    pub observer_syncs: Spread,
    /// Since when it serves in its present role.
    pub serving_since: Option<Instant>,
    pub leads: bool,
    /// Times when it gave up leading because a follower had gone over to a later epoch.
    pub disloyal_voters: u64,
    /// Learners that this leader has brought up to date by transactions, and by a snapshot, with how many there were at a time.
    pub diffs: Spread,
    pub snaps: Spread,
    /// Transactions that this server has proposed and committed as a leader.
    pub proposed: u64,
    pub committed: u64,
    pub proposals: Sizes,
    pub expired_sessions: u64,
    /// Those that it was told of as a learner.
    pub proposals_heard: u64,
    pub commits_heard: u64,
    /// From the making of a transaction until it was heard of, on this server's disk, committed (for the leader, and for a learner), applied.
    pub heard: Spread,
    pub durable: Spread,
    pub quorum: Spread,
    pub told: Spread,
    pub applied: Spread,
}

/// A server's part at the end of a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Looking,
    /// There is a leader, and this server does not serve yet.
    Joining,
    Leading,
    Following,
    Observing,
}

impl Part {
    fn serves(self) -> bool {
        matches!(self, Self::Leading | Self::Following | Self::Observing)
    }
}

/// How far transactions have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marks {
    pub last: Zxid,
    pub durable: Zxid,
    pub committed: Zxid,
    applied: Zxid,
}

/// What a turn of a server that serves has come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advance {
    pub leads: bool,
    pub from: Marks,
    pub to: Marks,
}

impl Marks {
    fn of(state: &State) -> Self {
        let zab = state.zab();
        Self {
            last: zab.storage().history.last_zxid(),
            durable: zab.durable().last_zxid,
            committed: zab.committed(),
            applied: state.service().applied(),
        }
    }

    /// Nothing before this one is counted: who has proposed it, and when it was heard of, was not seen.
    fn from(self, begin: Zxid) -> Self {
        Self {
            last: self.last.max(begin),
            durable: self.durable.max(begin),
            committed: self.committed.max(begin),
            applied: self.applied.max(begin),
        }
    }

    /// What comes after this one is still on its way.
    fn least(self) -> Zxid {
        self.durable.min(self.committed).min(self.applied)
    }
}

/// How a learner is brought up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Diff,
    Trunc,
    Snap,
}

/// Watches a server from turn to turn.
#[derive(Debug)]
pub struct Progress {
    seen: Seen,
    part: Part,
    /// Since when it has this part, and since when it does not serve.
    since: Instant,
    missed_since: Instant,
    marks: Option<Marks>,
    /// Where the history ended when it began to serve.
    begin: Zxid,
    /// The transactions that have not come to the end of their way, with the times that they were given. To look for them in the history
    /// at each step would cost more than all the rest.
    on_the_way: VecDeque<(Zxid, i64)>,
    /// The learners that are being brought up to date.
    learners: BTreeMap<ServerId, (Epoch, Way)>,
}

impl Progress {
    /// A server starts: it looks for a leader.
    pub fn new(now: Instant) -> Self {
        Self {
            seen: Seen {
                looked: 1,
                ..Seen::default()
            },
            part: Part::Looking,
            since: now,
            missed_since: now,
            marks: None,
            begin: Zxid::ZERO,
            on_the_way: VecDeque::new(),
            learners: BTreeMap::new(),
        }
    }

    pub fn seen(&self) -> &Seen {
        &self.seen
    }

    /// A turn ends. `time` is the time of day since the Unix epoch. Says how far transactions have come, if the server serves.
    pub fn on_turn(
        &mut self,
        now: Instant,
        time: Duration,
        replica: &Replica,
        state: &State,
    ) -> Option<Advance> {
        self.settle_part(now, replica, state);
        if !self.learners.is_empty() {
            let (learners, leads) = (state.zab().learners(), state.zab().is_leading());
            self.learners
                .retain(|peer, _| leads && !learners.contains(*peer));
        }
        if self.marks.is_none() {
            self.begin = state.zab().storage().history.last_zxid();
        }
        let marks = self
            .part
            .serves()
            .then(|| Marks::of(state).from(self.begin));
        let former = std::mem::replace(&mut self.marks, marks);
        let history = &state.zab().storage().history;
        match (former, marks) {
            (Some(former), Some(marks)) if former != marks => {
                let millis = i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
                self.follow(millis, history, former, marks);
            }
            (None, Some(marks)) => {
                let entries = between(history, marks.least(), marks.last);
                self.on_the_way = entries.map(|entry| (entry.zxid, entry.txn.time)).collect();
            }
            (_, None) => self.on_the_way.clear(),
            (Some(_), Some(_)) => {}
        }
        marks.map(|to| Advance {
            leads: self.part == Part::Leading,
            from: former.unwrap_or(to),
            to,
        })
    }

    fn settle_part(&mut self, now: Instant, replica: &Replica, state: &State) {
        let part = match state.zab().role() {
            Role::Looking(_) => Part::Looking,
            _ if !state.serving() => Part::Joining,
            Role::Leading(_) => Part::Leading,
            Role::Following(_) if self.part.serves() => self.part,
            Role::Following(_) => {
                let observers = replica.zab().voter_config(state.zab()).observers();
                match observers.contains(replica.config().sid) {
                    true => Part::Observing,
                    false => Part::Following,
                }
            }
        };
        let former = std::mem::replace(&mut self.part, part);
        if former == part {
            return;
        }
        let millis = |since: Instant| now.duration_since(since).as_millis() as u64;
        let (lasted, seen) = (millis(self.since), &mut self.seen);
        if former == Part::Looking {
            seen.elections.add(lasted);
        }
        if part == Part::Looking {
            seen.looked += 1;
        }
        if former.serves() {
            self.missed_since = now;
        }
        if part.serves() {
            // What came before the leader was found is the election's.
            let synced = if former == Part::Joining { lasted } else { 0 };
            let missed = millis(self.missed_since);
            seen.unavailable.add(missed);
            match part {
                Part::Leading => seen.leader_unavailable.add(missed),
                Part::Observing => seen.observer_syncs.add(synced),
                Part::Following | Part::Looking | Part::Joining => seen.follower_syncs.add(synced),
            }
        }
        seen.serving_since = part.serves().then_some(now);
        seen.leads = part == Part::Leading;
        self.since = now;
    }

    /// Counts what has come further.
    fn follow(&mut self, now: i64, history: &History<ZooKeeper>, from: Marks, to: Marks) {
        let (part, seen) = (self.part, &mut self.seen);
        for Entry { zxid, txn } in between(history, from.last, to.last) {
            self.on_the_way.push_back((*zxid, txn.time));
            match part {
                Part::Leading => {
                    seen.proposed += 1;
                    seen.proposals.add(txn.body.weight() as u64);
                    let is_end = matches!(txn.body, TxnBody::CloseSession { .. });
                    seen.expired_sessions += u64::from(is_end && txn.cxid == NO_CXID);
                }
                // An observer hears of what is committed alone.
                Part::Observing => {}
                Part::Following | Part::Looking | Part::Joining => {
                    seen.proposals_heard += 1;
                    note_age(&mut seen.heard, now, txn.time);
                }
            }
        }
        let on_the_way = &self.on_the_way;
        let passed = |after: Zxid, through: Zxid| {
            let first = on_the_way.partition_point(|(zxid, _)| *zxid <= after);
            let passed = on_the_way.range(first..);
            let passed = passed.take_while(move |(zxid, _)| *zxid <= through);
            passed.map(|(_, time)| *time)
        };
        if part != Part::Observing {
            for time in passed(from.durable, to.durable) {
                note_age(&mut seen.durable, now, time);
            }
        }
        let (count, ages) = match part {
            Part::Leading => (&mut seen.committed, &mut seen.quorum),
            _ => (&mut seen.commits_heard, &mut seen.told),
        };
        for time in passed(from.committed, to.committed) {
            *count += 1;
            note_age(ages, now, time);
        }
        for time in passed(from.applied, to.applied) {
            note_age(&mut seen.applied, now, time);
        }
        let arrived = |(zxid, _): &(Zxid, i64)| *zxid <= to.least();
        while self.on_the_way.front().is_some_and(arrived) {
            self.on_the_way.pop_front();
        }
    }

    /// This server says something to another one.
    pub fn on_said(&mut self, to: ServerId, message: &PeerMsg) {
        let (epoch, way) = match message {
            PeerMsg::Zab(Message::Sync(zab::SyncStep { epoch, step, .. })) => match step {
                Difference::Diff { .. } => (*epoch, Way::Diff),
                Difference::Trunc { .. } => (*epoch, Way::Trunc),
                Difference::Snap { .. } => (*epoch, Way::Snap),
            },
            // Nothing is missing.
            PeerMsg::Zab(Message::NewLeader(zab::NewLeader { epoch, .. })) => (*epoch, Way::Diff),
            PeerMsg::Zab(_)
            | PeerMsg::Forward(_)
            | PeerMsg::Accepted { .. }
            | PeerMsg::StreamRejected { .. }
            | PeerMsg::DigestMismatch { .. }
            | PeerMsg::Touch { .. }
            | PeerMsg::DeclineLeadership { .. } => return,
        };
        let known = self.learners.get(&to);
        if known.is_some_and(|(known, _)| *known == epoch) {
            return; // Another step, or the same again.
        }
        self.learners.insert(to, (epoch, way));
        let alike = self.learners.values().filter(|(_, other)| *other == way);
        let alike = alike.count() as u64;
        match way {
            Way::Diff => self.seen.diffs.add(alike),
            Way::Snap => self.seen.snaps.add(alike),
            Way::Trunc => {}
        }
    }

    /// The protocol says how it has reacted.
    pub fn on_reaction(&mut self, reaction: StepOutcome) {
        if matches!(
            reaction,
            StepOutcome::StartedElection(ElectionReason::HigherEpoch(_))
        ) {
            self.seen.disloyal_voters += 1;
        }
    }
}

/// The transactions after one up to another.
pub fn between(
    history: &History<ZooKeeper>,
    after: Zxid,
    through: Zxid,
) -> impl Iterator<Item = &Entry<Arc<Txn>>> {
    let entries = (after < through).then(|| history.after(after));
    let entries = entries.into_iter().flatten();
    entries.take_while(move |entry| entry.zxid <= through)
}

/// Counts how many milliseconds ago a transaction was made. What a leader does of its own accord has no time.
fn note_age(of: &mut Spread, now: i64, made: i64) {
    if made > 0 {
        of.add(u64::try_from(now.saturating_sub(made)).unwrap_or(0));
    }
}
