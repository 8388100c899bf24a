//! Servers of one kind on this machine, alone or as an ensemble. What it must never do: leave a process or a directory behind.

use super::client::Client;
use super::etcd;
use super::load::{Clients, Load};
use super::program::{Kind, Program};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Child;
use std::time::{Duration, Instant};
use std::{fmt, fs};
use support::free_port;
use tempfile::TempDir;

/// How long the servers may take until they have a leader.
const PATIENCE: Duration = Duration::from_secs(60);
/// How long one of them may take to open a session, before it is tried again.
const ANSWER: Duration = Duration::from_millis(200);
/// Linux counts the time of processes in these.
const TICK: Duration = Duration::from_millis(10);

/// Which servers an ensemble has.
#[derive(Clone, Copy, clap::Args)]
pub struct Shape {
    /// Servers with a vote
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..100))]
    voters: u8,
    /// Servers without
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(..100))]
    observers: u8,
    /// Where the servers speak with each other: at an address of this machine beside 127.0.0.1 the datagrams are as small as in a network
    #[arg(long, default_value_t = Ipv4Addr::LOCALHOST)]
    peers_at: Ipv4Addr,
}

impl Shape {
    /// A server that stands alone.
    pub const ALONE: Self = Self {
        voters: 1,
        observers: 0,
        peers_at: Ipv4Addr::LOCALHOST,
    };
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Voters: {}, observers: {}", self.voters, self.observers)
    }
}

/// One server of an ensemble.
pub struct Member {
    pub id: u8,
    pub votes: bool,
    pub home: PathBuf,
    pub clients: SocketAddr,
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

    /// An ensemble of each.
    pub fn start_all(programs: Vec<Program>, shape: Shape) -> Result<Vec<Self>, Box<dyn Error>> {
        let start = |program| Self::start(program, shape);
        programs.into_iter().map(start).collect()
    }

    /// Starts the processes. Returns how long it takes until each serves clients.
    fn run(&mut self) -> Result<Duration, Box<dyn Error>> {
        let begun = Instant::now();
        for member in &self.members {
            self.processes.push(self.program.spawn(member)?);
        }
        self.wait(begun)
    }

    /// Kills a server and empties its disk.
    pub fn wipe(&mut self, place: usize) -> Result<(), Box<dyn Error>> {
        self.processes[place].kill()?;
        self.processes[place].wait()?;
        // To remove the files would keep the disk busy, which the others share here.
        let aside = tempfile::tempdir_in(&self.dir)?.keep();
        Ok(fs::rename(
            self.members[place].home.join("version-2"),
            aside,
        )?)
    }

    /// Starts it again. Returns how long it takes until it serves clients.
    pub fn revive(&mut self, place: usize) -> Result<Duration, Box<dyn Error>> {
        self.processes[place] = self.program.spawn(&self.members[place])?;
        self.wait(Instant::now())
    }

    fn wait(&mut self, begun: Instant) -> Result<Duration, Box<dyn Error>> {
        for (member, process) in self.members.iter().zip(&mut self.processes) {
            while !serves(self.program.kind, member.clients) {
                if process.try_wait()?.is_some() || begun.elapsed() > PATIENCE {
                    let log = fs::read_to_string(member.home.join("log"))?;
                    let (name, id) = (self.program.name(), member.id);
                    return Err(format!("{name}: server {id} does not serve:\n{log}").into());
                }
                std::thread::sleep(Duration::from_millis(2));
            }
        }
        Ok(begun.elapsed())
    }

    pub fn name(&self) -> &str {
        self.program.name()
    }

    /// Starts clients, spread over the servers.
    pub fn put_under(&self, load: &Load) -> Result<Box<dyn Clients>, Box<dyn Error>> {
        Ok(match self.program.kind {
            Kind::Plain | Kind::Encrypted | Kind::Bare => Box::new(load.start(&self.addresses())?),
            Kind::Etcd => Box::new(etcd::start(&load.plan, &self.addresses())?),
        })
    }

    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.processes.iter().map(Child::id)
    }

    /// Stops the servers in order and starts them again. Returns how long it takes until each serves clients.
    pub fn restart(&mut self) -> Result<Duration, Box<dyn Error>> {
        for process in &mut self.processes {
            kill(Pid::from_raw(process.id().try_into()?), Signal::SIGTERM)?;
            process.wait()?;
        }
        self.processes.clear();
        self.run()
    }

    /// The memory that the servers have, in bytes.
    pub fn memory(&self) -> Result<u64, Box<dyn Error>> {
        let mut kilobytes = 0;
        for process in &self.processes {
            let status = fs::read_to_string(format!("/proc/{}/status", process.id()))?;
            let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
            let figure = line.and_then(|line| line.split_whitespace().next());
            kilobytes += figure.ok_or("/proc has another form")?.parse::<u64>()?;
        }
        Ok(kilobytes * 1024)
    }

    /// Where clients connect.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.members.iter().map(|member| member.clients).collect()
    }

    /// How long the servers have had a processor, all together.
    pub fn processor_time(&self) -> Result<Duration, Box<dyn Error>> {
        let mut ticks = 0;
        for process in &self.processes {
            let stat = fs::read_to_string(format!("/proc/{}/stat", process.id()))?;
            // The name of the program, in brackets, may hold spaces. After it, user time is the 12th field, and system time the 13th.
            let (_, rest) = stat.rsplit_once(')').ok_or("/proc has another form")?;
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
            // It may have ended already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Whether a client gets a session. etcd has none: it lets requests wait until it has a leader.
fn serves(kind: Kind, address: SocketAddr) -> bool {
    match kind {
        Kind::Plain | Kind::Encrypted => Client::connect_within(address, ANSWER).is_ok(),
        Kind::Etcd | Kind::Bare => std::net::TcpStream::connect(address).is_ok(),
    }
}
