//! The commands with which an operator finds a client that causes too much load, and stops it.

pub mod end_session;
pub mod limit;
pub mod shed;
pub mod top;
