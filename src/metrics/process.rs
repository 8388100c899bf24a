//! Process metrics from the operating system, under the standard Prometheus names.
//!
//! A value that the system does not provide is omitted.
//!
//! Spec: `spec/server/server.md`.

use super::{Metrics, Value};
use nix::sys::resource::{Resource, UsageWho, getrlimit, getrusage};
use std::fs;

/// Returns the number of open file descriptors, if it is available.
pub fn open_files() -> Option<i64> {
    const FILES: &str = "/proc/self/fd";
    // Since Linux 6.2, the directory's size is the number of descriptors. On older kernels, count
    // the entries and subtract the descriptor of the listing itself.
    let files = match fs::metadata(FILES).ok()?.len() {
        0 => fs::read_dir(FILES).ok()?.count().saturating_sub(1) as u64,
        files => files,
    };
    i64::try_from(files).ok()
}

/// Returns the limit on open file descriptors.
pub fn max_files() -> Option<i64> {
    let (soft, _) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    Some(i64::try_from(soft).unwrap_or(i64::MAX))
}

impl Metrics {
    /// Appends the CPU time, memory use and file descriptor counts of this process.
    pub fn add_process(&mut self) {
        if let Ok(usage) = getrusage(UsageWho::RUSAGE_SELF) {
            let time = usage.user_time() + usage.system_time();
            let seconds = time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6;
            self.add("process_cpu_seconds_total", Value::Total(seconds));
        }
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let memory = |key: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(key))?;
            let kibibytes: i64 = line.split_whitespace().next()?.parse().ok()?;
            Some(kibibytes << 10)
        };
        self.optional_gauge("process_resident_memory_bytes", memory("VmRSS:"));
        self.optional_gauge("process_virtual_memory_bytes", memory("VmSize:"));
        self.optional_gauge("process_open_fds", open_files());
        self.optional_gauge("process_max_fds", max_files());
    }
}
