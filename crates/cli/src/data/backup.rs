//! `keepright backup`: copies a server's data to one file.

use crate::data::backup_series;
use crate::options::Global;
use anyhow::{Result, anyhow, bail};
use keepright_client::operator::Command;
use keepright_data::members::Endpoint;
use keepright_platform::errln;
use keepright_storage::Layout;
use keepright_storage::backup::{self, Received, Scratch, ZxidRange};
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal};
use std::path::{Path, PathBuf};

pub const HELP: &str = "\
A backup does not block a running server. The file is a tar archive of files in ZooKeeper's formats.
Protect it: it contains all client data and the secret from which session passwords are derived.

Without DIR, a superuser downloads the backup. It then contains every write that was acknowledged
before the command began. It is unpacked and checked in a temporary directory next to the file, or
in $TMPDIR for standard output. With DIR, it contains what that server has, which may be less.

Exit codes:
  0  the backup is complete and durable
  1  the backup failed

Examples:
  keepright backup /var/lib/keepright /backup/$(date +%F).tar.gz
  keepright backup /var/lib/zookeeper --log-dir /var/log/zookeeper copy.tar.gz
  keepright backup /var/lib/keepright /backup/ --keep 7
  keepright backup /var/lib/keepright - > piped.tar.gz
  keepright backup remote.tar.gz --server one,two --auth super.txt";

const NO_SERVER: &str = "no server has sent a backup. If the ensemble has no quorum, --allow-stale \
                         accepts one that may lack acknowledged writes";

#[derive(clap::Args)]
pub struct Options {
    /// The dataDir of a keepright or ZooKeeper server.
    pub dir: Option<PathBuf>,
    /// The backup file to create, or - for standard output.
    file: PathBuf,
    /// Treat FILE as a directory, and name the backup by the current time. After a successful
    /// backup, delete all but the newest COUNT backups with such names.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
    /// The dataLogDir, if the transaction log is in a separate directory.
    #[arg(long, value_name = "DIR", requires = "dir")]
    log_dir: Option<PathBuf>,
    /// Copy only the newest snapshot and its logs, without the retained history.
    #[arg(long)]
    no_history: bool,
    /// Download from a server that may lack acknowledged writes. This needs no quorum.
    #[arg(long, conflicts_with = "dir")]
    allow_stale: bool,
}

pub fn run(options: &Options, global: &Global) -> Result<()> {
    let Some(keep) = options.keep else {
        return backup_to(&options.file, options, global);
    };
    let file = backup_series::next_path(&options.file)?;
    backup_to(&file, options, global)?;
    backup_series::prune(&options.file, &file, keep, global)
}

fn backup_to(file: &Path, options: &Options, global: &Global) -> Result<()> {
    let mut stream = None;
    if file == Path::new("-") || file == Path::new("/dev/stdout") {
        if io::stdout().is_terminal() {
            bail!("a backup is binary data: redirect standard output to a file or a pipe");
        }
        // Rust's standard output is buffered by lines, which does not suit binary data.
        let out = keepright_platform::fs::duplicate(&io::stdout())?;
        stream = Some(BufWriter::new(out));
    }
    let range = match &options.dir {
        None => download(file, options, global, stream.as_mut())?,
        Some(dir) => {
            let layout = Layout::existing(dir, options.log_dir.as_deref())?;
            if options.log_dir.is_none() && backup::may_lack_logs(&layout)? {
                bail!(
                    "{} has no transaction log: specify the dataLogDir with --log-dir, even if it \
                     is the same directory",
                    dir.display()
                );
            }
            let source = backup::Source {
                layout: &layout,
                has_history: !options.no_history,
            };
            match &mut stream {
                Some(out) => backup::backup_to_stream(source, out)?,
                None => backup::backup(source, file)?,
            }
        }
    };
    let [first, last] = [range.first, range.last].map(|it| format!("{:#x}", it.0));
    let note = if range.is_committed {
        "which is committed"
    } else {
        "which is not known to be committed"
    };
    let is_current = options.dir.is_none() && !options.allow_stale;
    let currency = if is_current {
        "It has every write that was acknowledged before it began."
    } else {
        "Other servers may have later writes."
    };
    let checks = if range.has_checked_digests {
        "Its checksums and digests match, and its log has no gap."
    } else {
        "Its checksums match, and its log has no gap. The memory is too small to check its digests; \
         `keepright restore --dry-run` does that."
    };
    let covers =
        format!("covers every state from zxid {first} to {last}, {note}\n{currency} {checks}");
    let file = file.display().to_string();
    match stream {
        Some(_) => errln!("the backup {covers}"),
        None => global.print(
            format!("{file} {covers}"),
            serde_json::json!({
                "file": file,
                "first": first,
                "last": last,
                "is_committed": range.is_committed,
                "is_current": is_current,
                "has_checked_digests": range.has_checked_digests,
            }),
        ),
    }
    Ok(())
}

/// Downloads and checks a backup, and then writes it to `stream` or to the file.
fn download(
    file: &Path,
    options: &Options,
    global: &Global,
    stream: Option<&mut BufWriter<File>>,
) -> Result<ZxidRange> {
    // The disk that receives the file is more likely to have space than /tmp.
    let parent = match stream {
        Some(_) => std::env::temp_dir(),
        None => std::path::absolute(file)?.with_file_name(""),
    };
    let login = global.login()?;
    let command = Command::Backup {
        has_history: !options.no_history,
        may_be_stale: options.allow_stale,
    };
    let receive = |server: &Endpoint| -> Result<(Received, Scratch)> {
        let dir = Scratch::new_in(&parent)?;
        let mut archive = login.command(server, &command)?;
        let received = backup::receive(&mut archive, Path::new("the download"), dir.path())?;
        Ok((received, dir))
    };
    let servers = global.hosts().servers;
    let received = servers.iter().find_map(|server| {
        receive(server)
            .inspect_err(|error| errln!("{server}: {error}"))
            .ok()
    });
    let (received, _dir) = received.ok_or_else(|| anyhow!(NO_SERVER))?;
    match stream {
        Some(out) => received.write(out)?,
        None => received.save(file)?,
    }
    Ok(received.range)
}
