//! What changed from one history to the next.
//!
//! Spec: `spec/6-server.md`, "Storage"; it rests on the invariant that a history is identified by its
//! last zxid. What it must never do: take two histories for the same beyond their common part.

use types::Zxid;
use zab::{History, Payload};

/// How the log becomes that of the next history. After the step, every transaction of the next
/// history above the zxid is to be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogChange {
    /// The log holds the beginning, up to this zxid.
    Append(Zxid),
    /// What lies above this zxid is removed first.
    Truncate(Zxid),
    /// The log has nothing of use: the snapshot, which lies at this zxid, takes its place.
    Replace(Zxid),
}

/// Compares in the time that the change takes (times a logarithm), not that of the histories.
pub(super) fn diff<P: Payload>(previous: &History<P>, next: &History<P>) -> LogChange {
    let last = previous.last_zxid();
    if next.contains(last) {
        return LogChange::Append(last);
    }
    match common(previous, next) {
        Some(zxid) => LogChange::Truncate(zxid),
        None => LogChange::Replace(next.snapshot().zxid),
    }
}

/// The last zxid of the common part, or `None` if the histories do not overlap.
fn common<P: Payload>(previous: &History<P>, next: &History<P>) -> Option<Zxid> {
    let (mut here, mut there) = (previous, next);
    let mut zxid = here.last_zxid();
    loop {
        // Each floor is at or below the one before, so this ends: at a zxid that both hold, or below
        // the start of one.
        zxid = there.floor(zxid)?;
        if here.contains(zxid) {
            return Some(zxid);
        }
        std::mem::swap(&mut here, &mut there);
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Op, Script};
    use super::*;
    use types::Epoch;

    #[test]
    fn what_two_histories_have_in_common_stays_in_the_log() {
        let mut script = Script::new();
        let mut last = script.step(Op::Append(3)).history;
        let [end, cut] = [3, 2].map(|counter| Zxid::new(Epoch(1), counter));
        for (op, change) in [
            (Op::Append(1), LogChange::Append(end)),
            (Op::TruncateAndAppend(2, 1), LogChange::Truncate(cut)),
            (
                Op::Replace(0, false),
                LogChange::Replace(Zxid::new(Epoch(3), 1)),
            ),
        ] {
            let next = script.step(op).history;
            assert_eq!(diff(&last, &next), change);
            last = next;
        }
    }

    #[test]
    fn a_transaction_that_one_history_alone_has_is_not_common_though_the_other_goes_beyond() {
        let [mine, theirs] = [(2, 3), (1, 2)].map(|(count, epoch)| {
            let mut script = Script::new();
            script.step(Op::Append(count));
            (script.epoch, script.counter) = (Epoch(epoch), 0);
            script.step(Op::Append(1)).history
        });
        let common = LogChange::Truncate(Zxid::new(Epoch(1), 1));
        assert_eq!(diff(&mine, &theirs), common);
        assert_eq!(diff(&theirs, &mine), common);
    }
}
