//! `keepright cluster`: runs an ensemble on the loopback interface. Each server is a child process
//! that runs this same binary.

use anyhow::{Result, anyhow, bail};
use client::status::{self, Role};
use members::Endpoint;
use nix::sys::signal::{Signal, kill, raise};
use nix::unistd::Pid;
use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

/// The address on which all servers listen.
const HOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// The default port of the first server's status page. It is used only if the ports are free.
const ADMIN_PORT: u16 = 8080;
/// The interval between queries for the servers' roles.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How long a server may take to respond to a query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a server may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, clap::Args)]
pub struct Options {
    /// The number of servers, from 1 to 9.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    servers: u8,
    /// The directory for data, configurations and logs. Existing data is reused [default: a new
    /// temporary directory].
    #[arg(long)]
    dir: Option<PathBuf>,
    /// The client port of the first server. The other servers use the following ports.
    #[arg(long, value_name = "PORT", default_value_t = 2181)]
    client_port: u16,
    /// The UDP peer port of the first server. The other servers use the following ports.
    #[arg(long, value_name = "PORT", default_value_t = 2888)]
    peer_port: u16,
    /// The HTTP port of the first server's status page. The other servers use the following ports
    /// [default: 8080, if the ports are free].
    #[arg(long, value_name = "PORT")]
    admin_port: Option<u16>,
    /// The tickTime of the servers, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 2000)]
    tick_time: u32,
    /// Record a journal for `check replay` in DIR/server-N/journal.
    #[arg(long)]
    journal: bool,
}

/// A server process.
struct Server {
    id: u8,
    port: u16,
    log: PathBuf,
    process: Child,
}

impl Server {
    /// Returns the process id, or `None` if the process has exited and has been reaped.
    fn pid(&self) -> Option<Pid> {
        Some(Pid::from_raw(self.process.id()?.try_into().ok()?))
    }
}

/// Runs the ensemble until SIGINT or SIGTERM arrives, or until all servers have exited.
pub async fn run(options: &Options) -> Result<()> {
    let stop_signal = crate::stop_signal()?;
    let count = options.servers;
    check_ports_free(
        options.client_port,
        count,
        "--client-port",
        TcpListener::bind,
    )?;
    check_ports_free(options.peer_port, count, "--peer-port", UdpSocket::bind)?;
    let mut options = options.clone();
    let admin_port = options.admin_port.unwrap_or(ADMIN_PORT);
    match check_ports_free(admin_port, count, "--admin-port", TcpListener::bind) {
        Ok(()) => options.admin_port = Some(admin_port),
        Err(error) if options.admin_port.is_some() => return Err(error),
        Err(_) => {}
    }
    let temporary = || std::env::temp_dir().join(format!("keepright-{}", std::process::id()));
    let dir = options.dir.clone().unwrap_or_else(temporary);
    let mut servers = Vec::new();
    for id in 1..=count {
        match start(&options, &dir.join(format!("server-{id}")), id) {
            Ok(server) => servers.push(server),
            Err(error) => {
                stop(&mut servers).await;
                return Err(error);
            }
        }
    }
    let (dir, noun) = (dir.display(), if count == 1 { "server" } else { "servers" });
    print_line(format!("{count} {noun}, data in {dir}"));
    let mut hosts = Vec::new();
    for server in &servers {
        let (id, log) = (server.id, server.log.display());
        let pid = server.process.id().unwrap_or_default();
        print_line(format!("  server {id}: process {pid}, log {log}"));
        hosts.push(format!("{HOST}:{}", server.port));
    }
    print_line(format!("connect string: {}", hosts.join(",")));
    if let Some(port) = options.admin_port {
        print_line(format!("status page: http://{HOST}:{port}/"));
    }
    print_line("Press Ctrl-C to stop the cluster.");
    tokio::select! {
        () = watch(&mut servers) => bail!("all servers have exited; see their logs"),
        () = stop_signal => print_line("stopping"),
    }
    stop(&mut servers).await;
    print_line(format!("stopped; the data is still in {dir}"));
    Ok(())
}

/// Prints a line. If the output is closed, stops the cluster, because the servers would otherwise
/// keep running unnoticed.
fn print_line(line: impl Display) {
    if console::try_write_stdout(format_args!("{line}\n")).is_err() {
        // The signal handler is installed before the first line is printed.
        let _ = raise(Signal::SIGTERM);
    }
}

/// Returns an error if one of `count` consecutive ports is in use. Without this check, the error
/// would appear only in a server's log, and the status queries would reach the other program.
fn check_ports_free<S>(
    first: u16,
    count: u8,
    option: &str,
    bind: fn((Ipv4Addr, u16)) -> io::Result<S>,
) -> Result<()> {
    let Some(last) = first.checked_add(u16::from(count) - 1) else {
        bail!("the port range exceeds 65535; choose lower ports");
    };
    for port in first..=last {
        if let Err(error) = bind((HOST, port)) {
            bail!(
                "cannot use port {port}: {error}; is another cluster running? Stop it, or choose other ports with {option}"
            );
        }
    }
    Ok(())
}

/// Returns the port of the server `id`, given the port of the first server.
fn port_of(id: u8, first: u16) -> u16 {
    first + u16::from(id - 1)
}

