//! The client port of a simulated server: who is served next, what it costs, and what clients leave lying.
//!
//! Spec: `spec/11-simulation.md`; `spec/6-server.md`, "Greedy clients". Whose turn it is says the code of production, `client/turns.rs`.
//! What it must never do: keep more for a connection than there is room for.

use super::{Event, World};
use ::port::ConnectionId;
use ::port::scheduler::Scheduler;
use service::{ClientInput, Input};
use stateright::actor::Id;
use std::time::{Duration, Instant};

/// What a request costs a server, and what each byte of its answer does.
const REQUEST: Duration = Duration::from_micros(10);
const BYTE: Duration = Duration::from_nanos(1);
/// How much of its answers may lie ready for a connection: 500 small ones and a large one, with a megabyte that is not read on for.
pub const MOST: usize = 10 << 20;

/// The client port of a process.
pub struct Port {
    pub scheduler: Scheduler,
    /// When it has done what it has begun.
    free: Instant,
    /// Whether it is to go on then.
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

/// The connection that a stream is to its server.
pub fn connection(stream: u64) -> ConnectionId {
    ConnectionId::from_actor(Id::from(stream as usize))
        .expect("streams count from the first connection on")
}

impl World {
    /// The port of a server, if this life of it lasts.
    pub(super) fn port(&mut self, sid: u8, life: u64) -> Option<&mut Port> {
        let process = self.machines.get_mut(&sid)?.process.as_mut()?;
        (process.life == life).then_some(&mut process.port)
    }

    /// A server has time for the next request.
    pub(super) fn on_free(&mut self, sid: u8) {
        if let Some(rest) = self.is_still(sid) {
            let life = self.machines[&sid]
                .process
                .as_ref()
                .map(|process| process.life);
            return life
                .into_iter()
                .for_each(|life| self.later(rest, Event::Free { sid, life }));
        }
        if let Some(process) = &mut self.machine(sid).process {
            process.port.is_due = false;
        }
        self.serve(sid);
    }

    /// Serves the next request, unless the server is busy; then it comes later.
    pub(super) fn serve(&mut self, sid: u8) {
        let now = self.now;
        let Some(process) = &mut self.machine(sid).process else {
            return;
        };
        let port = &mut process.port;
        if port.is_due || now < port.free {
            return self.go_on(sid);
        }
        let service = process.event_loop.state().service();
        let size = |input: &ClientInput| match input {
            ClientInput::Request { request, .. } => service.response_size(request),
            ClientInput::Connect { .. } | ClientInput::Auth { .. } | ClientInput::Disconnected => 0,
        };
        let Some((id, input)) = port.scheduler.next(size) else {
            return;
        };
        let took = REQUEST + BYTE * size(&input).min(1 << 20) as u32;
        port.scheduler.on_served(id, took);
        port.free = now + took;
        let stream = usize::from(Id::from(id)) as u64;
        self.turn(sid, |server| {
            server.update_clock();
            server.step(Input::Client(stream, input));
        });
        self.go_on(sid);
    }

    /// If anybody waits, the server goes on with that when it has time.
    fn go_on(&mut self, sid: u8) {
        let now = self.now;
        let Some(process) = &mut self.machine(sid).process else {
            return;
        };
        let port = &mut process.port;
        if port.scheduler.is_ready() && !std::mem::replace(&mut port.is_due, true) {
            let (rest, life) = (port.free.saturating_duration_since(now), process.life);
            self.later(rest, Event::Free { sid, life });
        }
    }
}
