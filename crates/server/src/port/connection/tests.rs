//! Tests of a connection without sockets or clocks.

use super::handle::close_furthest_behind;
use super::*;
use crate::port::OutputBuffer;
use crate::port::tests::{CLIENT, clients, handshake};
use bytes::BufMut;
use keepright_data::jute::{self, EventType, Reply, Request, WatchEvent};
use keepright_data::members::PortKind;
use keepright_data::znode::{SessionId, Tree};
use keepright_service::requests::long_read::Query;
use keepright_service::watches::Events;
use keepright_service::{ClientInput, ClientOutput, LongRead};
use keepright_types::Zxid;
use proptest::prelude::*;

const SECOND: Duration = Duration::from_secs(1);

struct Driver {
    clients: Arc<Clients>,
    id: ConnectionId,
    connection: Connection,
    now: Instant,
    /// The bytes that the client has sent, and the server has not read.
    unread: Vec<u8>,
    received: Vec<u8>,
}

impl Driver {
    fn new(clients: &Arc<Clients>) -> Self {
        Self::with_tls(clients, false)
    }

    fn with_tls(clients: &Arc<Clients>, uses_tls: bool) -> Self {
        let id = clients.on_accepted(PortKind::Plain, CLIENT).unwrap();
        let accepted = Accepted {
            id,
            from: CLIENT,
            certified: uses_tls.then(Vec::new),
            received: Frames::default(),
            time_of_day: Duration::ZERO,
        };
        let now = Instant::now();
        Self {
            clients: Arc::clone(clients),
            id,
            connection: Connection::new(clients, accepted, Waker::noop().clone(), now),
            now,
            unread: Vec::new(),
            received: Vec::new(),
        }
    }

    fn connected(clients: &Arc<Clients>) -> Self {
        let mut driver = Self::new(clients);
        driver.send(&jute::encode_connect(&handshake())).unwrap();
        assert_eq!(driver.inputs().len(), 1);
        driver
    }

    /// Lets the reader take as much as it wants, and then checks its timeouts.
    fn send(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.unread.extend(bytes);
        let reader = &mut self.connection.reader;
        loop {
            match reader.poll(self.now)? {
                Read::Bytes if !self.unread.is_empty() => {
                    let count = self.unread.len().min(1000);
                    reader.buffer().put_slice(&self.unread[..count]);
                    self.unread.drain(..count);
                    reader.on_read(count);
                }
                Read::Bytes | Read::Wait => return reader.on_timeout(self.now),
                Read::Continue | Read::Yield | Read::Turn(_) => {}
            }
        }
    }

    fn inputs(&self) -> Vec<ClientInput> {
        let mut inputs = Vec::new();
        while let Some((id, next)) = self.clients.next_request(None, |_| 0) {
            self.clients.on_served(id, Duration::ZERO);
            inputs.extend(next);
        }
        inputs
    }

    fn deliver(&self, output: ClientOutput) {
        let mut buffer = OutputBuffer::default();
        self.clients.hold(&mut buffer, self.id, output, self.now);
        self.clients.end_iteration(&mut buffer, || None, self.now);
    }

    /// Writes at most `capacity` bytes. Returns whether the writer has made progress.
    fn write(&mut self, capacity: usize) -> Result<bool, Error> {
        let writer = &mut self.connection.writer;
        match writer.poll(self.now)? {
            Write::Bytes(_) | Write::Probe if capacity == 0 => {
                return writer.on_timeout(self.now).map(|()| false);
            }
            Write::Bytes(bytes) => {
                let count = bytes.len().min(capacity);
                self.received.extend(&bytes[..count]);
                writer.on_written(count)?;
            }
            Write::Probe => writer.on_writable(),
            Write::Build(build) => writer.on_built(build.run(), self.now),
            Write::Turn | Write::Yield => return self.write(capacity),
            Write::Flush | Write::Wait | Write::Close => return Ok(false),
        }
        Ok(true)
    }

    fn write_all(&mut self) -> Result<(), Error> {
        while self.write(usize::MAX)? {}
        Ok(())
    }
}

/// Returns an event whose path has `length` bytes.
fn event(length: usize) -> ClientOutput {
    ClientOutput::Events(Events::from(WatchEvent {
        kind: EventType::DataChanged,
        path: "a".repeat(length),
        zxid: Zxid(1),
    }))
}

/// Returns two events, a response or a deferred response, and appends the encoding to `bytes`.
fn sample(form: i32, size: usize, bytes: &mut Vec<u8>) -> ClientOutput {
    let zxid = Zxid(bytes.len() as u64);
    let session = SessionId(1);
    match form {
        0 => {
            let kind = EventType::Created;
            let events = ["a", "b"].map(|it| WatchEvent {
                kind,
                path: it.repeat(size),
                zxid,
            });
            bytes.extend(events.each_ref().map(jute::encode_event).concat());
            ClientOutput::Events(Events::from_iter(events))
        }
        1 => {
            let result = Ok(jute::Response::Path("c".repeat(size)));
            let reply = Reply {
                xid: 1,
                zxid,
                result,
            };
            jute::append_reply(bytes, &reply);
            ClientOutput::Reply { session, reply }
        }
        _ => {
            let tree = Tree::default();
            let read = LongRead::new((session, 1, zxid), &tree, &[].into(), (Query::Count, "/"));
            jute::append_reply(bytes, &read.respond());
            ClientOutput::LongRead(Box::new(read))
        }
    }
}

