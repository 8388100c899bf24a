//! Implements systemd's notification protocol (`sd_notify`): readiness, watchdog and shutdown.
//!
//! The server reports readiness only when it serves clients, and it feeds the watchdog only while
//! the event loop responds. This module does not use the `sd-notify` crate. Version 0.5 of that
//! crate cannot send to an abstract socket, and it blocks if the service manager does not read.
//!
//! Spec: `spec/server/monitoring.md`.

use crate::admin::Admin;
use std::env;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The interval between status checks until the server is ready.
const STARTUP_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between status checks after the server is ready.
const STEADY_INTERVAL: Duration = Duration::from_secs(2);
/// The lower limit of the interval, however short the watchdog timeout is.
const MIN_INTERVAL: Duration = Duration::from_millis(1);

/// The environment variable with the address of the service manager's socket.
const SOCKET_VAR: &str = "NOTIFY_SOCKET";
/// The environment variable with the watchdog timeout in microseconds.
const WATCHDOG_VAR: &str = "WATCHDOG_USEC";

/// Sends notifications until the server stops. Returns immediately if `NOTIFY_SOCKET` is not set.
pub async fn notify_periodically(admin: Arc<Admin>) {
    if env::var_os(SOCKET_VAR).is_none() {
        return;
    }
    let watchdog = env::var(WATCHDOG_VAR).ok();
    let watchdog = watchdog.and_then(|micros| micros.parse().ok());
    // Notify three times per watchdog period, so that a late notification is harmless.
    let max_interval = watchdog.map_or(STEADY_INTERVAL, |micros| Duration::from_micros(micros) / 3);
    let max_interval = max_interval.max(MIN_INTERVAL);
    let mut was_ready = false;
    let mut reported_role = "";
    let mut was_failing = false;
    // Each response from the event loop shows that it is alive.
    while let Some((is_ready, role)) = admin.readiness().await {
        let mut message = "WATCHDOG=1\n".to_owned();
        if is_ready && !was_ready {
            message += "READY=1\n";
        }
        if role != reported_role {
            message += &format!("STATUS={role}\n");
        }
        let result = send(&message);
        match &result {
            Ok(()) => (was_ready, reported_role) = (was_ready || is_ready, role),
            // The next notification repeats what this one failed to report.
            Err(error) if !was_failing => tracing::warn!(%error, "cannot notify service manager"),
            Err(_) => {}
        }
        was_failing = result.is_err();
        let interval = if was_ready {
            STEADY_INTERVAL
        } else {
            STARTUP_INTERVAL
        };
        sleep(interval.min(max_interval)).await;
    }
}

/// Reports that the server is shutting down on purpose.
pub fn notify_stopping() {
    // If this fails, the service manager still sees the process exit.
    let _ = send("STOPPING=1\n");
}

fn send(message: &str) -> io::Result<()> {
    let Some(socket) = env::var_os(SOCKET_VAR) else {
        return Ok(());
    };
    keepright_platform::net::send_local_datagram(&socket, message.as_bytes())
}
