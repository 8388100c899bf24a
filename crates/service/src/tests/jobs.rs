//! Tests that long work runs in slices. They count the steps of a whole replica and their effects.

use super::actor::connect_input;
use super::*;
use crate::Output;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_zab::Zab;
use replica::{State, Timer};
use stateright::actor::{Command, Out};
use std::assert_matches;

/// The budget in these tests, and the number of transactions or sessions that it allows.
const BUDGET: usize = 40;
const SLICE: usize = 10;
const MANY: usize = 30 * SLICE;
const FIRST: u64 = 1 << 32;

/// A standalone server with its timers.
struct Server {
    replica: Replica,
    state: Option<State>,
    now_ms: i64,
    timers: BTreeMap<Timer, i64>,
    outputs: Vec<ClientOutput>,
    /// The number of times that the timer of the jobs has fired.
    slices: usize,
    /// The highest number of proposals, applied transactions, leases or client outputs in one step.
    largest_step: usize,
    /// An input that arrives before the next slice.
    between_slices: Option<Input>,
}

impl Server {
    fn new(configure: fn(&mut Config)) -> Self {
        let zab = keepright_zab::Config::new(Membership::majority(ServerSet::of(ServerId(1))))
            .without(keepright_zab::Feature::ALL);
        let mut config = Config::new(ServerId(1), 7, Duration::from_secs(2));
        (config.job_budget, config.extended_types) = (BUDGET, true);
        configure(&mut config);
        let mut server = Self {
            replica: Replica::new(Zab::new(zab), config),
            state: None,
            now_ms: 0,
            timers: BTreeMap::new(),
            outputs: Vec::new(),
            slices: 0,
            largest_step: 0,
            between_slices: None,
        };
        server.run(Input::Start(Box::default()));
        server.run(Input::Clock(Time::default()));
        server.run(Input::Client(FIRST, connect_input()));
        server
    }

    fn service(&self) -> &Service {
        self.state.as_ref().unwrap().service()
    }

    fn restart(&mut self) {
        let storage = self.state.take().unwrap().zab().storage().clone();
        self.run(Input::Start(Box::new(storage)));
    }

    /// Returns the numbers of proposed and of applied transactions.
    fn progress(&self) -> Option<[usize; 2]> {
        let history = &self.state.as_ref()?.zab().storage().history;
        let all = history.entries().len();
        Some([all, all - history.after(self.service().applied()).count()])
    }

    /// Handles an input and all that follows from it. Saves complete together, after the jobs.
    fn run(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        let mut saves = 0;
        while let Some(input) = inputs.pop_front() {
            let before = self.progress();
            let mut out = Out::new();
            input.run(&self.replica, &mut self.state, &mut out);
            let earlier_outputs = self.outputs.len();
            let mut leases = 0;
            for command in out {
                match command {
                    Command::Save(_) => saves += 1,
                    Command::Send(_, Msg::Output(Output::ToClient(output))) => {
                        self.outputs.push(output)
                    }
                    Command::Send(_, Msg::Output(Output::Lease(_))) => leases += 1,
                    Command::SetTimer(timer @ (Timer::Session | Timer::Sweep), wait) => {
                        self.timers
                            .insert(timer, self.now_ms + wait.start.as_millis() as i64);
                    }
                    Command::SetTimer(
                        timer @ (Timer::Jobs | Timer::Zab(keepright_zab::Timer::Finalize)),
                        _,
                    ) => {
                        self.slices += usize::from(timer == Timer::Jobs);
                        inputs.extend(self.between_slices.take_if(|_| timer == Timer::Jobs));
                        inputs.push_back(Input::Timeout(timer));
                    }
                    _ => {}
                }
            }
            if let Some((before, after)) = before.zip(self.progress()) {
                let outputs = self.outputs.len() - earlier_outputs;
                let counts = [after[0] - before[0], after[1] - before[1], leases, outputs];
                self.largest_step = counts.into_iter().fold(self.largest_step, usize::max);
            }
            if inputs.is_empty() && saves > 0 {
                inputs.push_back(Input::Saved(std::mem::take(&mut saves)));
            }
        }
    }

