//! Word to whoever supervises this process, in the way of systemd: that it serves, that it is alive, that it stops.
//!
//! Spec: `spec/6-server.md`, "Supervisors". What it must never do: say that a server is ready which serves nobody, or that it is alive if
//! the event loop is not; or wait for a supervisor that does not listen.

use port::ClientPort;
use std::env;
use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How often it is looked whether this server serves: until it does, and after that.
const STARTING: Duration = Duration::from_millis(100);
const SERVING: Duration = Duration::from_secs(2);
/// However impatient the supervisor is.
const SHORTEST: Duration = Duration::from_millis(1);

/// Where the supervisor listens, and how long it may hear nothing, in microseconds.
const SOCKET: &str = "NOTIFY_SOCKET";
const PATIENCE: &str = "WATCHDOG_USEC";

/// Tells the supervisor how this server is, as long as it runs. Returns at once if nobody wants to know. Runs on a `LocalSet`.
pub async fn tell(port: Arc<ClientPort>) {
    if env::var_os(SOCKET).is_none() {
        return;
    }
    let patience = env::var(PATIENCE).ok();
    let patience = patience.and_then(|micros| micros.parse().ok());
    // Two signs of life may be late before the supervisor takes the server for dead.
    let most = patience.map_or(SERVING, |micros| Duration::from_micros(micros) / 3);
    let most = most.max(SHORTEST);
    let (mut was_ready, mut told, mut is_deaf) = (false, "", false);
    // That the event loop answers is the sign of life.
    while let Some((is_ready, part)) = port.readiness().await {
        let mut words = "WATCHDOG=1\n".to_owned();
        if is_ready && !was_ready {
            words += "READY=1\n";
        }
        if part != told {
            words += &format!("STATUS={part}\n");
        }
        let said = say(&words);
        match &said {
            Ok(()) => (was_ready, told) = (was_ready || is_ready, part),
            // What was not told is told the next time.
            Err(error) if !is_deaf => {
                tracing::warn!(
                    "the supervisor at {SOCKET} cannot be told how this server is: {error}"
                );
            }
            Err(_) => {}
        }
        is_deaf = said.is_err();
        sleep(most.min(if was_ready { SERVING } else { STARTING })).await;
    }
}

/// Tells it that this server stops, and does not hang.
pub fn tell_end() {
    // It will see the end.
    let _ = say("STOPPING=1\n");
}

fn say(words: &str) -> io::Result<()> {
    let Some(socket) = env::var_os(SOCKET) else {
        return Ok(());
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_nonblocking(true)?;
    let sent = sender.send_to_addr(words.as_bytes(), &address(&socket)?);
    sent.map(drop)
}

/// A file, or a name in Linux's abstract namespace after an @.
fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    {
        use std::os::linux::net::SocketAddrExt;
        use std::os::unix::ffi::OsStrExt;
        if let [b'@', name @ ..] = socket.as_bytes() {
            return SocketAddr::from_abstract_name(name);
        }
    }
    SocketAddr::from_pathname(socket)
}
