//! Tests of private parts of the protocols. The other tests are in
//! `models/check-server/tests/models/protocols.rs`.

use super::acceptor::{Acceptor, Ballot, Value, Vote};
use super::bounds::Bounds;
use super::environment::{Action, Ensemble, World};
use super::multi_paxos::MultiPaxos;
use super::paxos::Paxos;
use super::protocol::Protocol;
use super::raft::Raft;
use super::two_phase::TwoPhase;
use keepright_engine::search::engine::{self, Limits, Progress};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng};
use stateright::actor::Id;
use stateright::{Checker, Model};

const LIMITS: Limits = Limits::none_in_tests(2);

#[test]
fn acceptor_promises_only_newer_ballots() {
    let ballot = |round, proposer| Ballot {
        round,
        proposer: Id::from(proposer),
    };
    let vote = |ballot| Vote {
        ballot,
        value: Value(1),
    };
    let mut acceptor = Acceptor::default();
    assert!(acceptor.prepare(ballot(1, 1)));
    assert!(
        acceptor.prepare(ballot(1, 1)),
        "repeating a ballot is allowed"
    );
    assert!(!acceptor.prepare(ballot(1, 0)));
    assert!(!acceptor.accept(vote(ballot(1, 0))));
    assert!(
        acceptor.accept(vote(ballot(2, 0))),
        "a newer ballot needs no prepare"
    );
    assert_eq!(acceptor.promised, Some(ballot(2, 0)));
    assert!(
        !acceptor.accept(vote(ballot(1, 1))),
        "the ballot was preempted"
    );
}

#[test]
fn obsolete_messages_never_have_an_effect() {
    obsolete_for_ever::<Paxos>(Bounds::roles(2, 3).timeouts(3).crashes(2));
    let servers = Bounds::servers(3).writes(2).timeouts(4).crashes(2);
    obsolete_for_ever::<MultiPaxos>(servers);
    obsolete_for_ever::<Raft>(servers);
}

/// Checks in random walks that delivering a message that was dropped as obsolete has no effect.
fn obsolete_for_ever<P: Protocol>(bounds: Bounds) {
    let model = Ensemble::<P>::new(bounds, None, Vec::new(), false);
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut asked = 0;
    for _ in 0..200 {
        let mut world = model.first();
        let mut obsolete = Vec::new();
        for _ in 0..60 {
            let mut steps: Vec<(Action<P>, World<P>)> = Vec::new();
            for action in model.candidate_actions(&world) {
                let next = model.step(&world, &action).filter(|next| *next != world);
                steps.extend(next.map(|next| (action, next)));
            }
            if steps.is_empty() {
                break;
            }
            let (action, all) = steps.swap_remove(rng.next_u32() as usize % steps.len());
            let Some(next) = model.act(&world, &action) else {
                continue;
            };
            let dropped = all
                .network
                .into_iter()
                .filter(|e| !next.network.contains(e));
            obsolete.extend(dropped);
            world = next;
            // The model keeps messages to a crashed server, even if they are obsolete.
            if world.down() > 0 {
                continue;
            }
            for envelope in &obsolete {
                let after = model.act(&world, &Action::Deliver(*envelope));
                assert_eq!(after, None, "{envelope:?} in {world:?}");
                asked += 1;
            }
        }
    }
    assert!(asked > 10_000, "{asked}");
}

#[test]
fn the_engine_counts_what_stateright_counts() {
    let ids = || TwoPhase::INVARIANTS.iter().map(|known| known.id).collect();
    let model = || Ensemble::<TwoPhase>::new(TwoPhase::INFO.bounds[0], None, ids(), true);
    let ours = engine::search(&model(), LIMITS, &Progress::default());
    let theirs = model().checker().spawn_bfs().join();
    assert_eq!(ours.distinct, theirs.unique_state_count());
    assert_eq!(ours.generated, theirs.state_count());
}
