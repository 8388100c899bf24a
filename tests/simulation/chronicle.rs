//! All that any server has committed, in order: what every server and every answer is held against.
//!
//! Spec: `spec/11-simulation.md`, "Judges". What it must never do: take over what contradicts what it has.

use super::client::Awaits;
use super::story;
use jute::{MultiResult, Reply, Request, Response};
use service::replica::State;
use service::{ZooKeeper, reconfig};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::Excluded;
use std::sync::Arc;
use std::time::Duration;
use types::{Epoch, Zxid};
use zab::{Broadcast, Change, Entry, History};
use znode::{CONFIG, ErrorCode, Lifetime, SessionId, Tree, TreeEventKind, Txn, TxnBody};

/// One committed transaction, the tree after it, and when it was committed.
struct Moment {
    entry: Entry<Arc<Txn>>,
    tree: Tree,
    at: Duration,
}

/// The history of the ensemble.
#[derive(Default)]
pub struct Chronicle {
    moments: Vec<Moment>,
    /// Where each transaction is.
    places: BTreeMap<Zxid, usize>,
    /// How much of it each server has committed, in its present life.
    reached: BTreeMap<u8, Zxid>,
    /// What each server had after its last step, committed or not.
    had: BTreeMap<u8, History<ZooKeeper>>,
    leaders: BTreeMap<Epoch, u8>,
    /// Whether other members are proposed, and not in force yet.
    changes_members: bool,
    /// The creations, deletions and new data of each znode, and the changes of its list of children.
    changes: BTreeMap<String, Vec<Zxid>>,
    changes_of_children: BTreeMap<String, Vec<Zxid>>,
    /// How much time has passed since the run began.
    pub now: Duration,
    /// What was found to be wrong with a transaction.
    wrong: Option<String>,
    /// The latest state that any client has seen: what is written from now on comes after it.
    pub seen: Zxid,
}

impl Chronicle {
    /// The end of what is committed.
    pub fn last(&self) -> Zxid {
        self.moments
            .last()
            .map_or(Zxid::ZERO, |moment| moment.entry.zxid)
    }

    /// Whether anything was committed between these two.
    pub fn is_between(&self, after: Zxid, before: Zxid) -> bool {
        let later = self.places.range((Excluded(after), Excluded(before)));
        later.count() > 0
    }

    /// When the last transaction with a time was made, by its leader's clock and in milliseconds, and in which epoch.
    pub fn time(&self) -> Option<(Epoch, i64)> {
        let entries = self.moments.iter().rev().map(|moment| &moment.entry);
        let mut times = entries.map(|entry| (entry.zxid.epoch(), entry.txn.time));
        times.find(|(_, time)| *time > 0)
    }

    /// The last transactions, for who wonders.
    pub fn latest(&self) -> String {
        let latest = self.moments.iter().rev().take(4);
        let latest = latest.map(|moment| {
            let txn = &moment.entry.txn;
            let (zxid, time) = (moment.entry.zxid, txn.time);
            format!(
                "{zxid} at {time} ms of session {}: {}",
                txn.session, txn.body
            )
        });
        latest.collect::<Vec<_>>().join("; ")
    }

    /// The latest epoch that anybody has led.
    pub fn epoch(&self) -> Epoch {
        self.leaders
            .last_key_value()
            .map_or(Epoch(0), |(epoch, _)| *epoch)
    }

    /// The servers that have led.
    pub fn leaders(&self) -> BTreeSet<u8> {
        self.leaders.values().copied().collect()
    }

    /// A server has started.
    pub fn forget(&mut self, sid: u8) {
        self.reached.remove(&sid);
        self.had.remove(&sid);
    }

