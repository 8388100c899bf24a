//! A directory of backups that are named by their time: `backup --keep` and `keepright backups`.

use crate::options::Global;
use anyhow::{Result, anyhow, bail};
use std::fs::{self, File};
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use time::UtcDateTime;

pub const HELP: &str = "\
The list starts with the oldest backup. The names contain the time in UTC. The command is meant for
the container image, which has no other tools to read a volume.

Example:
  keepright backups /backup/";

/// The name of a backup, with 0 in the place of each digit.
const PATTERN: &str = "keepright-0000-00-00T000000.000Z.tar.gz";

#[derive(clap::Args)]
pub struct Options {
    /// The directory of `keepright backup --keep`.
    dir: PathBuf,
    /// Write this backup to standard output, instead of the list.
    name: Option<PathBuf>,
}

/// Prints the names of all backups, or the content of one.
pub fn run(options: &Options, global: &Global) -> Result<()> {
    let Some(name) = &options.name else {
        for name in list(&options.dir)? {
            global.print(&name, name.as_str().into());
        }
        return Ok(());
    };
    if io::stdout().is_terminal() {
        bail!("a backup is binary data: redirect standard output to a file or a pipe");
    }
    let path = options.dir.join(name);
    let mut out = keepright_platform::fs::duplicate(&io::stdout())?;
    File::open(&path)
        .and_then(|mut file| io::copy(&mut file, &mut out))
        .map_err(|error| anyhow!("cannot copy {}: {error}", path.display()))?;
    Ok(())
}

/// Returns the path for a backup that starts now. Fails unless `dir` is a readable directory.
pub fn next_path(dir: &Path) -> Result<PathBuf> {
    list(dir)?;
    let now = UtcDateTime::now();
    let date = now.date();
    let (hour, minute, second, millisecond) = now.as_hms_milli();
    let time = format!("{hour:02}{minute:02}{second:02}.{millisecond:03}");
    Ok(dir.join(format!("keepright-{date}T{time}Z.tar.gz")))
}

/// Deletes the oldest backups until `keep` remain. `newest` stays even if the clock was set back.
pub fn prune(dir: &Path, newest: &Path, keep: u16, global: &Global) -> Result<()> {
    let paths = list(dir)?.into_iter().rev().map(|name| dir.join(name));
    let older = paths.filter(|path| path != newest);
    for path in older.skip(usize::from(keep) - 1) {
        let name = path.display();
        fs::remove_file(&path).map_err(|error| anyhow!("cannot delete {name}: {error}"))?;
        global.note(format_args!("deleted {name}"));
    }
    Ok(())
}

/// Returns the names of the backups in `dir`, from the oldest to the newest.
fn list(dir: &Path) -> Result<Vec<String>> {
    let name = dir.display();
    let entries: Vec<_> = fs::read_dir(dir)
        .and_then(Iterator::collect)
        .map_err(|error| anyhow!("cannot list {name}: {error}; specify an existing directory"))?;
    let names = entries.iter().map(fs::DirEntry::file_name);
    let mut names = Vec::from_iter(names.filter_map(|name| name.into_string().ok()));
    names.retain(|name| name.replace(|it: char| it.is_ascii_digit(), "0") == PATTERN);
    names.sort();
    Ok(names)
}
