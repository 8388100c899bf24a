//! The specification of how one of five voters responds to sequences of messages and delays.

use super::bench::{Log, Outcome};
use super::random::{Random, some_servers};
use keepright_data::znode::TxnBody;
use keepright_server_models::service::Output;
use keepright_server_models::service::replica::{Actor, NOW, run};
use keepright_server_models::service::script::Op;
use keepright_service::replica::read_index::{RoundId, RoundStep};
use keepright_service::replica::{State, Timer};
use keepright_service::{ClientInput, Input, PeerMsg, Replica, TreePayload};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Ack, Commit, Message, Zab};
use stateright::actor::Out;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

const LEADER: ServerId = ServerId(5);

/// Checks that a leader sends a read index exactly when two followers have confirmed that round in
/// its epoch, and that it forgets its rounds when it steps down.
pub fn check_rounds(random: &mut Random, (actor, first): (&Actor, &State)) -> Outcome {
    let mut state = Some(first.clone());
    // For each origin: its incarnation, its latest round, and the confirmations.
    let mut open = BTreeMap::<_, (u64, u64, Vec<_>)>::new();
    let current = first.zab().storage().current_epoch;
    for _ in 0..20 {
        let [origin, from] = [2, 4].map(|count| ServerId(1 + random.below(count) as u64));
        let [incarnation, number] = [(); 2].map(|()| random.mostly(1, 6, &[0, 2]));
        let round = RoundId {
            origin,
            incarnation,
            number,
        };
        let epoch = random.mostly(current, 5, &[current.0 - 1, current.0 + 1].map(Epoch));
        if from == origin && open.get(&origin).is_none_or(|(it, ..)| *it != incarnation) {
            open.insert(origin, (incarnation, number, Vec::new()));
        }
        let send = |to, step| Output::Peer(to, PeerMsg::ReadIndex(round, step));
        let mut expected = Vec::new();
        if let Some((process, latest, confirmations)) = open.get_mut(&origin)
            && *process == incarnation
            && (from == origin || number <= *latest)
        {
            *latest = number.max(*latest);
            confirmations.extend((epoch == current).then_some((from, number)));
            let has_confirmed = |id: &ServerId| {
                (confirmations.iter()).any(|(server, round)| server == id && *round >= number)
            };
            let missing =
                ServerSet::from_iter((1..5).map(ServerId).filter(|it| !has_confirmed(it)));
            if missing.len() <= 2 {
                expected.push(send(origin, RoundStep::Index(first.zab().committed())));
                if number == *latest {
                    open.remove(&origin);
                }
            } else if from == origin {
                expected.extend(missing.iter().map(|to| send(to, RoundStep::Query)));
            }
        }
        let input = Input::Peer(from, PeerMsg::ReadIndex(round, RoundStep::Confirm(epoch)));
        let found = run(&actor.replica, &mut state, input.clone());
        same!(found, expected, "the response to {input:?}");
    }
    let [with, without] = [state, Some(first.clone())].map(|mut state| {
        run(&actor.replica, &mut state, Input::Links(ServerSet::EMPTY));
        state
    });
    same!(
        with == without,
        true,
        "whether a former leader forgets its rounds"
    );
    Ok(())
}

/// Checks which servers a leader considers ready after reordered Acks, and whether it would hand
/// over its leadership before it stops.
pub fn check_acks(random: &mut Random, (actor, first): (&Actor, &State)) -> Outcome {
    let mut state = Some(first.clone());
    let start = first.zab().committed();
    let mut send = |input| {
        run(&actor.replica, &mut state, input);
        state.as_ref().expect("it runs").zab().clone()
    };
    for _ in 0..3 {
        // A report from an earlier epoch only makes the leader propose a no-op.
        send(Input::Peer(
            ServerId(1),
            PeerMsg::DigestMismatch { zxid: Zxid::ZERO },
        ));
    }
    // The latest Ack of each follower has the highest zxid, and then reports an intact disk.
    let mut latest = BTreeMap::from_iter((1..5).map(|id| (ServerId(id), (start, true))));
    for _ in 0..12 {
        let from = ServerId(1 + random.below(4) as u64);
        let recovering = random.one_in(2);
        let [zxid, probe] = [(); 2].map(|()| Zxid(start.0 + random.below(4) as u64));
        let ack = Ack {
            recovering,
            ..Ack::new(start.epoch(), zxid)
        };
        let zab = send(Input::Peer(from, PeerMsg::Zab(Message::Ack(ack))));
        latest.insert(from, latest[&from].max((zxid, !recovering)));
        let ids = latest.keys().copied();
        let unready = ServerSet::from_iter(ids.clone().filter(|id| !latest[id].1));
        let found = actor.replica.zab().catching_up_servers(&zab, LEADER);
        same!(found, unready, "the servers that catch up after {latest:?}");
        let behind = ids.filter(|id| latest[id].0 < probe);
        let behind = ServerSet::from_iter(behind.chain((start < probe).then_some(LEADER)));
        same!(
            zab.servers_behind(LEADER, probe),
            behind,
            "the servers without {probe}"
        );
    }
    let mut zab = send(Input::Clock(NOW));
    zab.durable.is_wiped = random.one_in(3);
    latest.insert(LEADER, (start, !zab.durable.is_wiped));
    let ready = latest.keys().copied().filter(|id| latest[id].1).collect();
    check_proposal(random, actor, zab, ready)?;
    let lost = random.below(3) as u8;
    for id in 1..=lost {
        send(Input::Timeout(Timer::Zab(keepright_zab::Timer::Peer(
            ServerId(u64::from(id)),
        ))));
    }
    same!(
        send(Input::Stopping).successor().is_some(),
        lost < 2,
        "a leader transfer with {lost} followers lost"
    );
    Ok(())
}

