//! Tests of the comparison with the tree of a ZooKeeper leader.

use crate::digest::Comparison::{self, Agrees, Differs, DigestDiffers, Pending};
use crate::migration::audit::{Audit, Difference, compare, latest_tree};
use crate::{Service, ZooKeeper};
use keepright_types::{Epoch, Zxid};
use keepright_wire::znode::{CONFIG, Lifetime, SessionId, Tree, Txn, TxnBody, acl};
use keepright_zab::{Entry, History, Snapshot};
use std::sync::Arc;

/// A ZooKeeper leader and its keepright follower.
struct Pair {
    leader: Snapshot<Tree>,
    history: History<ZooKeeper>,
    service: Service,
    audit: Audit,
}

impl Pair {
    fn new() -> Self {
        Self {
            leader: Snapshot {
                zxid: Zxid::new(Epoch(1), 0),
                state: Tree::default(),
            },
            history: History::default(),
            service: Service::new(Tree::default(), Zxid::ZERO),
            audit: Audit::default(),
        }
    }

    /// Proposes a create, with the digest that `digest` computes from the leader's tree.
    fn write(&mut self, path: &str, digest: fn(&Tree) -> Option<u64>) -> Zxid {
        self.leader.zxid.0 += 1;
        let zxid = self.leader.zxid;
        let mut txn = self.change_leader(create(path));
        txn.digest = digest(&self.leader.state);
        let txn = Arc::new(txn);
        let mut entries = [Entry { zxid, txn }];
        (self.audit).on_entries(&self.history, &self.service, &mut entries);
        self.history.append(zxid, Arc::clone(&entries[0].txn));
        zxid
    }

    fn change_leader(&mut self, body: TxnBody) -> Txn {
        let txn = Txn {
            session: SessionId(1),
            cxid: 1,
            time: 1,
            body,
            digest: None,
        };
        let Snapshot { zxid, state } = &mut self.leader;
        state.apply(*zxid, &txn).outcome.unwrap();
        txn
    }

    fn compare(&mut self, theirs: Snapshot<Tree>) -> Result<(), Difference> {
        let zxid = theirs.zxid;
        let own = latest_tree(&self.history, &self.service);
        let result = compare(&self.history, own, theirs);
        self.audit.on_compared(zxid.epoch(), zxid, result.is_ok());
        result
    }

    fn status(&self) -> Comparison {
        self.audit.status(Some(self.leader.zxid.epoch())).unwrap()
    }
}

fn create(path: &str) -> TxnBody {
    TxnBody::Create {
        path: path.to_owned(),
        data: b"data".as_slice().into(),
        acl: acl::open_unsafe(),
        lifetime: Lifetime::Persistent,
        parent_cversion: -1,
    }
}

fn set(path: &str, data: &[u8]) -> TxnBody {
    TxnBody::SetData {
        path: path.to_owned(),
        data: data.to_vec().into(),
        version: 1,
    }
}

const IN_ASCII: fn(&Tree) -> Option<u64> = |tree| Some(tree.digest_in_charset(0x7f));

#[test]
fn another_locale_needs_one_comparison_and_hides_no_later_difference() {
    let mut pair = Pair::new();
    pair.write("/a", IN_ASCII);
    assert_eq!(pair.status(), Agrees);
    let first = pair.write("/café", IN_ASCII);
    let download = pair.leader.clone();
    pair.write("/café/1", IN_ASCII);
    assert_eq!(pair.status(), DigestDiffers(first));
    pair.compare(download).unwrap();
    for path in ["/b", "/café/2", "/c"] {
        pair.write(path, IN_ASCII);
        assert_eq!(pair.status(), Agrees);
    }
    pair.change_leader(set("/a", b"other"));
    let next = pair.write("/d", IN_ASCII);
    assert_eq!(pair.status(), DigestDiffers(next));
}

#[test]
fn log_has_the_digests_of_its_own_tree_also_after_a_truncation() {
    let mut pair = Pair::new();
    let kept = pair.write("/café", IN_ASCII);
    pair.write("/discarded", IN_ASCII);
    pair.history.truncate(kept);
    pair.write("/without", |_| None);
    for number in 0..1100 {
        pair.write(&format!("/{number}"), |_| Some(7));
    }
    let mut tree = Tree::default();
    for Entry { zxid, txn } in pair.history.entries() {
        tree.apply(*zxid, txn).outcome.unwrap();
        assert!(txn.digest.is_none_or(|it| it == tree.digest()), "{zxid}");
    }
}

#[test]
fn alarm_ends_with_a_matching_digest_but_not_with_an_earlier_tree() {
    let mut pair = Pair::new();
    pair.write("/a", |_| Some(7));
    let download = pair.leader.clone();
    let second = pair.write("/b", |_| Some(7));
    pair.compare(download).unwrap();
    assert_eq!(pair.status(), DigestDiffers(second));
    pair.write("/c", IN_ASCII);
    assert_eq!(pair.status(), Agrees);
}

#[test]
fn each_leader_without_digests_needs_a_comparison() {
    let mut pair = Pair::new();
    for epoch in [1, 2] {
        pair.leader.zxid = Zxid::new(Epoch(epoch), 0);
        pair.write(&format!("/{epoch}"), |_| None);
        pair.change_leader(set(CONFIG, b"local"));
        assert_eq!(pair.status(), Pending);
        assert_eq!(pair.audit.status(None), None);
        pair.compare(pair.leader.clone()).unwrap();
        assert_eq!(pair.status(), Agrees);
    }
}

#[test]
fn difference_remains_until_a_comparison_finds_none() {
    let path = || "/a".to_owned();
    let set_acl = TxnBody::SetAcl {
        path: path(),
        acl: acl::read_unsafe(),
        version: 0,
    };
    for (change, expected) in [
        (create("/b"), Difference::Missing("/b".to_owned())),
        (TxnBody::Delete { path: path() }, Difference::Extra(path())),
        (set("/a", b"other"), Difference::Content(path(), "data")),
        (set("/a", b"data"), Difference::Content(path(), "stat")),
        (set_acl, Difference::Content(path(), "ACL")),
    ] {
        let mut pair = Pair::new();
        let zxid = pair.write("/a", IN_ASCII);
        let correct = pair.leader.clone();
        pair.change_leader(change);
        assert_eq!(pair.compare(pair.leader.clone()), Err(expected));
        pair.leader = correct;
        pair.write("/c", IN_ASCII);
        assert_eq!(pair.audit.status(None), Some(Differs(zxid)));
        pair.compare(pair.leader.clone()).unwrap();
        assert_eq!(pair.status(), Agrees);
    }
}

#[test]
fn new_child_repairs_a_low_pzxid() {
    let mut pair = Pair::new();
    pair.write("/a", |_| None);
    pair.write("/a/b", |_| None);
    // The leader applies this delete with an earlier zxid than the follower.
    let path = "/a/b".to_owned();
    let delete = pair.change_leader(TxnBody::Delete { path });
    pair.leader.zxid.0 += 1;
    pair.history.append(pair.leader.zxid, Arc::new(delete));
    let expected = Difference::Content("/a".to_owned(), "pzxid");
    assert_eq!(pair.compare(pair.leader.clone()), Err(expected));
    pair.write("/a/c", |_| None);
    pair.compare(pair.leader.clone()).unwrap();
}
