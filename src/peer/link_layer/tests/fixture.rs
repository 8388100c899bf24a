//! A test fixture with one link layer and a hand-made actor state, and constructors for messages.

use crate::encoding::encode;
use crate::link_layer::{Arrival, LinkLayer};
use crate::transport::Transport;
use service::{PeerMsg, ZooKeeper};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;
use types::quorum::{Membership, ServerSet};
use types::{Epoch, Round, ServerId, Zxid};
use zab::{
    Broadcast, Difference, Entry, Follower, Leader, Lineage, Message, Role, Stage, State,
    StateSummary, Storage, Zab,
};
use znode::{SessionId, Txn, TxnBody};

pub const ME: ServerId = ServerId(1);
pub const PEER: ServerId = ServerId(2);
pub const OTHER: ServerId = ServerId(3);
pub const EPOCH: Epoch = Epoch(2);
/// The round in which the leader of `EPOCH` was elected.
pub const ROUND: Round = Round {
    epoch: Epoch(1),
    count: 5,
};
/// A payload size that does not fit in a datagram.
pub const LARGE: usize = 2000;

/// The link layer of server `ME` in an ensemble of three, and the transport of `PEER`.
pub struct Fixture {
    pub now: Instant,
    pub zab: Zab<ZooKeeper>,
    pub link_layer: LinkLayer,
    pub peer: Transport,
    pub role: Role<ZooKeeper>,
    pub storage: Storage<ZooKeeper>,
    pub links: Option<ServerSet>,
}

impl Fixture {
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
            link_layer: LinkLayer::new(own),
            peer,
            role,
            storage: Storage {
                current_epoch: EPOCH,
                ..Storage::default()
            },
            links: None,
        }
    }

    /// Creates a follower of `PEER` that does not serve yet.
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

    /// Creates a leader of `PEER` that does not serve yet.
    pub fn leading() -> Self {
        let stage = Stage::Broadcast(Broadcast {
            epoch: EPOCH,
            initial: Zxid::ZERO,
            acked: BTreeMap::new(),
            progress: BTreeMap::new(),
            recovering: BTreeMap::new(),
            incarnations: BTreeMap::new(),
            unconfirmed: Default::default(),
            established: false,
        });
        Self::new(Role::Leading(Leader {
            round: ROUND,
            active: ServerSet::of(PEER),
            serving: false,
            own_summary: StateSummary::default(),
            own_lineage: Lineage::default(),
            is_overdue: false,
            stage,
        }))
    }

    pub fn leader(&mut self) -> &mut Leader<ZooKeeper> {
        let Role::Leading(leader) = &mut self.role else {
            panic!("the server is not a leader")
        };
        leader
    }

    /// Builds the actor state.
    pub fn state(&self) -> State<ZooKeeper> {
        let mut state = State::restored(self.storage.clone(), self.role.clone());
        state.links = self.links;
        state
    }

    /// Sends a message from the actor to `PEER`.
    pub fn send(&mut self, message: &PeerMsg) {
        self.link_layer.send(self.now, PEER, message);
    }

    /// Ends a loop iteration, and returns the messages that `PEER` receives.
    pub fn sent(&mut self) -> Vec<PeerMsg> {
        let (now, state, mut sent) = (self.now, self.state(), Vec::new());
        self.link_layer
            .transmit(now, state.partners(), |_, datagram| {
                let deliver = |_, bytes: &[u8]| sent.push(postcard::from_bytes(bytes).unwrap());
                self.peer.on_datagram(now, address(ME), datagram, deliver);
            });
        sent
    }

    /// Delivers the pending datagrams from `PEER` to the link layer.
    pub fn receive(&mut self) {
        let take = |_, datagram: &[u8]| {
            self.link_layer
                .on_datagram(self.now, address(PEER), datagram)
        };
        self.peer.transmit(self.now, take);
    }

    /// Sends a message from `PEER`, and returns the first resulting input for the actor.
    pub fn deliver(&mut self, message: &PeerMsg) -> Option<Arrival> {
        self.peer.send(self.now, ME, None, encode(message).unwrap());
        self.receive();
        self.arrival()
    }

    pub fn arrival(&mut self) -> Option<Arrival> {
        self.link_layer.next_arrival(&self.zab, &self.state())
    }

    /// Returns whether the link layer needs another loop iteration immediately.
    pub fn is_ready(&self) -> bool {
        self.link_layer.deadline(self.now, &self.state()) == Some(self.now)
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

pub fn ack(epoch: Epoch) -> PeerMsg {
    let zxid = zxid(1);
    PeerMsg::Zab(Message::Ack(zab::Ack::new(epoch, zxid)))
}
