//! Tests of dialing and of the failure detector.

use super::*;
use crate::peer::link_layer::Event;
use keepright_service::TreePayload;
use keepright_types::quorum::Membership;
use keepright_zab::{Follower, Role, State, StateSummary, Storage, Zab};
use std::collections::BTreeSet;

#[test]
fn silent_peer_is_down_after_half_a_second_and_returns() {
    let mut net = Net::empty().connect();
    net.partners = ids([]);
    net.drops = |from, to| from == 3 || to == 3;
    net.run(400);
    assert_eq!(net.lost(1), ids([]));
    net.run(150);
    assert_eq!((net.lost(1), net.links(1)), (ids([3]), ids([2])));
    assert_eq!(net.problem(1, 3), Some(Problem::NoPackets));
    net.run(850);
    assert_eq!(net.links(3), ids([]), "an isolated server disconnects too");
    net.drops = |_, _| false;
    net.run(300);
    assert_eq!((net.links(3), net.problem(1, 3)), (ids([1, 2]), None));
}

#[test]
fn hung_partner_is_down_after_a_quarter_of_a_second() {
    let mut net = Net::empty().connect();
    net.pause(3, 140);
    assert_eq!([net.lost(1), net.lost(2)], [ids([]), ids([])]);
    net.pause(3, 125);
    assert_eq!([net.lost(1), net.lost(2)], [ids([3]), ids([3])]);
}

#[test]
fn suspicion_of_one_server_does_not_take_a_link_down() {
    let mut net = Net::empty().connect();
    net.drops = |from, to| (from, to) == (3, 1);
    net.run(400);
    assert_eq!(net.transport(1).own.suspect, Some(ServerId(3)));
    assert_eq!(net.lost(1), ids([]));
}

#[test]
fn short_outage_of_the_whole_network_raises_no_suspicion() {
    // Server 3 is silent for 50 ms longer. A silence of more than 400 ms can span ten ticks, so the
    // ordinary timeout would apply.
    for millis in (100..350).step_by(35) {
        let mut net = Net::empty().connect();
        net.drops = |_, _| true;
        net.run(millis);
        net.drops = |from, _| from == 3;
        net.run(50);
        net.drops = |_, _| false;
        net.run(300);
        assert_eq!(
            [1, 2, 3].map(|host| net.lost(host)),
            [ids([]), ids([]), ids([])]
        );
    }
}

#[test]
fn suspicion_that_was_too_early_makes_the_next_one_later_for_every_leader() {
    for (first_ms, second) in [(350, ids([])), (1000, ids([])), (2000, ids([2]))] {
        let mut net = Net::empty().connect();
        net.follow(3);
        net.pause(3, first_ms);
        net.run(3000);
        assert_eq!((net.lost(1), net.links(1)), (ids([3]), ids([2, 3])));
        net.follow(2);
        net.pause(2, 350);
        assert_eq!(net.lost(1).intersection(&ids([2])), second, "{first_ms}");
    }
}

#[test]
fn link_returns_after_an_outage_without_a_new_connection() {
    // After syncLimit, the clients have repeated their requests elsewhere.
    for (outage_ms, sync_limit_s, is_delivered) in
        [(4000, 10, true), (12_000, 10, false), (4000, 2, false)]
    {
        let mut net = Net::empty();
        net.sync_limit = Duration::from_secs(sync_limit_s);
        let mut net = net.connect();
        net.drops = |from, to| from == 2 || to == 2;
        net.send(1, ServerId(2), &ack(1));
        net.run(outage_ms);
        assert_eq!(net.lost(1), ids([2]));
        net.drops = |_, _| false;
        net.run(400);
        assert_eq!(net.links(1), ids([2, 3]));
        assert_eq!(net.messages(2) == [ack(1)], is_delivered, "{outage_ms}");
        assert_eq!(net.transport(1).serving(ServerId(2)).count(), 2);
    }
}

#[test]
fn peer_that_resumes_keeps_its_connection() {
    let sources = |net: &mut Net| {
        let mut all = BTreeSet::new();
        for _ in 0..200 {
            net.run(5);
            let packets = net.in_transit.iter().filter(|it| it.1 == address(3));
            all.extend(packets.map(|it| it.0));
        }
        all
    };
    // The pause ends at each phase of a tick.
    for steps in 400..410 {
        let mut net = Net::empty().connect();
        let before = sources(&mut net);
        // The socket of a paused process keeps the datagrams, which include new handshakes.
        let paused = net.hosts.remove(&3).unwrap();
        let mut queued = Vec::new();
        for _ in 0..steps {
            queued.extend(net.in_transit.extract_if(.., |it| host_of(it.1) == 3));
            net.run(5);
        }
        net.hosts.insert(3, paused);
        net.in_transit.splice(..0, queued);
        net.run(2000);
        assert_eq!(sources(&mut net), before, "{steps}");
    }
}

#[test]
fn unacknowledged_message_reveals_the_end_of_a_process_to_all_peers() {
    let mut net = Net::empty().connect();
    // Server 3 sends messages to server 1 on an accepted connection, which gets no ICMP errors.
    // The regular heartbeats are postponed, so only probes can reveal the failure.
    net.run(5);
    (net.has_icmp, _) = (true, net.hosts.remove(&1));
    let later = Some(net.now + Duration::from_secs(1));
    for host in [2, 3] {
        net.transport(host).next_tick = later;
    }
    net.send(3, ServerId(1), &ack(1));
    net.run(150);
    assert_eq!([net.lost(2), net.lost(3)], [ids([1]), ids([1])]);
}

