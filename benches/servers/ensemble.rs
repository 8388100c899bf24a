//! Runs the servers of one program on this machine. Dropping an ensemble kills its processes and
//! removes its directory.

use super::etcd;
use super::load::{Clients, Load};
use super::program::{Kind, Program, tls_file};
use super::zookeeper;
use client::{Connector, load::Pattern};
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Child;
use std::time::{Duration, Instant};
use std::{fmt, fs};
use support::free_port;
use tempfile::TempDir;

/// How long the servers may take to elect a leader.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
/// How long one attempt to open a session may take.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(200);
/// The unit of the CPU times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// The size and the network of an ensemble.
#[derive(Clone, Copy, clap::Args)]
pub struct Shape {
    /// The number of voters
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..100))]
    voters: u8,
    /// The number of observers
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(..100))]
    observers: u8,
    /// The address for traffic between servers. With a local address outside 127.0.0.0/8,
    /// datagrams are as small as on a real network
    #[arg(long, default_value_t = Ipv4Addr::LOCALHOST)]
    peers_at: Ipv4Addr,
    /// Use mutual TLS for the clients and between the servers (keepright and ZooKeeper only)
    #[arg(long)]
    pub tls: bool,
}

impl Shape {
    /// A single standalone server.
    pub const STANDALONE: Self = Self {
        voters: 1,
        observers: 0,
        peers_at: Ipv4Addr::LOCALHOST,
        tls: false,
    };
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tls = if self.tls { ", with TLS" } else { "" };
        write!(
            f,
            "Voters: {}, observers: {}{tls}",
            self.voters, self.observers
        )
    }
}

/// One server of an ensemble.
pub struct Member {
    pub id: u8,
    pub votes: bool,
    pub home: PathBuf,
    pub clients: SocketAddr,
    /// The address for TLS clients, if the ensemble uses TLS.
    pub secure: Option<SocketAddr>,
    pub peers: SocketAddr,
    pub elections: u16,
}

pub struct Ensemble {
    program: Program,
    members: Vec<Member>,
    processes: Vec<Child>,
    dir: TempDir,
}

impl Ensemble {
    /// Starts the servers and waits until each serves clients.
    pub fn start(program: Program, shape: Shape) -> Result<Self, Box<dyn Error>> {
        let dir = tempfile::tempdir()?;
        let member = |id| Member {
            id,
            votes: id <= shape.voters,
            home: dir.path().join(format!("server-{id}")),
            clients: (Ipv4Addr::LOCALHOST, free_port()).into(),
            secure: shape.tls.then(|| (Ipv4Addr::LOCALHOST, free_port()).into()),
            peers: (shape.peers_at, free_port()).into(),
            elections: free_port(),
        };
        let members: Vec<_> = (1..=shape.voters + shape.observers).map(member).collect();
        program.configure(dir.path(), &members)?;
        let mut ensemble = Self {
            program,
            members,
            processes: Vec::new(),
            dir,
        };
        ensemble.run()?;
        Ok(ensemble)
    }

    /// Starts one ensemble for each program.
    pub fn start_all(programs: Vec<Program>, shape: Shape) -> Result<Vec<Self>, Box<dyn Error>> {
        let start = |program| Self::start(program, shape);
        programs.into_iter().map(start).collect()
    }

    /// Starts the processes. Returns the time until all servers serve clients.
    fn run(&mut self) -> Result<Duration, Box<dyn Error>> {
        let start = Instant::now();
        for member in &self.members {
            self.processes.push(self.program.spawn(member)?);
        }
        self.wait(start)
    }

    /// Kills a server and moves its data away.
    pub fn wipe(&mut self, index: usize) -> Result<(), Box<dyn Error>> {
        self.processes[index].kill()?;
        self.processes[index].wait()?;
        // Deleting the files would load the disk, which all servers share here.
        let aside = tempfile::tempdir_in(&self.dir)?.keep();
        Ok(fs::rename(
            self.members[index].home.join("version-2"),
            aside,
        )?)
    }

    /// Restarts a killed server. Returns the time until it serves clients.
    pub fn restart_member(&mut self, index: usize) -> Result<Duration, Box<dyn Error>> {
        self.processes[index] = self.program.spawn(&self.members[index])?;
        self.wait(Instant::now())
    }

