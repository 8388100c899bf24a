//! How requests and answers pass between the connections and the event loop, and which requests need not pass.
//!
//! Spec: `spec/6-server.md`, "Reads on every core". What it must never do: answer a read from a view while its connection waits for another
//! answer, or when the event loop has not been heard of for long: a client that is answered believes that its session lives.
//!
//! Locks are taken in this order: the hand-over, then of the port `connections`, `stats` and `turns`, then those of a [`Handle`].

use super::handle::{Handle, Message};
use super::operation::Operation;
use super::{ClientPort, ConnectionId};
use service::requests::view::{self, View};
use service::{ClientInput, ClientOutput};
use std::time::{Duration, Instant};
use znode::SessionId;

/// How long a view serves the threads of the clients.
const FRESH: Duration = Duration::from_millis(50);
/// The same on the thread of the event loop, which must have its next turn.
const SLICE: Duration = Duration::from_millis(2);
/// Bytes of answers that the requests of one batch may have from a view. The others wait for their turn.
const SHARE: usize = 64 << 10;
/// A turn holds no more bytes than this.
const HELD: usize = 1 << 20;

/// A view, and until when it may be used.
pub(super) struct Published {
    view: View,
    until: Instant,
}

/// What a client has sent in one go.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) inputs: Vec<ClientInput>,
    /// How many bytes that were.
    pub(super) size: usize,
}

/// What clients are told when the turn of the event loop ends.
#[derive(Default)]
pub struct Held {
    messages: Vec<(ConnectionId, Message)>,
    size: usize,
}

impl ClientPort {
    /// Takes what a client has sent: the reads at its beginning are answered at once if they can be, and the rest waits for the event loop.
    /// Says how many bytes the answers have.
    pub(super) fn bring(&self, id: ConnectionId, handle: &Handle, batch: Batch) -> usize {
        let (Batch { mut inputs, size }, now) = (batch, Instant::now());
        {
            let (mut server, mut stats) = (self.stats.lock(), handle.stats.lock());
            server.bytes_received += size as u64;
            for input in &inputs {
                stats.on_received(&mut server, Operation::of(input), now);
                self.mask.on_input(stats.address, input);
            }
        }
        if let Some(trail) = &handle.trail {
            inputs.iter().for_each(|input| trail.lock().on_input(input));
        }
        let answered = self.answer_from_view(id, handle, &mut inputs, now);
        if !inputs.is_empty() {
            let mut turns = self.turns.lock();
            inputs.into_iter().for_each(|input| turns.push(id, input));
            drop(turns);
            self.requested.notify_one();
        }
        answered.unwrap_or(0)
    }

    /// Takes out the first inputs, as far as the view answers them.
    fn answer_from_view(
        &self,
        id: ConnectionId,
        handle: &Handle,
        inputs: &mut Vec<ClientInput>,
        now: Instant,
    ) -> Option<usize> {
        let is_plain_read = matches!(inputs.first()?, ClientInput::Request { request, .. } if view::is_plain_read(request));
        // Then it stays so: only the caller brings requests of this connection.
        if !is_plain_read || !self.turns.lock().is_answered(id) {
            return None;
        }
        let answer = |published: &Published| {
            let session_view = published.view.session_view(id.into());
            let session_view = session_view.filter(|_| now < published.until)?;
            let (mut messages, mut size) = (Vec::with_capacity(inputs.len()), 0);
            while size < SHARE
                && let Some(ClientInput::Request { xid, request }) = inputs.get(messages.len())
                && let Some(message) = session_view.answer(*xid, request).map(Message::of)
            {
                size += message.size();
                messages.push(message);
            }
            inputs.drain(..messages.len());
            let (mut stats, now) = (self.stats.lock(), Instant::now());
            stats.from_view += messages.len() as u64;
            let (_, size) = handle.tell(messages.into_iter(), &mut stats, now);
            drop(stats);
            self.turns.lock().on_answer(id, 0, size);
            Some(size)
        };
        self.handover.read(answer).flatten()
    }

    /// Waits until there is a request for the event loop.
    pub async fn requests(&self) {
        while !self.has_requests() {
            self.requested.notified().await;
        }
    }

    /// Whether there is one.
    pub fn has_requests(&self) -> bool {
        self.turns.lock().is_ready()
    }

    /// Takes the next request, after the last one, if there was one, has taken so long. `size` says about how many bytes its answer will have.
    pub fn next_request(
        &self,
        last: Option<(ConnectionId, Duration)>,
        size: impl Fn(&ClientInput) -> usize,
    ) -> Option<(ConnectionId, ClientInput)> {
        let mut turns = self.turns.lock();
        if let Some((connection, took)) = last {
            turns.on_served(connection, took);
        }
        turns.next(size)
    }

    /// The last request of a turn has taken so long.
    pub fn on_served(&self, connection: ConnectionId, took: Duration) {
        self.turns.lock().on_served(connection, took);
    }

    /// Has a connection told something when the turn ends; sooner if that is much, and then there is no view until it ends.
    pub fn hold(&self, held: &mut Held, to: ConnectionId, output: ClientOutput) {
        let message = Message::of(output);
        held.size += size_of_val(&message) + message.size();
        held.messages.push((to, message));
        if held.size > HELD {
            self.end_turn(held, || None);
        }
    }

