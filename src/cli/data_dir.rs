//! The commands that work on a data directory: `fsck`, `dump` and `reset-data`.

use crate::fail;
use console::outln;
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use storage::dump::{self, DumpError, Selection};
use storage::inspect::{self, FileState, Report};
use storage::{Layout, StorageError};
use types::Zxid;

pub const FSCK_HELP: &str = "\
Exit codes:
  0  all files are valid (the next start may repair an interrupted write)
  1  a file is corrupt or missing; the output shows the file, the offset and a repair
  2  the directory could not be read

Examples:
  keepright fsck /var/lib/keepright
  keepright fsck /var/lib/zookeeper --log-dir /var/log/zookeeper   with a separate dataLogDir
  keepright fsck data && keepright server --config zoo.cfg         start only if the check passes";

pub const DUMP_HELP: &str = "\
The output has one header line per file, and one line per znode or transaction. Binary data is shown
in base64, and zxids in hexadecimal. Protect the output: it contains all client data and the secret
from which session passwords are derived.

Exit codes:
  0  everything was printed
  1  a file is corrupt; the records before the corruption were printed
  2  the directory could not be read

Examples:
  keepright dump /var/lib/keepright
  keepright dump data --only log --from 0x100000000 --to 0x10000000f
  keepright dump data --json | jq -r 'select(.kind == \"znode\") | .path'";

/// The location of a server's data.
#[derive(clap::Args)]
pub struct Directory {
    /// The dataDir of a keepright or ZooKeeper server, or the version-2 directory in it.
    dir: PathBuf,
    /// The dataLogDir, if the transaction log is in a separate directory.
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
}

impl Directory {
    pub fn layout(&self) -> Result<Layout, StorageError> {
        Layout::existing(&self.dir, self.log_dir.as_deref())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum FileKind {
    Snapshot,
    Log,
}

#[derive(clap::Args)]
pub struct DumpOptions {
    #[command(flatten)]
    directory: Directory,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    /// Print only the newest snapshot or only the log.
    #[arg(long)]
    only: Option<FileKind>,
    /// Print only transactions with this zxid or a higher one.
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid, default_value = "0")]
    from: Zxid,
    /// Print only transactions with this zxid or a lower one.
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid, default_value = "0xffffffffffffffff")]
    to: Zxid,
}

/// Parses a hexadecimal zxid. The prefix `0x` is optional.
pub fn parse_zxid(text: &str) -> Result<Zxid, String> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    u64::from_str_radix(digits, 16)
        .map(Zxid)
        .map_err(|_| "expected a hexadecimal number, such as 0x100000002".to_owned())
}

const EXIT_CORRUPT: u8 = 1;
const EXIT_UNREADABLE: u8 = 2;

/// Checks a data directory and prints the findings.
pub fn fsck(directory: &Directory) -> ExitCode {
    let report = match directory.layout().and_then(|layout| inspect::fsck(&layout)) {
        Ok(report) => report,
        Err(error) => return fail(EXIT_UNREADABLE, error),
    };
    console::exit_on_write_error(print_report(&report));
    ExitCode::from(if report.is_valid() { 0 } else { EXIT_CORRUPT })
}

/// Renames a server's data, so that the server starts with an empty directory.
pub fn reset_data(directory: &Directory) -> ExitCode {
    match directory.layout().and_then(|layout| layout.move_aside()) {
        Ok(moved) => {
            for (from, to) in moved {
                outln!("renamed {} to {}", from.display(), to.display());
            }
            outln!("at its next start, this server resynchronizes from the leader");
            ExitCode::SUCCESS
        }
        Err(error) => fail(EXIT_UNREADABLE, error),
    }
}

fn print_report(report: &Report) -> io::Result<()> {
    let mut out = io::stdout().lock();
    if report.in_use {
        writeln!(
            out,
            "a server is using this directory; its last file is still being written"
        )?;
    }
    for finding in &report.findings {
        let file = finding.file.display();
        match &finding.state {
            FileState::Valid(content) => writeln!(out, "{file}: valid, {content}")?,
            FileState::Repairable(note) => writeln!(out, "{file}: {note}")?,
            FileState::Corrupt {
                offset,
                problem,
                hint,
            } => {
                let location = offset.map(|offset| format!(" at offset {offset}"));
                writeln!(
                    out,
                    "{file}: CORRUPT{}: {problem}",
                    location.unwrap_or_default()
                )?;
                writeln!(out, "    to repair: {hint}")?;
            }
        }
        if let Some(theirs) = &finding.zookeeper {
            writeln!(out, "    ZooKeeper {theirs}")?;
        }
    }
    match &report.start {
        Ok(found) => writeln!(out, "a server can start from this directory: {found}"),
        Err(error) => writeln!(out, "A SERVER CANNOT START FROM THIS DIRECTORY: {error}"),
    }
}

/// Prints the snapshot and the transactions of a data directory.
pub fn dump(options: &DumpOptions) -> ExitCode {
    let selection = Selection {
        snapshot: options.only != Some(FileKind::Log),
        log: options.only != Some(FileKind::Snapshot),
        from: options.from,
        to: options.to,
        json: options.json,
    };
    let mut out = BufWriter::new(io::stdout().lock());
    let result = match options.directory.layout() {
        Ok(layout) => dump::dump(&layout, selection, &mut out),
        Err(error) => return fail(EXIT_UNREADABLE, error),
    };
    match result.and_then(|()| Ok(out.flush()?)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(DumpError::Output(error)) => {
            console::exit_on_write_error(Err(error));
            ExitCode::SUCCESS
        }
        Err(DumpError::Storage(
            error @ (StorageError::Corrupt { .. } | StorageError::Unreadable { .. }),
        )) => {
            // Print the valid records before the error.
            let _ = out.flush();
            fail(EXIT_CORRUPT, error)
        }
        Err(error) => fail(EXIT_UNREADABLE, error),
    }
}
