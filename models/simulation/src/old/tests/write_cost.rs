//! Measures the I/O cost of writes in a saturated ensemble of three: disk operations, datagrams and
//! bytes.
//!
//! The servers run in rounds, and each handles all input since its last round, as real servers do
//! under load. Only acknowledged writes count. The results do not depend on the load of the host.
//!
//! Spec: `spec/verification/simulation.md`.

use crate::old::machine::{Machine, Settings};
use crate::old::routes::{Route, Routes};
use crate::old::scripts::create;
use crate::old::{BEGINNING, CONNECTIONS, scratch};
use bytes::Bytes;
use keepright_service::{ClientInput, ClientOutput, Input};
use keepright_types::Zxid;
use keepright_types::rng::Rng;
use keepright_wire::jute::{ConnectRequest, Request, Response};
use keepright_wire::znode::SessionId;
use stateright::actor::Id;
use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

/// The simulated duration of a round.
const ROUND: Duration = Duration::from_millis(1);
const CLIENTS: u64 = 16;
/// The number of outstanding writes per client.
const OUTSTANDING: usize = 100;
/// The maximum number of requests that a server handles per round.
const REQUESTS_PER_ROUND: usize = 100;
/// The data size of a write.
const DATA_BYTES: usize = 100;

/// The total I/O of all servers for a number of writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteCost {
    /// The number of acknowledged writes.
    pub writes: u64,
    /// The number of disk operations. An append and an fsync count as one each.
    pub disk_calls: usize,
    /// The number of datagrams between servers.
    pub datagrams: usize,
    /// The total size of those datagrams.
    pub bytes: usize,
}

struct Server {
    machine: Machine,
    datagrams: Vec<(Route, Vec<u8>)>,
    requests: VecDeque<(u64, ClientInput)>,
}

struct Ensemble {
    servers: Vec<Server>,
    routes: Routes,
    /// The leader is paused until this time.
    paused_until: Instant,
    now: Instant,
    elapsed: Duration,
    write_cost: WriteCost,
}

/// Measures the cost of at least `writes` acknowledged writes, after a warm-up. The leader is
/// paused for `pause` when the measurement starts.
///
/// # Errors
/// Fails if the ensemble makes no progress, or a write fails.
pub fn write_cost(writes: u64, pause: Duration) -> Result<WriteCost, String> {
    let root = scratch();
    let mut rng = Rng::new(1);
    let now = Instant::now();
    let settings = Settings {
        checks_refinement: false,
        ..Settings::PLAIN
    };
    let mut servers = Vec::new();
    for sid in 1..=settings.servers {
        let mut machine = Machine::new(
            sid,
            &settings,
            settings.initial_members(),
            root.path(),
            None,
            now,
        );
        machine.start(now, (BEGINNING, BEGINNING), &mut rng)?;
        servers.push(Server {
            machine,
            datagrams: Vec::new(),
            requests: VecDeque::new(),
        });
    }
    let mut ensemble = Ensemble {
        servers,
        routes: Routes::new(false),
        paused_until: now,
        now,
        elapsed: Duration::ZERO,
        write_cost: WriteCost::default(),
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
        let from = Ipv4Addr::LOCALHOST.into();
        let auth_ids = Vec::new();
        ensemble.submit(
            client,
            ClientInput::Connect {
                request,
                from,
                auth_ids,
            },
        );
    }
    let warm = u64::from(settings.servers) * CLIENTS * OUTSTANDING as u64;
    ensemble.go_until("clients write", |all| all.write_cost.writes >= warm)?;
    let before = ensemble.write_cost();
    ensemble.paused_until = ensemble.now + pause;
    ensemble.go_until("all is written", |all| {
        all.write_cost.writes >= before.writes + writes
    })?;
    let after = ensemble.write_cost();
    Ok(WriteCost {
        writes: after.writes - before.writes,
        disk_calls: after.disk_calls - before.disk_calls,
        datagrams: after.datagrams - before.datagrams,
        bytes: after.bytes - before.bytes,
    })
}

impl Ensemble {
    /// Returns the cost so far.
    fn write_cost(&self) -> WriteCost {
        let machines = self.servers.iter().map(|server| &server.machine);
        WriteCost {
            disk_calls: machines.map(Machine::disk_calls).sum(),
            ..self.write_cost
        }
    }

