//! The decisions of one edge, one at a time. A whole ensemble gets over most wrong ones, only later or at a higher cost.

use super::scene::*;
use super::*;
use crate::transport::Request;
use crate::transport::links::BEAT;
use service::requests::forward::{Forward, StreamId};
use types::quorum::Membership;
use types::{Epoch, Zxid};
use zab::{History, PeerState, Snapshot, Vote};

/// What fills the queue of a peer, and what is too long to be encoded at once, in bytes.
const FULL: usize = 16 << 20;
const LONG: usize = 1 << 20;

/// Whether a message is sent when it is said first, and when it is repeated.
fn passes(scene: &Scene, message: &PeerMsg) -> [bool; 2] {
    let (feed, transport) = (&scene.edge.feed, &scene.edge.transport);
    [false, true].map(|repeats| feed.passes(&scene.state(), transport, PEER, message, repeats))
}

#[test]
fn nothing_is_repeated_to_a_busy_peer_and_nothing_long_is_sent_to_a_full_queue() {
    let forward = PeerMsg::Forward(Forward {
        stream: StreamId::default(),
        began: EPOCH,
        first: 1,
        writes: Vec::new(),
    });
    for (queued, first, again) in [(0, true, true), (LARGE, true, false), (FULL, false, false)] {
        let mut scene = Scene::leading();
        scene.occupy(queued);
        assert_eq!(passes(&scene, &forward), [first, again]);
        assert_eq!(passes(&scene, &proposal(1, 0)), [first, again]);
        assert_eq!(passes(&scene, &sync(0)), [first, first]);
    }
}

#[test]
fn a_proposal_is_not_sent_while_it_is_on_its_way_nor_to_who_is_given_up() {
    let mut scene = Scene::leading();
    scene.say(&proposal(1, LARGE));
    assert_eq!(passes(&scene, &proposal(1, LARGE)), [false, false]);
    scene.leader().active = ServerSet::EMPTY;
    scene.say(&proposal(2, 0));
    assert_eq!(scene.sent(), []);
}

#[test]
fn proposals_are_repeated_only_to_who_has_acknowledged_nothing_since_the_last_time() {
    let mut scene = Scene::leading();
    for _ in 0..2 {
        scene.acked().insert(PEER, zxid(1));
        assert_eq!(passes(&scene, &proposal(2, 0)), [true, false]);
        scene.edge.on_repeated(&scene.state());
        assert_eq!(passes(&scene, &proposal(2, 0)), [true, true]);
        scene.acked().clear();
        assert_eq!(passes(&scene, &proposal(2, 0)), [true, true]);
        scene.edge.on_repeated(&scene.state());
    }
}

#[test]
fn who_comes_back_is_no_stranger_until_it_has_acknowledged_and_is_given_up_again() {
    let is_stranger = |scene: &Scene, peer| scene.edge.feed.is_stranger(&scene.state(), peer);
    for report in [follower_info(), ack_epoch()] {
        let mut scene = Scene::leading();
        scene.hear(&report);
        assert!(!is_stranger(&scene, PEER));
        scene.leader().active = ServerSet::EMPTY;
        assert!(is_stranger(&scene, PEER));
        scene.hear(&report);
        assert!(!is_stranger(&scene, PEER));
        scene.hear(&ack(EPOCH));
        assert!(is_stranger(&scene, PEER));
    }
    let scene = Scene::following();
    assert!(!is_stranger(&scene, PEER) && is_stranger(&scene, OTHER));
}

fn accepted(through: u64) -> PeerMsg {
    let stream = StreamId::default();
    PeerMsg::Accepted { stream, through }
}

/// A leader with five transactions, of which the second is large, is asked for those from 2 to 4: which it sends.
fn answered(change: impl FnOnce(&mut Scene, &mut Request)) -> Vec<u32> {
    let mut scene = Scene::leading();
    for (counter, bytes) in (1..).zip([0, LARGE, 0, 0, 0]) {
        scene.append(counter, bytes);
    }
    scene.acked().insert(PEER, zxid(1));
    let mut request = Request {
        epoch: EPOCH,
        after: zxid(1),
        through: zxid(4),
        room: 1000,
    };
    change(&mut scene, &mut request);
    scene.peer.ask(ME, request);
    scene.receive();
    scene.say(&accepted(1));
    let sent = scene.sent();
    assert_eq!(sent[0], accepted(1), "answers could leave it no room");
    assert_eq!(scene.edge.transport.counters().dropped, 0);
    let tags = sent.iter().filter_map(feed::tag);
    tags.map(|tag| Zxid(tag).counter()).collect()
}

