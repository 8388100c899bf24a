//! Translates the messages of the service into the packets that a ZooKeeper leader expects.
//!
//! | message | packets |
//! | --- | --- |
//! | a forwarded write | REQUEST, whose response is its transaction |
//! | the resumption of a session | REVALIDATE, and a REQUEST with an empty multi |
//! | a renewal of sessions | PING, and a REQUEST with a sync, whose response grants it |
//! | a request for a read index | REQUEST with a sync, whose response is SYNC |
//!
//! The service expects a transaction for each resumption, which orders it with the session's other
//! writes. ZooKeeper logs none, so the empty multi takes its place.
//!
//! Spec: `spec/server/migration.md`.

use crate::PeerMsg;
use crate::migration::wire;
use crate::replica::read_index::{RoundId, RoundStep};
use crate::replica::renewal::{RenewalStep, Touch};
use crate::requests::classify::{Operation, Submission, Write};
use crate::requests::forward::Inbox;
use keepright_types::Zxid;
use keepright_wire::jute;
use keepright_wire::jute::codec::Writer;
use keepright_wire::jute::{CreateMode, Request, opcode};
use keepright_wire::znode::{SessionId, Tree};
use stateright::actor::Id;
use std::collections::{BTreeMap, VecDeque};

/// Takes the place of the leader's service for one connection to a ZooKeeper leader.
#[derive(Debug, Default)]
pub struct Translator {
    inbox: Inbox,
    /// The connection that has last resumed each session. ZooKeeper knows only its server.
    owners: BTreeMap<SessionId, Id>,
    /// The syncs that have no response yet, oldest first.
    syncs: VecDeque<Purpose>,
}

/// The reason for which a sync was sent.
#[derive(Debug, PartialEq)]
enum Purpose {
    ReadIndex(RoundId),
    Renewal(Touch),
}

impl Translator {
    /// Appends the packets for `message` to `bytes`, and returns the response for the service if
    /// there is one. `tree` provides the timeouts of sessions. `is_quorum` is whether this server
    /// and the leader are a quorum.
    pub fn translate(
        &mut self,
        message: PeerMsg,
        tree: &Tree,
        is_quorum: bool,
        bytes: &mut Vec<u8>,
    ) -> Option<PeerMsg> {
        match message {
            PeerMsg::Forward(forward) => {
                let stream = forward.stream;
                for write in self.inbox.on_forward(forward)? {
                    if self.is_from_owner(&write, tree) {
                        bytes.extend(packets(&write)?);
                    }
                }
                let through = self.inbox.taken();
                return Some(PeerMsg::Accepted { stream, through });
            }
            PeerMsg::Touch(touch) => {
                let with_timeout = |it: &SessionId| Some((*it, *tree.sessions().get(it)?));
                bytes.extend(wire::touch(touch.sessions.iter().filter_map(with_timeout)));
                self.sync(Purpose::Renewal(touch), is_quorum, bytes);
            }
            PeerMsg::ReadIndex(round, RoundStep::Confirm(_))
                if !self.syncs.contains(&Purpose::ReadIndex(round)) =>
            {
                self.sync(Purpose::ReadIndex(round), is_quorum, bytes);
            }
            _ => {} // ZooKeeper has no counterpart.
        }
        None
    }

    /// Returns false for a write from a connection whose session another one has resumed. Such a
    /// write must not follow the resumption, and the resumption closes its connection.
    fn is_from_owner(&mut self, write: &Submission, tree: &Tree) -> bool {
        if matches!(write.write, Write::Resume { .. }) {
            if self.owners.len() > 2 * tree.sessions().len() {
                self.owners.retain(|it, _| tree.sessions().contains_key(it));
            }
            self.owners.insert(write.session, write.connection);
        }
        let owner = self.owners.get(&write.session);
        owner.is_none_or(|it| *it == write.connection)
    }

    /// Returns the response for the service when the leader has responded to a sync.
    pub fn on_synced(&mut self, committed: Zxid) -> Option<PeerMsg> {
        Some(match self.syncs.pop_front()? {
            Purpose::ReadIndex(round) => PeerMsg::ReadIndex(round, RoundStep::Index(committed)),
            Purpose::Renewal(it) => PeerMsg::Renewal(it.id, RenewalStep::Grant(it.sessions)),
        })
    }

