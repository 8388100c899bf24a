//! Estimates the size of a response, so that the server can delay requests from a slow client.
//!
//! An estimate costs only a few tree lookups.

use crate::{Service, requests::response};
use jute::{KeeperList, KeeperRead, Request};
use znode::Tree;

impl Service {
    /// Estimates the size of the response to `request` in bytes. Returns 0 for requests whose
    /// responses are always small.
    pub fn response_size(&self, request: &Request) -> usize {
        of_response(&self.tree, request)
    }
}

/// Estimates the size in bytes of the response that `tree` gives to `request`.
pub(crate) fn of_response(tree: &Tree, request: &Request) -> usize {
    match request {
        Request::GetData { path, .. } => tree
            .node(root_if_empty(path))
            .map_or(0, |node| node.data.len()),
        Request::GetChildren { path, .. } => response::list_size(tree, root_if_empty(path)),
        Request::MultiRead(parts) => {
            let sizes = parts.iter().map(|part| of_response(tree, part));
            sizes.fold(0, usize::saturating_add)
        }
        Request::KeeperRead(KeeperRead {
            path,
            list: KeeperList::Filtered(_),
            ..
        }) => response::list_size(tree, path),
        // An estimate would cost as much as the response itself, so assume the worst.
        Request::GetEphemerals { .. } | Request::KeeperRead(_) => usize::MAX,
        _ => 0,
    }
}

/// Maps the empty path to the root.
fn root_if_empty(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}
