//! Compares the encoding of heartbeats and of every kind of message with the bytes in `golden.txt`.
//!
//! The wire format must not change unnoticed. Otherwise servers of two versions could interpret the
//! same bytes differently.
//!
//! Spec: `spec/server/server.md`.

use super::ids;
use crate::peer::encoding::encode;
use crate::peer::transport::links::Heartbeat;
use crate::peer::versions;
use keepright_data::jute::{CreateMode, Reconfiguration};
use keepright_data::members;
use keepright_data::znode::{
    AuthId, Data, ErrorCode, Lifetime, SessionId, Tree, Ttl, Txn, TxnBody, acl,
};
use keepright_service::forwarding::{Forward, StreamId};
use keepright_service::message::{RenewalId, RenewalStep, Touch};
use keepright_service::replica::read_index::{RoundId, RoundStep};
use keepright_service::requests::classify::{Operation, Submission, Write};
use keepright_service::{PeerMsg, TreePayload};
use keepright_types::version::{Build, EnsembleVersion};
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::lineage::Reason;
use keepright_zab::{
    Difference, DiskState, Divergence, Entry, EpochRecord, Lineage, Message, PeerRole, Snapshot,
    Status,
};
use std::sync::Arc;

const EPOCH: Epoch = Epoch(3);
const AFTER: Zxid = Zxid(0x3_0000_0001);
const ZXID: Zxid = Zxid(0x3_0000_0002);

fn path() -> String {
    "/a".to_owned()
}

fn data() -> Data {
    b"data".to_vec().into()
}

fn txns() -> Vec<TxnBody> {
    let create = |lifetime| TxnBody::Create {
        path: path(),
        data: data(),
        acl: acl::open_unsafe(),
        lifetime,
        parent_cversion: 1,
    };
    let delete = TxnBody::Delete { path: path() };
    vec![
        create(Lifetime::Persistent),
        create(Lifetime::Ephemeral),
        create(Lifetime::Container),
        create(Lifetime::Ttl(Ttl::new(1000).expect("a second"))),
        delete.clone(),
        TxnBody::SetData {
            path: path(),
            data: Data::NULL,
            version: 1,
        },
        TxnBody::Reconfigure { data: data() },
        TxnBody::Activate,
        TxnBody::SetAcl {
            path: path(),
            acl: acl::open_unsafe(),
            version: 1,
        },
        TxnBody::Check {
            path: path(),
            version: 1,
        },
        TxnBody::CreateSession { timeout_ms: 4000 },
        TxnBody::CloseSession {
            ephemerals: vec![path()],
        },
        TxnBody::Error(ErrorCode::NoNode),
        TxnBody::Multi(vec![delete]),
        TxnBody::FailedMulti(vec![None, Some(ErrorCode::NoNode)]),
        TxnBody::Noop,
    ]
}

fn entry(body: TxnBody) -> Entry<Arc<Txn>> {
    let txn = Txn {
        session: SessionId(0x10),
        cxid: 7,
        time: 1_700_000_000_000,
        body,
        digest: Some(9),
    };
    Entry {
        zxid: ZXID,
        txn: txn.into(),
    }
}

fn writes() -> Vec<Write> {
    let create = |mode| Operation::Create {
        path: path(),
        data: data(),
        acl: acl::open_unsafe(),
        mode,
    };
    let version = 1;
    let operations = vec![
        create(CreateMode::EphemeralSequential),
        create(CreateMode::Ttl(1000)),
        Operation::Delete {
            path: path(),
            version,
        },
        Operation::SetData {
            path: path(),
            data: data(),
            version,
        },
        Operation::SetAcl {
            path: path(),
            acl: acl::open_unsafe().to_vec(),
            version,
        },
        Operation::Check {
            path: path(),
            version,
        },
    ];
    let timeout_ms = 4000;
    vec![
        Write::CreateSession { timeout_ms },
        Write::Resume { timeout_ms },
        Write::CloseSession,
        Write::Operation(create(CreateMode::Persistent)),
        Write::Multi(operations),
        Write::Reconfigure(Reconfiguration::default()),
        Write::MoveLeader {
            to: Some(ServerId(2)),
        },
        Write::Reattach { seen: ZXID },
        Write::RaiseVersion {
            to: EnsembleVersion(2),
        },
        Write::EndSession {
            session: SessionId(7),
        },
        Write::Multi(vec![Operation::RaiseCounter {
            path: path(),
            is_version: false,
            to: 9,
        }]),
    ]
}

