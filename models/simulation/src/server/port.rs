//! The client port of a whole server: the production scheduler with simulated sockets.

use keepright_server::port::ConnectionId;
use keepright_server::port::scheduler::Scheduler;
use keepright_service::replica::State;
use keepright_service::{ClientInput, ClientOutput, Input};
use keepright_types::small::VecMap;
use stateright::actor::Id;
use std::collections::VecDeque;
use std::time::Duration;

/// The processing time of a request, and of each byte of its response.
const REQUEST: Duration = Duration::from_micros(10);
const BYTE: Duration = Duration::from_nanos(1);
/// The interval at which the port checks whether a blocked socket has become ready.
const RETRY: Duration = Duration::from_millis(20);

pub struct Port {
    pub scheduler: Scheduler,
    sockets: VecMap<u64, Socket>,
    /// The time at which the current request ends.
    busy_until: Duration,
}

#[derive(Default)]
struct Socket {
    /// The requests that the server has not read.
    requests: VecDeque<ClientInput>,
    /// The size of the output that the client has not read, and the part of it that is in memory.
    unread_bytes: usize,
    held_bytes: usize,
}

/// The directions in which data can pass through a socket.
#[derive(Clone, Copy)]
pub struct Readiness {
    pub is_readable: bool,
    pub is_writable: bool,
}

impl Port {
    pub fn new(scheduler: Scheduler) -> Self {
        Self {
            scheduler,
            sockets: VecMap::new(),
            busy_until: Duration::ZERO,
        }
    }

    /// Adds data that has arrived to the socket of a connection.
    pub fn receive(&mut self, id: u64, inputs: Vec<ClientInput>) {
        for input in inputs {
            match (&input, self.sockets.get_mut(&id)) {
                (ClientInput::Disconnected, _) => self.close(id),
                (_, Some(socket)) => socket.requests.push_back(input),
                (ClientInput::Connect { .. }, None) => {
                    self.sockets
                        .entry(id)
                        .or_default()
                        .requests
                        .push_back(input);
                }
                (_, None) => {} // The server has closed the connection.
            }
        }
    }

    /// Records one message to a client. Returns the number of bytes that the server now holds for
    /// that client.
    pub fn send(&mut self, id: u64, message: &ClientOutput) -> usize {
        let bytes = crate::promises::client::encode(message.clone()).map(|it| it.len());
        let Some((socket, bytes)) = self.sockets.get_mut(&id).zip(bytes) else {
            self.close(id);
            return 0;
        };
        let is_response = !matches!(message, ClientOutput::Events(_));
        self.scheduler
            .on_output(connection(id), is_response.into(), bytes);
        socket.unread_bytes += bytes;
        // The port builds only one deferred response at a time, so these do not add up.
        if !matches!(message, ClientOutput::LongRead(_)) {
            socket.held_bytes += bytes;
        }
        socket.held_bytes
    }

    /// Reads and writes the sockets that are ready.
    pub fn poll(&mut self, readiness: impl Fn(u64) -> Readiness) {
        for (id, socket) in self.sockets.iter_mut().filter(|(_, it)| it.has_data()) {
            let Readiness {
                is_readable,
                is_writable,
            } = readiness(*id);
            let id = connection(*id);
            if is_writable {
                self.scheduler
                    .on_written(id, std::mem::take(&mut socket.unread_bytes));
                socket.held_bytes = 0;
            }
            while is_readable
                && self.scheduler.may_read(id)
                && let Some(input) = socket.requests.pop_front()
            {
                self.scheduler.push(id, input);
            }
        }
    }

    /// Returns the next requests for the actor, unless it is busy.
    pub fn next(&mut self, now: Duration, state: &State) -> Option<Input> {
        if now < self.busy_until {
            return None;
        }
        let size = |input: &ClientInput| match input {
            ClientInput::Request { request, .. } => state.service().response_size(request),
            _ => 0,
        };
        let (id, inputs) = self.scheduler.next_pipeline(size)?;
        let took = inputs
            .iter()
            .map(|it| REQUEST + BYTE * size(it).min(1 << 20) as u32)
            .sum();
        self.scheduler.on_served(id, took);
        self.busy_until = now + took;
        Some(Input::from_client(usize::from(Id::from(id)) as u64, inputs))
    }

    /// Returns the time at which the port has more work.
    pub fn deadline(&self, now: Duration) -> Option<Duration> {
        if self.scheduler.is_ready() {
            return Some(self.busy_until);
        }
        self.sockets
            .values()
            .any(Socket::has_data)
            .then_some(now + RETRY)
    }

    pub fn close_all(&mut self) {
        for id in Vec::from_iter(self.sockets.keys().copied()) {
            self.close(id);
        }
    }

    fn close(&mut self, id: u64) {
        if self.sockets.remove(&id).is_some() {
            self.scheduler.on_closed(connection(id));
        }
    }
}

impl Socket {
    fn has_data(&self) -> bool {
        self.unread_bytes > 0 || !self.requests.is_empty()
    }
}

fn connection(id: u64) -> ConnectionId {
    ConnectionId::from_actor(Id::from(id as usize)).expect("the id belongs to a connection")
}
