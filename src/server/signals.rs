//! The signals that a server gets.
//!
//! Spec: `spec/6-server.md`, "Event loop". What it must never do: let a signal end the process that would not end ZooKeeper.

use std::io;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// What a signal asks for.
pub enum Asked {
    /// SIGTERM, SIGINT.
    Stop,
    /// SIGQUIT: to say in the log what the server is doing.
    Report,
    /// SIGHUP.
    Reload,
}

/// From when this is made, no signal is lost.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    quit: Signal,
    hangup: Signal,
    /// Whoever sends these to a Java server does not want it to end. That somebody listens is enough.
    _unheeded: [Signal; 3],
}

impl Signals {
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            quit: signal(SignalKind::quit())?,
            hangup: signal(SignalKind::hangup())?,
            _unheeded: [
                signal(SignalKind::user_defined1())?,
                signal(SignalKind::user_defined2())?,
                signal(SignalKind::alarm())?,
            ],
        })
    }

    /// Waits for the next one that asks for something.
    pub async fn next(&mut self) -> Asked {
        tokio::select! {
            _ = self.terminate.recv() => Asked::Stop,
            _ = self.interrupt.recv() => Asked::Stop,
            _ = self.quit.recv() => Asked::Report,
            _ = self.hangup.recv() => Asked::Reload,
        }
    }
}
