//! Measures the cost of one command in a fault-free run, in which every message arrives in the next
//! round.
//!
//! Spec: `spec/introduction/consensus.md`.

use super::environment::{Action, Ensemble, World, client};
use super::protocol::Protocol;
use serde::Serialize;

/// The cost of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Cost {
    /// The number of messages between servers, until no message is in flight.
    pub messages: usize,
    /// The number of sequential message delays between the request's arrival and the response.
    pub delays: usize,
    /// The number of writes to disk on all servers.
    pub saves: usize,
}

/// Returns the cost of the first command and, for a protocol with a log, of the second.
pub fn measure<P: Protocol>() -> (Cost, Option<Cost>) {
    // The client's requests are not in the initial state, because `drive` sends them.
    let bounds = P::INFO.bounds[0].writes(0).timeouts(u8::MAX);
    let model = Ensemble::<P>::new(bounds, None, Vec::new(), false);
    let mut world = model.first();
    let first = drive(&model, &mut world, 1);
    (first, P::LOG.then(|| drive(&model, &mut world, 2)))
}

/// Requests the command with this number, and delivers all messages until the command is done and
/// none is in flight. A timer fires only when nothing else can happen, which is how a leader is
/// elected.
fn drive<P: Protocol>(model: &Ensemble<P>, world: &mut World<P>, command: u8) -> Cost {
    let src = client();
    let earlier = model.protocol.requests(command - 1).len();
    let send_requests = |waiting: &mut Vec<_>| {
        for (dst, message) in model.protocol.requests(command).into_iter().skip(earlier) {
            waiting.push(Action::Deliver(model.envelope(src, dst, message)));
        }
    };
    let mut cost = Cost::default();
    let mut rounds = 0;
    let mut waiting = Vec::new();
    send_requests(&mut waiting);
    loop {
        for delivery in std::mem::take(&mut waiting) {
            waiting.append(&mut take(model, world, &delivery, &mut cost));
        }
        if cost.delays == 0 && world.is_done(command) {
            cost.delays = rounds;
        }
        rounds += 1;
        if !waiting.is_empty() {
            continue;
        }
        if world.is_done(command) {
            return cost;
        }
        let timer = |id| Some(Action::Timeout(id, world.node(id).timers.first()?.clone()));
        let timer = world.ids().find_map(timer);
        let timer = timer.expect("every protocol makes progress without faults");
        waiting = take(model, world, &timer, &mut cost);
        // The election does not count toward the command's delays. The client repeats its requests,
        // and the rounds are counted from zero again.
        send_requests(&mut waiting);
        rounds = 0;
    }
}

/// Takes a step and adds its cost to `cost`. Returns the deliveries of its new messages to servers.
fn take<P: Protocol>(
    model: &Ensemble<P>,
    world: &mut World<P>,
    action: &Action<P>,
    cost: &mut Cost,
) -> Vec<Action<P>> {
    let mut deliveries = Vec::new();
    if let Some(next) = model.step(world, action) {
        for envelope in next.sent_since(world).filter(|sent| sent.dst != client()) {
            deliveries.push(Action::Deliver(envelope));
        }
        cost.messages += deliveries.len();
        for id in world.ids() {
            cost.saves += usize::from(world.node(id).disk != next.node(id).disk);
        }
        *world = next;
    }
    deliveries
}
