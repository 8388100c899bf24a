//! Tests of several complete replicas, connected without delays.
//!
//! The whole-server simulation tests the same code with many more faults.

mod admission;
mod leases;
mod versions;

use super::*;
use crate::Output;
use crate::replica::{State, Timer};
use crate::stats::Mode;
use keepright_data::jute::Reconfiguration;
use keepright_data::znode::TxnBody;
use keepright_zab::{DiskState, Storage, Zab};
use stateright::actor::{Command, Out};
use std::assert_matches;

const THREE: &str = "server.1=a:1:2;9\nserver.2=b:1:2;9\nserver.3=c:1:2;9";
const OBSERVER: &str = "server.4=d:1:2:observer;9";

struct Server {
    replica: Replica,
    state: Option<State>,
    /// The time at which each timer fires.
    timers: BTreeMap<Timer, Duration>,
}

/// Replicas whose messages are delivered immediately and in order.
#[derive(Default)]
struct Ensemble {
    servers: BTreeMap<u64, Server>,
    now: Duration,
    starts: u64,
    /// Whether saves stay pending until the test completes them.
    holds_saves: bool,
    outputs: Vec<(Id, ClientOutput)>,
    /// Whether a server has followed a leader without serving clients yet.
    has_synchronized: bool,
    configure: Option<fn(&mut Config, &mut keepright_zab::Config)>,
    /// The servers that a partition separates from the others.
    isolated: Vec<u64>,
    /// The server that is paused, and the inputs that wait for it.
    paused: Option<u64>,
    delayed: Vec<Input>,
    /// The number of Touch messages that the servers have sent.
    touches: usize,
}

impl Ensemble {
    /// Starts three voters with empty disks and waits for a leader.
    fn three() -> Self {
        let mut ensemble = Self::default();
        (1..=3).for_each(|sid| ensemble.start(sid, THREE, Storage::default()));
        ensemble.advance(1000);
        ensemble
    }

    /// Starts or restarts a server with the configured `members`. It takes frequent snapshots.
    fn start(&mut self, sid: u64, members: &str, disk: Storage<TreePayload>) {
        let members = Members::parse(members).unwrap();
        let mut zab = keepright_zab::Config {
            heartbeat: Duration::from_millis(20),
            peer_timeout: Duration::from_millis(300),
            establish_timeout: Duration::from_millis(500),
            finalize_wait: Duration::from_millis(20),
            retain: 2,
            ..keepright_zab::Config::new(members.membership().clone())
                .without(keepright_zab::Feature::ALL)
        };
        self.starts += 1;
        let mut config = Config {
            snap_count: 25,
            members: Some(members),
            reconfig: true,
            read_only_mode: true,
            ..Config::new(ServerId(sid), self.starts, Duration::from_millis(200))
        };
        if let Some(configure) = self.configure {
            configure(&mut config, &mut zab);
        }
        let server = Server {
            replica: Replica::new(Zab::new(zab), config),
            state: None,
            timers: BTreeMap::new(),
        };
        self.servers.insert(sid, server);
        self.run(sid, Input::Start(Box::new(disk)));
    }

    /// Stops a server and returns its disk.
    fn stop(&mut self, sid: u64) -> Storage<TreePayload> {
        let state = self.servers.remove(&sid).unwrap().state.unwrap();
        state.zab().storage().clone()
    }

    /// Runs an input on a server, and all inputs that result from it.
    fn run(&mut self, sid: u64, input: Input) {
        let mut inputs = VecDeque::from([(sid, input)]);
        while let Some((sid, input)) = inputs.pop_front() {
            let Some(server) = self.servers.get_mut(&sid) else {
                continue;
            };
            if self.paused == Some(sid) {
                self.delayed.push(input);
                continue;
            }
            let mut out = Out::new();
            if server.state.is_some() {
                let time = Time {
                    stamp_ms: 0,
                    elapsed_ms: self.now.as_millis() as i64,
                };
                Input::Clock(time).run(&server.replica, &mut server.state, &mut out);
            }
            input.run(&server.replica, &mut server.state, &mut out);
            for command in out {
                match command {
                    Command::Save(_) if !self.holds_saves => {
                        inputs.push_back((sid, Input::Saved(1)))
                    }
                    Command::Send(id, Msg::Output(Output::ToClient(output))) => {
                        self.outputs.push((id, output))
                    }
                    Command::Send(to, Msg::Peer(message)) => {
                        let to = ServerId::from_actor(to).unwrap().0;
                        self.touches += usize::from(matches!(message, PeerMsg::Touch(_)));
                        if self.isolated.contains(&sid) == self.isolated.contains(&to) {
                            inputs.push_back((to, Input::Peer(ServerId(sid), message)));
                        }
                    }
                    Command::SetTimer(timer, range) => {
                        server.timers.insert(timer, self.now + range.start);
                    }
                    Command::CancelTimer(timer) => {
                        server.timers.remove(&timer);
                    }
                    _ => {}
                }
            }
            self.check_mode(sid);
        }
    }

