//! Checks a leader with several sessions, senders or znodes that differ in only one respect.

use super::Verdict;
use crate::service::alone::{Alone, Reload, connection, new_session};
use keepright_data::jute::{ConnectRequest, CreateMode, Request, Response};
use keepright_data::znode::{AuthId, SessionId, TxnBody};
use keepright_server_models::service::scenario::TICK_MS;
use keepright_server_models::service::script::{Access, Op};
use keepright_service::forwarding::{Forward, Inbox, Limits, Outbox, StreamId};
use keepright_service::requests::classify::{Operation, Submission, Write};
use keepright_service::{ClientInput, PeerMsg, Service};
use keepright_types::ServerId;
use std::collections::VecDeque;
use std::sync::Arc;

const SESSION: SessionId = SessionId(0x900_0000_0001);

fn submission(number: usize, write: Write) -> Submission {
    Submission {
        connection: connection(number),
        session: SESSION,
        is_local: false,
        cxid: 1,
        auth: Default::default(),
        write,
    }
}

fn forward(alone: &Alone, incarnation: u64, period: u64, writes: &[Submission]) -> PeerMsg {
    let stream = StreamId {
        incarnation,
        period,
    };
    let began = alone.copy.epoch;
    let writes = writes.iter().cloned().map(Arc::new).collect();
    PeerMsg::Forward(Forward {
        stream,
        began,
        first: 1,
        writes,
    })
}

/// Checks that only the owner of a session can write. Another connection becomes the owner if it
/// reattaches and has seen the session's last transaction, even if that is not committed yet.
pub fn check_owners(mut alone: Alone) -> Verdict {
    let send = |alone: &mut Alone, (server, incarnation, number), period, write| {
        let message = forward(alone, incarnation, period, &[submission(number, write)]);
        alone.step(&|service, env| service.on_peer(env, ServerId(server), message.clone()));
        alone.copy.history.last_zxid()
    };
    let owner = (8, 1, 0);
    let timeout_ms = 1000;
    let start = alone.service.applied();
    let created = send(&mut alone, owner, 1, Write::CreateSession { timeout_ms });
    let resumed = send(&mut alone, owner, 2, Write::Resume { timeout_ms });
    let [mut in_flight, mut committed] = [alone.clone(), alone.clone()];
    in_flight.step(&Service::suspend);
    committed.lead();
    let mut restarted = committed.clone();
    restarted.reload(Reload::Snapshot);
    for (leader, is_new) in [
        (alone, false),
        (in_flight, true),
        (committed, true),
        (restarted, true),
    ] {
        for sender in [owner, (9, 1, 0), (8, 2, 0), (8, 1, 1)] {
            for seen in [None, Some(start), Some(created), Some(resumed)] {
                let mut alone = leader.clone();
                if let Some(seen) = seen {
                    send(&mut alone, sender, 3, Write::Reattach { seen });
                }
                let last = alone.copy.history.last_zxid();
                let is_accepted = send(&mut alone, sender, 4, Write::CloseSession) > last;
                ensure!(
                    is_accepted == (sender == owner && !is_new || seen == Some(resumed)),
                    "misjudges whether {sender:?}, which has seen {seen:?}, owns a session"
                );
                let seen = send(&mut alone, sender, 5, Write::CloseSession);
                send(&mut alone, sender, 6, Write::Reattach { seen });
                let is_granted = alone
                    .copy
                    .history
                    .after(seen)
                    .all(|it| it.txn.body == TxnBody::Noop);
                ensure!(
                    is_granted != is_accepted,
                    "misjudges whether a session can reattach"
                );
            }
        }
    }
    Ok(())
}

