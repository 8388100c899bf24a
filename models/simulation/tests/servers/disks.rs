//! Disks that hang, are slow, lose power or corrupt their records.

use super::{Ensemble, FIVE, Settings, USUAL};
use keepright_properties::Mutant;
use keepright_types::Zxid;
use keepright_types::rng::Rng;

const RECORDS: usize = 4;
/// Each of three servers has one bit of a combination for each record.
const COMBINATIONS: u64 = 1 << (3 * RECORDS);

fn hang_leader_and_successor(mutant: Mutant) {
    let mut ensemble = Ensemble::serving(Settings { mutant, ..FIVE }, 1);
    let followers = ensemble.learners();
    let hung = [ensemble.leader(), followers[3]];
    ensemble.connect(followers[0]);
    hung.iter()
        .for_each(|sid| ensemble.hang_disk_ms(*sid, 60_000));
    for round in 0..40 {
        if round == 20 {
            ensemble.kill(hung[0]);
        }
        ensemble.assert_write_within(100, 2000);
        ensemble.run_ms(100);
    }
    assert!(!hung.contains(&ensemble.leader()));
}

#[test]
fn servers_with_hung_disks_do_not_lead() {
    hang_leader_and_successor(Mutant::Unmodified);
    assert!(
        std::panic::catch_unwind(|| hang_leader_and_successor(Mutant::StalledDiskLeads)).is_err()
    );
}

#[test]
fn uniformly_slow_disks_cause_no_election_and_prevent_none() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    let epoch = ensemble.epoch();
    ensemble
        .sids()
        .for_each(|sid| ensemble.slow_disk_ms(sid, 3000));
    for _ in 0..10 {
        ensemble.assert_write_within(100, 7000);
    }
    assert_eq!(ensemble.epoch(), epoch);
    ensemble.sids().for_each(|sid| ensemble.restart(sid));
    ensemble.assert_all_serve_within(15_000);
}

#[test]
fn leader_that_cannot_commit_stops_serving() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    let leader = ensemble.leader();
    ensemble
        .learners()
        .into_iter()
        .for_each(|sid| ensemble.hang_disk_ms(sid, 60_000));
    ensemble.write(100);
    ensemble.within(11_000, |it| !it.serves(leader));
}

/// Cuts the power during every `step`th disk call of a first start and of the following writes.
fn cut_power(step: usize) {
    let settings = Settings {
        adjust: |_, service| service.snap_count = 10,
        ..USUAL
    };
    for (sid, call) in (1..=3)
        .flat_map(|sid| (0..120).map(move |call| (sid, call)))
        .step_by(step)
    {
        let mut ensemble = Ensemble::new(settings, call as u64);
        ensemble.cut_power_at(sid, call);
        ensemble.within(5000, |it| it.serves(sid) || it.has_disk_failed());
        ensemble.connect(sid);
        ensemble.within(5000, |it| {
            it.write(1500);
            it.has_disk_failed()
        });
        ensemble.assert_all_serve_within(15_000);
        assert!(ensemble.can_commit(ensemble.leader()));
        ensemble.disconnect();
        ensemble.audit();
    }
}

#[test]
fn power_loss_during_a_disk_call_loses_no_commit() {
    cut_power(13);
}

#[test]
#[ignore = "slow; cargo xtask overnight runs it"]
fn power_loss_during_any_disk_call_loses_no_commit() {
    cut_power(1);
}

/// Makes the experiment of "Protocol-Aware Recovery for Consensus-Based Storage" (FAST 2018).
/// Either all servers serve all records, or none serves and each reports exactly the lost ones.
/// Returns whether each record has an intact copy.
fn corrupt_copies(combination: &u64) -> bool {
    let mut rng = Rng::new(*combination);
    let mut ensemble = Ensemble::serving(USUAL, *combination);
    let zxids = [(); RECORDS].map(|()| {
        if rng.one_in(6) {
            ensemble.sids().for_each(|sid| ensemble.restart(sid));
            ensemble.assert_all_serve_within(5000);
            ensemble.connect(1);
        }
        ensemble.write(1200);
        ensemble.run_ms(50);
        ensemble.committed()
    });
    let select = |bits: u64| {
        Vec::from_iter(
            (0..RECORDS)
                .filter(|it| bits >> it & 1 == 1)
                .map(|it| zxids[it]),
        )
    };
    let bits = |sid: u8| combination >> (usize::from(sid - 1) * RECORDS);
    ensemble
        .sids()
        .for_each(|sid| ensemble.corrupt(sid, &select(bits(sid)), &mut rng));
    ensemble.sids().for_each(|sid| ensemble.start(sid));
    let lost = select(bits(1) & bits(2) & bits(3));
    if lost.is_empty() {
        ensemble.assert_all_serve_within(10_000);
        assert!(ensemble.can_commit(ensemble.leader()));
        assert!(
            ensemble
                .sids()
                .all(|sid| ensemble.writes(sid) == RECORDS as i32)
        );
        ensemble.disconnect();
        ensemble.audit();
        return true;
    }
    for _ in 0..300 {
        ensemble.run_ms(10);
        assert!(!ensemble.sids().any(|sid| ensemble.serves(sid)));
    }
    for sid in ensemble.sids() {
        let (replica, state) = ensemble.replica(sid).expect("the server runs");
        let gaps = replica.quorum(state).lost;
        let is_reported = |zxid: &&Zxid| {
            gaps.iter()
                .any(|it| it.after < **zxid && **zxid <= it.through)
        };
        assert!(
            zxids.iter().filter(is_reported).eq(&lost),
            "{combination:012b}: {gaps:?}"
        );
        assert!(
            gaps.iter().all(|it| lost.contains(&it.through)),
            "{combination:012b}: {gaps:?}"
        );
    }
    false
}

#[test]
fn corrupt_copies_are_repaired_or_reported() {
    let repaired = (0..COMBINATIONS).step_by(91).filter(corrupt_copies).count();
    assert!((10..40).contains(&repaired), "{repaired}");
}

#[test]
#[ignore = "slow; cargo xtask overnight runs it"]
fn all_combinations_of_corrupt_copies_are_repaired_or_reported() {
    assert_eq!((0..COMBINATIONS).filter(corrupt_copies).count(), 2401);
}