    /// A server has taken a step: what it has committed is what the others have.
    pub fn observe(&mut self, sid: u8, state: &State) -> Result<(), String> {
        let zab = state.zab();
        // Who has used up the zxids of its epoch goes on serving, and has only proposed the next one.
        if let Some(Broadcast {
            epoch,
            established: true,
            ..
        }) = zab.broadcast()
        {
            let leader = *self.leaders.entry(*epoch).or_insert(sid);
            if leader != sid {
                return Err(format!(
                    "servers {leader} and {sid} have both led epoch {epoch}"
                ));
            }
        }
        let (committed, history) = (zab.committed(), &zab.storage().history);
        let reached = self.reached.get(&sid).copied().unwrap_or(Zxid::ZERO);
        let ends = |history: &History<_>| (history.start(), history.last_zxid());
        let had = self.had.get(&sid);
        if committed == reached && had.is_some_and(|had| ends(had) == ends(history)) {
            return Ok(());
        }
        let had = self.had.insert(sid, history.clone());
        if committed == reached {
            return Ok(());
        }
        let mut after = reached;
        if history.start() > reached {
            // What one step has committed and put into a snapshot is in what the server had before, and nobody else need have committed it.
            if let Some(had) = had.filter(|had| had.covers(self.last())) {
                let entries = had.after(self.last());
                let new = entries.take_while(|entry| entry.zxid <= committed);
                new.for_each(|entry| self.append(entry));
            }
            let snapshot = history.snapshot();
            after = history.start().max(snapshot.zxid);
            self.compare(sid, snapshot.zxid, &snapshot.state)?;
        }
        let first = match after {
            Zxid::ZERO => 0,
            after => {
                1 + self.place(after).ok_or_else(|| {
                    let (last, start) = (self.last(), history.start());
                    format!(
                        "server {sid}, whose history begins after {start}, goes on from {after}; what others have committed ends with {last}"
                    )
                })?
            }
        };
        let entries = history.after(after);
        let entries = entries.take_while(|entry| entry.zxid <= committed);
        for (place, entry) in (first..).zip(entries) {
            match self.moments.get(place) {
                Some(moment) if moment.entry == *entry => {}
                Some(moment) => {
                    let (other, own) = (&moment.entry, entry);
                    return Err(format!(
                        "server {sid} commits {own:?} where others have {other:?}"
                    ));
                }
                None => self.append(entry),
            }
        }
        self.reached.insert(sid, committed);
        let service = state.service();
        self.compare(sid, service.applied(), service.tree())?;
        self.wrong.take().map_or(Ok(()), Err)
    }

    /// Whether the members that were agreed on last decide alone.
    pub fn is_in_force(&self) -> bool {
        !self.changes_members
    }

    fn place(&self, zxid: Zxid) -> Option<usize> {
        self.places.get(&zxid).copied()
    }

    fn append(&mut self, entry: &Entry<Arc<Txn>>) {
        let mut tree = self.tree(self.last()).cloned().unwrap_or_default();
        if let Err(wrong) = self.check_unused(&entry.txn, &tree) {
            self.wrong.get_or_insert(wrong);
        }
        for event in tree.apply(entry.zxid, &entry.txn).events {
            let changes = match event.kind {
                TreeEventKind::ChildrenChanged => &mut self.changes_of_children,
                _ => &mut self.changes,
            };
            changes.entry(event.path).or_default().push(entry.zxid);
        }
        match reconfig::change(&entry.txn.body) {
            Some(Change::Propose(_)) => self.changes_members = true,
            Some(Change::Activate) => self.changes_members = false,
            None => {}
        }
        self.places.insert(entry.zxid, self.moments.len());
        let (entry, at) = (entry.clone(), self.now);
        self.moments.push(Moment { entry, tree, at });
    }

    /// What the leader deletes by itself nobody has used for as long as it may go unused.
    fn check_unused(&self, txn: &Txn, tree: &Tree) -> Result<(), String> {
        let TxnBody::Delete { path } = &txn.body else {
            return Ok(());
        };
        let Some(node) = tree.node(path).filter(|_| txn.session == SessionId(0)) else {
            return Ok(()); // A client has asked for it.
        };
        let set = self.place(node.mzxid).map(|place| self.moments[place].at);
        let idle = self.now - set.unwrap_or_default();
        let is_unused = match node.lifetime() {
            // Servers count whole milliseconds.
            Lifetime::Ttl(ttl) => idle.as_millis() + 1 >= ttl.ms() as u128,
            Lifetime::Container => node.cversion > 0,
            Lifetime::Persistent | Lifetime::Ephemeral => false,
        };
        story::tell(&format!("nobody uses {path} any more"));
        match is_unused {
            true => Ok(()),
            false => Err(format!(
                "the leader deletes {path} ({:?}), which was set {idle:?} ago",
                node.lifetime()
            )),
        }
    }

    /// The tree after a transaction.
    pub fn tree(&self, zxid: Zxid) -> Option<&Tree> {
        Some(&self.moments[self.place(zxid)?].tree)
    }

