//! The names that every protocol needs to define its actor, state its properties and describe its
//! states.

pub use crate::bounds::Bounds;
pub use crate::environment::{Ensemble, Envelope, World, client};
pub use crate::kind::Kind;
pub use crate::protocol::PropertyKind::{Agreement, Leadership, Progress, Stability, Validity};
pub use crate::protocol::{Claim, Describe, Invariant, Protocol, ProtocolInfo, Roles};
pub use crate::reachability::all_done;
pub use keepright_engine::explore::display::svg::LaneRole::{self, Follows, Idle, Leads};
pub use stateright::actor::{Actor, Id, Out};
