//! Receives the signals of Unix, and the console events of Windows.
//!
//! Spec: `spec/server/server.md`.

use std::io;
use std::task::{Context, Poll};
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows;

/// The action that a signal requests.
#[derive(Clone, Copy)]
pub enum SignalAction {
    /// SIGTERM, SIGINT, Ctrl-C, or the end of the console or of Windows: stop cleanly.
    Stop,
    /// SIGQUIT or Ctrl-Break: log a status report.
    Report,
    /// SIGHUP: reload the log level.
    Reload,
}

/// The installed signal handlers. No signal is lost after this value is created.
pub struct Signals(Vec<Source>);

type Source = Box<dyn FnMut(&mut Context<'_>) -> Option<SignalAction> + Send>;

/// Turns one of Tokio's listeners, which share no trait, into a [`Source`].
macro_rules! source {
    ($listener:expr => $action:ident) => {{
        let mut listener = $listener;
        Box::new(move |context: &mut Context<'_>| {
            let has_arrived = listener.poll_recv(context).is_ready();
            has_arrived.then_some(SignalAction::$action)
        }) as Source
    }};
}

impl Signals {
    /// Listens for Ctrl-C.
    ///
    /// # Errors
    /// Fails if the handler cannot be installed.
    pub fn interrupts() -> io::Result<Self> {
        Ok(Self(vec![
            #[cfg(unix)]
            source!(signal(SignalKind::interrupt())? => Stop),
            #[cfg(windows)]
            source!(windows::ctrl_c()? => Stop),
        ]))
    }

    /// Listens for all signals that request [`SignalAction::Stop`].
    ///
    /// # Errors
    /// Fails if a handler cannot be installed.
    pub fn stops() -> io::Result<Self> {
        let mut all = Self::interrupts()?;
        #[cfg(unix)]
        all.0
            .push(source!(signal(SignalKind::terminate())? => Stop));
        #[cfg(windows)]
        all.0.extend([
            source!(windows::ctrl_close()? => Stop),
            source!(windows::ctrl_shutdown()? => Stop),
        ]);
        Ok(all)
    }

    /// Listens for the signals of a server. A signal that ZooKeeper survives does not stop
    /// keepright either.
    ///
    /// # Errors
    /// Fails if a handler cannot be installed.
    pub fn listen() -> io::Result<Self> {
        let mut all = Self::stops()?;
        #[cfg(unix)]
        {
            // Operators send these signals to Java servers without intending to stop them. A
            // handler disables their default action, and Tokio never removes a handler.
            signal(SignalKind::user_defined1()).map(drop)?;
            signal(SignalKind::user_defined2()).map(drop)?;
            signal(SignalKind::alarm()).map(drop)?;
            all.0.push(source!(signal(SignalKind::quit())? => Report));
            all.0.push(source!(signal(SignalKind::hangup())? => Reload));
        }
        #[cfg(windows)]
        all.0.push(source!(windows::ctrl_break()? => Report));
        Ok(all)
    }

    /// Waits for the next signal that requests an action.
    pub async fn next(&mut self) -> SignalAction {
        std::future::poll_fn(|context| {
            let action = self.0.iter_mut().find_map(|source| source(context));
            action.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}
