//! Counts of what clients do, for metrics and four-letter words.
//!
//! Spec: `spec/6-server.md`, "Metrics". What it must never do: cost more than a few additions a request.

use super::auth::Sought;
use super::operation::{Kind, Operation};
use jute::{ConnectResponse, EventType, Reply, WatchEvent};
use metrics::{Latency, Sizes, Spread};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use types::Zxid;
use znode::SessionId;

/// The xid of a ping, which is no request of the application.
const PING: i32 = -2;

/// The bytes before each message that say how long it is.
pub(super) const LENGTH: usize = 4;

/// Counts of the whole server.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    pub received: u64,
    pub sent: u64,
    pub outstanding: u64,
    pub latency: Latency,
    /// From request to answer: those that have a transaction, and the others.
    pub updates: Spread,
    pub reads: Spread,
    /// Requests for a sync that wait.
    pub syncs: u64,
    pub bytes_received: u64,
    pub answers: Sizes,
    pub bytes_of_answers: u64,
    pub bytes_of_events: u64,
    pub watches: Fired,
    pub arrivals: Arrivals,
    /// Requests above `jute.maxbuffer`.
    pub too_large: u64,
    /// How often a connection was not read because too much was under way.
    pub held_back: u64,
    /// Reads that were answered without the event loop.
    pub from_view: u64,
}

impl Stats {
    /// What `srvr` shows is counted anew.
    pub(super) fn reset(&mut self) {
        (self.received, self.sent) = (0, 0);
        self.latency = Latency::default();
    }

    /// A four-letter word has come.
    pub(super) fn on_word(&mut self) {
        self.received += 1;
        self.bytes_received += LENGTH as u64;
    }

    /// An answer has so many bytes, with its length.
    pub(super) fn on_answered(&mut self, bytes: usize) {
        self.bytes_of_answers += bytes as u64;
        self.answers.add(bytes as u64);
    }
}

/// Who wanted to connect.
#[derive(Clone, Debug, Default)]
pub struct Arrivals {
    /// Those that asked for a session, and those among them that had one already.
    pub sessions: u64,
    pub renewed: u64,
    /// Refused because there are too many connections.
    pub rejected: u64,
    /// Refused because too many came at a time, and by how many tokens each arrival went beyond what there was.
    pub throttled: u64,
    pub deficit: Spread,
    /// Closed because they did not say anything.
    pub silent: u64,
    /// Identities that were not proved.
    pub unproved: u64,
    /// Clients that have said which ensemble they look for: any, this one, or another.
    pub for_any: u64,
    pub for_this: u64,
    pub for_another: u64,
    /// Without TLS: from this machine, and from others.
    pub clear_local: u64,
    pub clear_remote: u64,
    /// Those of the AdminServer's that it was asked in the clear although it speaks TLS.
    pub clear_admin: u64,
    /// TLS handshakes: under way, and failed.
    pub shaking_hands: u64,
    pub not_shaken: u64,
}

impl Arrivals {
    /// A client has said which ensemble it looks for.
    pub(super) fn on_sought(&mut self, sought: Sought) {
        *match sought {
            Sought::Any => &mut self.for_any,
            Sought::This => &mut self.for_this,
            Sought::Other => &mut self.for_another,
        } += 1;
    }
}

/// How many watches each event has fired.
#[derive(Clone, Debug, Default)]
pub struct Fired {
    created: Spread,
    deleted: Spread,
    changed: Spread,
    children: Spread,
    /// The event whose clients are just being told, and how many they are.
    current: Option<(WatchEvent, u64)>,
}

impl Fired {
    fn on_event(&mut self, event: &WatchEvent) {
        match &mut self.current {
            Some((current, count)) if current == event => *count += 1,
            _ => {
                self.finish();
                self.current = Some((event.clone(), 1));
            }
        }
    }

    fn finish(&mut self) {
        if let Some((event, count)) = self.current.take() {
            match event.kind {
                EventType::Created => self.created.add(count),
                EventType::Deleted => self.deleted.add(count),
                EventType::DataChanged => self.changed.add(count),
                EventType::ChildrenChanged => self.children.add(count),
            }
        }
    }