#[test]
fn a_request_is_answered_as_far_as_there_is_room() {
    assert_eq!(answered(|_, _| ()), [3, 4, 2]);
    assert_eq!(answered(|_, request| request.room = 1), [3, 2]);
    assert_eq!(
        answered(|scene, _| scene.say(&proposal(3, LARGE))),
        [4, 3, 2]
    );
    assert!(answered(|scene, _| scene.occupy(FULL)).is_empty());
}

#[test]
fn only_what_the_actor_has_sent_and_still_has_is_sent_again() {
    assert!(answered(|_, request| request.epoch = Epoch(1)).is_empty());
    assert!(answered(|_, request| request.after = Zxid::ZERO).is_empty());
    assert!(answered(|scene, _| scene.leader().active = ServerSet::EMPTY).is_empty());
    let compacted = answered(|scene, _| {
        let (zxid, state) = (zxid(2), Default::default());
        scene.storage.history = History::from_snapshot(Snapshot { zxid, state });
        scene.append(3, 0);
    });
    assert!(compacted.is_empty());
}

#[test]
fn of_the_words_that_writes_were_taken_the_last_is_sent_and_those_that_repeat() {
    let mut scene = Scene::leading();
    for through in [1, 2, 2, 3] {
        scene.say(&accepted(through));
    }
    assert_eq!(scene.sent(), [2, 3].map(accepted));
}

#[test]
fn one_long_message_at_a_time_is_encoded_elsewhere_and_sent_if_it_is_still_of_use() {
    for is_of_use in [true, false] {
        let mut scene = Scene::leading();
        for message in [sync(0), sync(LONG), sync(0), proposal(2, 0)] {
            scene.say(&message);
        }
        assert_eq!(scene.sent(), [sync(0), proposal(2, 0)]);
        assert!(scene.is_patient());
        if !is_of_use {
            scene.leader().active = ServerSet::EMPTY;
        }
        let encoded = scene.edge.take_encodings().remove(0).run();
        scene.edge.on_encoded(scene.now, &scene.state(), encoded);
        assert_eq!(scene.edge.transport.queued(PEER) > 0, is_of_use);
        assert!(!scene.is_patient());
    }
}

#[test]
fn a_message_that_cannot_be_read_is_counted_and_another_one_wants_a_turn() {
    let mut scene = Scene::leading();
    for (bytes, garbled) in [(vec![99], 1), (encoding::encode(&ack(EPOCH)).unwrap(), 0)] {
        scene.peer.send(scene.now, ME, None, bytes);
        scene.receive();
        assert_eq!(scene.edge.take_garbled(), garbled);
        assert_eq!(scene.is_ready(), garbled == 0);
    }
}

#[test]
fn a_gap_is_asked_for_and_what_lies_beyond_it_waits_for_a_turn_with_credit() {
    let mut scene = Scene::following();
    scene.edge.credit = 1;
    assert!(scene.hear(&proposal(2, 0)).is_none());
    assert_eq!(scene.edge.credit, 0);
    assert!(
        scene.hear(&sync(0)).is_some(),
        "what has just come needs none"
    );
    for requests in [0, 1] {
        scene.now += BEAT;
        scene.sent();
        assert_eq!(scene.peer.take_requests().len(), requests);
    }
    scene.append(1, 0);
    assert!(scene.is_ready());
    assert!(matches!(scene.arrival(), Some(Arrival::Message(PEER, _))));
}

#[test]
fn links_are_told_when_all_voters_have_said_hello_or_have_had_the_time() {
    let mut scene = Scene::leading();
    scene.receive();
    assert!(scene.arrival().is_none());
    scene.zab.config.membership = Membership::majority([ME, PEER].into_iter().collect());
    assert!(matches!(scene.arrival(), Some(Arrival::Links(_))));
    let mut scene = Scene::leading();
    while !scene.edge.transport.links.are_known() {
        assert!(scene.arrival().is_none());
        scene.now += BEAT;
        scene.sent();
    }
    assert!(matches!(scene.arrival(), Some(Arrival::Links(_))));
}

#[test]
fn a_link_that_is_lost_is_told_at_once_to_an_actor_that_knows_its_links() {
    let mut scene = Scene::following();
    scene.peer.say_over(ME, EPOCH);
    scene.receive();
    scene.edge.transport.links.on_gone(PEER);
    assert!(!scene.is_ready());
    scene.links = Some(ServerSet::of(PEER));
    assert!(scene.is_ready());
    assert!(matches!(scene.arrival(), Some(Arrival::Links(up)) if up.is_empty()));
    scene.links = Some(ServerSet::EMPTY);
    assert!(matches!(scene.arrival(), Some(Arrival::Left(PEER))));
    assert!(!scene.is_ready());
}

