//! Encodes forwarded writes as runs that have the same sender.
//!
//! A client's identities can be larger than its write, and decoding them needs several allocations.
//! A run contains them only once.
//!
//! Spec: `spec/service/service.md`.

use crate::requests::classify::{Submission, Write};
use keepright_data::znode::{Identities, SessionId};
use serde::{Deserialize, Deserializer, Serializer};
use stateright::actor::Id;
use std::sync::Arc;

/// The fields that the submissions of a run share, and the cxid and the write of each.
type Run = ((Id, SessionId, bool, Identities), Vec<(i32, Write)>);

fn sender(of: &Submission) -> (Id, SessionId, bool, &Identities) {
    (of.connection, of.session, of.is_local, &of.auth)
}

pub(super) fn serialize<S: Serializer>(all: &[Arc<Submission>], to: S) -> Result<S::Ok, S::Error> {
    let runs = Vec::from_iter(all.chunk_by(|one, next| sender(one) == sender(next)));
    to.collect_seq(runs.into_iter().map(|run| {
        let writes = run.iter().map(|it| (it.cxid, &it.write));
        (sender(&run[0]), Vec::from_iter(writes))
    }))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<Arc<Submission>>, D::Error> {
    let mut all = Vec::new();
    for ((connection, session, is_local, auth), writes) in Vec::<Run>::deserialize(from)? {
        all.extend(writes.into_iter().map(|(cxid, write)| {
            Arc::new(Submission {
                connection,
                session,
                is_local,
                cxid,
                auth: auth.clone(),
                write,
            })
        }));
    }
    Ok(all)
}
