//! Text forms of messages, roles and transactions, for logs, traces and transcripts.
//!
//! Spec: `spec/verification/reports.md`.

use crate::history::{Difference, Entry, Payload};
use crate::message::{Message, Proposal};
use crate::state::{Role, Stage};
use crate::status::{Fitness, PeerRole, Status};
use std::fmt::{self, Display, Formatter};

/// The maximum number of transactions that are listed. A longer list shows only its first and last
/// transaction.
const MAX_LISTED: usize = 8;

/// Uses the names from ZooKeeper's logs where ZooKeeper has the same message.
impl<P: Payload> Display for Message<P> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let counted = |counts| if counts { "" } else { ", not counted yet" };
        let proposal = |m: &Proposal<P>| {
            let batch = entries::<P>(&*m.batch);
            format!("epoch {}, {batch} after {}", m.epoch, m.after)
        };
        match self {
            Self::Status(m) => write!(f, "Status({m})"),
            Self::DiskReplaced(m) => {
                write!(f, "DiskReplaced(epoch {}, disk {})", m.epoch, m.disk_id)
            }
            Self::FollowerInfo(m) => write!(f, "FollowerInfo(accepted {})", m.accepted_epoch),
            Self::NewEpoch(m) => {
                let epoch = m.epoch;
                let current = m.current_epoch;
                let last = m.last_zxid;
                write!(f, "NewEpoch({epoch}, leader has {current}/{last})")
            }
            Self::AckEpoch(m) => {
                let epoch = m.epoch;
                let current = m.current_epoch;
                let last = m.last_zxid;
                write!(f, "AckEpoch({epoch}, has {current}/{last}")?;
                if !m.promise {
                    f.write_str(", no promise")?;
                }
                if let Some(step) = &m.newer {
                    write!(f, ", here is {step}")?;
                }
                f.write_str(")")
            }
            Self::Reject(m) => write!(f, "Reject(epoch {}: {})", m.epoch, m.divergence),
            Self::Sync(m) => write!(f, "{} of epoch {}", m.step, m.epoch),
            Self::NewLeader(m) => {
                let epoch = m.epoch;
                let last = m.last_zxid;
                let note = counted(m.counts);
                write!(f, "NewLeader({epoch}, begins with {last}{note})")
            }
            Self::Propose(m) => write!(f, "Propose({})", proposal(m)),
            Self::Ack(m) => {
                let note = if m.recovering { ", recovering" } else { "" };
                write!(f, "Ack(epoch {}, up to {}{note})", m.epoch, m.zxid)
            }
            Self::Commit(m) => {
                let note = counted(m.counts);
                write!(f, "Commit(epoch {}, up to {}{note})", m.epoch, m.zxid)
            }
            Self::Inform(m) => write!(f, "Inform({})", proposal(m)),
            Self::RepairRequest(m) => {
                let gaps = m.gaps.iter().take(MAX_LISTED);
                let gaps = gaps.map(|gap| format!("after {} up to {}", gap.after, gap.through));
                write!(f, "RepairRequest({})", Vec::from_iter(gaps).join(", "))
            }
            Self::RepairResponse(m) => match &m.step {
                Some(step) => write!(f, "RepairResponse({step})"),
                None => f.write_str("RepairResponse(no copy)"),
            },
            Self::Fetch(m) => write!(
                f,
                "Fetch(epoch {}, after {} up to {})",
                m.epoch, m.after, m.through
            ),
        }
    }
}

impl Display for Status {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.role {
            PeerRole::Looking(Some(candidate)) => write!(f, "votes for {candidate}")?,
            PeerRole::Looking(None) => f.write_str("no vote")?,
            PeerRole::Following(leader) => write!(f, "follows {leader}")?,
            PeerRole::Leading { .. } if self.is_serving => f.write_str("leads a quorum")?,
            PeerRole::Leading { .. } => f.write_str("leads")?,
        }
        let history = self.facts.history;
        write!(f, ", has {}/{}", history.current_epoch, history.last_zxid)?;
        f.write_str(match self.fitness {
            Fitness::Unable => ", cannot lead",
            Fitness::Stalled => ", needs a stalled disk",
            Fitness::Able => "",
        })?;
        if self.penalty > 0 {
            write!(f, ", penalty {}", self.penalty)?;
        }
        for peer in self.vetoes.iter() {
            write!(f, ", vetoes {peer}")?;
        }
        if let Some((successor, _)) = self.successor {
            write!(f, ", hands over to {successor}")?;
        }
        f.write_str(if self.is_successor {
            ", takes over"
        } else {
            ""
        })
    }
}

impl<P: Payload> Display for Role<P> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Looking => f.write_str("LOOKING"),
            Self::Following(follower) => {
                write!(f, "FOLLOWING {}", follower.leader)?;
                if let Some(epoch) = follower.epoch {
                    write!(f, " in epoch {epoch}")?;
                }
                f.write_str(if follower.serving { ", serving" } else { "" })
            }
            Self::Leading(leader) => write!(f, "LEADING{}", leader.stage),
        }
    }
}

impl<P: Payload> Display for Stage<P> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut learners = Vec::new();
        match self {
            Self::Discovery { .. } => f.write_str(", discovery")?,
            Self::NewEpoch { epoch, reports } => {
                write!(f, ", proposes epoch {epoch}")?;
                for (id, report) in reports {
                    learners.push(if report.promised {
                        format!("{id} promised")
                    } else {
                        format!("{id} cannot promise it")
                    });
                }
            }
            Self::Broadcast(broadcast) => {
                let progress = if broadcast.established {
                    "established"
                } else {
                    "synchronizes"
                };
                write!(f, " epoch {}, {progress}", broadcast.epoch)?;
                for (id, zxid) in &broadcast.acked {
                    learners.push(format!("{id} has {zxid}"));
                }
            }
        }
        if !learners.is_empty() {
            write!(f, " ({})", learners.join(", "))?;
        }
        Ok(())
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
