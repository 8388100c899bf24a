//! Checks the options and the kinds of data that no scenario of the search has.

use super::Verdict;
use crate::service::alone::{Alone, Reload, connection, new_session, txn};
use keepright_data::jute::{ConnectRequest, CreateMode, KeeperList, KeeperRead, Kinds, Request};
use keepright_data::znode::{Lifetime, SessionId, Tree, Txn, TxnBody, acl};
use keepright_server_models::service::oracle::{BelievedRole, LEARNERS, Oracle};
use keepright_server_models::service::script::Op;
use keepright_service::replication::skip_to_recovered;
use keepright_service::sessions::secret;
use keepright_service::{ClientInput, ClientOutput, Effect, Env, PeerMsg, Service};
use keepright_types::{Epoch, ServerId};
use keepright_zab::{History, Snapshot};

const FOLLOWING: BelievedRole = BelievedRole::Following(ServerId(9));

/// Checks that a znode from a client of ZooKeeper does not become the secret.
pub fn check_secret(mut alone: Alone) -> Verdict {
    alone.copy.history = History::default();
    let planted = TxnBody::Create {
        path: secret::PATH.into(),
        data: vec![0; secret::SECRET_BYTES].into(),
        acl: acl::open_unsafe(),
        lifetime: Lifetime::Persistent,
        parent_cversion: -1,
    };
    alone.append(txn(SessionId(1), 1, planted));
    alone.reload(Reload::Log);
    let own = alone.open(0, &new_session())?;
    let password = secret::password(&alone.config.entropy, own.session);
    ensure!(
        own.password == password,
        "derives a password from data that a client knows"
    );
    let mut ahead = new_session();
    ahead.last_zxid_seen.0 = alone.service.applied().0 + 1;
    ensure!(
        alone.connect(1, &ahead).is_none(),
        "accepts a new client that is ahead of it"
    );
    Ok(())
}

/// Checks that a wrong password changes nothing about a global, local or upgraded session.
pub fn check_wrong_passwords(alone: Alone) -> Verdict {
    for is_local in [false, true] {
        let mut alone = alone.clone();
        (
            alone.config.local_sessions,
            alone.config.local_sessions_upgrading,
        ) = (is_local, true);
        let session = alone.open(0, &new_session())?.session;
        for mode in [CreateMode::PersistentSequential, CreateMode::Ephemeral] {
            alone.send(0, &Op::Create("/e", mode).request(0));
            alone.run(&Service::on_session_timeout);
            let before = alone.service.clone();
            let response = alone.connect(
                1,
                &ConnectRequest {
                    session,
                    ..new_session()
                },
            );
            ensure!(
                response.is_some_and(|it| it.timeout_ms == 0) && alone.service == before,
                "lets a wrong password affect a session (local: {is_local})"
            );
        }
    }
    Ok(())
}

/// Checks that each kind of read of the tree waits for a read index with `readsThroughQuorum`.
pub fn check_quorum_reads(mut alone: Alone) -> Verdict {
    (
        alone.config.reads_through_quorum,
        alone.config.keeper_operations,
    ) = (true, true);
    alone.open(0, &new_session())?;
    let path = || "/a".to_owned();
    for watch in [false, true] {
        let list = KeeperList::WithStatsAndData {
            kinds: Kinds::All,
            stats: true,
            data: true,
        };
        for read in [
            Op::Exists("/a", watch).request(0),
            Op::Get("/a", watch).request(0),
            Op::Children("/a", watch).request(0),
            Request::MultiRead(vec![Op::Get("/a", watch).request(0)]),
            Request::GetAcl { path: path() },
            Request::GetStoredStat { path: path() },
            Request::GetEphemerals { prefix: path() },
            Request::GetAllChildrenNumber { path: path() },
            Request::KeeperRead(KeeperRead {
                path: path(),
                watch,
                list,
            }),
        ] {
            let mut alone = alone.clone();
            alone.send(0, &read);
            ensure!(
                alone.outputs.is_empty() && alone.service.awaited_round().is_some(),
                "does not wait for a read index for {read:?}"
            );
        }
    }
    Ok(())
}

