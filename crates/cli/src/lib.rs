//! The commands of `keepright`: the server, a local test cluster, and the tools for operators.

#[cfg(feature = "mimalloc")]
mod allocator;
mod bench;
mod cluster;
mod config_check;
mod data;
mod docs;
mod ensemble;
mod history;
mod image;
mod keygen;
mod log;
mod options;
mod serve;
mod shell;
mod tenants;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use data::backup;
use data::backup_series;
use data::data_dir;
use data::restore;
use ensemble::move_leader;
use ensemble::ready;
use ensemble::set_members;
use ensemble::status;
use ensemble::version;
use keepright_platform::console;
use keepright_platform::errln;
use options::Global;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

/// The exit code for an invalid command line (`EX_USAGE` in `sysexits.h`).
const EXIT_USAGE: u8 = 64;

const HELP: &str = "\
Logs go to standard error. Set RUST_LOG=debug for more detail, or RUST_LOG=warn for less.

Exit codes of all commands:
  3   the output could not be written
  64  the command line is invalid";

/// The headings of the help, each with its commands.
const GROUPS: [(&str, &str); 7] = [
    ("Run servers", "server cluster config keygen"),
    (
        "Read and write znodes",
        "create delete get ls set stat shell",
    ),
    ("Watch the ensemble", "status ready top bench"),
    ("Control clients", "limit end-session shed-connections"),
    ("Change the ensemble", "move-leader set-members upgrade"),
    (
        "Protect the data",
        "backup backups restore history purge-history fsck dump reset-data",
    ),
    ("Other commands", "idle completions man"),
];

/// A ZooKeeper-compatible coordination service.
#[derive(Parser)]
#[command(name = "keepright", bin_name = "keepright", version, max_term_width = 100, after_help = HELP)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    global: Global,
}

