//! Connects the ZooKeeper service to the link layer: its messages, and the parts of its data tree.
//!
//! Spec: `spec/server/server.md`.

use crate::encoding::Wire;
use serde::Serialize;
use service::{PeerMsg, ZooKeeper};
use types::Zxid;
use zab::Message;
use znode::{ReceivedZnode, SessionId, Tree, TreeBuilder};

impl Wire for PeerMsg {
    type Payload = ZooKeeper;
    /// A session, and its timeout in milliseconds.
    type Head = (SessionId, i32);
    type Body = ReceivedZnode;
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

    #[inline]
    fn is_status(&self) -> bool {
        matches!(self, Self::Capacity(_))
    }

    fn split(
        tree: &Tree,
    ) -> (
        Zxid,
        impl Iterator<Item = Self::Head>,
        impl Iterator<Item = impl Serialize>,
    ) {
        let sessions = tree.sessions().iter().map(|(id, timeout)| (*id, *timeout));
        (tree.last_zxid(), sessions, tree.znodes_to_send())
    }

    fn find_corruption(tree: &Tree) -> Option<String> {
        let corrupt = tree.walk_verified().find_map(Result::err)?;
        Some(corrupt.to_string())
    }

    fn begin(last_zxid: Zxid) -> TreeBuilder {
        TreeBuilder::new(last_zxid)
    }

    fn add_head(tree: &mut TreeBuilder, (id, timeout_ms): Self::Head) {
        tree.session(id, timeout_ms);
    }

    fn add_body(tree: &mut TreeBuilder, znode: ReceivedZnode) -> Option<()> {
        tree.receive(znode)
            .inspect_err(|error| tracing::error!(%error, "rejected snapshot from peer"))
            .ok()
    }

    fn finish(tree: TreeBuilder) -> Option<Tree> {
        tree.finish().ok()
    }
}
