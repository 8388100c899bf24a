//! The interface between the gateway and the server that runs it.

use crate::migration::packet::{Notification, Packet};
use crate::replica::Restriction;
use crate::{PeerMsg, ZooKeeper};
use keepright_types::version::Build;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::members::{VersionedList, ZooKeeperLists};
use keepright_zab::{Entry, Message, Payload, Snapshot, State, VoterConfig, Zab};

/// A payload whose transactions the gateway can apply to a snapshot.
pub trait Replay: Payload {
    /// Returns the member list of ZooKeeper that a transaction writes.
    fn list_of(_: &Self::Txn) -> Option<VersionedList> {
        None
    }

    /// Returns the member list of ZooKeeper in a snapshot.
    fn list_in(_: &Self::Snapshot) -> Option<VersionedList> {
        None
    }

    /// Applies `entry` to `state`, which may already include it and some later transactions.
    fn replay(state: &mut Self::Snapshot, entry: &Entry<Self::Txn>);

    /// Replays those of `entries` that follow the zxid of `snapshot`. A fuzzy snapshot becomes
    /// exact once they include every transaction that has affected it.
    fn roll_forward<'a>(
        snapshot: &mut Snapshot<Self::Snapshot>,
        entries: impl IntoIterator<Item = &'a Entry<Self::Txn>>,
    ) {
        for entry in entries {
            if entry.zxid > snapshot.zxid {
                Self::replay(&mut snapshot.state, entry);
                snapshot.zxid = entry.zxid;
            }
        }
    }
}

/// The server in which a gateway runs.
pub trait Host<P: Payload> {
    /// Returns the id of the server.
    fn id(&self) -> ServerId;
    /// Returns its Zab actor.
    fn zab(&self) -> &Zab<P>;
    /// Returns the current state of that actor.
    fn state(&self) -> &State<P>;
    /// Passes an input to the actor, and returns when the actor has handled it.
    fn run(&mut self, input: Input<P>);
    /// Carries out an action on the network.
    fn emit(&mut self, output: Output<P>);
    /// Passes transactions of a ZooKeeper leader to the [audit](crate::migration::audit) before Zab
    /// logs them.
    fn audit(&mut self, _: &mut [Entry<P::Txn>]) {}

    /// Returns the approximate size of the tree.
    fn tree_bytes(&self) -> u64 {
        0
    }

    /// Returns whether the history includes the finalization of the migration.
    fn is_final(&self) -> bool {
        false
    }

    /// Returns whether this server and `other` are a quorum.
    fn is_quorum_with(&self, other: ServerId) -> bool {
        self.voter_config()
            .is_quorum(&[self.id(), other].into_iter().collect())
    }

    /// Returns the memberships of which a decision needs a quorum.
    fn voter_config(&self) -> VoterConfig<'_> {
        self.zab().voter_config(self.state())
    }
}

/// An input that the gateway passes to Zab.
#[derive(Clone, Debug)]
pub enum Input<P: Payload> {
    /// This server, which the actor is about to follow, runs ZooKeeper.
    RunsZooKeeper(ServerId),
    /// A message from this server.
    Receive(ServerId, Message<P>),
    /// This ZooKeeper server has data, so an empty actor must not start a new ensemble.
    HasData(ServerId),
    /// The limit on the actor's leadership from now on.
    Restrict(Restriction),
    /// The lists that replace the configured membership from now on.
    Members(ZooKeeperLists),
    /// The argument of [`Zab::forbid_adoption`].
    ForbidAdoption(bool),
}

impl Input<ZooKeeper> {
    /// Converts this input into that of a replica.
    pub fn for_replica(self) -> crate::Input {
        match self {
            Self::RunsZooKeeper(leader) => crate::Input::Build(leader, Build::ZOOKEEPER),
            Self::Receive(peer, message) => crate::Input::Peer(peer, PeerMsg::Zab(message)),
            Self::HasData(peer) => crate::Input::Contact(keepright_zab::Contact {
                peer,
                has_data: true,
            }),
            Self::Members(lists) => crate::Input::Members(Box::new(lists)),
            Self::ForbidAdoption(forbids) => crate::Input::ForbidAdoption(forbids),
            Self::Restrict(restriction) => crate::Input::Restrict(restriction),
        }
    }
}