fn zab_messages() -> Vec<Message<TreePayload>> {
    let name = EpochId {
        leader: ServerId(1),
        incarnation: 8,
    };
    let lineage = Lineage::of(vec![EpochRecord {
        epoch: EPOCH,
        id: name,
        after: AFTER,
    }]);
    let membership = keepright_types::quorum::Membership::majority(ids([1, 2, 3]));
    let lineage = lineage.with_initial_membership(membership);
    let roles = [
        PeerRole::Looking(Some(ServerId(2))),
        PeerRole::Looking(None),
        PeerRole::Following(ServerId(1)),
        PeerRole::Leading { after: EPOCH },
    ];
    let statuses = roles.map(|role| Message::Status(Arc::new(status(role))));
    let steps = [
        Difference::Diff {
            after: AFTER,
            entries: vec![entry(TxnBody::Activate)],
        },
        Difference::Trunc {
            from: ZXID,
            to: AFTER,
        },
        Difference::Snap {
            snapshot: Snapshot {
                zxid: ZXID,
                state: Tree::default(),
            }
            .into(),
            entries: Vec::new(),
        },
    ];
    let syncs = steps.map(|step| {
        Message::Sync(keepright_zab::SyncStep {
            epoch: EPOCH,
            step,
            lineage: lineage.clone(),
        })
    });
    let rejections = [Reason::DuplicateEpoch(EPOCH), Reason::Committed(ZXID)];
    let rejections = rejections.map(|reason| {
        Message::Reject(keepright_zab::Rejection {
            epoch: EPOCH,
            current_epoch: EPOCH,
            last_zxid: ZXID,
            divergence: Divergence {
                reason,
                common: Zxid::ZERO,
                last: AFTER,
                other: ZXID,
            },
        })
    });
    let proposals = txns().into_iter().map(|body| {
        Message::Propose(keepright_zab::Proposal {
            epoch: EPOCH,
            after: AFTER,
            batch: entry(body).into(),
            disks: Some(
                [(ServerId(258), keepright_zab::DiskId(9))]
                    .into_iter()
                    .collect(),
            ),
        })
    });
    let pair = [8, 9].map(|counter| keepright_zab::Entry {
        zxid: Zxid::new(EPOCH, counter),
        ..entry(TxnBody::Activate)
    });
    let history = keepright_zab::StateSummary {
        current_epoch: EPOCH,
        last_zxid: ZXID,
    };
    let others = [
        Message::Propose(keepright_zab::Proposal {
            epoch: EPOCH,
            after: AFTER,
            batch: keepright_zab::Batch::new(pair.into()).expect("the zxids ascend"),
            disks: Some(
                [(ServerId(258), keepright_zab::DiskId(9))]
                    .into_iter()
                    .collect(),
            ),
        }),
        Message::DiskReplaced(keepright_zab::DiskReplaced {
            epoch: EPOCH,
            disk_id: keepright_zab::DiskId(9),
            last_zxid: Zxid(7),
        }),
        Message::FollowerInfo(keepright_zab::FollowerInfo::new(EPOCH)),
        Message::NewEpoch(keepright_zab::NewEpoch {
            epoch: EPOCH,
            id: name,
            current_epoch: EPOCH,
            last_zxid: ZXID,
            lineage: lineage.clone(),
        }),
        Message::AckEpoch(keepright_zab::AckEpoch {
            epoch: EPOCH,
            proposer: 7,
            current_epoch: EPOCH,
            last_zxid: ZXID,
            promise: true,
            lineage: lineage.clone(),
            disk_state: DiskState::Wiped,
            incarnation: 8,
            newer: Some(Box::new(Difference::Trunc {
                from: ZXID,
                to: AFTER,
            })),
            disk_id: keepright_zab::DiskId(9),
        }),
        Message::NewLeader(keepright_zab::NewLeader {
            epoch: EPOCH,
            last_zxid: ZXID,
            lineage: lineage.clone(),
            counts: true,
        }),
        Message::Ack(keepright_zab::Ack {
            epoch: EPOCH,
            zxid: ZXID,
            recovering: false,
            disk_id: keepright_zab::DiskId(9),
        }),
        Message::Commit(keepright_zab::Commit {
            epoch: EPOCH,
            zxid: ZXID,
            counts: true,
        }),
        Message::Inform(keepright_zab::Proposal {
            epoch: EPOCH,
            after: AFTER,
            batch: entry(TxnBody::Activate).into(),
            disks: Some(
                [(ServerId(258), keepright_zab::DiskId(9))]
                    .into_iter()
                    .collect(),
            ),
        }),
        Message::Fetch(keepright_zab::Fetch {
            epoch: EPOCH,
            after: AFTER,
            through: ZXID,
        }),
        Message::RepairRequest(keepright_zab::RepairRequest {
            history,
            lineage: lineage.clone(),
            committed: AFTER,
            gaps: vec![keepright_zab::Gap {
                after: AFTER,
                through: ZXID,
            }],
        }),
        Message::RepairResponse(Box::new(keepright_zab::RepairResponse {
            has_more: false,
            accepted_epoch: EPOCH,
            history,
            lineage,
            has_all_promises: true,
            common: AFTER,
            step: Some(Difference::Trunc {
                from: ZXID,
                to: AFTER,
            }),
        })),
    ];
    let all = statuses.into_iter().chain(syncs).chain(rejections);
    all.chain(others).chain(proposals).collect()
}

