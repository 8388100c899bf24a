//! Estimates the size of a response, so that the server can delay requests from a slow client.
//!
//! An estimate costs only a few tree lookups.

use crate::requests::response;
use keepright_data::jute;
use keepright_data::jute::{Class, KeeperList, KeeperRead, MultiResult, Request, Response};
use keepright_data::znode::Tree;

/// Estimates the size in bytes of the response that `tree` gives to `request`.
pub fn of_response(tree: &Tree, request: &Request) -> usize {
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
        // An ACL is usually small.
        Request::GetAcl { .. } => 0,
        // An estimate would cost as much as the response itself, so assume the worst.
        _ if depends_on_tree(request) => usize::MAX,
        _ => 0,
    }
}

/// Returns whether a write can make the response to `request` large.
pub fn depends_on_tree(request: &Request) -> bool {
    request.class() == Class::LargeRead
}

/// Returns the size in bytes of the response to a read. Fields of a fixed size are approximated.
pub fn of_built(response: &Response) -> usize {
    /// The size of a length prefix.
    const PREFIX: usize = 4;
    /// The size of a stat, plus the header of a result in a multiRead.
    const STAT: usize = 80;
    let of_names = |names: &[String]| names.iter().map(|name| PREFIX + name.len()).sum::<usize>();
    let of_listed = |listed: &jute::Listed| {
        let data = listed.data.iter().map(|data| PREFIX + data.len());
        of_names(&listed.names) + listed.stats.len() * STAT + data.sum::<usize>()
    };
    let of_result = |result: &MultiResult| match result {
        MultiResult::Data(data, _) => STAT + data.len(),
        MultiResult::Children(names) | MultiResult::ChildrenAndStat(names, _) => {
            STAT + of_names(names)
        }
        MultiResult::Listed(listed) => STAT + of_listed(listed),
        _ => STAT,
    };
    STAT + match response {
        Response::Data(data, _) => data.len(),
        Response::Children(names)
        | Response::ChildrenAndStat(names, _)
        | Response::Ephemerals(names) => of_names(names),
        Response::Acl(acl, _) => acl
            .iter()
            .map(|entry| 3 * PREFIX + entry.who.scheme.len() + entry.who.id.len())
            .sum(),
        Response::Listed(listed) => of_listed(listed),
        Response::Multi(results) => results.iter().map(of_result).sum(),
        Response::Empty
        | Response::Path(_)
        | Response::NoPath
        | Response::PathAndStat(..)
        | Response::Stat(_)
        | Response::Sasl(_)
        | Response::WatchAdded
        | Response::Count(_)
        | Response::WhoAmI(_) => 0,
    }
}

/// Maps the empty path to the root.
fn root_if_empty(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}
