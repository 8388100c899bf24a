//! The four-letter commands, and the commands of the AdminServer.

pub(crate) mod admin_commands;
pub(crate) mod four_letter;
pub(crate) mod listings;
pub(crate) mod quorum;
pub(crate) mod watch_listing;