    fn sync(&mut self, purpose: Purpose, is_quorum: bool, bytes: &mut Vec<u8>) {
        // A ZooKeeper leader also responds after the others have replaced it, but it first commits
        // the earlier writes. An empty one therefore shows that it still has a quorum.
        if !is_quorum {
            let empty = encode(0, &Request::Multi(Vec::new()));
            bytes.extend(wire::request(SessionId::default(), &empty, None));
        }
        self.syncs.push_back(purpose);
        let path = Some("/".to_owned());
        let sync = encode(0, &Request::Sync { path });
        bytes.extend(wire::request(SessionId::default(), &sync, None));
    }
}

/// Encodes a write. Returns `None` for those that the service rejects during a migration.
fn packets(submission: &Submission) -> Option<Vec<u8>> {
    let Submission { session, cxid, .. } = *submission;
    let mut bytes = Vec::new();
    let request = match &submission.write {
        Write::CreateSession { timeout_ms } => {
            let mut writer = Writer::new();
            writer.i32(cxid).i32(opcode::CREATE_SESSION);
            writer.i32(*timeout_ms);
            writer.into_bytes()
        }
        Write::Resume { timeout_ms } => {
            bytes = wire::revalidate(session, *timeout_ms);
            encode(cxid, &Request::Multi(Vec::new()))
        }
        Write::CloseSession => encode(cxid, &Request::CloseSession),
        Write::Operation(operation) => encode(cxid, &request(operation)),
        Write::Multi(all) => encode(cxid, &Request::Multi(all.iter().map(request).collect())),
        Write::Reconfigure(change) => encode(
            cxid,
            &Request::Reconfig(jute::Reconfiguration::clone(change)),
        ),
        Write::MoveLeader { .. }
        | Write::RaiseVersion { .. }
        | Write::EndSession { .. }
        | Write::Reattach { .. } => {
            return None;
        }
    };
    bytes.extend(wire::request(session, &request, Some(&submission.auth)));
    Some(bytes)
}

/// Encodes a request without its length prefix.
fn encode(xid: i32, request: &Request) -> Vec<u8> {
    jute::encode_request(xid, request).split_off(size_of::<i32>())
}

fn request(operation: &Operation) -> Request {
    match operation.clone() {
        Operation::Create {
            path,
            data,
            acl,
            mode,
        } => Request::Create {
            path,
            data,
            acl: acl.to_vec(),
            // Flags that were invalid for the client's opcode could be valid for another one.
            mode: match mode {
                CreateMode::Other(_) => CreateMode::Other(-1),
                mode => mode,
            },
            // This selects the opcode createContainer. With the opcode create, ZooKeeper would
            // create a persistent znode, and log the digest of a container.
            with_stat: mode == CreateMode::Container,
        },
        Operation::Delete { path, version } => Request::Delete { path, version },
        Operation::SetData {
            path,
            data,
            version,
        } => Request::SetData {
            path,
            data,
            version,
        },
        Operation::SetAcl { path, acl, version } => Request::SetAcl { path, acl, version },
        Operation::Check { path, version } => Request::Check { path, version },
        Operation::Keeper(write) => Request::KeeperWrite(write),
        Operation::RaiseCounter {
            path,
            is_version,
            to,
        } => Request::RaiseCounter {
            path,
            is_version,
            to,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sync_follows_a_write_unless_the_two_servers_are_a_quorum() {
        let [direct, confirmed] = [true, false].map(|is_quorum| {
            let mut bytes = Vec::new();
            let round = RoundId {
                origin: keepright_types::ServerId(1),
                incarnation: 1,
                number: 1,
            };
            Translator::default().sync(Purpose::ReadIndex(round), is_quorum, &mut bytes);
            bytes
        });
        let write = encode(0, &Request::Multi(Vec::new()));
        assert_eq!(
            confirmed,
            [wire::request(SessionId::default(), &write, None), direct].concat()
        );
    }

    #[test]
    fn each_create_mode_is_forwarded_with_its_opcode() {
        for (mode, opcode, flags) in [
            (CreateMode::Ephemeral, opcode::CREATE, 1),
            (CreateMode::Container, opcode::CREATE_CONTAINER, 4),
            (CreateMode::Other(0), opcode::CREATE, -1),
        ] {
            let create = Operation::Create {
                path: "/a".to_owned(),
                data: Default::default(),
                acl: Default::default(),
                mode,
            };
            let bytes = encode(7, &request(&create));
            assert_eq!(bytes[4..8], opcode.to_be_bytes(), "{mode:?}");
            assert!(bytes.ends_with(&i32::to_be_bytes(flags)), "{mode:?}");
        }
    }
}