    fn wait(&mut self, start: Instant) -> Result<Duration, Box<dyn Error>> {
        for (member, process) in self.members.iter().zip(&mut self.processes) {
            while !serves(self.program.kind, member.clients) {
                if process.try_wait()?.is_some() || start.elapsed() > STARTUP_TIMEOUT {
                    let log = fs::read_to_string(member.home.join("log"))?;
                    let name = self.program.name();
                    let id = member.id;
                    return Err(format!("{name}: server {id} did not start:\n{log}").into());
                }
                std::thread::sleep(Duration::from_millis(2));
            }
        }
        Ok(start.elapsed())
    }

    pub fn name(&self) -> &str {
        self.program.name()
    }

    /// Starts a load, with the clients spread over the servers.
    pub fn start_load(&self, load: &Load) -> Result<Box<dyn Clients>, Box<dyn Error>> {
        let secure = Vec::from_iter(self.members.iter().filter_map(|member| member.secure));
        Ok(match self.program.kind {
            Kind::Etcd | Kind::Bare if !secure.is_empty() => {
                return Err("only keepright and ZooKeeper support TLS".into());
            }
            Kind::Etcd if load.workload.pattern == Pattern::Table => {
                return Err("etcd does not support the table load".into());
            }
            _ if !secure.is_empty() => {
                let [ca, cert] =
                    ["ca.pem", "client.pem"].map(|name| tls::Store::new(name, tls_file(name)));
                Box::new(load.start(&secure, &Connector::with_tls(&ca, Some(&cert))?)?)
            }
            Kind::Plain | Kind::WithKey | Kind::Bare => {
                Box::new(load.start(&self.addresses(), &Connector::default())?)
            }
            Kind::Etcd => Box::new(etcd::start(&load.workload, &self.addresses())?),
        })
    }

    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.processes.iter().map(Child::id)
    }

    /// Sends a signal to each server.
    pub fn signal(&self, name: &str) -> Result<(), Box<dyn Error>> {
        self.pids()
            .try_for_each(|pid| Ok(support::send_signal(pid, name)?))
    }

    /// Appends a line to each server's configuration. It takes effect at the next restart.
    pub fn add_setting(&self, line: &str) -> std::io::Result<()> {
        let mut files = self.members.iter().map(|it| it.home.join("server.cfg"));
        files.try_for_each(|file| fs::write(&file, fs::read_to_string(&file)? + line + "\n"))
    }

    /// Stops the servers cleanly and restarts them. Returns the time until all serve clients.
    pub fn restart(&mut self) -> Result<Duration, Box<dyn Error>> {
        self.signal("SIGTERM")?;
        for process in &mut self.processes {
            process.wait()?;
        }
        self.processes.clear();
        self.run()
    }

    /// Returns the total resident memory of the servers, in bytes.
    pub fn memory(&self) -> Result<u64, Box<dyn Error>> {
        let mut kilobytes = 0;
        for process in &self.processes {
            let status = fs::read_to_string(format!("/proc/{}/status", process.id()))?;
            let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
            let metric = line.and_then(|line| line.split_whitespace().next());
            kilobytes += metric.ok_or("unexpected format in /proc")?.parse::<u64>()?;
        }
        Ok(kilobytes * 1024)
    }

    /// Returns the client addresses of the servers.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.members.iter().map(|member| member.clients).collect()
    }

    /// Returns the total CPU time of the servers.
    pub fn cpu_time(&self) -> Result<Duration, Box<dyn Error>> {
        let mut ticks = 0;
        for process in &self.processes {
            let stat = fs::read_to_string(format!("/proc/{}/stat", process.id()))?;
            // The program name is in parentheses and may contain spaces. User time is the 12th
            // field after it, and system time is the 13th.
            let (_, rest) = stat.rsplit_once(')').ok_or("unexpected format in /proc")?;
            for field in rest.split_whitespace().skip(11).take(2) {
                ticks += field.parse::<u32>()?;
            }
        }
        Ok(TICK * ticks)
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The process may have exited already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Returns whether a server is ready. etcd has no sessions and queues requests until it has a
/// leader, so a connection is enough.
fn serves(kind: Kind, address: SocketAddr) -> bool {
    match kind {
        Kind::Plain | Kind::WithKey => zookeeper::connect_within(address, CONNECT_TIMEOUT).is_ok(),
        Kind::Etcd | Kind::Bare => std::net::TcpStream::connect(address).is_ok(),
    }
}
