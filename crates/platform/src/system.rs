//! Facts about the machine.

use std::time::Duration;

/// Returns the name of the machine.
pub fn host_name() -> Option<String> {
    #[cfg(target_os = "linux")]
    return Some(read_proc("sys/kernel/hostname")?.trim().to_owned());
    #[cfg(not(target_os = "linux"))]
    sysinfo::System::host_name().ok()
}

/// Returns the id that Linux generated when it booted, and the time since then. Returns `None` on
/// other systems.
pub fn boot() -> Option<(u64, Duration)> {
    let id = read_proc("sys/kernel/random/boot_id")?;
    let id = u128::from_str_radix(&id.trim().replace('-', ""), 16).ok()?;
    let seconds = read_proc("uptime")?.split(' ').next()?.parse().ok()?;
    Some((
        (id >> 64) as u64 ^ id as u64,
        Duration::try_from_secs_f64(seconds).ok()?,
    ))
}

/// Reads a file below `/proc`. On other systems than Linux, that would be an ordinary directory.
pub(crate) fn read_proc(name: &str) -> Option<String> {
    let path = cfg!(target_os = "linux").then(|| format!("/proc/{name}"))?;
    std::fs::read_to_string(path).ok()
}
