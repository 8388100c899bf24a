//! The real election with any number of crashes, timeouts and rounds.
//!
//! Election rounds are not durable. With unlimited crashes, a run can therefore first send every
//! possible message and then return each server to its initial state. The model uses that saturated
//! state as its initial state.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use crate::bounded::model::Environment;
use crate::bounded::state::{Budget, CachedProcess, Envelope, Inbox, Node, World};
use search::intern::Interned;
use std::collections::HashSet;
use types::{Epoch, ServerId};

/// Returns the number of rounds that the model distinguishes in an epoch: the first round and one
/// later round per server. All later rounds allow the same messages and steps.
fn rounds(environment: &Environment) -> u32 {
    u32::from(environment.size()) + 1
}

/// The highest epoch that the model tracks. No initial disk has this epoch; only a mutant that
/// treats one server as a quorum reaches it.
const LAST_EPOCH: Epoch = Epoch(3);

/// Returns whether the round and epoch of a server are within the tracked range.
pub fn is_tracked_round(environment: &Environment, process: &CachedProcess) -> bool {
    let mut states = process.state.iter();
    process.mark.accepted_epoch <= LAST_EPOCH
        && states.all(|state| state.role().round().count <= rounds(environment))
}

/// Returns `world` with every message in flight that the servers can ever send.
pub fn saturated(environment: &Environment, world: &World) -> World {
    let mut inboxes: Vec<Inbox> = world.nodes.iter().map(|node| node.inbox.clone()).collect();
    let count = |inboxes: &[Inbox]| inboxes.iter().map(Inbox::len).sum::<usize>();
    loop {
        let before = count(&inboxes);
        for node in &world.nodes {
            send_everything(environment, node, &mut inboxes);
        }
        if count(&inboxes) == before {
            break;
        }
    }
    let mut next = world.clone();
    for (node, mut inbox) in next.nodes.iter_mut().zip(inboxes) {
        inbox.sort_by_key(|envelope| envelope.order());
        *node = environment.intern_node(node.id, node.process, inbox);
    }
    next.seal();
    next
}

/// Adds every message that a server sends in any state that it can reach with its current inbox.
fn send_everything(environment: &Environment, node: &Node, inboxes: &mut [Inbox]) {
    let index = |id: ServerId| id.0 as usize - 1;
    let inbox = inboxes[index(node.id)].clone();
    let budget = Budget::of(&environment.bounds);
    let mut seen = HashSet::from([node.process.number()]);
    let mut open = vec![node.process];
    while let Some(process) = open.pop() {
        let deliver = |envelope: &Interned<Envelope>| environment.delivery(process, *envelope);
        let own_steps = environment.own_steps(node.id, process, &budget);
        let steps = inbox.iter().filter_map(deliver).chain(own_steps);
        for step in steps.filter(|step| is_tracked_round(environment, &step.after)) {
            let effects = step.remote_effects.iter();
            for envelope in effects.flat_map(|remote| &remote.effect.get().sent) {
                let inbox = &mut inboxes[index(envelope.dst)];
                if !inbox.contains(envelope) {
                    inbox.push(*envelope);
                }
            }
            if seen.insert(step.after.number()) {
                open.push(step.after);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{bounds::Bounds, unmodified};
    use super::*;
    use stateright::Model;
    use types::Round;
    use zab::Message;

    /// This supports the claim that further rounds add no behaviour.
    #[test]
    fn all_rounds_after_the_first_send_the_same_messages() {
        let model = unmodified(Bounds::ELECTION);
        for world in model.init_states() {
            let sent_in = |count| -> HashSet<_> {
                let all = world
                    .network()
                    .filter_map(|envelope| match envelope.message {
                        Message::Notification(repeated) if repeated.round.count == count => Some((
                            envelope.src,
                            envelope.dst,
                            Round::first(repeated.round.epoch),
                            repeated.peer_state,
                        )),
                        _ => None,
                    });
                all.collect()
            };
            let last = rounds(&model.environment);
            assert!(!sent_in(2).is_empty() && sent_in(last + 1).is_empty());
            assert!((3..=last).all(|count| sent_in(count) == sent_in(2)));
        }
    }
}
