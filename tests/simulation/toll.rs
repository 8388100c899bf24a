//! What writes cost three servers that have as many as they can take: calls to the disk, datagrams and bytes. These numbers, and those of
//! instructions, are the same in each run, on however busy a machine.
//!
//! Spec: `spec/11-simulation.md`, "Judges". The servers take turns, each with all that has come for it since its last one, as real
//! ones do under load. What this must never do: count a write that was not acknowledged.

use super::machine::{Machine, Settings};
use super::trials::create;
use super::{BEGINNING, CONNECTIONS, scratch};
use bytes::Bytes;
use jute::{ConnectRequest, Request, Response};
use server::rng::Rng;
use service::{ClientInput, ClientOutput, Input};
use stateright::actor::Id;
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};
use types::Zxid;
use znode::SessionId;

/// How long a turn of each server takes.
const ROUND: Duration = Duration::from_millis(1);
const CLIENTS: u64 = 16;
/// How many writes each client has on the way, and how many of its clients' a server takes in a turn.
const OUTSTANDING: usize = 100;
const AT_A_TIME: usize = 100;
/// The data of a write, in bytes.
const SIZE: usize = 100;

/// What some writes have cost all servers together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Toll {
    /// Those that were acknowledged.
    pub writes: u64,
    /// To append to a file is one, and to flush it another.
    pub disk_calls: usize,
    /// Datagrams between servers, and their bytes.
    pub datagrams: usize,
    pub bytes: usize,
}

struct Server {
    machine: Machine,
    datagrams: Vec<(SocketAddr, Vec<u8>)>,
    requests: VecDeque<(u64, ClientInput)>,
}

struct Ensemble {
    servers: Vec<Server>,
    /// Until when the leader does nothing.
    rests_until: Instant,
    now: Instant,
    elapsed: Duration,
    toll: Toll,
}

/// Lets clients write to three servers until so many writes are acknowledged, and says what they have cost. First the leader pauses, as a
/// process does that gets no processor.
///
/// # Errors
/// If there is no leader, or a write fails.
pub fn toll(writes: u64, pause: Duration) -> Result<Toll, String> {
    let (root, mut rng, now) = (scratch(), Rng::new(1), Instant::now());
    let settings = Settings::PLAIN;
    let mut servers = Vec::new();
    for sid in 1..=settings.servers {
        let mut machine = Machine::new(sid, &settings, settings.founders(), root.path(), None, now);
        machine.start(now, (BEGINNING, BEGINNING), &mut rng)?;
        servers.push(Server {
            machine,
            datagrams: Vec::new(),
            requests: VecDeque::new(),
        });
    }
    let mut ensemble = Ensemble {
        servers,
        rests_until: now,
        now,
        elapsed: Duration::ZERO,
        toll: Toll::default(),
    };
    ensemble.go_until("all serve", |all| {
        all.servers.iter().all(|server| server.machine.serves())
    })?;
    for client in CONNECTIONS..CONNECTIONS + CLIENTS {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: 40_000,
            session: SessionId(0),
            password: Bytes::from_static(&[0; 16]),
            read_only: None,
        };
        let (from, proved) = (Ipv4Addr::LOCALHOST.into(), Vec::new());
        ensemble.say(
            client,
            ClientInput::Connect {
                request,
                from,
                proved,
            },
        );
    }
    let warm = u64::from(settings.servers) * CLIENTS * OUTSTANDING as u64;
    ensemble.go_until("clients write", |all| all.toll.writes >= warm)?;
    let before = ensemble.toll();
    ensemble.rests_until = ensemble.now + pause;
    ensemble.go_until("all is written", |all| {
        all.toll.writes >= before.writes + writes
    })?;
    let after = ensemble.toll();
    Ok(Toll {
        writes: after.writes - before.writes,
        disk_calls: after.disk_calls - before.disk_calls,
        datagrams: after.datagrams - before.datagrams,
        bytes: after.bytes - before.bytes,
    })
}

impl Ensemble {
    /// What everything has cost so far.
    fn toll(&self) -> Toll {
        let machines = self.servers.iter().map(|server| &server.machine);
        Toll {
            disk_calls: machines.map(Machine::disk_calls).sum(),
            ..self.toll
        }
    }

