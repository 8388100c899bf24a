//! A tree as one server sends it to another: its last zxid, its sessions, and its znodes. The rest follows from these.
//!
//! Spec: `spec/6-server.md`, "Datagrams". What it must never do: make a list of all znodes, which would be several times as large as the tree.

use super::{AclList, Data, Node, Numbers, SessionId, Tree, TreeBuilder};
use serde::de::{Error, SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use types::Zxid;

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

/// The znodes of a tree, written one by one.
struct Sent<'a>(&'a Tree);

impl Serialize for Sent<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // As many as are walked: a foreign log may have made a znode that is nobody's child.
        let count = self.0.descendants("/").map(|below| below + 1);
        let mut list = serializer.serialize_seq(count)?;
        for (path, node) in self.0.walk() {
            list.serialize_element(&(path, (node.data, node.acl, node.numbers)))?;
        }
        list.end()
    }
}

/// The same, each packed as soon as it is read.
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
        while let Some((path, (data, acl, numbers))) =
            list.next_element::<(String, (Data, AclList, Numbers))>()?
        {
            let (data, acl) = ((&data).into(), &acl);
            self.0
                .node(&path, Node { data, acl, numbers })
                .map_err(Error::custom)?;
        }
        Ok(self)
    }
}
