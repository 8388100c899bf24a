//! `keepright backup` and `keepright restore`.

use crate::data_dir::{Directory, parse_zxid};
use anyhow::{anyhow, bail};
use console::{errln, outln};
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use storage::Layout;
use storage::backup::{self, RestorePoint};
use types::{Epoch, Zxid};

pub const BACKUP_HELP: &str = "\
A backup does not block a running server. The file is a tar archive of files in ZooKeeper's formats.
Protect it: it contains all client data and the secret from which session passwords are derived.

Exit codes:
  0  the backup is complete and durable
  1  the backup failed

Examples:
  keepright backup /var/lib/keepright /backup/$(date +%F).tar.gz
  keepright backup /var/lib/zookeeper --log-dir /var/log/zookeeper copy.tar.gz
  keepright backup /var/lib/keepright - > piped.tar.gz";

pub const RESTORE_HELP: &str = "\
Stop all servers of the ensemble and move their data away. Then restore the same file with the same
options on each server, and write its myid file as before.

The restored servers form a new ensemble, and reject a server that still has the old data. All
sessions end, their ephemeral znodes are deleted, and the members come from the configuration file.

Exit codes:
  0  the data was restored
  1  nothing was restored

Examples:
  keepright restore /backup/monday.tar.gz /var/lib/keepright
  keepright restore monday.tar.gz data --to 0x500000012      omit all later transactions";

#[derive(clap::Args)]
pub struct BackupOptions {
    #[command(flatten)]
    directory: Directory,
    /// The backup file to create, or - for standard output.
    file: PathBuf,
}

#[derive(clap::Args)]
pub struct RestoreOptions {
    /// A file that `keepright backup` created, or - for standard input.
    file: PathBuf,
    /// The server's dataDir. It is created if it does not exist.
    dir: PathBuf,
    /// The server's dataLogDir, if the transaction log belongs in a separate directory.
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
    /// The last transaction to restore, as `keepright dump` shows it [default: all].
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid)]
    to: Option<Zxid>,
    /// The epoch from which the restored ensemble continues. Use the same value on all servers. It
    /// must be higher than every epoch of the old ensemble, and of any ensemble that was restored
    /// from this backup before [default: the backup's epoch plus 100000].
    #[arg(long, value_name = "EPOCH")]
    epoch: Option<u32>,
}

pub fn backup(options: &BackupOptions) -> anyhow::Result<()> {
    let (layout, file) = (options.directory.layout()?, &options.file);
    if file == Path::new("-") || file == Path::new("/dev/stdout") {
        if io::stdout().is_terminal() {
            bail!("a backup is binary data: redirect standard output to a file or a pipe");
        }
        // Rust's standard output is buffered by lines, which does not suit binary data.
        let out = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let range = backup::backup_to_stream(&layout, &mut BufWriter::new(out))?;
        let (Zxid(first), Zxid(last)) = (range.first, range.last);
        errln!("the backup covers every state from zxid {first:#x} to {last:#x}");
        return Ok(());
    }
    let range = backup::backup(&layout, file)?;
    let (file, Zxid(first), Zxid(last)) = (file.display(), range.first, range.last);
    outln!("{file} covers every state from zxid {first:#x} to {last:#x}");
    Ok(())
}

pub fn restore(options: &RestoreOptions) -> anyhow::Result<()> {
    let log_dir = options.log_dir.as_ref().unwrap_or(&options.dir);
    let layout = Layout::new(&options.dir, log_dir);
    let start = RestorePoint {
        to: options.to,
        epoch: options.epoch.map(Epoch),
    };
    let file = &options.file;
    let restored = if file == Path::new("-") {
        if io::stdin().is_terminal() {
            bail!("a backup is binary data: redirect standard input from a file or a pipe");
        }
        backup::restore(
            &mut io::stdin(),
            Path::new("standard input"),
            &layout,
            start,
        )?
    } else {
        let mut archive =
            File::open(file).map_err(|error| anyhow!("{}: {error}", file.display()))?;
        backup::restore(&mut archive, file, &layout, start)?
    };
    outln!(
        "{} now holds {} znodes as of zxid {:#x}; sessions ended: {}, ephemeral znodes deleted: {}",
        options.dir.display(),
        restored.znodes,
        restored.last.0,
        restored.sessions,
        restored.ephemerals
    );
    outln!(
        "the new ensemble has the id {} and starts in epoch {}; both must be equal on all servers",
        restored.id,
        restored.id.epoch
    );
    Ok(())
}