    fn go_until(&mut self, what: &str, has_come: impl Fn(&Self) -> bool) -> Result<(), String> {
        let mut silent = Duration::ZERO;
        while !has_come(self) {
            let before = self.toll.writes;
            for place in 0..self.servers.len() {
                self.turn(place)?;
            }
            self.now += ROUND;
            self.elapsed += ROUND;
            silent = if self.toll.writes > before {
                Duration::ZERO
            } else {
                silent + ROUND
            };
            if silent > Duration::from_secs(10) {
                return Err(format!("for {silent:?} nothing has come of it that {what}"));
            }
        }
        Ok(())
    }

    /// A turn of a server's event loop.
    fn turn(&mut self, place: usize) -> Result<(), String> {
        let Server {
            machine,
            datagrams,
            requests,
        } = &mut self.servers[place];
        let from = address(machine.sid);
        let Some(process) = &mut machine.process else {
            return Err("a server has ended".to_owned());
        };
        let leads = process.event_loop.state().zab().is_leading();
        if leads && self.now < self.rests_until {
            return Ok(());
        }
        let saved = process.write_log().map_err(|error| error.to_string())?;
        let server = &mut process.event_loop;
        let (now, time) = (self.now, BEGINNING + self.elapsed);
        (server.io.now, server.io.wall, server.io.truth) = (now, time, time);
        for (from, datagram) in datagrams.drain(..) {
            server.edge.on_datagram(now, from, &datagram);
        }
        server.process_peer_messages();
        if saved > 0 {
            server.on_saved(saved);
        }
        if server.deadline() <= now {
            server.on_timers();
        }
        server.update_clock();
        for (client, input) in requests.drain(..requests.len().min(AT_A_TIME)) {
            server.step(Input::Client(client, input));
        }
        server.end_iteration();
        for encoding in server.edge.take_encodings() {
            server.on_encoded(encoding.run());
        }
        for peer in server.io.peers.take().into_iter().flatten() {
            server.edge.transport.set_address(peer, address(peer.0));
        }
        let (sent, told) = (
            std::mem::take(&mut server.io.sent),
            std::mem::take(&mut server.io.told),
        );
        let saves = std::mem::take(&mut server.io.saves);
        process.queue(saves);
        for (to, datagram) in sent {
            self.toll.datagrams += 1;
            self.toll.bytes += datagram.len();
            let recipient = self
                .servers
                .iter_mut()
                .find(|server| address(server.machine.sid) == to);
            recipient
                .into_iter()
                .for_each(|server| server.datagrams.push((from, datagram.clone())));
        }
        told.into_iter().try_for_each(|(client, output)| {
            self.answer(usize::from(Id::from(client)) as u64, output)
        })
    }

    /// A client is answered, and goes on.
    fn answer(&mut self, client: u64, output: ClientOutput) -> Result<(), String> {
        let result = match output {
            ClientOutput::Connected(_) => {
                self.ask(client, create(path(client), Vec::new()));
                return Ok(());
            }
            ClientOutput::Reply { reply, .. } => reply.result,
            output => return Err(format!("a client is told {output:?}")),
        };
        let more = match result {
            Ok(Response::Path(_)) => OUTSTANDING,
            Ok(Response::Stat(_)) => {
                self.toll.writes += 1;
                1
            }
            result => return Err(format!("a write is answered {result:?}")),
        };
        for _ in 0..more {
            let data = vec![7; SIZE].into();
            self.ask(
                client,
                Request::SetData {
                    path: path(client),
                    data,
                    version: -1,
                },
            );
        }
        Ok(())
    }

    fn ask(&mut self, client: u64, request: Request) {
        self.say(client, ClientInput::Request { xid: 1, request });
    }

    /// A client says something to its server.
    fn say(&mut self, client: u64, input: ClientInput) {
        let place = client as usize % self.servers.len();
        self.servers[place].requests.push_back((client, input));
    }
}

/// The znode that a client writes to.
fn path(client: u64) -> String {
    format!("/client-{client}")
}

/// Where a server is: on loopback, where datagrams are as long as between the servers of a benchmark.
fn address(sid: u8) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 3000 + u16::from(sid)).into()
}
