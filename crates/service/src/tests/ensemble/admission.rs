//! Checks of the admission rule.

use super::*;
use crate::capacity::{Capacities, Capacity, MemoryPressure, Resources};
use keepright_types::storage::DiskSpace;
use std::assert_matches;

const FULL: Result<(), ErrorCode> = Err(ErrorCode::SystemError);

fn memory_for(data_bytes: u64) -> Input {
    Input::Resources(Resources::new(Some(4 * data_bytes), None))
}

fn low_log_space(needs_snapshot: bool) -> Input {
    let disk = DiskSpace {
        data_dir_bytes: 1 << 30,
        log_dir_bytes: None,
        is_log_space_low: true,
        needs_snapshot,
    };
    Input::Resources(Resources::new(None, Some(disk)))
}

fn create_of(path: &str, bytes: usize) -> Request {
    with_data(create(path, CreateMode::Persistent), vec![0; bytes].into())
}

fn set_of(path: &str, bytes: usize) -> Request {
    with_data(set(path, "", -1), vec![0; bytes].into())
}

fn long_acl(path: &str) -> Request {
    let who = AuthId::new("digest", "x".repeat(2000) + ":y");
    Request::SetAcl {
        path: path.into(),
        acl: vec![Acl {
            perms: Perms::ALL,
            who,
        }],
        version: -1,
    }
}

impl Ensemble {
    /// Starts three voters with these capacities. Server 3 leads.
    fn holding(data_bytes: [u64; 3]) -> Self {
        let mut ensemble = Self {
            configure: Some(|config, _| config.snap_count = 100_000),
            ..Self::default()
        };
        for (sid, bytes) in (1..).zip(data_bytes) {
            ensemble.start(sid, THREE, Storage::default());
            ensemble.run(sid, memory_for(bytes));
        }
        ensemble.advance(1000);
        assert_eq!(ensemble.leader(), 3);
        ensemble
    }

    /// Sends a request through a new session on server 1.
    fn respond_to(&mut self, request: Request) -> Result<Response, ErrorCode> {
        let client = self.connect(1, self.outputs.len() as u64);
        self.send(1, client, request);
        match self.outputs.last() {
            Some((_, ClientOutput::Reply { reply, .. })) => reply.result.clone(),
            other => panic!("{other:?}"),
        }
    }

    fn attempt(&mut self, request: Request) -> Result<(), ErrorCode> {
        self.respond_to(request).map(drop)
    }

    fn snapshot(&self) -> Zxid {
        self.server(1).1.zab().storage().history.snapshot().zxid
    }
}

#[test]
fn ensemble_above_its_limit_rejects_only_growth() {
    let mut ensemble = Ensemble::holding([20_000; 3]);
    assert_eq!(ensemble.attempt(create_of("/a", 15_000)), Ok(()));
    (1..=3).for_each(|sid| ensemble.run(sid, memory_for(10_000)));
    for growth in [create_of("/b", 200), set_of("/a", 15_200), long_acl("/a")] {
        assert_eq!(ensemble.attempt(growth), FULL);
    }
    let replace = |bytes| Request::Multi(vec![delete("/a"), create_of("/b", bytes)]);
    let errors = [None, FULL.err()].map(MultiResult::Error).to_vec();
    assert_eq!(
        ensemble.respond_to(replace(15_200)),
        Ok(Response::Multi(errors))
    );
    assert_eq!(ensemble.quorum(3).capacities.rejections, 4);
    assert_eq!(
        ensemble.attempt(create_of("/a", 0)),
        Err(ErrorCode::NodeExists)
    );
    for request in [
        replace(15_000),
        set_of("/b", 15_000),
        set_of("/b", 14_000),
        get("/b", false),
        delete("/b"),
        create_of("/c", 5000),
    ] {
        assert_eq!(ensemble.attempt(request), Ok(()));
    }
}

/// Returns the path of a znode with a number.
type Naming = fn(usize) -> String;

impl Ensemble {
    /// Creates znodes until even an empty one is refused.
    /// With `reconnects`, each request uses a new session.
    fn fill(&mut self, reconnects: bool, name: Naming) {
        let mut client = self.connect(1, 1 << 20);
        for bytes in [50_000, 2000, 0] {
            let is_full = (0..1000).any(|_| {
                let number = self.outputs.len();
                if reconnects {
                    client = self.connect(1, number as u64);
                }
                let path = name(number);
                let parent = keepright_data::znode::path::parent(&path).unwrap();
                self.send(1, client, create_of(parent, 0));
                self.send(1, client, create_of(&path, bytes));
                !self.service(1).tree().contains(&path)
            });
            assert!(is_full);
        }
    }

