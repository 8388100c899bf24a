//! The data directory as a whole: its layout, and the steps with which a server opens it.

pub(crate) mod aside;
pub(crate) mod data_dir;
pub(crate) mod examined_dir;
pub(crate) mod layout;
pub(crate) mod missing_logs;
pub(crate) mod pairing;
