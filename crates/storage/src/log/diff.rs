//! Computes how the log must change to get from one history to the next.
//!
//! The comparison relies on the invariant that two histories that contain the same zxid are
//! identical up to that zxid.
//!
//! Spec: `spec/server/storage.md`.

use keepright_types::Zxid;
use keepright_zab::{History, Payload};

/// The first step of updating the log. After it, every transaction of the next history above the
/// given zxid must be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogChange {
    /// The log is a prefix of the next history and ends at this zxid.
    Append(Zxid),
    /// The transactions above this zxid must be removed.
    Truncate(Zxid),
    /// The log shares nothing with the next history. The snapshot at this zxid replaces it.
    Replace(Zxid),
}

/// Compares two histories in O(d log n) time, where d is the size of their difference.
pub(crate) fn diff<P: Payload>(previous: &History<P>, next: &History<P>) -> LogChange {
    let last = previous.last_zxid();
    if next.contains(last) {
        return LogChange::Append(last);
    }
    match common(previous, next) {
        Some(zxid) => LogChange::Truncate(zxid),
        None => LogChange::Replace(next.snapshot().zxid),
    }
}

/// Returns the last zxid of the common prefix, or `None` if the histories do not overlap.
fn common<P: Payload>(previous: &History<P>, next: &History<P>) -> Option<Zxid> {
    let mut here = previous;
    let mut there = next;
    let mut zxid = here.last_zxid();
    loop {
        // The zxid never increases, so the loop ends at a zxid that both histories contain, or
        // below the start of one of them.
        zxid = there.floor(zxid)?;
        if here.contains(zxid) {
            return Some(zxid);
        }
        std::mem::swap(&mut here, &mut there);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Op, Script};
    use keepright_types::Epoch;

    #[test]
    fn common_prefix_stays_in_the_log() {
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
    fn transaction_in_only_one_history_is_not_common_even_if_the_other_is_longer() {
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