    /// Sends a pipeline of requests on the first connection.
    fn send(&mut self, requests: impl IntoIterator<Item = Request>) {
        let inputs = (1..)
            .zip(requests)
            .map(|(xid, request)| ClientInput::Request { xid, request });
        self.run(Input::Pipeline(FIRST, inputs.collect()));
    }

    fn connect_many(&mut self) {
        for number in 1..MANY as u64 {
            self.run(Input::Client(FIRST + number, connect_input()));
        }
    }

    fn wait(&mut self, ms: i64) {
        let end = self.now_ms + ms;
        while let Some((&timer, &at)) = self.timers.iter().min_by_key(|(_, at)| **at)
            && at <= end
        {
            self.timers.remove(&timer);
            self.now_ms = at;
            self.run(Input::Clock(Time {
                stamp_ms: at,
                elapsed_ms: at,
            }));
            self.run(Input::Timeout(timer));
        }
    }
}

fn create_many(parent: &str, mode: CreateMode) -> impl Iterator<Item = Request> {
    (0..MANY).map(move |number| create(&format!("{parent}/{number}"), mode))
}

#[test]
fn long_run_of_writes_is_proposed_applied_and_replayed_in_slices() {
    let mut server = Server::new(|_| {});
    server.send(create_many("", CreateMode::Persistent));
    let xids = server.outputs.iter().filter_map(|output| match output {
        ClientOutput::Reply { reply, .. } => Some(reply.xid),
        _ => None,
    });
    assert!(xids.eq(1..=MANY as i32));
    let digest = server.service().tree().digest();
    server.restart();
    assert!(server.service().is_serving());
    assert_eq!(server.service().tree().digest(), digest);
    assert_eq!(server.largest_step, SLICE);
}

#[test]
fn write_that_is_forwarded_while_the_leader_replays_needs_no_retransmission() {
    let mut server = Server::new(|_| {});
    server.send(create_many("", CreateMode::Persistent));
    let session = SessionId(2 << 56);
    let forward = crate::forwarding::Forward {
        stream: StreamId {
            incarnation: 9,
            period: 1,
        },
        began: Epoch(2),
        first: 1,
        writes: vec![std::sync::Arc::new(Submission {
            connection: Id::from(FIRST as usize),
            session,
            is_local: false,
            cxid: 1,
            auth: [].into(),
            write: Write::CreateSession { timeout_ms: 4000 },
        })],
    };
    server.between_slices = Some(Input::Peer(ServerId(2), PeerMsg::Forward(forward)));
    server.restart();
    assert!(server.service().tree().sessions().contains_key(&session));
}

#[test]
fn sessions_are_renewed_and_expire_in_slices() {
    for mut server in [
        Server::new(|_| {}),
        Server::new(|it| it.local_sessions = true),
    ] {
        server.connect_many();
        // A renewal in a later slice follows its tick, so that session gets one more tick.
        server.wait(7000);
        let closed = server
            .outputs
            .iter()
            .filter(|it| **it == ClientOutput::Close);
        assert_eq!((closed.count(), server.largest_step), (MANY, SLICE));
    }
}

#[test]
fn new_leader_expires_every_session_but_none_early() {
    let mut server = Server::new(|_| {});
    server.connect_many();
    server.restart();
    server.wait(5000);
    assert_eq!(server.service().tree().sessions().len(), MANY);
    server.wait(1000);
    assert_eq!(server.service().tree().sessions().len(), 0);
}

