//! Remembers the clients that have sent writes, because a transaction names only its session.

use crate::admin::Admin;
use crate::admin::monitoring::sample::identity;
use crate::config::Security;
use crate::port::connection::handle::Handle;
use keepright_client::operator::Writer;
use keepright_data::znode::{AuthId, Identities};
use parking_lot::Mutex;
use std::collections::VecDeque;

/// The number of closed connections that a server remembers.
const MAX_CLOSED: usize = 4096;
/// The number of identities that it remembers of each.
const MAX_USERS: usize = 3;

/// The latest closed connections that have sent writes.
#[derive(Default)]
pub(crate) struct Writers(Mutex<VecDeque<Writer>>);

impl Writers {
    pub(crate) fn on_closed(&self, handle: &Handle, security: &Security) {
        if let Some(writer) = writer_of(handle, security) {
            let mut closed = self.0.lock();
            if closed.len() == MAX_CLOSED {
                closed.pop_front();
            }
            closed.push_back(writer);
        }
    }
}

/// Returns the writers of the closed connections, oldest first, and then those of the open ones.
pub(super) fn all(admin: &Admin) -> Vec<Writer> {
    let open = Vec::from_iter(admin.clients.connections.lock().values().cloned());
    let mut all = Vec::from(admin.operator.writers.0.lock().clone());
    all.extend(
        open.iter()
            .filter_map(|it| writer_of(it, &admin.clients.config.security)),
    );
    all
}

/// Formats identities without the hashes of passwords.
///
/// The digest scheme accepts any password, so anyone can use the name of the superuser.
pub(super) fn names(ids: &Identities, security: &Security) -> Vec<String> {
    let superuser = security.super_digest.as_deref();
    let user = |digest: &str| digest.split(':').next().map(str::to_owned);
    let name = |id: &AuthId| {
        let is_impostor = id.scheme == "digest"
            && superuser.is_some_and(|it| it != id.id && user(it) == user(&id.id));
        identity(id) + if is_impostor { "(wrong-password)" } else { "" }
    };
    let own = ids.iter().filter(|it| it.scheme != "super");
    own.take(MAX_USERS).map(name).collect()
}

fn writer_of(handle: &Handle, security: &Security) -> Option<Writer> {
    let stats = handle.stats.lock();
    let session = stats.usage.has_written.then_some(stats.session.0)?;
    drop(stats);
    Some(Writer {
        session,
        address: handle.address.ip(),
        users: names(&handle.identities.lock(), security),
    })
}
