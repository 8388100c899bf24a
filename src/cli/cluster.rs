//! An ensemble on one machine: server processes of this same binary, on loopback.

use client::survey::{self, Role};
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

/// Where the status page is, if nobody says anything and nobody else is there.
const ADMIN_PORT: u16 = 8080;
/// How often the servers are asked how they are.
const POLL: Duration = Duration::from_millis(300);
/// How long a server may take to answer.
const ANSWER: Duration = Duration::from_secs(1);
/// How long a server may take to stop cleanly.
const STOP: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
pub struct Options {
    /// How many servers.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    servers: u8,
    /// Where their data and logs go; what is there is taken up again. A new temporary directory if
    /// none is given.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// The client port of the first server; the others have the ports after it.
    #[arg(long, default_value_t = 2181)]
    client_port: u16,
    /// The UDP port of the first server; the others have the ports after it.
    #[arg(long, default_value_t = 2888)]
    peer_port: u16,
    /// The port of the first server's status page (HTTP); the others have the ports after it [default: 8080, if these are free].
    #[arg(long)]
    admin_port: Option<u16>,
    /// The unit of time of the ensemble, in milliseconds.
    #[arg(long, default_value_t = 2000)]
    tick_time: u32,
    /// Let each server keep a journal for `check replay`, in `journal` beside its data.
    #[arg(long)]
    journal: bool,
}

/// Runs the ensemble until Control-C or SIGTERM, or until every server has ended.
pub fn run(options: &Options) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| format!("the operating system refuses: {error}"))?;
    runtime.block_on(run_servers(options))
}

/// A server process.
struct Server {
    id: u8,
    port: u16,
    log: PathBuf,
    process: Child,
    ended: bool,
}

async fn run_servers(options: &Options) -> Result<(), String> {
    let interrupt = signal(SignalKind::interrupt());
    let terminate = signal(SignalKind::terminate());
    let (Ok(mut interrupt), Ok(mut terminate)) = (interrupt, terminate) else {
        return Err("the operating system refuses to report signals, so that the servers could not be stopped".to_owned());
    };
    let last = u16::from(options.servers) - 1;
    let firsts = [
        Some(options.client_port),
        Some(options.peer_port),
        options.admin_port,
    ];
    let mut firsts = firsts.into_iter().flatten();
    if firsts.any(|first| first.checked_add(last).is_none()) {
        return Err("the ports go beyond 65535: give lower ones".to_owned());
    }
    for server in 0..=last {
        is_free(
            options.client_port + server,
            "--client-port",
            TcpListener::bind,
        )?;
        is_free(options.peer_port + server, "--peer-port", UdpSocket::bind)?;
        if let Some(first) = options.admin_port {
            is_free(first + server, "--admin-port", TcpListener::bind)?;
        }
    }
    let is_admin_port_free = |server| is_free(ADMIN_PORT + server, "", TcpListener::bind).is_ok();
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
    tell(format_args!("{count}, data in {}", dir.display()));
    for server in &servers {
        let pid = server.process.id().unwrap_or_default();
        tell(format_args!(
            "  server {}: process {pid}, log {}",
            server.id,
            server.log.display()
        ));
    }
    let hosts: Vec<String> = servers
        .iter()
        .map(|server| format!("127.0.0.1:{}", server.port))
        .collect();
    tell(format_args!("connect string: {}", hosts.join(",")));
    if let Some(port) = options.admin_port {
        tell(format_args!("status page: http://127.0.0.1:{port}/"));
    }
    tell(format_args!("Control-C stops them."));
    tokio::select! {
        () = watch(&mut servers) => {
            return Err("every server has ended; their logs say why".to_owned());
        }
        _ = interrupt.recv() => tell(format_args!("stopping")),
        _ = terminate.recv() => tell(format_args!("stopping")),
    }
    stop(&mut servers).await;
    tell(format_args!(
        "stopped; the data is still in {}",
        dir.display()
    ));
    Ok(())
}

/// Says something. If nobody can read it the servers are stopped, as by whoever sends SIGTERM: they would run on unseen.
fn tell(words: fmt::Arguments<'_>) {
    if console::try_write_stdout(format_args!("{words}\n")).is_err() {
        // The handler is there before anything is said.
        let _ = raise(Signal::SIGTERM);
    }
}

/// An error if a port is in use. The servers would say so in their logs only, and whoever has the port would be asked how they are.
fn is_free<S>(
    port: u16,
    option: &str,
    bind: fn((Ipv4Addr, u16)) -> io::Result<S>,
) -> Result<(), String> {
    bind((Ipv4Addr::LOCALHOST, port)).map(drop).map_err(|error| {
        format!(
            "port {port} cannot be used: {error}; is another cluster running? Stop what uses it, or choose other ports \
             with {option}"
        )
    })
}

