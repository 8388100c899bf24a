//! The oracle: the sequence of all transactions that any server has committed.
//!
//! Every server state and every response is checked against it. A transaction that contradicts it
//! fails the run.
//!
//! Spec: `spec/promises.md`.

use crate::promises::specification::{Specification, is_rejected};
use crate::promises::{Promise, Violation};
use keepright_data::jute::{MultiResult, Reply, Request, Response};
use keepright_data::members::Members;
use keepright_data::znode::{CONFIG, ErrorCode, Lifetime, SessionId, Tree, Txn, TxnBody};
use keepright_server_models::reference::Caller;
use keepright_service::replica::State;
use keepright_service::{TreePayload, reconfig};
use keepright_types::quorum::Membership;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, Zxid};
use keepright_zab::{Broadcast, Change, Entry, History, Payload};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::Excluded;
use std::sync::Arc;
use std::time::Duration;

/// A committed transaction, with the resulting tree and the simulated time of the commit.
struct Commit {
    entry: Entry<Arc<Txn>>,
    tree: Tree,
    at: Duration,
}

/// The committed history of the ensemble.
#[derive(Default)]
pub struct Oracle {
    commits: Vec<Commit>,
    /// The index of each transaction in `commits`.
    indices: BTreeMap<Zxid, usize>,
    /// The last zxid that each server has committed since it started.
    server_commits: VecMap<u64, Zxid>,
    /// Each server's history after its last step, including uncommitted transactions.
    histories: VecMap<u64, History<TreePayload>>,
    leaders: BTreeMap<Epoch, u64>,
    /// The xid of the last committed request of each session.
    last_xids: VecMap<SessionId, i32>,
    /// Whether a new membership has been proposed but not yet activated.
    changes_members: bool,
    /// The number of committed activations of a membership, which may equal the previous one.
    pub activations: usize,
    /// The last two memberships that were committed, latest first. `None` stands for the initial
    /// one.
    pub memberships: [Option<Members>; 2],
    /// The time at which the leader has last rejected a write because the ensemble was full.
    pub last_rejection: Duration,
    /// Whether the history has ended because a backup was restored. Nothing is checked afterwards.
    pub has_ended: bool,
    /// The sessions whose clients have sent closeSession.
    closing: BTreeSet<SessionId>,
    /// The number of watch events that have reached their clients.
    pub events: u64,
    /// The simulated time since the run began.
    pub now: Duration,
    /// The largest error in the rate of a server's clock, in parts per million.
    pub max_drift_ppm: u32,
    /// The first violation that was found while appending a transaction.
    wrong: Option<String>,
    /// The latest zxid that any client has seen. A write that is sent later must get a higher zxid.
    pub seen: Zxid,
    /// The number of writes whose responses have reached their clients.
    pub acknowledged: u64,
    /// The time of the last of those responses.
    pub last_acknowledged: Duration,
    /// The time at which each session has expired.
    expired: VecMap<SessionId, Duration>,
    /// The ensemble of the first server that has served.
    ensemble: Option<keepright_zab::EnsembleId>,
    specification: Option<Specification>,
}

impl Oracle {
    /// Creates an oracle that also executes each request on the sequential specification. The
    /// history must start empty, and all writes must come from a
    /// [`Client`](crate::promises::client::Client).
    pub fn with_specification() -> Self {
        Self {
            specification: Some(Specification::default()),
            ..Self::default()
        }
    }

    /// Lets the leader reject writes that need space.
    pub fn allow_rejections(&mut self) {
        if let Some(specification) = &mut self.specification {
            specification.is_limited = true;
        }
    }

    /// Records a request that a client sends.
    pub(crate) fn on_request(&mut self, caller: Caller, xid: i32, request: &Request) {
        if *request == Request::CloseSession {
            self.closing.insert(caller.session);
        }
        if let Some(specification) = self
            .specification
            .as_mut()
            .filter(|_| request.class().is_write())
        {
            specification.on_write(caller, xid, request);
        }
    }

    pub(crate) fn specification(&self) -> Option<&Specification> {
        self.specification.as_ref()
    }

    /// Returns whether the client of a session has sent closeSession.
    pub(super) fn is_closing(&self, session: SessionId) -> bool {
        self.closing.contains(&session)
    }

    /// Returns the time at which a session has expired, if it has.
    pub(crate) fn expiry_of(&self, session: SessionId) -> Option<Duration> {
        self.expired.get(&session).copied()
    }

    /// Returns the number of sessions that have expired.
    pub fn expiries(&self) -> usize {
        self.expired.len()
    }

