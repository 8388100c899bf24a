//! Checks the responses that scripted clients cannot provoke.

use super::Verdict;
use crate::service::alone::{Alone, connection, new_session, outputs_to};
use keepright_data::jute;
use keepright_data::jute::{CreateMode, Request, Response};
use keepright_data::znode::AuthId;
use keepright_server_models::service::oracle::BelievedRole;
use keepright_server_models::service::oracle::LONG_LISTING;
use keepright_server_models::service::script::{Access, Op, privileged_id};
use keepright_service::{ClientInput, ClientOutput};
use std::collections::BTreeSet;

/// Checks that long listings hide only the hidden znode, also in the runtime's direct encoding.
pub fn check_listings(mut alone: Alone) -> Verdict {
    alone.open(0, &new_session())?;
    alone.send(
        0,
        &Op::Create("/a/keepright", CreateMode::Persistent).request(0),
    );
    for (parent, prefix) in [("/a", "/a/n"), ("/zookeeper", "/zookeeper/n")] {
        let create = Op::Create(prefix, CreateMode::PersistentSequential).request(0);
        alone.send(0, &Request::Multi(vec![create; LONG_LISTING]));
        for with_stat in [false, true] {
            alone.outputs.clear();
            alone.send(
                0,
                &Request::GetChildren {
                    path: parent.into(),
                    watch: false,
                    with_stat,
                },
            );
            let [ClientOutput::LongRead(read)] = &alone.outputs[..] else {
                return Err(format!("does not defer the long listing of {parent}"));
            };
            let reply = read.respond();
            let is_shown = match &reply.result {
                Ok(Response::Children(names) | Response::ChildrenAndStat(names, _)) => {
                    names.iter().any(|name| name == "keepright")
                }
                _ => false,
            };
            let is_encoded = read.encode_children() == Some(jute::encode_reply(&reply));
            ensure!(
                is_encoded && is_shown == (parent == "/a"),
                "lists {parent} incorrectly"
            );
        }
    }
    Ok(())
}

/// Checks that a write which a snapshot skips does not get the result of a later write with the
/// same xid.
pub fn check_gap(mut alone: Alone) -> Verdict {
    alone.open(0, &new_session())?;
    let [mut first, second] = [(); 2].map(|()| {
        let xid = 1;
        let request = Op::Set("/a", 0).request(0);
        let input = ClientInput::Request { xid, request };
        alone.step(&|service, env| service.on_client(env, connection(0), input.clone()));
        alone.clone()
    });
    first.compact();
    (alone.copy, alone.copy.role) = (first.copy, BelievedRole::Looking);
    for entry in second.copy.history.after(alone.copy.committed) {
        alone.copy.history.append(entry.zxid, entry.txn.clone());
    }
    let effects = alone.run(&|_, _| {});
    let is_silent = outputs_to(connection(0), &effects).all(|it| *it == ClientOutput::Close);
    ensure!(
        is_silent,
        "responds to a write whose result a snapshot has hidden"
    );
    Ok(())
}

/// Checks that a read behind a write keeps its response in memory only if that is small.
pub fn check_queued_reads(mut alone: Alone) -> Verdict {
    alone.open(0, &new_session())?;
    for size in [0, alone.config.max_queued_response_bytes + 1] {
        let path = "/a".to_owned();
        let data = vec![0; size].into();
        let requests = [
            Request::SetData {
                path,
                data,
                version: -1,
            },
            Op::Get("/a", false).request(0),
        ];
        alone.run(&|service, env| {
            for (xid, request) in (1..).zip(requests.clone()) {
                service.on_client(env, connection(0), ClientInput::Request { xid, request });
            }
        });
        let is_deferred = matches!(alone.outputs.last(), Some(ClientOutput::LongRead(_)));
        ensure!(
            is_deferred == (size > 0),
            "mishandles a queued read of {size} bytes"
        );
    }
    Ok(())
}

/// Checks that each request keeps the identities that its client had when it sent the request,
/// wherever an authentication and an election occur among the requests.
pub fn check_identities(mut alone: Alone) -> Verdict {
    let write = Op::Set("/a", -1);
    let read = Op::Get("/a", false);
    let ops = [write, read, write, read];
    alone.commit(&[Op::Permit("/a", Access::Restricted)])?;
    alone.open_unprivileged(0);
    for (login, election) in (0..4).flat_map(|login| (0..5).map(move |at| (login, at))) {
        let mut inputs = Vec::from_iter((1..).zip(ops).map(|(xid, op)| {
            let request = op.request(0);
            ClientInput::Request { xid, request }
        }));
        let auth = ClientInput::Auth {
            xid: -4,
            auth_ids: vec![privileged_id()],
            result: Ok(Response::Empty),
        };
        inputs.insert(login, auth);
        let mut alone = alone.clone();
        for (index, input) in inputs.iter().enumerate() {
            alone.step(&|service, env| service.on_client(env, connection(0), input.clone()));
            if index == election {
                alone.copy.history.truncate(alone.copy.committed);
                alone.copy.role = BelievedRole::Looking;
                alone.step(&|_, _| {});
            }
        }
        alone.lead();
        let found = Vec::from_iter(alone.outputs.iter().filter_map(|output| match output {
            ClientOutput::Reply { reply, .. } => Some(reply.result.is_ok()),
            _ => None,
        }));
        ensure!(
            found == Vec::from_iter((0..ops.len()).map(|index| index >= login)),
            "permits {found:?} of {ops:?} if the client authenticates after {login} requests"
        );
    }
    Ok(())
}

/// Checks that a connection keeps the identities of its handshake and of all its authentications,
/// for each sequence of three authentications with any subsets of three identities.
pub fn check_authentications(mut alone: Alone) -> Verdict {
    let identities = |alone: &mut Alone| {
        alone.send(0, &Request::WhoAmI);
        if let Some(ClientOutput::Reply { reply, .. }) = alone.outputs.pop()
            && let Ok(Response::WhoAmI(all)) = reply.result
        {
            return Ok(BTreeSet::from_iter(
                all.into_iter().map(|it| (it.scheme, it.user)),
            ));
        }
        Err("does not respond to whoAmI")
    };
    let users = [("digest", "a"), ("digest", "b"), ("sasl", "a")];
    alone.open(0, &new_session())?;
    for case in 0..1 << 9 {
        let mut alone = alone.clone();
        let mut expected = identities(&mut alone)?;
        for subset in [case, case >> 3, case >> 6] {
            let chosen = (0..).zip(users).filter(|(bit, _)| subset >> bit & 1 == 1);
            let added = chosen.map(|(_, (scheme, id))| (scheme.to_owned(), id.to_owned()));
            expected.extend(added.clone());
            let auth = ClientInput::Auth {
                xid: -4,
                auth_ids: added.map(|(scheme, id)| AuthId { scheme, id }).collect(),
                result: Ok(Response::Empty),
            };
            alone.run(&|service, env| service.on_client(env, connection(0), auth.clone()));
            let found = identities(&mut alone)?;
            ensure!(
                found == expected,
                "gives a client the identities {found:?} instead of {expected:?}"
            );
        }
    }
    Ok(())
}
