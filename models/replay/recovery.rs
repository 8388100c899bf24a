//! Checks that a restarted server recovered everything that was durable.
//!
//! After a crash, the disk holds the last durable state, the state after one of the pending saves,
//! or an intermediate state between two consecutive saves.
//!
//! Spec: `spec/6-server.md`.

use service::ZooKeeper;
use types::Zxid;
use zab::{Entry, History, Storage};

/// Describes how the recovered storage `found` is invalid, if it is. `had` lists the last durable
/// storage and then each pending save, oldest first.
pub fn lost(had: &[&Storage<ZooKeeper>], found: &Storage<ZooKeeper>) -> Option<String> {
    let (durable, newest) = (*had.first()?, *had.last()?);
    let accepted = [durable, found, newest].map(|storage| storage.accepted_epoch);
    let current = [durable, found, newest].map(|storage| storage.current_epoch);
    for (name, [least, epoch, most]) in [("accepted", accepted), ("current", current)] {
        if epoch < least {
            return Some(format!(
                "{name} epoch {least} was durable, but {epoch} was recovered"
            ));
        }
        if epoch > most {
            return Some(format!(
                "{name} epoch {epoch} was recovered, but the last saved one was {most}"
            ));
        }
    }
    let steps = had.windows(2).map(|pair| (pair[0], pair[1]));
    let possible = steps
        .chain([(durable, durable)])
        .any(|(a, b)| is_intermediate(&a.history, &b.history, &found.history));
    let (end, last) = (found.history.last_zxid(), durable.history.last_zxid());
    (!possible).then(|| {
        format!("the history up to {last} was durable, but the recovered one ends at {end}")
    })
}

/// Returns whether a disk can hold `found` while it changes from `a` to `b`. Either `a` is
/// truncated to the last common transaction and the rest of `b` is appended, or the snapshot of `b`
/// replaces `a` atomically.
fn is_intermediate(
    a: &History<ZooKeeper>,
    b: &History<ZooKeeper>,
    found: &History<ZooKeeper>,
) -> bool {
    let end = found.last_zxid();
    let parts = last_common(a, b);
    let in_a = end >= parts.unwrap_or(a.last_zxid()) && begins_with(a, found);
    let in_b = end >= parts.unwrap_or(b.snapshot().zxid) && begins_with(b, found);
    in_a || in_b
}

/// Returns the last transaction that two histories have in common, if one is known.
fn last_common(a: &History<ZooKeeper>, b: &History<ZooKeeper>) -> Option<Zxid> {
    if b.contains(a.last_zxid()) {
        return Some(a.last_zxid());
    }
    let last = b.entries().iter().rev().map(|entry| entry.zxid);
    last.chain([b.start()]).find(|zxid| a.contains(*zxid))
}

/// Returns whether `found` is a prefix of `whole`. Only the transactions that both retain are
/// compared.
fn begins_with(whole: &History<ZooKeeper>, found: &History<ZooKeeper>) -> bool {
    let known = whole.start().max(found.start());
    let end = found.last_zxid();
    let up_to_end = |entry: &&Entry<_>| entry.zxid <= end;
    whole.contains(end)
        && whole
            .after(known)
            .take_while(up_to_end)
            .eq(found.after(known))
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Epoch;
    use zab::Snapshot;
    use znode::{SessionId, Tree, Txn, TxnBody};

    fn storage(epoch: u32, entries: &[(u32, u32)]) -> Storage<ZooKeeper> {
        let mut storage = Storage {
            accepted_epoch: Epoch(epoch),
            current_epoch: Epoch(epoch),
            ..Storage::default()
        };
        for (epoch, counter) in entries {
            let txn = Txn {
                session: SessionId(1),
                cxid: 0,
                time: 0,
                body: TxnBody::Error(None),
                digest: None,
            };
            storage
                .history
                .append(Zxid::new(Epoch(*epoch), *counter), txn.into());
        }
        storage
    }

    #[test]
    fn restart_recovers_the_durable_state_or_a_prefix_of_the_pending_saves() {
        let durable = storage(1, &[(1, 1), (1, 2)]);
        let pending = storage(1, &[(1, 1), (1, 2), (1, 3), (1, 4)]);
        for (found, valid) in [
            (&durable, true),
            (&storage(1, &[(1, 1), (1, 2), (1, 3)]), true),
            (&pending, true),
            (&storage(1, &[(1, 1)]), false),
            (&storage(1, &[(1, 2)]), false),
            (&storage(1, &[(1, 1), (1, 2), (1, 4)]), false),
            (
                &storage(1, &[(1, 1), (1, 2), (1, 3), (1, 4), (1, 5)]),
                false,
            ),
            (&storage(0, &[(1, 1), (1, 2)]), false),
            (&storage(2, &[(1, 1), (1, 2)]), false),
        ] {
            assert_eq!(
                lost(&[&durable, &pending], found).is_none(),
                valid,
                "{found:?}"
            );
        }
        assert!(lost(&[&durable], &storage(1, &[(1, 1), (1, 2), (1, 3)])).is_some());
    }

    #[test]
    fn restart_during_a_truncation_recovers_at_least_the_common_prefix() {
        let long = storage(1, &[(1, 1), (1, 2), (1, 3)]);
        let other = storage(1, &[(1, 1), (2, 1), (2, 2)]);
        for (found, valid) in [
            (storage(1, &[(1, 1), (1, 2)]), true),
            (storage(1, &[(1, 1)]), true),
            (storage(1, &[(1, 1), (2, 1)]), true),
            (storage(1, &[(1, 1), (1, 2), (2, 1)]), false),
            (storage(1, &[]), false),
        ] {
            assert_eq!(lost(&[&long, &other], &found).is_none(), valid, "{found:?}");
        }
    }

    #[test]
    fn restart_during_a_snapshot_install_recovers_the_old_or_the_new_history() {
        let old = storage(1, &[(1, 1), (1, 2)]);
        let mut new = storage(1, &[]);
        let snapshot = |counter| Snapshot {
            zxid: Zxid::new(Epoch(2), counter),
            state: Tree::default(),
        };
        new.history = History::from_snapshot(snapshot(5));
        assert_eq!(lost(&[&old, &new], &old), None);
        assert_eq!(lost(&[&old, &new], &new), None);
        assert!(lost(&[&old, &new], &storage(1, &[(1, 1)])).is_some());
        new.history = History::from_snapshot(snapshot(4));
        assert!(lost(&[&old, &storage(1, &[])], &new).is_some());
    }
}
