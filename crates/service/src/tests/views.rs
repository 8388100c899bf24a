//! Tests that serving a read from a view is equivalent to serving it from the service.

use super::*;
use crate::requests::view::MAX_RESPONSE_BYTES;
use proptest::prelude::*;

impl Harness {
    /// Sends a request and returns whether a view could serve it. If so, asserts that the service
    /// gives the same response and does not change.
    fn send_and_compare_view(&mut self, id: Id, xid: i32, request: Request) -> bool {
        self.read_clocks();
        self.receive(id);
        let (config, before) = self.servers[&self.at[&id]].clone();
        let view = before.view(&config);
        let viewed = view.and_then(|view| view.session_view(id)?.respond(xid, &request));
        self.send(id, xid, request);
        let Some(response) = viewed else { return false };
        assert_eq!(self.receive(id), [response]);
        assert!(*self.service(self.at[&id]) == before);
        true
    }

    fn configure(&mut self, change: impl Fn(&mut Config)) {
        let servers = self.servers.values_mut();
        servers.for_each(|(config, _)| change(config));
    }
}

fn children(path: &str, watch: bool) -> Request {
    Request::GetChildren {
        path: path.into(),
        watch,
        with_stat: true,
    }
}

#[test]
fn first_read_after_a_session_tick_goes_to_the_service() {
    for (sid, is_local) in [(LEADER, false), (2, false), (2, true)] {
        let mut harness = Harness::new(2);
        harness.configure(|config| config.local_sessions = is_local);
        let id = harness.connect(sid, 1).id;
        harness.session_ticks(1);
        for _ in 0..10 {
            harness.session_ticks(1);
            let viewed =
                [1, 2, 3].map(|xid| harness.send_and_compare_view(id, xid, get("/", false)));
            assert_eq!(viewed, [false, true, true], "{sid} {is_local}");
        }
    }
}

#[test]
fn view_does_not_serve_queued_watching_or_large_reads() {
    let mut harness = Harness::new(2);
    let client = harness.connect(2, 1);
    for (path, size) in [
        ("/small", MAX_RESPONSE_BYTES),
        ("/large", MAX_RESPONSE_BYTES + 1),
    ] {
        let request = with_data(create(path, CreateMode::Persistent), vec![0; size].into());
        harness.call(&client, 1, request).unwrap();
    }
    let many = |count| Request::MultiRead(vec![get("/", false); count]);
    for (request, is_viewed) in [
        (get("/small", false), true),
        (exists("/none", false), true),
        (children("/", false), true),
        (many(128), true),
        (many(129), false),
        (get("/large", false), false),
        (get("/small", true), false),
        (Request::MultiRead(vec![children("/", true)]), false),
        (Request::Ping, false),
        (set("/small", "", -1), false),
        (get("/small", false), false),
    ] {
        let viewed = harness.send_and_compare_view(client.id, 2, request.clone());
        assert_eq!(viewed, is_viewed, "{request:?}");
    }
    harness.settle();
    assert!(harness.send_and_compare_view(client.id, 3, get("/small", false)));
    harness.configure(|config| config.reads_through_quorum = true);
    assert!(!harness.send_and_compare_view(client.id, 4, get("/small", false)));
}

fn request() -> impl Strategy<Value = Request> {
    let paths = vec!["", "/", "/a", "/zookeeper", secret::PATH, "/keeper"];
    let path = prop::sample::select(paths);
    (0..8, path, prop::bool::weighted(0.2)).prop_map(|(kind, path, watch)| match kind {
        0 | 1 => get(path, watch),
        2 => exists(path, watch),
        3 => children(path, watch),
        4 => Request::MultiRead(vec![get(path, watch), children(path, false)]),
        5 => create(path, CreateMode::Ephemeral),
        6 => delete(path),
        _ => Request::SetAcl {
            path: path.into(),
            acl: vec![Acl {
                perms: Perms::ALL,
                who: AuthId::digest(b"ann:secret"),
            }],
            version: -1,
        },
    })
}

proptest! {
    #[test]
    fn view_responds_like_the_service(
        (keeper, local) in any::<(bool, bool)>(),
        steps in prop::collection::vec((0..2_usize, request(), 0..10), 0..60),
    ) {
        let mut harness = Harness::new(2);
        harness.configure(|config| {
            config.keeper_operations = keeper;
            (config.local_sessions, config.local_sessions_upgrading) = (local, local);
        });
        let ids = [LEADER, 2].map(|sid| harness.connect(sid, sid as usize).id);
        for (xid, (client, request, then)) in (1..).zip(steps) {
            harness.send_and_compare_view(ids[client], xid, request);
            match then {
                0 => harness.session_ticks(1),
                1 => harness.send_auth_result(ids[client], vec![AuthId::digest(b"ann:secret")], Ok(Response::Empty)),
                2..6 => harness.settle(),
                _ => {}
            }
        }
    }
}