    /// Takes and releases a lock many times, each time with a new session.
    fn assert_locks_work(&mut self) {
        for round in 0..200 {
            let client = self.connect(2, self.outputs.len() as u64);
            self.send(2, client, create("/apps/good/lock", CreateMode::Ephemeral));
            assert!(
                self.service(2).tree().contains("/apps/good/lock"),
                "{round}"
            );
            let release = [delete("/apps/good/lock"), Request::CloseSession];
            self.send(2, client, release[round % 2].clone());
        }
    }
}

#[test]
fn client_that_fills_the_ensemble_leaves_space_for_locks() {
    const LIMIT: u64 = 1 << 20;
    let runaways: [(bool, Naming); 5] = [
        (true, |it| format!("/{it}")),
        (true, |it| format!("/apps/bad/{it}")),
        (true, |it| format!("/bad{it}/data")),
        (true, |it| format!("/apps/{it}/data")),
        (false, |it| format!("/apps/bad/{it}")),
    ];
    for (reconnects, name) in runaways {
        let mut ensemble = Ensemble::holding([LIMIT; 3]);
        for path in ["/apps", "/apps/good"] {
            assert_eq!(ensemble.attempt(create_of(path, 0)), Ok(()));
        }
        ensemble.fill(reconnects, name);
        let size = ensemble.service(1).tree().logical_size();
        assert!((LIMIT / 32 * 31..LIMIT).contains(&size), "{size}");
        ensemble.assert_locks_work();
    }
}

#[test]
fn locks_work_if_the_limit_has_fallen_below_the_data() {
    let mut ensemble = Ensemble::holding([4 << 20; 3]);
    for (path, bytes) in [("/apps", 1_000_000), ("/apps/good", 1_000_000)] {
        assert_eq!(ensemble.attempt(create_of(path, bytes)), Ok(()));
    }
    (1..=3).for_each(|sid| ensemble.run(sid, memory_for(1 << 20)));
    ensemble.fill(true, |it| format!("/{it}"));
    assert!(ensemble.service(1).tree().logical_size() < 2_020_000);
    ensemble.assert_locks_work();
}

#[test]
fn limit_is_the_capacity_of_the_best_reachable_quorum() {
    for (capacities, expected) in [
        ([5000, 5000, 50_000], FULL),
        ([5000, 50_000, 50_000], Ok(())),
        ([50_000, 50_000, 5000], Ok(())),
    ] {
        let mut ensemble = Ensemble::holding(capacities);
        assert_eq!(ensemble.attempt(create_of("/a", 6000)), expected);
        ensemble.stop(2);
        ensemble.run(3, Input::Links([ServerId(1)].into_iter().collect()));
        assert_eq!(ensemble.attempt(create_of("/b", 6000)), FULL);
    }
}

#[test]
fn writes_wait_for_the_reports_of_a_quorum_and_count_while_in_flight() {
    let mut ensemble = Ensemble::three();
    let client = ensemble.connect(3, 1);
    ensemble.run(3, memory_for(50_000));
    ensemble.outputs.clear();
    for path in ["/a", "/b", "/c"] {
        ensemble.send(3, client, create_of(path, 6000));
    }
    assert_eq!(ensemble.outputs, []);
    ensemble.run(1, memory_for(10_000));
    let tree = ensemble.service(3).tree();
    assert_eq!(
        ["/a", "/b", "/c"].map(|it| tree.contains(it)),
        [true, false, false]
    );
}

#[test]
fn low_log_space_of_a_quorum_admits_only_a_cleanup_and_small_writes() {
    let mut ensemble = Ensemble::holding([1 << 30; 3]);
    ensemble.run(1, low_log_space(false));
    assert_eq!(ensemble.attempt(create_of("/a", 5000)), Ok(()));
    ensemble.run(2, low_log_space(false));
    for request in [create_of("/b", 300), set_of("/a", 5000), set_of("/a", 4999)] {
        assert_eq!(ensemble.attempt(request), FULL);
    }
    for request in [
        create("/lock", CreateMode::Ephemeral),
        set_of("/a", 2000),
        set_of("/a", 100),
        set_of("/a", 100),
        delete("/a"),
    ] {
        assert_eq!(ensemble.attempt(request), Ok(()));
    }
    for needs_snapshot in [false, true] {
        ensemble.run(1, low_log_space(needs_snapshot));
        ensemble.advance(100);
        assert_eq!(ensemble.snapshot() > Zxid::ZERO, needs_snapshot);
    }
}

