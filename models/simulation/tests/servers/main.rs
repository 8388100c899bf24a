//! Measures whole servers in simulated time: the duration of a failover, the cost of a write, and
//! other limits that are tighter than the promises of a random run.
//!
//! Spec: `spec/verification/simulation.md`.

mod catching_up;
mod cost;
mod disks;
mod disturbances;
mod failover;
mod membership;
mod partitions;
mod paths;

use keepright_data::jute::{ConnectRequest, Request};
use keepright_data::znode::{AuthId, SessionId};
use keepright_service::replica::State;
use keepright_service::{ClientInput, Input};
use keepright_simulation::{Script, Settings};
use keepright_types::{Epoch, Zxid};
use std::net::Ipv4Addr;
use std::ops::{Deref, DerefMut, RangeInclusive};
use std::time::Duration;

const USUAL: Settings = Settings::USUAL;
const FIVE: Settings = Settings {
    servers: 5,
    ..USUAL
};
/// The id of the client's connection.
const CONNECTION: u64 = 1 << 32;

/// An ensemble with one client.
struct Ensemble {
    script: Script,
    servers: u8,
    /// The server to which the client is connected.
    host: u8,
    xid: i32,
}

impl Ensemble {
    fn new(settings: Settings, seed: u64) -> Self {
        Self {
            script: Script::new(settings, seed),
            servers: settings.servers,
            host: 1,
            xid: 0,
        }
    }

    /// Waits until all servers serve, and connects the client to the leader.
    fn serving(settings: Settings, seed: u64) -> Self {
        let mut ensemble = Self::new(settings, seed);
        ensemble.assert_all_serve_within(5_000);
        ensemble.connect(ensemble.leader());
        ensemble
    }

    fn sids(&self) -> RangeInclusive<u8> {
        1..=self.servers
    }

    fn state(&self, sid: u8) -> &State {
        self.replica(sid).expect("the server runs").1
    }

    fn serves(&self, sid: u8) -> bool {
        self.replica(sid).is_some_and(|(_, state)| state.serving())
    }

    /// Returns all servers that consider themselves established leaders.
    fn leaders(&self) -> Vec<u8> {
        let leads = |(_, it): (_, &State)| it.zab().is_leading() && it.zab().serving();
        self.sids()
            .filter(|sid| self.replica(*sid).is_some_and(leads))
            .collect()
    }

    fn leader(&self) -> u8 {
        let newest = self
            .leaders()
            .into_iter()
            .max_by_key(|sid| self.state(*sid).zab().epoch());
        newest.expect("there is a leader")
    }

    fn learners(&self) -> Vec<u8> {
        self.sids().filter(|sid| *sid != self.leader()).collect()
    }

    fn epoch(&self) -> Option<Epoch> {
        self.state(self.leader()).zab().epoch()
    }

    #[track_caller]
    fn run_ms(&mut self, ms: u64) {
        self.run_for(Duration::from_millis(ms));
    }

    /// Runs until `condition` holds, and returns the milliseconds that this has taken.
    #[track_caller]
    fn within(&mut self, limit_ms: u64, mut condition: impl FnMut(&mut Self) -> bool) -> u64 {
        for elapsed_ms in 1..=limit_ms {
            self.run_ms(1);
            if condition(self) {
                return elapsed_ms;
            }
        }
        panic!("the condition does not hold within {limit_ms} ms");
    }

    #[track_caller]
    fn assert_all_serve_within(&mut self, limit_ms: u64) {
        self.within(limit_ms, |it| {
            let follows = |sid| it.serves(sid) && it.state(sid).zab().epoch() == it.epoch();
            !it.leaders().is_empty() && it.sids().all(follows)
        });
    }

    /// Kills a server and restarts it before any peer can notice.
    fn restart(&mut self, sid: u8) {
        self.kill(sid);
        self.start(sid);
    }

    /// Returns whether a leader commits a new session within 50 ms.
    fn can_commit(&mut self, leader: u8) -> bool {
        let before = self.state(leader).zab().committed();
        self.connect(leader);
        self.state(leader).zab().committed() > before
    }

    /// Opens a new session of the superuser on a server.
    fn connect(&mut self, sid: u8) {
        self.disconnect();
        self.host = sid;
        self.send(handshake());
        self.run_ms(50);
    }

    fn disconnect(&mut self) {
        self.send(ClientInput::Disconnected);
    }

    fn write(&mut self, bytes: usize) {
        self.request(write(bytes));
    }

    /// Writes a value, and waits until the client's server has applied it.
    #[track_caller]
    fn assert_write_within(&mut self, bytes: usize, limit_ms: u64) -> u64 {
        let before = self.writes(self.host);
        self.write(bytes);
        self.within(limit_ms, |it| it.writes(it.host) > before)
    }

    /// Returns the number of writes that a server has applied.
    fn writes(&self, sid: u8) -> i32 {
        self.state(sid)
            .service()
            .tree()
            .stat("/")
            .expect("the root exists")
            .version
    }

    fn request(&mut self, request: Request) {
        self.xid += 1;
        self.send(ClientInput::Request {
            xid: self.xid,
            request,
        });
    }

    fn send(&mut self, input: ClientInput) {
        self.script
            .step(self.host, Input::Client(CONNECTION, input));
    }

    /// Returns the bytes that all servers have sent since the previous call.
    fn take_sent_bytes(&mut self) -> usize {
        self.sids().map(|sid| self.take_bytes_to(sid)).sum()
    }
}

impl Deref for Ensemble {
    type Target = Script;

    fn deref(&self) -> &Script {
        &self.script
    }
}

impl DerefMut for Ensemble {
    fn deref_mut(&mut self) -> &mut Script {
        &mut self.script
    }
}

fn write(bytes: usize) -> Request {
    Request::SetData {
        path: "/".to_owned(),
        data: vec![7; bytes].into(),
        version: -1,
    }
}

fn handshake() -> ClientInput {
    ClientInput::Connect {
        request: ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: 40_000,
            session: SessionId(0),
            password: vec![0; 16].into(),
            read_only: None,
        },
        from: Ipv4Addr::LOCALHOST.into(),
        auth_ids: vec![AuthId::superuser()],
    }
}
