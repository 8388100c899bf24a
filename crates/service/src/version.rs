//! The ensemble version of a tree or a history, and the versions that the other servers support.
//!
//! The version is stored together with the ensemble's [secret], so it is replicated like any znode.
//! A tree without a secret has ZooKeeper's version.
//!
//! Spec: `spec/server/versions.md`.

use crate::payload::{TreePayload, internal_txn};
use crate::sessions::secret::{self, Secret};
use crate::{Service, ServingRole};
use keepright_data::znode::{Tree, TxnBody};
use keepright_types::ServerId;
use keepright_types::version::{Build, EnsembleVersion};
use keepright_zab::History;

/// Returns the ensemble version that is stored in `tree`.
pub fn of_tree(tree: &Tree) -> EnsembleVersion {
    Secret::of(tree).map_or(EnsembleVersion::ZOOKEEPER, |secret| secret.version)
}

/// Returns the ensemble version at the end of `history`, which may not be committed. This reads all
/// transactions after the snapshot.
pub fn of_history(history: &History<TreePayload>) -> EnsembleVersion {
    let snapshot = history.snapshot();
    let mut tree = snapshot.state.clone();
    for entry in history.after(snapshot.zxid) {
        for change in changes(&entry.txn.body) {
            // A change fails only if a fuzzy snapshot already includes it.
            let _ = tree.apply_unwatched(entry.zxid, &internal_txn(0, change.clone()));
        }
    }
    of_tree(&tree)
}

/// Returns whether a transaction may change the ensemble version.
pub(crate) fn is_changed_by(body: &TxnBody) -> bool {
    changes(body).next().is_some()
}

/// Iterates over the parts of a transaction that write the znode with the version.
fn changes(body: &TxnBody) -> impl Iterator<Item = &TxnBody> {
    use TxnBody::{Create, Delete, Multi, SetAcl, SetData};
    let parts = match body {
        Multi(parts) => parts,
        body => std::slice::from_ref(body),
    };
    parts.iter().filter(|part| match part {
        // The znode cannot be deleted before its child.
        Delete { path } => path.starts_with(secret::PATH),
        Create { path, .. } | SetData { path, .. } | SetAcl { path, .. } => path == secret::PATH,
        _ => false,
    })
}

impl Service {
    /// Returns the ensemble version after the last applied transaction.
    pub fn version(&self) -> EnsembleVersion {
        self.version
    }

    /// Records the versions that a new process of the server `peer` supports.
    pub fn on_build(&mut self, peer: ServerId, build: Build) {
        self.builds.insert(peer, build);
        if let ServingRole::Leader(leading) = &mut self.role {
            leading.builds.insert(peer, build);
            // The new process reports a mismatch again if its tree still differs.
            leading.differing.0.remove(peer);
        }
    }
}
