//! Measures the cost of one command in a fault-free run, in which every message arrives in the next
//! round.
//!
//! Spec: `spec/consensus.md`.

use super::bounds::Bounds;
use super::environment::{Action, Ensemble, Envelope, World, client};
use super::protocol::Protocol;

/// The cost of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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
    let first = P::INFO.bounds[0];
    let bounds = match first.servers {
        0 => Bounds::roles(first.proposers, first.acceptors),
        servers => Bounds::servers(servers),
    };
    let model = Ensemble::<P>::unmodified(bounds.timeouts(u8::MAX));
    let mut world = model.without_requests();
    let (one, two) = (model.protocol.requests(1), model.protocol.requests(2));
    let cost_of_first = drive(&model, &mut world, &one, 1);
    let next = P::LOG.then(|| drive(&model, &mut world, &two[one.len()..], 2));
    (cost_of_first, next)
}

/// Sends requests and delivers all messages until `writes` commands are done and none is in flight.
/// A timer fires only when nothing else can happen, which is how a leader is elected.
fn drive<P: Protocol>(
    model: &Ensemble<P>,
    world: &mut World<P>,
    requests: &[(stateright::actor::Id, P::Msg)],
    writes: u8,
) -> Cost {
    let request = |(dst, message): &(_, P::Msg)| Envelope {
        src: client(),
        dst: *dst,
        message: message.clone(),
    };
    let mut cost = Cost::default();
    let mut waiting: Vec<_> = world.network.clone();
    waiting.retain(|envelope| envelope.dst != client());
    waiting.extend(requests.iter().map(request));
    let mut rounds = 0;
    loop {
        rounds += 1;
        let mut sent = Vec::new();
        for envelope in std::mem::take(&mut waiting) {
            take(
                model,
                world,
                &Action::Deliver(envelope),
                &mut cost,
                &mut sent,
            );
        }
        if cost.delays == 0 && P::done(world, writes) {
            cost.delays = rounds - 1;
        }
        waiting = sent;
        if !waiting.is_empty() {
            continue;
        }
        if P::done(world, writes) {
            return cost;
        }
        let timer = world.ids().find_map(|id| {
            let timer = world.node(id).timers.first()?;
            Some(Action::Timeout(id, timer.clone()))
        });
        let timer = timer.expect("every protocol makes progress without faults");
        take(model, world, &timer, &mut cost, &mut waiting);
        // The election does not count toward the command's delays. The client repeats its requests,
        // and the rounds are counted from zero again.
        waiting.extend(requests.iter().map(request));
        rounds = 0;
    }
}

/// Takes a step, adds its cost to `cost`, and appends its new messages to `sent`.
fn take<P: Protocol>(
    model: &Ensemble<P>,
    world: &mut World<P>,
    action: &Action<P>,
    cost: &mut Cost,
    sent: &mut Vec<Envelope<P::Msg>>,
) {
    let Some(next) = model.step(world, action) else {
        return;
    };
    let is_new = |envelope: &&Envelope<P::Msg>| {
        envelope.dst != client() && world.network.binary_search(envelope).is_err()
    };
    let new: Vec<_> = next.network.iter().filter(is_new).cloned().collect();
    cost.messages += new.len();
    let disks = world.nodes.iter().zip(&next.nodes);
    cost.saves += disks.filter(|(old, new)| old.disk != new.disk).count();
    sent.extend(new);
    *world = next;
}
