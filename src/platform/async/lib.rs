//! The calls that differ between Linux, macOS and Windows, and that need a Tokio runtime.
//!
//! The crate `keepright-platform` has all others.

mod signals;
mod udp;

pub use signals::{SignalAction, Signals};
pub use udp::Udp;