/// Checks that a leader's committed tree equals a replay after each commit, while it shares memory
/// with its tree of proposals. Any three writes are in flight, and some do not change the digest.
pub fn check_sharing(mut alone: Alone) -> Verdict {
    let ops = [
        Op::Set("/s", -1),
        Op::Set("/s", 7),
        Op::Permit("/s", Access::Restricted),
        Op::Close,
    ];
    alone.commit(&[Op::Create("/s", CreateMode::Persistent)])?;
    for number in 0..3 {
        alone.open(number, &new_session())?;
    }
    for case in 0..64 * 3 {
        let mut alone = alone.clone();
        let writes = [1, 4, 16].map(|digit| ops[case / digit % 4]);
        alone.config.share_interval = 1 + case as u32 / 64;
        for (number, op) in writes.iter().enumerate() {
            alone.step(&|service, env| {
                let xid = 1;
                let request = op.request(0);
                service.on_client(
                    env,
                    connection(number),
                    ClientInput::Request { xid, request },
                );
            });
        }
        let mut replayed = alone.service.tree().clone();
        let history = alone.copy.history.clone();
        for entry in history.after(alone.copy.committed) {
            let _ = replayed.apply(entry.zxid, &entry.txn);
            alone.copy.committed = entry.zxid;
            alone.step(&|_, _| {});
            ensure!(
                *alone.service.tree() == replayed,
                "has a wrong tree at {} while it commits {writes:?}",
                entry.zxid
            );
        }
    }
    Ok(())
}

/// Checks that each write keeps its own sender in an encoded Forward.
pub fn check_encoding(alone: Alone) -> Verdict {
    let changes: [fn(&mut Submission); 5] = [
        |it| it.cxid += 1,
        |it| it.connection = connection(1),
        |it| it.session.0 += 1,
        |it| it.is_local = true,
        |it| it.auth.add(AuthId::superuser()),
    ];
    for change in changes {
        let mut writes = [0; 3].map(|number| submission(number, Write::CloseSession));
        change(&mut writes[1]);
        let message = forward(&alone, 2, 3, &writes);
        let bytes = postcard::to_vec(&message).unwrap_or_default();
        ensure!(
            postcard::from_bytes(&bytes).as_ref() == Ok(&message),
            "cannot decode {message:?}"
        );
    }
    Ok(())
}

/// Checks that the leader receives five writes once and in order, for each combination of three
/// sizes around the limits of a stream, and each set of losses among the first five messages.
pub fn check_mixed_sizes(alone: Alone) -> Verdict {
    let stream = StreamId {
        incarnation: 1,
        period: 1,
    };
    let limits = Limits {
        window_writes: 4,
        window_bytes: 6000,
        burst_writes: 3,
        burst_bytes: 1900,
    };
    for case in 0..3_usize.pow(5) {
        let sizes = [1, 3, 9, 27, 81].map(|digit| case / digit % 3 * 1000);
        let writes = Vec::from_iter(sizes.iter().enumerate().map(|(number, &size)| {
            let path = "/a".to_owned();
            let data = vec![0; size].into();
            let version = -1;
            let write = Write::Operation(Operation::SetData {
                path,
                data,
                version,
            });
            Arc::new(submission(number, write))
        }));
        for losses in 0..1 << 5 {
            let mut outbox = Outbox::new(stream, alone.copy.epoch).with_limits(limits);
            let mut sent =
                VecDeque::from_iter(writes.iter().filter_map(|it| outbox.push(it.clone())));
            let mut inbox = Inbox::default();
            let mut received = Vec::new();
            for index in 0..20 {
                let message = sent.pop_front().or_else(|| outbox.retransmission());
                if let Some(message) = message.filter(|_| losses >> index & 1 == 0) {
                    received.extend(inbox.on_forward(message).unwrap_or_default());
                    sent.extend(outbox.on_accepted(inbox.taken()));
                }
            }
            ensure!(
                received == writes && outbox.is_empty(),
                "mishandles forwarded writes of {sizes:?} bytes with the losses {losses:05b}"
            );
        }
    }
    Ok(())
}