#[test]
fn link_is_down_if_the_peer_stops_receiving() {
    let mut net = Net::empty().connect();
    net.drops = |_, to| to == 3;
    net.run(750);
    assert_eq!(net.links(1), ids([2]));
}

#[test]
fn outage_of_the_whole_network_for_a_second_costs_no_link() {
    let mut net = Net::empty().connect();
    net.drops = |_, _| true;
    net.run(1000);
    net.drops = |from, to| from == 3 || to == 3;
    net.run(100);
    net.drops = |_, _| false;
    net.run(600);
    assert_eq!(
        [1, 2, 3].map(|host| net.lost(host)),
        [ids([]), ids([]), ids([])]
    );
}

#[test]
fn configured_timeout_replaces_the_adaptive_one() {
    let mut net = Net::empty();
    net.failure_timeout = Some(Duration::from_secs(3));
    let mut net = net.connect();
    net.drops = |_, _| true;
    net.run(2900);
    assert_eq!(net.lost(1), ids([]));
    net.run(200);
    assert_eq!(net.lost(1), ids([2, 3]));
}

#[test]
fn peer_that_has_paused_gets_more_time_but_lost_heartbeats_give_none() {
    for is_paused in [true, false] {
        let mut net = Net::empty().connect();
        net.partners = ids([]);
        for millis in [350, 700] {
            let paused = is_paused.then(|| net.hosts.remove(&3)).flatten();
            net.drops = |from, _| from == 3;
            net.run(millis);
            net.hosts.extend(paused.map(|layer| (3, layer)));
            net.drops = |_, _| false;
            net.run(100);
        }
        assert_eq!(net.lost(1).is_empty(), is_paused);
    }
}

#[test]
fn peer_that_has_paused_is_down_after_one_and_a_half_seconds() {
    let mut net = Net::after_long_pauses();
    net.hosts.remove(&3);
    net.run(1600);
    assert_eq!(net.links(1), ids([2]));
}

#[test]
fn end_of_a_process_is_detected_without_a_timeout() {
    let ends: [fn(&mut Net); 3] = [
        |net| net.transport(3).close(net.now),
        |net| (net.has_icmp, _) = (true, net.hosts.remove(&3)),
        |net| net.start(3, 3, keys(&[1])), // The new process sends a stateless reset.
    ];
    for end in ends {
        let mut net = Net::empty().connect();
        end(&mut net);
        net.run(70);
        assert_eq!([net.lost(1), net.lost(2)], [ids([3]), ids([3])]);
    }
}

#[test]
fn idle_link_and_dead_peer_cost_few_packets() {
    let mut net = Net::empty().connect();
    net.hosts.remove(&3);
    net.run(11_000);
    let mut idle = 0;
    let mut dead = 0;
    for _ in 0..200 {
        net.run(5);
        let to_dead = net
            .in_transit
            .iter()
            .filter(|it| it.1 == address(3))
            .count();
        (idle, dead) = (idle + net.in_transit.len() - to_dead, dead + to_dead);
    }
    assert!(idle <= 100 && dead <= 8, "{idle} and {dead} in a second");
}

#[test]
fn one_correct_address_in_one_direction_is_enough() {
    let mut net = Net::empty();
    net.start(1, 1, keys(&[1]));
    net.start(9, 2, keys(&[1]));
    let unknown = Err(Problem::Unresolved("no such name".to_owned()));
    let several = Ok([7, 8, 1].map(address).into());
    net.transport(1)
        .set_addresses(net.now, ServerId(3), unknown);
    net.transport(9)
        .set_addresses(net.now, ServerId(1), several);
    net.drops = |from, _| from == 9; // The attempt at the previous address is lost.
    net.run(400);
    net.drops = |_, _| false;
    net.run(400);
    assert_eq!((net.links(1), net.links(9)), (ids([2]), ids([1])));
    assert!(net.transport(1).needs_address(ServerId(2)));
    assert!(!net.transport(9).needs_address(ServerId(1)));
    assert_eq!(net.problem(1, 3).unwrap().label(), "name_not_resolved");
}

#[test]
fn actor_learns_its_links_when_all_voters_are_up_or_had_time_to_connect() {
    let role = Role::Following(Follower {
        leader: ServerId(2),
        proposer: 0,
        epoch: None,
        promised: false,
        leader_summary: StateSummary::default(),
        serving: false,
    });
    let mut state = State::<TreePayload>::restored(Storage::default(), role);
    let report = |net: &mut Net, voters, state: &State<_>| {
        let zab = Zab::new(keepright_zab::Config::new(Membership::majority(voters)));
        loop {
            match net.host(1).next_event(&zab, state)? {
                Event::Build(..) => {}
                Event::Links(links) => return Some(links),
                _ => return None,
            }
        }
    };
    let mut net = Net::empty().connect();
    assert_eq!(report(&mut net, ids([1, 2, 3]), &state), Some(ids([2, 3])));
    assert_eq!(report(&mut net, ids([1, 2, 4]), &state), None);
    net.run(150);
    state.links = report(&mut net, ids([1, 2, 4]), &state);
    net.start(3, 3, keys(&[1]));
    net.run(400);
    assert_eq!(net.hosts[&1].deadline(net.now, &state), Some(net.now));
    for links in [ids([2]), ids([2, 3])] {
        state.links = report(&mut net, ids([1, 2, 3]), &state);
        assert_eq!(state.links, Some(links), "a restart is reported once");
    }
}
