//! Scripted tests of the peer link layer: catching up, failover, partitions and difficult paths.
//!
//! These tests need exact write rates and a probe for "this leader can commit now". They therefore
//! disable the simulated clients and pass requests directly to the leader's event loop.
//!
//! Spec: `spec/server/server.md`.

mod catching_up;
mod failover;
mod partitions;
mod paths;

use crate::old::machine::Around;
use crate::old::scripts::of;
use crate::old::{CONNECTIONS, Settings, World};
use bytes::Bytes;
use keepright_server::runtime::EventLoop;
use keepright_service::replica::State;
use keepright_service::{ClientInput, Input};
use keepright_types::Zxid;
use keepright_wire::jute::{ConnectRequest, CreateMode, Request};
use keepright_wire::znode::{Data, SessionId, acl};
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The znode that the tests write to.
const PATH: &str = "/a";

/// Three voters with ZooKeeper's usual tick, so `syncLimit` is 10 s and `initLimit` is 20 s.
const NETWORK: Settings = Settings {
    tick_ms: 2000,
    ..Settings::PLAIN
};

/// A simulated ensemble with one scripted client.
struct Ensemble {
    world: World,
    xid: i32,
}

impl Ensemble {
    /// Starts the servers. For every third seed, they have a key.
    fn start(settings: Settings, seed: u64) -> Self {
        let mut options = of(Settings {
            has_key: seed.is_multiple_of(3),
            ..settings
        });
        options.subset.clients = Some(0);
        let mut world = World::new(seed, &options);
        world.network.jitter = Duration::ZERO;
        Self { world, xid: 0 }
    }

    /// Starts the servers and waits until all of them serve.
    fn serving(settings: Settings, seed: u64) -> Self {
        let mut ensemble = Self::start(settings, seed);
        ensemble.assert_all_serve_within(5_000);
        ensemble
    }

    /// Like [`Self::serving`], and opens a session for [`Self::write`].
    fn with_client(settings: Settings, seed: u64) -> Self {
        let mut ensemble = Self::serving(settings, seed);
        ensemble.open_session();
        ensemble
    }

    fn sids(&self) -> RangeInclusive<u8> {
        1..=self.world.settings.servers
    }

    fn server(&self, sid: u8) -> &EventLoop<Around> {
        let process = self.world.machines[&sid].process.as_ref();
        &process.expect("the server is running").event_loop
    }

    fn state(&self, sid: u8) -> &State {
        self.server(sid).state()
    }

    /// Returns all servers that consider themselves established leaders.
    fn leaders(&self) -> Vec<u8> {
        let leads = |sid: &u8| self.world.machines[sid].leads() && self.state(*sid).zab().serving();
        self.sids().filter(leads).collect()
    }

    fn leader(&self) -> u8 {
        *self.leaders().first().expect("there is a leader")
    }

    fn learners(&self) -> Vec<u8> {
        let leader = self.leader();
        self.sids().filter(|sid| *sid != leader).collect()
    }

    /// Advances time, and panics if the simulation's own checks fail.
    fn run_ms(&mut self, ms: u64) {
        self.world.advance(Duration::from_millis(ms));
        assert_eq!(self.world.conclude(), Ok(()));
    }

    /// Pauses a server, starting now.
    fn pause_ms(&mut self, sid: u8, ms: u64) {
        self.world.machine(sid).paused_until = self.world.now + Duration::from_millis(ms);
    }

    /// Kills a server and restarts it before any peer can notice.
    fn restart(&mut self, sid: u8) {
        self.world.kill(sid);
        self.world.start(sid);
    }

    /// Starts a stopped server with a disk that is marked as wiped.
    fn start_wiped(&mut self, sid: u8) {
        self.world.machine(sid).adopt();
        self.world.start(sid);
    }

    /// Asserts that all servers serve in the epoch of one leader in less than `limit_ms`.
    #[track_caller]
    fn assert_all_serve_within(&mut self, limit_ms: u64) {
        for _ in (10..limit_ms).step_by(10) {
            self.run_ms(10);
            let epoch = |sid| self.state(sid).zab().epoch();
            let all_follow = |leader| {
                let mut sids = self.sids();
                sids.all(|sid| self.state(sid).serving() && epoch(sid) == epoch(leader))
            };
            if self.leaders().into_iter().any(all_follow) {
                return;
            }
        }
        panic!("not all servers serve after {limit_ms} ms");
    }

    /// Returns whether a leader commits a new session within 50 ms.
    fn can_commit(&mut self, leader: u8) -> bool {
        self.send_to(leader, ClientInput::Disconnected);
        let before = self.state(leader).zab().committed();
        self.send_to(leader, connect());
        self.run_ms(50);
        self.state(leader).zab().committed() > before
    }

    /// Opens a session on the leader, and creates the znode for [`Self::write`].
    fn open_session(&mut self) {
        self.send_to(self.leader(), connect());
        self.run_ms(100);
        self.request(Request::Create {
            path: PATH.to_owned(),
            data: Data::default(),
            acl: acl::open_unsafe().to_vec(),
            mode: CreateMode::Persistent,
            with_stat: false,
        });
        self.run_ms(100);
    }

    fn write(&mut self, bytes: usize) {
        self.request(Request::SetData {
            path: PATH.to_owned(),
            data: vec![7; bytes].into(),
            version: -1,
        });
    }

    fn request(&mut self, request: Request) {
        self.xid += 1;
        let xid = self.xid;
        self.send_to(self.leader(), ClientInput::Request { xid, request });
    }

    fn send_to(&mut self, sid: u8, input: ClientInput) {
        self.world.iterate(sid, |server| {
            server.update_clock();
            server.step(Input::Client(CONNECTIONS, input));
        });
    }
}

/// Returns a request for a new session.
fn connect() -> ClientInput {
    ClientInput::Connect {
        request: ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: 40_000,
            session: SessionId(0),
            password: Bytes::from_static(&[0; 16]),
            read_only: None,
        },
        from: IpAddr::V4(Ipv4Addr::LOCALHOST),
        auth_ids: Vec::new(),
    }
}
