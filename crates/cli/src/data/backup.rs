//! `keepright backup` and `keepright restore`.

use crate::data::data_dir::parse_zxid;
use crate::data::{backup_series, download};
use crate::options::auth_file;
use crate::options::kerberos_options::KerberosOptions;
use crate::options::tls_options::TlsOptions;
use anyhow::{anyhow, bail};
use keepright_platform::{errln, outln};
use keepright_storage::Layout;
use keepright_storage::backup::{self, RestorePoint, ZxidRange};
use keepright_types::{Epoch, Zxid};
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub const BACKUP_HELP: &str = "\
A backup does not block a running server. The file is a tar archive of files in ZooKeeper's formats.
Protect it: it contains all client data and the secret from which session passwords are derived.

A download is unpacked and checked in a temporary directory next to the file. For standard output,
that directory is in $TMPDIR.

Exit codes:
  0  the backup is complete and durable
  1  the backup failed

Examples:
  keepright backup /var/lib/keepright /backup/$(date +%F).tar.gz
  keepright backup /var/lib/zookeeper --log-dir /var/log/zookeeper copy.tar.gz
  keepright backup /var/lib/keepright /backup/ --keep 7
  keepright backup /var/lib/keepright - > piped.tar.gz
  keepright backup http://one.example.org:8080 remote.tar.gz --auth super.txt";

pub const RESTORE_HELP: &str = "\
Stop all servers, and move their data away with `keepright reset-data`. Then restore the same file
with the same options on each server, and write its myid file as before.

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
    /// The dataDir of a keepright or ZooKeeper server, or the URL of a keepright AdminServer.
    source: PathBuf,
    /// The backup file to create, or - for standard output.
    file: PathBuf,
    /// Treat FILE as a directory, and name the backup by the current time. After a successful
    /// backup, delete all but the newest COUNT backups with such names.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
    /// The dataLogDir, if the transaction log is in a separate directory.
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
    /// Copy only the newest snapshot and its logs, without the retained history.
    #[arg(long)]
    no_history: bool,
    /// With a URL: a file with the superuser's credentials, such as `digest super:secret`. Use -
    /// for standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "kerberos")]
    auth: Option<PathBuf>,
    /// With a URL: the time limit of the download.
    #[arg(long, value_name = "SECONDS", default_value_t = 3600)]
    timeout: u32,
    #[command(flatten)]
    tls: TlsOptions,
    #[command(flatten)]
    kerberos: KerberosOptions,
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
    let Some(keep) = options.keep else {
        return backup_to(&options.file, options);
    };
    let file = backup_series::next_path(&options.file)?;
    backup_to(&file, options)?;
    backup_series::prune(&options.file, &file, keep)
}

fn backup_to(file: &Path, options: &BackupOptions) -> anyhow::Result<()> {
    let mut stream = None;
    if file == Path::new("-") || file == Path::new("/dev/stdout") {
        if io::stdout().is_terminal() {
            bail!("a backup is binary data: redirect standard output to a file or a pipe");
        }
        // Rust's standard output is buffered by lines, which does not suit binary data.
        let out = keepright_platform::fs::duplicate(&io::stdout())?;
        stream = Some(BufWriter::new(out));
    }
    let is_url = |text: &&str| text.starts_with("http://") || text.starts_with("https://");
    let range = match options.source.to_str().filter(is_url) {
        Some(url) => download(url, file, options, stream.as_mut())?,
        None => {
            let layout = Layout::existing(&options.source, options.log_dir.as_deref())?;
            if options.log_dir.is_none() && backup::may_lack_logs(&layout)? {
                bail!(
                    "{} has no transaction log: specify the dataLogDir with --log-dir, even if it \
                     is the same directory",
                    options.source.display()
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
    let file = file.display();
    let Zxid(first) = range.first;
    let Zxid(last) = range.last;
    let note = if range.is_committed {
        "which is committed"
    } else {
        "which is not known to be committed"
    };
    match stream {
        Some(_) => {
            errln!("the backup covers every state from zxid {first:#x} to {last:#x}, {note}")
        }
        None => outln!("{file} covers every state from zxid {first:#x} to {last:#x}, {note}"),
    }
    Ok(())
}

/// Downloads and checks a backup, and then writes it to `stream` or to the file.
fn download(
    url: &str,
    file: &Path,
    options: &BackupOptions,
    stream: Option<&mut BufWriter<File>>,
) -> anyhow::Result<ZxidRange> {
    // The disk that receives the file is more likely to have space than /tmp.
    let parent = match stream {
        Some(_) => std::env::temp_dir(),
        None => std::path::absolute(file)?.with_file_name(""),
    };
    let mut scratch = tempfile::Builder::new();
    if let Some(private) = keepright_platform::fs::private_permissions(true) {
        scratch.permissions(private);
    }
    let scratch = scratch.prefix(".keepright").tempdir_in(parent);
    let scratch =
        scratch.map_err(|error| anyhow!("cannot create a temporary directory: {error}"))?;
    let auth = options.auth.as_deref().map(auth_file::read).transpose()?;
    let timeout = Duration::from_secs(options.timeout.into());
    let credentials = download::credentials(url, auth, options.kerberos.initiator()?)?;
    let path = format!("/backup?history={}", !options.no_history);
    let mut archive = download::request(url, &path, None, credentials, &options.tls, timeout)?;
    let received = backup::receive(&mut archive, Path::new(url), scratch.path())?;
    match stream {
        Some(out) => received.write(out)?,
        None => received.save(file)?,
    }
    Ok(received.range)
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
