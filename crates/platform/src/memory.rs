//! Finds the amount of memory that this process may use.
//!
//! The limit can be on any ancestor of the process's cgroup, such as a systemd slice. The crate
//! `sysinfo` reads only the root of the hierarchy.
//!
//! Spec: `spec/service/admission.md`.

#[cfg(target_os = "linux")]
use std::path::Path;

/// Returns the limit in bytes, if it is known.
pub fn limit() -> Option<u64> {
    measure().map(|(limit, _)| limit)
}

/// Returns the limit, and the bytes of it that all processes use apart from the page cache.
pub fn measure() -> Option<(u64, u64)> {
    #[cfg(target_os = "linux")]
    return detect(&|path| std::fs::read_to_string(path).ok());
    #[cfg(not(target_os = "linux"))]
    {
        let mut system = sysinfo::System::new().ok()?;
        system.refresh_memory_specifics(sysinfo::MemoryRefreshKind::nothing().with_ram());
        let total = Some(system.total_memory()).filter(|bytes| *bytes > 0)?;
        Some((total, total.saturating_sub(system.available_memory())))
    }
}

/// Returns the bytes in a line such as `MemTotal: 8 kB`.
#[cfg(target_os = "linux")]
pub(crate) fn bytes_in(text: &str, key: &str) -> Option<u64> {
    let line = text.lines().find_map(|it| it.strip_prefix(key))?;
    let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    kibibytes.checked_mul(1024)
}

/// Returns the smallest of the machine's memory and the limits of the cgroups, with its use.
#[cfg(target_os = "linux")]
fn detect(read: &dyn Fn(&Path) -> Option<String>) -> Option<(u64, u64)> {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| {
        let total = bytes_in(&text, "MemTotal:")?;
        let available = bytes_in(&text, "MemAvailable:").unwrap_or(total);
        Some((total, total.saturating_sub(available)))
    });
    let mut limits = Vec::from_iter(machine.map(|(total, _)| (total, None)));
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    for line in groups.lines() {
        let (root, names, group) = match Vec::from_iter(line.splitn(3, ':'))[..] {
            [_, "", group] => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..], group),
            [_, controllers, group] if controllers.split(',').any(|it| it == "memory") => (
                "/sys/fs/cgroup/memory",
                &["memory.limit_in_bytes"][..],
                group,
            ),
            _ => continue,
        };
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let dir = Path::new(root).join(group);
            let values = names.iter().filter_map(|name| read(&dir.join(name)));
            let values = values.filter_map(|it| it.trim().parse::<u64>().ok());
            limits.extend(values.map(|limit| (limit, Some(dir.clone()))));
        }
    }
    let (limit, group) = limits.into_iter().min()?;
    let used = match group {
        None => machine.map(|(_, used)| used),
        Some(dir) => read(&dir.join("memory.stat")).and_then(|text| {
            let mut lines = text.lines();
            let value =
                lines.find_map(|it| it.strip_prefix("anon ").or(it.strip_prefix("total_rss ")));
            value?.parse().ok()
        }),
    };
    Some((limit, used.unwrap_or(0)))
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn smallest_limit_of_the_machine_and_all_enclosing_cgroups_applies() {
        for (groups, file, value, expected) in [
            ("0::/", "memory.max", "max\n", 8192),
            ("0::/", "memory.max", "9000\n", 8192),
            ("0::/", "memory.max", "100\n", 100),
            ("0::/a/b", "a/b/memory.high", "100\n", 100),
            ("0::/a/b", "a/memory.max", "100\n", 100),
            ("0::/a/b", "a/c/memory.max", "100\n", 8192),
            (
                "4:memory:/a\n0::/",
                "memory/memory.limit_in_bytes",
                "100\n",
                100,
            ),
        ] {
            let read = |path: &Path| match path.to_str()? {
                "/proc/meminfo" => Some("MemTotal:   8 kB\n".to_owned()),
                "/proc/self/cgroup" => Some(groups.to_owned()),
                path if path.ends_with("/memory.stat") => Some("file 9\nanon 7\n".to_owned()),
                path => (path == format!("/sys/fs/cgroup/{file}")).then(|| value.to_owned()),
            };
            let used = if expected == 100 { 7 } else { 0 };
            assert_eq!(detect(&read), Some((expected, used)), "{groups} {file}");
        }
    }
}
