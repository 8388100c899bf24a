//! The simulated clients and their connections.

use crate::promises::client::{Client, Library, Workload};
use crate::setup::Setup;
use keepright_data::jute::{self, Request, Response};
use keepright_data::znode::AuthId;
use keepright_server_models::reference::privileged_id;
use keepright_service::ClientInput;
use keepright_types::rng::Rng;
use keepright_types::small::VecMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The shortest one-way latency between a client and a server.
const LATENCY: Duration = Duration::from_micros(150);

/// The index of the operator's client. The probes follow it, and then the ordinary clients.
pub const ADMINISTRATOR: usize = 0;

pub struct User {
    pub client: Client,
    pub rng: Rng,
    /// For a probe, the only machine that it connects to. A probe is a client that writes during a
    /// stall, so that the progress check does not depend on the other clients.
    pub probes: Option<usize>,
    pub path: Path,
    /// The application sends no requests until this time. Its library still sends pings.
    pub idle_until: Duration,
    /// The time at which the library next runs its timers. An earlier event has been cancelled.
    pub timer_at: Duration,
}

/// The network between one client and the servers. As with TCP, a partition delays the messages of
/// a connection until it ends.
#[derive(Default)]
pub struct Path {
    pub latency: Duration,
    /// For each machine and direction, the end of a partition.
    pub cut_until: VecMap<(usize, Direction), Duration>,
    pub delayed_until: Duration,
    /// The longest additional delay of a message until then.
    pub max_delay_ms: u64,
    /// Until this time, neither end learns that the other has closed a connection.
    pub loses_closes_until: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    ToServer,
    ToClient,
}

/// The data that reaches a server on a client connection. Messages include their length prefix.
pub enum FromClient {
    Connect {
        message: Vec<u8>,
        is_superuser: bool,
        from: IpAddr,
    },
    Requests(Vec<Vec<u8>>),
    Closed,
}

impl FromClient {
    /// Decodes the messages for a bare replica, which has no client port.
    pub fn decode(self) -> Vec<ClientInput> {
        let decode = |message: &Vec<u8>| {
            let decoded = jute::decode_request_in(jute::Dialect::Keeper, &message[4..]);
            match decoded.expect("the request is valid") {
                (xid, Request::Auth { .. }) => ClientInput::Auth {
                    xid,
                    auth_ids: vec![privileged_id()],
                    result: Ok(Response::Empty),
                },
                (xid, request) => ClientInput::Request { xid, request },
            }
        };
        match self {
            Self::Connect {
                message,
                is_superuser,
                from,
            } => vec![ClientInput::Connect {
                request: jute::decode_connect(&message[4..]).expect("the handshake is valid"),
                from,
                auth_ids: Vec::from_iter(is_superuser.then(AuthId::superuser)),
            }],
            Self::Requests(messages) => messages.iter().map(decode).collect(),
            Self::Closed => vec![ClientInput::Disconnected],
        }
    }
}

impl Path {
    /// Returns the time for which a partition holds a message.
    pub fn wait(&self, now: Duration, machine: usize, direction: Direction) -> Duration {
        let end = self.cut_until.get(&(machine, direction));
        end.map_or(Duration::ZERO, |end| end.saturating_sub(now))
    }

    /// Returns whether at least one direction between the client and a machine fails.
    pub fn is_partitioned(&self, now: Duration, machine: usize) -> bool {
        let mut cuts = self.cut_until.iter();
        cuts.any(|((other, _), end)| *other == machine && now < *end)
    }
}

#[derive(Clone, Copy, Default)]
pub struct Connection {
    pub user: usize,
    pub machine: usize,
    /// Whether the server has received a snapshot since the connection began. It must close the
    /// connection if that snapshot hides a response or an event
    /// (`spec/service/elections-and-clients.md`).
    pub spans_snapshot: bool,
    /// Whether the connection exists only for the client.
    pub is_half_open: bool,
    /// For each [`Direction`], the time at which the last message arrives.
    pub arrivals: [Duration; 2],
}

impl User {
    fn new(client: Client, probes: Option<usize>, rng: &mut Rng) -> Self {
        Self {
            client,
            rng: Rng::new(rng.next_u64()),
            probes,
            path: Path {
                latency: LATENCY,
                ..Path::default()
            },
            idle_until: Duration::ZERO,
            timer_at: Duration::ZERO,
        }
    }

    /// Makes this client an application: draws its library, timeout, clock, distance and identity.
    pub fn draw_application(&mut self, setup: &Setup) {
        let Self { client, rng, .. } = self;
        let tick = setup.settings.tick;
        client.library = Some(rng.pick(&Library::ALL));
        // The servers raise a timeout below two ticks. Most timeouts are not multiples of a tick.
        let most = tick * rng.pick(&[3, 5, 10, 20, 20, 100]);
        client.timeout = most * (50 + rng.below(51) as u32) / 100;
        // The drift during a timeout and the latency stay within the assumption of the leases.
        let drift = (tick / 16).div_duration_f64(client.timeout).min(0.01);
        client.clock_scale = 1.0 + drift * rng.pick(&[-1.0, 0.0, 1.0]);
        self.path.latency = rng.pick(&[LATENCY, tick / 200, tick / 20]);
        client.is_privileged = rng.one_in(2);
        client.workload = Workload::Complete;
    }

    /// Adds a client that takes a lock if `has_lock`, a runaway client, and then the client that
    /// will delete their data.
    pub fn add_runaway(
        users: &mut Vec<Self>,
        setup: &Setup,
        has_lock: bool,
        now: Instant,
        rng: &mut Rng,
    ) {
        let lock = has_lock.then_some((Workload::Locks, false));
        let others = [(Workload::Growth, false), (Workload::Pings, true)];
        for (workload, is_absent) in lock.into_iter().chain(others) {
            let mut client = Client::new(users.len(), setup.settings.tick * 10, now);
            client.workload = workload;
            client.is_absent = is_absent;
            client.max_value_bytes = if has_lock { 96_000 } else { 6000 };
            // Applications set ACLs that would stop the cleanup.
            client.is_privileged = users.iter().any(|it| it.client.library.is_some());
            users.push(Self::new(client, None, rng));
        }
    }

    pub fn all(setup: &Setup, ordinary: usize, now: Instant, rng: &mut Rng) -> Vec<Self> {
        let machines = setup.ids.len();
        let user = |number: usize| {
            let probes = number.checked_sub(1).filter(|index| *index < machines);
            let ticks = if number > machines {
                rng.pick(&[2, 4, 5, 10, 20, 60])
            } else {
                10
            };
            let mut client = Client::new(number, setup.settings.tick * ticks, now);
            client.max_value_bytes = if setup.servers.has_large_values {
                100_000
            } else {
                3000
            };
            client.is_absent = probes.is_some();
            client.workload = match probes {
                Some(_) => Workload::Writes,
                None if number == ADMINISTRATOR || rng.one_in(4) => Workload::Pings,
                None => Workload::Anything,
            };
            Self::new(client, probes, rng)
        };
        (0..=machines + ordinary).map(user).collect()
    }
}
