//! A connection that notes when the other side has gone.
//!
//! The threads that read and write panic if a connection breaks. To them it seems to be open for ever; who waits for the other side looks at
//! [`Gone`].

use socket2::{SockRef, TcpKeepalive};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use timely_communication::allocator::zero_copy::stream::Stream;

/// A machine that does not answer for so long is gone. Its system answers, however busy the process is.
const SILENCE: Duration = Duration::from_secs(30);

/// Lets a connection break when the other machine is silent: one that has lost its power or its network closes nothing.
pub fn watch(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    // Without this, what is under way is sent again for a quarter of an hour.
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(SILENCE))?;
    let pause = SILENCE / 10;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(pause).with_interval(pause))
}

/// The first process that was found to have gone.
#[derive(Debug, Default)]
pub struct Gone(OnceLock<String>);

impl Gone {
    /// Notes that one has, unless another one was before it.
    pub fn note(&self, text: String) {
        self.0.get_or_init(|| text);
    }

    /// Whether one has.
    pub fn is_any(&self) -> bool {
        self.0.get().is_some()
    }

    /// Which one.
    pub fn who(&self) -> String {
        let unknown = || "a process is gone".to_owned();
        self.0.get().cloned().unwrap_or_else(unknown)
    }
}

/// A connection with another process.
pub struct Link {
    pub stream: TcpStream,
    /// The other process, in words.
    pub name: Arc<str>,
    pub gone: Arc<Gone>,
}

impl Link {
    fn note(&self, why: &str) {
        self.gone.note(format!("{} is gone: {why}", self.name));
    }
}

impl Read for Link {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let why = match self.stream.read(buffer) {
            Ok(0) => "it has closed the connection".to_owned(),
            Err(error) if error.kind() != io::ErrorKind::Interrupted => error.to_string(),
            other => return other,
        };
        self.note(&why);
        loop {
            std::thread::park();
        }
    }
}

impl Write for Link {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.stream.write(bytes) {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                self.note(&error.to_string());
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
            gone: Arc::clone(&self.gone),
        })
    }

    fn set_nonblocking(&self, nonblocking: bool) -> io::Result<()> {
        self.stream.set_nonblocking(nonblocking)
    }

    fn shutdown(&self, how: Shutdown) -> io::Result<()> {
        // Where the other side has gone, there is nothing left to shut down.
        let _: io::Result<()> = self.stream.shutdown(how);
        Ok(())
    }
}
