//! Shares the last part of the limit on data, so that one client cannot stop the others.
//!
//! The *reserve* is the last eighth of the limit. The leader records who has added the data in it.
//! A write belongs to two chains of consumers, each of which is a part of the one before it:
//!
//! * the subtrees that contain the znode, and then the children of its parent;
//! * the client's address, and then its session.
//!
//! A subtree that was created within the reserve is no consumer. It belongs to the children of its
//! nearest older ancestor.
//!
//! Each consumer gets a [share](share_of) of what remains for the one before it. A client therefore
//! gains nothing if it opens a new session, or if it writes to another place.
//!
//! Spec: `spec/service/admission.md`.

use crate::capacity::share_of;
use keepright_types::Zxid;
use keepright_types::persistent::OrdMap;
use keepright_wire::znode::{SessionId, Tree, Txn, TxnBody, path};
use std::net::IpAddr;

/// The limit divided by the reserve.
const LIMIT_PER_RESERVE: u64 = 8;
/// The limit divided by the amount that a leader can still share if the data is at the limit or
/// above it, for example because a volume has become smaller.
const LIMIT_PER_EXCESS: u64 = 64;
/// The maximum of that amount, in bytes.
const MAX_EXCESS_BYTES: u64 = 1 << 20;
/// The depth down to which subtrees are consumers.
const MAX_DEPTH: usize = 4;

/// Returns the logical size at which the reserve begins.
pub(super) fn start(limit: u64) -> u64 {
    limit - limit / LIMIT_PER_RESERVE
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Consumer {
    Subtree(String),
    Children(String),
    Address(IpAddr),
    Session(SessionId),
}

/// The use of the reserve under one leader. It exists only while the data reaches the reserve.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Reserve {
    /// The last transaction before this record began.
    since: Zxid,
    /// The limit from which `end` was computed.
    limit: u64,
    /// The logical size at which the reserve ends.
    end: u64,
    /// The bytes that each consumer has added and not removed.
    used: OrdMap<Consumer, u64>,
    /// The addresses of the sessions that have added data.
    addresses: OrdMap<SessionId, IpAddr>,
}

/// A transaction that makes the logical size of `tree` grow to `size`.
pub(super) struct Growth<'a> {
    pub(super) tree: &'a Tree,
    pub(super) body: &'a TxnBody,
    pub(super) size: u64,
}

impl Reserve {
    /// Begins an empty record after the last transaction of `tree`.
    pub(super) fn after(tree: &Tree) -> Self {
        Self {
            since: tree.last_zxid(),
            ..Self::default()
        }
    }

    /// Returns whether the part of `growth` in the reserve is within the share of each consumer.
    pub(super) fn admits(
        &mut self,
        limit: u64,
        (session, address): (SessionId, IpAddr),
        growth: &Growth,
    ) -> bool {
        let before = growth.tree.logical_size().max(start(limit));
        self.follow(limit, growth.tree);
        let is_within_shares = |chain: Vec<Consumer>| {
            let used = chain.iter().map(|it| self.used.get(it).copied());
            let free = self.end.saturating_sub(before);
            growth.size - before <= used.fold(free, |free, own| share_of(free, own.unwrap_or(0)))
        };
        let fits = is_within_shares(of_client(session, address))
            && (changes(growth.tree, growth.body).iter()).all(|(path, bytes)| {
                *bytes <= 0 || is_within_shares(self.of_place(growth.tree, path))
            });
        if fits {
            self.addresses.insert(session, address);
        }
        fits
    }

