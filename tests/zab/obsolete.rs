//! Tests that an obsolete message stays obsolete and has no effect.
//!
//! The checker removes such messages from its network, which is sound only if this holds.
//!
//! Spec: `spec/verification/zab-models.md`.

use crate::cluster::{Cluster, Event, config, z};
use crate::seeds::{few_seeds, with_seeds};
use crate::walk::Walk;
use keepright_properties::obsolete::{FaultModel, Peer, Sender};
use keepright_properties::prelude::*;
use keepright_properties::{Envelope, Writes};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId};
use keepright_zab::{Config, Elections, Leader, Message, Msg, Role, State};
use stateright::actor::Command;
use std::borrow::Cow;

fn peer(walk: &Walk, id: ServerId) -> Peer<'_, Writes> {
    Peer {
        id,
        durable: walk.cluster.mark(id),
        state: walk.cluster.nodes[&id].state.as_ref(),
    }
}

fn is_obsolete(walk: &Walk, envelope: &Envelope) -> bool {
    let Envelope { src, dst, message } = envelope;
    let sender = Sender {
        id: *src,
        durable: walk.cluster.mark(*src),
    };
    walk.cluster
        .zab
        .is_obsolete(sender, &peer(walk, *dst), message, walk.faults)
}

/// Returns whether two states differ at most in the leader's set of active learners. That set
/// decides when the leader steps down and how much of its log it keeps, and does not affect safety.
fn alike(a: &State<Writes>, b: &State<Writes>) -> bool {
    let roles = match (a.role(), b.role()) {
        (Role::Leading(a), Role::Leading(b)) => {
            *a == Leader {
                active: a.active.clone(),
                ..b.clone()
            }
        }
        (a, b) => a == b,
    };
    roles
        && a.inflow == b.inflow
        && a.storage() == b.storage()
        && (a.committed(), a.durable(), a.pending_saves())
            == (b.committed(), b.durable(), b.pending_saves())
}

/// Delivers a message to a copy of its recipient. Describes the effect if the state changes or a
/// new, non-obsolete message is sent.
fn effect(walk: &Walk, envelope: &Envelope) -> Option<String> {
    let (state, out) = walk.cluster.deliver_to_copy(envelope)?;
    let before = walk.cluster.state(envelope.dst);
    if matches!(state, Cow::Owned(_)) && !alike(&state, before) {
        return Some(format!("{before:?}\nbecomes\n{:?}", *state));
    }
    for command in out {
        match command {
            Command::Send(to, Msg::Peer(message)) => {
                let response = Envelope {
                    src: envelope.dst,
                    dst: ServerId::from_actor(to).expect("the server exists"),
                    message,
                };
                if !walk.cluster.is_kept(&response) && !is_obsolete(walk, &response) {
                    return Some(format!("it responds with {response:?}"));
                }
            }
            // Timers do not affect safety.
            Command::SetTimer(..) | Command::CancelTimer(_) => {}
            Command::Save(_) => return Some("it saves".to_owned()),
            Command::Send(..) | Command::ChooseRandom(..) => return Some(format!("{command:?}")),
        }
    }
    None
}

/// Takes the step with this `number` of a walk whose crashes and timeouts end at the given steps.
/// Most steps change nothing. After any other step, all servers must be `examined` again.
fn advance(walk: &mut Walk, number: usize, ends: [usize; 2], examined: &mut ServerSet) -> Event {
    let [last_failure, last_timeout] = ends;
    walk.faults.crashes &= number < last_failure;
    walk.faults.steps_down &= number < last_timeout;
    let sent = walk.cluster.sent.len();
    let event = walk.choose();
    let changed = walk.cluster.take(&event).changed;
    if changed || walk.cluster.sent.len() > sent || ends.contains(&number) {
        *examined = ServerSet::EMPTY;
    }
    event
}

fn check_all(start: fn(u64) -> Walk, seeds: u64) -> (usize, usize) {
    let mut obsolete_seen = 0;
    let mut sent = 0;
    with_seeds("obsolete", seeds, |seed| {
        let mut walk = start(seed);
        // For each message, whether it has been obsolete.
        let mut obsolete = Vec::new();
        let last_failure = [0, 100, 400, 800][walk.random.below(4)];
        let last_timeout = [0, 100, 400, 800][walk.random.below(4)];
        let mut examined = ServerSet::EMPTY;
        for number in 0..800 {
            let step = advance(
                &mut walk,
                number,
                [last_failure, last_timeout],
                &mut examined,
            );
            obsolete.resize(walk.cluster.sent.len(), false);
            // Only a step of its sender or recipient can change whether a message is obsolete.
            let server = step.server();
            if examined.contains(server) {
                continue;
            }
            for (index, envelope) in walk.cluster.messages().enumerate() {
                let Envelope { src, dst, .. } = *envelope;
                let is_affected = src == server || dst == server;
                if !is_affected || examined.contains(src) || examined.contains(dst) {
                    continue;
                }
                if is_obsolete(&walk, envelope) {
                    let effect = effect(&walk, envelope);
                    assert_eq!(
                        effect,
                        None,
                        "{envelope:?} is obsolete after {step:?}, but\n{}",
                        walk.cluster.describe()
                    );
                    obsolete[index] = true;
                } else {
                    assert!(
                        !obsolete[index],
                        "{envelope:?} is no longer obsolete after {step:?}\n{}",
                        walk.cluster.describe()
                    );
                }
            }
            examined.insert(server);
        }
        obsolete_seen += obsolete.iter().filter(|it| **it).count();
        sent += walk.cluster.sent.len();
    });
    (obsolete_seen, sent)
}