    /// Tells the connections what is held, and lets them read from the view that goes with that.
    pub fn end_turn(&self, held: &mut Held, view: impl FnOnce() -> Option<View>) {
        let published = || {
            let fresh = if self.dispatcher.has_threads() {
                FRESH
            } else {
                SLICE
            };
            let until = Instant::now() + fresh;
            view().map(|view| Published { view, until })
        };
        self.handover.publish(|| self.tell(held), published);
    }

    fn tell(&self, held: &mut Held) {
        if held.messages.is_empty() {
            return;
        }
        let (connections, now) = (self.connections.lock(), Instant::now());
        // Who is woken by an answer looks at the turns, and must find it counted.
        let (mut stats, mut turns) = (self.stats.lock(), self.turns.lock());
        held.size = 0;
        for (to, message) in held.messages.drain(..) {
            // It may be gone.
            let Some(handle) = connections.get(&to) else {
                continue;
            };
            if let ClientOutput::Connected(response) = &message.output
                && response.session == SessionId::default()
            {
                let problem = "its session is not known: it has expired, or is another ensemble's";
                self.warn(handle.stats.lock().address, "session", problem);
            }
            let (answers, size) = handle.tell(std::iter::once(message), &mut stats, now);
            turns.on_answer(to, answers, size);
        }
    }

    /// A client has taken so many bytes of what it was sent.
    pub(super) fn on_taken(&self, id: ConnectionId, bytes: usize) {
        let mut turns = self.turns.lock();
        turns.on_taken(id, bytes);
        if turns.is_ready() {
            self.requested.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::Config;
    use jute::{ConnectRequest, Request};
    use service::{Env, Service};
    use std::sync::Arc;
    use types::{Epoch, ServerId, Zxid};
    use znode::Tree;

    const ID: ConnectionId = ConnectionId::FIRST;

    /// A port with a connection, and the service at which that has a session.
    fn port() -> (Arc<ClientPort>, Arc<Handle>, impl Fn() -> Option<View>) {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = format!("clientPort=2181\ndataDir={}\n", dir.path().display());
        std::fs::write(&file, text).unwrap();
        let (words, _) = tokio::sync::mpsc::unbounded_channel();
        let config = Config::load(&file).unwrap();
        let port = ClientPort::new(config, words, None, Default::default()).unwrap();
        let handle = Arc::new(Handle::new(([10, 0, 0, 1], 7).into(), false, None, None));
        port.connections.lock().insert(ID, Arc::clone(&handle));

        let config = service::Config::new(ServerId(1), 1, Duration::from_secs(1));
        let mut service = Service::new(Tree::default(), Zxid::ZERO);
        let env = &mut Env::new(&config);
        service.begin_leading(env, Epoch(1), std::iter::empty());
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: 4000,
            session: SessionId::default(),
            password: vec![0; 16].into(),
            read_only: None,
        };
        let (from, proved) = ([10, 0, 0, 1].into(), Vec::new());
        let connect = ClientInput::Connect {
            request,
            from,
            proved,
        };
        service.on_client(env, ID.into(), connect);
        for zxid in (1..).map(|counter| Zxid::new(Epoch(1), counter)) {
            let Some(txn) = service.next_proposal(env, zxid, &Default::default) else {
                break;
            };
            service.apply(env, zxid, &txn);
        }
        (port, handle, move || service.view(&config))
    }

    fn reads(count: usize) -> Vec<ClientInput> {
        let (path, watch) = ("/".to_owned(), false);
        let request = Request::Exists { path, watch };
        vec![ClientInput::Request { xid: 1, request }; count]
    }

    #[test]
    fn a_view_answers_while_it_is_fresh_and_nothing_waits_and_no_more_than_a_share() {
        let (port, handle, view) = port();
        let left = |count, now| {
            let mut inputs = reads(count);
            port.answer_from_view(ID, &handle, &mut inputs, now);
            inputs.len()
        };
        let start = Instant::now();
        assert_eq!(left(2, start), 2, "nobody has wanted a view");
        port.end_turn(&mut Held::default(), &view);
        assert_eq!(left(2, start), 0);
        assert_eq!(
            left(2, Instant::now() + SLICE),
            2,
            "the event loop may hang"
        );
        assert_eq!(left(1000, start), 1000 - SHARE.div_ceil(88));
        port.turns.lock().push(ID, reads(1).remove(0));
        assert_eq!(left(2, start), 2, "they would overtake it");
    }

    #[test]
    fn a_turn_that_has_much_to_tell_does_so_before_its_end_and_leaves_no_view_until_then() {
        let (port, handle, view) = port();
        let mut held = Held::default();
        port.handover.read(|_| ());
        port.end_turn(&mut held, &view);
        let event = ClientOutput::Event(jute::WatchEvent {
            kind: jute::EventType::Created,
            path: "a".repeat(HELD / 2),
            zxid: Zxid(1),
        });
        for (sent, has_view) in [(0, true), (2, false)] {
            port.hold(&mut held, ID, event.clone());
            assert_eq!(handle.stats.lock().sent, sent);
            assert_eq!(port.handover.read(|_| ()).is_some(), has_view);
        }
    }
}