/// Checks that a new leader closes its held connections and handshakes unless it serves clients.
/// Without a leader, only the handshakes close at the second tick.
pub fn check_leader_serves(mut alone: Alone) -> Verdict {
    alone.open(0, &new_session())?;
    alone.copy.role = BelievedRole::Looking;
    alone.run(&|_, _| {});
    alone.connect(1, &new_session());
    for (serves, expected) in [(true, 0), (false, 2)] {
        let mut alone = alone.clone();
        alone.config.leader_serves = serves;
        alone.lead();
        let count = alone
            .outputs
            .iter()
            .filter(|it| **it == ClientOutput::Close)
            .count();
        ensure!(
            count == expected,
            "closes {count} connections with leaderServes={serves}"
        );
    }
    for count in [0, 1] {
        alone.tick(1);
        ensure!(
            alone.outputs.len() == count,
            "does not hold a handshake for two ticks"
        );
    }
    Ok(())
}

/// Checks each sequence of three right, wrong or missing digests in two epochs, on a server that
/// follows, holds its connections or is in read-only mode.
pub fn check_digests(mut alone: Alone) -> Verdict {
    (alone.config.read_only_mode, alone.config.digests) = (true, false);
    let request = ConnectRequest {
        read_only: Some(true),
        ..new_session()
    };
    alone.open(0, &request)?;
    let last = alone.copy.history.entries().last();
    ensure!(
        last.is_some_and(|it| it.txn.digest.is_none()),
        "ignores digest.enabled=false"
    );
    for (role, ticks) in [
        (FOLLOWING, 0),
        (BelievedRole::Looking, 0),
        (BelievedRole::Looking, 4),
    ] {
        alone.copy.role = role;
        alone.run(&|_, _| {});
        (0..ticks).for_each(|_| alone.tick(1));
        alone.connect(1, &request);
        for case in 0..2 * 27 {
            let mut alone = alone.clone();
            let mut expected = None;
            alone.config.digests = case < 27;
            let own = alone.service.tree().digest();
            let digests = [1, 3, 9].map(|digit| [None, Some(own), Some(!own)][case / digit % 3]);
            for (index, digest) in digests.into_iter().enumerate() {
                alone.copy.epoch.0 += u32::from(index == 2);
                let zxid = alone.append(Txn {
                    digest,
                    ..txn(SessionId::default(), 0, TxnBody::Noop)
                });
                alone.run(&|_, _| {});
                if let Some(digest) = digest.filter(|_| alone.config.digests) {
                    expected =
                        (digest != own).then(|| expected.filter(|_| index < 2).unwrap_or(zxid));
                }
                let service = &alone.service;
                let has_clients = service.connections().count() > 0 || service.is_read_only();
                let reports = alone.clone().run(&Service::on_session_timeout);
                let reported = reports.iter().find_map(|effect| match effect {
                    Effect::ToPeer(ServerId(9), PeerMsg::DigestMismatch { zxid }) => Some(*zxid),
                    _ => None,
                });
                ensure!(
                    service.mismatch().map(|it| it.zxid) == expected
                        && (expected.is_none() || !has_clients)
                        && (role != FOLLOWING
                            || reported == expected && service.is_serving() == expected.is_none()),
                    "mishandles the digests {digests:?} as {role:?}, where its own is {own}"
                );
            }
            alone.service = Service::recover(&alone.copy.history);
            alone.run(&|_, _| {});
            ensure!(
                alone.service.mismatch().is_none(),
                "compares recovered digests again"
            );
        }
        alone.run(&|service, env| service.on_client(env, connection(1), ClientInput::Disconnected));
    }
    Ok(())
}

