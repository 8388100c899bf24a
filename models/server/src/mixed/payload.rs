//! The data that the ZooKeeper actor replicates.

use keepright_service::migration::Replay;
use keepright_types::Zxid;
use keepright_zab::{Entry, Payload};

/// A payload whose transactions are only their zxids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Zxids;

impl Payload for Zxids {
    type Txn = ();
    type Snapshot = Vec<Zxid>;

    fn noop() -> Option<()> {
        Some(())
    }
}

impl Replay for Zxids {
    fn replay(state: &mut Vec<Zxid>, entry: &Entry<()>) {
        if !state.contains(&entry.zxid) {
            state.push(entry.zxid);
        }
    }
}
