//! The durations of the timers in the models.

use std::time::Duration;

/// The heartbeat interval. It defines one round of the fair scheduler.
pub const HEARTBEAT: Duration = Duration::from_secs(1);
/// The time that a server waits for a better vote. A vote takes one round to arrive.
pub const FINALIZE: Duration = Duration::from_secs(2);
/// The peer timeout. It has as many rounds as ZooKeeper's usual syncLimit has ticks.
pub const PEER: Duration = Duration::from_secs(5);
/// The time limit for discovery and synchronization. It has as many rounds as ZooKeeper's usual
/// initLimit has ticks.
pub const ESTABLISH: Duration = Duration::from_secs(10);
/// The time for which an established leader waits for its stalled disk.
pub const DISK: Duration = Duration::from_secs(2);
