//! The commands of `keepright`: the server, a local test cluster, and the tools for operators.

mod bench;
mod cluster;
mod config_check;
mod data;
mod docs;
mod ensemble;
mod history;
mod keygen;
mod log;
mod options;
mod serve;
mod shell;
mod tenants;

use clap::{CommandFactory, Parser, Subcommand};
use data::backup;
use data::backup_series;
use data::data_dir;
use data::force_new_cluster;
use ensemble::migrate;
use ensemble::move_leader;
use ensemble::preflight;
use ensemble::ready;
use ensemble::set_members;
use ensemble::status;
use ensemble::version;
use history::undo;
use keepright_platform::console;
use keepright_platform::errln;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

/// With mimalloc, a write takes a fifth less CPU time than with the system allocator.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The exit code for an invalid command line (`EX_USAGE` in `sysexits.h`).
const EXIT_USAGE: u8 = 64;

const HELP: &str = "\
Logs go to standard error. Set RUST_LOG=debug for more detail, or RUST_LOG=warn for less.

Exit codes of all commands:
  3   the output could not be written
  64  the command line is invalid";

/// A ZooKeeper-compatible coordination service.
#[derive(Parser)]
#[command(name = "keepright", bin_name = "keepright", version, max_term_width = 100, after_help = HELP)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one server. Without options, it is standalone and accepts clients at 127.0.0.1:2181.
    #[command(after_help = serve::HELP)]
    Server(serve::Options),
    /// Run an ensemble for tests in one process, with a control API that injects faults.
    #[command(after_help = cluster::HELP)]
    Cluster(cluster::Options),
    /// Show the role, address, version, epoch, lag and latency of each server.
    #[command(after_help = status::HELP)]
    Status(status::Options),
    /// Show the busiest sessions and subtrees.
    #[command(after_help = tenants::top::HELP)]
    Top(tenants::top::Options),
    /// Limit the rate, the watches and the ephemerals of an identity or a subtree.
    #[command(subcommand)]
    Limit(tenants::limit::Command),
    /// End the session of a client, and delete its ephemerals.
    #[command(after_help = tenants::end_session::HELP)]
    EndSession(tenants::end_session::Options),
    /// Close a percentage of the client connections of one server. Their sessions stay open.
    #[command(after_help = tenants::shed::HELP)]
    ShedConnections(tenants::shed::Options),
    /// Check whether one server is ready for clients.
    #[command(after_help = ready::HELP)]
    Ready(ready::Options),
    /// Read and write znodes with the commands of zkCli.sh: ls, get, set, create and others.
    #[command(after_help = shell::HELP, override_usage = shell::USAGE)]
    Shell(shell::Options),
    /// Measure the throughput and latency of an ensemble.
    #[command(after_help = bench::HELP)]
    Bench(bench::Options),
    /// Transfer leadership to another server, for example before maintenance.
    #[command(after_help = move_leader::HELP)]
    MoveLeader(move_leader::Options),
    /// Add and remove servers, so that the ensemble has the given members.
    #[command(after_help = set_members::HELP)]
    SetMembers(set_members::Options),
    /// Replace the servers of a running ZooKeeper ensemble, or return to ZooKeeper.
    #[command(subcommand)]
    Migrate(migrate::Command),
    /// Show or raise the ensemble version during an upgrade of keepright.
    #[command(subcommand)]
    Upgrade(version::Command),
    /// Inspect a configuration file.
    #[command(subcommand)]
    Config(config_check::Command),
    /// Check a data directory for corruption and suggest repairs. Changes nothing.
    #[command(after_help = data_dir::FSCK_HELP)]
    Fsck(data_dir::Directory),
    /// Move a stopped server's data aside, so that it resynchronizes from the leader.
    ///
    /// Use this command when a server's history has diverged from the rest of the ensemble. It
    /// renames the version-2 directory and deletes nothing. The server does not count toward a
    /// quorum until a leader has synchronized it.
    ResetData(data_dir::Directory),
    /// Start a new ensemble from the data of one stopped server, after a quorum is permanently
    /// lost.
    #[command(after_help = force_new_cluster::HELP)]
    ForceNewCluster(force_new_cluster::Options),
    /// Generate a secret key with which servers authenticate each other and encrypt their traffic.
    #[command(after_help = keygen::HELP)]
    Keygen {
        /// Write the key to this new file, readable only by its owner, instead of printing it.
        #[arg(value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Restore one subtree to an earlier state, while the ensemble serves (experimental).
    #[command(after_help = undo::HELP)]
    Undo(undo::Options),
    /// List the changes to a znode or a subtree, or follow them as a feed.
    #[command(after_help = history::HELP)]
    History(history::Options),
    /// Copy a server's data to one file, from its directory or over the network.
    #[command(after_help = backup::BACKUP_HELP)]
    Backup(backup::BackupOptions),
    /// List the backups in a directory, or write one of them to standard output.
    #[command(after_help = backup_series::HELP)]
    Backups(backup_series::Options),
    /// Create a data directory from a backup, optionally at an earlier transaction.
    #[command(after_help = backup::RESTORE_HELP)]
    Restore(backup::RestoreOptions),
    /// Print the newest snapshot and the transaction log of a data directory.
    #[command(after_help = data_dir::DUMP_HELP)]
    Dump(data_dir::DumpOptions),
    /// Delete the retained history of all servers, for example because it contains a secret.
    #[command(after_help = history::PURGE_HELP)]
    PurgeHistory(history::Source),
    /// Wait for a stop signal, so that you can run other commands in a container without a server.
    Idle,
    /// Print a tab-completion script for a shell.
    #[command(
        after_help = "Example:\n  keepright completions bash > /etc/bash_completion.d/keepright"
    )]
    Completions {
        /// The shell for which to generate the script.
        shell: clap_complete::Shell,
    },
    /// Write the man pages of this program.
    #[command(after_help = "Example:\n  keepright man /usr/local/share/man/man1")]
    Man {
        /// The output directory. It is created if it does not exist.
        dir: PathBuf,
    },
}

