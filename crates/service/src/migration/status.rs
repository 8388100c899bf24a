//! Describes each ZooKeeper server to Zab's election, as if it had sent a status.
//!
//! The status never makes a ZooKeeper server a candidate, because ZooKeeper's own election decides
//! whether it leads.
//!
//! Spec: `spec/server/migration.md`.

use crate::migration::{Host, Input};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId};
use keepright_zab::{Message, Payload, PeerRole, Status};

/// The relation of a ZooKeeper server to this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    /// It cannot vote for this server.
    Unavailable,
    /// It may still vote for this server.
    Undecided,
    /// It votes for this server.
    Supporter,
    /// It has joined this server's attempt to lead.
    Follower,
    /// It has proposed an epoch to this server, on a connection that is still open.
    Leader,
}

/// Passes the status of the ZooKeeper server `id` to Zab, unless Zab has it already.
pub(crate) fn report<P: Payload>(host: &mut impl Host<P>, id: ServerId, relation: Relation) {
    let me = host.id();
    let mut status = Status::default();
    match relation {
        Relation::Unavailable => status.vetoes = ServerSet::of(me),
        Relation::Undecided => {}
        Relation::Supporter => status.role = PeerRole::Looking(Some(me)),
        Relation::Follower => status.role = PeerRole::Following(me),
        Relation::Leader => {
            // Zab does not veto an established leader.
            status.role = PeerRole::Leading { after: Epoch(0) };
            status.is_serving = true;
        }
    }
    if host.state().status_of(id) != Some(&status) {
        host.run(Input::Receive(id, Message::Status(status.into())));
    }
}