fn messages() -> Vec<PeerMsg> {
    let stream = StreamId {
        incarnation: 5,
        period: 1,
    };
    let forwards = writes().into_iter().map(|write| {
        let submission = Submission {
            connection: (1 << 32).into(),
            session: SessionId(0x10),
            is_local: false,
            cxid: 7,
            auth: [AuthId::anyone()].into(),
            write,
        };
        PeerMsg::Forward(Forward {
            stream,
            began: EPOCH,
            first: 1,
            writes: vec![submission.into()],
        })
    });
    let id = RenewalId {
        origin: ServerId(2),
        incarnation: 7,
        requested_ms: 4,
    };
    let silent = keepright_service::message::SilentSessions {
        epoch: EPOCH,
        period: stream,
        sessions: vec![SessionId(0x10)],
    };
    let others = [
        PeerMsg::Accepted { stream, through: 4 },
        PeerMsg::StreamRejected {
            stream,
            began: EPOCH,
        },
        PeerMsg::DigestMismatch { zxid: ZXID },
        PeerMsg::Touch(Touch {
            id,
            sessions: vec![SessionId(0x10)],
        }),
        PeerMsg::Renewal(id, RenewalStep::Query(vec![SessionId(0x10)])),
        PeerMsg::Renewal(id, RenewalStep::Confirm(vec![SessionId(0x10)])),
        PeerMsg::Renewal(id, RenewalStep::Grant(vec![SessionId(0x10)])),
        PeerMsg::Capacity(keepright_service::capacity::Capacity {
            data_bytes: 5,
            sessions: 6,
            has_log_space: true,
            pressure: Default::default(),
        }),
        PeerMsg::LeaderAddress {
            shown: client_address("0.0.0.0"),
            used: client_address("10.0.0.1"),
        },
        PeerMsg::SilenceQuery(silent.clone()),
        PeerMsg::SilenceReport(silent),
        PeerMsg::AddressQuery(client_address("10.0.0.1")),
        PeerMsg::AddressConfirmation(client_address("10.0.0.1")),
    ];
    let round = RoundId {
        origin: ServerId(2),
        incarnation: 7,
        number: 4,
    };
    let steps = [
        RoundStep::Confirm(EPOCH),
        RoundStep::Query,
        RoundStep::Index(ZXID),
    ];
    let others = (others.into_iter()).chain(steps.map(|step| PeerMsg::ReadIndex(round, step)));
    let zab = zab_messages().into_iter().map(PeerMsg::Zab);
    zab.chain(forwards).chain(others).collect()
}

fn status(role: PeerRole) -> Status {
    let majority = keepright_types::quorum::Membership::majority;
    let disk_id = keepright_zab::DiskId(9);
    let facts = keepright_zab::Facts {
        ensemble: Some(keepright_zab::EnsembleId::NONE),
        accepted_epoch: Epoch(4),
        history: keepright_zab::StateSummary {
            current_epoch: EPOCH,
            last_zxid: ZXID,
        },
        committed: AFTER,
        voter_info: keepright_zab::VoterInfo {
            now: majority(ids([1, 2])),
            next: Some((ZXID, majority(ids([2, 3])))),
            source: keepright_zab::MembershipSource::Reconfiguration,
            has_transactions: false,
            restored_on: Some(ServerId(1)),
            disks: [(ServerId(2), disk_id)].into_iter().collect(),
        },
        requested: Some(majority(ids([1, 4]))),
        disk_state: DiskState::Wiped,
        disk_id,
        disk_health: keepright_zab::DiskHealth::Slow,
        is_corrupt: false,
        placement: keepright_zab::Placement {
            priority: 5,
            round_trip: Some(std::time::Duration::from_millis(3)),
            loss_percent: 15,
            reached: ids([1, 2]),
        },
    };
    Status {
        incarnation: 7,
        sequence: 6,
        facts,
        vetoes: ids([3]),
        fitness: keepright_zab::Fitness::Able,
        penalty: 1,
        crashed_leaders: vec![keepright_zab::LeaderProcess {
            id: ServerId(3),
            incarnation: 9,
            has_restarted: true,
        }],
        successor: Some((ServerId(1), keepright_zab::TransferReason::Distance)),
        is_successor: false,
        role,
        is_serving: true,
    }
}

