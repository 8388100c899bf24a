//! Decisions of discovery that small models do not depend on.

use super::*;
use crate::testing::{ALL, Numbers, at, history, started, term};
use crate::{DiskState, Msg};
use stateright::actor::Command;

const ME: ServerId = ServerId(1);
const LEADER: ServerId = ServerId(2);

/// Server 1 after server 2, which it follows, has proposed an epoch; and how it has reacted. It had accepted one epoch, and taken over another.
fn proposed(epoch: u32, accepted: u32, current: u32, votes: bool) -> (State<Numbers>, StepOutcome) {
    let (mut zab, mut s) = started();
    if !votes {
        let voters: ServerSet = [2, 3, 4].map(ServerId).into_iter().collect();
        zab = Zab::new(crate::Config::new(types::quorum::Membership::majority(
            voters,
        )));
    }
    s.storage.accepted_epoch = Epoch(accepted);
    s.storage.current_epoch = Epoch(current);
    let mut out = Out::new();
    zab.follow(ME, &mut s, LEADER, Round::default(), &mut out);
    let mut s = Cow::Owned(s);
    let had = StateSummary {
        current_epoch: Epoch(current),
        last_zxid: Zxid::ZERO,
    };
    let proposal = (Epoch(epoch), EpochId::NONE);
    let lineage = Lineage::default();
    let reaction = zab.on_new_epoch(ME, &mut s, LEADER, proposal, had, &lineage, &mut out);
    (s.into_owned(), reaction)
}

#[test]
fn an_epoch_is_promised_once() {
    let promises = |epoch, accepted| {
        let (s, reaction) = proposed(epoch, accepted, 1, true);
        assert_eq!(reaction, StepOutcome::Handled);
        assert_eq!(s.storage.accepted_epoch, Epoch(epoch));
        s.follower().is_some_and(|follower| follower.promised)
    };
    assert!(promises(3, 2));
    // Perhaps to another leader, before it was restarted.
    assert!(!promises(2, 2));
}

#[test]
fn who_observes_does_not_go_back_to_an_earlier_epoch_either() {
    let follows = |epoch| {
        let (s, reaction) = proposed(epoch, 2, 2, false);
        let epoch = s.follower().and_then(|follower| follower.epoch);
        (epoch.is_some(), reaction)
    };
    let refused = StepOutcome::Ignored(Ignored::LaterEpochAccepted);
    assert_eq!(follows(1), (false, refused));
    assert_eq!(follows(2), (true, StepOutcome::Handled));
}

/// What a server says of a history of these transactions of epoch 1, in an ensemble that knows their names. The leader has those up to `common`.
fn report(txns: &[u8], incarnation: u64, common: Zxid) -> Report<Numbers> {
    let mut begun = term(1, Zxid::ZERO, &[]);
    begun.id.incarnation = incarnation;
    let last_zxid = at(txns.len() as u32);
    let difference = history(txns).difference(common, last_zxid);
    Report {
        promised: true,
        current_epoch: Epoch(1),
        last_zxid,
        lineage: Lineage::of(vec![begun]),
        disk_state: DiskState::Intact,
        incarnation: 0,
        newer: difference.map(Box::new),
    }
}

/// Whether server 1 of `size`, which has one transaction, begins epoch 2 when these have promised it; and how many transactions it has then.
fn begins(size: u8, reports: &[(u8, Report<Numbers>)], durable: bool) -> Option<usize> {
    let voters: ServerSet = (1..=size).map(ServerId).collect();
    let membership = types::quorum::Membership::majority(voters);
    let zab = Zab::new(crate::Config::new(membership));
    let (_, mut s) = started();
    let own = report(&[1], 7, at(1));
    s.storage.history = history(&[1]);
    s.storage.lineage = own.lineage.clone();
    s.storage.current_epoch = Epoch(1);
    s.storage.accepted_epoch = Epoch(2);
    s.durable = DurableMark::from(&s.storage);
    if !durable {
        s.durable.accepted_epoch = Epoch(1);
    }
    let reports = reports.iter().cloned();
    s.role = Role::Leading(Leader {
        round: Round::default(),
        active: voters,
        serving: false,
        own_summary: own.summary(),
        own_lineage: own.lineage,
        stage: Stage::NewEpoch {
            epoch: Epoch(2),
            reports: reports.map(|(peer, has)| (ServerId(peer), has)).collect(),
        },
    });
    let _ = zab.conclude_discovery(ME, &mut s, &mut Out::new());
    let has_begun = matches!(s.leading()?.stage, Stage::Broadcast(_));
    has_begun.then(|| s.storage.history.entries().len())
}

#[test]
fn a_leader_begins_its_epoch_when_its_own_promise_is_durable() {
    let same = || [(2, report(&[1], 7, at(1)))];
    assert_eq!(begins(3, &same(), true), Some(1));
    assert_eq!(begins(3, &same(), false), None);
}

#[test]
fn an_epoch_goes_on_from_the_most_recent_history_that_a_quorum_can_go_on_with() {
    let same = || report(&[1], 7, at(1));
    let longer = [(2, report(&[1, 2, 3], 7, at(1))), (3, same())];
    assert_eq!(begins(5, &longer, true), Some(3));
    let [first, second] = [&[1, 2, 3][..], &[1, 2]].map(|txns| report(txns, 7, at(1)));
    let three = [(2, first), (3, second), (4, same())];
    assert_eq!(begins(5, &three, true), Some(3));
    // That of another line of servers, which began the same number.
    let foreign = [
        (2, report(&[8, 9, 9], 8, Zxid::ZERO)),
        (3, same()),
        (4, same()),
    ];
    assert_eq!(begins(5, &foreign, true), Some(1));
}

