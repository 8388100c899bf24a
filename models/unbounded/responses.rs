//! What a server can say while it stays as it is.
//!
//! Spec: `spec/12-unbounded-model.md`, "Fewer steps". Questions that were answered are dropped; so a leader says by itself all that it would answer to
//! anybody. What it must never do: make up an answer. Each one is the production handlers'.

use super::quotient::{QuotientCache, Responses};
use crate::zab::model::{Action, Environment};
use crate::zab::node::Node;
use crate::zab::state::{Budget, Envelope, Process, Writes};
use crate::zab::transition::{LocalStep, Step};
use search::intern::Interned;
use types::{Epoch, ServerId, Zxid};
use zab::{DiskState, Lineage, Message, State};

/// The steps of a server that leave it as it is: by what is on its way to it, by what its followers may say at any time, and by a
/// leader's heartbeat.
pub fn of(
    environment: &Environment,
    parts: &QuotientCache,
    node: Interned<Node>,
) -> &'static Responses {
    parts.responses.get(node.number().into(), || {
        let process = node.process;
        let others = (1..=environment.size()).map(ServerId);
        let others = others.filter(|other| *other != node.id);
        let info = |other| follower_info(environment, parts, other, node.id, Epoch(0));
        let all = node.inbox.iter().copied().chain(others.clone().map(info));
        let leads = process.state.as_ref().is_some_and(State::is_leading);
        let heartbeat = leads.then_some(Action::Heartbeat(node.id));
        let actions = all.map(Action::Deliver).chain(heartbeat);
        let steps = actions.filter_map(|action| environment.step_at(process, action));
        let steps = steps.filter(|step| step.after == process);
        let snapshots = others.filter_map(|other| offer(environment, &node, other));
        Box::leak(Box::new(steps.chain(snapshots).collect()))
    })
}

/// What a leader with a snapshot answers to a report from long ago, before all that it keeps. Such a report may always be on its
/// way, though nothing is left here of what lay between.
fn offer(environment: &Environment, node: &Node, to: ServerId) -> Option<&'static LocalStep> {
    let process = &node.process.process;
    let state = process.state.as_ref()?;
    let epoch = state.broadcast()?.epoch;
    if state.storage().history.snapshot().zxid == Zxid::ZERO {
        return None;
    }
    let report = Message::AckEpoch(zab::AckEpoch {
        epoch,
        current_epoch: Epoch(0),
        last_zxid: Zxid::ZERO,
        promise: true,
        lineage: Lineage::default(),
        disk_state: DiskState::Intact,
        incarnation: 0,
        newer: None,
    });
    let action = Action::Deliver(datagram(environment, to, node.id, report));
    let compacted = Process {
        state: Some(state.clone().compacted()),
        ..process.clone()
    };
    let step = Step {
        process: process.clone(),
        ..environment.local_step(&compacted, &Budget::default(), action)?
    };
    let step = environment.interned(action, &node.process, step);
    Some(Box::leak(Box::new(step)))
}

/// The FollowerInfo of a server that has accepted an epoch.
pub fn follower_info(
    environment: &Environment,
    parts: &QuotientCache,
    src: ServerId,
    dst: ServerId,
    accepted_epoch: Epoch,
) -> Interned<Envelope> {
    let key = u64::from(accepted_epoch.0) << 16 | u64::from(src.0) << 8 | u64::from(dst.0);
    let message = Message::FollowerInfo(zab::FollowerInfo { accepted_epoch });
    let find = || datagram(environment, src, dst, message);
    parts.follower_info.get(key, find)
}

fn datagram(
    environment: &Environment,
    src: ServerId,
    dst: ServerId,
    message: Message<Writes>,
) -> Interned<Envelope> {
    let envelope = Envelope { src, dst, message };
    environment.intern_envelopes(smallvec::smallvec![envelope])[0]
}
