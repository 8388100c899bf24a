//! What seldom happens to whole replicas: a leader whose tree is wrong, a disk that has forgotten.

use crate::client::{Client, greet};
use crate::network::{Bounds, World};
use crate::{CALM, step};
use service::stats::Mode;
use service::{ClientOutput, ZooKeeper};
use stateright::actor::Id;
use types::{Epoch, Zxid};
use zab::{DiskState, History, Snapshot, Storage};
use znode::{SessionId, Tree, Txn, TxnBody};

const BOUNDS: Bounds = Bounds {
    max_counter: u32::MAX,
    retain: 10_000,
};

/// A disk with a snapshot, in which the root has this data.
fn disk(root: &'static [u8]) -> Storage<ZooKeeper> {
    let zxid = Zxid::new(Epoch(1), 1);
    let mut state = Tree::default();
    let txn = Txn {
        session: SessionId(0),
        cxid: 0,
        time: 0,
        body: TxnBody::SetData {
            path: "/".into(),
            data: root.into(),
            version: 0,
        },
        digest: None,
    };
    assert!(state.apply(zxid, &txn).outcome.is_ok());
    Storage {
        accepted_epoch: Epoch(1),
        current_epoch: Epoch(1),
        history: History::from_snapshot(Snapshot { zxid, state }),
        ..Storage::default()
    }
}

#[test]
fn a_leader_whose_tree_is_wrong_hands_over_and_no_acknowledged_write_is_lost() {
    let mut world = World::new(1, 3, CALM, BOUNDS);
    for sid in [1, 2] {
        world.replace_disk(sid, disk(b"right"));
    }
    world.replace_disk(3, disk(b"wrong"));
    let mut clients: Vec<Client> = (1..=4).map(|number| Client::new(number, 30)).collect();
    let mut has_led = false;
    for _ in 0..3000 {
        step(&mut world, &mut clients);
        has_led |= world.leader() == Some(3);
    }
    assert!(has_led, "of equal histories the highest id leads");
    assert!(clients.iter().all(|client| client.wanted == 0));
    let (replica, wrong) = world.server(3);
    assert_eq!(replica.stats(wrong).mode, Mode::Looking, "it serves nobody");
    assert!(wrong.service().mismatch().is_some() && !wrong.zab().is_leading());
    for sid in [1, 2] {
        let service = world.state(sid).expect("it is up").service();
        assert_eq!(service.mismatch(), None, "server {sid} serves");
        for (path, tag) in clients.iter().flat_map(|client| &client.acknowledged) {
            let node = service.tree().node(path).expect("nothing is lost");
            assert_eq!(node.data[..], *tag.as_bytes());
        }
    }
}

#[test]
fn that_a_server_comes_with_an_empty_disk_costs_no_client_its_connection() {
    let mut world = World::new(1, 3, CALM, BOUNDS);
    world.run(1000);
    let leader = world.leader().expect("they are three");
    let client = Id::from(1 << 32);
    greet(&mut world, leader, client, Vec::new());
    world.run(200);
    let newcomer = 1 + leader % 3;
    let empty = Storage {
        disk_state: DiskState::New,
        incarnation: 7,
        ..Storage::default()
    };
    world.replace_disk(newcomer, empty);
    world.run(1000);
    let storage = world.state(newcomer).expect("it is up").zab().storage();
    assert_eq!(
        storage.disk_state,
        DiskState::Intact,
        "it counts without a write"
    );
    assert_eq!(world.leader(), Some(leader));
    let is_closed =
        |(id, output): &(Id, ClientOutput)| *id == client && matches!(output, ClientOutput::Close);
    assert!(!world.told.iter().any(is_closed));
}
