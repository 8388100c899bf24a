//! Checks the sessions that start in rare circumstances: after a restart with the same random id,
//! in data from ZooKeeper or from a backup, with wrong credentials, and in large numbers.
//!
//! Spec: `spec/verification/service-model.md`.

use super::alone::{Alone, Reload, connection, handshake, new_session, resumption, txn};
use keepright_data::jute::ConnectRequest;
use keepright_data::znode::{ErrorCode, Lifetime, SessionId, Tree, TxnBody, acl};
use keepright_server_models::service::Server;
use keepright_server_models::service::script::Op;
use keepright_service::forwarding::{Forward, StreamId};
use keepright_service::leader::NO_CXID;
use keepright_service::requests::classify::{Submission, Write};
use keepright_service::sessions::secret;
use keepright_service::{ClientInput, ClientOutput, Config, Effect, Env, PeerMsg, Service};
use keepright_types::{ServerId, Zxid};
use keepright_zab::{History, Snapshot};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The id of a server that is not part of the run.
const OTHER_SERVER: ServerId = ServerId(9);
/// A number of sessions that exceeds the capacity of one Touch message.
const MANY_SESSIONS: usize = 129;
/// A session of a ZooKeeper server.
const IMPORTED: SessionId = SessionId(0x100_0000_0001);

/// A check of one run. It fails with `None` if an expected response is missing.
type Check = fn(Alone) -> Option<bool>;

/// Runs each check from the state of `server`.
pub fn check(server: &Server, config: &Config) -> Result<(), String> {
    let Some(alone) = Alone::new(server, config, 0) else {
        return Ok(());
    };
    let checks: [(Check, &str); 8] = [
        (
            waits_for_secret,
            "grants a session that a learner without the secret mishandles",
        ),
        (
            ignores_failed_handshakes,
            "disturbs a session because another connection fails to resume it",
        ),
        (
            sends_writes_after_disconnect,
            "drops the last write of a connection that it has held",
        ),
        (keeps_ids_apart, "gives a client the id of an open session"),
        (
            closes_after_wrong_credentials,
            "serves a client whose authentication has failed",
        ),
        (
            adopts_imported_sessions,
            "mishandles a session or an ephemeral from ZooKeeper",
        ),
        (
            expires_foreign_sessions,
            "does not expire a session of the ensemble that it replaces",
        ),
        (
            reports_many_sessions,
            "does not report all active sessions when it follows again",
        ),
    ];
    let failed = checks
        .iter()
        .find(|(holds, _)| holds(alone.clone()) != Some(true));
    failed.map_or(Ok(()), |(_, what)| Err((*what).to_owned()))
}

/// In a new ensemble, a learner can serve before it has applied the secret. It can then neither
/// check nor create a password, so it must let the client try another server.
fn waits_for_secret(mut alone: Alone) -> Option<bool> {
    let own = alone.connect(0, &new_session())?;
    let resumption = resumption(&own);
    let cases = [
        (false, &resumption),
        (true, &resumption),
        (true, &new_session()),
    ];
    Some(cases.into_iter().all(|(local_sessions, request)| {
        alone.config.local_sessions = local_sessions;
        let mut learner = Service::default();
        let mut env = Env::new(&alone.config);
        learner.begin_following(&mut env, OTHER_SERVER, alone.copy.epoch);
        learner.on_client(&mut env, connection(0), handshake(request));
        matches!(env.out[..], [Effect::ToClient(_, ClientOutput::Close)])
    }))
}

/// Incarnation ids are random, so a server can generate the same session id twice.
fn keeps_ids_apart(mut alone: Alone) -> Option<bool> {
    alone.reload(Reload::Log);
    let session = alone.connect(0, &new_session())?.session;
    alone.reload(Reload::Log);
    let second = alone.connect(0, &new_session())?;
    // A server that lags does not know the first session, so the leader must reject the id.
    let write = Arc::new(Submission {
        connection: connection(0),
        session,
        is_local: false,
        cxid: NO_CXID + 1,
        auth: Default::default(),
        write: Write::CreateSession { timeout_ms: 1 },
    });
    let stream = StreamId {
        incarnation: 1,
        period: 1,
    };
    let forward = Forward {
        stream,
        began: alone.copy.epoch,
        first: 1,
        writes: vec![write],
    };
    alone
        .run(&|service, env| service.on_peer(env, OTHER_SERVER, PeerMsg::Forward(forward.clone())));
    let is_rejected = matches!(
        alone.copy.history.entries().last()?.txn.body,
        TxnBody::Error(_)
    );
    Some(is_rejected && second.timeout_ms > 0 && second.session != session)
}

/// Client libraries send their credentials before the handshake is complete.
fn closes_after_wrong_credentials(mut alone: Alone) -> Option<bool> {
    use ClientOutput::{Close, Connected, Reply};
    alone.run(&|service, env| {
        let auth_ids = Vec::new();
        let result = Err(ErrorCode::AuthFailed);
        service.on_client(env, connection(0), handshake(&new_session()));
        service.on_client(
            env,
            connection(0),
            ClientInput::Auth {
                xid: -4,
                auth_ids,
                result,
            },
        );
    });
    Some(matches!(
        alone.outputs[..],
        [Connected(_), Reply { .. }, Close]
    ))
}