fn client_address(host: &str) -> members::Address {
    let host = host.to_owned();
    let port = 2181;
    members::Address::Clients(members::Endpoint { host, port })
}

/// Returns a heartbeat and a frame. The lines for messages omit the header of their frame.
fn envelopes() -> [String; 2] {
    let heartbeat = Heartbeat {
        from: ServerId(2),
        to: Some(ServerId(1)),
        ensemble: Some(keepright_zab::EnsembleId::NONE),
        voters: Some(ids([1, 2])),
        incarnation: 7,
        has_data: true,
        is_admitted: false,
        tick: 5,
        receives_from: [1, 3].map(ServerId).into_iter().collect(),
        suspect: Some(ServerId(3)),
        build: Build {
            oldest: EnsembleVersion(2),
            latest: EnsembleVersion(3),
        },
        version: EnsembleVersion(2),
        pace: crate::peer::transport::links::Pace::Slow,
        loss_percent: 20,
        shutdown: Some(crate::peer::status::Shutdown::Started),
    };
    assert_eq!(Heartbeat::decode(&heartbeat.encode()).unwrap(), heartbeat);
    let heartbeat = heartbeat.encode();
    let info = Message::FollowerInfo(keepright_zab::FollowerInfo::new(EPOCH));
    let frame = encode(&PeerMsg::Zab(info)).expect("in memory");
    [
        line("transport heartbeat", &heartbeat),
        line("transport frame", &frame),
    ]
}

/// Formats a line of the golden file: a name and the bytes in hexadecimal.
fn line(name: &str, bytes: &[u8]) -> String {
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{name}: {hex}")
}

#[test]
fn wire_format_matches_the_golden_file() {
    let messages = messages().into_iter().map(|message| {
        let bytes = postcard::to_vec(&message).expect("in memory");
        line(&message.to_string(), &bytes)
    });
    let found: Vec<_> = envelopes().into_iter().chain(messages).collect();
    let written = include_str!("golden.txt").lines();
    let written: Vec<_> = written.filter(|line| !line.starts_with('#')).collect();
    assert!(
        found == written,
        "the wire format differs from golden.txt. If the change is intended, follow \"Change a \
         format\" in CONTRIBUTING.md, and replace the lines with:\n{}",
        found.join("\n")
    );
}

/// The messages of an earlier version N are in `golden-N.txt`.
#[test]
fn recorded_messages_of_each_supported_version_are_read_and_written() {
    let Build { oldest, latest, .. } = Build::CURRENT;
    for version in (oldest.0..=latest.0).map(EnsembleVersion) {
        let older = (version < latest).then_some(version);
        let suffix = older.map(|it| format!("-{it}")).unwrap_or_default();
        let path = format!(
            "{}/src/peer/tests/golden{suffix}.txt",
            env!("CARGO_MANIFEST_DIR")
        );
        let text = std::fs::read_to_string(&path).expect(&path);
        let lines = text.lines().filter(|it| !it.starts_with('#'));
        for (name, hex) in lines.filter_map(|it| it.rsplit_once(": ")) {
            let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
            let bytes = Vec::from_iter((0..hex.len()).step_by(2).map(byte));
            if name == "transport heartbeat" {
                postcard::from_bytes::<Heartbeat>(&bytes).expect(name);
            } else if name != "transport frame" {
                let message = postcard::from_bytes::<PeerMsg>(&bytes).expect(name);
                let message = versions::to_latest(message);
                let sent = older
                    .and_then(|it| versions::to_older(&message, it))
                    .unwrap_or(message);
                assert_eq!(postcard::to_vec(&sent), Ok(bytes), "{name} in {path}");
            }
        }
    }
}

/// Returns whether a message variant with this number exists, by decoding it with all fields zero.
fn is_message(number: &[u8]) -> bool {
    let bytes = [number, &[0; 64]].concat();
    postcard::take_from_bytes::<PeerMsg>(&bytes).is_ok()
}

#[test]
fn no_kind_of_message_is_missing() {
    let zab = zab_messages().into_iter().map(|message| {
        let bytes = postcard::to_vec(&message).expect("in memory");
        [0, bytes[0]]
    });
    let last = zab.max().expect("the list is not empty");
    assert!(is_message(&last) && !is_message(&[0, last[1] + 1]));
    let others = messages().into_iter();
    let last = others.map(|message| postcard::to_vec(&message).expect("in memory")[0]);
    let last = last.max().expect("the list is not empty");
    assert!(is_message(&[last]) && !is_message(&[last + 1]));
}
