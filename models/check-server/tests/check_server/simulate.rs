//! Tests `check-server simulate` as a program: its threads, its exit code and its replay command.

use crate::check;

/// Returns the output up to the elapsed time.
fn timeless(text: &str) -> &str {
    text.split_once("minutes").expect("the report has totals").0
}

#[test]
fn result_does_not_depend_on_the_number_of_threads() {
    // The last runs vary plans that the first ones have kept.
    let (one, code) = check("simulate --runs 72 --threads 1 --without servers");
    let (three, _) = check("simulate --runs 72 --threads 3 --without servers");
    assert_eq!(code, Some(0), "{one}");
    assert_eq!(timeless(&one), timeless(&three));
}

#[test]
fn failure_is_shrunk_and_can_be_repeated_and_replayed() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("run.json");
    let file = file.display();
    let (found, code) = check(&format!(
        "simulate --mutant no_trunc --only consistency --with Isolation \
         --without servers,limited,sites,applications --save {file}"
    ));
    assert_eq!(code, Some(0), "{found}");
    let broken = found
        .lines()
        .find(|line| line.starts_with("BROKEN: consistency"));
    let broken = broken.expect("the promise is violated");

    let command = found
        .lines()
        .find_map(|line| line.strip_prefix("  check-server "));
    let command = command.expect("a command repeats the run");
    assert!(check(command).0.contains(broken));
    let (unmodified, code) = check(&command.replace("--mutant no_trunc", ""));
    assert_eq!(code, Some(0), "{unmodified}");
    for fault in command.split([' ', '/']).filter(|part| part.contains(',')) {
        let (fewer, _) = check(&command.replacen(&format!("/{fault}"), "", 1));
        assert!(fewer.contains("was not caught"), "{fault}: {fewer}");
    }

    let (replayed, code) = check(&format!("replay {file}"));
    assert!(replayed.contains(broken), "{replayed}");
    assert_eq!(code, Some(1));
}

/// Repeats a run in which the explorer has found a bug.
fn assert_passes(plan: &str) {
    let (text, code) = check(&format!("simulate --plan {plan}"));
    assert_eq!(code, Some(0), "{text}");
}

#[test]
fn mutants_of_the_admission_rule_violate_the_promise() {
    for (mutant, seed) in [("peer_capacity_ignored", 4), ("low_space_never_clears", 5)] {
        let plan = format!("limited/{seed}/0");
        assert_passes(&plan);
        let (text, _) = check(&format!("simulate --mutant {mutant} --plan {plan}"));
        assert!(text.contains("BROKEN: capacity"), "{text}");
    }
}

#[test]
fn mutants_of_sessions_and_events_violate_their_promises() {
    let plan = "applications/67/4/DeadClient,2000,0,500,1,1,41768/KillAll,2100,0,100,1,1,1/\
                SilentClient,6000,0,1500,12,2500,41768";
    assert_passes(plan);
    for (mutant, promise) in [
        ("events_need_no_lease", "sessions"),
        ("new_leader_drops_deadlines", "expiry"),
        ("events_wait_for_renewal", "events"),
    ] {
        let (text, _) = check(&format!(
            "simulate --mutant {mutant} --only {promise} --plan {plan}"
        ));
        assert!(text.contains(&format!("BROKEN: {promise}")), "{text}");
    }
}

#[test]
fn mutants_violate_the_promises_about_disks_learners_and_leaders() {
    for (mutant, promise, plan) in [
        (
            "zk4643",
            "durability",
            "1/0/EditedFile,24051,0,5929,1,458,38647/Power,24342,2,18000,1,24,5667",
        ),
        ("zk4646", "durability", "1/0"),
        (
            "snapshot_not_sent",
            "catch_up",
            "12/0/Isolation,28153,0,18000,1,1488,64612",
        ),
        (
            "commit_waits_for_all",
            "stable_leader",
            "22/0/Power,29676,0,18000,1,67,64933",
        ),
    ] {
        let (text, _) = check(&format!(
            "simulate --mutant {mutant} --only {promise} --plan {plan}"
        ));
        assert!(text.contains(&format!("BROKEN: {promise}")), "{text}");
    }
}

/// A disk hangs during a counter rollover.
#[test]
fn learner_that_cannot_save_a_new_epoch_releases_its_clients() {
    let plan = "20338/4/StaleFile,968,0,4175,1,62,59781/StaleFile,1008,0,3,1,256,3809/\
                StaleFile,1865,1,2228,1,213,25265/StaleFile,6476,0,1604,1,40,56735/\
                HungDisk,15941,0,18000,1,525,25484";
    assert_passes(plan);
}