    fn go_until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) -> Result<(), String> {
        let mut silent = Duration::ZERO;
        while !condition(self) {
            let before = self.write_cost.writes;
            for index in 0..self.servers.len() {
                self.iterate(index)?;
            }
            self.now += ROUND;
            self.elapsed += ROUND;
            silent = if self.write_cost.writes > before {
                Duration::ZERO
            } else {
                silent + ROUND
            };
            if silent > Duration::from_secs(10) {
                return Err(format!(
                    "no progress for {silent:?} while waiting until {what}"
                ));
            }
        }
        Ok(())
    }

    /// Runs one iteration of a server's event loop.
    fn iterate(&mut self, index: usize) -> Result<(), String> {
        let Server {
            machine,
            datagrams,
            requests,
        } = &mut self.servers[index];
        let from = machine.sid;
        let Some(process) = &mut machine.process else {
            return Err("a server has exited".to_owned());
        };
        let leads = process.event_loop.state().zab().is_leading();
        if leads && self.now < self.paused_until {
            return Ok(());
        }
        let saved = process.write_log().map_err(|error| error.to_string())?;
        let server = &mut process.event_loop;
        let now = self.now;
        let time = BEGINNING + self.elapsed;
        (server.io.now, server.io.wall, server.io.true_time) = (now, time, time);
        for (route, bytes) in datagrams.drain(..) {
            let sockets = &server.io.sockets;
            sockets.receive(now, &mut server.link_layer.transport(), route, &bytes);
        }
        server.process_peer_messages();
        if saved > 0 {
            server.on_saved(saved);
        }
        if server.deadline() <= now {
            server.on_timers();
        }
        server.update_clock();
        let mut due = requests
            .drain(..requests.len().min(REQUESTS_PER_ROUND))
            .peekable();
        while let Some((client, first)) = due.next() {
            let others = std::iter::from_fn(|| due.next_if(|(other, _)| *other == client));
            let inputs = [first].into_iter().chain(others.map(|(_, input)| input));
            server.step(Input::from_client(client, inputs.collect()));
        }
        drop(due);
        server.end_iteration();
        for encoding in server.link_layer.take_encodings() {
            encoding.run(|| ());
        }
        let sockets = &mut server.io.sockets;
        sockets.resolve(now, &mut server.link_layer.transport(), &self.routes);
        let sent = std::mem::take(&mut server.io.sockets.sent);
        let outputs = std::mem::take(&mut server.io.outputs);
        let saves = std::mem::take(&mut server.io.saves);
        process.queue(saves);
        for sent in sent {
            self.write_cost.datagrams += 1;
            self.write_cost.bytes += sent.bytes.len();
            if let Some(route) = self.routes.route(from, sent.port, sent.destination) {
                let recipient = &mut self.servers[usize::from(route.to) - 1];
                recipient.datagrams.push((route, sent.bytes));
            }
        }
        outputs.into_iter().try_for_each(|(client, output)| {
            self.on_response(usize::from(Id::from(client)) as u64, output)
        })
    }

    /// Handles a response by sending the client's next requests.
    fn on_response(&mut self, client: u64, output: ClientOutput) -> Result<(), String> {
        let result = match output {
            ClientOutput::Connected(_) => {
                self.request(client, create(path(client), Vec::new()));
                return Ok(());
            }
            ClientOutput::Reply { reply, .. } => reply.result,
            output => return Err(format!("unexpected output {output:?}")),
        };
        let more = match result {
            Ok(Response::Path(_)) => OUTSTANDING,
            Ok(Response::Stat(_)) => {
                self.write_cost.writes += 1;
                1
            }
            result => return Err(format!("unexpected result of a write: {result:?}")),
        };
        for _ in 0..more {
            let data = vec![7; DATA_BYTES].into();
            self.request(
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

    fn request(&mut self, client: u64, request: Request) {
        self.submit(client, ClientInput::Request { xid: 1, request });
    }

    /// Queues an input at the client's server.
    fn submit(&mut self, client: u64, input: ClientInput) {
        let index = client as usize % self.servers.len();
        self.servers[index].requests.push_back((client, input));
    }
}

/// Returns the znode that a client writes to.
fn path(client: u64) -> String {
    format!("/client-{client}")
}