/// Checks that the leader keeps the order of each session, for any four small or large writes that
/// two sessions queue at once.
pub fn check_queue(mut alone: Alone) -> Verdict {
    let sessions = [
        alone.open(0, &new_session())?.session,
        alone.open(1, &new_session())?.session,
    ];
    let start = alone.service.applied();
    let requests = [0, 65 << 10].map(|size| Request::SetData {
        path: "/absent".into(),
        data: vec![0; size].into(),
        version: -1,
    });
    for case in 0..1 << 8 {
        let writes = [0, 2, 4, 6].map(|bit| (case >> bit & 1, case >> (bit + 1) & 1));
        let mut alone = alone.clone();
        alone.run(&|service, env| {
            for (xid, (number, size)) in (1..).zip(writes) {
                let request = requests[size].clone();
                service.on_client(
                    env,
                    connection(number),
                    ClientInput::Request { xid, request },
                );
            }
        });
        for (number, session) in sessions.into_iter().enumerate() {
            let sent = (1..).zip(writes).filter(|(_, it)| it.0 == number);
            let logged = alone
                .copy
                .history
                .after(start)
                .filter(|it| it.txn.session == session);
            ensure!(
                logged.map(|it| it.txn.cxid).eq(sent.map(|it| it.0)),
                "reorders writes with the sessions and size classes {writes:?}"
            );
        }
    }
    Ok(())
}

/// Checks that the end of a session lists exactly its ephemerals, whichever write is in flight. Our
/// tree corrects a wrong list, so no response shows it, but other programs also read the log.
pub fn check_listed_ephemerals(mut alone: Alone) -> Verdict {
    alone.config.min_session_timeout_ms = 1;
    alone.open(0, &new_session())?;
    alone.send(0, &Op::Create("/e", CreateMode::Ephemeral).request(0));
    for (op, paths) in [
        (Op::Create("/f", CreateMode::Ephemeral), &["/e", "/f"][..]),
        (Op::Delete("/e", -1), &[]),
    ] {
        for ops in [&[op][..], &[op, Op::Close]] {
            let mut alone = alone.clone();
            for (xid, op) in (1..).zip(ops) {
                let request = op.request(0);
                let input = ClientInput::Request { xid, request };
                alone.step(&|service, env| service.on_client(env, connection(0), input.clone()));
            }
            for _ in 0..4 {
                alone.step(&Service::on_session_timeout);
            }
            let last = alone.copy.history.entries().last().map(|it| &it.txn.body);
            ensure!(
                matches!(last, Some(TxnBody::CloseSession { ephemerals }) if ephemerals == paths),
                "ends a session with {last:?} after {ops:?}"
            );
        }
    }
    Ok(())
}

/// Checks that each kind of input restarts the timeout of a global or local session, also while an
/// earlier request is pending. The search lets time pass only while all connections are idle.
pub fn check_activity(mut alone: Alone) -> Verdict {
    const TIMEOUT_TICKS: i32 = 3;
    alone.config.min_session_timeout_ms = TIMEOUT_TICKS * TICK_MS;
    let ops = [
        Op::Other(&Request::Ping),
        Op::Get("/a", false),
        Op::Sync("/a"),
        Op::Set("/a", -1),
    ];
    let mut inputs = Vec::from_iter((1..).zip(ops).map(|(xid, op)| {
        let request = op.request(0);
        ClientInput::Request { xid, request }
    }));
    inputs.push(ClientInput::Auth {
        xid: -4,
        auth_ids: Vec::new(),
        result: Ok(Response::Empty),
    });
    for is_local in [false, true] {
        for pair in inputs
            .iter()
            .flat_map(|first| inputs.iter().map(move |it| [first, it]))
        {
            let mut alone = alone.clone();
            alone.config.local_sessions = is_local;
            let session = alone.open(0, &new_session())?.session;
            for input in pair {
                alone.step(&|service, env| service.on_client(env, connection(0), input.clone()));
                for _ in 0..TIMEOUT_TICKS {
                    alone.step(&Service::on_session_timeout);
                }
            }
            alone.run(&|_, _| {});
            let is_global = alone.service.tree().sessions().contains_key(&session);
            ensure!(
                is_global || alone.service.local_sessions().contains(session),
                "expires a session that sends {pair:?} in time"
            );
        }
    }
    Ok(())
}

