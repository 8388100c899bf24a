//! The commands that work on a data directory: `fsck`, `dump` and `reset-data`.

use crate::options::Global;
use keepright_platform::console;
use keepright_platform::{errln, outln};
use keepright_server::config_check;
use keepright_storage::inspect::dump::{self, DumpError, Selection};
use keepright_storage::inspect::{self, FileState};
use keepright_storage::{Layout, StorageError};
use keepright_types::Zxid;
use serde_json::json;
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;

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
  1  a file is corrupt; the intact records were printed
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
pub fn parse_zxid(text: &str) -> anyhow::Result<Zxid> {
    match u64::from_str_radix(text.strip_prefix("0x").unwrap_or(text), 16) {
        Ok(zxid) => Ok(Zxid(zxid)),
        Err(_) => anyhow::bail!("expected a hexadecimal number, such as 0x100000002"),
    }
}

const EXIT_CORRUPT: u8 = 1;
/// The exit code of these commands after an error.
pub const EXIT_UNREADABLE: u8 = 2;

/// Checks a data directory and prints the findings.
pub fn fsck(directory: &Directory, global: &Global) -> anyhow::Result<ExitCode> {
    let layout = directory.layout()?;
    let mut report = inspect::fsck(&layout)?;
    let mut warnings = config_check::capacity_warnings(&layout, None, report.logical_size);
    match layout.missing_logs().filter(|_| report.start.is_ok()) {
        Some(missing) if missing.is_evident => report.start = Err(missing.error),
        missing => warnings.extend(missing.map(|it| it.error.to_string())),
    }
    let code = if report.is_valid() { 0 } else { EXIT_CORRUPT };
    if global.json {
        let files = report.findings.iter().map(|finding| {
            let mut fields = match &finding.state {
                FileState::Valid(content) => json!({"state": "valid", "detail": content.to_string()}),
                FileState::Repairable(note) => json!({"state": "repairable", "detail": note.to_string()}),
                FileState::Corrupt { offset, problem, hint } => {
                    json!({"state": "corrupt", "detail": problem.to_string(), "offset": offset, "repair": hint.to_string()})
                }
            };
            fields["file"] = finding.file.display().to_string().into();
            fields
        });
        let start_error = report.start.as_ref().err().map(ToString::to_string);
        let files = Vec::from_iter(files);
        outln!(
            "{}",
            json!({"files": files, "in_use": report.in_use, "start_error": start_error, "warnings": warnings})
        );
        return Ok(code.into());
    }
    if report.in_use {
        outln!("a server is using this directory; its last file is still being written");
    }
    for finding in &report.findings {
        let file = finding.file.display();
        match &finding.state {
            FileState::Valid(content) => outln!("{file}: valid, {content}"),
            FileState::Repairable(note) => outln!("{file}: {note}"),
            FileState::Corrupt {
                offset,
                problem,
                hint,
            } => {
                let location = offset.map_or(String::new(), |at| format!(" at offset {at}"));
                outln!("{file}: CORRUPT{location}: {problem}\n    to repair: {hint}");
            }
        }
        if let Some(theirs) = &finding.zookeeper {
            outln!("    ZooKeeper {theirs}");
        }
    }
    match &report.start {
        Ok(found) => outln!("a server can start from this directory: {found}"),
        Err(error @ StorageError::Incomplete { .. }) => {
            outln!("A SERVER CANNOT START FROM THIS DIRECTORY ALONE: {error}");
        }
        Err(error) => outln!("A SERVER CANNOT START FROM THIS DIRECTORY: {error}"),
    }
    for warning in warnings {
        outln!("warning: {warning}");
    }
    Ok(code.into())
}

/// Renames a server's data, so that the server starts with an empty directory.
pub fn reset_data(directory: &Directory, global: &Global) -> anyhow::Result<()> {
    for (from, to) in directory.layout()?.move_aside()? {
        let [from, to] = [from, to].map(|it| it.display().to_string());
        global.print(
            format!("renamed {from} to {to}"),
            json!({"from": from, "to": to}),
        );
    }
    global.note(
        "at its next start, a member of an ensemble resynchronizes from the leader; a standalone \
         server starts without any data",
    );
    Ok(())
}

/// Prints the snapshot and the transactions of a data directory.
pub fn dump(options: &DumpOptions, global: &Global) -> anyhow::Result<ExitCode> {
    let selection = Selection {
        snapshot: options.only != Some(FileKind::Log),
        log: options.only != Some(FileKind::Snapshot),
        from: options.from,
        to: options.to,
        json: global.json,
    };
    let mut out = BufWriter::new(io::stdout().lock());
    match dump::dump(&options.directory.layout()?, selection, &mut out) {
        Ok(()) => console::exit_on_write_error(out.flush()),
        Err(DumpError::Output(error)) => console::exit_on_write_error(Err(error)),
        Err(DumpError::Storage(
            error @ (StorageError::Corrupt { .. } | StorageError::Unreadable { .. }),
        )) => {
            // Print the valid records before the error.
            let _ = out.flush();
            errln!("{error}");
            return Ok(EXIT_CORRUPT.into());
        }
        Err(error) => return Err(error.into()),
    }
    Ok(ExitCode::SUCCESS)
}
