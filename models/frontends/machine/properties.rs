//! The invariants and the bounds of the model, and the text of its traces.

use crate::actor::{Content, Disk, Msg, Replicated, Server, server_id};
use crate::subject::Subject;
use machine::format::{Message, Request};
use machine::replica::Machine;
use protocols::prelude::*;
use protocols::protocol::{list, number};
use std::collections::BTreeMap;
use types::{Epoch, Zxid};
use verification::obsolete::{FaultModel, Obsolescence, Peer, Sender};
use zab::{DurableMark, Role, Timer};

/// The requests that any server has applied, and the state that one machine without snapshots has
/// after each of them.
type Log = BTreeMap<Zxid, (Request, Subject)>;

impl Protocol for Replicated {
    type Ghost = Log;

    const INFO: ProtocolInfo = ProtocolInfo {
        name: "state_machine",
        about: "Checks a replicated state machine on the production Zab actor",
        bounds: &[
            Bounds::servers(2).timeouts(1).crashes(1),
            Bounds::servers(3),
        ],
        durable: "every server: its epochs, its log and its snapshot",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[
        Invariant {
            id: "your_invariant",
            category: Validity,
            prose: "The given invariant holds after each command and each restored snapshot.",
            broken: |_, world| {
                world.up().find_map(|(id, server)| {
                    let id = number(id);
                    let state = server.machine.violation.as_ref()?;
                    Some(format!("it is false on server {id}, for {state:?}"))
                })
            },
            witness_id: "all_applied",
            witness: |model, world| world.ghost.len() == usize::from(model.bounds.writes),
            mutants: &[],
        },
        Invariant {
            id: "matches_log",
            category: Agreement,
            prose: "Each state equals the result of applying the committed commands in order.",
            broken: |model, world| {
                world.up().find_map(|(id, server)| {
                    let problem = mismatch(&model.protocol, &world.ghost, server)?;
                    Some(format!("on server {}, {problem}", number(id)))
                })
            },
            witness_id: "snapshot_restored",
            witness: |_, world| world.count(|server| server.machine.was_restored) > 0,
            mutants: &[],
        },
        Invariant {
            id: "at_most_once",
            category: Validity,
            prose: "No submitted command is committed twice.",
            broken: |model, world| {
                let all = || world.ghost.iter().map(|(zxid, it)| (zxid, &it.0));
                all().find_map(|(zxid, request)| {
                    let (again, _) = all().find(|it| it.0 > zxid && it.1.id == request.id)?;
                    let command = model.protocol.describe(request);
                    Some(format!("{command} is committed at {zxid} and at {again}"))
                })
            },
            witness_id: "committed_in_later_epoch",
            witness: |_, world| world.ghost.keys().any(|zxid| zxid.epoch() > Epoch(1)),
            mutants: &[],
        },
    ];

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        let server = |index| Id::from(usize::from(index % self.size));
        let submit = |index| (server(index), self.submission(index));
        (0..writes).map(submit).collect()
    }

    fn is_obsolete(&self, receiver: &Server, envelope: &Envelope<Msg>) -> bool {
        let state = receiver.replica.zab();
        let message = match &envelope.message.content {
            Content::Submit(_) => return false,
            Content::Peer(Message::Forward(it)) => {
                return it.epoch < state.durable().accepted_epoch;
            }
            Content::Peer(Message::Zab(message)) => message,
        };
        // The sender's state is unknown here. With an empty disk, the fewest messages are obsolete.
        let from = Sender {
            id: server_id(envelope.src),
            durable: DurableMark {
                accepted_epoch: Epoch(0),
                current_epoch: Epoch(0),
                last_zxid: Zxid::ZERO,
                ..state.durable()
            },
            follows: false,
        };
        let to = Peer {
            id: server_id(envelope.dst),
            durable: state.durable(),
            state: Some(state),
        };
        let faults = FaultModel {
            compacts: true,
            crashes: true,
            steps_down: true,
            drops_learners: true,
            ..FaultModel::default()
        };
        self.zab.0.is_obsolete(from, &to, message, faults)
    }

    fn update_ghost(&self, world: &World<Self>, log: &mut Log) {
        for (zxid, request) in world.up().flat_map(|(_, server)| &server.machine.applied) {
            if !log.contains_key(zxid) {
                let mut state = expected(self, log, *zxid).clone();
                // If this fails, the state differs from that of the server, which has succeeded.
                let _ = state.apply_request(*zxid, request);
                log.insert(*zxid, (request.clone(), state));
            }
        }
    }
}

/// Returns the state after the committed commands up to `zxid`.
fn expected<'a>(actor: &'a Replicated, log: &'a Log, zxid: Zxid) -> &'a Subject {
    let last = log.range(..=zxid).next_back();
    last.map_or(&actor.setup().initial, |(_, (_, state))| state)
}

/// Describes how the state machine of a server has failed or differs from the log, if it does.
fn mismatch(actor: &Replicated, log: &Log, server: &Server) -> Option<String> {
    if server.failure.is_some() {
        return server.failure.clone();
    }
    let zxid = server.replica.applied();
    let state = &server.machine.subject;
    let expected = expected(actor, log, zxid);
    (state != expected).then(|| {
        let commands = log.range(..=zxid).map(|(_, it)| actor.describe(&it.0));
        let commands = list(commands, "none");
        let hint = if server.machine.was_restored {
            "`restore` must rebuild everything that `apply` changes"
        } else {
            "`apply` must be deterministic"
        };
        format!("the state is {state:?}, but the commands {commands} give {expected:?}; {hint}")
    })
}

impl Describe for Replicated {
    fn state(server: &Server) -> (LaneRole, String) {
        let role = server.replica.zab().role();
        let lane = match role {
            Role::Looking(_) => Idle,
            Role::Following(_) => Follows,
            Role::Leading(_) => Leads,
        };
        let state = &server.machine.subject;
        let zxid = server.replica.applied();
        let restored = server
            .machine
            .was_restored
            .then_some(", has restored a snapshot");
        let restored = restored.unwrap_or_default();
        (lane, format!("{role}; applied {zxid}{restored}: {state:?}"))
    }

    fn label(server: &Server) -> String {
        format!("applied {}", server.replica.applied())
    }

    fn disk((storage, _): &Disk) -> String {
        let snapshot = storage.history.snapshot().zxid;
        let last = storage.history.last_zxid();
        format!("a snapshot at {snapshot}, a log up to {last}")
    }

    fn message(message: &Msg) -> String {
        message.text.clone()
    }

    fn timeout(timer: &Timer) -> &'static str {
        match timer {
            Timer::Establish => "is not established in time",
            _ => "times out waiting for a peer",
        }
    }
}
