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
/// The time without a status after which a server withdraws its vote.
pub const CANDIDATE: Duration = Duration::from_secs(4);
/// The time limit for the discovery of a leader that has not failed before.
pub const DISCOVERY: Duration = Duration::from_secs(6);
/// The unit of the time for which a failed leader ranks last.
pub const PENALTY: Duration = Duration::from_secs(3);
