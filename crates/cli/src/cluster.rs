//! `keepright cluster`: runs a test ensemble in this process, with a control API.

use anyhow::{Result, anyhow};
use keepright_platform::console;
use keepright_platform::errln;
use keepright_platform::process::parent_identity;
use keepright_testing::control::{self, Control};
use keepright_testing::{Ensemble, Error};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

pub const HELP: &str = "\
When all servers serve clients, the command prints one line of JSON to standard output. It has the
connect string and the URL of the control API. All other output goes to standard error.

The cluster stops at Ctrl-C, at SIGTERM, and when the process that started it exits.

To inject a fault, send POST URL/COMMAND with a JSON object of these arguments:
  status                           list the servers and the connected sessions
  wait-for-leader                  wait until the servers that have a quorum serve clients
  expire-session   session         end a session
  drop-connection  session         close its connection
  block-session    session         close its connection, and reject new ones
  unblock-session  session         let it reconnect
  drop-response    [session path]  commit the next write, and close the connection instead of
                                   responding
  delay-responses  ms [session]    delay responses and watch events; 0 ends the delay
  start-server     server [client_host client_port peer_port directory settings]
                                   start a server with this id
  stop-server      server          stop a server gracefully
  kill, restart    server          stop a server abruptly, or start it again
  pause, resume    server          freeze a server, or let it continue
  partition        servers         separate these servers from the others
  heal                             end all partitions
  advance-clock    ms              let time pass for sessions, TTL znodes and containers

Example:
  keepright cluster --in-memory --client-port 0 -DextendedTypesEnabled=true";

/// The default ports of the first server.
const PEER_PORT: u16 = 2888;
const ADMIN_PORT: u16 = 8080;
/// The interval at which the parent process and the servers' roles are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(clap::Args)]
pub struct Options {
    /// The number of servers, from 0 to 9. The command start-server adds more.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(0..=9))]
    servers: u8,
    /// The directory for data and configurations. Existing data is reused [default: a temporary
    /// directory, which is removed at the end].
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Keep the data in memory, and create no file. A restarted server still has its data.
    #[arg(long, conflicts_with = "dir")]
    in_memory: bool,
    /// Set a configuration key on all servers.
    #[arg(short = 'D', value_name = "KEY=VALUE")]
    define: Vec<String>,
    /// The client port of the first server. The other servers use the following ports. With 0, all
    /// servers use free ports, and 0 is also the default of the other port options.
    #[arg(long, value_name = "PORT", default_value_t = 2181)]
    client_port: u16,
    /// The UDP peer port of the first server. The other servers use the following ports [default:
    /// 2888].
    #[arg(long, value_name = "PORT")]
    peer_port: Option<u16>,
    /// The HTTP port of the first server's status page. The other servers use the following ports
    /// [default: 8080, or free ports if those are in use].
    #[arg(long, value_name = "PORT")]
    admin_port: Option<u16>,
    /// The HTTP port of the control API, on the loopback interface. 0 selects a free port.
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    control_port: u16,
    /// The tickTime of the servers, in milliseconds [default: 2000].
    #[arg(long, value_name = "MS")]
    tick_time: Option<u32>,
    /// Record a journal for `check-server replay` in DIR/server-N/journal.
    #[arg(long, requires = "dir")]
    journal: bool,
    /// Keep running when the process that started the cluster exits.
    #[arg(long)]
    outlive_parent: bool,
    /// Print only the line of JSON and the log.
    #[arg(long, short)]
    quiet: bool,
}

/// Runs the ensemble until SIGINT or SIGTERM arrives, or until the parent process exits.
pub async fn run(options: &Options) -> Result<()> {
    let parent = parent_identity();
    let stop_signal = crate::stop_signal()?;
    let control = Control::bind(options.control_port).await?;
    let create = || tempfile::Builder::new().prefix("keepright-").tempdir();
    let temporary = (options.dir.is_none() && !options.in_memory).then(create);
    let temporary = temporary.transpose().map_err(|error| {
        anyhow!("cannot create a temporary directory: {error}; use --dir or --in-memory")
    })?;
    let directory = options.dir.as_deref();
    let directory = directory.or(temporary.as_ref().map(|it| it.path()));
    let ensemble = Arc::new(start(options, directory.map(Into::into))?);

    let directory = directory.map(|it| it.display().to_string());
    let mut ready = control::describe(&ensemble);
    ready["control"] = control.url().into();
    ready["directory"] = directory.clone().into();
    ready["pid"] = std::process::id().into();
    let written = console::try_write_stdout(format_args!("{ready}\n"));
    if written.is_ok() {
        if !options.quiet {
            print_summary(&ensemble, directory.as_deref(), control.url());
        }
        tokio::select! {
            never = control.serve(Arc::clone(&ensemble)) => match never {},
            () = print_roles(&ensemble), if !options.quiet => {}
            () = parent_exit(parent), if !options.outlive_parent => {}
            () = stop_signal => {}
        }
    }
    ensemble.stop();
    drop(temporary);
    console::exit_on_write_error(written);
    Ok(())
}

fn start(options: &Options, directory: Option<PathBuf>) -> Result<Ensemble, Error> {
    let default = |port| if options.client_port == 0 { 0 } else { port };
    let tick_time = options.tick_time.map(|ms| format!("tickTime={ms}"));
    let mut settings = keepright_testing::Options {
        servers: options.servers,
        settings: tick_time
            .into_iter()
            .chain(options.define.clone())
            .collect(),
        directory,
        journal: options.journal,
        client_port: options.client_port,
        peer_port: options.peer_port.unwrap_or(default(PEER_PORT)),
        admin_port: options.admin_port.or(Some(default(ADMIN_PORT))),
    };
    match Ensemble::start(settings.clone()) {
        // The user did not ask for this port, and many other programs use it.
        Err(Error::Port("admin", ..)) if options.admin_port.is_none() => {
            settings.admin_port = Some(0);
            Ensemble::start(settings)
        }
        result => result,
    }
}

fn print_summary(ensemble: &Ensemble, directory: Option<&str>, control: &str) {
    errln!("data in {}", directory.unwrap_or("memory"));
    errln!("connect string: {}", ensemble.connect_string());
    if let Some(address) = ensemble
        .status()
        .servers
        .first()
        .and_then(|it| it.admin_address)
    {
        errln!("status page: http://{address}/");
    }
    errln!(r#"to kill a server: curl {control}/kill -d '{{"server": 1}}'"#);
    errln!("Press Ctrl-C to stop the cluster.");
}

/// Prints the servers' roles whenever they change. Never returns.
async fn print_roles(ensemble: &Ensemble) {
    let mut shown = Vec::new();
    loop {
        let servers = ensemble.status().servers.into_iter();
        let roles = Vec::from_iter(servers.map(|it| format!("{} {}", it.id, it.role.name())));
        if roles != shown {
            errln!("servers: {}", roles.join(", "));
            shown = roles;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until `parent` has exited.
async fn parent_exit(parent: Option<u64>) {
    while parent_identity() == parent {
        sleep(POLL_INTERVAL).await;
    }
}