/// A TCP connection between quorum ports. The learner is always the one that dials.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Link {
    /// The connection from this server to a ZooKeeper leader.
    Leader(ServerId),
    /// The connection from a ZooKeeper follower to this server.
    Follower(ServerId),
}

/// An action that the gateway requests from its host.
#[derive(Clone, Debug)]
pub enum Output<P: Payload> {
    /// Sends a notification to the election port of this server. It replaces an unsent one.
    Notify(ServerId, Notification),
    /// Dials the quorum port of this server until it accepts, and then reports
    /// [`Event::Connected`].
    Dial(ServerId),
    /// Sends a packet.
    Send(Link, Packet<P>),
    /// Closes a connection or stops dialing. No further event of that connection may be reported.
    Close(Link),
    /// Sends a message to a keepright server.
    ToPeer(ServerId, Message<P>),
    /// The ZooKeeper leader has responded to the oldest sync request, and had committed this zxid.
    Synced(Zxid),
    /// Logs a problem that an operator should know about.
    Warn(Problem),
}

/// An event that the host reports to the gateway.
#[derive(Clone, Debug)]
pub enum Event<P: Payload> {
    /// A ZooKeeper server has sent a notification, together with its member list.
    Notified(ServerId, Notification, VersionedList),
    /// A keepright server has reported its active member list.
    Activated(VersionedList),
    /// The connection to the election port of a ZooKeeper server has ended.
    Disconnected(ServerId),
    /// The server that [`Output::Dial`] named has accepted the connection.
    Connected(ServerId),
    /// A packet has arrived.
    Received(Link, Packet<P>),
    /// A connection has ended.
    Closed(Link),
    /// A keepright server has sent a message.
    Peer(ServerId, Message<P>),
    /// [`crate::migration::POLL_INTERVAL`] has passed.
    Poll,
}

/// A reason why this server cannot work with a ZooKeeper server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The two servers would count different quorums.
    #[error(
        "ZooKeeper server {0} lists other voters than this server, so this server does not \
         lead; copy that server's server.N lines into the configuration, and restart"
    )]
    OtherVoters(ServerId),
    /// This server has promised to ignore the leader's epoch.
    #[error(
        "ZooKeeper server {0} leads epoch {1}, but this server has accepted a later one; it will \
         join after the next election, which you can start by restarting that leader"
    )]
    EarlierEpoch(ServerId, Epoch),
    /// The server has kept the keepright servers from serving, and is ignored for this many
    /// seconds.
    #[error(
        "ZooKeeper server {0} has failed to take over, so the keepright servers continue without \
         it for {1} s; check its log, and that its quorum port accepts TCP connections"
    )]
    Suspended(ServerId, u32),
    /// The server has sent a packet that the protocol does not allow at that point.
    #[error("ZooKeeper server {0} has sent an unexpected packet; closing the connection")]
    Unexpected(ServerId),
    /// The leader has omitted transactions.
    #[error(
        "ZooKeeper server {0} has omitted transactions, so this server synchronizes again; \
         restart that leader, because its ZooKeeper followers can lose data in this way"
    )]
    Incomplete(ServerId),
    /// The server runs ZooKeeper although the migration is final.
    #[error("server {0} runs ZooKeeper, but the migration is final; start keepright there instead")]
    Fenced(ServerId),
}

/// Returns the zxid with which ZooKeeper names the start of `epoch`. No transaction has it.
pub(crate) fn start_of(epoch: Epoch) -> Zxid {
    Zxid::new(epoch, 0)
}

/// Returns a last zxid to which the leader of `epoch` always responds with a snapshot. For zxid 0,
/// a leader that was an observer before can send a DIFF that lacks the older transactions.
pub(crate) fn snapshot_request(epoch: Epoch) -> Zxid {
    start_of(Epoch(epoch.0.saturating_add(1)))
}