/// Writes the files of a server and starts it.
fn start(options: &Options, dir: &Path, id: u8) -> Result<Server, String> {
    let home = dir.join(format!("server-{id}"));
    let fail = |error: io::Error| {
        format!(
            "cannot prepare {}: {error}; choose another --dir",
            home.display()
        )
    };
    fs::create_dir_all(&home).map_err(fail)?;
    fs::write(home.join("myid"), format!("{id}\n")).map_err(fail)?;
    let config = home.join("zoo.cfg");
    fs::write(&config, configuration(options, &home, id)).map_err(fail)?;
    let log = home.join("keepright.log");
    let output = File::options()
        .create(true)
        .append(true)
        .open(&log)
        .map_err(fail)?;
    let program = std::env::current_exe()
        .map_err(|error| format!("cannot find this program to start it again: {error}"))?;
    let mut command = Command::new(&program);
    command.arg("server").arg("--config").arg(&config);
    // Its standard input ends with this process, even if that is killed.
    command.arg("--until-input-ends").stdin(Stdio::piped());
    if options.journal {
        command.arg("--journal").arg(home.join("journal"));
    }
    let process = command
        // Whoever supervises this process wants to hear of it alone.
        .env_remove("NOTIFY_SOCKET")
        .stdout(Stdio::null())
        .stderr(output)
        // A Control-C on the terminal is for this process, which then stops the servers.
        .process_group(0)
        .spawn()
        .map_err(|error| format!("cannot start {}: {error}", program.display()))?;
    Ok(Server {
        id,
        port: options.client_port + u16::from(id) - 1,
        log,
        process,
        ended: false,
    })
}

fn configuration(options: &Options, home: &Path, id: u8) -> String {
    let mut text = format!(
        "tickTime={}\ninitLimit=10\nsyncLimit=5\ndataDir={}\nclientPort={}\nclientPortAddress={}\n",
        options.tick_time,
        home.display(),
        options.client_port + u16::from(id) - 1,
        Ipv4Addr::LOCALHOST,
    );
    // All of them would want ZooKeeper's usual port.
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
        // Nobody listens at the second port. Clients that read this line, such as Curator, want it to be another one.
        let second = port.checked_add(1000).unwrap_or_else(|| port - 1000);
        // Writing to a string cannot fail.
        let _ = writeln!(text, "server.{peer}={host}:{port}:{second};{host}:{client}");
    }
    text
}

/// Prints who leads whenever that changes, until every server has ended.
async fn watch(servers: &mut [Server]) {
    let mut shown = String::new();
    while servers.iter().any(|server| !server.ended) {
        for server in servers.iter_mut().filter(|server| !server.ended) {
            if let Ok(Some(status)) = server.process.try_wait() {
                server.ended = true;
                tell(format_args!("server {} has ended ({status})", server.id));
                show_end_of_log(server, status);
            }
        }
        let mut roles = Vec::new();
        for server in servers.iter() {
            let role = match server.ended {
                true => "down".to_owned(),
                false => {
                    let place = Endpoint {
                        host: Ipv4Addr::LOCALHOST.to_string(),
                        port: server.port,
                    };
                    let role = survey::ask(&place, &ANSWER.into()).await.role;
                    match role {
                        Role::NoAnswer => Role::NotServing.name(),
                        role => role.name(),
                    }
                    .to_owned()
                }
            };
            roles.push(format!("{} {role}", server.id));
        }
        let now = roles.join(", ");
        if now != shown {
            tell(format_args!("servers: {now}"));
            shown = now;
        }
        sleep(POLL).await;
    }
}

/// A server that was killed has nothing to say for itself.
fn show_end_of_log(server: &Server, status: ExitStatus) {
    if status.code().is_none_or(|code| code == 0) {
        return;
    }
    if let Ok(text) = fs::read_to_string(&server.log) {
        let lines: Vec<&str> = text.lines().collect();
        for line in &lines[lines.len().saturating_sub(3)..] {
            tell(format_args!("    {line}"));
        }
    }
}

/// Stops the servers that run: asks first, then kills.
async fn stop(servers: &mut [Server]) {
    for server in servers.iter().filter(|server| !server.ended) {
        send(server, Signal::SIGTERM);
    }
    for server in servers.iter_mut().filter(|server| !server.ended) {
        if timeout(STOP, server.process.wait()).await.is_err() {
            tell(format_args!(
                "server {} does not stop: it is killed",
                server.id
            ));
            send(server, Signal::SIGKILL);
            let _ = server.process.wait().await;
        }
    }
}

/// Sends a signal to a server's process, if that has not been waited for.
fn send(server: &Server, signal: Signal) {
    if let Some(pid) = server.process.id().and_then(|pid| i32::try_from(pid).ok())
        && let Err(error) = kill(Pid::from_raw(pid), signal)
    {
        tell(format_args!(
            "server {} cannot be sent {signal}: {error}",
            server.id
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_ports_of_a_server_differ_as_curator_wants_it() {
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
    fn a_port_that_somebody_uses_is_refused_with_the_option_that_chooses_another() {
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let port = taken.local_addr().expect("its address").port();
        let error = is_free(port, "--client-port", TcpListener::bind).expect_err("it is used");
        assert!(error.contains("is another cluster running?"), "{error}");
        assert!(error.ends_with("with --client-port"), "{error}");
        drop(taken);
        assert_eq!(is_free(port, "--client-port", TcpListener::bind), Ok(()));
    }
}
