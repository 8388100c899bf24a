//! Handles the signals of a server process. A signal that ZooKeeper survives does not stop
//! keepright either.
//!
//! Spec: `spec/server/server.md`.

use std::io;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The action that a signal requests.
pub enum SignalAction {
    /// SIGTERM or SIGINT: stop cleanly.
    Stop,
    /// SIGQUIT: log a status report.
    Report,
    /// SIGHUP: reload the log level.
    Reload,
}

/// The installed signal handlers. No signal is lost after this value is created.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    quit: Signal,
    hangup: Signal,
}

impl Signals {
    pub fn listen() -> io::Result<Self> {
        // Operators send these signals to Java servers without intending to stop them. A handler
        // disables their default action, and Tokio never removes a handler.
        signal(SignalKind::user_defined1()).map(drop)?;
        signal(SignalKind::user_defined2()).map(drop)?;
        signal(SignalKind::alarm()).map(drop)?;
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            quit: signal(SignalKind::quit())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for the next signal that requests an action.
    pub async fn next(&mut self) -> SignalAction {
        tokio::select! {
            _ = self.terminate.recv() => SignalAction::Stop,
            _ = self.interrupt.recv() => SignalAction::Stop,
            _ = self.quit.recv() => SignalAction::Report,
            _ = self.hangup.recv() => SignalAction::Reload,
        }
    }
}
