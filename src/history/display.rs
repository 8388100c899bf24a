//! Text forms of transactions and differences, for logs, traces and transcripts.
//!
//! Spec: `spec/verification/reports.md`.

use crate::log::{Difference, Entry, Payload};
use std::fmt::{self, Display, Formatter};

/// The maximum number of transactions that are listed. A longer list shows only its first and last
/// transaction.
const MAX_LISTED: usize = 8;

impl<P: Payload> Display for Difference<P> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Diff { after, entries: of } => {
                write!(f, "DIFF(after {after}: {})", entries::<P>(of))
            }
            Self::Trunc { from, to } => write!(f, "TRUNC(from {from} to {to})"),
            Self::Snap {
                snapshot,
                entries: of,
            } => write!(f, "SNAP(at {}: {})", snapshot.zxid, entries::<P>(of)),
        }
    }
}

/// Formats transactions with their zxids on one line.
pub fn entries<'a, P: Payload>(of: impl IntoIterator<Item = &'a Entry<P::Txn>>) -> String {
    let of: Vec<_> = of.into_iter().collect();
    let one = |entry: &Entry<P::Txn>| format!("{}={}", entry.zxid, P::describe(&entry.txn));
    match of[..] {
        [] => "-".to_owned(),
        [first, .., last] if of.len() > MAX_LISTED => {
            format!("{} ... {}, {} in all", one(first), one(last), of.len())
        }
        _ => of.into_iter().map(one).collect::<Vec<_>>().join(" "),
    }
}
