//! Connects the ZooKeeper service to the link layer: its messages, and the parts of its data tree.
//!
//! Spec: `spec/server/server.md`.

use crate::encoding::Wire;
use serde::Serialize;
use service::{PeerMsg, ZooKeeper};
use types::Zxid;
use zab::Message;
use znode::{AclList, Data, Metadata, Node, SessionId, Tree, TreeBuilder};

impl Wire for PeerMsg {
    type Payload = ZooKeeper;
    /// A session, and its timeout in milliseconds.
    type Head = (SessionId, i32);
    /// A znode, and its path.
    type Body = (String, (Data, AclList, Metadata));
    type Builder = TreeBuilder;

    #[inline]
    fn zab(&self) -> Option<&Message<ZooKeeper>> {
        match self {
            Self::Zab(message) => Some(message),
            _ => None,
        }
    }

    fn zab_mut(&mut self) -> Option<&mut Message<ZooKeeper>> {
        match self {
            Self::Zab(message) => Some(message),
            _ => None,
        }
    }

    #[inline]
    fn is_forward(&self) -> bool {
        matches!(self, Self::Forward(_))
    }

    fn split(
        tree: &Tree,
    ) -> (
        Zxid,
        impl Iterator<Item = Self::Head>,
        impl Iterator<Item = impl Serialize>,
    ) {
        let sessions = tree.sessions().iter().map(|(id, timeout)| (*id, *timeout));
        let nodes = (tree.walk()).map(|(path, it)| (path, (it.data, it.acl, it.numbers)));
        (tree.last_zxid(), sessions, nodes)
    }

    fn begin(last_zxid: Zxid) -> TreeBuilder {
        TreeBuilder::new(last_zxid)
    }

    fn add_head(tree: &mut TreeBuilder, (id, timeout_ms): Self::Head) {
        tree.session(id, timeout_ms);
    }

    fn add_body(tree: &mut TreeBuilder, (path, (data, acl, numbers)): Self::Body) -> Option<()> {
        let data = (&data).into();
        let acl = &acl;
        tree.node(&path, Node { data, acl, numbers }).ok()?;
        Some(())
    }

    fn finish(tree: TreeBuilder) -> Option<Tree> {
        tree.finish().ok()
    }
}
