//! One edge beside an actor whose state is made by hand, and the messages that tests give it.

use super::{Arrival, Edge};
use crate::encoding::encode;
use crate::transport::Transport;
use service::{PeerMsg, ZooKeeper};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;
use types::quorum::{Membership, ServerSet};
use types::{Epoch, Round, ServerId, Zxid};
use zab::{
    Broadcast, Difference, DiskState, DurableMark, Entry, Follower, Leader, Lineage, Message,
    Notification, PeerState, Role, Stage, State, StateSummary, Storage, Zab,
};
use znode::{SessionId, Txn, TxnBody};

pub const ME: ServerId = ServerId(1);
pub const PEER: ServerId = ServerId(2);
pub const OTHER: ServerId = ServerId(3);
pub const EPOCH: Epoch = Epoch(2);
/// The round in which the leader of that epoch was elected.
pub const ROUND: Round = Round {
    epoch: Epoch(1),
    count: 5,
};
/// So many bytes do not fit into a datagram.
pub const LARGE: usize = 2000;

/// Server `ME` of three, and the transport of `PEER`.
pub struct Scene {
    pub now: Instant,
    pub zab: Zab<ZooKeeper>,
    pub edge: Edge,
    pub peer: Transport,
    pub role: Role<ZooKeeper>,
    pub storage: Storage<ZooKeeper>,
    pub pending_saves: usize,
    pub links: Option<ServerSet>,
}

impl Scene {
    fn new(role: Role<ZooKeeper>) -> Self {
        let members: ServerSet = [ME, PEER, OTHER].into_iter().collect();
        let [own, peer] = [(ME, PEER), (PEER, ME)].map(|(own, peer)| {
            let mut transport = Transport::new(own, 7, false);
            transport.set_members(members);
            transport.set_address(peer, address(peer));
            transport
        });
        Self {
            now: Instant::now(),
            zab: Zab::new(zab::Config::new(Membership::majority(members))),
            edge: Edge::new(own),
            peer,
            role,
            storage: Storage {
                current_epoch: EPOCH,
                ..Storage::default()
            },
            pending_saves: 0,
            links: None,
        }
    }

    /// It follows `PEER`, and does not serve yet.
    pub fn following() -> Self {
        Self::new(Role::Following(Follower {
            leader: PEER,
            round: ROUND,
            epoch: Some(EPOCH),
            promised: true,
            leader_summary: StateSummary::default(),
            serving: false,
        }))
    }

    /// It leads `PEER`, and does not serve yet.
    pub fn leading() -> Self {
        let stage = Stage::Broadcast(Broadcast {
            epoch: EPOCH,
            initial: Zxid::ZERO,
            acked: BTreeMap::new(),
            recovering: BTreeMap::new(),
            incarnations: BTreeMap::new(),
            established: false,
        });
        Self::new(Role::Leading(Leader {
            round: ROUND,
            active: ServerSet::of(PEER),
            serving: false,
            own_summary: StateSummary::default(),
            own_lineage: Lineage::default(),
            stage,
        }))
    }

    pub fn follower(&mut self) -> &mut Follower {
        let Role::Following(follower) = &mut self.role else {
            panic!("it does not follow")
        };
        follower
    }

    pub fn leader(&mut self) -> &mut Leader<ZooKeeper> {
        let Role::Leading(leader) = &mut self.role else {
            panic!("it does not lead")
        };
        leader
    }

    /// What its learners have acknowledged.
    pub fn acked(&mut self) -> &mut BTreeMap<ServerId, Zxid> {
        let Stage::Broadcast(epoch) = &mut self.leader().stage else {
            panic!("it has no epoch")
        };
        &mut epoch.acked
    }

    pub fn append(&mut self, counter: u32, bytes: usize) {
        let Entry { zxid, txn } = entry(counter, bytes);
        self.storage.history.append(zxid, txn);
    }

    /// Only the protocol may make a state, so it is read from the bytes of its fields.
    pub fn state(&self) -> State<ZooKeeper> {
        let durable = DurableMark::from(&self.storage);
        let pending = vec![durable; self.pending_saves];
        let (committed, diverged, stands_aside) = (Zxid::ZERO, Vec::<()>::new(), false);
        let disk = (&self.storage, durable, pending, committed);
        let fields = (disk, &self.role, diverged, stands_aside, self.links);
        postcard::from_bytes(&postcard::to_stdvec(&fields).unwrap()).unwrap()
    }