    /// Lets the paused server continue.
    fn resume(&mut self) {
        if let Some(sid) = self.paused.take() {
            for input in std::mem::take(&mut self.delayed) {
                self.run(sid, input);
            }
        }
    }

    /// Asserts that a server reports that it leads or follows exactly when it serves clients.
    fn check_mode(&mut self, sid: u64) {
        let (_, state) = self.server(sid);
        let serves = state.serving() && state.service().mismatch().is_none();
        assert_eq!(
            serves,
            !matches!(self.mode(sid), Mode::Looking | Mode::ReadOnly)
        );
        assert_eq!(serves, state.service().leader(ServerId(sid)).is_some());
        assert!(state.zab().serving() || !state.serving());
        self.has_synchronized |= state.zab().following().is_some() && !state.serving();
    }

    /// Advances the time by `ms` and fires the timers that become due.
    fn advance(&mut self, ms: u64) {
        let end = self.now + Duration::from_millis(ms);
        loop {
            let timers = self.servers.iter().flat_map(|(sid, server)| {
                server.timers.iter().map(|(timer, at)| (*at, *sid, *timer))
            });
            let Some((at, sid, timer)) = timers.min().filter(|(at, ..)| *at <= end) else {
                break;
            };
            self.now = at;
            self.servers.get_mut(&sid).unwrap().timers.remove(&timer);
            self.run(sid, Input::Timeout(timer));
        }
        self.now = end;
    }

    fn server(&self, sid: u64) -> (&Replica, &State) {
        let server = &self.servers[&sid];
        (&server.replica, server.state.as_ref().unwrap())
    }

    fn service(&self, sid: u64) -> &Service {
        self.server(sid).1.service()
    }

    fn mode(&self, sid: u64) -> Mode {
        let (replica, state) = self.server(sid);
        replica.stats(state).mode
    }

    fn quorum(&self, sid: u64) -> quorum::QuorumStatus {
        let (replica, state) = self.server(sid);
        replica.quorum(state)
    }

    /// Returns the members whose addresses a server knows.
    fn members(&self, sid: u64) -> Vec<u64> {
        let (replica, state) = self.server(sid);
        replica.servers(state).keys().map(|sid| sid.0).collect()
    }

    fn leader(&self) -> u64 {
        let mut ids = self.servers.keys().copied();
        ids.find(|sid| self.mode(*sid) == Mode::Leader)
            .expect("a server leads")
    }

    /// Opens a session for the superuser on a server, and returns the connection.
    fn connect(&mut self, sid: u64, client: u64) -> u64 {
        self.connect_for(sid, client, connect_request().timeout_ms)
    }

    fn connect_for(&mut self, sid: u64, client: u64, timeout_ms: i32) -> u64 {
        let input = ClientInput::Connect {
            request: ConnectRequest {
                timeout_ms,
                ..connect_request()
            },
            from: IpAddr::V4(Ipv4Addr::LOCALHOST),
            auth_ids: vec![AuthId::new("super", "")],
        };
        let connection = (1 << 32) + client;
        self.run(sid, Input::Client(connection, input));
        let last = self.outputs.last();
        assert!(
            matches!(last, Some((_, ClientOutput::Connected(_)))),
            "{last:?}"
        );
        connection
    }

    fn send(&mut self, sid: u64, connection: u64, request: Request) {
        self.run(
            sid,
            Input::Client(connection, ClientInput::Request { xid: 1, request }),
        );
    }

    /// Sends a request and asserts that it succeeds.
    fn call(&mut self, sid: u64, connection: u64, request: Request) {
        self.outputs.clear();
        self.send(sid, connection, request);
        assert!(
            matches!(&self.outputs[..], [(_, ClientOutput::Reply { reply, .. })] if reply.result.is_ok()),
            "{:?}",
            self.outputs
        );
    }
}