#[test]
fn without_the_voters_that_the_most_recent_history_names_no_older_one_takes_its_place() {
    let of_another = report(&[1, crate::testing::ANOTHER], 7, at(1));
    let reports = [(2, of_another), (3, report(&[1], 7, at(1)))];
    assert_eq!(begins(3, &reports, true), None, "server 9 is needed");
}

#[test]
fn the_history_of_a_server_without_a_vote_is_taken_over_if_it_says_that_it_has_one() {
    let (zab, s) = started();
    let may =
        |peer, txns: &[u8]| zab.may_be_taken_over(&s, ServerId(peer), &report(txns, 7, Zxid::ZERO));
    assert!(may(3, &[1]) && !may(9, &[1]));
    // It proposes server 9 as the only voter.
    assert!(may(9, &[crate::testing::ANOTHER]) && !may(8, &[ALL]));
    // By that history server 3 has none any more; as far as the leader knows it has.
    assert!(may(3, &[crate::testing::ANOTHER, crate::testing::IN_FORCE]));
}

#[test]
fn the_leaders_own_history_is_as_recent_as_it_was() {
    let had = StateSummary {
        current_epoch: Epoch(3),
        last_zxid: at(4),
    };
    assert_eq!(Source::<Numbers>::Leader(had).summary(), had);
}

#[test]
fn what_is_said_of_a_history_ends_with_it() {
    let (_, mut s) = started();
    let [first, next] = [term(1, Zxid::ZERO, &[1]), term(2, at(2), &[1])];
    s.storage.history = history(&[1, 2]);
    s.storage.lineage = Lineage::of(vec![first, next]);
    assert_eq!(s.storage.known_lineage().records(), [first]);
}

/// A learner in epoch 1 whose leader has sent it a snapshot up to transaction 7, and the terms up to the leader's own.
fn sent_a_snapshot(
    zab: &Zab<Numbers>,
    mut s: State<Numbers>,
    terms: &[crate::EpochRecord],
) -> State<Numbers> {
    let mut out = Out::new();
    zab.follow(ME, &mut s, LEADER, Round::default(), &mut out);
    let mut s = Cow::Owned(s);
    let (epoch, lineage) = (Epoch(1), Lineage::of(terms.to_vec()));
    let proposal = (epoch, EpochId::NONE);
    let had = StateSummary::default();
    let reaction = zab.on_new_epoch(ME, &mut s, LEADER, proposal, had, &lineage, &mut out);
    assert_eq!(reaction, StepOutcome::Handled);
    // The leader has served for a while, and does not keep what it began with.
    let step = Difference::Snap {
        snapshot: crate::Snapshot {
            zxid: at(7),
            state: 3,
        }
        .into(),
        entries: Vec::new(),
    };
    let reaction = zab.on_sync(ME, &mut s, LEADER, epoch, step, &lineage, &mut out);
    assert_eq!(reaction, StepOutcome::Handled);
    s.into_owned()
}

#[test]
fn a_learner_does_not_send_back_what_its_leader_has_sent() {
    let (zab, s) = started();
    let mut s = sent_a_snapshot(&zab, s, &[]);
    let mut out = Out::new();
    let saved = s.pending.len();
    let reaction = zab.on_saved(ME, &mut s, saved, &mut out);
    assert_eq!(reaction, StepOutcome::Handled);
    let said = out.iter().find_map(|command| match command {
        Command::Send(
            _,
            Msg::Peer(Message::AckEpoch(crate::AckEpoch {
                last_zxid, newer, ..
            })),
        ) => Some((*last_zxid, newer.is_some())),
        _ => None,
    });
    assert_eq!(said, Some((at(7), false)));
}

#[test]
fn the_leaders_own_term_comes_with_its_epoch() {
    let terms = [term(0, Zxid::ZERO, &[1]), term(1, at(7), &[1])];
    let known = |current| {
        let (zab, mut s) = started();
        s.storage.accepted_epoch = Epoch(1);
        s.storage.current_epoch = Epoch(current);
        let s = sent_a_snapshot(&zab, s, &terms);
        s.storage.lineage.records().len()
    };
    assert_eq!((known(0), known(1)), (1, 2));
}

/// It was sent a snapshot in this epoch, gave up before it had taken the epoch over, and comes back. Its current epoch is an early one, so
/// what the leader had before the epoch counts as more recent, and ends earlier.
#[test]
fn who_has_a_part_of_the_epoch_already_is_one_with_its_leader() {
    let (zab, mut s) = started();
    let zxid = |epoch, counter| Zxid::new(Epoch(epoch), counter);
    let before = term(2, at(3), &[1, 2, 3]);
    let epoch = term(3, zxid(2, 4), &[1, 2, 3]);
    let snapshot = crate::Snapshot {
        zxid: zxid(3, 5),
        state: 3,
    };
    s.committed = snapshot.zxid;
    s.storage.history = crate::History::from_snapshot(snapshot);
    s.storage.lineage = Lineage::of(vec![before, epoch]);
    s.storage.current_epoch = Epoch(1);
    let mut out = Out::new();
    zab.follow(ME, &mut s, LEADER, Round::default(), &mut out);
    let mut s = Cow::Owned(s);
    let had = StateSummary {
        current_epoch: Epoch(2),
        last_zxid: zxid(2, 4),
    };
    let (proposal, lineage) = ((Epoch(3), epoch.id), Lineage::of(vec![before]));
    let reaction = zab.on_new_epoch(ME, &mut s, LEADER, proposal, had, &lineage, &mut out);
    assert_eq!(reaction, StepOutcome::Handled);
    assert_eq!(s.diverged().len(), 0);
}
