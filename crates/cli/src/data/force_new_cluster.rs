//! `keepright force-new-cluster`: starts a new ensemble from the data of one stopped server.

use crate::options::shared_options::ConfigOptions;
use anyhow::bail;
use keepright_platform::{errln, outln};
use keepright_server::config::Config;
use keepright_storage::backup::new_ensemble::ForcedEnsemble;
use keepright_storage::{Layout, ZooKeeperCodec};
use keepright_types::Epoch;
use std::io::{self, IsTerminal};

pub const HELP: &str = "\
Use this command if a majority of the servers is permanently lost, or to start copies of the data as
a separate ensemble. WRITES THAT THIS SERVER DID NOT RECEIVE ARE LOST.

Also use it if no server has an intact copy of a transaction. The new history then ends before the
first transaction that this server lacks. Let all servers run until `keepright status` reports the
loss, so that they fetch the other transactions, and choose a server that reports it.

  1. Stop all servers. Choose the one with the newest data: `keepright fsck` shows the current epoch
     and the last zxid. Compare the epochs first, unless a server has lost its metadata.
  2. List the new members in its configuration file. It may be the only member.
  3. Run this command on that ONE server, as the user that runs the server.
  4. Run `keepright reset-data` on each other server that has data. Give it the same members.
  5. Start the servers.

The new ensemble has a new id, and rejects the servers of the old one. All sessions end, and their
ephemeral znodes are deleted. A copy of the old data stays in version-2.aside-N.

Exit codes:
  0  the server now belongs to a new ensemble
  1  the command failed or was not confirmed

Example:
  keepright force-new-cluster --config zoo.cfg";

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    config: ConfigOptions,
    /// The epoch in which the new ensemble starts. It must be higher than every epoch of the old
    /// ensemble [default: this server's epoch plus 100000].
    #[arg(long, value_name = "EPOCH")]
    epoch: Option<u32>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

/// Describes the consequences, asks for confirmation, and replaces the server's data.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let config = Config::load_with(&options.config.file, &options.config.define)?;
    let me = config.my_id;
    if !config.membership().voters.contains(me) {
        bail!(
            "server {me} is not a participant in {}, so it could not lead the new ensemble; \
             list it as a participant",
            options.config.file.display()
        );
    }
    let codec = ZooKeeperCodec {
        digests: config.service.digests,
    };
    let epoch = options.epoch.map(Epoch);
    let forced = ForcedEnsemble::prepare(Layout::from(&config), codec, me, epoch)?;
    describe(&config, &forced);
    if !options.yes {
        confirm()?;
    }
    let id = forced.summary().id;
    for copy in forced.commit()? {
        outln!("kept the old data in {}", copy.display());
    }
    outln!(
        "server {me} now belongs to ensemble {id}, which starts in epoch {}",
        id.epoch
    );
    if config
        .members
        .is_some_and(|members| members.servers().len() > 1)
    {
        outln!(
            "do not repeat this command on the other servers; run `keepright reset-data` on those \
             that have data, and then start all servers"
        );
    }
    Ok(())
}

/// Prints the members of the new ensemble and what may be lost.
fn describe(config: &Config, forced: &ForcedEnsemble) {
    let me = config.my_id;
    let summary = forced.summary();
    outln!(
        "Server {me} has the transactions up to zxid {:#x}, and its current epoch is {}.",
        summary.last.0,
        forced.old().current_epoch
    );
    if let Some(corruption) = &forced.old().corruption {
        let intact: usize = corruption.runs.iter().map(|run| run.entries.len()).sum();
        outln!(
            "Its files are corrupt, and lack zxid {}. The {intact} intact transactions after the \
             first gap are discarded too. If other servers may have a copy, start them instead.",
            Vec::from_iter(forced.old().gaps().iter().map(ToString::to_string)).join(", ")
        );
    }
    match &config.members {
        None => outln!(
            "It will be a standalone server with {} znodes.",
            summary.znodes
        ),
        Some(members) => {
            outln!(
                "The new ensemble will have {} znodes and these members:",
                summary.znodes
            );
            for (id, address) in members.servers() {
                outln!("  server.{id}={address}");
            }
        }
    }
    outln!(
        "\nConsequences:\n\
         * Any write after zxid {:#x} is lost, even if it was acknowledged.\n\
         * Writes that only this server has logged take effect, although they were not acknowledged.\n\
         * All sessions end (open: {}), and their ephemeral znodes are deleted ({}).\n\
         * Servers that still run with the old data can remain a second ensemble. Stop them first.\n",
        summary.last.0,
        summary.sessions,
        summary.ephemerals
    );
}

fn confirm() -> anyhow::Result<()> {
    if !io::stdin().is_terminal() {
        bail!("the data was not replaced: standard input is not a terminal; pass --yes to confirm");
    }
    errln!("Type yes to start a new ensemble:");
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    if line.trim() != "yes" {
        bail!("the data was not replaced, because the command was not confirmed");
    }
    Ok(())
}
