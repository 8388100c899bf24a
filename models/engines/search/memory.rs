//! Measures the memory that this process uses and may use.

use std::sync::{LazyLock, Mutex};
use sysinfo::{MemoryRefreshKind, Pid, ProcessRefreshKind, ProcessesToUpdate, System};

/// Returns 90 % of the memory of the machine or container in bytes, or `None` if it is unknown.
pub fn limit() -> Option<u64> {
    let mut system = System::new();
    system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
    let of_container = system.cgroup_limits().map(|limits| limits.total_memory);
    let total = of_container
        .into_iter()
        .chain([system.total_memory()])
        .filter(|total| *total > 0)
        .min()?;
    Some(total / 10 * 9)
}

/// Returns the resident memory of this process in bytes, or `None` if it is unknown.
pub fn used() -> Option<u64> {
    static SYSTEM: LazyLock<Mutex<(System, Option<Pid>)>> =
        LazyLock::new(|| Mutex::new((System::new(), sysinfo::get_current_pid().ok())));
    let mut guard = SYSTEM.lock().ok()?;
    let (system, pid) = &mut *guard;
    let pid = (*pid)?;
    let memory = ProcessRefreshKind::nothing().with_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, memory);
    Some(system.process(pid)?.memory())
}

/// Returns the peak resident memory of this process in bytes.
///
/// # Errors
/// Fails if the operating system does not report it.
pub fn peak() -> std::io::Result<u64> {
    platform::usage::peak_memory_bytes().ok_or(std::io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_uses_some_memory_and_may_use_more() {
        let used = used().expect("known");
        let limit = limit().expect("known");
        assert!(0 < used && used < limit, "{used} of {limit}");
        if cfg!(windows) {
            return;
        }
        let peak = peak().expect("known");
        // The system measures the current and the peak value differently.
        assert!(used / 2 < peak && peak < limit, "{used}, {peak} of {limit}");
    }
}