#[test]
fn writes_that_grow_only_the_log_cause_snapshots() {
    let failing = Request::Multi(vec![delete("/none"); 200]);
    for (request, count) in [
        (set_of("/", 2000), 3),
        (long_acl("/"), 3),
        (failing, 3),
        (delete("/none"), 20),
    ] {
        let mut ensemble = Ensemble::holding([40_000; 3]);
        for _ in 0..2 {
            let before = ensemble.snapshot();
            (0..count).for_each(|_| _ = ensemble.attempt(request.clone()));
            assert!(ensemble.snapshot() > before);
        }
    }
}

#[test]
fn connection_is_closed_if_there_are_too_many_sessions() {
    let mut harness = Harness::new(2);
    let limit = Some(Capacity {
        sessions: 1,
        ..Capacity::UNLIMITED
    });
    harness.at(LEADER, |service, _| {
        service.capacities = Some(Box::new(Capacities {
            limit,
            ..Capacities::default()
        }));
    });
    let first = harness.connect(1, 1);
    let second = harness.handshake(2, 2, connect_request());
    let resumed = harness.handshake(1, 3, first.resumption());
    harness.settle();
    assert_eq!(harness.receive(second), [ClientOutput::Close]);
    assert_matches!(harness.receive(resumed)[..], [ClientOutput::Connected(_)]);

    let (config, _) = harness.servers.get_mut(&2).unwrap();
    (config.local_sessions, config.local_sessions_upgrading) = (true, true);
    let local = harness.connect(2, 4);
    harness.send(local.id, 1, create("/e", CreateMode::Ephemeral));
    harness.settle();
    assert_eq!(harness.receive(local.id), [ClientOutput::Close]);
    assert_eq!(harness.service(2).timeout_ms(local.session), None);

    harness.session_ticks(10);
    harness.connect(1, 5);
}

#[test]
fn memory_pressure_of_a_voter_that_can_hold_the_data_limits_the_writes() {
    use MemoryPressure::{Critical, Normal, Short};
    for (server, pressure, expected) in [
        (1, Short, [FULL, Ok(())]),
        (3, Critical, [FULL, FULL]),
        (2, Critical, [Ok(()), Ok(())]),
    ] {
        let mut ensemble = Ensemble::holding([1 << 20, 1 << 10, 1 << 20]);
        for (path, bytes) in [("/apps", 50_000), ("/apps/good", 0)] {
            assert_eq!(ensemble.attempt(create_of(path, bytes)), Ok(()));
        }
        let report = |ensemble: &mut Ensemble, pressure| {
            let resources = Resources {
                pressure,
                ..ensemble.service(server).resources()
            };
            ensemble.run(server, Input::Resources(resources));
        };
        report(&mut ensemble, pressure);
        let writes = [create_of("/new", 50_000), set_of("/apps", 50_000)];
        assert_eq!(writes.map(|it| ensemble.attempt(it)), expected);
        ensemble.assert_locks_work();
        report(&mut ensemble, Normal);
        assert_eq!(ensemble.attempt(create_of("/later", 50_000)), Ok(()));
    }
}

#[test]
fn queue_that_does_not_grow_keeps_working_in_the_reserve() {
    let mut ensemble = Ensemble::holding([1 << 20; 3]);
    ensemble.fill(false, |it| format!("/bad/{it}"));
    let [producer, consumer] = [1, 2].map(|it| ensemble.connect(it, (1 << 21) + it));
    ensemble.send(1, producer, create_of("/queue", 0));
    for round in 0..500 {
        ensemble.send(1, producer, create_of("/queue/item", 100));
        assert!(
            ensemble.service(1).tree().contains("/queue/item"),
            "{round}"
        );
        ensemble.send(2, consumer, delete("/queue/item"));
    }
}