    /// Returns the memberships of which a commit may need a quorum: the one or two committed ones,
    /// and those that any of `histories` has logged since.
    pub fn deciding_memberships<'a>(
        &self,
        initial: &Members,
        histories: impl IntoIterator<Item = &'a History<TreePayload>>,
    ) -> Vec<Membership> {
        let committed = self
            .memberships
            .iter()
            .take(1 + usize::from(self.changes_members));
        let committed = committed.map(|members| members.as_ref().unwrap_or(initial).membership());
        let mut all: Vec<Membership> = committed.cloned().collect();
        for (zxid, change) in histories.into_iter().flat_map(History::changes) {
            if let Change::Propose(membership) = change
                && *zxid > self.last()
                && !all.contains(membership)
            {
                all.push(membership.clone());
            }
        }
        all
    }

    /// Returns the last committed zxid.
    pub fn last(&self) -> Zxid {
        self.commits
            .last()
            .map_or(Zxid::ZERO, |commit| commit.entry.zxid)
    }

    /// Returns whether a transaction was committed strictly between two zxids.
    pub fn is_between(&self, after: Zxid, before: Zxid) -> bool {
        let schedule = self.indices.range((Excluded(after), Excluded(before)));
        schedule.count() > 0
    }

    /// Returns the latest established epoch.
    pub fn epoch(&self) -> Epoch {
        self.leaders
            .last_key_value()
            .map_or(Epoch(0), |(epoch, _)| *epoch)
    }

    /// Returns the leader of the latest established epoch.
    pub fn leader(&self) -> Option<u64> {
        self.leaders.values().next_back().copied()
    }

    /// Returns the size of the transactions that were committed after `zxid`.
    pub fn bytes_after(&self, zxid: Zxid) -> usize {
        let entries = self.commits.iter().rev().map(|commit| &commit.entry);
        let later = entries.take_while(|entry| entry.zxid > zxid);
        later.map(|entry| TreePayload::weight(&entry.txn)).sum()
    }

    /// Resets the record of a server that restarts.
    pub fn on_restart(&mut self, sid: u64) {
        self.server_commits.remove(&sid);
        self.histories.remove(&sid);
    }

    /// Checks a server after a step against the committed history, and appends its new commits.
    ///
    /// # Errors
    ///
    /// Fails if the server contradicts that history, or belongs to a second ensemble.
    pub fn observe(&mut self, sid: u64, state: &State) -> Result<(), Violation> {
        if self.has_ended {
            return Ok(());
        }

        let leadership = self.check_ensemble(sid, state);
        let commits = self.check_commits(sid, state);
        commits.map_err(|what| Promise::Consistency.violation(what))?;
        leadership.map_err(|what| Promise::OneEnsemble.violation(what))
    }

    fn check_leader(&mut self, sid: u64, epoch: Epoch) -> Result<(), String> {
        match *self.leaders.entry(epoch).or_insert(sid) {
            leader if leader == sid => Ok(()),
            leader => Err(format!(
                "servers {leader} and {sid} have both led epoch {epoch}"
            )),
        }
    }

    fn check_ensemble(&mut self, sid: u64, state: &State) -> Result<(), String> {
        let zab = state.zab();
        // Count only established epochs. A leader that has exhausted its zxid counter keeps serving
        // while its next epoch is merely proposed.
        if let Some(Broadcast {
            epoch,
            established: true,
            ..
        }) = zab.broadcast()
        {
            self.check_leader(sid, *epoch)?;
        }
        if zab.is_leading()
            && zab.committed() > Zxid::ZERO
            && let Some(own) = zab.storage().ensemble()
            && let first = *self.ensemble.get_or_insert(own)
            && first != own
        {
            return Err(format!(
                "server {sid} serves a second ensemble, {own}, beside {first}"
            ));
        }
        Ok(())
    }

    fn check_commits(&mut self, sid: u64, state: &State) -> Result<(), String> {
        let zab = state.zab();
        let committed = zab.committed();
        let history = &zab.storage().history;
        let last_committed = self.server_commits.get(&sid).copied().unwrap_or(Zxid::ZERO);
        let ends = |history: &History<_>| (history.start(), history.last_zxid());
        let previous = self.histories.get(&sid);
        if committed == last_committed
            && previous.is_some_and(|previous| ends(previous) == ends(history))
        {
            return Ok(());
        }
        let previous = self.histories.insert(sid, history.clone());
        if committed == last_committed {
            return Ok(());
        }
        let mut after = last_committed;
        if history.start() > last_committed {
            // One step can commit transactions and compact them into a snapshot. They may then
            // exist only in this server's previous history.
            if let Some(previous) = previous.filter(|previous| previous.covers(self.last())) {
                let entries = previous.after(self.last());
                let new = entries.take_while(|entry| entry.zxid <= committed);
                new.for_each(|entry| self.append(entry));
            }
            let snapshot = history.snapshot();
            after = history.start().max(snapshot.zxid);
            self.compare(sid, self.last_transaction(after), &snapshot.state)?;
        }
        let first = match self.last_transaction(after) {
            Zxid::ZERO => 0,
            after => {
                1 + self.index(after).ok_or_else(|| {
                    let last = self.last();
                    let start = history.start();
                    format!(
                        "server {sid}, whose history starts after {start}, continues from {after}, but the committed history ends at {last}"
                    )
                })?
            }
        };
        let entries = history.after(after);
        let entries = entries.take_while(|entry| entry.zxid <= committed);
        for (index, entry) in (first..).zip(entries) {
            match self.commits.get(index) {
                Some(commit) if commit.entry == *entry => {}
                Some(commit) => {
                    let [own, other] = [entry, &commit.entry].map(|it| {
                        format!(
                            "{} ({}, session {}, cxid {})",
                            it.zxid, it.txn.body, it.txn.session, it.txn.cxid
                        )
                    });
                    return Err(format!(
                        "server {sid} commits {own} where others have {other}"
                    ));
                }
                None => self.append(entry),
            }
        }
        self.server_commits.insert(sid, committed);
        let service = state.service();
        self.compare(sid, service.applied(), service.tree())?;
        self.wrong.take().map_or(Ok(()), Err)
    }

    /// Returns whether the latest membership is active, so that no joint configuration remains.
    pub fn is_membership_active(&self) -> bool {
        !self.changes_members
    }

    /// Returns `zxid`, or the transaction before it if it is the start of an epoch. ZooKeeper can
    /// give a snapshot such a zxid.
    fn last_transaction(&self, zxid: Zxid) -> Zxid {
        if zxid.counter() > 0 {
            return zxid;
        }
        let earlier = self.indices.range(..zxid).next_back();
        earlier.map_or(Zxid::ZERO, |it| *it.0)
    }

    fn index(&self, zxid: Zxid) -> Option<usize> {
        self.indices.get(&zxid).copied()
    }

    fn append(&mut self, entry: &Entry<Arc<Txn>>) {
        let mut tree = self.tree(self.last()).cloned().unwrap_or_default();
        let verdict = self.check_order(&entry.txn);
        if let Err(wrong) = verdict.and(self.check_unused(&entry.txn, &tree)) {
            self.wrong.get_or_insert(wrong);
        }
        tree.apply(entry.zxid, &entry.txn);
        if let Some(specification) = &mut self.specification
            && let Err(wrong) = specification.on_commit(entry.zxid, &entry.txn, &tree, self.now)
        {
            self.wrong.get_or_insert(wrong);
        }
        if matches!(entry.txn.body, TxnBody::CloseSession { .. }) && entry.txn.cxid <= 0 {
            self.expired.insert(entry.txn.session, self.now);
        }
        match reconfig::change(&entry.txn.body) {
            Some(Change::Propose(_)) => {
                self.changes_members = true;
                self.memberships = [reconfig::agreed(&tree), self.memberships[0].take()];
            }
            Some(Change::Activate) => {
                self.changes_members = false;
                self.activations += 1;
            }
            None => {}
        }
        if is_rejected(&entry.txn) {
            self.last_rejection = self.now;
        }
        self.indices.insert(entry.zxid, self.commits.len());
        let entry = entry.clone();
        let at = self.now;
        self.commits.push(Commit { entry, tree, at });
    }

    /// Checks that the requests of a session are committed at most once and in order.
    fn check_order(&mut self, txn: &Txn) -> Result<(), String> {
        let session = txn.session;
        let xid = txn.cxid;
        match (xid > 0).then(|| self.last_xids.insert(session, xid)) {
            Some(Some(last)) if last >= xid => Err(format!(
                "request {xid} of session {session} is committed after its request {last}"
            )),
            _ => Ok(()),
        }
    }

    /// Checks that the leader deletes only expired TTL znodes and containers that have had
    /// children.
    fn check_unused(&self, txn: &Txn, tree: &Tree) -> Result<(), String> {
        let TxnBody::Delete { path } = &txn.body else {
            return Ok(());
        };
        let Some(node) = tree.node(path).filter(|_| txn.session == SessionId(0)) else {
            return Ok(()); // A client requested the deletion.
        };
        let set = self.index(node.mzxid).map(|index| self.commits[index].at);
        let idle = self.now - set.unwrap_or_default();
        let idle = idle + idle * self.max_drift_ppm / 1_000_000;
        let is_unused = match node.lifetime() {
            // Servers count whole milliseconds.
            Lifetime::Ttl(ttl) => idle.as_millis() + 1 >= ttl.ms() as u128,
            Lifetime::Container => node.cversion > 0,
            Lifetime::Persistent | Lifetime::Ephemeral => false,
        };
        if is_unused {
            return Ok(());
        }
        Err(format!(
            "the leader deletes {path} ({:?}), which was set {idle:?} ago",
            node.lifetime()
        ))
    }

    /// Returns the tree after a committed transaction.
    pub fn tree(&self, zxid: Zxid) -> Option<&Tree> {
        Some(&self.commits[self.index(zxid)?].tree)
    }

    fn compare(&self, sid: u64, zxid: Zxid, tree: &Tree) -> Result<(), String> {
        match self.tree(zxid) {
            Some(expected) if expected.digest() != tree.digest() => Err(format!(
                "the tree of server {sid} at {zxid} differs from the committed tree"
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns whether a session was closed or never created.
    pub fn is_over(&self, session: SessionId) -> bool {
        let mut own = self
            .commits
            .iter()
            .filter(|commit| commit.entry.txn.session == session);
        let ends = |commit: &Commit| matches!(commit.entry.txn.body, TxnBody::CloseSession { .. });
        let begins =
            |commit: &Commit| matches!(commit.entry.txn.body, TxnBody::CreateSession { .. });
        // Another server rejects a local session, even if a delayed upgrade commits afterward.
        let mut while_local = own.clone().take_while(|commit| !begins(commit));
        let rejected = TxnBody::Error(ErrorCode::SessionExpired);
        own.clone().any(ends)
            || !own.any(begins)
            || while_local.any(|commit| commit.entry.txn.body == rejected)
    }

    /// Returns the xid and zxid of each committed request of a session.
    pub fn requests(&self, session: SessionId) -> impl Iterator<Item = (i32, Zxid)> {
        let own = self.commits.iter().map(|commit| &commit.entry);
        own.filter(move |entry| entry.txn.session == session && entry.txn.cxid > 0)
            .map(|entry| (entry.txn.cxid, entry.zxid))
    }

    /// Checks a reply against the committed history. `floor` is the latest zxid that any client had
    /// seen when the request was sent.
    pub(crate) fn check_reply(
        &mut self,
        session: SessionId,
        request: &Request,
        floor: Zxid,
        reply: &Reply,
    ) -> Result<(), String> {
        let zxid = reply.zxid;
        self.seen = self.seen.max(zxid);
        let wrong = |why: &str| Err(format!("{request:?} got the wrong reply {reply:?}: {why}"));
        let Some(index) = self.index(zxid) else {
            return wrong("its zxid is not committed");
        };
        let Commit { entry, tree, .. } = &self.commits[index];
        if matches!(request, Request::Sync { .. }) && zxid < floor {
            return wrong(&format!("it was sent after a client had seen zxid {floor}"));
        }
        if !request.class().is_write() {
            return Ok(()); // The result of a read can depend on the watches of its client.
        }
        if (entry.txn.session, entry.txn.cxid) != (session, reply.xid) {
            if *request == Request::CloseSession
                && reply.result.is_ok()
                && !tree.sessions().contains_key(&session)
            {
                return Ok(()); // A local session ends without a transaction.
            }
            return wrong(&format!("that transaction is {entry:?}"));
        }
        if zxid <= floor {
            return wrong(&format!("it was sent after a client had seen zxid {floor}"));
        }
        let failed = match &entry.txn.body {
            TxnBody::Error(_) => true,
            TxnBody::Noop => false,
            TxnBody::FailedMulti(_) => true,
            _ => false,
        };
        let reported_failure = match &reply.result {
            Err(_) => true,
            Ok(Response::Multi(results)) => results
                .iter()
                .any(|result| matches!(result, MultiResult::Error(Some(_)))),
            Ok(_) => false,
        };
        if let (Request::Reconfig(_), Ok(_)) = (request, &reply.result) {
            let node = tree.node(CONFIG);
            let list = node.map(|it| Ok(Response::Data(it.data.into(), it.stat())));
            if list.as_ref() != Some(&reply.result) {
                return wrong(&format!("the members are {list:?}"));
            }
        }
        if let Some(specification) = &mut self.specification
            && let Some(correct) = specification.results.remove(&zxid)
            && correct != reply.result
        {
            return wrong(&format!("the specification gives {correct:?}"));
        }
        self.acknowledged += 1;
        self.last_acknowledged = self.now;
        if failed != reported_failure {
            return wrong(&format!("the committed transaction is {entry:?}"));
        }
        Ok(())
    }
}
