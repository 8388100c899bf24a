//! The actions of the unbounded model.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use crate::bounded::model;
use crate::bounded::state::{Envelope, Process, World};
use search::intern::Interned;
use smallvec::SmallVec;
use std::fmt;
use types::{Epoch, ServerId};
use zab::{Role, Stage};

/// The crash or timeout that ends the role of a server, or `None` if the server is already LOOKING.
pub type RoleLoss = Option<model::Action>;
pub type RoleLosses = SmallVec<[RoleLoss; 3]>;

/// One step of the unbounded model. Most variants combine several steps of the bounded model.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// A single step of the bounded model.
    Step(model::Action),
    /// A server loses its role and joins the leader that sent the NewEpoch message `by`.
    Join {
        lost: RoleLoss,
        by: Interned<Envelope>,
    },
    /// A server with pending saves crashes and restarts.
    Restart(model::Action),
    /// Two servers lose their roles. A server that is a quorum by itself is listed twice. Only
    /// [`Self::BeginEpoch`] can follow. This is a separate step because many states become equal
    /// after it, so the ways to start an epoch are explored only once for all of them.
    StepDown([(ServerId, RoleLoss); 2]),
    /// A server starts the epoch after `accepted`. Renumbering removes the gaps between epochs, so
    /// both cases are explored: the new epoch has the next known number, or (`apart`) it lies in a
    /// gap before that number.
    BeginEpoch {
        server: ServerId,
        accepted: Epoch,
        apart: bool,
        /// The server that promises first. `None` if the leader is a quorum by itself or receives
        /// no promise.
        first: Option<ServerId>,
    },
    /// A leader proposes a new membership.
    Reconfigure(ServerId),
    /// A leader takes a snapshot and retains the transactions that `waits_for` has not
    /// acknowledged. It has disconnected any learners that are further behind.
    Compact {
        server: ServerId,
        waits_for: Option<ServerId>,
    },
}

/// Returns whether the state lies between [`Action::StepDown`] and [`Action::BeginEpoch`]. No
/// server can time out there, so an empty timeout budget marks such a state.
pub fn is_between_epochs(world: &World) -> bool {
    world.budget.timeouts == 0
}

/// Returns whether a server is a prospective leader that has not chosen its epoch yet.
pub fn discovers(process: &Process) -> bool {
    matches!(process.role(), Some(Role::Leading(leader)) if matches!(leader.stage, Stage::Discovery { .. }))
}

impl Action {
    /// Returns the step of the bounded model that represents this action in diagrams and trace
    /// files.
    pub fn step(self) -> model::Action {
        match self {
            Self::Step(step) | Self::Restart(step) => step,
            Self::Join { by, .. } => model::Action::Deliver(by),
            Self::StepDown([(_, first), (server, second)]) => {
                second.or(first).unwrap_or(model::Action::Heartbeat(server))
            }
            Self::BeginEpoch { server, .. } => model::Action::Elect {
                server,
                leader: server,
            },
            Self::Reconfigure(server) => model::Action::Write(server),
            Self::Compact { server, .. } => model::Action::Snapshot(server),
        }
    }
}

/// Describes the action in one line.
impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Step(step) => write!(f, "{step:?}"),
            Self::Restart(crash) => write!(f, "{crash:?}, and restarts"),
            Self::Join { lost, by } => {
                lost.iter().try_for_each(|lost| write!(f, "{lost:?}; "))?;
                write!(f, "server {} follows server {}: {:?}", by.dst, by.src, *by)
            }
            Self::StepDown([one, other]) => {
                let describe = |(server, lost): (ServerId, RoleLoss)| match lost {
                    Some(lost) => format!("{lost:?}"),
                    None => format!("server {server} is LOOKING"),
                };
                if one == other {
                    f.write_str(&describe(one))
                } else {
                    write!(f, "{}; {}", describe(one), describe(other))
                }
            }
            Self::BeginEpoch {
                server,
                accepted,
                apart,
                first,
            } => {
                let epoch = accepted.0 + 1;
                write!(f, "server {server} leads, and proposes epoch {epoch}")?;
                if apart {
                    f.write_str(" (the later epochs are renumbered)")?;
                }
                first.map_or(Ok(()), |first| write!(f, "; server {first} promises it"))
            }
            Self::Reconfigure(server) => write!(f, "server {server} proposes a new membership"),
            Self::Compact { waits_for, .. } => {
                write!(f, "{:?}", self.step())?;
                waits_for.map_or(Ok(()), |peer| {
                    write!(f, ", but retains the transactions that server {peer} lacks")
                })
            }
        }
    }
}
