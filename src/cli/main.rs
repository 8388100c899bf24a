//! The program `keepright`: one server, a cluster of them on one machine to try out, and what operators need beside them.

mod backup;
mod bench;
mod cluster;
mod config;
mod files;
mod hosts;
mod keygen;
mod log;
mod move_leader;
mod pages;
mod session;
mod shell;
mod status;
mod tls;

use ::config::Config;
use clap::{Parser, Subcommand};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use tracing_subscriber::EnvFilter;

/// Writes cost a fifth less than with the allocator of the system.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// What a server logs if nobody says anything.
const USUAL: &str = "info";

/// The exit code of a command that makes no sense: no other outcome has it.
const USAGE: u8 = 64;

/// A ZooKeeper-compatible coordination service.
#[derive(Parser)]
#[command(name = "keepright", version, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one server from a configuration file with ZooKeeper's keys.
    ///
    /// It stops cleanly on SIGTERM and Control-C. RUST_LOG=debug makes its log say more; so does logLevel=debug in its configuration, which
    /// SIGHUP makes it read again.
    Server {
        /// The configuration: a zoo.cfg.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Write every input of the replication protocol to a new file in this directory, for
        /// `check replay`. One directory a server.
        #[arg(long, value_name = "DIR")]
        journal: Option<PathBuf>,
        /// A configuration key that overrides the file, as Java system properties do for ZooKeeper:
        /// -Dzookeeper.DigestAuthenticationProvider.superDigest=super:...
        #[arg(short = 'D', value_name = "KEY=VALUE")]
        define: Vec<String>,
        /// The form of the log, on the standard error.
        #[arg(long, value_name = "FORM", default_value = "text")]
        log: log::Form,
        /// Stop when the standard input ends, because whoever has started this server is gone then.
        #[arg(long, hide = true)]
        until_input_ends: bool,
    },
    /// Run an ensemble on this machine, to try it out: one process for each server.
    ///
    /// Control-C stops them all. A server that ends by itself or is killed is not restarted.
    Cluster(cluster::Options),
    /// Say how an ensemble is: role, address, version, epoch, lag and latency of each server.
    #[command(after_help = status::HELP)]
    Status(status::Options),
    /// Read and change znodes, by ZooKeeper's commands: ls, get, set, create, delete ...
    #[command(after_help = shell::HELP, override_usage = shell::USAGE)]
    Shell(shell::Options),
    /// Measure how much an ensemble does, and how long its answers take.
    #[command(after_help = bench::HELP)]
    Bench(bench::Options),
    /// Let another server lead, for instance before work on the one that does.
    #[command(after_help = move_leader::HELP)]
    MoveLeader(move_leader::Options),
    /// Examine a configuration.
    #[command(subcommand)]
    Config(config::Command),
    /// Examine a data directory without changing it: what is damaged, where, and how to repair it.
    #[command(after_help = files::FSCK_HELP)]
    Fsck(files::Directory),
    /// Set a server's data aside, so that it copies that of the other servers when it starts.
    ///
    /// For a server whose history differs from that of the others. Nothing is deleted: version-2 is renamed.
    /// Until a leader has brought it up to date, the server counts in no quorum.
    Adopt(files::Directory),
    /// Make a secret key for an ensemble, by which its servers know each other and encrypt what they say.
    #[command(after_help = keygen::HELP)]
    Keygen {
        /// A new file for the key, which only its owner may read. Without one the key is printed.
        #[arg(value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Copy a server's data to one file, also while the server runs.
    #[command(after_help = backup::BACKUP_HELP)]
    Backup(backup::BackupOptions),
    /// Make a data directory from a backup, as it was after any of its transactions.
    #[command(after_help = backup::RESTORE_HELP)]
    Restore(backup::RestoreOptions),
    /// Print what a data directory holds: the newest snapshot, and the transaction log.
    #[command(after_help = files::DUMP_HELP)]
    Dump(files::DumpOptions),
    /// Print what makes a shell complete this program's commands and options by Tab.
    #[command(
        after_help = "Example:\n  keepright completions bash > /etc/bash_completion.d/keepright"
    )]
    Completions {
        /// Which one.
        shell: clap_complete::Shell,
    },
    /// Write the pages of this program for man.
    #[command(after_help = "Example:\n  keepright man /usr/local/share/man/man1")]
    Man {
        /// Where they go; it is made if it is not there.
        dir: PathBuf,
    },
}

