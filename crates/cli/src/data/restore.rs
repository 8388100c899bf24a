//! `keepright restore`: starts a new ensemble from a backup, or from the data of one stopped server.

use crate::data::data_dir::parse_zxid;
use crate::options::{Global, confirm};
use anyhow::{Result, anyhow, bail, ensure};
use keepright_server::config::Config;
use keepright_storage::backup::new_ensemble::{ForcedEnsemble, Summary};
use keepright_storage::backup::{Restoration, RestorePoint};
use keepright_storage::{Layout, ZooKeeperCodec};
use keepright_types::{Epoch, Zxid};
use serde_json::json;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

pub const HELP: &str = "\
The restored servers form a new ensemble, and reject a server that still has the old data. WRITES
THAT THE SOURCE LACKS ARE LOST. All sessions end, their ephemeral znodes are deleted, and the members
come from the configuration file. Stop all servers first, and run the command as their user. Old data
stays in version-2.aside-N.

With SOURCE, run the same command on each server.

Without SOURCE, the command continues from the data of the server that --config names. Use this if a
majority of the servers is permanently lost, or if `keepright status` reports that no server has an
intact copy of a transaction. The new history then ends before that transaction.

  1. Choose the server with the newest data: `keepright fsck` shows the current epoch and the last
     zxid. Compare the epochs first, unless a server has lost its metadata.
  2. List the new members in its configuration file. It may be the only member.
  3. Run this command on that ONE server.
  4. Run `keepright reset-data` on each other server that has data. Give it the same members.

Exit codes:
  0  the data was restored
  1  the restore failed; the server has its old data, or refuses to start until a restore succeeds

Examples:
  keepright restore /backup/monday.tar.gz --dry-run          show what the backup contains
  keepright restore /backup/monday.tar.gz /var/lib/keepright
  keepright restore monday.tar.gz data --to 0x500000012      omit all later transactions
  keepright restore --config zoo.cfg                         continue from this server's data";

#[derive(clap::Args)]
pub struct Options {
    /// A backup, a tar archive or a copy of a data directory, or one snapshot. Use - for standard
    /// input.
    #[arg(required_unless_present = "config")]
    source: Option<PathBuf>,
    /// The server's dataDir. It is created if it does not exist.
    #[arg(required_unless_present_any = ["config", "dry_run"], conflicts_with = "config")]
    dir: Option<PathBuf>,
    /// The server's dataLogDir, if the transaction log belongs in a separate directory.
    #[arg(long, value_name = "DIR", requires = "dir")]
    log_dir: Option<PathBuf>,
    /// The server's configuration file (zoo.cfg), which names both directories.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a configuration key, as for `keepright server`.
    #[arg(short = 'D', value_name = "KEY=VALUE", requires = "config")]
    define: Vec<String>,
    /// The last transaction to restore, as `keepright dump` shows it [default: all].
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid, requires = "source")]
    to: Option<Zxid>,
    /// The epoch in which the new ensemble starts. Use the same value on all servers. It must be
    /// higher than every epoch of the old ensemble, and of any ensemble that was restored from this
    /// source before [default: the epoch of the source plus 100000].
    #[arg(long, value_name = "EPOCH")]
    epoch: Option<u32>,
    /// Show the state that would be restored, and stop.
    #[arg(long)]
    dry_run: bool,
    /// Replace existing data without asking.
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
}

/// Describes the new ensemble, asks before it replaces data, and writes the server's directory.
pub fn run(options: &Options, global: &Global) -> Result<()> {
    let load = |file: &PathBuf| Config::load_with(file, &options.define);
    let config = options.config.as_ref().map(load).transpose()?;
    let (summary, old_data) = match (&options.source, &config) {
        (Some(source), _) => from_source(source, config.as_ref(), options, global)?,
        (None, Some(config)) => from_own_data(config, options, global)?,
        (None, None) => bail!("specify a source or --config"),
    };
    for dir in &old_data {
        global.note(format_args!("kept the old data in {}", dir.display()));
    }
    let id = summary.id;
    let scope = match (options.dry_run, &options.source) {
        (true, _) => "nothing was changed",
        (_, Some(_)) => "both must be equal on all servers",
        (_, None) => "run `keepright reset-data` on any other server that has data",
    };
    let hex = |zxid: Zxid| format!("{:#x}", zxid.0);
    global.print(
        format!(
            "the new ensemble has the id {id} and starts in epoch {}; {scope}",
            id.epoch
        ),
        json!({
            "ensemble": id.to_string(),
            "epoch": id.epoch.0,
            "zxid": hex(summary.last),
            "missing_through": summary.missing_through.map(hex),
            "znodes": summary.znodes,
            "sessions": summary.sessions,
            "ephemerals": summary.ephemerals,
        }),
    );
    Ok(())
}

