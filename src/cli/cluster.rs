//! `keepright cluster`: runs an ensemble on the loopback interface. Each server is a child process
//! that runs this same binary.

use crate::{block_on, os_error};
use client::status::{self, Role};
use members::Endpoint;
use nix::sys::signal::{Signal, kill, raise};
use nix::unistd::Pid;
use std::fmt::{self, Write as _};
use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

/// The default port of the first server's status page. It is used only if the ports are free.
const ADMIN_PORT: u16 = 8080;
/// The interval between queries for the servers' roles.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How long a server may take to respond to a query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a server may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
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

/// Runs the ensemble until SIGINT or SIGTERM arrives, or until all servers have exited.
pub fn run(options: &Options) -> Result<(), String> {
    block_on(run_servers(options)).map_err(os_error)?
}

/// A server process.
struct Server {
    id: u8,
    port: u16,
    log: PathBuf,
    process: Child,
    exited: bool,
}

async fn run_servers(options: &Options) -> Result<(), String> {
    let mut interrupt = signal(SignalKind::interrupt()).map_err(os_error)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(os_error)?;
    let last = u16::from(options.servers) - 1;
    let first_ports = [
        Some(options.client_port),
        Some(options.peer_port),
        options.admin_port,
    ];
    let mut first_ports = first_ports.into_iter().flatten();
    if first_ports.any(|first| first.checked_add(last).is_none()) {
        return Err("the port range exceeds 65535; choose lower ports".to_owned());
    }
    for server in 0..=last {
        check_port_free(
            options.client_port + server,
            "--client-port",
            TcpListener::bind,
        )?;
        check_port_free(options.peer_port + server, "--peer-port", UdpSocket::bind)?;
        if let Some(first) = options.admin_port {
            check_port_free(first + server, "--admin-port", TcpListener::bind)?;
        }
    }
    let is_admin_port_free =
        |server| check_port_free(ADMIN_PORT + server, "", TcpListener::bind).is_ok();
    let options = &Options {
        admin_port: options.admin_port.or_else(|| {
            let mut servers = 0..=last;
            servers.all(is_admin_port_free).then_some(ADMIN_PORT)
        }),
        dir: options.dir.clone(),
        ..*options
    };
    let temporary = || std::env::temp_dir().join(format!("keepright-{}", std::process::id()));
    let dir = options.dir.clone().unwrap_or_else(temporary);
    let mut servers = Vec::new();
    for id in 1..=options.servers {
        match start(options, &dir, id) {
            Ok(server) => servers.push(server),
            Err(problem) => {
                stop(&mut servers).await;
                return Err(problem);
            }
        }
    }
    let count = match servers.len() {
        1 => "1 server".to_owned(),
        count => format!("{count} servers"),
    };
    print_line(format_args!("{count}, data in {}", dir.display()));
    for server in &servers {
        let pid = server.process.id().unwrap_or_default();
        print_line(format_args!(
            "  server {}: process {pid}, log {}",
            server.id,
            server.log.display()
        ));
    }
    let hosts: Vec<String> = servers
        .iter()
        .map(|server| format!("127.0.0.1:{}", server.port))
        .collect();
    print_line(format_args!("connect string: {}", hosts.join(",")));
    if let Some(port) = options.admin_port {
        print_line(format_args!("status page: http://127.0.0.1:{port}/"));
    }
    print_line(format_args!("Press Ctrl-C to stop the cluster."));
    tokio::select! {
        () = watch(&mut servers) => {
            return Err("all servers have exited; see their logs".to_owned());
        }
        _ = interrupt.recv() => print_line(format_args!("stopping")),
        _ = terminate.recv() => print_line(format_args!("stopping")),
    }
    stop(&mut servers).await;
    print_line(format_args!(
        "stopped; the data is still in {}",
        dir.display()
    ));
    Ok(())
}

/// Prints a line. If the output is closed, stops the cluster, because the servers would otherwise
/// keep running unnoticed.
fn print_line(line: fmt::Arguments<'_>) {
    if console::try_write_stdout(format_args!("{line}\n")).is_err() {
        // The signal handler is installed before the first line is printed.
        let _ = raise(Signal::SIGTERM);
    }
}

/// Returns an error if a port is in use. Without this check, the error would appear only in a
/// server's log, and the status queries would reach the other program.
fn check_port_free<S>(
    port: u16,
    option: &str,
    bind: fn((Ipv4Addr, u16)) -> io::Result<S>,
) -> Result<(), String> {
    bind((Ipv4Addr::LOCALHOST, port)).map(drop).map_err(|error| {
        format!(
            "cannot use port {port}: {error}; is another cluster running? Stop it, or choose other ports with {option}"
        )
    })
}

