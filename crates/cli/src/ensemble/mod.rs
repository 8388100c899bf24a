//! The commands that inspect or change a running ensemble.

pub(crate) mod move_leader;
pub(crate) mod ready;
pub(crate) mod set_members;
pub(crate) mod status;
pub(crate) mod version;