#[derive(Subcommand)]
enum Command {
    /// Run one server. Without options, it is standalone at 127.0.0.1:2181.
    #[command(after_help = serve::HELP)]
    Server(serve::Options),
    /// Run an ensemble for tests in one process, with an API that injects faults.
    #[command(after_help = cluster::HELP)]
    Cluster(cluster::Options),
    /// Show the role, address, version, epoch, lag and latency of each server.
    #[command(after_help = status::HELP)]
    Status(status::Options),
    /// Show the busiest sessions and subtrees.
    #[command(after_help = tenants::top::HELP)]
    Top(tenants::top::Options),
    /// Limit the request rate of an identity or a subtree.
    #[command(subcommand)]
    Limit(tenants::limit::Command),
    /// End the session of a client, and delete its ephemerals.
    #[command(after_help = tenants::end_session::HELP, allow_missing_positional = true)]
    EndSession(tenants::end_session::Options),
    /// Close a percentage of a server's client connections, but not their sessions.
    #[command(after_help = tenants::shed::HELP, allow_missing_positional = true)]
    ShedConnections(tenants::shed::Options),
    /// Check whether one server is ready for clients.
    #[command(after_help = ready::HELP)]
    Ready(ready::Options),
    /// Read and write znodes with all commands of zkCli.sh.
    #[command(after_help = shell::HELP, override_usage = shell::USAGE)]
    Shell(shell::Options),
    /// Print the data of a znode.
    Get(shell::Get),
    /// List the children of a znode.
    Ls(shell::Ls),
    /// Change the data of a znode.
    Set(shell::Set),
    /// Create a znode.
    Create(shell::Create),
    /// Delete a znode that has no children.
    Delete(shell::Delete),
    /// Print the stat of a znode.
    Stat(shell::Stat),
    /// Measure the throughput and latency of an ensemble.
    #[command(after_help = bench::HELP)]
    Bench(bench::Options),
    /// Transfer leadership to another server, for example before maintenance.
    #[command(after_help = move_leader::HELP)]
    MoveLeader(move_leader::Options),
    /// Add and remove servers, so that the ensemble has the given members.
    #[command(after_help = set_members::HELP)]
    SetMembers(set_members::Options),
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
    /// Generate a secret key with which servers authenticate each other.
    #[command(after_help = keygen::HELP)]
    Keygen {
        /// Write the key to this new file, readable only by its owner, instead of printing it.
        #[arg(value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// List the changes to a znode or a subtree, or follow them as a feed.
    #[command(after_help = history::HELP)]
    History(history::Options),
    /// Copy a server's data to one file, from its directory or over the network.
    #[command(after_help = backup::HELP, allow_missing_positional = true)]
    Backup(backup::Options),
    /// List the backups in a directory, or write one of them to standard output.
    #[command(after_help = backup_series::HELP)]
    Backups(backup_series::Options),
    /// Start a new ensemble from a backup, or from the data of one stopped server.
    #[command(after_help = restore::HELP, alias = "force-new-cluster")]
    Restore(restore::Options),
    /// Print the newest snapshot and the transaction log of a data directory.
    #[command(after_help = data_dir::DUMP_HELP)]
    Dump(data_dir::DumpOptions),
    /// Delete the retained history of all servers, for example to remove a secret.
    #[command(after_help = history::PURGE_HELP)]
    PurgeHistory {
        /// Purge only the first server of --server, for example with its keepright.auth.
        #[arg(long)]
        one: bool,
    },
    /// Wait for a stop signal, to keep a container without a server running.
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
    let command = || without_empty_variables(docs::with_groups(Arguments::command(), &GROUPS));
    let matches = with_all_positionals(command()).try_get_matches();
    let matches = matches.or_else(|_| command().try_get_matches());
    if matches
        .as_ref()
        .is_err_and(|it| it.kind() == ErrorKind::InvalidSubcommand)
        && let Some(first) = std::env::args_os().nth(1)
        && !first.to_string_lossy().starts_with('-')
        && first != "help"
        && command().find_subcommand(first).is_none()
        && let Some(code) = image::run_other_program()
    {
        return code;
    }
    let arguments = matches.and_then(|it| parse(&it));
    let Arguments { command, global } = arguments.unwrap_or_else(|error| {
        // clap also returns the output of --help and --version as an error.
        console::exit_on_write_error(error.print());
        let code = if error.use_stderr() { EXIT_USAGE } else { 0 };
        std::process::exit(code.into())
    });
    let log = match &command {
        Command::Server(options) => log::for_server(options.log),
        _ => log::for_tool(),
    };
    let is_server = matches!(command, Command::Server(_));
    let failure = match command {
        Command::Status(_) => status::EXIT_UNKNOWN,
        Command::Fsck(_) | Command::ResetData(_) | Command::Dump(_) => data_dir::EXIT_UNREADABLE,
        _ => 1,
    };
    run(command, &global, &log.filter).unwrap_or_else(|error| {
        // Each message already contains its cause, so the chain of sources is not printed.
        if is_server {
            tracing::error!("{error}");
        } else {
            errln!("{error}");
        }
        let is_usage = error.is::<shell::UsageError>();
        ExitCode::from(if is_usage { EXIT_USAGE } else { failure })
    })
}

/// Converts the arguments, and rejects them if they name the servers twice. HOSTS may still override
/// the environment, which clap's own conflicts would not allow.
fn parse(matches: &clap::ArgMatches) -> Result<Arguments, clap::Error> {
    let arguments = Arguments::from_arg_matches(matches)?;
    let mut commands = std::iter::successors(Some(matches), |it| Some(it.subcommand()?.1));
    let has_hosts = commands.any(|it| it.try_contains_id("hosts").unwrap_or(false));
    let (name, is_given) = match &arguments.command {
        Command::Shell(it) => ("HOSTS", it.has_hosts()),
        Command::MoveLeader(it) => ("HOSTS", has_hosts && it.only_id().is_none()),
        Command::Backup(it) => ("DIR", it.dir.is_some()),
        _ => ("HOSTS", has_hosts),
    };
    if is_given && matches.value_source("server") == Some(ValueSource::CommandLine) {
        let problem = format!("both {name} and --server select a server; remove one of them\n");
        return Err(clap::Error::raw(ErrorKind::ArgumentConflict, problem));
    }
    Ok(arguments)
}

/// Treats each empty environment variable as unset, as Compose files and charts expect.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    command.mut_args(|it| {
        let value = it.get_env().and_then(std::env::var_os);
        if value.is_some_and(|it| it.is_empty()) {
            it.env(None)
        } else {
            it
        }
    })
}

