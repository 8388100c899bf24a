//! The work of the container image's entry point, which the official image does in a script.
//!
//! Spec: `spec/server/server.md`.

use anyhow::{Result, anyhow, bail};
use keepright_platform::{errln, fs, process};
use keepright_server::RunError;
use keepright_server::config::{Config, Environment};
use keepright_storage::StorageError;
use std::io::ErrorKind;
use std::path::Path;
use std::process::ExitCode;

/// The variable with the id of the user and the group as which a server runs instead of root.
const USER: &str = "KEEPRIGHT_USER";
/// The starts of the names that a server uses in its directories.
const OWN_NAMES: [&str; 4] = ["version-2", "keepright.", "myid", "initialize"];
/// The exit code of a shell for a command that it cannot run.
const EXIT_NOT_FOUND: u8 = 127;

/// In the image, runs the arguments as a program, such as `zkCli.sh`, in place of this process.
/// Returns `None` outside the image, and otherwise only after a failure.
pub fn run_other_program() -> Option<ExitCode> {
    let arguments = Vec::from_iter(std::env::args_os().skip(1));
    let (program, arguments) = arguments.split_first()?;
    if !Environment::of_process().is_image() {
        return None;
    }
    let error = process::replace(program, arguments);
    errln!(
        "{} is not a command of keepright, and cannot be run as a program: {error}; to start the \
         server, remove the container's command, or else see `keepright --help`",
        program.display()
    );
    Some(ExitCode::from(EXIT_NOT_FOUND))
}

/// If this process is root and [`USER`] names another user, gives the server's directories to that
/// user, and restarts as that user. Docker creates the missing source of a bind mount for root.
pub fn leave_root(config: &Config) -> Result<()> {
    let text = std::env::var(USER).unwrap_or_default();
    if text.is_empty() || process::user_id() != Some(0) {
        return Ok(());
    }
    let Ok(user) = text.parse() else {
        bail!("{USER} is `{text}`; set it to the numeric id of a user");
    };
    if user == 0 {
        return Ok(());
    }
    for dir in [&config.data_dir, &config.data_log_dir] {
        if config.create_directories {
            let created = std::fs::create_dir_all(dir);
            created.map_err(|error| anyhow!("cannot create {}: {error}", dir.display()))?;
        }
        change_owner(dir, user, &OWN_NAMES);
    }
    let error = process::restart_as(user);
    bail!(
        "cannot switch from root to user {user}: {error}; start the container as that user, or set \
         {USER}=0 to run as root"
    )
}

/// Changes the owner of `path`, and of all that is below its entries with one of the `prefixes`.
/// It follows no symbolic link.
fn change_owner(path: &Path, user: u32, prefixes: &[&str]) {
    let Ok(metadata) = path.symlink_metadata() else {
        return;
    };
    if fs::owner(&metadata) != Some(user) {
        // Some volumes permit writes but have fixed owners. The server reports any other case.
        let _ = fs::set_owner(path, user);
    }
    let entries = metadata.is_dir().then(|| path.read_dir().ok()).flatten();
    for entry in entries.into_iter().flatten().flatten() {
        let name = entry.file_name();
        if prefixes
            .iter()
            .any(|it| name.to_string_lossy().starts_with(it))
        {
            change_owner(&entry.path(), user, &[""]);
        }
    }
}

/// Adds the owner of a file to the error, if the server was denied access to another user's file.
pub fn name_owner(error: RunError) -> anyhow::Error {
    let RunError::Storage(StorageError::Io { path, source, .. }) = &error else {
        return error.into();
    };
    let metadata = path.ancestors().find_map(|it| it.metadata().ok());
    match (metadata.as_ref().and_then(fs::owner), process::user_id()) {
        (Some(owner), Some(user))
            if owner != user && source.kind() == ErrorKind::PermissionDenied =>
        {
            anyhow!("{error}. The owner is user {owner}, but the server runs as user {user}")
        }
        _ => error.into(),
    }
}
