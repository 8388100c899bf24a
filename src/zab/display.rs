//! Text forms of messages, histories and roles, for logs, traces and transcripts.
//!
//! Spec: `spec/8-reports.md`.

use crate::history::{Difference, Entry, Payload};
use crate::message::{
    Ack, AckEpoch, Commit, FollowerInfo, Inform, Message, NewEpoch, NewLeader, Proposal, Rejection,
    SyncStep,
};
use crate::state::{Broadcast, Follower, Leader, Role, Stage};
use crate::vote::{Election, Notification, PeerState};
use std::fmt::{self, Display, Formatter};
use types::Round;

/// The maximum number of transactions that are listed. A longer list shows only its first and last
/// transaction.
const MAX_LISTED: usize = 8;

/// Uses the names from ZooKeeper's logs where ZooKeeper has the same message.
impl<P: Payload> Display for Message<P> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Notification(notification) => write!(f, "Notification({notification})"),
            Self::FollowerInfo(FollowerInfo { accepted_epoch }) => {
                write!(f, "FollowerInfo(accepted {accepted_epoch})")
            }
            Self::NewEpoch(NewEpoch {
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
            Self::AckEpoch(AckEpoch {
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
            Self::Reject(Rejection {
                epoch, divergence, ..
            }) => write!(f, "Reject(epoch {epoch}: {divergence})"),
            Self::Sync(SyncStep { epoch, step, .. }) => write!(f, "{step} of epoch {epoch}"),
            Self::NewLeader(NewLeader {
                epoch,
                last_zxid,
                counts,
                ..
            }) => {
                let counts = Counts(*counts);
                write!(f, "NewLeader({epoch}, begins with {last_zxid}{counts})")
            }
            Self::Propose(Proposal {
                epoch,
                after,
                entry,
            }) => {
                let entry = entries::<P>([entry]);
                write!(f, "Propose(epoch {epoch}, {entry} after {after})")
            }
            Self::Ack(Ack { epoch, zxid }) => write!(f, "Ack(epoch {epoch}, up to {zxid})"),
            Self::Commit(Commit {
                epoch,
                zxid,
                counts,
            }) => {
                let counts = Counts(*counts);
                write!(f, "Commit(epoch {epoch}, up to {zxid}{counts})")
            }
            Self::Inform(Inform {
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

/// Displays a note if the receiver does not count toward a quorum, and nothing otherwise.
struct Counts(bool);

impl Display for Counts {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0 { "" } else { ", not counted yet" })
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

impl<P: Payload> Display for Role<P> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            // The round stays zero if elections are external.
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
                    .map(|(id, report)| {
                        if report.promised {
                            format!("{id} promised")
                        } else {
                            format!("{id} cannot promise it")
                        }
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
        if each.is_empty() {
            Ok(())
        } else {
            write!(f, " ({})", each.join(", "))
        }
    }
}
