//! Checks the replay of fuzzy snapshots exhaustively.
//!
//! A family lists some operations. The search builds every valid sequence of them up to a length,
//! with every grouping into multis, and every snapshot that ZooKeeper can write meanwhile. Each
//! snapshot is decoded as a file. After the replay, the tree must equal the one on which each
//! operation ran once.
//!
//! ZooKeeper reads the sessions, then the table of ACLs, and then the znodes depth first, with
//! siblings in any order. It reads a znode together with the names of its children, and skips a
//! child that is gone. Any number of operations can run between two reads, also within a multi or
//! the end of a session.

use super::zookeeper_files::seal;
use Lifetime::{Container, Ephemeral, Persistent};
use Op::{Close, Create, Delete, Open, SetAcl, SetData};
use keepright_data::jute::codec::Writer;
use keepright_data::znode;
use keepright_data::znode::{
    Acl, AclList, AuthId, Lifetime, Perms, SessionId, Tree, Txn, TxnBody, path,
};
use keepright_types::Zxid;
use keepright_zab::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const LIMITS: &str = "/zookeeper/quota/a/zookeeper_limits";
const USAGE: &str = "/zookeeper/quota/a/zookeeper_stats";

const FAMILIES: &[Family] = &[
    Family {
        name: "subtrees",
        before: &[Create("/a", Persistent), Create("/a/a", Persistent)],
        ops: &[
            Create("/a", Persistent),
            Create("/a/a", Persistent),
            Create("/a/b", Persistent),
            Create("/a/b/a", Persistent),
            Delete("/a"),
            Delete("/a/a"),
            Delete("/a/b"),
            Delete("/a/b/a"),
        ],
        length: 5,
    },
    Family {
        name: "data and ACLs",
        before: &[Create("/a", Persistent)],
        ops: &[
            Create("/a", Persistent),
            Create("/a/a", Persistent),
            Delete("/a"),
            Delete("/a/a"),
            SetData("/a"),
            SetAcl("/a"),
            SetAcl("/a/a"),
        ],
        length: 4,
    },
    Family {
        name: "sessions",
        before: &[
            Create("/a", Persistent),
            Create("/a/a", Ephemeral),
            Create("/b", Ephemeral),
        ],
        ops: &[
            Open,
            Close,
            Create("/a/a", Ephemeral),
            Create("/b", Persistent),
            Create("/b/a", Ephemeral),
            Delete("/a"),
            Delete("/a/a"),
            Delete("/b"),
        ],
        length: 4,
    },
    Family {
        name: "lifetimes",
        before: &[Create("/a", Container)],
        ops: &[
            Close,
            Create("/a", Container),
            Create("/a", Ephemeral),
            Create("/a/a", Ephemeral),
            Create("/a/a", Container),
            Delete("/a"),
            Delete("/a/a"),
        ],
        length: 4,
    },
    Family {
        name: "quotas",
        before: &[
            Create("/a", Persistent),
            Create("/zookeeper/quota/a", Persistent),
            Create(LIMITS, Persistent),
            Create(USAGE, Persistent),
        ],
        ops: &[
            Create("/a", Persistent),
            Create("/a/a", Persistent),
            Create(LIMITS, Persistent),
            Create(USAGE, Persistent),
            Delete("/a"),
            Delete(LIMITS),
            Delete(USAGE),
            SetData("/a"),
        ],
        length: 3,
    },
];

#[test]
fn every_fuzzy_snapshot_becomes_exact() {
    check_families(0);
}

#[test]
#[ignore = "takes minutes"]
fn every_fuzzy_snapshot_of_longer_histories_becomes_exact() {
    check_families(2);
}

fn check_families(extra_length: usize) {
    let mut low_pzxids = 0;
    for family in FAMILIES {
        let mut counts = Counts::default();
        let mut run = Run::default();
        run.moments.push(Tree::default());
        for op in [Open].iter().chain(family.before) {
            run = run.then(*op, false).unwrap();
            let start = Run {
                moments: vec![run.tree().clone()],
                log: Vec::new(),
            };
            start.search(family.ops, family.length + extra_length, &mut counts);
        }
        assert!(
            counts.snapshots > 2 * counts.histories,
            "{}: {counts:?}",
            family.name
        );
        low_pzxids += counts.low_pzxids;
    }
    assert!(low_pzxids > 0, "the documented limit of 3.5 is not reached");
}

