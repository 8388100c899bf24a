//! Messages, histories and roles in words, as logs, traces and transcripts show them.
//!
//! Spec: `spec/8-reports.md`. What it must never do: leave out what tells two messages apart that mean different things.

use super::{
    Broadcast, Difference, Election, Entry, Follower, Leader, Message, Notification, Payload,
    PeerState, Role, Stage,
};
use std::fmt::{self, Display, Formatter};
use types::Round;

/// So many transactions are listed one by one; of more, the first and the last.
const LISTED: usize = 8;

/// The same words as in ZooKeeper's logs, where it has the message.
impl<P: Payload> Display for Message<P> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Notification(notification) => write!(f, "Notification({notification})"),
            Self::FollowerInfo(crate::FollowerInfo { accepted_epoch }) => {
                write!(f, "FollowerInfo(accepted {accepted_epoch})")
            }
            Self::NewEpoch(crate::NewEpoch {
                epoch,
                current_epoch,
                last_zxid,
                ..
            }) => {
                write!(
                    f,
                    "NewEpoch({epoch}, leader has {current_epoch}/{last_zxid})"
                )
            }
            Self::AckEpoch(crate::AckEpoch {
                epoch,
                current_epoch,
                last_zxid,
                promise,
                newer,
                ..
            }) => {
                write!(f, "AckEpoch({epoch}, has {current_epoch}/{last_zxid}")?;
                if !promise {
                    f.write_str(", no promise")?;
                }
                if let Some(step) = newer {
                    write!(f, ", here is {step}")?;
                }
                f.write_str(")")
            }
            Self::Reject(crate::Rejection {
                epoch, divergence, ..
            }) => write!(f, "Reject(epoch {epoch}: {divergence})"),
            Self::Sync(crate::SyncStep { epoch, step, .. }) => write!(f, "{step} of epoch {epoch}"),
            Self::NewLeader(crate::NewLeader {
                epoch,
                last_zxid,
                counts,
                ..
            }) => {
                let counts = Counts(*counts);
                write!(f, "NewLeader({epoch}, begins with {last_zxid}{counts})")
            }
            Self::Propose(crate::Proposal {
                epoch,
                after,
                entry,
            }) => {
                let entry = entries::<P>([entry]);
                write!(f, "Propose(epoch {epoch}, {entry} after {after})")
            }
            Self::Ack(crate::Ack { epoch, zxid }) => write!(f, "Ack(epoch {epoch}, up to {zxid})"),
            Self::Commit(crate::Commit {
                epoch,
                zxid,
                counts,
            }) => {
                let counts = Counts(*counts);
                write!(f, "Commit(epoch {epoch}, up to {zxid}{counts})")
            }
            Self::Inform(crate::Inform {
                epoch,
                after,
                entry,
            }) => {
                let entry = entries::<P>([entry]);
                write!(f, "Inform(epoch {epoch}, {entry} after {after})")
            }
        }
    }
}

/// Whether the acknowledgements of the receiver count in a quorum; nothing if they do.
struct Counts(bool);

impl Display for Counts {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0 { "" } else { ", you do not count yet" })
    }
}

impl Display for Notification {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let round = self.round;
        match self.peer_state {
            PeerState::Looking(vote) => write!(
                f,
                "round {round}, votes for {} with {}/{}",
                vote.leader, vote.current_epoch, vote.last_zxid
            ),
            PeerState::Asking => f.write_str("who leads?"),
            PeerState::Following(leader) => write!(f, "round {round}, follows {leader}"),
            PeerState::Leading { established: true } => {
                write!(f, "round {round}, leads, established")
            }
            PeerState::Leading { established: false } => write!(f, "round {round}, leads"),
        }
    }
}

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

/// Transactions with their zxids, in a line.
pub fn entries<'a, P: Payload>(of: impl IntoIterator<Item = &'a Entry<P::Txn>>) -> String {
    let of: Vec<_> = of.into_iter().collect();
    let one = |entry: &Entry<P::Txn>| format!("{}={}", entry.zxid, P::describe(&entry.txn));
    match of[..] {
        [] => "-".to_owned(),
        [first, .., last] if of.len() > LISTED => {
            format!("{} ... {}, {} in all", one(first), one(last), of.len())
        }
        _ => of.into_iter().map(one).collect::<Vec<_>>().join(" "),
    }
}

impl<P: Payload> Display for Role<P> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            // Without rounds the election is held elsewhere.
            Self::Looking(Election {
                round: Round { count: 0, .. },
                ..
            }) => f.write_str("LOOKING"),
            Self::Looking(Election {
                round,
                vote,
                supporters,
            }) => {
                let with: Vec<_> = supporters.iter().map(|id| id.to_string()).collect();
                let (leader, with) = (vote.leader, with.join(" "));
                write!(f, "LOOKING in round {round} for {leader} with {with}")
            }
            Self::Following(Follower {
                leader,
                epoch,
                serving,
                ..
            }) => {
                write!(f, "FOLLOWING {leader}")?;
                if let Some(epoch) = epoch {
                    write!(f, " in epoch {epoch}")?;
                }
                f.write_str(if *serving { ", serving" } else { "" })
            }
            Self::Leading(Leader { stage, .. }) => write!(f, "LEADING{stage}"),
        }
    }
}

impl<P: Payload> Display for Stage<P> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (stage, each): (String, Vec<String>) = match self {
            Self::Discovery { .. } => (", discovery".to_owned(), Vec::new()),
            Self::NewEpoch { epoch, reports } => (
                format!(", proposes epoch {epoch}"),
                reports
                    .iter()
                    .map(|(id, report)| match report.promised {
                        true => format!("{id} promised"),
                        false => format!("{id} cannot promise it"),
                    })
                    .collect(),
            ),
            Self::Broadcast(Broadcast {
                epoch,
                acked,
                established,
                ..
            }) => (
                format!(
                    " epoch {epoch}, {}",
                    if *established {
                        "established"
                    } else {
                        "synchronizes"
                    }
                ),
                acked
                    .iter()
                    .map(|(id, zxid)| format!("{id} has {zxid}"))
                    .collect(),
            ),
        };
        f.write_str(&stage)?;
        match each.is_empty() {
            true => Ok(()),
            false => write!(f, " ({})", each.join(", ")),
        }
    }
}
