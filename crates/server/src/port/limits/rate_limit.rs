//! The limits on the rates of tenants. They delay requests, and never reject one.
//!
//! Each limit is a token bucket that can go into debt. A request is charged to its buckets, and its
//! connection then *pauses* until the debt is paid. Only then is the request served. Two rules keep
//! the session open. A pause is shorter than the client's read timeout, and a paused connection
//! reads ahead, so that pings overtake the requests that wait.
//!
//! The superuser is exempt. An operation that an ACL forbids is charged only to its address, so
//! another client cannot use up the rate of a tenant.
//!
//! Spec: `spec/service/tenants.md`.

use crate::port::stats::operation::{operations, request_bytes};
use keepright_data::jute::Request;
use keepright_data::znode::{Identities, Perms, Tree, acl, path};
use keepright_service::ClientInput;
use keepright_service::tenants::{Limits, Resource, Tenant};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A bucket holds the tokens for this time.
const BURST: Duration = Duration::from_secs(1);
/// The session timeout divided by the longest pause. Clients wait for two thirds of that timeout.
const PAUSES_PER_TIMEOUT: u32 = 4;
/// The number of bytes that every paused connection may read ahead.
const READ_AHEAD_BYTES: usize = 64 << 10;
/// The number of bytes that [`MAX_LONG_READ_AHEADS`] connections at a time may read ahead.
const LONG_READ_AHEAD_BYTES: usize = 4 << 20;
const MAX_LONG_READ_AHEADS: usize = 16;

/// The buckets of one server.
pub(crate) struct RateLimits {
    /// The version of the limits from which the buckets were made.
    version: AtomicU64,
    buckets: Mutex<Vec<Arc<Bucket>>>,
    /// The latest tree, while there are buckets.
    tree: Mutex<Option<Tree>>,
    long_read_aheads: Arc<Semaphore>,
}

impl RateLimits {
    pub(crate) fn new() -> Self {
        Self {
            version: AtomicU64::new(0),
            buckets: Mutex::default(),
            tree: Mutex::default(),
            long_read_aheads: Arc::new(Semaphore::new(MAX_LONG_READ_AHEADS)),
        }
    }

    /// Adopts the limits in `tree` if they have changed.
    pub(crate) fn update(&self, tree: &Tree, now: Instant) {
        let version = Limits::version(tree).0;
        if version != self.version.load(Ordering::Relaxed) {
            self.replace(version, &Limits::of(tree), now);
            *self.tree.lock() = (!self.buckets.lock().is_empty()).then(|| tree.clone());
        } else if let Some(latest) = self.tree.lock().as_mut() {
            latest.clone_from(tree);
        }
    }

    /// Returns false if an ACL forbids `operation`. A missing znode has the ACL of its nearest
    /// ancestor here.
    fn permits(&self, operation: &Request, auth: &Identities) -> bool {
        let (znode, perms) = match operation {
            Request::Create { path, .. } => (path::parent(path), Perms::CREATE),
            Request::Delete { path, .. } => (path::parent(path), Perms::DELETE),
            Request::SetData { .. } => (operation.path(), Perms::WRITE),
            Request::SetAcl { .. } => (operation.path(), Perms::ADMIN),
            Request::GetData { .. } | Request::GetChildren { .. } => {
                (operation.path(), Perms::READ)
            }
            _ => (operation.path(), Perms::ALL), // Any permission may be enough.
        };
        let Some(tree) = self.tree.lock().clone() else {
            return true;
        };
        let mut upward = std::iter::successors(znode, |it| path::parent(it));
        let node = upward.find_map(|it| tree.node(it));
        node.is_none_or(|it| acl::permits(it.acl, perms, auth))
    }

    fn replace(&self, version: u64, limits: &Limits, now: Instant) {
        let mut buckets = self.buckets.lock();
        buckets.clear();
        for resource in Resource::ALL {
            buckets.extend(limits.on(resource).map(|(tenant, per_second)| {
                Arc::new(Bucket {
                    tenant: tenant.clone(),
                    resource,
                    per_second,
                    full_at: Mutex::new(now),
                })
            }));
        }
        self.version.store(version, Ordering::Relaxed);
    }
}

struct Bucket {
    tenant: Tenant,
    resource: Resource,
    per_second: u64,
    /// The time at which the bucket will be full again.
    full_at: Mutex<Instant>,
}

impl Bucket {
    /// Returns the tokens that a request needs. For an identity, the client must have it.
    fn cost(&self, request: &Request, permits: impl Fn(&Request) -> bool) -> usize {
        if self.resource != Resource::Requests && !request.class().is_write() {
            return 0;
        }
        let own = operations(request).iter().filter(|it| match &self.tenant {
            Tenant::Identity(id) => id.scheme == "ip" || permits(it),
            subtree => it.path().is_some_and(|path| subtree.has_path(path)) && permits(it),
        });
        match self.resource {
            Resource::WriteBytes => own.map(request_bytes).sum(),
            _ => own.count(),
        }
    }

    /// Takes tokens, and returns the time until the debt is paid. A debt beyond `max_pause` is not
    /// recorded, because it would delay the tenant long after its load has ended.
    fn take(&self, tokens: usize, now: Instant, max_pause: Duration) -> Duration {
        let time = Duration::from_secs_f64(tokens as f64 / self.per_second as f64);
        let mut full_at = self.full_at.lock();
        let missing = (full_at.saturating_duration_since(now) + time).min(BURST + max_pause);
        *full_at = (now + missing).max(*full_at);
        missing.saturating_sub(BURST)
    }
}