/// Checks that only most of the synchronized servers outvote a leader's tree, and that only a
/// snapshot or the digest of a later leader lets that server lead again.
pub fn check_outvoting(mut alone: Alone) -> Verdict {
    let earlier = alone.service.applied();
    alone.commit(&[Op::Set("/a", -1)])?;
    for zxid in [earlier, alone.service.applied()] {
        for from in [ServerId(6), LEARNERS[0]].into_iter().chain(LEARNERS) {
            ensure!(
                alone.service.is_serving(),
                "distrusts its tree after too few reports"
            );
            alone.run(&|service, env| service.on_peer(env, from, PeerMsg::DigestMismatch { zxid }));
        }
    }
    for (is_later, is_snapshot) in [(false, false), (true, false), (false, true)] {
        let (mut alone, digest) = (alone.clone(), Some(alone.service.tree().digest()));
        alone.copy.role = FOLLOWING;
        alone.copy.epoch.0 += u32::from(is_later);
        alone.append(Txn {
            digest,
            ..txn(SessionId::default(), 0, TxnBody::Noop)
        });
        if is_snapshot {
            alone.compact();
        }
        alone.run(&|_, _| {});
        let found = [alone.service.is_serving(), !alone.service.must_not_lead()];
        ensure!(
            found == [is_later || is_snapshot; 2],
            "misjudges its outvoted tree (later epoch: {is_later}, snapshot: {is_snapshot})"
        );
    }
    Ok(())
}

/// Checks that a rejection ends a stream as soon as a new one would be accepted. The epoch can
/// change within a serving period. Without held connections, the stream always ends.
pub fn check_rejections(mut alone: Alone) -> Verdict {
    alone.copy.role = FOLLOWING;
    let began = Epoch(alone.copy.epoch.0 + 1);
    for _ in 0..3 {
        alone.run(&|_, _| {});
        let stream = alone.service.stream().ok_or("does not follow")?;
        for holds in [false, true] {
            let mut alone = alone.clone();
            alone.config.hold_connections = holds;
            alone.run(&|service, env| {
                service.on_peer(env, ServerId(9), PeerMsg::StreamRejected { stream, began })
            });
            let is_kept = alone.service.stream() == Some(stream);
            let epoch = alone.copy.epoch;
            ensure!(
                is_kept == (holds && epoch < began),
                "mishandles a rejection of epoch {began} in epoch {epoch}"
            );
        }
        alone.copy.epoch.0 += 1;
    }
    Ok(())
}

/// Checks that the jump to a recovered tree equals a replay, wherever the recovered log and the
/// committed log end, and even if the tree is from a history that has been replaced.
pub fn check_recovered_tree(mut alone: Alone) -> Verdict {
    let mut ends = Vec::new();
    alone.open(0, &new_session())?;
    for op in [
        Op::Create("/t", CreateMode::Ttl(9)),
        Op::Create("/c", CreateMode::Container),
        Op::Set("/t", -1),
        Op::Delete("/c", -1),
        Op::Close,
    ] {
        alone.send(0, &op.request(0));
        let zxid = alone.service.applied();
        let trees = [alone.service.tree().clone(), Tree::default()];
        ends.extend(trees.map(|state| Snapshot { zxid, state }));
    }
    (alone.service, alone.copy.role) = (Service::recover(&alone.copy.history), FOLLOWING);
    for committed in ends.iter().step_by(2).map(|it| it.zxid) {
        alone.copy.committed = committed;
        let mut replayed = alone.clone();
        replayed.step(&|_, _| {});
        for end in &ends {
            let mut alone = alone.clone();
            let oracle = Oracle {
                me: alone.config.sid,
                copy: &mut alone.copy,
            };
            skip_to_recovered(
                &mut alone.service,
                &Env::new(&alone.config),
                &oracle,
                &mut 0,
                end.clone(),
            );
            alone.step(&|_, _| {});
            ensure!(
                alone.service == replayed.service,
                "has another state at {committed} after a jump to {}",
                end.zxid
            );
        }
    }
    Ok(())
}