/// Checks that Zab itself accepts a list only if it changes no vote or enough voters are `ready`,
/// and that it accepts neither a second list nor an activation from the service.
fn check_proposal(
    random: &mut Random,
    actor: &Actor,
    state: keepright_zab::State<TreePayload>,
    ready: ServerSet,
) -> Outcome {
    let all = ServerSet::from_iter((1..=5).map(ServerId));
    let other = some_servers(random, 60).union(&ServerSet::of(ServerId(1)));
    let voters = random.mostly(other, 5, std::slice::from_ref(&all));
    let quorums = |set: ServerSet| {
        [set.clone(), set.difference(&ServerSet::of(LEADER))].map(|it| it.is_majority_of(&voters))
    };
    let is_allowed =
        voters == all || quorums(all.clone())[0] && quorums(all) == quorums(ready.clone());
    let lines = String::from_iter(voters.iter().map(|id| format!("server.{id}=a:1:2\n")));
    let mut log = Log::default();
    let mut state = Cow::<keepright_zab::State<_>>::Owned(state);
    let id = LEADER.into();
    log.append_list(&lines, 16);
    log.append_list(&lines, 16);
    log.append(TxnBody::Activate, None);
    for entry in log.history.entries() {
        let propose = keepright_zab::Msg::Propose(vec![entry.txn.clone()]);
        let _ = (actor.replica.zab()).handle(id, &mut state, id, propose, &mut Out::new());
        let count = state.storage().history.changes().len();
        same!(
            count,
            usize::from(is_allowed),
            "the changes to {voters:?} with {ready:?} ready"
        );
    }
    Ok(())
}

/// Checks that a follower repeats a forwarded write at each timeout and once for a gap, and only until
/// the leader has acknowledged it.
pub fn check_retransmissions(random: &mut Random, (actor, first): (&Actor, &State)) -> Outcome {
    let (stream, next, _) = first
        .service()
        .forwarded_in_flight()
        .ok_or("no stream exists")?;
    let client = first
        .service()
        .connections()
        .next()
        .ok_or("no client exists")?;
    let mut state = Some(first.clone());
    let mut forwards = |input| {
        let outputs = run(&actor.replica, &mut state, input);
        let is_forward = |it: &&Output| matches!(it, Output::Peer(_, PeerMsg::Forward(_)));
        outputs.iter().filter(is_forward).count()
    };
    let accepted = |through| Input::Peer(LEADER, PeerMsg::Accepted { stream, through });
    let timeout = || Input::Timeout(Timer::Retransmit);
    for (xid, number) in (1..12).zip(next..) {
        let request = Op::Set("/a", -1).request(0);
        let request = ClientInput::Request { xid, request };
        let sent = forwards(Input::Client(usize::from(client.id) as u64, request));
        same!(sent, 1, "the messages for a new write");
        for losses in 0..random.mostly(0, 3, &[1, 2, 8]) {
            let repeated = forwards(accepted(number - 1));
            same!(repeated, usize::from(losses == 0), "the response to a gap");
            same!(forwards(timeout()), 1, "the messages at a timeout");
        }
        same!(forwards(accepted(number)), 0, "the response to Accepted");
        same!(forwards(timeout()), 0, "the messages after Accepted");
    }
    Ok(())
}

/// Checks that a stalled follower serves for exactly syncLimit, and for at least two ticks.
pub fn check_lag_limit(random: &mut Random, (actor, first): (&Actor, &State)) -> Outcome {
    let mut zab = actor.replica.zab().config.clone();
    let mut config = actor.config.clone();
    let limit = random.below(21) as u32;
    config.session_tick = Duration::from_millis(random.pick(&[1, 250, 1500]));
    zab.peer_timeout = config.session_tick * limit;
    let replica = Replica::new(Zab::new(zab), config);
    let mut state = Some(first.clone());
    let stop = (1..30).find(|tick| {
        let zxid = Zxid(first.zab().committed().0 + u64::from(*tick));
        let commit = Message::Commit(Commit {
            epoch: zxid.epoch(),
            zxid,
            counts: true,
        });
        run(
            &replica,
            &mut state,
            Input::Peer(LEADER, PeerMsg::Zab(commit)),
        );
        run(&replica, &mut state, Input::Timeout(Timer::Session));
        state.as_ref().is_some_and(|it| !it.service().is_serving())
    });
    same!(
        stop,
        Some(limit.max(2)),
        "the last tick of a stalled follower"
    );
    Ok(())
}
