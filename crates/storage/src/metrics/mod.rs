//! Measurements of the disk: its health, and the distributions of latencies and sizes.

mod disk_monitor;
mod distribution;

pub use disk_monitor::DiskMonitor;
pub use distribution::{Aggregate, Distribution};