/// Returns a disk with a snapshot in which the root has the given data.
fn disk_with_root(data: &'static [u8]) -> Storage<TreePayload> {
    let zxid = Zxid::new(Epoch(1), 1);
    let mut state = Tree::default();
    let txn = Txn {
        session: SessionId(0),
        cxid: 0,
        time: 0,
        body: TxnBody::SetData {
            path: "/".into(),
            data: data.into(),
            version: 0,
        },
        digest: None,
    };
    assert!(state.apply(zxid, &txn).outcome.is_ok());
    Storage {
        accepted_epoch: Epoch(1),
        current_epoch: Epoch(1),
        history: History::from_snapshot(Snapshot { zxid, state }),
        ..Storage::default()
    }
}

#[test]
fn next_large_write_is_proposed_once_the_leader_has_saved_the_previous_one() {
    let mut ensemble = Ensemble::three();
    let leader = ensemble.leader();
    let clients = [1, 2, 3].map(|client| ensemble.connect(leader, client));
    ensemble.holds_saves = true;
    let proposed = |ensemble: &Ensemble| ensemble.service(leader).proposed().unwrap().counter();
    let before = proposed(&ensemble);
    for (client, size) in clients.into_iter().zip([900_000, 1, 900_000]) {
        let request = create(&format!("/{client}"), CreateMode::Persistent);
        ensemble.send(leader, client, with_data(request, vec![0; size].into()));
    }
    assert_eq!(
        proposed(&ensemble),
        before + 2,
        "the second large write waits"
    );
    ensemble.run(leader, Input::Saved(2));
    assert_eq!(proposed(&ensemble), before + 3);
    assert_eq!(ensemble.outputs.len(), 3, "no follower has saved anything");
}

#[test]
fn write_that_precedes_the_start_of_the_leader_needs_no_retransmission() {
    let mut ensemble = Ensemble {
        // Server 3 wins every election, and applies its history in many slices.
        configure: Some(|config, _| {
            config.snap_count = 10_000;
            if config.sid == ServerId(3) {
                config.job_budget = 40;
            }
        }),
        ..Ensemble::default()
    };
    (1..=3).for_each(|sid| ensemble.start(sid, THREE, Storage::default()));
    ensemble.advance(1000);
    for client in 0..100 {
        ensemble.connect(1, client);
    }
    for (sid, disk) in [1, 2, 3].map(|sid| (sid, ensemble.stop(sid))) {
        ensemble.start(sid, THREE, disk);
    }
    let deadline = ensemble.now + Duration::from_secs(1);
    while !ensemble.service(1).is_serving() && ensemble.now < deadline {
        ensemble.now += Duration::from_micros(1);
        ensemble.advance(0);
    }
    assert_eq!(ensemble.service(1).leader(ServerId(1)), Some(ServerId(3)));
    assert!(!ensemble.service(3).is_serving());

    ensemble.outputs.clear();
    ensemble.run(1, Input::Client(1 << 33, super::actor::connect_input()));
    ensemble.advance(1);
    assert_matches!(ensemble.outputs[..], [(_, ClientOutput::Connected(_))]);
}

#[test]
fn leader_with_a_diverged_tree_steps_down_without_losing_acknowledged_writes() {
    let mut ensemble = Ensemble::default();
    for (sid, data) in [(1, b"right"), (2, b"right"), (3, b"wrong")] {
        ensemble.start(sid, THREE, disk_with_root(data));
    }
    ensemble.advance(60);
    assert_eq!(
        ensemble.leader(),
        3,
        "among equal histories the highest id wins"
    );
    let client = ensemble.connect(3, 1);
    ensemble.call(3, client, create("/before", CreateMode::Persistent));
    ensemble.advance(3000);
    let leader = ensemble.leader();
    let client = ensemble.connect(leader, 2);
    ensemble.call(leader, client, create("/after", CreateMode::Persistent));
    let (_, diverged) = ensemble.server(3);
    assert!(diverged.service().mismatch().is_some() && !diverged.zab().is_leading());
    assert_eq!(
        diverged.service().leader(ServerId(3)),
        None,
        "it serves under no leader"
    );
    for sid in [1, 2] {
        let service = ensemble.service(sid);
        assert_eq!(service.mismatch(), None, "server {sid}");
        assert!(service.tree().contains("/before") && service.tree().contains("/after"));
    }
}

