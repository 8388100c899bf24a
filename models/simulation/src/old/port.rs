//! The client port of a simulated server.
//!
//! It uses the production request scheduler, and charges simulated processing time for each
//! request.
//!
//! Spec: `spec/verification/simulation.md` and `spec/server/server.md`.

use super::{Event, World};
use keepright_server::port::ConnectionId;
use keepright_server::port::scheduler::Scheduler;
use keepright_service::{ClientInput, Input};
use stateright::actor::Id;
use std::time::{Duration, Instant};

/// The fixed processing time of a request.
const REQUEST: Duration = Duration::from_micros(10);
/// The processing time for each byte of a response.
const BYTE: Duration = Duration::from_nanos(1);
/// The limit on a connection's unread output. It allows for 500 small responses, one large
/// response, and the megabyte at which reading pauses.
pub const MAX_UNREAD_BYTES: usize = 10 << 20;

/// The client port of a process.
pub struct Port {
    pub scheduler: Scheduler,
    /// The time at which the current request finishes.
    free: Instant,
    /// Whether an event is scheduled for that time.
    is_due: bool,
}

impl Port {
    pub fn new(scheduler: Scheduler, now: Instant) -> Self {
        Self {
            scheduler,
            free: now,
            is_due: false,
        }
    }
}

/// Returns the connection id of a stream.
pub fn connection(stream: u64) -> ConnectionId {
    ConnectionId::from_actor(Id::from(stream as usize))
        .expect("stream ids start at the first connection id")
}

impl World {
    /// Returns a server's port, if the process `process_id` is still running.
    pub(super) fn port(&mut self, sid: u8, process_id: u64) -> Option<&mut Port> {
        let process = self.machines.get_mut(&sid)?.process.as_mut()?;
        (process.process_id == process_id).then_some(&mut process.port)
    }

    /// Continues with a server's next request, after any pause has ended.
    pub(super) fn on_free(&mut self, sid: u8) {
        if let Some(rest) = self.remaining_pause(sid) {
            let process_id = self.machines[&sid]
                .process
                .as_ref()
                .map(|process| process.process_id);
            return process_id
                .into_iter()
                .for_each(|process_id| self.schedule(rest, Event::Free { sid, process_id }));
        }
        if let Some(process) = &mut self.machine(sid).process {
            process.port.is_due = false;
        }
        self.serve(sid);
    }

    /// Serves the next request, or schedules it if the server is busy.
    pub(super) fn serve(&mut self, sid: u8) {
        let now = self.now;
        let is_paused = self.remaining_pause(sid).is_some();
        let Some(process) = &mut self.machine(sid).process else {
            return;
        };
        let port = &mut process.port;
        if port.is_due || now < port.free || is_paused {
            return self.go_on(sid);
        }
        let service = process.event_loop.state().service();
        let size = |input: &ClientInput| match input {
            ClientInput::Request { request, .. } => service.response_size(request),
            ClientInput::Connect { .. } | ClientInput::Auth { .. } | ClientInput::Disconnected => 0,
        };
        let Some((id, inputs)) = port.scheduler.next_pipeline(size) else {
            return;
        };
        let cost = |input| REQUEST + BYTE * size(input).min(1 << 20) as u32;
        let took = inputs.iter().map(cost).sum();
        port.scheduler.on_served(id, took);
        port.free = now + took;
        let stream = usize::from(Id::from(id)) as u64;
        self.iterate(sid, |server| {
            server.update_clock();
            server.step(Input::from_client(stream, inputs));
        });
        self.go_on(sid);
    }

    /// Schedules the next request, if one is waiting.
    fn go_on(&mut self, sid: u8) {
        let now = self.now;
        let Some(process) = &mut self.machine(sid).process else {
            return;
        };
        let port = &mut process.port;
        if port.scheduler.is_ready() && !std::mem::replace(&mut port.is_due, true) {
            let rest = port.free.saturating_duration_since(now);
            let process_id = process.process_id;
            self.schedule(rest, Event::Free { sid, process_id });
        }
    }
}