#[test]
fn only_a_word_of_the_leader_from_after_its_term_says_that_it_has_left() {
    let looking = PeerState::Looking(Vote {
        leader: PEER,
        current_epoch: EPOCH,
        last_zxid: Zxid::ZERO,
        change: Zxid::ZERO,
        has_membership: false,
    });
    // In the round before its election, in that one, and in the next.
    let has_left = |scene: &Scene, peer, peer_state| {
        [4, 5, 6].map(|count| farewell::is_said_by(&scene.state(), peer, &word(count, peer_state)))
    };
    let mut scene = Scene::following();
    assert_eq!(has_left(&scene, OTHER, looking), [false; 3]);
    assert_eq!(has_left(&scene, PEER, looking), [false, false, true]);
    assert_eq!(
        has_left(&scene, PEER, PeerState::Asking),
        [false, false, true]
    );
    assert_eq!(
        has_left(&scene, PEER, PeerState::Following(OTHER)),
        [false, true, true]
    );
    scene.follower().epoch = Some(ROUND.epoch);
    assert_eq!(has_left(&scene, PEER, looking), [true; 3]);
    assert!(matches!(
        scene.hear(&word(6, looking)),
        Some(Arrival::Left(PEER))
    ));
    scene.links = Some(ServerSet::EMPTY); // Not even news of the links come between.
    assert!(matches!(scene.arrival(), Some(Arrival::Message(PEER, _))));
}

#[test]
fn who_takes_a_follower_for_its_leader_is_told_whom_that_follows() {
    let mut scene = Scene::following();
    scene.follower().leader = OTHER;
    scene.hear(&follower_info());
    assert_eq!(
        scene.sent(),
        [word(ROUND.count, PeerState::Following(OTHER))]
    );
}

#[test]
fn a_learner_that_is_given_up_hears_that_its_epoch_is_over_if_it_is() {
    for (active, epoch, is_over) in [
        (PEER, Epoch(1), false),
        (OTHER, EPOCH, false),
        (OTHER, Epoch(1), true),
    ] {
        let mut scene = Scene::leading();
        scene.leader().active = ServerSet::of(active);
        scene.hear(&ack(epoch));
        scene.sent();
        assert_eq!(scene.peer.take_over(), is_over.then_some((ME, epoch)));
    }
    let state = Scene::following().state();
    assert!(!farewell::concerns(&state, PEER, Epoch(1)));
    assert!(!farewell::concerns(&state, OTHER, EPOCH));
}

#[test]
fn a_leader_that_does_not_serve_is_alone_when_too_many_look_in_a_later_round() {
    let other_says = |scene: &mut Scene, count, peer_state| {
        let (state, word) = (scene.state(), word(count, peer_state));
        let ahead = &mut scene.edge.ahead;
        ahead.leaves_alone(&scene.zab, &state, ME, OTHER, &word)
    };
    let mut scene = Scene::leading();
    let asking = word(6, PeerState::Asking);
    assert!(matches!(scene.hear(&asking), Some(Arrival::Message(..))));
    assert!(!other_says(&mut scene, 5, PeerState::Asking));
    assert!(!other_says(&mut scene, 6, PeerState::Following(PEER)));
    assert!(other_says(&mut scene, 6, PeerState::Asking));
    assert!(matches!(scene.hear(&asking), Some(Arrival::Alone)));
    scene.leader().round.count = 6;
    assert!(
        !other_says(&mut scene, 7, PeerState::Asking),
        "the first one may join again"
    );
    scene.links = Some(ServerSet::of(OTHER));
    assert!(
        other_says(&mut scene, 7, PeerState::Asking),
        "but not without a link"
    );
    scene.leader().serving = true;
    assert!(!other_says(&mut scene, 7, PeerState::Asking));
}

#[test]
fn a_follower_waits_for_what_its_leader_announces_until_something_has_come() {
    let mut scene = Scene::following();
    for (message, waits) in [
        (new_leader(EPOCH, Zxid::ZERO), false),
        (new_leader(EPOCH, zxid(1)), true),
        (sync(0), false),
        (sync(LARGE), true),
        (new_leader(EPOCH, zxid(1)), false),
        (new_leader(Epoch(3), zxid(1)), true),
    ] {
        scene.now += scene.zab.config.peer_timeout;
        scene.hear(&message);
        assert_eq!(scene.is_patient(), waits, "{message}");
    }
}

#[test]
fn a_leader_waits_for_no_follower_without_a_quorum_and_for_its_disk_only_if_it_is_alone() {
    for (voters, pending_saves, waits) in [(1, 0, false), (1, 1, true), (3, 0, true), (5, 1, false)]
    {
        let mut scene = Scene::leading();
        scene.zab.config.membership = Membership::majority((1..=voters).map(ServerId).collect());
        scene.pending_saves = pending_saves;
        scene.edge.waiting.insert(PEER);
        assert_eq!(scene.is_patient(), waits, "{voters}");
    }
}
