//! Some runs of every kind, and that a run is always the same.

use super::*;

fn short() -> Options {
    Options {
        turmoil: Duration::from_secs(20),
        ..Options::default()
    }
}

#[test]
fn a_run_follows_from_its_seed() {
    let runs = [1, 1].map(|seed| run(seed, &short()).expect("nothing is wrong"));
    let [one, other] = runs.map(|run| (run.fingerprint, run.answered, run.simulated));
    assert_eq!(one, other);
}

#[test]
fn whatever_goes_wrong_nothing_acknowledged_is_lost_and_everybody_is_served_again() {
    // Some seeds are new each time.
    let fresh = u64::from(getrandom::u32().expect("there are random numbers"));
    for seed in (0..20).chain(fresh..fresh + 5) {
        if let Err(failure) = run(seed, &short()) {
            panic!(
                "keepright-simulate --seconds 20 --seed {seed}: {}\n{}",
                failure.what,
                failure.story.join("\n")
            );
        }
    }
}

#[test]
fn the_other_faults_stay_as_they_are_when_some_are_left_out() {
    let all = run(1, &short()).expect("nothing is wrong");
    let options = Options {
        part: Part {
            faults: Some([2].into()),
            clients: Some(1),
        },
        ..short()
    };
    let part = run(1, &options).expect("nothing is wrong");
    assert_eq!(part.faults.values().sum::<u64>(), 1);
    assert!(part.faults.keys().all(|kind| all.faults.contains_key(kind)));
    assert!(part.answered < all.answered);
}

#[test]
fn a_run_that_fails_is_shrunk_and_fails_again_in_the_same_way() {
    let options = Options {
        variant: Mutant::HalfIsQuorum,
        ..short()
    };
    let failure = (1..50).find_map(|seed| run(seed, &options).err());
    let failure = failure.expect("two leaders commit different things");
    let (shrunk, smaller) = shrink(&options, &failure);
    assert!(smaller.faults.len() < failure.faults.len(), "{smaller:?}");
    let again = run(failure.seed, &shrunk).expect_err("it has failed");
    assert_eq!(again.what, smaller.what);
}

#[test]
fn the_power_of_all_may_fail_at_any_call_to_a_disk() {
    match blackouts(3, 7) {
        Ok((runs, holes)) => assert!(runs > 20 && holes > 0, "{runs}, {holes}"),
        Err(failure) => panic!("{}\n{}", failure.what, failure.story.join("\n")),
    }
}

#[test]
fn an_epoch_without_zxids_ends_without_an_election_and_hardly_anybody_notices() {
    let life = use_up(1, 9, FLUSH).expect("nothing is wrong");
    assert_eq!(life.leaders.len(), 1, "{life:?}");
    assert!(life.slowest < Duration::from_millis(50), "{life:?}");
}

/// The leader's own promise of the next epoch must be durable before it proposes it, and its disk may have begun with something else.
#[test]
fn the_end_of_an_epoch_waits_for_two_flushes_of_the_leader_at_most() {
    let flush = Duration::from_millis(100);
    let life = use_up(1, 9, flush).expect("nothing is wrong");
    assert_eq!(life.leaders.len(), 1, "{life:?}");
    assert!(
        life.slowest < 2 * flush + Duration::from_millis(50),
        "{life:?}"
    );
}

/// With these flushes a follower says nothing for longer than syncLimit, which is a second here, and what it lacks is more than a datagram.
#[test]
fn who_was_given_up_for_its_slow_disk_is_brought_up_to_date_when_it_speaks_again() {
    if let Err(failure) = use_up(2, 9, Duration::from_millis(500)) {
        panic!("{}\n{}", failure.what, failure.story.join("\n"));
    }
}

#[test]
fn epochs_may_end_every_second_whatever_goes_wrong() {
    let options = Options {
        max_counter: Some(50),
        ..short()
    };
    for seed in 0..5 {
        let report = run(seed, &options).expect("nothing is wrong");
        assert!(report.marks["are used up"] >= 5, "{report:?}");
    }
}

/// What nothing comes after is repeated soon.
#[test]
fn a_lost_datagram_costs_clients_a_few_milliseconds() {
    let Slowdown { after, .. } = lose(1, 10).expect("nothing is wrong");
    assert!(after < Duration::from_millis(20), "{after:?}");
}

/// A link is down when many hellos are missing, not when one or two are.
#[test]
fn nobody_is_given_up_because_of_some_lost_datagrams() {
    assert_eq!(give_up(1, 30).expect("nothing is wrong"), 0);
}

/// What is lost of a large message is sent again at once: to give the message up and make it anew would take ten seconds.
#[test]
fn large_values_take_hardly_longer_where_datagrams_are_lost() {
    let [well, lossy] = [0, 10].map(|loss| write_large(1, 20, loss).expect("nothing is wrong"));
    assert!(
        lossy < 2 * well + Duration::from_secs(1),
        "{well:?}, {lossy:?}"
    );
}