/// The new ensemble, and the directories that have the old data.
type Outcome = (Summary, Vec<PathBuf>);

fn from_source(
    source: &Path,
    config: Option<&Config>,
    options: &Options,
    global: &Global,
) -> Result<Outcome> {
    let scratch;
    let target = match (config, &options.dir) {
        (Some(config), _) => Layout::from(config),
        (_, Some(dir)) => Layout::new(dir, options.log_dir.as_ref().unwrap_or(dir)),
        (None, None) => {
            scratch = tempfile::tempdir()?;
            Layout::new(scratch.path(), scratch.path())
        }
    };
    let start = RestorePoint {
        to: options.to,
        epoch: options.epoch.map(Epoch),
    };
    let restoration = if source == Path::new("-") {
        ensure!(
            !io::stdin().is_terminal(),
            "a backup is binary data: redirect standard input from a file or a pipe"
        );
        Restoration::of_archive(
            &mut io::stdin(),
            Path::new("standard input"),
            &target,
            start,
        )?
    } else if source.is_dir() || source.ends_with("version-2") {
        Restoration::of_directory(source, &target, start)?
    } else {
        let mut file = File::open(source).map_err(|it| anyhow!("{}: {it}", source.display()))?;
        Restoration::of_archive(&mut file, source, &target, start)?
    };
    let summary = restoration.summary;
    describe(&summary, global);
    if let Some(first) = restoration.skipped.first() {
        global.note(format_args!(
            "Files of the source that hold no current data: {}, such as {}.",
            restoration.skipped.len(),
            first.display()
        ));
    }
    if restoration.purges_old_history() {
        global.note("The volume is too small for all old data, so only its latest state is kept.");
    }
    if options.dry_run {
        return Ok((summary, Vec::new()));
    }
    if let Some(dir) = restoration.occupied() {
        confirm_replacement(&dir, options)?;
    }
    Ok((summary, restoration.commit()?))
}

fn from_own_data(config: &Config, options: &Options, global: &Global) -> Result<Outcome> {
    let me = config.my_id;
    ensure!(
        config.membership().voters.contains(me),
        "server {me} is not a participant, so it could not lead the new ensemble; list it as one"
    );
    if let Some(warning) = crate::config_check::check_logs(config)? {
        global.note(warning);
    }
    let codec = ZooKeeperCodec {
        digests: config.service.digests,
    };
    let epoch = options.epoch.map(Epoch);
    let forced = ForcedEnsemble::prepare(Layout::from(config), codec, me, epoch)?;
    let summary = forced.summary();
    let old = forced.old();
    global.note(format_args!(
        "The current epoch of server {me} is {}.",
        old.current_epoch
    ));
    describe(&summary, global);
    if let Some(corruption) = &old.corruption {
        let intact: usize = corruption.runs.iter().map(|run| run.entries.len()).sum();
        global.note(format_args!(
            "Its files are corrupt, and lack zxid {}. The {intact} intact transactions after the \
             first gap are discarded too. If other servers may have a copy, start them instead.",
            Vec::from_iter(old.gaps().iter().map(ToString::to_string)).join(", ")
        ));
    }
    global.note(
        "Writes that only this server has logged take effect, although they were not acknowledged.",
    );
    for (id, address) in config.members.iter().flat_map(|it| it.servers()) {
        global.note(format_args!("  server.{id}={address}"));
    }
    if options.dry_run {
        return Ok((summary, Vec::new()));
    }
    confirm_replacement(&config.data_dir, options)?;
    Ok((summary, forced.commit()?))
}

/// Prints the restored state, and what it lacks.
fn describe(summary: &Summary, global: &Global) {
    global.note(format_args!(
        "The restored state has {} znodes as of zxid {:#x}. Any later write is lost, even if it was \
         acknowledged.\nSessions that end: {}. Ephemeral znodes that are deleted: {}.",
        summary.znodes, summary.last.0, summary.sessions, summary.ephemerals
    ));
    if let Some(Zxid(end)) = summary.missing_through {
        global.note(format_args!(
            "The server had reached zxid {end:#x}, but this copy lacks a part of its log."
        ));
    }
}

fn confirm_replacement(dir: &Path, options: &Options) -> Result<()> {
    if options.yes {
        return Ok(());
    }
    ensure!(
        io::stdin().is_terminal(),
        "{} contains data, which was not replaced; pass --yes to confirm",
        dir.display()
    );
    confirm("start a new ensemble")
}
