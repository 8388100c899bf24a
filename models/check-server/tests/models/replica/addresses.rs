//! The specification of address changes: which ones a server keeps, uses, reports and stores.

use super::bench::{Bench, ME, Outcome, set_data};
use super::random::Random;
use keepright_data::members::{Address, Members, Move};
use keepright_data::znode::CONFIG;
use keepright_server_models::service::replica::run;
use keepright_service::{Input, PeerMsg, Replica, Service};
use keepright_types::ServerId;
use std::collections::BTreeMap;

const PEERS: [&str; 5] = [
    "a:1:2",
    "a:1:3",
    "a:1:2|b:1:2",
    "0.0.0.0:1:2",
    "a:1:2|[::]:1:2",
];
const CLIENTS: [&str; 5] = ["a:8", "a:9", "b:9", "0.0.0.0:8", "[::]:9"];
const OTHER: ServerId = ServerId(2);

/// A list as indexes into [`PEERS`] and [`CLIENTS`]. Its slots are the peer address and the client
/// address of server 1, followed by those of server 2.
type Slots = [usize; 4];
/// The earlier addresses and the new address of each slot that has moved.
type Pending = BTreeMap<usize, (Vec<usize>, usize)>;

/// Starts a server with edited addresses, and checks it during elections, reports and new lists.
pub fn check(random: &mut Random) -> Outcome {
    let configured: Slots = [(); 4].map(|()| random.below(5));
    let mut bench = Bench::new(&text(configured));
    bench.config.reconfig = true;
    let mut pending = Pending::new();
    for _ in 0..random.below(6) {
        let slot = random.below(4);
        let from = random.below(5);
        let to = random.below(5);
        insert(&mut pending, slot, from, to);
        let from = vec![address(slot, from)];
        let to = address(slot, to);
        let server = [ME, OTHER][slot / 2];
        bench.config.moves.insert(Move { server, from, to });
    }
    bench.service = start(&bench);
    let mut agreed = None;
    let mut shown = None;
    // The slots whose pending moves server 2 has confirmed to this leader.
    let mut confirmed = Vec::new();
    for step in 0..6 {
        let new = [(); 4].map(|()| random.below(5));
        let leads = bench.log.leader == Some(ME);
        bench.log.status.is_changing = random.one_in(3);
        if random.one_in(3) {
            confirmed.clear();
            bench.elect(random.pick(&[ME, OTHER]));
        } else if random.one_in(3) {
            let (slot, to) = (2 + random.below(2), random.below(5));
            let message = PeerMsg::AddressConfirmation(address(slot, to));
            bench.step(|it, env| it.on_peer(env, OTHER, message));
            if leads && pending.get(&slot).is_some_and(|it| it.1 == to) {
                confirmed.push(slot);
            }
        } else if leads || random.one_in(4) {
            let from = random.pick(&[new[0], shown.unwrap_or(new)[0]]);
            let to = random.below(3);
            for used in [Address::Peers(Vec::new()), address(1, to)] {
                let shown = address(0, from); // The server must ignore these malformed reports.
                bench
                    .step(|it, env| it.on_peer(env, OTHER, PeerMsg::LeaderAddress { shown, used }));
            }
            let is_first = pending.get(&0).is_none_or(|(_, to)| is_wildcard(0, *to));
            if leads && is_wildcard(0, configured[0]) && is_first {
                insert(&mut pending, 0, from, to);
            }
            let shown = address(0, from);
            let used = address(0, to);
            bench.step(|it, env| it.on_peer(env, OTHER, PeerMsg::LeaderAddress { shown, used }));
        } else {
            shown = Some(new);
            if agreed.is_some() || random.one_in(2) {
                agreed = shown;
                bench.log.append_list(&text(new), 16);
            } else {
                bench.log.append(set_data(CONFIG, text(new).into()), None);
            }
            bench.settle();
        }
        bench.step(Service::on_session_timeout);
        let mut usable = pending.clone();
        let leads = bench.log.leader == Some(ME);
        usable.retain(|slot, _| !leads || *slot < 2 || confirmed.contains(slot));
        let public = apply(&usable, agreed.unwrap_or(configured), false);
        let context = format!("at step {step} with {configured:?}, {agreed:?} and {pending:?}");
        let mut reports = Vec::new();
        if leads && !(agreed.is_some() && bench.log.status.is_changing) {
            (agreed, shown) = (agreed.and(Some(public)), Some(public));
        } else if let (Some(OTHER), Some([.., old, _])) = (bench.log.leader, shown)
            && !is_wildcard(2, public[2])
            && (is_wildcard(2, old) || agreed.is_some() && old != public[2])
        {
            let shown = address(2, old);
            let used = address(2, public[2]);
            reports.push((OTHER, PeerMsg::LeaderAddress { shown, used }));
        }
        if bench.log.leader.is_some() {
            pending.retain(|slot, (from, _)| from.contains(&agreed.unwrap_or(configured)[*slot]));
        }
        let queries = pending
            .iter()
            .filter(|(slot, (_, to))| !usable.contains_key(slot) && !is_wildcard(**slot, *to));
        reports.extend(
            queries.map(|(slot, (_, to))| (OTHER, PeerMsg::AddressQuery(address(*slot, *to)))),
        );
        let found = Members::parse(&bench.shown().0).ok();
        let found = found.map(|it| (it.lines(), it.version().is_some()));
        let expected = shown.map(|it| (text(it), agreed.is_some()));
        same!(found, expected, "the list {context}");
        let mut sent = bench.sent();
        sent.sort_by_key(|it| reports.iter().position(|report| report == it));
        same!(sent, reports, "the reports {context}");
        let (slot, to) = (random.below(2), random.below(5));
        bench.step(|it, env| it.on_peer(env, OTHER, PeerMsg::AddressQuery(address(slot, to))));
        let own = apply(&pending, agreed.unwrap_or(configured), true)[slot];
        let is_own = [own, configured[slot]].contains(&to) || is_wildcard(slot, configured[slot]);
        let confirms = bench.log.leader == Some(OTHER) && is_own;
        let confirmation = (OTHER, PeerMsg::AddressConfirmation(address(slot, to)));
        let expected = Vec::from_iter(confirms.then_some(confirmation));
        same!(bench.sent(), expected, "the confirmation {context}");
        let moves = bench.service.moves();
        same!(moves.as_slice().len(), pending.len(), "the moves {context}");
        let used = keepright_service::reconfig::servers(
            bench.config.members.as_ref(),
            &bench.log.history,
            moves,
        );
        let expected = parse(apply(&pending, agreed.unwrap_or(configured), true));
        same!(used, *expected.servers(), "the addresses {context}");
    }
    Ok(())
}