/// Writes the `myid` and `zoo.cfg` of a server to its directory `dir`, and starts its process.
fn start(options: &Options, dir: &Path, id: u8) -> Result<Server> {
    let name = dir.display();
    let fail = |error| anyhow!("cannot prepare {name}: {error}; choose another --dir");
    let (config, log) = (dir.join("zoo.cfg"), dir.join("keepright.log"));
    fs::create_dir_all(dir).map_err(fail)?;
    fs::write(dir.join("myid"), format!("{id}\n")).map_err(fail)?;
    fs::write(&config, configuration(options, dir, id)).map_err(fail)?;
    let output = File::options().create(true).append(true).open(&log);
    let program = std::env::current_exe()
        .map_err(|error| anyhow!("cannot find the path of this program: {error}"))?;
    let mut command = Command::new(&program);
    command.arg("server").arg("--config").arg(&config);
    // The pipe closes when this process exits, even after SIGKILL. The server then stops.
    command.arg("--until-input-ends").stdin(Stdio::piped());
    if options.journal {
        command.arg("--journal").arg(dir.join("journal"));
    }
    let process = command
        // Only the parent process may send notifications to systemd.
        .env_remove("NOTIFY_SOCKET")
        .stdout(Stdio::null())
        .stderr(output.map_err(fail)?)
        // Ctrl-C must reach only the parent process, which then stops the servers.
        .process_group(0)
        .spawn()
        .map_err(|error| anyhow!("cannot start {}: {error}", program.display()))?;
    Ok(Server {
        id,
        port: port_of(id, options.client_port),
        log,
        process,
    })
}

fn configuration(options: &Options, dir: &Path, id: u8) -> String {
    let mut text = format!(
        "tickTime={}\ninitLimit=10\nsyncLimit=5\ndataDir={}\nclientPort={}\nclientPortAddress={HOST}\n",
        options.tick_time,
        dir.display(),
        port_of(id, options.client_port),
    );
    // All servers start together and on this machine, so they need not search for an ensemble.
    text += "bootstrapWait=0\n";
    // Without this, all servers would try to bind the default AdminServer port.
    text += &match options.admin_port.map(|first| port_of(id, first)) {
        None => "admin.enableServer=false\n".to_owned(),
        Some(port) => format!("admin.serverAddress={HOST}\nadmin.serverPort={port}\n"),
    };
    for peer in 1..=options.servers {
        let port = port_of(peer, options.peer_port);
        let client = port_of(peer, options.client_port);
        // keepright does not use the election port. Clients that parse this line, such as Curator,
        // require it to differ from the peer port.
        let second = port.checked_add(1000).unwrap_or_else(|| port - 1000);
        text += &format!("server.{peer}={HOST}:{port}:{second};{HOST}:{client}\n");
    }
    text
}

/// Prints the servers' roles whenever they change, until all servers have exited.
async fn watch(servers: &mut [Server]) {
    let mut shown = Vec::new();
    while servers.iter().any(|server| server.pid().is_some()) {
        for server in servers.iter_mut().filter(|server| server.pid().is_some()) {
            if let Ok(Some(status)) = server.process.try_wait() {
                print_line(format!("server {} exited ({status})", server.id));
                print_log_tail(server, status);
            }
        }
        let mut roles = Vec::new();
        for server in servers.iter() {
            roles.push(format!("{} {}", server.id, role(server).await));
        }
        if roles != shown {
            print_line(format!("servers: {}", roles.join(", ")));
            shown = roles;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn role(server: &Server) -> &'static str {
    if server.pid().is_none() {
        return "down";
    }
    let (host, port) = (HOST.to_string(), server.port);
    let status = status::query(&Endpoint { host, port }, &QUERY_TIMEOUT.into()).await;
    match status.role {
        Role::NoResponse => Role::NotServing.name(),
        role => role.name(),
    }
}

/// Prints the last log lines of a server that exited with an error code. Prints nothing if a signal
/// killed the server, because the log does not contain the cause in that case.
fn print_log_tail(server: &Server, status: ExitStatus) {
    if status.code().is_some_and(|code| code != 0) {
        let text = fs::read_to_string(&server.log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        for line in &lines[lines.len().saturating_sub(3)..] {
            print_line(format!("    {line}"));
        }
    }
}

/// Sends SIGTERM to all running servers, and kills those that do not stop in time.
async fn stop(servers: &mut [Server]) {
    for pid in servers.iter().filter_map(Server::pid) {
        if let Err(error) = kill(pid, Signal::SIGTERM) {
            print_line(format!("cannot send SIGTERM to process {pid}: {error}"));
        }
    }
    for Server { id, process, .. } in servers {
        if timeout(STOP_TIMEOUT, process.wait()).await.is_err() {
            print_line(format!("server {id} did not stop in time; killing it"));
            if let Err(error) = process.kill().await {
                print_line(format!("cannot kill server {id}: {error}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_and_election_ports_differ_as_curator_requires() {
        let mut options = Options {
            servers: 2,
            dir: None,
            client_port: 2181,
            peer_port: 2888,
            admin_port: None,
            tick_time: 2000,
            journal: false,
        };
        let text = configuration(&options, Path::new("data"), 1);
        assert!(text.contains("server.2=127.0.0.1:2889:3889;127.0.0.1:2182\n"));
        options.peer_port = 65000;
        let text = configuration(&options, Path::new("data"), 1);
        assert!(text.contains("server.1=127.0.0.1:65000:64000;"));
        options.peer_port = 500;
        let text = configuration(&options, Path::new("data"), 1);
        assert!(text.contains("server.1=127.0.0.1:500:1500;"));
    }

    #[test]
    fn port_in_use_is_rejected_with_the_option_that_changes_it() {
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let port = taken.local_addr().expect("its address").port();
        let check = || check_ports_free(port, 1, "--client-port", TcpListener::bind);
        let error = check().expect_err("it is in use").to_string();
        assert!(error.contains("is another cluster running?"), "{error}");
        assert!(error.ends_with("with --client-port"), "{error}");
        drop(taken);
        check().expect("it is free");
    }
}