#[test]
fn short_session_keeps_its_connection_during_a_counter_rollover() {
    assert_passes(
        "20000035/4/EmptyDisk,2786,0,3913,1,293,64111/Connections,4493,1,384,17,89,44491/\
         StaleFile,7371,0,537,1,82,25958",
    );
}

/// A server gets a copy from its time as the sole voter.
#[test]
fn server_that_knows_none_of_the_other_voters_finds_the_leader() {
    let plan = "186/1/Reconfiguration,9695,0,2541,1,467,59076/OldCopy,14980,0,13367,1,43,24411";
    assert_passes(plan);
}

#[test]
fn voter_joins_a_prospective_leader_whose_promotion_it_has_missed() {
    assert_passes(
        "10018424/0/HungDisk,5477,1,4758,1,302,41326/\
         Reconfiguration,8698,0,1257,1,1089,49470/Power,9270,0,18000,1,13,774",
    );
}

/// The leader also has no link to one of its two followers.
#[test]
fn leader_whose_disk_hangs_during_synchronization_steps_down() {
    let plan = "3102390/0/SlowDisk,17875,0,15093,1,1158,1581/\
                SlowDisk,26841,0,3863,1,296,23134/SlowDisk,27212,0,51,1,349,22279/\
                EditedFile,28395,0,1692,1,425,20622/EditedFile,28759,0,96,1,4,35947/\
                HungDisk,30028,0,18000,1,636,20521/Links,30050,0,18000,1,54,53072";
    assert_passes(plan);
}

#[test]
fn server_that_returns_with_a_later_epoch_may_cause_a_short_election() {
    assert_passes(
        "servers/limited/4233398098854588/2/SlowDisk@Site,2381,0,2304,1,0,52111/\
         LossyLinks,3762,0,8640,1,161,46290/Isolation@Leader,4323,0,700,1,0,34533/\
         NarrowLinks@Site,7685,0,4409,1,0,34183/Restart@Leader,10593,0,700,1,0,28094/\
         LossyLinks,13385,0,2309,1,99,58893/HungDisk@Site,13870,0,2617,1,0,35897/\
         GreedyClient,14366,0,5708,1,157,2626/Isolation@Leader,14729,1,18000,1,24,38521/\
         Isolation@Leader,14960,0,2000,1,0,28477/Pause,15714,4,18000,1,133,15772",
    );
}

/// The client sends no ping while it waits for a response, and each lease ends before it arrives.
#[test]
fn silent_session_ends_although_late_grants_keep_arriving() {
    assert_passes(
        "applications/86312665220618/2/NarrowLinks,1271,3,4069,1,947,34503/\
         NarrowLinks,6152,2,5800,1,33,19612",
    );
}

#[test]
fn replaced_disk_does_not_serve_in_place_of_its_successor() {
    assert_passes(
        "4015037/0/HungDisk,810,0,5314,1,99,40925/\
         EmptyDisk,2565,0,84,1,174,28937/OldDisk,3154,0,91,1,70,30633/\
         EmptyDisk,4128,0,2947,1,296,50623",
    );
}

#[test]
fn follower_discards_a_tail_that_the_peers_can_no_longer_acknowledge() {
    assert_passes(
        "17001124/3/Corruption,957,1,3938,1,243,38684/Corruption,1337,0,1380,1,1278,13864/\
         Reconfiguration,1441,1,1125,1,67,3069/Reconfiguration,1519,0,2975,1,318,63169/\
         Reconfiguration,1802,0,820,1,902,62956/Corruption,2174,0,301,1,66,60860/\
         Corruption,2906,1,3853,1,60,44920/Corruption,5185,0,4285,1,52,63258/\
         Corruption,6349,0,868,1,26,9319",
    );
}

#[test]
fn vote_for_an_unknown_server_ends_when_that_server_withdraws() {
    assert_passes(
        "18000612/1/Reconfiguration,2175,0,70,1,97,20941/KillAll,5664,0,488,1,1335,32066/\
         KillAll,16284,0,4111,1,209,3588/KillAll,25957,1,81,1,279,205/\
         Reconfiguration,26550,0,651,1,345,40257",
    );
}

