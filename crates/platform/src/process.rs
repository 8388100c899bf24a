//! The start and the end of this process, its user and its parent.

use std::ffi::{OsStr, OsString};
use std::process::{Command, ExitCode};
use std::{env, io};

/// Runs the main function of a program in the same conditions on all systems.
///
/// On Windows, the main thread has 1 MiB of stack instead of 8 MiB, and a console shows colors only
/// on request.
pub fn run_main(main: fn() -> ExitCode) -> ExitCode {
    #[cfg(windows)]
    {
        anstyle_query::windows::enable_ansi_colors();
        let thread = std::thread::Builder::new().name("main".to_owned());
        if let Ok(thread) = thread.stack_size(8 << 20).spawn(main) {
            return thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
    }
    main()
}

/// Calls `handler` on another thread for each SIGINT or SIGTERM, or for Ctrl-C on Windows. These
/// signals then no longer end the process. Call this function at most once.
///
/// # Errors
/// Fails if the handler cannot be installed.
#[cfg_attr(not(any(unix, windows)), allow(unused_variables))]
pub fn on_stop_signal(handler: fn()) -> io::Result<()> {
    #[cfg(unix)]
    {
        use signal_hook::consts::{SIGINT, SIGTERM};
        let mut signals = signal_hook::iterator::Signals::new([SIGINT, SIGTERM])?;
        std::thread::Builder::new().spawn(move || signals.forever().for_each(|_| handler()))?;
    }
    #[cfg(windows)]
    ctrlc::set_handler(handler).map_err(io::Error::other)?;
    Ok(())
}

/// Replaces this process with a new run of the same command, with more environment variables.
/// Returns only if that fails, which it always does on Windows.
pub fn restart(variables: &[(&str, &str)]) -> io::Error {
    match own_command() {
        Ok(mut command) => execute(command.envs(variables.iter().copied()), None),
        Err(error) => error,
    }
}

/// Like [`restart`], but the new run has the user and the group with this id, and no other group.
pub fn restart_as(id: u32) -> io::Error {
    match own_command() {
        Ok(mut command) => execute(&mut command, Some(id)),
        Err(error) => error,
    }
}

/// Replaces this process with a program from `PATH`. Returns only if that fails, which it always
/// does on Windows.
pub fn replace(program: &OsStr, arguments: &[OsString]) -> io::Error {
    execute(Command::new(program).args(arguments), None)
}

/// Returns the command that has started this process.
fn own_command() -> io::Result<Command> {
    let mut command = Command::new(env::current_exe()?);
    #[cfg(unix)]
    std::os::unix::process::CommandExt::arg0(
        &mut command,
        env::args_os().next().unwrap_or_default(),
    );
    command.args(env::args_os().skip(1));
    Ok(command)
}

#[cfg_attr(not(unix), allow(unused_variables))]
fn execute(command: &mut Command, user: Option<u32>) -> io::Error {
    #[cfg(unix)]
    {
        use std::os::unix::process::CommandExt;
        if let Some(id) = user {
            command.uid(id).gid(id);
        }
        command.exec()
    }
    #[cfg(not(unix))]
    io::Error::other("this system cannot replace a process; start the program again")
}

/// With glibc, replaces this process with one whose heap uses transparent huge pages.
///
/// glibc reads its settings only at startup. The program continues unchanged if the user has set
/// `GLIBC_TUNABLES`, even to an empty value, or if the restart fails.
pub fn restart_with_huge_pages() {
    // The heap grows in steps of 16 MB, because smaller steps contain no whole huge page.
    const TUNABLES: &str = "glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216";
    // glibc can remove its own variable, so a second one prevents an endless loop.
    const VARIABLES: [&str; 2] = ["GLIBC_TUNABLES", "KEEPRIGHT_CHECK_TUNABLES"];
    if cfg!(all(target_os = "linux", target_env = "gnu"))
        && VARIABLES.iter().all(|name| env::var_os(name).is_none())
    {
        restart(&VARIABLES.map(|name| (name, TUNABLES)));
    }
}

/// Asks Linux to give this process no transparent huge pages.
pub fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// Returns the effective id of the user, or `None` on Windows.
pub fn user_id() -> Option<u32> {
    #[cfg(unix)]
    return Some(rustix::process::geteuid().as_raw());
    #[cfg(not(unix))]
    None
}

/// Returns the name of the user, if the environment has it.
pub fn user_name() -> Option<String> {
    env::var(if cfg!(windows) { "USERNAME" } else { "USER" }).ok()
}

/// Returns a value that changes when the parent of this process exits.
///
/// Linux's `PR_SET_PDEATHSIG` would also fire when only the thread that started this process ends.
pub fn parent_identity() -> Option<u64> {
    // An orphan gets another parent.
    #[cfg(unix)]
    return Some(std::os::unix::process::parent_id().into());
    // An orphan keeps the id of its parent, which a later process can reuse.
    #[cfg(not(unix))]
    {
        let parent = crate::usage::inspect(None, sysinfo::Process::parent)??;
        crate::usage::inspect(Some(parent), sysinfo::Process::start_time)
    }
}
