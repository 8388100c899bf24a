//! The `check` program.

fn main() -> std::process::ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    restart_with_huge_pages();
    keepright_check::main()
}

/// Replaces this process with one whose heap uses transparent huge pages. A search reads large
/// tables at random addresses, so it otherwise spends much of its time on TLB misses.
///
/// glibc reads its settings only at startup. The program continues unchanged if the user has set
/// `GLIBC_TUNABLES`, even to an empty value, or if the restart fails.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn restart_with_huge_pages() {
    use std::os::unix::process::CommandExt;
    use std::{env, process::Command};

    // The heap grows in steps of 16 MB, because smaller steps contain no whole huge page.
    const TUNABLES: &str = "glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216";
    // glibc can remove its own variable, so a second one prevents an endless loop.
    const VARIABLES: [&str; 2] = ["GLIBC_TUNABLES", "KEEPRIGHT_CHECK_TUNABLES"];
    let mut arguments = env::args_os();
    if VARIABLES.iter().all(|name| env::var_os(name).is_none())
        && let (Ok(program), Some(name)) = (env::current_exe(), arguments.next())
    {
        let mut command = Command::new(program);
        let variables = VARIABLES.map(|name| (name, TUNABLES));
        let _ = command.arg0(name).args(arguments).envs(variables).exec();
    }
}