#[test]
fn replaced_disk_does_not_win_an_election() {
    assert_passes(
        "4031594/0/EmptyDisk,3106,0,1749,1,73,41167/\
         Pause,9555,0,5274,1,684,29880/Pause,9680,1,5922,1,75,60648/\
         OldDisk,9705,0,4547,1,267,9806/Links,11002,0,18000,1,193,48421",
    );
}

#[test]
fn server_that_is_many_epochs_behind_provides_the_last_copy() {
    assert_passes(
        "14005714/2/EditedFile,4700,0,3608,1,63,54657/EditedFile,7707,0,4165,1,382,11976/\
         StaleFile,8299,0,11464,1,110,49720/Power,8956,1,19414,1,32,16549/\
         Reconfiguration,14607,0,3782,1,100,40835/Corruption,18063,1,76,1,3,62684",
    );
}

#[test]
fn server_that_has_missed_its_promotion_joins_an_earlier_round() {
    assert_passes(
        "4019650/1/Reconfiguration,4114,1,2179,1,786,24539/\
         DegradedNetwork,4531,0,16985,1,759,28650/SilentClient,6145,1,1090,1,79,5238/\
         SilentClient,6936,1,88,1,211,35259/EditedFile,7762,1,172,1,30,17552/\
         Reconfiguration,8755,0,4971,1,66,32334/SilentClient,9693,0,14863,1,57,17390/\
         Reconfiguration,10042,0,1730,1,162,26597/Power,10712,1,321,24,76,56137/\
         Reconfiguration,13782,0,17172,1,85,2459/HungDisk,15234,0,18000,1,54,57658",
    );
}

#[test]
fn slow_prospective_leader_gives_way_to_a_healthy_candidate() {
    assert_passes(
        "21001206/0/HungDisk,7910,1,5726,8,214,37202/HungDisk,18069,0,3451,4,108,41063/\
         Power,21644,0,13723,1,84,19127/Links,27084,0,1466,4,186,688",
    );
}

#[test]
fn election_waits_for_an_observer_that_has_been_promoted() {
    assert_passes(
        "21004226/0/Restart,2380,0,29,9,834,2496/KillAll,4406,0,3918,1,39,53608/\
         Reconfiguration,5793,0,472,1,62,58249/Reconfiguration,6427,0,3480,1,82,7245/\
         KillAll,8260,1,4308,1,91,57426/Kill,10744,1,18000,1,87,47036",
    );
}

#[test]
fn learner_leaves_a_leader_that_cannot_reach_the_new_voters() {
    assert_passes(
        "22001184/0/Reconfiguration,9223,0,2790,1,1362,61126/\
         Reconfiguration,22240,0,4316,1,304,10065/KillAll,26846,1,16914,1,63,27735/\
         Reconfiguration,27964,0,89,1,1151,36874/Links,29556,1,18000,1,151,40063",
    );
}

#[test]
fn simulation_that_reaches_its_time_limit_is_incomplete() {
    let (text, code) = check("simulate --runs 1000000000 --max-time 1 --threads 1");
    assert!(text.contains("INCOMPLETE: "), "{text}");
    assert_eq!(code, Some(1));
}

#[test]
fn invalid_arguments_are_rejected_with_a_hint() {
    for (arguments, expected) in [
        ("simulate --mutant no_trunk", "no_trunc"),
        ("simulate --only session", "sessions"),
        ("simulate --shard 4/3", "with I from 1 to N"),
        ("simulate --runs 1 --shard 1/4", "this shard has no runs"),
        ("simulate --seed 18446744073709551615", "reduce --seed"),
        ("simulate --plan 1", "SEED/CLIENTS"),
        ("simulate --plan 1/1/Pause,5", "is not a fault"),
        ("simulate --plan 1/1/NewKey,1,0,1,1,1,1", "does not apply"),
        ("explore simulation", "needs --plan"),
        (
            "explore zab --plan 1/1",
            "only to check-server explore simulation",
        ),
    ] {
        let (text, code) = check(arguments);
        assert!(text.contains(expected), "{arguments}: {text}");
        assert_eq!(code, Some(2), "{arguments}");
    }
}

#[test]
fn run_that_cannot_be_repeated_fails_the_simulation() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("results.json");
    let name = file.to_str().expect("text");
    check(&format!("simulate --runs 1 --results {name}"));
    let results = std::fs::read_to_string(&file).expect("the results");
    let changed = results.replace(r#""unrepeatable":[]"#, r#""unrepeatable":["A difference"]"#);
    std::fs::write(&file, changed).expect("the file is writable");
    let (text, code) = check(&format!("merge {name}"));
    assert!(text.contains("A difference"), "{text}");
    assert!(text.contains("FAILED: two runs"), "{text}");
    assert_eq!(code, Some(1));
}