fn main() -> ExitCode {
    let arguments = Arguments::try_parse().unwrap_or_else(|error| {
        // Help and version are an output like any other.
        console::exit_on_write_error(error.print());
        std::process::exit(match error.use_stderr() {
            true => USAGE.into(),
            false => 0,
        })
    });
    // Who runs a tool wants its answer.
    let (form, usual) = match arguments.command {
        Command::Server { log, .. } => (log, USUAL),
        Command::Cluster(_) => (log::Form::Text, USUAL),
        _ => (log::Form::Text, "warn"),
    };
    let set_level = log::begin(form, usual);
    let result = match arguments.command {
        Command::Server {
            config,
            journal,
            define,
            log: _,
            until_input_ends,
        } => {
            if until_input_ends {
                std::thread::spawn(stop_at_end_of_input);
            }
            run_server(&config, &define, journal.as_deref(), &set_level)
        }
        Command::Cluster(options) => cluster::run(&options),
        Command::Keygen { file } => keygen::run(file.as_deref()),
        Command::Status(options) => return status::run(&options),
        Command::Shell(options) => return shell::run(&options),
        Command::Bench(options) => return bench::run(&options),
        Command::MoveLeader(options) => return move_leader::run(&options),
        Command::Config(command) => return config::run(&command),
        Command::Completions { shell } => {
            pages::completions::<Arguments>(shell);
            Ok(())
        }
        Command::Man { dir } => pages::man::<Arguments>(&dir),
        Command::Adopt(directory) => return files::adopt(&directory),
        Command::Fsck(directory) => return files::fsck(&directory),
        Command::Backup(options) => return backup::backup(&options),
        Command::Restore(options) => return backup::restore(&options),
        Command::Dump(options) => return files::dump(&options),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            tracing::error!("{problem}");
            ExitCode::FAILURE
        }
    }
}

fn stop_at_end_of_input() {
    // What is said there means nothing.
    let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
    let _ = kill(Pid::this(), Signal::SIGTERM);
}

fn run_server(
    file: &Path,
    define: &[String],
    journal: Option<&Path>,
    set_level: &log::SetLevel,
) -> Result<(), String> {
    let load = || Config::load_with(file, define).map_err(|error| error.to_string());
    let config = load()?;
    if config.monitoring.log_level.is_some() {
        apply_level(&config, set_level);
    }
    let on_hangup = || match load() {
        Ok(config) => {
            let level = apply_level(&config, set_level);
            tracing::info!(
                "SIGHUP: the level of the log is {level} from now on; other keys need a restart"
            );
        }
        Err(error) => tracing::error!("SIGHUP: everything stays as it was: {error}"),
    };
    server::run(config, journal, on_hangup).map_err(|error| error.to_string())
}

/// Logs what the configuration asks for, and returns that; `RUST_LOG`, or the usual, if it asks for nothing.
fn apply_level(config: &Config, set_level: &log::SetLevel) -> String {
    let named = config.monitoring.log_level.clone();
    let level = named.or_else(|| std::env::var(EnvFilter::DEFAULT_ENV).ok());
    let level = level.filter(|level| !level.is_empty());
    let level = level.unwrap_or_else(|| USUAL.to_owned());
    let set = EnvFilter::try_new(&level).map(set_level);
    if !matches!(set, Ok(Ok(()))) {
        tracing::warn!("the level of the log cannot be {level}");
    }
    level
}