/// Applies the limits to one connection.
pub(crate) struct Limiter {
    limits: Arc<RateLimits>,
    /// The version from which `buckets` was selected, or `None` after a change of identities.
    version: Option<u64>,
    /// The buckets of the client's identities and of all subtrees.
    buckets: Vec<Arc<Bucket>>,
    long_read_ahead: Option<OwnedSemaphorePermit>,
}

/// The facts about a client that a [`Limiter`] needs. It requests them only if there are limits.
pub(crate) trait Client {
    fn identities(&self) -> Identities;
    fn checks_acls(&self) -> bool;
    fn session_timeout(&self) -> Duration;
}

impl Limiter {
    pub(crate) fn new(limits: &Arc<RateLimits>) -> Self {
        Self {
            limits: Arc::clone(limits),
            version: None,
            buckets: Vec::new(),
            long_read_ahead: None,
        }
    }

    /// Selects the buckets again before the next request, because the client has a new identity.
    pub(crate) fn on_new_identity(&mut self) {
        self.version = None;
    }

    /// Charges an input to its buckets, and returns the pause that must precede it.
    #[inline]
    pub(crate) fn charge(
        &mut self,
        input: &ClientInput,
        client: &dyn Client,
        now: Instant,
    ) -> Duration {
        let version = Some(self.limits.version.load(Ordering::Relaxed));
        let mut pause = Duration::ZERO;
        let ClientInput::Request { request, .. } = input else {
            return pause;
        };
        if std::mem::replace(&mut self.version, version) != version {
            self.select_buckets(client);
        }
        if matches!(request, Request::Ping | Request::CloseSession) {
            return pause;
        }
        let permits =
            |it: &_| !client.checks_acls() || self.limits.permits(it, &client.identities());
        for bucket in &self.buckets {
            if let tokens @ 1.. = bucket.cost(request, permits) {
                let max_pause = client.session_timeout() / PAUSES_PER_TIMEOUT;
                pause = pause.max(bucket.take(tokens, now, max_pause));
            }
        }
        pause
    }

    fn select_buckets(&mut self, client: &dyn Client) {
        self.buckets = self.limits.buckets.lock().clone();
        if !self.buckets.is_empty() {
            let auth = client.identities();
            self.buckets.retain(|it| {
                let applies =
                    matches!(it.tenant, Tenant::Subtree(_)) || it.tenant.has_client(&auth);
                applies && !auth.is_superuser()
            });
        }
    }

    /// Returns whether a paused connection that has buffered `bytes` may read more.
    pub(crate) fn may_read_ahead(&mut self, bytes: usize) -> bool {
        if bytes >= READ_AHEAD_BYTES && self.long_read_ahead.is_none() {
            self.long_read_ahead = Arc::clone(&self.limits.long_read_aheads)
                .try_acquire_owned()
                .ok();
        }
        bytes < READ_AHEAD_BYTES || self.long_read_ahead.is_some() && bytes < LONG_READ_AHEAD_BYTES
    }

    /// Lets another connection read far ahead if this one now has only `bytes` in its buffer.
    /// Returns whether it has done so.
    pub(crate) fn end_read_ahead(&mut self, bytes: usize) -> bool {
        bytes < READ_AHEAD_BYTES / 2 && self.long_read_ahead.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_client::requests::{get_data, set_data};

    struct Anna;

    impl Client for Anna {
        fn identities(&self) -> Identities {
            [keepright_data::znode::AuthId::digest(b"anna:secret")].into()
        }

        fn checks_acls(&self) -> bool {
            true
        }

        fn session_timeout(&self) -> Duration {
            Duration::from_secs(4)
        }
    }

    /// Returns the requests that two connections complete in nine simulated seconds, up to 1,000.
    fn completed(text: &str, request: Request) -> usize {
        let start = Instant::now();
        let limits = Arc::new(RateLimits::new());
        let mut connections = [(); 2].map(|()| (start, Limiter::new(&limits)));
        limits.replace(1, &Limits::parse(text.as_bytes()).unwrap(), start);
        let input = ClientInput::Request { xid: 1, request };
        let in_time = (0..1000).take_while(|_| {
            let (now, limiter) = connections.iter_mut().min_by_key(|it| it.0).unwrap();
            let pause = limiter.charge(&input, &Anna, *now);
            *now += pause;
            *now <= start + Duration::from_secs(9)
        });
        in_time.count()
    }

    #[test]
    fn connections_of_a_tenant_share_its_rate() {
        let write = || set_data("/a/b", vec![0; 96]);
        let multi = Request::Multi(vec![get_data("/b"), write(), write()]);
        for (text, request, expected) in [
            ("requests=8 /a", get_data("/a"), 80),
            ("requests=8 /b", get_data("/a"), 1000),
            ("requests=8 digest:anna", Request::WhoAmI, 80),
            ("requests=8 digest:anna", Request::Ping, 1000),
            ("requests=8 digest:bob", get_data("/a"), 1000),
            ("writes=8 /a", get_data("/a"), 1000),
            ("writes=8 /a", multi, 40),
            ("writes=8 world:anyone", Request::Multi(Vec::new()), 80),
            ("writes=8 /a\nwrite-bytes=400 /", write(), 40),
        ] {
            assert_eq!(completed(text, request), expected, "{text}");
        }
    }

    #[test]
    fn pause_lasts_at_most_a_quarter_of_the_session_timeout() {
        assert_eq!(
            completed("write-bytes=1 /", set_data("/a", vec![0; 1000])),
            2 * 9
        );
    }
}
