//! Process metrics from the operating system, under the standard Prometheus names.
//!
//! A value that the system does not provide is omitted.
//!
//! Spec: `spec/server/monitoring.md`.

use super::{Metrics, Value};
use keepright_platform::usage;

/// Returns the number of open file descriptors, if it is available.
pub fn open_files() -> Option<i64> {
    usage::open_files().map(signed)
}

/// Returns the limit on open file descriptors.
pub fn max_files() -> Option<i64> {
    usage::max_files().map(signed)
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

impl Metrics {
    /// Appends the CPU time, memory use and file descriptor counts of this process.
    pub fn add_process(&mut self) {
        if let Some(time) = usage::cpu_time() {
            let seconds = time.as_micros() as f64 / 1e6;
            self.add("process_cpu_seconds_total", Value::Total(seconds));
        }
        let (resident, mapped) = usage::memory_bytes().unzip();
        self.optional_gauge("process_resident_memory_bytes", resident.map(signed));
        self.optional_gauge("process_virtual_memory_bytes", mapped.map(signed));
        self.optional_gauge("process_open_fds", open_files());
        self.optional_gauge("process_max_fds", max_files());
    }
}
