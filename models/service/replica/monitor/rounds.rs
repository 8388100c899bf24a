//! The rules for the messages that confirm a round of syncs.

use super::transition::Verdict;
use crate::replica::actor::{Actor, Output, run};
use crate::replica::violation::SYNCS;
use service::replica::State;
use service::replica::read_index::{RoundId, RoundStep};
use service::{Input, PeerMsg};
use types::Epoch;
use types::quorum::ServerSet;

/// Sends each message of an unknown round from each voter to a copy of a server, and checks the
/// response. To save time, this applies only to a server that waits for a round of its own.
pub fn probe(actor: &Actor, state: &State) -> Verdict {
    if state.service().awaited_round().is_none() {
        return Ok(());
    }
    let id = actor.config.sid;
    let zab = state.zab();
    let voters = actor.replica.zab().voter_config(zab);
    let epoch = zab.storage().accepted_epoch;
    for origin in voters.voters().iter().filter(|it| *it != id) {
        let round = RoundId {
            origin,
            incarnation: 0,
            number: 1,
        };
        let send = |step| {
            let input = Input::Peer(origin, PeerMsg::ReadIndex(round, step));
            let outputs = run(&actor.replica, &mut Some(state.clone()), input).into_iter();
            Vec::from_iter(outputs.filter_map(|output| match output {
                Output::Peer(to, PeerMsg::ReadIndex(of, step)) if of == round => Some((to, step)),
                _ => None,
            }))
        };
        let follows = zab.serving() && zab.following() == Some(origin);
        let found = send(RoundStep::Query);
        let expected = follows.then_some((origin, RoundStep::Confirm(epoch)));
        ensure!(
            SYNCS,
            found == expected.as_slice(),
            "server {id} would respond to a query of server {origin} with {found:?}"
        );
        let late = PeerMsg::ReadIndex(
            RoundId {
                origin: id,
                ..round
            },
            RoundStep::Confirm(epoch),
        );
        let mut copy = Some(state.clone());
        run(&actor.replica, &mut copy, Input::Peer(origin, late));
        ensure!(
            SYNCS,
            copy.as_ref() == Some(state),
            "server {id} would count the confirmation of another round"
        );
        if voters.is_quorum(&ServerSet::of(id)) {
            continue;
        }
        // Another epoch confirms nothing, so a leader must query all of its followers.
        let followers = zab.partners().intersection(&voters.voters());
        let queried = followers.iter().filter(|it| *it != id && zab.is_leading());
        let expected = Vec::from_iter(queried.map(|to| (to, RoundStep::Query)));
        for other in [epoch.0 - 1, epoch.0 + 1].map(Epoch) {
            let found = send(RoundStep::Confirm(other));
            ensure!(
                SYNCS,
                found == expected,
                "server {id} would respond to a confirmation of epoch {other} with {found:?}"
            );
        }
    }
    check_lost_disks(actor, state)
}

/// Checks that a read index needs a quorum of voters whose disks are known to be intact. No
/// scenario loses a disk, so this marks each voter as recovering in a copy of the leader.
fn check_lost_disks(actor: &Actor, state: &State) -> Verdict {
    let Some(broadcast) = state.zab().broadcast() else {
        return Ok(());
    };
    let id = actor.config.sid;
    let zab = actor.replica.zab();
    let config = zab.voter_config(state.zab());
    let voters = config.voters();
    for lost in voters.iter() {
        let mut copy = state.zab().clone();
        let recovering = &mut copy.broadcast_mut().expect("it leads").recovering;
        recovering.insert(lost, state.zab().committed());
        let joined = broadcast.acked.keys().copied().chain([id]);
        let intact = ServerSet::from_iter(joined.filter(|it| !recovering.contains_key(it)));
        for confirmed in voters.iter().map(ServerSet::of).chain([voters.clone()]) {
            let counted = confirmed.union(&ServerSet::of(id)).intersection(&intact);
            let expected = broadcast.established && config.is_quorum(&counted);
            ensure!(
                SYNCS,
                zab.read_index(id, &copy, confirmed.clone()).is_some() == expected,
                "server {id} would misjudge the confirmations of {confirmed:?} if server {lost} \
                 had lost its disk"
            );
        }
    }
    Ok(())
}