    /// What there was so far, by ZooKeeper's names.
    pub(super) fn spreads(mut self) -> [(&'static str, Spread); 4] {
        self.finish();
        [
            ("node_created_watch_count", self.created),
            ("node_deleted_watch_count", self.deleted),
            ("node_changed_watch_count", self.changed),
            ("node_children_watch_count", self.children),
        ]
    }
}

/// Counts of one connection.
pub(super) struct ConnectionStats {
    pub(super) address: SocketAddr,
    pub(super) is_secure: bool,
    pub(super) received: u64,
    pub(super) sent: u64,
    pub(super) session: SessionId,
    pub(super) timeout_ms: i32,
    /// Milliseconds since the Unix epoch.
    pub(super) established: u64,
    pub(super) last_operation: &'static str,
    pub(super) last_response: Option<Instant>,
    pub(super) last_latency: u64,
    pub(super) last_xid: i32,
    pub(super) last_zxid: Zxid,
    pub(super) latency: Latency,
    /// The requests that are not answered yet, and when they came: answers come in the same order.
    waiting: VecDeque<(Instant, Operation)>,
}

impl ConnectionStats {
    pub(super) fn new(address: SocketAddr, is_secure: bool) -> Self {
        Self {
            address,
            is_secure,
            received: 0,
            sent: 0,
            session: SessionId(0),
            timeout_ms: 0,
            established: now(),
            last_operation: "NA",
            last_response: None,
            last_latency: 0,
            last_xid: 0,
            last_zxid: Zxid::ZERO,
            latency: Latency::default(),
            waiting: VecDeque::new(),
        }
    }

    /// What `cons` shows is counted anew.
    pub(super) fn reset(&mut self) {
        (self.received, self.sent) = (0, 0);
        self.latency = Latency::default();
        (self.last_operation, self.last_response, self.last_latency) = ("NA", None, 0);
    }

    pub(super) fn queued(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn on_received(&mut self, server: &mut Stats, operation: Operation, now: Instant) {
        self.received += 1;
        self.waiting.push_back((now, operation));
        server.received += 1;
        server.outstanding += 1;
        server.syncs += u64::from(operation.kind == Kind::Sync);
    }

    pub(super) fn on_connected(
        &mut self,
        server: &mut Stats,
        response: &ConnectResponse,
        now: Instant,
    ) {
        self.session = response.session;
        self.timeout_ms = response.timeout_ms;
        self.on_answer(server, now);
    }

    /// Says what is answered, and since when it was there.
    pub(super) fn on_reply(
        &mut self,
        server: &mut Stats,
        reply: &Reply,
        now: Instant,
    ) -> Option<(Instant, Operation)> {
        if reply.xid != PING {
            self.last_xid = reply.xid;
        }
        self.last_zxid = reply.zxid;
        self.on_answer(server, now)
    }

    fn on_answer(&mut self, server: &mut Stats, now: Instant) -> Option<(Instant, Operation)> {
        self.sent += 1;
        server.sent += 1;
        self.last_response = Some(now);
        let (start, operation) = self.waiting.pop_front()?;
        let millis = now.duration_since(start).as_millis() as u64;
        self.last_operation = operation.name;
        self.last_latency = millis;
        self.latency.add(millis);
        server.latency.add(millis);
        match operation.kind {
            Kind::Update => server.updates.add(millis),
            Kind::Read | Kind::Sync => server.reads.add(millis),
        }
        server.outstanding = server.outstanding.saturating_sub(1);
        if operation.kind == Kind::Sync {
            server.syncs = server.syncs.saturating_sub(1);
        }
        Some((start, operation))
    }

    pub(super) fn on_event(&mut self, server: &mut Stats, event: &WatchEvent) {
        self.sent += 1;
        server.sent += 1;
        server.watches.on_event(event);
    }

    pub(super) fn on_closed(&mut self, server: &mut Stats) {
        let syncs = self.waiting.iter();
        let syncs = syncs.filter(|(_, operation)| operation.kind == Kind::Sync);
        server.syncs = server.syncs.saturating_sub(syncs.count() as u64);
        server.outstanding = server.outstanding.saturating_sub(self.waiting.len() as u64);
        self.waiting.clear();
    }
}

/// Milliseconds since the Unix epoch.
fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watches_of_an_event_are_counted_together() {
        let event = |kind, zxid| WatchEvent {
            kind,
            path: "/a".to_owned(),
            zxid: Zxid(zxid),
        };
        let mut fired = Fired::default();
        let (first, second) = (EventType::DataChanged, EventType::Deleted);
        for event in [
            event(first, 1),
            event(first, 1),
            event(first, 2),
            event(second, 3),
        ] {
            fired.on_event(&event);
        }
        let counts = fired
            .spreads()
            .map(|(_, spread)| (spread.all.count, spread.all.total));
        assert_eq!(counts, [(0, 0), (1, 1), (2, 3), (0, 0)]);
    }
}
