//! A connection that records when the other process disconnects.
//!
//! Timely's I/O threads panic if a connection breaks. This wrapper hides the failure from them and
//! records it in [`Disconnect`], which the waiting thread checks.

use socket2::{SockRef, TcpKeepalive};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use timely_communication::allocator::zero_copy::stream::Stream;

/// The time after which a silent machine counts as disconnected. Its kernel responds to keepalives
/// even if the process is busy.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// Enables TCP keepalives, because a machine that loses power or its network closes no connection.
pub fn watch(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    // Without this option, Linux retransmits unacknowledged data for 15 minutes.
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(SILENCE_TIMEOUT))?;
    let pause = SILENCE_TIMEOUT / 10;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(pause).with_interval(pause))
}

/// A description of the first process that disconnected or aborted.
#[derive(Debug, Default)]
pub struct Disconnect(OnceLock<String>);

impl Disconnect {
    /// Records a disconnect, unless an earlier one is already recorded.
    pub fn record(&self, text: String) {
        self.0.get_or_init(|| text);
    }

    /// Returns whether a process has disconnected.
    pub fn is_any(&self) -> bool {
        self.0.get().is_some()
    }

    /// Returns the description of the first disconnect.
    pub fn description(&self) -> String {
        let unknown = || "a process disconnected".to_owned();
        self.0.get().cloned().unwrap_or_else(unknown)
    }
}

/// A connection with another process.
pub struct Link {
    pub stream: TcpStream,
    /// The index and address of the other process, for error messages.
    pub name: Arc<str>,
    pub disconnect: Arc<Disconnect>,
}

impl Link {
    fn record(&self, why: &str) {
        self.disconnect
            .record(format!("{} disconnected: {why}", self.name));
    }
}

impl Read for Link {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let why = match self.stream.read(buffer) {
            Ok(0) => "it closed the connection".to_owned(),
            Err(error) if error.kind() != io::ErrorKind::Interrupted => error.to_string(),
            other => return other,
        };
        self.record(&why);
        loop {
            std::thread::park();
        }
    }
}

impl Write for Link {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.stream.write(bytes) {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                self.record(&error.to_string());
                Ok(bytes.len())
            }
            other => other,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

impl Stream for Link {
    fn try_clone(&self) -> io::Result<Self> {
        Ok(Self {
            stream: self.stream.try_clone()?,
            name: Arc::clone(&self.name),
            disconnect: Arc::clone(&self.disconnect),
        })
    }

    fn set_nonblocking(&self, nonblocking: bool) -> io::Result<()> {
        self.stream.set_nonblocking(nonblocking)
    }

    fn shutdown(&self, how: Shutdown) -> io::Result<()> {
        // This fails harmlessly if the other process has already disconnected.
        let _: io::Result<()> = self.stream.shutdown(how);
        Ok(())
    }
}
