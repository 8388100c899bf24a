//! `keepright backup` and `keepright restore`.

use super::files::{Directory, zxid};
use console::{errln, outln};
use std::path::PathBuf;
use std::process::ExitCode;
use storage::Layout;
use storage::backup::{self, BackupError, Start};
use types::{Epoch, Zxid};

pub const BACKUP_HELP: &str = "\
A server may run on the directory, and is not held up. The file is a tar archive in ZooKeeper's formats;
it holds everything that clients have written, and the secret that session passwords are made with.

Exit codes:
  0  the file is written, and durable
  1  there is no backup: the reason is printed

Examples:
  keepright backup /var/lib/keepright /backup/$(date +%F).tar.gz
  keepright backup /var/lib/zookeeper --log-dir /var/log/zookeeper copy.tar.gz";

pub const RESTORE_HELP: &str = "\
Stop all servers of the ensemble, move their data away, and restore the same file on each of them, with
the same options. Write myid as before. A server that still has the old data is kept out.

Exit codes:
  0  done
  1  nothing was restored: the reason is printed

Examples:
  keepright restore /backup/monday.tar.gz /var/lib/keepright
  keepright restore monday.tar.gz data --to 0x500000012      before somebody deleted everything";

#[derive(clap::Args)]
pub struct BackupOptions {
    #[command(flatten)]
    directory: Directory,
    /// The new file.
    file: PathBuf,
}

#[derive(clap::Args)]
pub struct RestoreOptions {
    /// A file that `keepright backup` has written.
    file: PathBuf,
    /// The dataDir of a server: it is made if it is not there.
    dir: PathBuf,
    /// The dataLogDir, if the transaction log is to be elsewhere.
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
    /// The last transaction that counts: `keepright dump` shows them. All of them if it is not given.
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    to: Option<Zxid>,
    /// The epoch from which the ensemble goes on, the same on all servers. It must be later than all that an ensemble has been in which was
    /// restored from this backup before. By default 1000 after that of the backup.
    #[arg(long, value_name = "EPOCH")]
    epoch: Option<u32>,
}

pub fn backup(options: &BackupOptions) -> ExitCode {
    let layout = options.directory.layout().map_err(BackupError::from);
    end(layout.and_then(|layout| {
        let extent = backup::backup(&layout, &options.file)?;
        outln!(
            "{} holds every state from zxid 0x{:x} to 0x{:x}",
            options.file.display(),
            extent.first.0,
            extent.last.0
        );
        Ok(())
    }))
}

pub fn restore(options: &RestoreOptions) -> ExitCode {
    let log_dir = options.log_dir.as_ref().unwrap_or(&options.dir);
    let layout = Layout::new(&options.dir, log_dir);
    let start = Start {
        to: options.to,
        epoch: options.epoch.map(Epoch),
    };
    end(backup::restore(&options.file, &layout, start).map(|restored| {
        outln!(
            "{} holds {} znodes, as they were after zxid 0x{:x}; an ensemble goes on from there in epoch {}",
            options.dir.display(),
            restored.znodes,
            restored.last.0,
            restored.epoch
        );
    }))
}

fn end(outcome: Result<(), BackupError>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            errln!("{error}");
            ExitCode::FAILURE
        }
    }
}
