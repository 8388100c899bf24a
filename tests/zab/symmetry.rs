//! Tests that the actor does not depend on the ids of the servers.
//!
//! The checker merges states that differ only by a permutation of the voters. That is sound only if
//! renaming and taking a step commute.
//!
//! Spec: `spec/verification/zab-models.md`.

use crate::cluster::Event;
use crate::seeds::{Random, with_seeds};
use crate::walk::Walk;
use keepright_properties::prelude::*;
use keepright_properties::{Envelope, Writes};
use keepright_types::ServerId;
use keepright_types::small::VecMap;
use keepright_zab::{Elections, Msg, Out, State, Storage, Timer, Zab};
use stateright::actor::{Actor, Command};
use std::borrow::Cow;

/// Returns a random permutation of the voters.
fn names(walk: &Walk, random: &mut Random) -> VecMap<ServerId, ServerId> {
    let from: Vec<_> = walk.cluster.zab.config.membership.voters.iter().collect();
    let mut to = from.clone();
    for i in (1..to.len()).rev() {
        to.swap(i, random.below(i + 1));
    }
    from.into_iter().zip(to).collect()
}

/// Returns the renamed effects of a step as text, sorted so that their order does not depend on
/// ids.
fn effects(out: Out<Writes>, names: &dyn Fn(ServerId) -> ServerId) -> Vec<String> {
    let mut effects: Vec<_> = out
        .into_iter()
        .map(|command| match command {
            Command::Send(to, Msg::Peer(message)) => {
                let to = ServerId::from_actor(to).expect("the server exists");
                let message = message.renamed(names);
                format!("{:?} {message:?}", names(to))
            }
            Command::SetTimer(timer, range) => format!("{:?} {range:?}", rename(timer, names)),
            Command::CancelTimer(timer) => format!("no {:?}", rename(timer, names)),
            Command::Save(storage) => format!("{:?}", storage.renamed(names)),
            Command::Send(..) | Command::ChooseRandom(..) => unreachable!("{command:?}"),
        })
        .collect();
    effects.sort();
    effects
}

fn rename(timer: Timer, names: &dyn Fn(ServerId) -> ServerId) -> Timer {
    match timer {
        Timer::Peer(peer) => Timer::Peer(names(peer)),
        Timer::Heartbeat
        | Timer::Finalize
        | Timer::Establish
        | Timer::Candidate
        | Timer::Discovery
        | Timer::Penalty
        | Timer::LeaderTransfer
        | Timer::Commit
        | Timer::Fetch => timer,
    }
}

fn rename_input(msg: &Msg<Writes>, names: &dyn Fn(ServerId) -> ServerId) -> Msg<Writes> {
    match msg {
        Msg::Peer(message) => Msg::Peer(message.renamed(names)),
        Msg::Elected(leader) => Msg::Elected(names(*leader)),
        Msg::Congested(peers) => Msg::Congested(peers.renamed(names)),
        Msg::TransferLeader(to) => Msg::TransferLeader(to.map(names)),
        Msg::Contact(_) | Msg::RoundTrips(_) | Msg::Stopping => {
            unreachable!("this input needs the real election")
        }
        Msg::Links(links) => Msg::Links(links.renamed(names)),
        Msg::Transferring(peers) => Msg::Transferring(peers.renamed(names)),
        Msg::Disk(_) | Msg::Saved(_) | Msg::Propose(_) | Msg::Snapshot(_) => msg.clone(),
    }
}

/// Renames a server with `first`, applies `step`, and renames the result with `then`.
fn outcome(
    zab: &Zab<Writes>,
    (before, disk): (&State<Writes>, &Storage<Writes>),
    step: &Event,
    first: &dyn Fn(ServerId) -> ServerId,
    then: &dyn Fn(ServerId) -> ServerId,
) -> Option<(State<Writes>, Vec<String>)> {
    let renamed = before.renamed(first);
    let mut state = Cow::Borrowed(&renamed);
    let mut out = Out::new();
    match step {
        Event::Deliver(Envelope { src, dst, message }) => zab.on_msg(
            first(*dst).into(),
            &mut state,
            first(*src).into(),
            Msg::Peer(message.renamed(first)),
            &mut out,
        ),
        Event::Input(id, msg) => {
            let id = first(*id).into();
            zab.on_msg(id, &mut state, id, rename_input(msg, first), &mut out);
        }
        Event::Flush(id, count) => {
            let id = first(*id).into();
            zab.on_msg(id, &mut state, id, Msg::Saved(*count), &mut out);
        }
        Event::Fire(id, timer) => {
            let timer = rename(*timer, first);
            zab.on_timeout(first(*id).into(), &mut state, &timer, &mut out);
        }
        Event::Start(id) => {
            let disk = Some(disk.renamed(first));
            state = Cow::Owned(zab.on_start(first(*id).into(), &disk, &mut out));
        }
        Event::Snapshot(_) | Event::Crash(..) | Event::Decline(..) => return None,
    }
    Some((state.renamed(then), effects(out, then)))
}

#[test]
fn renaming_there_and_back_changes_nothing() {
    for elections in [Elections::External, Elections::Held] {
        with_seeds("renaming_there", 40, |seed| {
            let mut walk = Walk::with_fixed_voters(seed, elections);
            let mut random = Random(seed);
            for _ in 0..300 {
                let step = walk.step();
                let there = names(&walk, &mut random);
                let back: VecMap<_, _> = there.iter().map(|(a, b)| (*b, *a)).collect();
                let there = |id| there.get(&id).copied().unwrap_or(id);
                let back = |id| back.get(&id).copied().unwrap_or(id);
                if let Some(state) = &walk.cluster.nodes[&step.server()].state {
                    assert_eq!(state.renamed(&there).renamed(&back), *state);
                }
                if let Some((_, Envelope { message, .. })) = walk.cluster.sent.last() {
                    assert_eq!(message.renamed(&there).renamed(&back), *message);
                }
            }
        });
    }
}

#[test]
fn renaming_and_stepping_commute() {
    let same = |id: ServerId| id;
    with_seeds("renaming_and", 150, |seed| {
        let mut walk = Walk::with_fixed_voters(seed, Elections::External);
        if seed % 2 == 1 {
            // After the restart, epochs have ids, which contain the id of their leader.
            for id in walk.cluster.ids() {
                walk.cluster.crash(id, 0);
                walk.cluster.disk_mut(id).incarnation = 1;
                walk.cluster.start(id);
            }
        }
        let mut random = Random(seed);
        for _ in 0..500 {
            let step = walk.choose();
            let names = names(&walk, &mut random);
            let names = |id| names.get(&id).copied().unwrap_or(id);
            let zab = &walk.cluster.zab;
            let node = &walk.cluster.nodes[&step.server()];
            // A stopped server has no state. Its start does not read one, so any state will do.
            let any = walk
                .cluster
                .nodes
                .values()
                .find_map(|node| node.state.as_ref());
            if let Some(state) = node.state.as_ref().or(any) {
                let server = (state, &node.disk);
                let one = outcome(zab, server, &step, &names, &same);
                let other = outcome(zab, server, &step, &same, &names);
                assert_eq!(one, other, "{step:?}\n{}", walk.cluster.describe());
            }
            walk.cluster.take(&step);
        }
    });
}