#[test]
fn voter_with_an_empty_disk_rejoins_without_closing_client_connections() {
    let mut ensemble = Ensemble::three();
    let leader = ensemble.leader();
    ensemble.connect(leader, 1);
    let wiped = 1 + leader % 3;
    let empty = Storage {
        disk_state: DiskState::New,
        incarnation: 7,
        ..Storage::default()
    };
    ensemble.start(wiped, THREE, empty);
    ensemble.advance(1000);
    let disk_state = ensemble.server(wiped).1.zab().storage().disk_state;
    assert_eq!(
        disk_state,
        DiskState::Intact,
        "it recovers without a client write"
    );
    assert_eq!(ensemble.leader(), leader);
    assert!(
        !ensemble
            .outputs
            .iter()
            .any(|(_, output)| *output == ClientOutput::Close)
    );
}

#[test]
fn added_observer_joins_and_stays_a_member_after_a_restart() {
    let mut ensemble = Ensemble::three();
    let leader = ensemble.leader();
    let client = ensemble.connect(leader, 1);
    assert_eq!(ensemble.members(leader), [1, 2, 3]);
    let reconfig = Reconfiguration {
        joining: OBSERVER.to_owned(),
        version: -1,
        ..Reconfiguration::default()
    };
    ensemble.call(leader, client, Request::Reconfig(reconfig));
    assert!(
        ensemble
            .quorum(leader)
            .membership
            .observers
            .contains(ServerId(4))
    );
    let four = format!("{THREE}\n{OBSERVER}");
    ensemble.start(4, &four, Storage::default());
    // Write until snapshots have replaced the reconfiguration's transaction.
    for _ in 0..60 {
        ensemble.call(leader, client, set("/", "x", -1));
        ensemble.advance(20);
    }
    let disks = [1, 2, 3, 4].map(|sid| (sid, ensemble.stop(sid)));
    for (sid, disk) in disks {
        assert!(
            disk.history.start() > Zxid::ZERO,
            "server {sid} has a snapshot"
        );
        // The configuration of the voters still lists only three members.
        ensemble.start(sid, if sid == 4 { &four } else { THREE }, disk);
    }
    ensemble.advance(2000);
    let leader = ensemble.leader();
    for sid in 1..=4 {
        let expected = match sid {
            4 => Mode::Observer,
            _ if sid == leader => Mode::Leader,
            _ => Mode::Follower,
        };
        assert_eq!(ensemble.mode(sid), expected, "server {sid}");
        assert_eq!(ensemble.members(sid), [1, 2, 3, 4], "server {sid}");
        let quorum = ensemble.quorum(sid);
        assert!(quorum.has_quorum() && quorum.membership.observers.contains(ServerId(4)));
    }
    let (replica, state) = ensemble.server(leader);
    let stats = replica.stats(state);
    assert_eq!(
        (stats.synced_followers, stats.synced_learners.len()),
        (2, 3)
    );
}

/// `check_mode` makes the assertions after each step. This test shows that they are not vacuous.
#[test]
fn synchronizing_server_does_not_report_that_it_serves() {
    let ensemble = Ensemble::three();
    assert!(ensemble.has_synchronized);
    assert!((1..=3).all(|sid| ensemble.server(sid).1.serving()));
}

#[test]
fn isolated_server_stops_serving_and_then_becomes_read_only() {
    let mut ensemble = Ensemble::three();
    let isolated = 1 + ensemble.leader() % 3;
    ensemble.servers.retain(|sid, _| *sid == isolated);
    ensemble.advance(500);
    assert_eq!(ensemble.mode(isolated), Mode::Looking);
    assert!(!ensemble.quorum(isolated).has_quorum());
    ensemble.advance(1500);
    assert_eq!(ensemble.mode(isolated), Mode::ReadOnly);
}

#[test]
fn quorum_status_reports_the_accepted_and_the_current_epoch() {
    let mut ensemble = Ensemble::three();
    let [mut disk, ..] = [1, 2, 3].map(|sid| ensemble.stop(sid));
    disk.accepted_epoch = Epoch(disk.current_epoch.0 + 5);
    ensemble.start(1, THREE, disk.clone());
    let quorum = ensemble.quorum(1);
    assert_eq!(quorum.sid, ServerId(1));
    assert_eq!(
        (quorum.accepted_epoch, quorum.current_epoch),
        (disk.accepted_epoch, disk.current_epoch)
    );
}