#[test]
fn connections_close_in_slices_at_the_end_of_a_period_or_a_hold() {
    let mut server = Server::new(|it| it.max_hold = it.session_tick);
    server.connect_many();
    let hold = |service: &mut Service, env: &mut Env| {
        service.suspend(env);
        service.on_session_timeout(env);
    };
    for start in [Service::end, hold] {
        let mut service = server.service().clone();
        for slice in 0..MANY / SLICE {
            let mut env = Env::new(server.replica.config());
            if slice == 0 {
                start(&mut service, &mut env);
            }
            service.run_jobs(&mut env);
            assert_eq!(env.out.len(), SLICE);
        }
        assert_eq!(service.connections().count(), 0);
    }
}

#[test]
fn sweeps_and_checkpoints_visit_only_the_znodes_that_are_due() {
    for restarts in [false, true] {
        let mut server = Server::new(|it| it.container_check_ms = 5000);
        server.send(create_many("", CreateMode::Ttl(20_000)));
        if restarts {
            server.restart();
        }
        server.slices = 0;
        let count = |it: &Server| it.service().tree().containers_and_ttl_znodes().count();
        server.wait(20_000);
        assert_eq!((count(&server), server.slices), (MANY, 0));
        server.wait(7000);
        assert_eq!((count(&server), server.largest_step), (0, SLICE));
    }
}

#[test]
fn each_check_interval_deletes_one_level_of_nested_containers() {
    let child = "/c".repeat(6);
    for last in [delete(&child), Request::CloseSession] {
        let mut server = Server::new(|it| it.container_check_ms = 100);
        server.send((1..=5).map(|depth| create(&"/c".repeat(depth), CreateMode::Container)));
        server.send([create(&child, CreateMode::Ephemeral), last]);
        for left in (0..5).rev() {
            server.wait(100);
            assert_eq!(
                server.service().tree().containers_and_ttl_znodes().count(),
                left
            );
        }
    }
}

#[test]
fn new_quota_is_counted_in_slices_before_later_writes() {
    let persistent = |path: &str| create(path, CreateMode::Persistent);
    let stats = "/zookeeper/quota/a/zookeeper_stats";
    let mut server = Server::new(|_| {});
    server.send(
        [
            "/a",
            "/zookeeper/quota/a",
            "/zookeeper/quota/a/zookeeper_limits",
        ]
        .map(persistent),
    );
    server.send(create_many("/a", CreateMode::Persistent));
    server.send((0..MANY).map(|number| persistent(&format!("/a/{number}/b"))));
    server.slices = 0;
    server.send([stats, "/a/0/a"].map(persistent));
    // Each of the leader's two trees needs a step of the count for each parent.
    assert_eq!(server.slices, 2 * MANY * crate::jobs::cost::COUNT / BUDGET);
    let node = server.service().tree().node(stats).unwrap();
    assert_eq!(&node.data[..], b"count=602,bytes=602");
}

#[test]
fn large_multi_read_is_built_off_the_loop_and_sets_its_watches() {
    let mut server = Server::new(|_| {});
    server.send(create_many("", CreateMode::Persistent));
    let list = Request::GetChildren {
        path: "/".to_owned(),
        watch: true,
        with_stat: false,
    };
    let mut parts = vec![list; 30];
    parts.extend([get("/0", true), get("/missing", true)]);
    server.send([Request::MultiRead(parts)]);
    let Some(ClientOutput::LongRead(read)) = server.outputs.pop() else {
        panic!("the service has built the response");
    };
    assert_matches!(read.respond().result, Ok(Response::Multi(all)) if all.len() == 32);
    assert_eq!(server.service().watch_count(), 2);
}

#[test]
fn only_a_small_set_watches_runs_in_the_step_that_receives_it() {
    for (count, slices) in [(SLICE, 0), (MANY, 1)] {
        let mut server = Server::new(|_| {});
        let exists = (0..count).map(|number| format!("/{number}")).collect();
        server.send([Request::SetWatches(SetWatches {
            exists,
            ..SetWatches::default()
        })]);
        assert_eq!(
            (server.service().watch_count(), server.slices),
            (count, slices)
        );
    }
}
