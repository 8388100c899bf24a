//! The calls that differ between Linux, macOS and Windows, and that need a Tokio runtime.
//!
//! The crate `keepright-platform` has all others.

mod signals;
mod timer;
mod udp;

pub use signals::{SignalAction, Signals};
pub use timer::{TaskTimer, ThreadTimer};
pub use udp::Udp;