/// Runs the command that the arguments of this process select, and returns its exit code.
pub fn main() -> ExitCode {
    // The allocator requests huge pages. In a virtual machine, the first access to each of them can
    // stall the event loop for milliseconds.
    keepright_platform::process::disable_huge_pages();
    keepright_platform::process::run_main(parse_and_run)
}

fn parse_and_run() -> ExitCode {
    let arguments = Arguments::try_parse().unwrap_or_else(|error| {
        // clap also returns the output of --help and --version as an error.
        console::exit_on_write_error(error.print());
        let code = if error.use_stderr() { EXIT_USAGE } else { 0 };
        std::process::exit(code.into())
    });
    let log = match &arguments.command {
        Command::Server(options) => log::for_server(options.log),
        _ => log::for_tool(),
    };
    run(&arguments.command, &log.filter).unwrap_or_else(|error| {
        // Each message already contains its cause, so the chain of sources is not printed.
        match arguments.command {
            Command::Server(_) => tracing::error!("{error}"),
            _ => errln!("{error}"),
        }
        ExitCode::from(match arguments.command {
            _ if error.is::<shell::UsageError>() => EXIT_USAGE,
            Command::Migrate(migrate::Command::Finalize(_)) => 1,
            Command::Status(_) | Command::Migrate(_) => status::EXIT_UNKNOWN,
            Command::Fsck(_) | Command::ResetData(_) | Command::Dump(_) => {
                data_dir::EXIT_UNREADABLE
            }
            _ => 1,
        })
    })
}

/// Runs a command. The commands that report findings choose their own exit code.
fn run(command: &Command, log_filter: &log::Filter) -> anyhow::Result<ExitCode> {
    match command {
        Command::Status(options) => return status::run(options),
        Command::Migrate(migrate::Command::Status(options)) => return migrate::status(options),
        Command::Migrate(migrate::Command::Preflight(options)) => return preflight::run(options),
        Command::Bench(options) => return bench::run(options),
        Command::Config(config_check::Command::Check(options)) => {
            return Ok(config_check::run(options));
        }
        Command::Fsck(directory) => return data_dir::fsck(directory),
        Command::Dump(options) => return data_dir::dump(options),
        Command::Server(options) => serve::run(options, log_filter)?,
        Command::Cluster(options) => runtime()?.block_on(cluster::run(options))?,
        Command::Shell(options) => shell::run(options)?,
        Command::MoveLeader(options) => move_leader::run(options)?,
        Command::Migrate(migrate::Command::Finalize(options)) => {
            version::finalize_migration(options)?
        }
        Command::Upgrade(version::Command::Status(options)) => version::status(options)?,
        Command::Upgrade(version::Command::Finalize(options)) => {
            version::finalize_upgrade(options)?
        }
        Command::Top(options) => tenants::top::run(options)?,
        Command::Limit(command) => tenants::limit::run(command)?,
        Command::EndSession(options) => tenants::end_session::run(options)?,
        Command::ShedConnections(options) => tenants::shed::run(options)?,
        Command::Ready(options) => ready::run(options)?,
        Command::SetMembers(options) => set_members::run(options)?,
        Command::ResetData(directory) => data_dir::reset_data(directory)?,
        Command::ForceNewCluster(options) => force_new_cluster::run(options)?,
        Command::Keygen { file } => keygen::run(file.as_deref())?,
        Command::History(options) => history::run(options)?,
        Command::PurgeHistory(source) => history::purge(source)?,
        Command::Backup(options) => backup::backup(options)?,
        Command::Backups(options) => backup_series::run(options)?,
        Command::Idle => runtime()?.block_on(idle())?,
        Command::Restore(options) => backup::restore(options)?,
        Command::Undo(options) => undo::run(options)?,
        Command::Completions { shell } => docs::print_completions(Arguments::command(), *shell),
        Command::Man { dir } => docs::write_man_pages(Arguments::command(), dir)?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn idle() -> io::Result<()> {
    stop_signal()?.await;
    Ok(())
}

/// Creates a runtime for a command that waits for signals.
fn runtime() -> io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}

/// Installs handlers for SIGINT and SIGTERM, and returns a future that waits for either signal.
fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    let mut signals = keepright_server::platform::Signals::stops()?;
    Ok(async move {
        signals.next().await;
    })
}
