//! The decisions at the start of a process, as one function of its files and its disk.
//!
//! The server and the checkers call [`Startup::admit`] before they start the actor.
//!
//! Spec: `spec/extensions/configuration-files.md`.

use crate::history::{DiskState, Payload, Storage};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, ServerId, Zxid};

/// What the operator's files state about a server.
#[derive(Clone, Copy, Debug)]
pub struct Startup<'a> {
    /// The id in `myid`. A standalone server has a default.
    pub id: ServerId,
    /// The member list, or `None` for a standalone server, which cannot reach any peer.
    pub members: Option<&'a Membership>,
    /// Whether an empty directory may count as new (`db.autocreate`).
    pub autocreates: bool,
    /// Whether the operator has declared that the server has never held data (`initialize`).
    pub is_declared_new: bool,
    /// Whether the directory has the epoch files of an ensemble's member, and the operator has not
    /// confirmed that it was the only voter.
    pub may_have_had_peers: bool,
}

/// The identity with which a server starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admission {
    /// The id of the server. A standalone server keeps the id that its data records.
    pub id: ServerId,
    /// The state of its disk.
    pub disk_state: DiskState,
}

/// The reason why a start could lose data or split an ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The server is standalone, but its data has another voter.
    #[error("its data belongs to a member of an ensemble")]
    MemberAlone,
    /// The file lists no other voter, and the data is from ZooKeeper, which may have had some.
    #[error("its data may belong to a member of a ZooKeeper ensemble")]
    ImportAlone,
    /// The server is standalone and has no data, and an empty directory may not count as new.
    #[error("its directory is empty")]
    EmptyAlone,
}

impl<'a> Startup<'a> {
    /// Describes a server with default settings, whose directory only keepright has used.
    pub fn new(id: ServerId, members: Option<&'a Membership>) -> Self {
        Self {
            id,
            members,
            autocreates: true,
            is_declared_new: false,
            may_have_had_peers: false,
        }
    }

    /// Decides whether and as what the server starts from `storage`.
    ///
    /// # Errors
    /// Returns the reason if the server must not start.
    pub fn admit<P: Payload>(&self, storage: &Storage<P>) -> Result<Admission, Refusal> {
        let is_empty =
            storage.disk_state != DiskState::Intact && storage.history.last_zxid() == Zxid::ZERO;
        if self.members.is_none() && is_empty && !self.autocreates && !self.is_declared_new {
            return Err(Refusal::EmptyAlone);
        }
        Ok(Admission {
            id: self.id_for(storage)?,
            disk_state: self.disk_state(storage),
        })
    }

    fn id_for<P: Payload>(&self, storage: &Storage<P>) -> Result<ServerId, Refusal> {
        let alone = Membership::majority(ServerSet::of(self.id));
        let configured = self.members.unwrap_or(&alone);
        let voters = storage.voter_config(configured).voters();
        if !storage.has_membership() {
            // ZooKeeper does not log an edit of its server lines, so its data does not show them.
            let is_imported =
                storage.lineage.last().is_none() && storage.disk_state == DiskState::Intact;
            if is_imported && self.may_have_had_peers && voters == alone.voters {
                return Err(Refusal::ImportAlone);
            }
        }
        if self.members.is_some() {
            return Ok(self.id);
        }
        // The disk identifies the voter, because a standalone server needs no `myid`.
        let has_disk = |id: &ServerId| !storage.lineage.disks().is_replaced(*id, storage.disk_id);
        let sole_voter = voters.iter().next().filter(|_| voters.len() == 1);
        sole_voter.filter(has_disk).ok_or(Refusal::MemberAlone)
    }

    /// Returns the state with which the disk starts.
    pub fn disk_state<P: Payload>(&self, storage: &Storage<P>) -> DiskState {
        // A standalone server has no peers that could hold more data.
        if self.members.is_none() || self.is_declared_new {
            return DiskState::Intact;
        }
        let is_empty = storage.disk_state == DiskState::New && storage.current_epoch == Epoch(0);
        if is_empty && !self.autocreates {
            DiskState::Wiped
        } else {
            storage.disk_state
        }
    }
}
