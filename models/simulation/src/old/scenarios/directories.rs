//! Scenarios in which files are missing from a data directory.
//!
//! The server must notice the loss, and must work again once the files are restored.
//!
//! Spec: `spec/verification/simulation.md` and `spec/server/server.md`.

use super::super::{BEGINNING, World};
use super::SECOND;
use keepright_types::rng::Rng;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The log of the second of three epochs is missing.
pub fn log_missing(world: &mut World) {
    start_without(world, "the log of an epoch", |dir| remove(dir, "log.2"));
}

/// All snapshots are missing, together with the log of the first epoch, which they cover.
pub fn snapshots_missing(world: &mut World) {
    start_without(world, "its snapshots and its first log", |dir| {
        remove(dir, "snapshot.")?;
        remove(dir, "log.1")
    });
}

/// `dataLogDir` points to a new, empty directory.
pub fn other_log_directory(world: &mut World) {
    start_without(world, "the directory of its logs", |dir| {
        fs::remove_dir_all(dir.join("logs"))
    });
}

/// Runs three epochs with one log each, applies `corrupt` to the directory of server 1, and checks
/// that the server does not start as if it were intact.
fn start_without(world: &mut World, what: &str, corrupt: impl FnOnce(&Path) -> io::Result<()>) {
    for _ in 0..2 {
        world.stop_all();
        world.start_all();
        world.advance(2 * SECOND);
    }
    world.stop(1);
    let [intact, corrupted] = ["intact", "corrupt"].map(|name| world.root.path().join(name));
    world.machine(1).copy_to(&intact);
    world.machine(1).copy_to(&corrupted);
    if let Err(error) = corrupt(&corrupted) {
        return world.fail(format!("{what} cannot be removed: {error}"));
    }
    let now = world.now;
    let mut rng = Rng::new(world.rng.next_u64());
    let wall = BEGINNING + (now - world.began);
    let machine = world.machine(1);
    machine.restore(&corrupted);
    match machine.start(now, (wall, wall), &mut rng) {
        Ok(()) if machine.is_repairing() => {
            machine.stop();
            machine.restore(&intact);
        }
        Ok(()) => world.fail(format!("server 1 starts without {what}")),
        Err(error) => {
            machine.restore(&intact);
            world.note(|| format!("server 1 does not start: {error}"));
        }
    }
}

/// Removes the files whose names start with `beginning`. Fails if there is no such file.
fn remove(dir: &Path, beginning: &str) -> io::Result<()> {
    let mut files: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(dir.join("version-2"))? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(beginning) {
            files.push(entry.path());
        }
    }
    if files.is_empty() {
        return Err(io::ErrorKind::NotFound.into());
    }
    files.iter().try_for_each(fs::remove_file)
}