proptest! {
    #[test]
    fn events_and_responses_keep_their_order_across_partial_writes(
        steps in prop::collection::vec((0..4, 0..80_usize), 0..20),
        scale in prop::sample::select(vec![1, 1000]),
    ) {
        let mut driver = Driver::new(&clients(""));
        let mut expected = Vec::new();
        for (action, size) in steps {
            if action == 3 {
                driver.write(1 + size * scale).unwrap();
            } else {
                driver.deliver(sample(action, size * scale, &mut expected));
            }
        }
        while driver.write(77 * scale).unwrap() {}
        prop_assert!(driver.received == expected);
        prop_assert_eq!(driver.clients.event_memory.bytes(), 0);
    }
}

#[test]
fn a_shared_event_counts_once_and_causes_no_backpressure() {
    let clients = clients("maxClientCnxns=0");
    let drivers = [(); 100].map(|()| Driver::connected(&clients));
    let event = event(2_000_000);
    for driver in &drivers {
        driver.deliver(event.clone());
        assert!(clients.scheduler.lock().may_read(driver.id));
    }
    assert!((2_000_000..2_005_000).contains(&clients.event_memory.bytes()));
    let stats = clients.stats.lock().clone();
    let counts = stats.watches.distributions().map(|(_, it)| it.all.count);
    assert_eq!((stats.sent, counts), (100, [0, 0, 1, 0]));
    drop(drivers);
    assert_eq!(clients.event_memory.bytes(), 0);
}

#[test]
fn stalled_clients_are_closed_before_readers_and_the_largest_first() {
    let clients = clients("");
    let mut drivers = [2000, 1000, 9000, 4000].map(|size| {
        let mut driver = Driver::new(&clients);
        driver.deliver(event(size));
        for _ in 0..2 {
            assert!(!driver.write(0).unwrap());
            driver.now += STALL_TIMEOUT;
        }
        driver
    });
    for reader in &mut drivers[2..] {
        assert!(reader.write(1).unwrap());
    }
    for (includes_readers, closed) in [(true, 1), (false, 2), (false, 2), (true, 3)] {
        close_furthest_behind(clients.connections.lock().values(), includes_readers);
        for (index, driver) in drivers.iter().enumerate() {
            let handle = driver.connection.handle();
            assert_eq!(handle.outbox().is_err(), index < closed);
            assert_eq!(handle.event_bytes() == 0, index < closed);
        }
    }
    drivers[0].deliver(event(1));
    assert!(drivers[0].write(100).is_err(), "nothing follows a gap");
}

#[test]
fn discarded_events_close_a_connection_whatever_its_writer_waits_for() {
    for awaits_flush in [false, true] {
        let clients = clients("");
        let mut driver = Driver::with_tls(&clients, true);
        driver.deliver(sample(
            if awaits_flush { 1 } else { 2 },
            10,
            &mut Vec::new(),
        ));
        let action = driver.connection.writer.poll(driver.now);
        assert_eq!(matches!(action, Ok(Write::Build(_))), !awaits_flush);
        driver.write_all().unwrap();
        driver.deliver(event(10));
        close_furthest_behind(clients.connections.lock().values(), true);
        assert!(driver.write(0).is_err());
    }
}

/// Returns requests after which a reader waits, each for another reason.
fn requests_that_stop_a_reader() -> [Request; 4] {
    [
        Request::Ping,
        Request::SetWatches(jute::SetWatches::default()),
        keepright_client::requests::set_data("/a", vec![0; 600_000]),
        Request::Auth {
            scheme: "unknown".to_owned(),
            auth: b"a".to_vec().into(),
        },
    ]
}