    fn compare(&self, sid: u8, zxid: Zxid, tree: &Tree) -> Result<(), String> {
        match self.tree(zxid) {
            Some(expected) if expected.digest() != tree.digest() => Err(format!(
                "server {sid} has another tree at {zxid} than the others"
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Whether what a watch waits for has happened after one moment and up to another one.
    pub fn has_changed(&self, path: &str, awaits: Awaits, after: Zxid, until: Zxid) -> bool {
        let changes = match awaits {
            Awaits::Change | Awaits::Creation => &self.changes,
            Awaits::Children => &self.changes_of_children,
        };
        let changes = changes.get(path).map_or(&[][..], Vec::as_slice);
        let next = changes.partition_point(|zxid| *zxid <= after);
        changes.get(next).is_some_and(|zxid| *zxid <= until)
    }

    /// Whether a session was closed, or has never been opened.
    pub fn is_over(&self, session: SessionId) -> bool {
        let mut own = self
            .moments
            .iter()
            .filter(|moment| moment.entry.txn.session == session);
        let ends = |moment: &Moment| matches!(moment.entry.txn.body, TxnBody::CloseSession { .. });
        let begins =
            |moment: &Moment| matches!(moment.entry.txn.body, TxnBody::CreateSession { .. });
        let mut all = own.clone();
        all.any(ends) || !own.any(begins)
    }

    /// The zxids of the requests of a session, by its numbers.
    pub fn requests(&self, session: SessionId) -> impl Iterator<Item = (i32, Zxid)> {
        let own = self.moments.iter().map(|moment| &moment.entry);
        own.filter(move |entry| entry.txn.session == session && entry.txn.cxid > 0)
            .map(|entry| (entry.txn.cxid, entry.zxid))
    }

    /// Whether an answer is right. `floor` is what had been seen when the request was sent.
    pub fn judge(
        &mut self,
        session: SessionId,
        request: &Request,
        floor: Zxid,
        reply: &Reply,
    ) -> Result<(), String> {
        let zxid = reply.zxid;
        self.seen = self.seen.max(zxid);
        let wrong = |why: &str| Err(format!("{request:?} is answered {reply:?}: {why}"));
        let Some(place) = self.place(zxid) else {
            return wrong("nobody has committed that");
        };
        let Moment { entry, tree, .. } = &self.moments[place];
        if !is_write(request) {
            return match read(tree, request) {
                Some(expected) if expected != reply.result => {
                    wrong(&format!("the state there has {expected:?}"))
                }
                Some(_) | None => Ok(()),
            };
        }
        if (entry.txn.session, entry.txn.cxid) != (session, reply.xid) {
            return wrong(&format!("that transaction is {entry:?}"));
        }
        if zxid <= floor {
            return wrong(&format!(
                "it was sent after somebody had seen the state at {floor}"
            ));
        }
        let failed = match &entry.txn.body {
            TxnBody::Error(error) => error.is_some(),
            TxnBody::FailedMulti(_) => true,
            _ => false,
        };
        let told = match &reply.result {
            Err(_) => true,
            Ok(Response::Multi(results)) => results
                .iter()
                .any(|result| matches!(result, MultiResult::Error(Some(_)))),
            Ok(_) => false,
        };
        if let (Request::Reconfig(_), Ok(_)) = (request, &reply.result) {
            let (path, watch) = (CONFIG.to_owned(), false);
            let list = read(tree, &Request::GetData { path, watch });
            if list.as_ref() != Some(&reply.result) {
                return wrong(&format!("the members are {list:?}"));
            }
        }
        match failed == told {
            true => Ok(()),
            false => wrong(&format!("what was committed is {entry:?}")),
        }
    }
}

/// Whether a request has a transaction of its own.
pub fn is_write(request: &Request) -> bool {
    matches!(
        request,
        Request::Create { .. }
            | Request::Delete { .. }
            | Request::SetData { .. }
            | Request::Multi(_)
            | Request::Sync { .. }
            | Request::CloseSession
            | Request::Reconfig(_)
            | Request::MoveLeader { .. }
    )
}

/// What a read shows of a tree; `None` of what is no read of the tree.
fn read(tree: &Tree, request: &Request) -> Option<Result<Response, ErrorCode>> {
    let found = match request {
        Request::GetData { path, .. } => tree
            .node(path)
            .map(|node| Response::Data(node.data.into(), node.stat())),
        Request::Exists { path, .. } => tree.stat(path).map(Response::Stat),
        Request::GetChildren { path, .. } => tree.children(path).map(Response::Children),
        _ => return None,
    };
    Some(found.ok_or(ErrorCode::NoNode))
}