/// Makes each optional first argument required. Otherwise clap takes it for the second one if an option
/// follows it.
fn with_all_positionals(command: clap::Command) -> clap::Command {
    let command = command.mut_subcommands(with_all_positionals);
    if !command.is_allow_missing_positional_set() {
        return command;
    }
    let require = |it: clap::Arg| {
        let is_required = it.is_positional() || it.is_required_set();
        it.required(is_required)
    };
    command.allow_missing_positional(false).mut_args(require)
}

/// Runs a command. The commands that report findings choose their own exit code.
fn run(command: Command, global: &Global, log_filter: &log::Filter) -> anyhow::Result<ExitCode> {
    match command {
        Command::Status(it) => return status::run(&it, global),
        Command::Bench(it) => return bench::run(&it, global),
        Command::Config(config_check::Command::Check(it)) => {
            return Ok(config_check::run(&it, global));
        }
        Command::Fsck(it) => return data_dir::fsck(&it, global),
        Command::Dump(it) => return data_dir::dump(&it, global),
        Command::Server(it) => serve::run(&it, log_filter)?,
        Command::Cluster(it) => runtime()?.block_on(cluster::run(&it))?,
        Command::Shell(it) => shell::run(&it, global)?,
        Command::Get(it) => shell::run_one(shell::Command::Get(it), global)?,
        Command::Ls(it) => shell::run_one(shell::Command::Ls(it), global)?,
        Command::Set(it) => shell::run_one(shell::Command::Set(it), global)?,
        Command::Create(it) => shell::run_one(shell::Command::Create(it), global)?,
        Command::Delete(it) => shell::run_one(shell::Command::Delete(it), global)?,
        Command::Stat(it) => shell::run_one(shell::Command::Stat(it), global)?,
        Command::MoveLeader(it) => move_leader::run(&it, global)?,
        Command::Upgrade(version::Command::Status(it)) => version::status(&it, global)?,
        Command::Upgrade(version::Command::Finalize(it)) => version::finalize_upgrade(&it, global)?,
        Command::Top(it) => tenants::top::run(&it, global)?,
        Command::Limit(it) => tenants::limit::run(&it, global)?,
        Command::EndSession(it) => tenants::end_session::run(&it, global)?,
        Command::ShedConnections(it) => tenants::shed::run(&it, global)?,
        Command::Ready(it) => ready::run(&it, global)?,
        Command::SetMembers(it) => set_members::run(&it, global)?,
        Command::ResetData(it) => data_dir::reset_data(&it, global)?,
        Command::Keygen { file } => keygen::run(file.as_deref())?,
        Command::History(it) => history::run(&it, global)?,
        Command::PurgeHistory { one } => history::purge(one, global)?,
        Command::Backup(it) => backup::run(&it, global)?,
        Command::Backups(it) => backup_series::run(&it, global)?,
        Command::Idle => runtime()?.block_on(idle())?,
        Command::Restore(it) => restore::run(&it, global)?,
        Command::Completions { shell } => docs::print_completions(Arguments::command(), shell),
        Command::Man { dir } => docs::write_man_pages(Arguments::command(), &dir)?,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_valid_and_in_one_group() {
        let command = Arguments::command();
        let mut names = Vec::from_iter(command.get_subcommands().map(clap::Command::get_name));
        let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|it| it.1.split(' ')));
        names.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(names, grouped);
        Arguments::command().debug_assert();
    }
}
