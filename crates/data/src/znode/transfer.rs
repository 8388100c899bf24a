//! Serializes a tree for transfer to another server.
//!
//! The format has the last zxid, the sessions and the znodes; the receiver recomputes the rest.
//! Znodes are streamed, because a list of all of them would be several times larger than the tree.
//!
//! Each znode travels with the digest that the sender computed when the znode was last changed. The
//! receiver computes it from the bytes, so it never installs a znode that was corrupted since.
//!
//! Spec: `spec/server/server.md`.

use super::{
    AclList, BuildError, CorruptZnode, Data, Metadata, Node, SessionId, Tree, TreeBuilder,
};
use keepright_types::Zxid;
use serde::de::{Error, SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// An item of [`Tree::znodes_to_send`], as its receiver decodes it.
#[derive(Deserialize)]
pub struct ReceivedZnode(String, (Data, AclList, Metadata), u64);

impl ReceivedZnode {
    /// Returns the path, which is not validated yet.
    pub fn path(&self) -> &str {
        &self.0
    }
}

impl Tree {
    /// Iterates over all znodes in the form in which they are sent to another server.
    pub fn znodes_to_send(&self) -> impl Iterator<Item = impl Serialize> {
        self.walk_packed().map(|(path, znode)| {
            let node = znode.node();
            (path, (node.data, node.acl, node.numbers), znode.digest())
        })
    }
}

impl TreeBuilder {
    /// Adds a znode from another server.
    ///
    /// # Errors
    /// Fails if the path is malformed, or if the znode does not match its digest.
    pub fn receive(&mut self, znode: ReceivedZnode) -> Result<(), BuildError> {
        let ReceivedZnode(path, (data, acl, numbers), digest) = znode;
        let data = (&data).into();
        let acl = &acl;
        let expected = self.tree.digest().wrapping_add(digest);
        self.node(&path, Node { data, acl, numbers })?;
        if self.tree.digest() != expected {
            return Err(BuildError::Corrupt(CorruptZnode(path)));
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Parts<N> {
    last_zxid: Zxid,
    sessions: Vec<(SessionId, i32)>,
    nodes: N,
}

impl Serialize for Tree {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let parts = Parts {
            last_zxid: self.last_zxid,
            sessions: self.sessions.iter().map(|(id, ms)| (*id, *ms)).collect(),
            nodes: Sent(self),
        };
        parts.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parts = Parts::<Received>::deserialize(deserializer)?;
        let mut tree = parts.nodes.0.finish().map_err(Error::custom)?;
        tree.last_zxid = parts.last_zxid;
        tree.sessions.extend(parts.sessions);
        Ok(tree)
    }
}

/// Serializes the znodes of a tree one at a time.
struct Sent<'a>(&'a Tree);

impl Serialize for Sent<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Count the reachable znodes, because a foreign log may have created an unreachable one.
        let count = self.0.descendants("/").map(|below| below + 1);
        let mut list = serializer.serialize_seq(count)?;
        for znode in self.0.znodes_to_send() {
            list.serialize_element(&znode)?;
        }
        list.end()
    }
}

/// Deserializes znodes and packs each one as soon as it is read.
struct Received(TreeBuilder);

impl<'de> Deserialize<'de> for Received {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self(TreeBuilder::new(Zxid::ZERO)))
    }
}

impl<'de> Visitor<'de> for Received {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of znodes")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(znode) = list.next_element()? {
            self.0.receive(znode).map_err(Error::custom)?;
        }
        Ok(self)
    }
}
