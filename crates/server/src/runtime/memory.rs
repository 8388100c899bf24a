//! Compares the real memory of the process with its limit.
//!
//! The limit on data leaves space for two trees, but the allocator cannot move a value. After
//! deletes, the memory between the remaining values may be unusable for values of another size. A
//! server therefore also measures its resident memory, and reacts in three steps:
//!
//! | condition | reaction |
//! | --- | --- |
//! | with a second tree, it would exceed 85 % | the data must not grow |
//! | it exceeds 70 %, and has old versions of the tree | slow readers lose those versions |
//! | it exceeds 80 % | large values must not be replaced |
//!
//! A delete makes the second tree smaller, so a cleanup helps even if no memory is released.
//!
//! Spec: `spec/service/admission.md`.

use keepright_service::capacity::{MemoryPressure, Resources};
use std::time::{Duration, Instant};

const SHORT_PERCENT: u64 = 85;
const RELEASE_PERCENT: u64 = 70;
const CRITICAL_PERCENT: u64 = 80;
/// A level of pressure ends when the use is this many percent of the limit below its start.
const HYSTERESIS_PERCENT: u64 = 2;
/// The memory that a learner needs while it receives a tree, in addition to that tree.
const TRANSFER_BYTES: u64 = 16 << 20;
/// A configured memory below this size limits only the data, because the process itself needs more.
const MIN_MEASURED_BYTES: u64 = 128 << 20;
/// The times between two measurements, while a tree may change and while none does.
const BUSY_INTERVAL: Duration = Duration::from_millis(20);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// One measurement, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// The resident memory of the process, without the pages of files.
    pub(crate) resident: u64,
    /// The part of it that all versions of the tree take.
    pub(crate) all_trees: u64,
    /// The logical size of the current tree.
    pub(crate) logical_size: u64,
}

/// The reaction to a measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) pressure: MemoryPressure,
    /// Whether old versions of the tree must be dropped as soon as possible.
    pub(crate) must_release: bool,
}

/// Schedules and judges the measurements.
pub(crate) struct MemoryMonitor {
    /// The limit that the operating system enforces.
    pub(crate) system_limit: Option<u64>,
    measured_at: Instant,
}

impl MemoryMonitor {
    pub(crate) fn new(now: Instant, system_limit: Option<u64>) -> Self {
        Self {
            system_limit,
            measured_at: now,
        }
    }

    /// Returns whether to measure now.
    pub(crate) fn take_due(&mut self, now: Instant, is_busy: bool) -> bool {
        let interval = if is_busy {
            BUSY_INTERVAL
        } else {
            IDLE_INTERVAL
        };
        let is_due = now >= self.measured_at + interval;
        if is_due {
            self.measured_at = now;
        }
        is_due
    }

    /// Judges a measurement. `resources` has the previous pressure.
    pub(crate) fn judge(&self, resources: Resources, usage: Usage) -> Verdict {
        let Some(configured) = resources.memory_bytes else {
            return Verdict::default();
        };
        let limit = (configured.max(MIN_MEASURED_BYTES)).min(self.system_limit.unwrap_or(u64::MAX));
        let exceeds = |bytes: u64, percent: u64| bytes > limit / 100 * percent;
        let margin = |level| HYSTERESIS_PERCENT * u64::from(resources.pressure >= level);

        // Pages and size classes add up to a quarter to most trees.
        let tree = usage.logical_size / 4 * 5;
        // An operator who raises the limit gives up the space for a second tree.
        let is_raised = resources.data_bytes_in_memory() > Some(Resources::safe_data_bytes(limit));
        let second = if is_raised { 0 } else { tree + TRANSFER_BYTES };
        let old_versions = usage.all_trees.saturating_sub(tree);
        let projected = usage.resident + second.saturating_sub(old_versions);

        let critical = CRITICAL_PERCENT - margin(MemoryPressure::Critical);
        let pressure = if exceeds(usage.resident, critical) {
            MemoryPressure::Critical
        } else if exceeds(projected, SHORT_PERCENT - margin(MemoryPressure::Short)) {
            MemoryPressure::Short
        } else {
            MemoryPressure::Normal
        };
        Verdict {
            pressure,
            must_release: old_versions > 0 && exceeds(usage.resident, RELEASE_PERCENT),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use MemoryPressure::{Critical, Normal, Short};

    /// Judges a server with 1,000 MiB. All sizes are in MiB.
    fn judge(resources: Resources, [resident, all_trees, logical_size]: [u64; 3]) -> Verdict {
        let usage = Usage {
            resident: resident << 20,
            all_trees: all_trees << 20,
            logical_size: logical_size << 20,
        };
        let resources = Resources {
            memory_bytes: Some(1000 << 20),
            ..resources
        };
        MemoryMonitor::new(Instant::now(), Some(1000 << 20)).judge(resources, usage)
    }

    #[test]
    fn verdict_depends_on_the_space_for_a_second_tree() {
        for (case, sizes, pressure, must_release) in [
            ("a full tree", [400, 350, 300], Normal, false),
            ("a second version", [690, 640, 300], Normal, false),
            ("that version grows", [750, 700, 300], Normal, true),
            ("a third version", [810, 760, 300], Critical, true),
            ("fragmentation", [600, 290, 250], Short, false),
            ("a cleanup releases nothing", [600, 120, 100], Normal, false),
        ] {
            let expected = Verdict {
                pressure,
                must_release,
            };
            assert_eq!(judge(Resources::default(), sizes), expected, "{case}");
        }
    }

    #[test]
    fn pressure_ends_below_the_use_at_which_it_starts() {
        for (pressure, sizes) in [(Short, [525, 280, 240]), (Critical, [790, 0, 0])] {
            let before = Resources {
                pressure,
                ..Resources::default()
            };
            assert_eq!(judge(before, sizes).pressure, pressure);
            assert_eq!(judge(Resources::default(), sizes).pressure, Normal);
        }
    }

    #[test]
    fn raised_limit_needs_no_space_for_a_second_tree() {
        let raised = Resources {
            data_bytes: Some(700 << 20),
            ..Resources::default()
        };
        assert_eq!(judge(raised, [750, 690, 600]).pressure, Normal);
        assert_eq!(judge(raised, [810, 740, 650]).pressure, Critical);
    }
}