    /// Records a proposal that has changed the tree `before` into `after`. Returns whether the data
    /// still reaches the reserve.
    pub(super) fn on_proposed(
        &mut self,
        limit: u64,
        before: &Tree,
        after: &Tree,
        txn: &Txn,
    ) -> bool {
        self.follow(limit, before);
        let start = start(limit);
        let in_reserve = |tree: &Tree| tree.logical_size().saturating_sub(start) as i64;
        let total = in_reserve(after) - in_reserve(before);
        let mut changes = changes(before, &txn.body);
        // The estimates omit indexes and ACLs. The first change gets the difference.
        let estimate: i64 = changes.iter().map(|(_, bytes)| bytes).sum();
        if let Some((_, first)) = changes.first_mut() {
            *first += total - estimate;
        }
        for (path, bytes) in changes {
            self.add(self.of_place(before, path), bytes);
        }
        if let Some(&address) = self.addresses.get(&txn.session) {
            self.add(of_client(txn.session, address), total);
        }
        if matches!(txn.body, TxnBody::CloseSession { .. }) {
            self.addresses.remove(&txn.session);
            self.used.remove(&Consumer::Session(txn.session));
        }
        in_reserve(after) > 0
    }

    /// Moves the end of the reserve if the limit has changed.
    fn follow(&mut self, limit: u64, tree: &Tree) {
        if std::mem::replace(&mut self.limit, limit) != limit {
            let excess = MAX_EXCESS_BYTES.min(limit / LIMIT_PER_EXCESS);
            self.end = limit.max(tree.logical_size() + excess);
        }
    }

    /// Returns the consumers of a znode. There are at least two, like those of a client, so a client
    /// that has used up one place has not used up its address.
    fn of_place(&self, tree: &Tree, znode: &str) -> Vec<Consumer> {
        let mut ancestors = std::iter::successors(path::parent(znode), |it| path::parent(it));
        let is_older = |path: &&str| tree.node(path).is_some_and(|it| it.czxid <= self.since);
        let parent = ancestors.find(is_older).unwrap_or("/");
        let ends = parent.match_indices('/').skip(1).map(|(at, _)| at);
        let subtrees = ends.chain([parent.len()]).take(MAX_DEPTH);
        let subtrees = subtrees.map(|end| Consumer::Subtree(parent[..end].to_owned()));
        Vec::from_iter(subtrees.chain([Consumer::Children(parent.to_owned())]))
    }

    fn add(&mut self, chain: Vec<Consumer>, bytes: i64) {
        for consumer in chain {
            let own = self.used.remove(&consumer).unwrap_or(0);
            if let own @ 1.. = own.saturating_add_signed(bytes) {
                self.used.insert(consumer, own);
            }
        }
    }
}

fn of_client(session: SessionId, address: IpAddr) -> Vec<Consumer> {
    vec![Consumer::Address(address), Consumer::Session(session)]
}

/// Returns the znodes that a transaction changes in `tree`, each with an estimate of its growth in
/// bytes.
fn changes<'a>(tree: &Tree, body: &'a TxnBody) -> Vec<(&'a str, i64)> {
    let old = |path: &str| tree.node(path).map_or(0, |it| it.data.len() as i64);
    let deleted = |path: &'a String| (path.as_str(), -(path.len() as i64 + old(path)));
    match body {
        TxnBody::Create { path, data, .. } => vec![(path, (path.len() + data.len()) as i64)],
        TxnBody::SetData { path, data, .. } => vec![(path, data.len() as i64 - old(path))],
        TxnBody::SetAcl { path, acl, .. } => vec![(path, acl.len() as i64)],
        TxnBody::Delete { path } => vec![deleted(path)],
        TxnBody::CloseSession { ephemerals } => ephemerals.iter().map(deleted).collect(),
        TxnBody::Multi(bodies) => bodies.iter().flat_map(|it| changes(tree, it)).collect(),
        TxnBody::Check { .. }
        | TxnBody::CreateSession { .. }
        | TxnBody::Reconfigure { .. }
        | TxnBody::Activate
        | TxnBody::Error(_)
        | TxnBody::FailedMulti(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_follows_the_limit_in_both_directions() {
        let tree = Tree::default();
        let full = tree.logical_size();
        let growth = Growth {
            tree: &tree,
            body: &TxnBody::Multi(Vec::new()),
            size: full + full / 32,
        };
        let client = (SessionId(1), IpAddr::from([127, 0, 0, 1]));
        let mut reserve = Reserve::after(&tree);
        let limits = [full, full + full / 8, full];
        let admitted = limits.map(|limit| reserve.admits(limit, client, &growth));
        assert_eq!(admitted, [false, true, false], "{limits:?}");
    }
}