#[test]
fn merged_shards_are_reported_as_one_simulation() {
    let directory = tempfile::tempdir().expect("a directory");
    let files = [1, 2, 3].map(|shard| {
        let file = directory.path().join(format!("{shard}.json"));
        let file = file.to_str().expect("text").to_owned();
        let (text, code) = check(&format!(
            "simulate --runs 7 --shard {shard}/3 --results {file}"
        ));
        assert_eq!(code, Some(0), "{text}");
        file
    });
    let (whole, _) = check("simulate --runs 7");
    let (merged, code) = check(&format!("merge {}", files.join(" ")));
    assert_eq!(timeless(&merged), timeless(&whole));
    assert_eq!(code, Some(0));

    for [one, other] in [[0, 1], [0, 2], [1, 2]] {
        let (missing, code) = check(&format!("merge {} {}", files[one], files[other]));
        assert!(missing.contains("INCOMPLETE: "), "{missing}");
        assert_eq!(code, Some(1));
    }
    let (twice, code) = check(&format!("merge {0} {0}", files[0]));
    assert!(twice.contains("overlap"), "{twice}");
    assert_eq!(code, Some(2));
}

#[test]
fn pause_of_an_isolated_leader_is_not_the_cause_of_the_next_election() {
    assert_passes(
        "19003058/3/Isolation,1876,0,2730,8,557,10180/Pause@Leader,2373,0,700,16,3000,35069",
    );
}

#[test]
fn repair_need_not_succeed_over_lossy_links() {
    assert_passes(
        "servers/limited/tuned/19200674/3/LossyLinks,9704,4,18573,1,13,12351/\
         LossyLinks,19955,2,19099,1,36,34995/Corruption,27429,2,98,1,1380,14082",
    );
}

#[test]
fn abandoned_handshake_may_wait_for_a_descriptor() {
    assert_passes(
        "servers/sites/4116165308710954/0/CorruptMemory,1335,0,950,1,42,31380/\
         Descriptors,7705,2,17661,1,330,21996/Connections,9588,0,1352,1,178,26885",
    );
}

#[test]
fn session_that_is_upgraded_during_an_outage_keeps_its_connection() {
    assert_passes(
        "86312665220990/1/Links,2112,1,860,1,100,41772/Links@Leader,4448,3,3236,4,960,31176/\
         Links,7717,0,10730,1,362,746",
    );
}

#[test]
fn session_of_a_dead_client_with_a_full_socket_expires() {
    assert_passes(
        "servers/applications/2903179778851114/4/NonReadingClient,693,0,5576,1,248,62778/\
         DeadClient@Leader,5311,0,16346,1,6,22640",
    );
}

#[test]
fn failed_write_of_a_forgotten_epoch_is_a_last_copy() {
    assert_passes(
        "servers/drift/applications/tuned/2903179778855096/4/RollingRestart,614,1,5278,1,83,6523/\
         Isolation,1500,1,1047,6,296,36124/DiskError,1856,1,3097,1,509,8267/\
         HalfRequest,1921,0,3692,1,63,60084/ClientPartition,2290,4,1121,1,96,23341/\
         MoveLeader,2607,2,1,1,399,43460/DiskError,2834,1,1214,1,42,29930/\
         NonReadingClient@Leader,3789,2,637,1,15,48009/MoveLeader,4100,3,1132,1,649,60965/\
         Corruption,4763,3,424,1,383,31907/EmptyDisk@Leader,4876,2,348,1,73,21112/\
         EmptyDisk,5610,1,1276,1,382,11303/WrongDirectory,5882,1,3133,1,88,44909/\
         EmptyDisk,6609,1,742,1,84,15623/Connections,6626,3,4,1,12,58219/\
         HalfRequest,6847,1,1843,1,13,54582/WrongDirectory@Leader,7115,0,5994,1,277,43872/\
         RollingRestart@Leader,7316,3,913,1,13,55065/Descriptors,7696,1,18,1,127,11707/\
         DiskError,7724,0,7784,1,216,19215/Isolation,8087,3,1153,1,541,56725/\
         Corruption,10235,4,4126,1,765,13757",
    );
}