/// Returns the service of a replica that has just started, and thus has the configured moves.
fn start(bench: &Bench) -> Service {
    let zab = keepright_zab::Config::new(parse([0; 4]).membership().clone());
    let replica = Replica::new(keepright_zab::Zab::new(zab), bench.config.clone());
    let mut state = None;
    run(&replica, &mut state, Input::Start(Box::default()));
    state.expect("it has started").service().clone()
}

fn insert(pending: &mut Pending, slot: usize, from: usize, to: usize) {
    let (earlier, latest) = pending.entry(slot).or_default();
    earlier.push(from);
    earlier.retain(|address| *address != to);
    *latest = to;
}

fn apply(pending: &Pending, mut list: Slots, with_wildcards: bool) -> Slots {
    for (&slot, (from, to)) in pending {
        if from.contains(&list[slot]) && (with_wildcards || !is_wildcard(slot, *to)) {
            list[slot] = *to;
        }
    }
    list
}

fn is_wildcard(slot: usize, index: usize) -> bool {
    slot.is_multiple_of(2) && index >= 3
}

fn text(list: Slots) -> String {
    let line = |at: usize| format!("{}:participant;{}", PEERS[list[at]], CLIENTS[list[at + 1]]);
    format!("server.1={}\nserver.2={}\n", line(0), line(2))
}

fn parse(list: Slots) -> Members {
    Members::parse(&text(list)).expect("the list is valid")
}

fn address(slot: usize, index: usize) -> Address {
    let mut both = Address::all_of(&parse([index; 4]).servers()[&ME]);
    both.nth(slot % 2).expect("a line has two addresses")
}