#[test]
fn obsolete_message_has_no_effect_with_external_elections() {
    let (obsolete, sent) = check_all(|seed| Walk::new(seed, Elections::External), 150);
    println!("{obsolete} of {sent} messages became obsolete");
    assert!(
        few_seeds() || 4 * obsolete > sent,
        "the rule rarely applies"
    );
}

#[test]
fn obsolete_message_has_no_effect_with_real_elections() {
    let (obsolete, sent) = check_all(|seed| Walk::new(seed, Elections::Held), 150);
    println!("{obsolete} of {sent} messages became obsolete");
}

#[test]
fn obsolete_message_has_no_effect_with_flow_control_and_batches() {
    let (obsolete, sent) = check_all(|seed| Walk::with_flow_control(seed, Elections::Held), 150);
    println!("{obsolete} of {sent} messages became obsolete");
    assert!(
        few_seeds() || 10 * obsolete > sent,
        "the rule rarely applies"
    );
}

#[test]
fn messages_that_all_followers_have_made_durable_are_obsolete() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    assert!(cluster.write(1) && cluster.write(2));
    cluster.until("all servers have delivered everything", Cluster::converged);
    cluster.run_ms(500);
    let peer = |id: ServerId| Peer {
        id,
        durable: cluster.mark(id),
        state: cluster.nodes[&id].state.as_ref(),
    };
    let mut proposals = 0;
    for (_, Envelope { src, dst, message }) in &cluster.sent {
        if let Message::Propose(_) | Message::NewLeader(_) | Message::Ack(_) = message {
            proposals += 1;
            let sender = Sender {
                id: *src,
                durable: cluster.mark(*src),
            };
            let obsolete =
                cluster
                    .zab
                    .is_obsolete(sender, &peer(*dst), message, FaultModel::default());
            assert!(obsolete, "{message:?}");
        }
    }
    assert!(proposals >= 8);
}

/// Otherwise the checker would examine all messages again after every irrelevant step.
#[test]
fn server_is_alike_to_itself_but_not_to_itself_stopped() {
    let cluster = Cluster::established(config(3, 0), 1);
    for (id, node) in &cluster.nodes {
        let peer = |state| Peer {
            id: *id,
            durable: cluster.mark(*id),
            state,
        };
        let state = node.state.as_ref();
        assert!(cluster.zab.is_alike(&peer(state), &peer(state)), "{id:?}");
        assert!(!cluster.zab.is_alike(&peer(state), &peer(None)), "{id:?}");
    }
}

#[test]
fn old_ack_is_not_obsolete_while_it_triggers_a_useful_snapshot() {
    let mut cluster = Cluster::established(
        Config {
            retain: 0,
            ..config(3, 0)
        },
        1,
    );
    assert!(cluster.write(1) && cluster.write(2) && cluster.write(3));
    cluster.until("all servers have delivered everything", Cluster::converged);
    cluster.run_ms(500);
    let leader = cluster.leader().expect("there is a leader");
    cluster.snapshot(leader);
    let history = &cluster.state(leader).storage().history;
    assert_eq!(history.start(), z(1, 3), "the log is compacted");
    for (acknowledged, durable, obsolete) in [
        (z(1, 1), z(1, 1), false),
        (z(1, 1), z(1, 3), true),
        (z(1, 3), z(1, 3), true),
        // The learner lost its disk. It acknowledged the start of the retained log, so the leader
        // responds with entries and not with a snapshot.
        (z(1, 3), z(1, 1), true),
    ] {
        let peer = |id: ServerId| Peer {
            id,
            durable: cluster.mark(id),
            state: cluster.nodes[&id].state.as_ref(),
        };
        let mut learner = Sender {
            id: ServerId(1),
            durable: cluster.mark(ServerId(1)),
        };
        learner.durable.last_zxid = durable;
        let ack = Message::Ack(keepright_zab::Ack {
            epoch: Epoch(1),
            zxid: acknowledged,
            recovering: false,
            disk_id: keepright_zab::DiskId::NONE,
        });
        let zab = &cluster.zab;
        let found = zab.is_obsolete(learner, &peer(leader), &ack, FaultModel::default());
        assert_eq!(found, obsolete, "{acknowledged} {durable}");
    }
}