/// Writes the `myid` and `zoo.cfg` of a server and starts its process.
fn start(options: &Options, dir: &Path, id: u8) -> Result<Server, String> {
    let server_dir = dir.join(format!("server-{id}"));
    let fail = |error: io::Error| {
        format!(
            "cannot prepare {}: {error}; choose another --dir",
            server_dir.display()
        )
    };
    fs::create_dir_all(&server_dir).map_err(fail)?;
    fs::write(server_dir.join("myid"), format!("{id}\n")).map_err(fail)?;
    let config = server_dir.join("zoo.cfg");
    fs::write(&config, configuration(options, &server_dir, id)).map_err(fail)?;
    let log = server_dir.join("keepright.log");
    let output = File::options()
        .create(true)
        .append(true)
        .open(&log)
        .map_err(fail)?;
    let program = std::env::current_exe()
        .map_err(|error| format!("cannot find the path of this program: {error}"))?;
    let mut command = Command::new(&program);
    command.arg("server").arg("--config").arg(&config);
    // The pipe closes when this process exits, even after SIGKILL. The server then stops.
    command.arg("--until-input-ends").stdin(Stdio::piped());
    if options.journal {
        command.arg("--journal").arg(server_dir.join("journal"));
    }
    let process = command
        // Only the parent process may send notifications to systemd.
        .env_remove("NOTIFY_SOCKET")
        .stdout(Stdio::null())
        .stderr(output)
        // Ctrl-C must reach only the parent process, which then stops the servers.
        .process_group(0)
        .spawn()
        .map_err(|error| format!("cannot start {}: {error}", program.display()))?;
    Ok(Server {
        id,
        port: options.client_port + u16::from(id) - 1,
        log,
        process,
        exited: false,
    })
}

fn configuration(options: &Options, server_dir: &Path, id: u8) -> String {
    let mut text = format!(
        "tickTime={}\ninitLimit=10\nsyncLimit=5\ndataDir={}\nclientPort={}\nclientPortAddress={}\n",
        options.tick_time,
        server_dir.display(),
        options.client_port + u16::from(id) - 1,
        Ipv4Addr::LOCALHOST,
    );
    // Without this, all servers would try to bind the default AdminServer port.
    text += &match options.admin_port {
        None => "admin.enableServer=false\n".to_owned(),
        Some(first) => format!(
            "admin.serverAddress={}\nadmin.serverPort={}\n",
            Ipv4Addr::LOCALHOST,
            first + u16::from(id) - 1
        ),
    };
    for peer in 1..=options.servers {
        let port = options.peer_port + u16::from(peer) - 1;
        let client = options.client_port + u16::from(peer) - 1;
        let host = Ipv4Addr::LOCALHOST;
        // keepright does not use the election port. Clients that parse this line, such as Curator,
        // require it to differ from the peer port.
        let second = port.checked_add(1000).unwrap_or_else(|| port - 1000);
        // Writing to a string cannot fail.
        let _ = writeln!(text, "server.{peer}={host}:{port}:{second};{host}:{client}");
    }
    text
}

/// Prints the servers' roles whenever they change, until all servers have exited.
async fn watch(servers: &mut [Server]) {
    let mut shown = String::new();
    while servers.iter().any(|server| !server.exited) {
        for server in servers.iter_mut().filter(|server| !server.exited) {
            if let Ok(Some(status)) = server.process.try_wait() {
                server.exited = true;
                print_line(format_args!("server {} exited ({status})", server.id));
                print_log_tail(server, status);
            }
        }
        let mut roles = Vec::new();
        for server in servers.iter() {
            let role = if server.exited {
                "down"
            } else {
                let address = Endpoint {
                    host: Ipv4Addr::LOCALHOST.to_string(),
                    port: server.port,
                };
                match status::query(&address, &QUERY_TIMEOUT.into()).await.role {
                    Role::NoResponse => Role::NotServing.name(),
                    role => role.name(),
                }
            };
            roles.push(format!("{} {role}", server.id));
        }
        let now = roles.join(", ");
        if now != shown {
            print_line(format_args!("servers: {now}"));
            shown = now;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Prints the last log lines of a server that exited with an error code. Prints nothing if a signal
/// killed the server, because the log does not contain the cause in that case.
fn print_log_tail(server: &Server, status: ExitStatus) {
    if status.code().is_none_or(|code| code == 0) {
        return;
    }
    if let Ok(text) = fs::read_to_string(&server.log) {
        let lines: Vec<&str> = text.lines().collect();
        for line in &lines[lines.len().saturating_sub(3)..] {
            print_line(format_args!("    {line}"));
        }
    }
}

/// Sends SIGTERM to all running servers, and kills those that do not stop in time.
async fn stop(servers: &mut [Server]) {
    for server in servers.iter().filter(|server| !server.exited) {
        send(server, Signal::SIGTERM);
    }
    for server in servers.iter_mut().filter(|server| !server.exited) {
        if timeout(STOP_TIMEOUT, server.process.wait()).await.is_err() {
            print_line(format_args!(
                "server {} did not stop in time; killing it",
                server.id
            ));
            send(server, Signal::SIGKILL);
            let _ = server.process.wait().await;
        }
    }
}

/// Sends a signal to a server's process, unless the process has already been reaped.
fn send(server: &Server, signal: Signal) {
    if let Some(pid) = server.process.id().and_then(|pid| i32::try_from(pid).ok())
        && let Err(error) = kill(Pid::from_raw(pid), signal)
    {
        print_line(format_args!(
            "cannot send {signal} to server {}: {error}",
            server.id
        ));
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
        let error =
            check_port_free(port, "--client-port", TcpListener::bind).expect_err("it is in use");
        assert!(error.contains("is another cluster running?"), "{error}");
        assert!(error.ends_with("with --client-port"), "{error}");
        drop(taken);
        assert_eq!(
            check_port_free(port, "--client-port", TcpListener::bind),
            Ok(())
        );
    }
}