proptest! {
    #[test]
    fn a_client_with_a_full_socket_keeps_its_session_only_while_it_sends(
        requests in prop::collection::vec(0..4_usize, 0..3),
        uses_tls: bool,
    ) {
        let ping = jute::encode_request(-2, &Request::Ping);
        let messages = requests_that_stop_a_reader().map(|it| jute::encode_request(1, &it));
        let clients = clients("largeRequestMaxBytes=1048576");
        // This client holds the memory for large requests.
        let mut other = Driver::connected(&clients);
        other.send(&messages[2][..10]).unwrap();

        let mut driver = Driver::with_tls(&clients, uses_tls);
        driver.send(&jute::encode_connect(&handshake())).unwrap();
        driver.inputs();
        driver.deliver(sample(1, 10, &mut Vec::new()));
        driver.write(usize::MAX).unwrap();
        for request in requests {
            // The rest of a large request is still on its way.
            let message = &messages[request];
            driver.send(&message[..message.len().min(100)]).unwrap();
        }
        driver.deliver(sample(1, 2 << 20, &mut Vec::new()));
        for sends in [true, true, false] {
            let end = driver.now + STALL_TIMEOUT_UNDER_PRESSURE / 4;
            clients.set_lease(driver.id, Some(end));
            prop_assert!(!driver.write(0).unwrap());
            prop_assert!(driver.connection.writer.deadline() <= Some(end));
            driver.send(if sends { &ping } else { &[] }).unwrap();
            driver.now = end;
            for _ in 0..3 {
                prop_assert!(!driver.write(0).unwrap());
                driver.send(if sends { &ping } else { &[] }).unwrap();
            }
            prop_assert_eq!(clients.take_renewals().len(), usize::from(sends));
        }

        // The close is the client's last warning, so no queued output may delay it.
        driver.deliver(ClientOutput::Close);
        prop_assert!(matches!(driver.write(0), Err(Error::LeaseEnded)));
    }
}

#[test]
fn output_waits_for_a_lease_and_is_dropped_if_the_connection_closes() {
    for is_renewed in [true, false] {
        let clients = clients("");
        let mut driver = Driver::new(&clients);
        clients.set_lease(driver.id, Some(driver.now + SECOND));
        driver.deliver(event(1));
        assert!(!driver.write(0).unwrap());
        driver.now += SECOND;
        assert!(!driver.write(0).unwrap());
        assert_eq!(clients.take_renewals(), [], "the client does not read");
        driver.write_all().unwrap();
        driver.deliver(event(1));
        driver.write_all().unwrap();
        assert_eq!(clients.take_renewals().len(), 1);
        assert!(driver.received.is_empty());
        if is_renewed {
            clients.set_lease(driver.id, Some(driver.now + SECOND));
        }
        driver.deliver(ClientOutput::Close);
        assert_eq!(driver.write_all().is_ok(), is_renewed);
        assert_eq!(driver.received.is_empty(), !is_renewed);
    }
}

#[test]
fn a_connection_closes_after_its_queued_output() {
    let mut driver = Driver::new(&clients(""));
    driver.deliver(event(1));
    driver.deliver(ClientOutput::Close);
    assert!(driver.write(100).unwrap());
    let action = driver.connection.writer.poll(driver.now);
    assert!(matches!(action, Ok(Write::Close)));
}

#[test]
fn a_client_that_reads_no_response_is_closed_after_the_stall_timeout() {
    let mut driver = Driver::new(&clients(""));
    driver.deliver(sample(1, 10, &mut Vec::new()));
    let start = driver.now;
    while driver.write(0).is_ok() {
        driver.now = driver.connection.writer.deadline().unwrap();
    }
    assert_eq!(driver.now - start, STALL_TIMEOUT);
}

#[test]
fn an_unfinished_handshake_times_out() {
    let mut driver = Driver::new(&clients(""));
    driver.send(&[0, 0, 0, 44, 0]).unwrap();
    driver.now = driver.connection.reader.deadline().unwrap();
    assert!(matches!(driver.send(&[0]), Err(Error::Client(_))));
}

#[test]
fn an_unfinished_large_request_ends_early_only_if_another_needs_its_memory() {
    let clients = clients("largeRequestMaxBytes=1048576");
    let request = keepright_client::requests::set_data("/a", vec![0; 600_000]);
    let message = jute::encode_request(1, &request);
    let [mut slow, mut other] = [(); 2].map(|()| Driver::connected(&clients));
    slow.send(&message[..10]).unwrap();
    slow.now += STALL_TIMEOUT_UNDER_PRESSURE;
    slow.send(&[]).unwrap();
    other.send(&message).unwrap();
    assert_eq!(other.inputs(), []);
    slow.now += STALL_TIMEOUT_UNDER_PRESSURE;
    assert!(slow.send(&[]).is_err());
    drop(slow);
    other.send(&[]).unwrap();
    assert!((other.inputs()).contains(&ClientInput::Request { xid: 1, request }));
}

#[test]
fn a_failed_authentication_is_delayed_and_is_the_last_input() {
    let mut driver = Driver::connected(&clients(""));
    let auth = Request::Auth {
        scheme: "unknown".to_owned(),
        auth: b"a".to_vec().into(),
    };
    let messages = [(-4, auth), (-2, Request::Ping)].map(|it| jute::encode_request(it.0, &it.1));
    driver.send(&messages.concat()).unwrap();
    assert_eq!(driver.inputs(), []);
    driver.now = driver.connection.reader.deadline().unwrap();
    driver.send(&messages[1]).unwrap();
    let inputs = driver.inputs();
    assert!(matches!(
        inputs[..],
        [ClientInput::Auth { result: Err(_), .. }]
    ));
}
