//! Compares the operations of an import with the sequential specification, in random histories.

use super::Verdict;
use crate::service::alone::{Alone, Reload};
use keepright_data::jute::CreateMode::{
    Container, Ephemeral, Persistent, PersistentSequential, Ttl,
};
use keepright_data::jute::Request;
use keepright_data::znode::{Acl, AuthId, Data, Perms};
use keepright_server_models::reference::{Caller, Features, ReferenceTree};
use keepright_service::ClientOutput;
use keepright_types::rng::Rng;
use keepright_zab::History;
use std::collections::BTreeSet;

const PATHS: [&str; 4] = ["/a", "/a", "/a/b", "/a/.raise-sequence-3"];

pub fn check(mut alone: Alone) -> Verdict {
    alone.config.extended_types = true;
    alone.copy.history = History::default();
    alone.reload(Reload::Log);
    alone.open_unprivileged(0);
    (0..200).try_for_each(|seed| {
        check_history(alone.clone(), &mut Rng::new(seed))
            .map_err(|what| format!("{what} with the seed {seed}"))
    })
}

fn check_history(mut alone: Alone, rng: &mut Rng) -> Verdict {
    let caller = Caller {
        session: *alone.service.tree().sessions().keys().next().unwrap(),
        is_privileged: false,
        is_superuser: false,
        features: Features {
            ephemerals: true,
            ttl: true,
            quotas: false,
        },
    };
    let mut reference = ReferenceTree::default();
    for _ in 0..30 {
        let request = match rng.below(4) {
            0 => Request::GetStoredStat {
                path: rng.pick(&PATHS).into(),
            },
            count => Request::Multi((0..count).map(|_| operation(rng)).collect()),
        };
        let before = alone.service.applied();
        alone.send(0, &request);
        let expected = match alone.copy.history.after(before).next() {
            Some(entry) => {
                reference.begin(entry.zxid, entry.txn.time);
                reference.write(caller, &request)
            }
            None => reference.read(caller, &request, &mut BTreeSet::new()),
        };
        let found = alone.outputs.pop();
        ensure!(
            matches!(&found, Some(ClientOutput::Reply { reply, .. }) if reply.result == expected),
            "responds to {request:?} with {found:?} instead of {expected:?}"
        );
    }
    alone.reload(Reload::Log);
    let difference = reference.difference(alone.service.tree());
    difference.map_or(Ok(()), |what| {
        Err(format!("recovers a tree in which {what}"))
    })
}

fn operation(rng: &mut Rng) -> Request {
    let path = rng.pick(&PATHS).to_owned();
    match rng.below(5) {
        0 => Request::Delete { path, version: -1 },
        1 | 2 => Request::RaiseCounter {
            path,
            is_version: rng.one_in(3),
            to: rng.pick(&[-1, 0, 1, 3, 4, 1_000_000]),
        },
        _ => {
            let perms = rng.pick(&[Perms::ALL, Perms::ALL, Perms::CREATE, Perms::ADMIN]);
            Request::Create {
                path,
                data: Data::default(),
                acl: vec![Acl {
                    perms,
                    who: AuthId::anyone(),
                }],
                mode: rng.pick(&[
                    Persistent,
                    PersistentSequential,
                    Ephemeral,
                    Container,
                    Ttl(9000),
                ]),
                with_stat: true,
            }
        }
    }
}
