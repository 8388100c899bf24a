//! Tests with two complete replicas, for behaviour that depends on when saves become durable.

use super::actor::connect_input;
use super::*;
use replica::{State, Timer};
use stateright::actor::{Command, Out};
use types::quorum::{Membership, ServerSet};
use zab::Zab;

/// Two replicas whose messages are delivered immediately.
struct Pair {
    replicas: [Replica; 2],
    states: [Option<State>; 2],
    /// Whether saves become durable immediately. Otherwise the test completes them.
    saves_at_once: bool,
    outputs: Vec<ClientOutput>,
}

/// The index of the replica with the higher id, which wins the election.
const LEADER: usize = 1;

impl Pair {
    fn new() -> Self {
        let voters: ServerSet = [1, 2].map(ServerId).into_iter().collect();
        let replicas = [1, 2].map(|sid| {
            let zab = Zab::new(zab::Config::new(Membership::majority(voters)));
            Replica::new(zab, Config::new(ServerId(sid), 7, Duration::from_secs(1)))
        });
        let mut pair = Self {
            replicas,
            states: [None, None],
            saves_at_once: true,
            outputs: Vec::new(),
        };
        for server in [0, LEADER] {
            pair.run(server, Input::Start(Box::default()));
        }
        pair
    }

    /// Runs an input on a server, and all inputs that result from it.
    fn run(&mut self, server: usize, input: Input) {
        let mut inputs = VecDeque::from([(server, input)]);
        while let Some((server, input)) = inputs.pop_front() {
            let mut out = Out::new();
            input.run(&self.replicas[server], &mut self.states[server], &mut out);
            for command in out {
                match command {
                    Command::Save(_) if self.saves_at_once => {
                        inputs.push_back((server, Input::Saved(1)));
                    }
                    Command::Send(_, Msg::ToClient(output)) => self.outputs.push(output),
                    Command::Send(_, Msg::Peer(message)) if self.states[1 - server].is_some() => {
                        let from = self.replicas[server].config().sid;
                        inputs.push_back((1 - server, Input::Peer(from, message)));
                    }
                    Command::SetTimer(timer @ Timer::Zab(zab::Timer::Finalize), _) => {
                        inputs.push_back((server, Input::Timeout(timer)));
                    }
                    _ => {}
                }
            }
        }
    }

    /// Sends a client input to the leader.
    fn send(&mut self, client: u64, input: ClientInput) {
        self.run(LEADER, Input::Client((1 << 32) + client, input));
    }

    /// Returns the number of transactions that the leader has proposed.
    fn proposed(&self) -> u32 {
        let leader = self.states[LEADER].as_ref().unwrap().service();
        leader.proposed().expect("it leads").counter()
    }
}

/// Spec: `spec/5-service.md`.
#[test]
fn next_large_write_is_proposed_once_the_leader_has_saved_the_previous_one() {
    let mut pair = Pair::new();
    for client in 1..=3 {
        pair.send(client, connect_input());
    }
    assert_eq!(pair.outputs.len(), 3, "{:?}", pair.outputs);
    pair.saves_at_once = false;
    let before = pair.proposed();
    for (client, size) in [(1, 900_000), (2, 1), (3, 900_000)] {
        let request = create(&format!("/{client}"), CreateMode::Persistent);
        let request = with_data(request, vec![0; size].into());
        pair.send(client, ClientInput::Request { xid: 1, request });
    }
    assert_eq!(pair.proposed(), before + 2, "the second large one waits");
    pair.run(LEADER, Input::Saved(2));
    assert_eq!(pair.proposed(), before + 3);
    assert_eq!(pair.outputs.len(), 3, "the follower has not saved anything");
}
