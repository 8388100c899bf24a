//! The resources that this process uses. A value that the system does not report is `None`.

use crate::system::read_proc;
use std::fs;
use std::time::Duration;

/// The unit of the processor times in `/proc`.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// Returns the processor time of all threads.
pub fn cpu_time() -> Option<Duration> {
    #[cfg(unix)]
    {
        use rustix::time::{ClockId, clock_gettime};
        clock_gettime(ClockId::ProcessCPUTime).try_into().ok()
    }
    #[cfg(not(unix))]
    inspect(None, |it| Duration::from_millis(it.accumulated_cpu_time()))
}

/// Returns the resident and the virtual memory in bytes.
pub fn memory_bytes() -> Option<(u64, u64)> {
    #[cfg(target_os = "linux")]
    {
        let status = read_proc("self/status")?;
        let bytes = |key| crate::memory::bytes_in(&status, key);
        bytes("VmRSS:").zip(bytes("VmSize:"))
    }
    #[cfg(not(target_os = "linux"))]
    inspect(None, |it| (it.memory(), it.virtual_memory()))
}

/// Returns the resident memory in bytes that the system cannot reclaim. On Linux, this omits the
/// pages of files.
pub fn anonymous_memory_bytes() -> Option<u64> {
    #[cfg(target_os = "linux")]
    {
        // The fields are the virtual size, the resident size and the shared part of that, in pages.
        let text = read_proc("self/statm")?;
        let mut pages = text.split(' ').skip(1).map(|it| it.parse::<u64>().ok());
        let own = pages.next()??.saturating_sub(pages.next()??);
        Some(own * rustix::param::page_size() as u64)
    }
    #[cfg(not(target_os = "linux"))]
    inspect(None, |it| it.memory())
}

/// Returns the peak of the resident memory in bytes. It is unknown on Windows.
pub fn peak_memory_bytes() -> Option<u64> {
    #[cfg(target_os = "linux")]
    return crate::memory::bytes_in(&read_proc("self/status")?, "VmHWM:");
    #[cfg(all(unix, not(target_os = "linux")))]
    {
        use nix::sys::resource::{UsageWho, getrusage};
        let usage = getrusage(UsageWho::RUSAGE_SELF).ok()?;
        let unit = if cfg!(target_vendor = "apple") {
            1
        } else {
            1024
        };
        Some(u64::try_from(usage.max_rss()).ok()? * unit)
    }
    #[cfg(not(unix))]
    None
}

/// Returns the number of open file descriptors or handles.
pub fn open_files() -> Option<u64> {
    #[cfg(target_os = "linux")]
    {
        const FILES: &str = "/proc/self/fd";
        // Since Linux 6.2, the directory's size is the number of descriptors. On older kernels,
        // count the entries and subtract the descriptor of the listing itself.
        Some(match fs::metadata(FILES).ok()?.len() {
            0 => fs::read_dir(FILES).ok()?.count().saturating_sub(1) as u64,
            files => files,
        })
    }
    #[cfg(not(target_os = "linux"))]
    Some(inspect(None, sysinfo::Process::open_files)?? as u64)
}

/// Returns the limit on open files.
pub fn max_files() -> Option<u64> {
    #[cfg(unix)]
    return rlimit::Resource::NOFILE.get_soft().ok();
    #[cfg(not(unix))]
    Some(1 << 24) // This is the fixed number of handles that Windows allows.
}

/// Raises the limit on open files as far as the system allows, and returns it.
pub fn raise_max_files() -> Option<u64> {
    #[cfg(unix)]
    let _ = rlimit::increase_nofile_limit(u64::MAX);
    max_files()
}

/// Reads a property of the process `pid`, or of this process.
#[cfg(not(target_os = "linux"))]
pub(crate) fn inspect<T>(pid: Option<sysinfo::Pid>, read: fn(&sysinfo::Process) -> T) -> Option<T> {
    let pid = pid.or(sysinfo::get_current_pid().ok())?;
    let values = sysinfo::ProcessRefreshKind::nothing()
        .with_cpu()
        .with_memory();
    let mut system = sysinfo::System::new().ok()?;
    system.refresh_processes_specifics(sysinfo::ProcessesToUpdate::Some(&[pid]), false, values);
    system.process(pid).map(read)
}

/// A thread of this process. Threads can be observed only on Linux.
pub struct Thread(u32);

/// The state of a thread at one moment.
pub struct ThreadStatus {
    /// The name of the thread.
    pub name: String,
    /// `R` if it runs or waits for a processor, `S` if it sleeps, and `D` if it waits for a disk.
    pub state: char,
    /// The processor time that it has used.
    pub cpu: Duration,
}

impl Thread {
    /// Returns the calling thread.
    pub fn current() -> Option<Self> {
        Self::named(fs::read_link("/proc/thread-self").ok()?.file_name()?)
    }

    /// Returns all threads.
    pub fn all() -> impl Iterator<Item = Self> {
        let tasks = fs::read_dir("/proc/self/task").into_iter().flatten();
        tasks.filter_map(|task| Self::named(&task.ok()?.file_name()))
    }

    fn named(id: &std::ffi::OsStr) -> Option<Self> {
        id.to_str()?.parse().ok().map(Self)
    }

    /// Returns the current state, unless the thread has ended.
    pub fn status(&self) -> Option<ThreadStatus> {
        let text = read_proc(&format!("self/task/{}/stat", self.0))?;
        let (name, rest) = text.split_once('(')?.1.rsplit_once(')')?;
        let mut fields = rest.split_whitespace();
        let state = fields.next()?.parse().ok()?;
        let user: u64 = fields.nth(10)?.parse().ok()?;
        let system: u64 = fields.next()?.parse().ok()?;
        Some(ThreadStatus {
            name: name.to_owned(),
            state,
            cpu: CLOCK_TICK.mul_f64((user + system) as f64),
        })
    }
}
