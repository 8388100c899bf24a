//! Helpers for tests of several crates: free ports, the paths of the binaries, and seeds.

pub mod seeds;

use std::io::{PipeWriter, Write};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

/// These ports are below the ephemeral range (from 32768 on Linux), so a client socket never takes
/// a port that a server is about to use.
const PORTS: std::ops::Range<u32> = 10_000..32_000;

/// Returns a port that is currently free for TCP and UDP. Each call returns a different port.
pub fn free_port() -> u16 {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    // Concurrent test programs start at different offsets.
    let begin = std::process::id().wrapping_mul(61);
    let is_free = |port: &u16| {
        TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()
            && UdpSocket::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()
    };
    PORTS
        .map(|_| begin.wrapping_add(TAKEN.fetch_add(1, Ordering::Relaxed)))
        .map(|number| PORTS.start + number % (PORTS.end - PORTS.start))
        .map(|port| u16::try_from(port).unwrap())
        .find(is_free)
        .expect("a free port")
}

/// Returns a pipe without a reader.
pub fn closed_pipe() -> PipeWriter {
    let (_, mut writer) = std::io::pipe().expect("a pipe");
    // A process that another test is starting holds a copy of the reader for a moment.
    while writer.write_all(b"x").is_ok() {}
    writer
}

/// Sends the signal with a name such as `SIGTERM` to a process.
///
/// # Errors
/// Fails if the process or the signal does not exist. Windows has no signals.
pub fn send_signal(pid: u32, name: &str) -> std::io::Result<()> {
    #[cfg(unix)]
    {
        let pid = nix::unistd::Pid::from_raw(pid.cast_signed());
        Ok(nix::sys::signal::kill(pid, Some(name.parse()?))?)
    }
    #[cfg(not(unix))]
    Err(std::io::Error::other(format!(
        "this system cannot send {name} to {pid}"
    )))
}

/// Returns the root folder of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("the folder of the tests is in it")
}

/// Returns the directory in which Cargo puts the binaries of the running test, such as `target/debug`.
pub fn profile_directory() -> PathBuf {
    let test = std::env::current_exe().expect("a test is a program");
    let build = test.ancestors().find(|it| it.ends_with("build"));
    let profile = build.and_then(Path::parent);
    profile.expect("a test is below PROFILE/build").to_owned()
}

/// Returns the path of a binary of another crate in this workspace, and builds it if it is out of
/// date. Cargo gives a test only the paths of its own crate's binaries.
///
/// # Panics
///
/// Panics if the build fails.
pub fn program(name: &str) -> PathBuf {
    let profile = profile_directory();
    let program = profile
        .join(name)
        .with_extension(std::env::consts::EXE_EXTENSION);
    if is_newer(&program, root()) {
        return program;
    }
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--quiet", "--locked", "--bin", name]);
    if profile.ends_with("release") {
        cargo.arg("--release");
    }
    let built = cargo.current_dir(root()).status();
    assert!(
        built.is_ok_and(|status| status.success()),
        "{name} is built"
    );
    program
}

/// Returns whether a binary is newer than every file in `src`, `crates` and `models`.
fn is_newer(program: &Path, root: &Path) -> bool {
    let modified = |path: &Path| path.metadata()?.modified();
    let Ok(built) = modified(program) else {
        return false;
    };
    let mut folders = vec![root.join("src"), root.join("crates"), root.join("models")];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() {
                folders.push(path);
            } else if modified(&path).is_ok_and(|written| written > built) {
                return false;
            }
        }
    }
    true
}