/// It takes several times as long as initLimit, and whoever gets on is not given up.
#[test]
fn a_member_learns_a_large_tree_by_a_slow_network_and_the_others_hardly_notice() {
    let (slowdown, took) = learn_anew(1, 20_000, 5 << 20).expect("nothing is wrong");
    assert!(slowdown.is_bearable(), "{slowdown:?}");
    assert!(took < Duration::from_secs(10), "{took:?}");
}

/// It takes more than four times initLimit, which is 2 s here: an epoch that ended after that would begin anew for ever.
#[test]
fn a_quorum_that_needs_a_large_tree_to_arrive_waits_for_it() {
    let took = need_latecomer(1, 20_000, 3 << 20).unwrap_or_else(|failure| {
        panic!("{}\n{}", failure.what, failure.story.join("\n"));
    });
    assert!(took > Duration::from_secs(9), "{took:?}");
}

/// What happens to one server, clients elsewhere hardly notice: from a second on answers take at most twice as long, and a flush.
#[test]
fn one_fault_costs_the_others_no_more_than_a_second() {
    let cases = ALONE
        .into_iter()
        .flat_map(|kind| [(kind, false), (kind, true)]);
    for (seed, (kind, hits_leader)) in (0..).zip(cases) {
        let slowdown = one_fault(seed, kind, hits_leader).expect("nothing is wrong");
        assert!(slowdown.is_bearable(), "{kind:?}: {slowdown:?}");
    }
}

#[test]
fn the_limits_hold_on_a_tree_of_large_znodes() {
    if let Err(failure) = on_large_tree(1, 10, |_| ()) {
        panic!("{}\n{}", failure.what, failure.story.join("\n"));
    }
}

/// `tests/regressions` shows that each does harm where its fix is taken out.
#[test]
fn what_has_once_done_harm_does_none() {
    for incident in INCIDENTS {
        if let Err(Failure { what, story, .. }) = incident.run(1, Mutant::Unmodified) {
            panic!("{}: {what}\n{}", incident.name, story.join("\n"));
        }
    }
}

/// More epochs have gone by than a history remembers, and what it remembers does not fit into a datagram.
#[test]
fn the_data_of_another_ensemble_are_refused_after_many_epochs_and_their_server_let_in_without_them()
{
    let options = Options {
        settings: Some(Settings {
            max_counter: 20,
            ..Settings::PLAIN
        }),
        ..Options::default()
    };
    let act = |world: &mut World| {
        while world.failure.is_none() && world.chronicle.epoch().0 < 80 {
            world.go(Duration::from_millis(100));
        }
        // It may come at an address of its own, too.
        let is_member = |world: &World| {
            let mut machines = world.machines.values();
            machines.any(|machine| machine.sid == 1 && machine.stranger.is_some())
        };
        while !is_member(world) {
            world.bring_stranger(1);
        }
        world.go(Duration::from_secs(5));
        world.adopt_strangers();
        world.recover();
    };
    if let Err(failure) = judge(1, &options, act) {
        panic!("{}\n{}", failure.what, failure.story.join("\n"));
    }
}

/// Nobody would elect the first server, if the others stood for election, too.
#[test]
fn the_server_that_is_named_leads_next() {
    assert_eq!(move_leader(1, 8).expect("nothing is wrong"), 8);
}

#[test]
fn another_leader_may_be_asked_for_at_any_time_whatever_goes_wrong() {
    for seed in 0..5 {
        if let Err(failure) = move_leader_in_turmoil(seed, 30) {
            panic!(
                "seed {seed}: {}\n{}",
                failure.what,
                failure.story.join("\n")
            );
        }
    }
}

/// What a write costs must not grow unnoticed. Whoever means it to writes down what there is now: `keepright-simulate --writes 5000`.
#[test]
fn a_thousand_writes_cost_no_more_flushes_and_datagrams_than_they_did() {
    let toll = toll(5000, Duration::ZERO).expect("nothing is wrong");
    let of_a_thousand = |count: usize| count * 1000 / toll.writes as usize;
    let costs = [toll.disk_calls, toll.datagrams, toll.bytes].map(of_a_thousand);
    assert!(
        costs[0] <= 33 && costs[1] <= 22 && costs[2] <= 450_000,
        "{costs:?}"
    );
}

/// What was forwarded to a leader that does nothing for a while is not lost. The others send some of it again, less and less often.
#[test]
fn a_pause_of_the_leader_makes_the_others_forward_few_writes_again() {
    let pauses = [0, 100].map(Duration::from_millis);
    let [without, with] = pauses.map(|pause| toll(5000, pause).expect("nothing is wrong"));
    let again = with.bytes.saturating_sub(without.bytes);
    assert!(again < without.bytes / 10, "{without:?}, {with:?}");
}