#[test]
fn runaway_with_hashed_paths_leaves_a_part_of_the_reserve() {
    let mut ensemble = Ensemble::holding([1 << 20; 3]);
    assert_eq!(ensemble.attempt(create_of("/queue", 0)), Ok(()));
    let runaway = ensemble.connect(1, 1 << 21);
    let mut create = |path: &str, bytes| ensemble.send(1, runaway, create_of(path, bytes));
    for (path, bytes) in [("/one", 500_000), ("/two", 500_000), ("/bad", 0)] {
        create(path, bytes);
    }
    (0..20).for_each(|first| create(&format!("/bad/{first}"), 0));
    for (first, second) in (0..10).flat_map(|second| (0..20).map(move |it| (it, second))) {
        create(&format!("/bad/{first}/{second}"), 0);
        create(&format!("/bad/{first}/{second}/value"), 200);
    }
    let has = |path| ensemble.service(1).tree().contains(path);
    assert!(has("/bad/0/0/value") && !has("/bad/19/9/value"));
    for path in ["/queue/item", "/locks", "/locks/new"] {
        assert_eq!(ensemble.attempt(create_of(path, 100)), Ok(()), "{path}");
    }
}

#[test]
fn reconfiguration_needs_a_quorum_that_can_hold_the_data() {
    let mut ensemble = Ensemble::holding([100_000, 10_000, 100_000]);
    assert_eq!(ensemble.attempt(create_of("/a", 20_000)), Ok(()));
    let without = |server: &str| {
        Request::Reconfig(Reconfiguration {
            leaving: server.to_owned(),
            version: -1,
            ..Reconfiguration::default()
        })
    };
    let refused = Err(ErrorCode::NewConfigNoQuorum);
    assert_eq!(ensemble.attempt(without("1")), refused);
    assert_eq!(ensemble.attempt(without("2")), Ok(()));
}

#[test]
fn watches_get_less_memory_beside_more_data() {
    let resources = Resources::new(Some(1 << 30), None);
    let mebibytes = [0, 250, 320].map(|data| resources.watch_bytes(data << 20) >> 20);
    assert_eq!(mebibytes, [256, 134, 64]);
}

#[test]
fn few_watches_fit_after_the_limit_has_fallen() {
    let mut ensemble = Ensemble::holding([1 << 20; 3]);
    let greedy = ensemble.connect(1, 1000);
    let path = |number| format!("/{number:010000}");
    (0..200).for_each(|number| ensemble.send(1, greedy, exists(&path(number), true)));
    let watches = &ensemble.service(1).watches;
    let fits = |path: &str| watches.has_memory_for(Id::from(0), &mut [path].into_iter(), 1000);
    assert!(fits("/locks/lock-1") && !fits(&path(0)));
}

#[test]
fn flood_of_sessions_leaves_some_for_other_addresses() {
    for is_local in [false, true] {
        let mut harness = Harness::new(1);
        let resources = Resources::new(Some(1), None);
        let (config, service) = harness.servers.get_mut(&LEADER).unwrap();
        config.local_sessions = is_local;
        service.capacities = Some(Box::new(Capacities {
            resources,
            limit: Some(resources.capacity()),
            ..Capacities::default()
        }));
        let mut ids = (1 << 32..).map(Id::from);
        for _ in 0..2 {
            let accepted = [1, 2].map(|host| {
                let is_accepted = |id: &Id| {
                    let input = ClientInput::Connect {
                        request: connect_request(),
                        from: [10, 0, 0, host].into(),
                        auth_ids: Vec::new(),
                    };
                    harness.at.insert(*id, LEADER);
                    harness.at(LEADER, |service, env| service.on_client(env, *id, input));
                    harness.settle();
                    harness.receive(*id) != [ClientOutput::Close]
                };
                ids.by_ref().take_while(is_accepted).count()
            });
            assert_eq!(accepted, [916, 70]);
            harness.session_ticks(15);
        }
    }
}

#[test]
fn flood_of_watches_leaves_memory_for_other_connections() {
    let mut ensemble = Ensemble::holding([1 << 20; 3]);
    let greedy = ensemble.connect(1, 1000);
    let path = |number| format!("/{number:010000}");
    (0..200).for_each(|number| ensemble.send(1, greedy, exists(&path(number), true)));
    assert_eq!(ensemble.service(1).watch_count(), 86);
    assert_eq!(ensemble.attempt(get("/", true)), Ok(()));
    for count in [1000, 2001] {
        let restoring = ensemble.connect(1, count + 1);
        let exists = (0..count).map(|it| format!("/{it:0100}")).collect();
        let all = SetWatches {
            exists,
            ..SetWatches::default()
        };
        ensemble.send(1, restoring, Request::SetWatches(all));
        ensemble.advance(1);
        assert_eq!(ensemble.outputs.last().unwrap().1, ClientOutput::Close);
    }
    ensemble.send(1, greedy, Request::CloseSession);
    assert_eq!(ensemble.quorum(1).watch_bytes, 151);
}
