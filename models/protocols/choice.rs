//! Requests and invariants that the single-value protocols share. Each proposer receives a
//! different value, and the protocol chooses one of them.

use super::acceptor::Value;
use super::environment::{Ensemble, World};
use super::protocol::Protocol;
use stateright::actor::Id;
use std::collections::BTreeSet;

/// Returns one request with a distinct value for each of the first `writes` proposers.
pub fn requests<M>(proposers: &[Id], writes: u8, request: fn(Value) -> M) -> Vec<(Id, M)> {
    let values = (1..=writes).map(|value| request(Value(value)));
    proposers.iter().copied().zip(values).collect()
}

/// Describes a violation if clients received different values.
pub fn conflicting_responses<P: Protocol>(_: &Ensemble<P>, world: &World<P>) -> Option<String> {
    let received: BTreeSet<_> = world.responses().collect();
    (received.len() > 1).then(|| format!("clients received {received:?}"))
}

/// Describes a violation if the single acceptor accepted a value that no client requested.
pub fn unrequested<P: Protocol<Ghost = BTreeSet<Value>>>(
    model: &Ensemble<P>,
    world: &World<P>,
) -> Option<String> {
    let asked = 1..=model.bounds.writes;
    let value = world.ghost.iter().find(|value| !asked.contains(&value.0))?;
    Some(format!(
        "the acceptor accepted {value}, which no client requested"
    ))
}

/// Describes a violation if the single acceptor has held two different values.
pub fn changed<P: Protocol<Ghost = BTreeSet<Value>>>(
    _: &Ensemble<P>,
    world: &World<P>,
) -> Option<String> {
    let mut values = world.ghost.iter();
    let (one, other) = (values.next()?, values.next()?);
    Some(format!("the acceptor had {one} and {other}"))
}
