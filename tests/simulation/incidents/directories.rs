//! Incidents in which files are missing from the directory of a server.
//!
//! Spec: `spec/11-simulation.md`, "Past faults"; `spec/6-server.md`, "Recovery". A start has to be refused, and to succeed when the files are back.

use super::super::{BEGINNING, World};
use super::SECOND;
use server::rng::Rng;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The log of the second of three epochs is missing.
pub fn log_missing(world: &mut World) {
    start_without(world, "the log of an epoch", |dir| remove(dir, "log.2"));
}

/// The snapshots are missing, and the log of the first epoch, which they would have made superfluous.
pub fn snapshots_missing(world: &mut World) {
    start_without(world, "its snapshots and its first log", |dir| {
        remove(dir, "snapshot.")?;
        remove(dir, "log.1")
    });
}

/// `dataLogDir` names another directory than before, which is empty.
pub fn other_log_directory(world: &mut World) {
    start_without(world, "the directory of its logs", |dir| {
        fs::remove_dir_all(dir.join("logs"))
    });
}

/// After three epochs, each with a log of its own, something happens to the directory of the first server.
fn start_without(world: &mut World, what: &str, damage: impl FnOnce(&Path) -> io::Result<()>) {
    for _ in 0..2 {
        world.stop_all();
        world.start_all();
        world.go(2 * SECOND);
    }
    world.stop(1);
    let [whole, damaged] = ["whole", "damaged"].map(|name| world.root.path().join(name));
    world.machine(1).copy_to(&whole);
    world.machine(1).copy_to(&damaged);
    if let Err(error) = damage(&damaged) {
        return world.fail(format!("{what} cannot be removed: {error}"));
    }
    let (now, mut rng) = (world.now, Rng::new(world.rng.next_u64()));
    let wall = BEGINNING + (now - world.began);
    let machine = world.machine(1);
    machine.restore(&damaged);
    match machine.start(now, (wall, wall), &mut rng) {
        Ok(()) => world.fail(format!("server 1 starts without {what}")),
        Err(error) => {
            machine.restore(&whole);
            world.note(|| format!("server 1 does not start: {error}"));
        }
    }
}

/// Removes the files whose names begin so. There must be one.
fn remove(dir: &Path, beginning: &str) -> io::Result<()> {
    let mut files: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(dir.join("version-2"))? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(beginning) {
            files.push(entry.path());
        }
    }
    match files.is_empty() {
        true => Err(io::ErrorKind::NotFound.into()),
        false => files.iter().try_for_each(fs::remove_file),
    }
}