/// A scripted client never returns to its old connection, but anyone can name its session.
fn ignores_failed_handshakes(mut alone: Alone) -> Option<bool> {
    let own = alone.connect(0, &new_session())?;
    let wrong_password = ConnectRequest {
        session: own.session,
        ..new_session()
    };
    let ahead = ConnectRequest {
        password: own.password,
        last_zxid_seen: Zxid(u64::MAX >> 1),
        ..wrong_password.clone()
    };
    Some([wrong_password, ahead].iter().all(|request| {
        let is_rejected = alone
            .connect(1, request)
            .is_none_or(|it| it.timeout_ms == 0);
        alone.run(&|service, env| service.on_client(env, connection(1), ClientInput::Disconnected));
        alone.send(0, &Op::Set("/", -1).request(0));
        match &alone.outputs[..] {
            [ClientOutput::Reply { reply, .. }] => is_rejected && reply.result.is_ok(),
            _ => false,
        }
    }))
}

/// A client can send closeSession and disconnect before its connection has reattached.
fn sends_writes_after_disconnect(mut alone: Alone) -> Option<bool> {
    alone.config.hold_connections = true;
    let session = alone.connect(0, &new_session())?.session;
    alone.lead();
    alone.run(&|service, env| {
        let xid = 1;
        let request = Op::Close.request(0);
        service.on_client(env, connection(0), ClientInput::Request { xid, request });
        service.on_client(env, connection(0), ClientInput::Disconnected);
    });
    Some(!alone.service.tree().sessions().contains_key(&session))
}

/// ZooKeeper's data has no secret, and can have an ephemeral whose session has ended.
fn adopts_imported_sessions(mut alone: Alone) -> Option<bool> {
    let ephemeral = |path: &str| TxnBody::Create {
        path: path.into(),
        data: Default::default(),
        acl: acl::open_unsafe(),
        lifetime: Lifetime::Ephemeral,
        parent_cversion: -1,
    };
    let zxid = alone.service.applied();
    let mut state = Tree::default();
    for (session, body) in [
        (IMPORTED, TxnBody::CreateSession { timeout_ms: 1000 }),
        (IMPORTED, ephemeral("/owned")),
        (SessionId(IMPORTED.0 + 1), ephemeral("/orphan")),
        (SessionId(IMPORTED.0 + 2), ephemeral("/another")),
    ] {
        state.apply(zxid, &txn(session, 0, body)).outcome.ok()?;
    }
    alone.copy.history = History::from_snapshot(Snapshot { zxid, state });
    alone.reload(Reload::Log);
    let password = zookeeper_password(IMPORTED).into();
    let resumed = alone.connect(
        0,
        &ConnectRequest {
            session: IMPORTED,
            password,
            ..new_session()
        },
    )?;
    let tree = alone.service.tree();
    Some(resumed.session == IMPORTED && tree.contains("/owned") && tree.ephemeral_count() == 1)
}

/// Returns the first 16 bytes of `java.util.Random`, which ZooKeeper seeds with the session id.
pub fn zookeeper_password(session: SessionId) -> Vec<u8> {
    const MULTIPLIER: u64 = 0x5_DEEC_E66D;
    let next = |seed: &u64| Some(seed.wrapping_mul(MULTIPLIER).wrapping_add(11));
    let seeds = std::iter::successors(Some(session.0 as u64 ^ 0xB341_5C00 ^ MULTIPLIER), next);
    let words = seeds.skip(1).take(4).map(|seed| (seed >> 16) as u32);
    words.flat_map(u32::to_le_bytes).collect()
}

/// After a restore, a client of the old ensemble has a zxid that the new one may never reach.
fn expires_foreign_sessions(mut alone: Alone) -> Option<bool> {
    let old = alone.connect(0, &new_session())?;
    let path = secret::PATH.to_owned();
    let data = vec![9; secret::SECRET_BYTES].into();
    let replacement = txn(
        SessionId::default(),
        NO_CXID,
        TxnBody::SetData {
            path,
            data,
            version: 1,
        },
    );
    let zxid = Zxid(alone.service.applied().0 + 1);
    alone.copy.history.append(zxid, Arc::new(replacement));
    alone.reload(Reload::Log);
    let new = alone.connect(0, &new_session())?;
    let [old, new] = [old, new].map(|it| {
        let last_zxid_seen = Zxid(u64::MAX >> 1);
        let request = ConnectRequest {
            session: it.session,
            password: it.password,
            last_zxid_seen,
            ..new_session()
        };
        alone.connect(1, &request)
    });
    Some(old?.timeout_ms == 0 && new.is_none())
}

/// A learner splits its report of active sessions into several messages.
fn reports_many_sessions(alone: Alone) -> Option<bool> {
    let Alone {
        mut service,
        config,
        copy,
        ..
    } = alone;
    let mut env = Env::new(&config);
    let mut unreported = BTreeSet::new();
    service.begin_following(&mut env, OTHER_SERVER, copy.epoch);
    for number in 0..MANY_SESSIONS {
        service.on_client(&mut env, connection(number), handshake(&new_session()));
        let write = env.out.drain(..).find_map(|effect| match effect {
            Effect::ToPeer(_, PeerMsg::Forward(forward)) => forward.writes.last().cloned(),
            _ => None,
        })?;
        let created = txn(
            write.session,
            write.cxid,
            TxnBody::CreateSession { timeout_ms: 1000 },
        );
        service.apply(&mut env, Zxid(service.applied().0 + 1), &created);
        unreported.insert(write.session);
    }
    service.on_session_timeout(&mut env);
    for effect in env.out {
        if let Effect::ToPeer(_, PeerMsg::Touch(touch)) = effect {
            unreported.retain(|session| !touch.sessions.contains(session));
        }
    }
    Some(unreported.is_empty())
}