struct Family {
    name: &'static str,
    /// The snapshot starts after any prefix of these operations.
    before: &'static [Op],
    ops: &'static [Op],
    /// The maximum number of operations during the snapshot.
    length: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Op {
    Create(&'static str, Lifetime),
    Delete(&'static str),
    SetData(&'static str),
    SetAcl(&'static str),
    /// Opens a session, of which there are at most two. The newest one sends all requests.
    Open,
    /// Closes the oldest session.
    Close,
}

#[derive(Debug, Default)]
struct Counts {
    histories: usize,
    snapshots: usize,
    /// The replays of a log of ZooKeeper 3.5 that leave a pzxid too low.
    low_pzxids: usize,
}

/// The work of a server since the start of a snapshot.
#[derive(Clone, Default)]
struct Run {
    /// Each tree that the traversal can see.
    moments: Vec<Tree>,
    log: Vec<Entry<Arc<Txn>>>,
}

/// The encoded znodes of a snapshot. The order of their paths puts parents first.
type Znodes = BTreeMap<String, Vec<u8>>;

impl Run {
    fn tree(&self) -> &Tree {
        self.moments.last().unwrap()
    }

    /// Checks each continuation. A prefix is checked too, because a later delete can hide an error.
    fn search(&self, ops: &[Op], length: usize, counts: &mut Counts) {
        let steps = ops.iter().flat_map(|op| [(*op, false), (*op, true)]);
        for run in steps.filter_map(|(op, joins)| self.then(op, joins)) {
            run.check(counts);
            if length > 1 {
                run.search(ops, length - 1, counts);
            }
        }
    }

    /// Adds an operation if it is valid. With `joins`, it extends the previous transaction.
    fn then(&self, op: Op, joins: bool) -> Option<Self> {
        let mut tree = self.tree().clone();
        let zxid = Zxid(tree.last_zxid().0 + u64::from(!joins));
        let mut body = self.prepare(op, zxid)?;
        let session = match op {
            Open => SessionId(zxid.0 as i64),
            Close => *tree.sessions().keys().next()?,
            // The leader deletes containers without a session.
            Delete(_) => tree.sessions().keys().max().copied().unwrap_or_default(),
            _ => *tree.sessions().keys().max()?,
        };
        let txn = |body| Txn {
            session,
            cxid: 1,
            time: zxid.0 as i64,
            body,
            digest: None,
        };
        let mut next = self.clone();
        if op == Close {
            let mut partial = tree.clone();
            for path in tree.ephemerals(session) {
                let delete = txn(TxnBody::Delete { path });
                partial.apply(zxid, &delete).outcome.unwrap();
                next.moments.push(partial.clone());
            }
        }
        tree.apply(zxid, &txn(body.clone())).outcome.unwrap();
        next.moments.push(tree);
        if joins {
            let previous = operations(next.log.pop()?.txn.body.clone())?;
            body = TxnBody::Multi([previous, operations(body)?].concat());
        }
        let txn = Arc::new(txn(body));
        next.log.push(Entry { zxid, txn });
        Some(next)
    }

    /// Validates an operation like a leader, so that the expected tree needs no rule for conflicts.
    fn prepare(&self, op: Op, zxid: Zxid) -> Option<TxnBody> {
        let tree = self.tree();
        let data = vec![b'x'; zxid.0 as usize + self.moments.len()].into();
        Some(match op {
            // Usage is counted only from the creation of its znode, and only while there are
            // limits. ZooKeeper itself corrects any other usage at its next start.
            Create(LIMITS, _) | Delete(LIMITS) if tree.contains(USAGE) => return None,
            Create(USAGE, _) if !tree.contains(LIMITS) => return None,
            Create(path, _) if tree.contains(path) => return None,
            Create(path, lifetime) => {
                let parent = tree
                    .node(path::parent(path)?)
                    .filter(|it| !it.is_ephemeral())?;
                TxnBody::Create {
                    path: path.to_owned(),
                    data,
                    // The znode inherits an ACL that the table of the snapshot may lack.
                    acl: parent.acl.clone(),
                    lifetime,
                    parent_cversion: parent.cversion + 1,
                }
            }
            Delete(path) if tree.node(path)?.num_children > 0 => return None,
            Delete(path) => TxnBody::Delete { path: path.into() },
            SetData(path) => TxnBody::SetData {
                path: path.to_owned(),
                data,
                version: tree.node(path)?.version + 1,
            },
            SetAcl(path) => {
                let perms = Perms::ALL;
                let who = AuthId::new("sasl", zxid.0.to_string());
                TxnBody::SetAcl {
                    path: path.to_owned(),
                    acl: [Acl { perms, who }].into(),
                    version: tree.node(path)?.aversion + 1,
                }
            }
            Open if tree.sessions().len() == 2 => return None,
            Open => TxnBody::CreateSession { timeout_ms: 4000 },
            Close => TxnBody::CloseSession {
                ephemerals: tree.ephemerals(*tree.sessions().keys().next()?),
            },
        })
    }

    fn check(&self, counts: &mut Counts) {
        // ZooKeeper 3.5 does not log the ephemerals of a closed session.
        let mut old_log = self.log.clone();
        for entry in &mut old_log {
            if let TxnBody::CloseSession { ephemerals } = &mut Arc::make_mut(&mut entry.txn).body {
                ephemerals.clear();
            }
        }
        counts.histories += 1;
        for bytes in self.snapshots() {
            counts.snapshots += 1;
            let fuzzy = self.decode(&bytes);
            let replay = |log: &[Entry<Arc<Txn>>]| {
                let mut tree = fuzzy.clone();
                for entry in log {
                    let _ = tree.apply_unwatched(entry.zxid, &entry.txn);
                }
                tree
            };
            let case = || (Vec::from_iter(fuzzy.walk()), &self.log);
            assert!(replay(&self.log) == *self.tree(), "{:?}", case());
            if old_log != self.log {
                let tree = replay(&old_log);
                assert!(is_exact_except_pzxids(&tree, self.tree()), "{:?}", case());
                counts.low_pzxids += usize::from(tree != *self.tree());
            }
        }
    }

    /// Returns every snapshot that ZooKeeper can write during this run.
    fn snapshots(&self) -> BTreeSet<Vec<u8>> {
        let mut snapshots = BTreeSet::new();
        for (now, acls) in self.reads(0, |tree| Vec::from_iter(tree.acls())) {
            let mut traversals = BTreeSet::new();
            let root = vec![vec!["/".to_owned()]];
            self.traverse(now, root, &Znodes::new(), &mut traversals);
            // ZooKeeper changes its sessions before its tree, so they may be from any moment.
            for (_, sessions) in self.reads(0, Tree::sessions) {
                let mut head = Writer::new();
                head.i32(sessions.len() as i32);
                for (session, timeout_ms) in sessions {
                    head.session(*session).i32(*timeout_ms);
                }
                head.vector(&acls, |head, acl| head.i64(number(acl)).acl(acl));
                snapshots.extend(traversals.iter().map(|it| [head.as_bytes(), it].concat()));
            }
        }
        snapshots
    }

    /// Continues a traversal in every way. `pending` has the unread children of each ancestor.
    fn traverse(
        &self,
        now: usize,
        mut pending: Vec<Vec<String>>,
        written: &Znodes,
        found: &mut BTreeSet<Vec<u8>>,
    ) {
        pending.retain(|siblings| !siblings.is_empty());
        let Some(siblings) = pending.last() else {
            found.insert(Vec::from_iter(written.values().map(Vec::as_slice)).concat());
            return;
        };
        // The position of a subtree that never changes makes no difference.
        let has_quota = self.tree().contains("/zookeeper/quota/a");
        let is_constant = |it: &String| it == znode::CONFIG || (it == "/zookeeper" && !has_quota);
        let constant = siblings.iter().position(is_constant);
        for index in constant.map_or(0..siblings.len(), |it| it..it + 1) {
            let mut pending = pending.clone();
            let path = pending.last_mut().unwrap().remove(index);
            for (now, node) in self.reads(now, |tree| tree.node(&path)) {
                let mut pending = pending.clone();
                let mut written = written.clone();
                if let Some(node) = node {
                    let mut bytes = Writer::new();
                    bytes.string(path.trim_end_matches('/')).data(node.data);
                    bytes
                        .i64(number(node.acl))
                        .zxid(node.czxid)
                        .zxid(node.mzxid);
                    bytes.i64(node.ctime).i64(node.mtime).i32(node.version);
                    bytes.i32(node.cversion).i32(node.aversion);
                    bytes.session(node.ephemeral_owner).zxid(node.pzxid);
                    written.insert(path.clone(), bytes.into_bytes());
                    let names = self.moments[now].children(&path).unwrap();
                    pending.push(names.iter().map(|it| path::join(&path, it)).collect());
                }
                self.traverse(now, pending, &written, found);
            }
        }
    }

    /// Returns each result of a read from the moment `now` on, with the moment at which it begins.
    /// A later read of the same value would only leave fewer choices for the following reads.
    fn reads<'a, T: PartialEq>(
        &'a self,
        now: usize,
        read: impl Fn(&'a Tree) -> T,
    ) -> Vec<(usize, T)> {
        let mut results = Vec::from_iter((now..).zip(self.moments[now..].iter().map(read)));
        results.dedup_by(|later, earlier| later.1 == earlier.1);
        results
    }

    /// Decodes a snapshot file with this content.
    fn decode(&self, content: &[u8]) -> Tree {
        let mut file = [
            b"ZKSN",
            Writer::new().i32(2).i64(-1).as_bytes(),
            content,
            Writer::new().string("/").as_bytes(),
        ]
        .concat();
        seal(&mut file);
        keepright_data::jute::read_snapshot(&mut &file[..], self.moments[0].last_zxid()).unwrap()
    }
}

/// Returns the operations of a transaction, if a multi may contain them.
fn operations(body: TxnBody) -> Option<Vec<TxnBody>> {
    match body {
        TxnBody::Multi(bodies) => Some(bodies),
        TxnBody::Create { .. } | TxnBody::Delete { .. } | TxnBody::SetData { .. } => {
            Some(vec![body])
        }
        _ => None,
    }
}

/// Returns the number of an ACL in ZooKeeper's table, which never reuses one.
fn number(acl: &AclList) -> i64 {
    let built_in = |_| 1000 + i64::from(acl[0].perms.0);
    acl[0].who.id.parse().unwrap_or_else(built_in)
}

fn is_exact_except_pzxids(tree: &Tree, exact: &Tree) -> bool {
    let mut znodes = tree.walk().zip(exact.walk());
    tree.sessions() == exact.sessions()
        && tree.znode_count() == exact.znode_count()
        && znodes.all(|(mut found, expected)| {
            found.1.pzxid = found.1.pzxid.max(expected.1.pzxid);
            found == expected
        })
}
