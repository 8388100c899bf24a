//! Tests of the work and the memory that many watches and events take.

use super::*;
use crate::jobs::Job;
use crate::watches::WatchKind;
use proptest::prelude::*;

/// Returns one server with `count` clients and the znode `/a`.
fn crowd(count: usize) -> (Harness, Vec<Client>) {
    let mut harness = Harness::new(1);
    let clients = Vec::from_iter((0..count).map(|number| harness.connect(1, number)));
    let parent = create("/a", CreateMode::Persistent);
    harness.call(&clients[0], 1, parent).unwrap();
    (harness, clients)
}

fn parts(harness: &mut Harness) -> &mut (Config, Service) {
    harness.servers.get_mut(&1).unwrap()
}

/// Returns the transaction of a write without applying it.
fn propose(harness: &mut Harness, client: &Client, request: Request) -> (Zxid, Txn) {
    harness.commits = false;
    harness.send(client.id, 2, request);
    harness.order();
    harness.log.last().unwrap().clone()
}

fn creations(count: usize) -> Request {
    let child = |number| create(&format!("/a/{number}"), CreateMode::Persistent);
    Request::Multi((0..count).map(child).collect())
}

fn event_count(effects: &[Effect]) -> usize {
    let count = |effect: &Effect| match effect {
        Effect::ToClient(_, ClientOutput::Events(events)) => events.as_slice().len(),
        _ => 0,
    };
    effects.iter().map(count).sum()
}

#[test]
fn burst_is_delivered_in_slices_and_shares_its_memory() {
    const WATCHERS: usize = 200;
    const CHANGES: usize = 1500;
    // With a watch of its own, each client receives a different list.
    for (has_own_watch, max_bytes_per_event) in [(false, 4), (true, 12)] {
        let (mut harness, clients) = crowd(WATCHERS);
        let Request::Multi(mut writes) = creations(CHANGES) else {
            unreachable!()
        };
        for (number, client) in clients.iter().enumerate() {
            let watches = &mut parts(&mut harness).1.watches;
            watches.add(WatchKind::Recursive, "/a", client.id);
            if has_own_watch {
                let own = format!("/{number}");
                watches.add(WatchKind::Data, &own, client.id);
                writes.insert(8 * number, create(&own, CreateMode::Persistent));
            }
        }
        let (zxid, txn) = propose(&mut harness, &clients[0], Request::Multi(writes));
        let (config, service) = parts(&mut harness);
        config.job_budget = 100;
        let mut env = Env::new(config);
        let memory = allocation_counter::measure(|| {
            service.apply(&mut env, zxid, &txn);
            while !service.backlog.is_empty() {
                let mut slice = Env::new(config);
                service.run_jobs(&mut slice);
                assert!(event_count(&slice.out) < 10_000);
                env.out.append(&mut slice.out);
            }
        });
        let count = event_count(&env.out);
        assert_eq!(count, WATCHERS * (CHANGES + usize::from(has_own_watch)));
        assert!(
            memory.bytes_max < max_bytes_per_event * count as u64,
            "{memory:?}"
        );
        assert!(memory.count_total < count as u64 / 5, "{memory:?}");
    }
}

#[test]
fn response_follows_its_own_events_and_waits_for_no_others() {
    let (mut harness, clients) = crowd(10);
    let (zxid, txn) = propose(&mut harness, &clients[0], creations(3));
    let (config, service) = parts(&mut harness);
    for client in &clients[1..] {
        service.watches.add(WatchKind::Recursive, "/", client.id);
    }
    service.apply(&mut Env::new(config), zxid, &txn);
    assert!(service.view(config).is_none());
    let mut env = Env::new(config);
    let request = Request::Ping;
    service.on_client(
        &mut env,
        clients[9].id,
        ClientInput::Request { xid: 1, request },
    );
    assert_eq!((env.out.len(), event_count(&env.out[..1])), (2, 3));
}