    /// The actor says something to `PEER`.
    pub fn say(&mut self, message: &PeerMsg) {
        self.edge
            .send(self.now, &self.state(), PEER, message, false);
    }

    /// Ends a turn: what `PEER` gets.
    pub fn sent(&mut self) -> Vec<PeerMsg> {
        let (now, state, mut sent) = (self.now, self.state(), Vec::new());
        self.edge.transmit(now, &self.zab, &state, |_, datagram| {
            let deliver = |_, bytes: &[u8]| sent.push(postcard::from_bytes(bytes).unwrap());
            self.peer.on_datagram(now, address(ME), datagram, deliver);
        });
        sent
    }

    /// The edge gets what the transport of `PEER` has for it.
    pub fn receive(&mut self) {
        let take = |_, datagram: &[u8]| self.edge.on_datagram(self.now, address(PEER), datagram);
        self.peer.transmit(self.now, take);
    }

    /// `PEER` says something: what the actor gets first.
    pub fn hear(&mut self, message: &PeerMsg) -> Option<Arrival> {
        self.peer.send(self.now, ME, None, encode(message).unwrap());
        self.receive();
        self.arrival()
    }

    pub fn arrival(&mut self) -> Option<Arrival> {
        self.edge.next_arrival(self.now, &self.zab, &self.state())
    }

    /// Whether the edge wants another turn at once.
    pub fn is_ready(&self) -> bool {
        self.edge.deadline(self.now, &self.state()) == Some(self.now)
    }

    pub fn is_patient(&self) -> bool {
        let until = self.edge.waits_until(self.now, &self.zab, &self.state());
        assert!(until.is_none_or(|until| until > self.now));
        until.is_some()
    }

    /// Queues a large message for `PEER`.
    pub fn occupy(&mut self, bytes: usize) {
        self.edge
            .transport
            .send(self.now, PEER, None, vec![0; bytes]);
    }
}

fn address(server: ServerId) -> SocketAddr {
    ([10, 0, 0, server.0], 1).into()
}

pub fn zxid(counter: u32) -> Zxid {
    Zxid::new(EPOCH, counter)
}

fn entry(counter: u32, bytes: usize) -> Entry<Arc<Txn>> {
    let body = TxnBody::SetData {
        path: "/a".to_owned(),
        data: vec![7; bytes].into(),
        version: 1,
    };
    let txn = Arc::new(Txn {
        session: SessionId(1),
        cxid: 1,
        time: 1,
        body,
        digest: None,
    });
    let zxid = zxid(counter);
    Entry { zxid, txn }
}

pub fn proposal(counter: u32, bytes: usize) -> PeerMsg {
    PeerMsg::Zab(Message::Propose(zab::Proposal {
        epoch: EPOCH,
        after: zxid(counter - 1),
        entry: entry(counter, bytes),
    }))
}

pub fn sync(bytes: usize) -> PeerMsg {
    let (after, entries) = (Zxid::ZERO, vec![entry(1, bytes)]);
    PeerMsg::Zab(Message::Sync(zab::SyncStep {
        epoch: EPOCH,
        step: Difference::Diff { after, entries },
        lineage: Lineage::default(),
    }))
}

pub fn new_leader(epoch: Epoch, last_zxid: Zxid) -> PeerMsg {
    PeerMsg::Zab(Message::NewLeader(zab::NewLeader {
        epoch,
        last_zxid,
        lineage: Lineage::default(),
        counts: true,
    }))
}

pub fn follower_info() -> PeerMsg {
    let accepted_epoch = Epoch(1);
    PeerMsg::Zab(Message::FollowerInfo(zab::FollowerInfo { accepted_epoch }))
}

pub fn ack_epoch() -> PeerMsg {
    PeerMsg::Zab(Message::AckEpoch(zab::AckEpoch {
        epoch: EPOCH,
        current_epoch: Epoch(1),
        last_zxid: Zxid::ZERO,
        promise: true,
        lineage: Lineage::default(),
        disk_state: DiskState::Intact,
        incarnation: 0,
        newer: None,
    }))
}

pub fn ack(epoch: Epoch) -> PeerMsg {
    let zxid = zxid(1);
    PeerMsg::Zab(Message::Ack(zab::Ack { epoch, zxid }))
}

/// A notification in a round of the same epoch as `ROUND`.
pub fn word(count: u32, peer_state: PeerState) -> PeerMsg {
    let round = Round { count, ..ROUND };
    PeerMsg::Zab(Message::Notification(Notification { round, peer_state }))
}
