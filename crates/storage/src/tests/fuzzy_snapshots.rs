//! Tests that a fuzzy snapshot and its log give the exact tree, for random histories and random
//! interleavings of the transactions with ZooKeeper's traversal.

use super::zookeeper_files::{acl_bytes, buffer, directory, log, seal, text};
use crate::ZooKeeperCodec;
use crate::backup::BackupError;
use crate::backup::new_ensemble::derive;
use crate::recovery::examine;
use crate::zookeeper::replay;
use keepright_data::jute;
use keepright_data::znode::{
    Acl, AclList, AuthId, Lifetime, Perms, SessionId, Tree, Txn, TxnBody, path,
};
use keepright_types::{EpochId, ServerId, Zxid};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

const PATHS: &[&str] = &["/a", "/a/a", "/a/b", "/a/a/a", "/a/a/b", "/b", "/b/a"];
const LIFETIMES: &[Lifetime] = &[
    Lifetime::Persistent,
    Lifetime::Ephemeral,
    Lifetime::Container,
];

/// A change that takes as many operations as it needs in order to be valid.
#[derive(Clone, Debug)]
enum Op {
    /// Replaces a znode and its descendants with a new znode, and creates missing ancestors.
    Create(&'static str, Lifetime),
    /// Deletes the whole subtree `/a`, and then creates a znode.
    Rebuild(&'static str),
    Delete(&'static str),
    SetData(&'static str),
    SetAcl(&'static str),
    /// Closes the client's session and opens another one.
    Reconnect,
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        5 => (select(PATHS), select(LIFETIMES)).prop_map(|(path, kind)| Op::Create(path, kind)),
        4 => select(&["/a/a/a", "/a/a/b"][..]).prop_map(Op::Rebuild),
        1 => select(PATHS).prop_map(Op::Delete),
        2 => select(PATHS).prop_map(Op::SetData),
        1 => select(PATHS).prop_map(Op::SetAcl),
        2 => Just(Op::Reconnect),
    ]
}

/// A server that applies each transaction once.
#[derive(Default)]
struct Server {
    tree: Tree,
    session: SessionId,
    log: Vec<Txn>,
    /// The operations of the unfinished multi, if there is one.
    multi: Option<Vec<TxnBody>>,
    /// Each tree that a traversal can see, also within a multi, and its last complete transaction.
    moments: Vec<(Tree, Zxid)>,
}

impl Server {
    fn run(ops: &[(Op, bool)]) -> Self {
        let mut server = Self::default();
        server.perform(&Op::Reconnect);
        for quota in ["", "/zookeeper_limits", "/zookeeper_stats"] {
            server.create(&format!("/zookeeper/quota/a{quota}"), Lifetime::Persistent);
        }
        for (op, is_in_multi) in ops {
            if *is_in_multi && !matches!(op, Op::SetAcl(_) | Op::Reconnect) {
                server.multi.get_or_insert_default();
            } else {
                server.end_multi();
            }
            server.perform(op);
        }
        server.end_multi();
        server
    }

    fn perform(&mut self, op: &Op) {
        match *op {
            Op::Create(path, lifetime) => self.create(path, lifetime),
            Op::Rebuild(path) => {
                self.delete("/a");
                self.create(path, Lifetime::Persistent);
            }
            Op::Delete(path) => self.delete(path),
            Op::SetData(path) | Op::SetAcl(path) if !self.tree.contains(path) => {}
            Op::SetData(path) => self.apply(TxnBody::SetData {
                path: path.to_owned(),
                data: self.moments.len().to_string().into_bytes().into(),
                version: self.tree.node(path).unwrap().version + 1,
            }),
            Op::SetAcl(path) => self.apply(TxnBody::SetAcl {
                path: path.to_owned(),
                acl: self.acl(),
                version: self.tree.node(path).unwrap().aversion + 1,
            }),
            Op::Reconnect => {
                let ephemerals = self.tree.ephemerals(self.session);
                self.apply(TxnBody::CloseSession { ephemerals });
                self.session.0 += 1;
                self.apply(TxnBody::CreateSession { timeout_ms: 4000 });
            }
        }
    }

    fn acl(&self) -> AclList {
        let who = AuthId::new("ip", format!("10.0.0.{}", self.moments.len() % 5).as_str());
        [Acl {
            perms: Perms::ALL,
            who,
        }]
        .into_iter()
        .collect()
    }

    fn create(&mut self, path: &str, lifetime: Lifetime) {
        self.delete(path);
        let parent = path::parent(path).unwrap();
        if self.tree.node(parent).is_none_or(|it| it.is_ephemeral()) {
            self.create(parent, Lifetime::Persistent);
        }
        self.apply(TxnBody::Create {
            path: path.to_owned(),
            data: b"new".as_slice().into(),
            acl: self.acl(),
            lifetime,
            parent_cversion: self.tree.next_parent_cversion(parent).unwrap(),
        });
    }

    fn delete(&mut self, path: &str) {
        if let Some(children) = self.tree.children(path) {
            for child in children {
                self.delete(&path::join(path, &child));
            }
            self.apply(TxnBody::Delete { path: path.into() });
        }
    }

    fn txn(&self, body: TxnBody) -> Txn {
        Txn {
            session: self.session,
            cxid: 1,
            time: self.log.len() as i64,
            body,
            digest: Some(self.tree.digest()),
        }
    }

    fn apply(&mut self, body: TxnBody) {
        let zxid = Zxid(self.log.len() as u64 + 1);
        self.tree
            .apply(zxid, &self.txn(body.clone()))
            .outcome
            .unwrap();
        match &mut self.multi {
            Some(bodies) => bodies.push(body),
            None => self.log.push(self.txn(body)),
        }
        self.moments
            .push((self.tree.clone(), Zxid(self.log.len() as u64)));
    }

    fn end_multi(&mut self) {
        if let Some(bodies) = self.multi.take().filter(|bodies| !bodies.is_empty()) {
            self.log.push(self.txn(TxnBody::Multi(bodies)));
        }
    }

    /// Writes a snapshot as ZooKeeper does, from the moment `now` on. The server continues for some
    /// moments before each part. A znode is read together with the names of its children. Returns
    /// the file and the last transaction that may have affected it.
    fn snapshot(&self, mut now: usize, delays: &[usize]) -> (Vec<u8>, Zxid) {
        let mut delays = delays.iter().cycle();
        let mut later = || {
            now = (now + delays.next().unwrap()).min(self.moments.len() - 1);
            &self.moments[now].0
        };
        let mut bytes = b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff".to_vec();
        let sessions = later().sessions();
        bytes.extend((sessions.len() as i32).to_be_bytes());
        for (session, timeout_ms) in sessions {
            bytes.extend(session.0.to_be_bytes());
            bytes.extend(timeout_ms.to_be_bytes());
        }
        let acls = Vec::from_iter(later().acls());
        bytes.extend((acls.len() as i32).to_be_bytes());
        for (number, acl) in (1_i64..).zip(&acls) {
            bytes.extend(number.to_be_bytes());
            bytes.extend(acl_bytes(acl));
        }
        let mut pending = vec!["/".to_owned()];
        while let Some(path) = pending.pop() {
            let tree = later();
            let Some(node) = tree.node(&path) else {
                continue;
            };
            let acl = 1 + acls.iter().take_while(|acl| **acl != node.acl).count() as u64;
            bytes.extend(text(path.trim_end_matches('/')));
            bytes.extend(buffer(&node.data));
            bytes.extend(
                [acl, node.czxid.0, node.mzxid.0]
                    .map(u64::to_be_bytes)
                    .concat(),
            );
            bytes.extend([node.ctime, node.mtime].map(i64::to_be_bytes).concat());
            bytes.extend(
                [node.version, node.cversion, node.aversion]
                    .map(i32::to_be_bytes)
                    .concat(),
            );
            bytes.extend(node.ephemeral_owner.0.to_be_bytes());
            bytes.extend(node.pzxid.0.to_be_bytes());
            // ZooKeeper visits children in the order of a hash table.
            let mut children = tree.children(&path).unwrap();
            let rotation = tree.digest() as usize % children.len().max(1);
            children.rotate_left(rotation);
            pending.extend(children.iter().map(|name| path::join(&path, name)));
        }
        bytes.extend(text("/"));
        seal(&mut bytes);
        (bytes, self.moments[now].0.last_zxid())
    }

    fn log_file(&self, digests: bool) -> Vec<u8> {
        let encode = |(zxid, mut txn): (u64, Txn)| {
            txn.digest = txn.digest.filter(|_| digests);
            let mut bytes = Vec::new();
            jute::append_txn(Zxid(zxid), &txn, &mut bytes);
            bytes
        };
        log(&Vec::from_iter((1..).zip(self.log.clone()).map(encode)))
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3000))]

    #[test]
    fn fuzzy_snapshot_and_its_log_give_the_exact_tree(
        ops in vec((op(), any::<bool>()), 1..25),
        start: Index,
        delays in vec(prop_oneof![6 => Just(0), 1 => 1..4_usize, 1 => 4..10_usize], 16),
        digests: bool,
    ) {
        let server = Server::run(&ops);
        let start = start.index(server.moments.len());
        let zxid = server.moments[start].1;
        let (snapshot, finished) = server.snapshot(start, &delays);
        let (_dir, layout) = directory(&[
            (&format!("snapshot.{:x}", zxid.0), snapshot),
            ("log.1", server.log_file(digests)),
        ]);
        let storage = examine(&layout, &ZooKeeperCodec { digests })?.storage;
        // The tree must be exact at once, because later deletions could hide an error.
        let tree = replay(&storage.history, finished).0.state;
        let (exact, _) = server.moments.iter().rfind(|(it, _)| it.last_zxid() == finished).unwrap();
        prop_assert_eq!(Vec::from_iter(tree.walk()), Vec::from_iter(exact.walk()));
        prop_assert_eq!(&tree, exact);

        // A restore must reject an earlier state that visibly has effects of later transactions.
        let to = Zxid(zxid.0 + 1).min(storage.history.last_zxid());
        let tree = replay(&storage.history, to).0.state;
        let is_exact = Some(tree.digest()) == server.log[to.0 as usize - 1].digest;
        let founder = |incarnation| EpochId { leader: ServerId(1), incarnation };
        let restored = derive(&storage, to, None, founder);
        if is_exact && tree.walk().all(|(_, node)| node.pzxid <= to) {
            prop_assert!(restored.is_ok());
        } else if digests || tree.walk().any(|(_, node)| node.mzxid > to) {
            prop_assert!(matches!(restored, Err(BackupError::Inconsistent(_))));
        }
    }
}
