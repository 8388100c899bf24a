//! Finds the intact records that follow a corrupt part of a log.
//!
//! The format has no delimiter that a client cannot write, so a value inside a corrupt record can
//! look like a valid record. A *run* of adjacent records is therefore trusted only if it fits:
//!
//! * The corrupt bytes before and after it each need a zxid of their own. A forged run fails this
//!   test if it lies in one or two corrupt records, whatever zxids it claims.
//! * It ends at the end of the file, or at something that can be a corrupt header. The rest of an
//!   enclosing record rarely looks like that.
//!
//! The digests are verified once more before a repaired history is written.
//!
//! Spec: `spec/server/storage.md`, R7.

use super::Bounds;
use super::records::is_possible;
use super::window::Window;
use crate::log::format::{HEADER, RECORD_HEADER_BYTES};
use keepright_types::Zxid;
use std::ops::Range;

/// Adjacent valid records.
struct Run {
    bytes: Range<usize>,
    first: Zxid,
    last: Zxid,
    /// Whether the zxids can be consecutive. Otherwise an original and a repeat look the same.
    is_ordered: bool,
}

/// Returns the byte ranges of the trusted runs after the corruption at `from`, starting with the
/// last. `previous` is the zxid before the corruption, and `zxid_in` decodes a body.
pub(super) fn trusted_runs(
    file: &mut Window,
    from: usize,
    previous: Zxid,
    bounds: Bounds,
    zxid_in: &dyn Fn(&[u8]) -> Option<Zxid>,
) -> Vec<Range<usize>> {
    let content = file.content_end(from);
    let from = from.max(HEADER.len());
    let stated_end = file.head(from).map(|(_, body)| body.end.saturating_add(1));
    // The first zxid that is known to lie beyond the run.
    let mut next = bounds.next_log;
    let mut trusted = Vec::new();
    for run in runs(file, from..content, zxid_in).into_iter().rev() {
        let fits_before = run.bytes.start == from || has_gap(previous, run.first);
        // A run that starts where the corrupt record claims to end is outside of that record.
        let is_outside = run.bytes.start == from || Some(run.bytes.start) == stated_end;
        let fits_after = if run.bytes.end == content {
            next.is_none_or(|next| run.last < next)
        } else if is_outside && trusted.is_empty() {
            // An interrupted write or a change in the preallocated zeros may follow.
            next.map_or(run.first <= bounds.durable, |next| run.last < next)
        } else {
            next.map_or(run.last < bounds.durable, |next| has_gap(run.last, next))
        };
        if run.is_ordered && fits_before && fits_after && can_be_header(file, run.bytes.end) {
            next = Some(run.first);
            trusted.push(run.bytes);
        }
    }
    trusted
}

/// Returns all runs in `range`, including those that lie inside a corrupt record.
fn runs(
    file: &mut Window,
    mut range: Range<usize>,
    zxid_in: &dyn Fn(&[u8]) -> Option<Zxid>,
) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    while let Some(start) = file.find_record(range.clone()) {
        let body = file.head(start).unwrap_or_default().1;
        let Some(zxid) = zxid_in(file.get(body.clone())) else {
            range.start = start + 1;
            continue;
        };
        range.start = body.end + 1;
        match runs.last_mut() {
            Some(run) if run.bytes.end == start => {
                run.is_ordered &= can_follow(run.last, zxid);
                run.bytes.end = range.start;
                run.last = zxid;
            }
            _ => runs.push(Run {
                bytes: start..range.start,
                first: zxid,
                last: zxid,
                is_ordered: true,
            }),
        }
    }
    runs
}

fn can_follow(previous: Zxid, next: Zxid) -> bool {
    next > previous && (next.counter() == 1 || !has_gap(previous, next))
}

/// Returns whether another zxid lies between the two.
fn has_gap(previous: Zxid, next: Zxid) -> bool {
    next.0.saturating_sub(previous.0) > 1
}

/// Returns whether the bytes at `offset` can be a header that was cut off, zeroed, made unreadable
/// or changed in one field.
fn can_be_header(file: &mut Window, offset: usize) -> bool {
    let head = file.head(offset);
    head.is_none_or(|(checksum, body)| is_possible(checksum) || file.has_end_marker(&body))
        || file.is_unreadable(offset..offset + RECORD_HEADER_BYTES)
}