#[test]
fn watches_that_do_not_fire_cause_no_work() {
    let work = |watchers: usize| {
        let (mut harness, clients) = crowd(1);
        harness.call(&clients[0], 1, creations(1)).unwrap();
        let (zxid, txn) = propose(&mut harness, &clients[0], set("/a/0", "y", -1));
        let (config, service) = parts(&mut harness);
        for id in (0..watchers).map(Id::from) {
            service.watches.add(WatchKind::Children, "/a/0", id);
            service.watches.add(WatchKind::Persistent, "/a", id);
            service.watches.add(WatchKind::Recursive, "/b", id);
        }
        let mut env = Env::new(config);
        let memory = allocation_counter::measure(|| {
            service.apply(&mut env, zxid, &txn);
            service.run_jobs(&mut env);
        });
        assert_eq!(env.budget.spent(Job::Events), 0);
        memory.count_total
    };
    assert_eq!(work(1), work(1000));
}

#[test]
fn watches_are_restored_and_removed_in_slices() {
    for is_followed_by_write in [false, true] {
        let (mut harness, clients) = crowd(1);
        let client = &clients[0];
        let (config, _) = parts(&mut harness);
        config.job_budget = 1;
        config.max_watches_per_part = 1;
        let watches = SetWatches {
            exists: (0..20).map(|number| format!("/{number}")).collect(),
            ..SetWatches::default()
        };
        harness.send(client.id, -8, Request::SetWatches(watches));
        let mut expected = vec![client.reply(-8, 2, Ok(Response::Empty))];
        for count in 1..if is_followed_by_write { 3 } else { 20 } {
            assert_eq!(harness.service(1).watch_count(), count);
            assert_eq!(harness.receive(client.id), []);
            harness.at(1, |_, _| {});
        }
        if is_followed_by_write {
            harness.send(client.id, 2, create("/19", CreateMode::Persistent));
            harness.settle();
            expected.extend([
                event(EventType::Created, "/19", 3),
                client.reply(2, 3, path("/19")),
            ]);
        }
        assert_eq!(harness.receive(client.id), expected);
        for count in (0..harness.service(1).watch_count()).rev() {
            harness.at(1, Service::end);
            assert_eq!(harness.service(1).watch_count(), count);
        }
    }
}

/// Runs requests, and returns all that each client receives.
fn outputs(job_budget: usize, steps: &[(usize, i32, &str)]) -> BTreeMap<Id, Vec<ClientOutput>> {
    let (mut harness, clients) = crowd(6);
    parts(&mut harness).0.job_budget = job_budget;
    let who = AuthId::digest(b"a:b");
    for (xid, &(client, action, at)) in (2..).zip(steps) {
        let id = clients[client].id;
        let path = at.to_owned();
        let request = match action {
            0 | 1 => Request::AddWatch { path, mode: action },
            2 | 3 => Request::RemoveWatches { path, kind: action },
            4 => Request::CheckWatches { path, kind: 2 },
            5 => Request::GetChildren {
                path,
                watch: true,
                with_stat: false,
            },
            6 | 7 => exists(at, true),
            8 => create(at, CreateMode::Persistent),
            9 => delete(at),
            10 => {
                let mut acl = acl::open_unsafe().to_vec();
                acl[0].perms.0 &= !Perms::READ.0;
                acl.push(Acl {
                    perms: Perms::READ,
                    who: who.clone(),
                });
                Request::SetAcl {
                    path,
                    acl,
                    version: -1,
                }
            }
            11 => {
                harness.send_auth_result(id, vec![who.clone()], Ok(Response::Empty));
                continue;
            }
            _ => Request::Multi(vec![set("/a", "y", -1), set(at, "z", -1)]),
        };
        harness.send(id, xid, request);
        if action >= 8 {
            harness.settle();
        }
    }
    while !harness.service(1).backlog.is_empty() {
        harness.at(1, |_, _| {});
    }
    harness.outputs
}

proptest! {
    #[test]
    fn clients_receive_the_same_with_a_budget_of_one(
        steps in prop::collection::vec(
            (0..6_usize, 0..16, prop::sample::select(vec!["/", "/a", "/a/b"])),
            0..80,
        ),
    ) {
        prop_assert_eq!(outputs(1, &steps), outputs(usize::MAX, &steps));
    }
}