/// Checks the tick at which each of three sessions expires. They open at consecutive ticks with any
/// timeouts, and one Touch reports all of them at any tick.
pub fn check_expiry(mut alone: Alone) -> Verdict {
    const GRACE_TICKS: i32 = 2;
    alone.config.min_session_timeout_ms = 1;
    for case in 0..27 * 6 {
        let timeouts = [1, 3, 9].map(|digit| 1 + case / digit % 3);
        let touched = case / 27;
        let mut alone = alone.clone();
        let mut sessions = Vec::new();
        for tick in 0..12 {
            if let Some(timeout) = timeouts.get(tick as usize) {
                let request = ConnectRequest {
                    timeout_ms: timeout * TICK_MS,
                    ..new_session()
                };
                let session = alone.open(tick as usize, &request)?.session;
                sessions.push((session, tick, timeout + GRACE_TICKS));
            }
            sessions.retain(|(_, active, ticks)| tick < active + ticks);
            let open = Vec::from_iter(sessions.iter().map(|(session, ..)| *session));
            ensure!(
                alone.service.tree().sessions().keys().eq(&open),
                "has the wrong sessions at tick {tick}, with the timeouts {timeouts:?} and a \
                 Touch at tick {touched}"
            );
            if tick == touched {
                for touch in alone.service.touches(&alone.config, &open) {
                    let touch = PeerMsg::Touch(touch);
                    alone.run(&|service, env| service.on_peer(env, ServerId(9), touch.clone()));
                }
                for (_, active, _) in &mut sessions {
                    *active = tick;
                }
            }
            alone.run(&Service::on_session_timeout);
        }
    }
    Ok(())
}

/// Checks that a sweep deletes as many znodes as the rate allows, but none that a queued write
/// uses. The first tick of a new leader does the same for overdue znodes.
pub fn check_sweeps(mut alone: Alone) -> Verdict {
    let paths = ["/t", "/u", "/v", "/w"];
    (
        alone.config.container_check_ms,
        alone.config.container_never_used_ms,
    ) = (60_000, 1);
    // These znodes are in use, and must not count toward the rate.
    alone.commit(&[
        Op::Create("/b", CreateMode::Ttl(1 << 30)),
        Op::Create("/c", CreateMode::Ttl(1)),
        Op::Create("/c/x", CreateMode::Persistent),
    ])?;
    for mode in [CreateMode::Ttl(1), CreateMode::Container] {
        for (rate, count) in [(0, 1), (2, 2), (9, 3)] {
            for is_new in [false, true] {
                let mut alone = alone.clone();
                alone.config.containers_per_minute = rate;
                alone.commit(&paths.map(|path| Op::Create(path, mode)))?;
                alone.wait(2 * alone.config.container_check_ms);
                if is_new {
                    alone.lead();
                }
                alone.open(0, &new_session())?;
                alone.wait(1);
                alone.run(&|service, env| {
                    let xid = 1;
                    let request = Op::Set("/w", -1).request(0);
                    service.on_client(env, connection(0), ClientInput::Request { xid, request });
                    service.on_session_timeout(env);
                });
                alone.tick(1); // The next sweep is not due yet.
                let left = Vec::from_iter(
                    paths
                        .into_iter()
                        .filter(|it| alone.service.tree().contains(it)),
                );
                ensure!(
                    left == paths[count..],
                    "keeps {left:?} of {paths:?} at the rate {rate}"
                );
            }
        }
    }
    Ok(())
}

/// Checks that the interval between checkpoints doubles up to the check interval, and that an idle
/// leader writes nothing once the last TTL znode is gone.
pub fn check_checkpoints(mut alone: Alone) -> Verdict {
    alone.config.container_check_ms = 4;
    alone.commit(&[Op::Create("/t", CreateMode::Ttl(1000))])?;
    alone.skip(&[Op::Create("/c", CreateMode::Container)])?;
    alone.lead();
    for (op, expected) in [
        (Op::Set("/t", -1), &[0, 1, 2, 4, 8, 12][..]),
        (Op::Delete("/t", -1), &[]),
    ] {
        alone.commit(&[op])?;
        let found = Vec::from_iter((0..16).filter(|_| {
            let before = alone.service.applied();
            alone.tick(1);
            alone.service.applied() > before
        }));
        ensure!(
            found == expected,
            "writes checkpoints at the ticks {found:?} after {op:?}"
        );
    }
    Ok(())
}
