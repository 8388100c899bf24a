//! Reads the present state of a subtree with client requests. The result is not atomic.

use super::{Subtree, Znode, belongs_to};
use anyhow::{Result, bail};
use keepright_client::{RequestError, Session, requests};
use keepright_data::jute::{Request, Response};
use keepright_data::znode::{ErrorCode, Lifetime, acl, path};
use keepright_platform::errln;
use std::collections::BTreeSet;

/// The number of znodes whose requests are pipelined.
pub const BATCH_SIZE: usize = 256;
pub const NO_NODE: RequestError = RequestError::Rejected(ErrorCode::NoNode);
const NO_AUTH: RequestError = RequestError::Rejected(ErrorCode::NoAuth);

/// Reads znodes, and ignores those that are deleted meanwhile.
pub struct Reader<'a, F> {
    pub session: &'a Session,
    /// Describes the error of a request for a path.
    pub describe: F,
}

impl<F: Fn(&RequestError, &str) -> anyhow::Error> Reader<'_, F> {
    /// Copies the znodes that [belong to](belongs_to) `root`.
    pub fn copy(&self, root: &str) -> Result<Subtree> {
        let mut paths = self.list(root.to_owned())?;
        paths.retain(|at| belongs_to(at, root));
        let (mut all, unreadable) = self.read_all(&paths)?;
        if let Some(at) = unreadable.first() {
            return Err((self.describe)(&NO_AUTH, at));
        }
        self.read_kinds(&mut all)?;
        Ok(all)
    }

    /// Returns `root` and all its descendants, parents before children.
    pub fn list(&self, root: String) -> Result<Vec<String>> {
        let mut all = vec![root];
        let mut listed = 0;
        while listed < all.len() {
            let batch = all[listed..].iter().take(BATCH_SIZE);
            for result in self.session.call_all(batch.map(requests::get_children)) {
                let parent = all[listed].clone();
                listed += 1;
                match result {
                    Ok(Response::Children(names)) => {
                        all.extend(names.iter().map(|name| path::join(&parent, name)));
                    }
                    Ok(_) | Err(NO_NODE) => {}
                    Err(error) => return Err((self.describe)(&error, &parent)),
                }
            }
        }
        Ok(all)
    }

    /// Copies those of the znodes that exist. Containers and TTL znodes appear to be persistent.
    /// Also returns the paths of those that this session may not read.
    pub fn read_all(&self, paths: &[String]) -> Result<(Subtree, BTreeSet<String>)> {
        let mut all = Subtree::new();
        let mut unreadable = BTreeSet::new();
        let reads = |at: &String| [requests::get_data(at), Request::GetAcl { path: at.clone() }];
        for batch in paths.chunks(BATCH_SIZE) {
            let results = self.session.call_all(batch.iter().flat_map(reads));
            for (at, results) in batch.iter().zip(results.chunks(2)) {
                let (data, stat, acl) = match results {
                    [Ok(Response::Data(data, stat)), Ok(Response::Acl(acl, _))] => {
                        (data, stat, acl)
                    }
                    [Err(NO_NODE), _] | [_, Err(NO_NODE)] => continue,
                    [Err(NO_AUTH), _] => {
                        unreadable.insert(at.clone());
                        continue;
                    }
                    [Err(error), _] | [_, Err(error)] => {
                        return Err((self.describe)(error, at));
                    }
                    _ => bail!("unexpected response for {at}"),
                };
                // The cversion counts creations and deletions, and may have overflowed.
                let twice_created = stat.cversion.wrapping_add(stat.num_children);
                let znode = Znode {
                    data: data.clone(),
                    acl: acl::shared(acl.clone()),
                    lifetime: Lifetime::of(stat.ephemeral_owner),
                    sequence: (twice_created.cast_unsigned() / 2).cast_signed(),
                    version: stat.version,
                    stat: *stat,
                };
                all.insert(at.clone(), znode);
            }
        }
        Ok((all, unreadable))
    }

    /// Finds out which of the znodes are containers or have a TTL.
    fn read_kinds(&self, all: &mut Subtree) -> Result<()> {
        let read = |at: &str| Request::GetStoredStat { path: at.into() };
        if !supports(self.session, &read("/"))? {
            errln!("warning: this server reports containers and TTL znodes as persistent znodes");
            return Ok(());
        }
        for batch in Vec::from_iter(all).chunks_mut(BATCH_SIZE) {
            let results = self.session.call_all(batch.iter().map(|(at, _)| read(at)));
            for ((at, znode), result) in batch.iter_mut().zip(results) {
                match result {
                    Ok(Response::Stat(stat)) => znode.lifetime = Lifetime::of(stat.ephemeral_owner),
                    Ok(_) | Err(NO_NODE) => {}
                    Err(error) => return Err((self.describe)(&error, at)),
                }
            }
        }
        Ok(())
    }
}

/// Returns whether the servers understand `probe`, which must change nothing. ZooKeeper does not
/// have keepright's own operations.
pub fn supports(session: &Session, probe: &Request) -> Result<bool> {
    use ErrorCode::{MarshallingError, Unimplemented};
    // Some servers close the connection without a response, but so does one that fails.
    for _ in 0..3 {
        match session.call(probe.clone()) {
            Err(RequestError::Rejected(MarshallingError | Unimplemented)) => {
                break;
            }
            Ok(_) | Err(RequestError::Rejected(_)) => return Ok(true),
            Err(RequestError::ConnectionLoss) => {}
            Err(error @ RequestError::NotConnected(_)) => return Err(error.into()),
        }
    }
    // If the server closes the connection now, this request fails instead of the caller's next one.
    let _ = session.call(requests::exists("/"));
    Ok(false)
}
