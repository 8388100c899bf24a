//! How large the answer to a request will be: so that the server can wait with what a client is not ready for.
//!
//! What it must never do: cost more than a few looks into the tree.

use crate::{Service, requests::response};
use jute::{KeeperList, KeeperRead, Request};
use znode::Tree;

impl Service {
    /// About how many bytes the answer to a request will have, if it can have many; 0 if not.
    pub fn response_size(&self, request: &Request) -> usize {
        of_answer(&self.tree, request)
    }
}

/// The same by a tree.
pub(crate) fn of_answer(tree: &Tree, request: &Request) -> usize {
    match request {
        Request::GetData { path, .. } => tree.node(place(path)).map_or(0, |node| node.data.len()),
        Request::GetChildren { path, .. } => response::list_size(tree, place(path)),
        Request::MultiRead(parts) => {
            let sizes = parts.iter().map(|part| of_answer(tree, part));
            sizes.fold(0, usize::saturating_add)
        }
        Request::KeeperRead(KeeperRead {
            path,
            list: KeeperList::Filtered(_),
            ..
        }) => response::list_size(tree, path),
        // To count them costs as much as to list them.
        Request::GetEphemerals { .. } | Request::KeeperRead(_) => usize::MAX,
        _ => 0,
    }
}

/// An empty path is the root's.
fn place(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}
