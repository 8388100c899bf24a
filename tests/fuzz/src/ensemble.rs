//! An in-memory ensemble of three servers that have elected a leader and created znodes.
//!
//! Their states are the starting point for fuzzed messages, and their inputs are the seeds.

use keepright_data::jute::{ConnectRequest, CreateMode, Request};
use keepright_data::znode::{SessionId, acl};
use keepright_service::replica::{State, Timer};
use keepright_service::{ClientInput, Config, Input, Msg, PeerMsg, Replica, TreePayload};
use keepright_types::ServerId;
use keepright_types::quorum::Membership;
use keepright_zab::{Storage, Zab};
use stateright::actor::{Command, Out};
use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::sync::LazyLock;
use std::time::Duration;

/// A server with all the inputs that it has received.
#[derive(Clone)]
pub struct Server {
    pub replica: Replica,
    state: Option<State>,
    pub inputs: Vec<Input>,
}

impl Server {
    fn new(sid: ServerId) -> Self {
        let members = [1, 2, 3].map(ServerId).into_iter().collect();
        let zab = Zab::new(
            keepright_zab::Config::new(Membership::majority(members))
                .without(keepright_zab::Feature::ALL),
        );
        let config = Config::new(sid, sid.0, Duration::from_secs(2));
        Self {
            replica: Replica::new(zab, config),
            state: None,
            inputs: Vec::new(),
        }
    }

    /// Handles an input, completes all saves at once, and returns the messages to peers.
    pub fn step(&mut self, input: Input) -> Vec<(ServerId, PeerMsg)> {
        let mut sent = Vec::new();
        let mut next = Some(input);
        while let Some(input) = next.take() {
            self.inputs.push(input.clone());
            let mut out = Out::new();
            input.run(&self.replica, &mut self.state, &mut out);
            let mut saves = 0;
            for command in out {
                match command {
                    Command::Send(to, Msg::Peer(message)) => {
                        sent.extend(ServerId::from_actor(to).map(|to| (to, message)));
                    }
                    Command::Save(_) => saves += 1,
                    _ => {} // Ignore client output, logging and timers. The caller fires the timers.
                }
            }
            next = (saves > 0).then_some(Input::Saved(saves));
        }
        sent
    }

    fn serves(&self) -> bool {
        self.state.as_ref().is_some_and(State::serving)
    }
}

/// The leader and its two followers, built on first use.
pub static SERVERS: LazyLock<[Server; 3]> = LazyLock::new(|| {
    let mut servers = [1, 2, 3].map(ServerId).map(Server::new);
    let mut sent = VecDeque::new();
    let mut deliver = |servers: &mut [Server; 3], sid: u8, input| {
        let responses = servers[usize::from(sid) - 1].step(input);
        sent.extend(
            responses
                .into_iter()
                .map(|(to, message)| (ServerId(u64::from(sid)), to, message)),
        );
        while let Some((from, to, message)) = sent.pop_front() {
            let responses = servers[to.0 as usize - 1].step(Input::Peer(from, message));
            sent.extend(
                responses
                    .into_iter()
                    .map(|(next, message)| (to, next, message)),
            );
        }
    };
    for sid in 1..=3_u8 {
        let storage = Storage::<TreePayload>::default();
        // Discard the first messages, because their recipients may not have started.
        servers[usize::from(sid) - 1].step(Input::Start(Box::new(storage)));
    }
    for round in 0.. {
        assert!(round < 100, "no leader was elected");
        for timer in [
            keepright_zab::Timer::Heartbeat,
            keepright_zab::Timer::Finalize,
        ] {
            for sid in 1..=3 {
                deliver(&mut servers, sid, Input::Timeout(Timer::Zab(timer)));
            }
        }
        if servers.iter().all(Server::serves) {
            break;
        }
    }
    for sid in 1..=3 {
        let connection = (u64::from(sid)) << 32;
        let connect = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: keepright_types::Zxid::ZERO,
            timeout_ms: 10_000,
            session: SessionId(0),
            password: Vec::new().into(),
            read_only: None,
        };
        let connect = ClientInput::Connect {
            request: connect,
            from: Ipv4Addr::LOCALHOST.into(),
            auth_ids: Vec::new(),
        };
        let create = Request::Create {
            path: format!("/{sid}"),
            data: b"data".to_vec().into(),
            acl: acl::open_unsafe().to_vec(),
            mode: CreateMode::Ephemeral,
            with_stat: true,
        };
        let create = ClientInput::Request {
            xid: 1,
            request: create,
        };
        for input in [connect, create] {
            deliver(&mut servers, sid, Input::Client(connection, input));
        }
    }
    servers
});
