//! Runs a server on a thread of a test process, and injects faults into it.
//!
//! The server is the one that [`crate::run`] starts, without signal handlers and systemd. Faults
//! reach it through the event loop's queue of infrequent events, so they add no work to a request.
//! Only an [`EmbeddedServer`] has access to that queue. The crate `keepright-testing` builds
//! ensembles from such servers.
//!
//! See `docs/src/testing/ensembles.md`.

pub use crate::process::Sockets;
pub use crate::recovery::Memory;
pub use crate::runtime::control::Status;

use crate::config::{Config, ConfigFile};
use crate::error::RunError;
use crate::process::start;
use crate::recovery::examine;
use crate::runtime::Event;
use crate::runtime::control::{Control, Controls};
use keepright_data::znode::SessionId;
use keepright_types::quorum::ServerSet;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::LocalSet;

/// The place in which a server keeps its data.
pub enum Data {
    /// The configured directories. The file is the source of the configuration.
    Directory(ConfigFile),
    /// Memory. The server then creates no file.
    Memory(Memory),
}

/// A server on its own thread. Dropping this value kills the server and waits for the thread.
pub struct EmbeddedServer {
    events: Controls,
    thread: Option<JoinHandle<Result<(), RunError>>>,
    /// Exists while the server is paused. A message resumes the server, and dropping it kills it.
    pause: Option<Sender<()>>,
}

impl EmbeddedServer {
    /// Starts a server in the background. If `journal` names a directory, the server records the
    /// actor's inputs there. If the server cannot start, [`Self::join`] returns the reason.
    ///
    /// # Errors
    /// Fails if the operating system cannot create a thread or a runtime.
    pub fn spawn(
        mut config: Config,
        data: Data,
        sockets: Sockets,
        journal: Option<PathBuf>,
    ) -> io::Result<Self> {
        // Client threads would continue to serve reads while the server is paused.
        config.throttling.threads = 0;
        let (events, receiver) = unbounded_channel();
        let queue = (events.clone(), receiver);
        let thread = thread::Builder::new().name(format!("server-{}", config.my_id));
        let thread = thread.spawn(move || {
            let _span = tracing::error_span!("server", id = config.my_id.0).entered();
            let examined = match data {
                Data::Directory(file) => examine(&mut config, file)?,
                Data::Memory(memory) => memory.examine(&config),
            };
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let sockets = Some(sockets);
            let journal = journal.as_deref();
            let result = LocalSet::new().block_on(&runtime, async {
                let mut running = start(config, examined, sockets, journal, None, queue).await?;
                running.join().await
            });
            runtime.shutdown_background();
            result
        })?;
        Ok(Self {
            events,
            thread: Some(thread),
            pause: None,
        })
    }

    /// Returns the state of the server, or `None` if it is paused or has ended.
    pub fn status(&self) -> Option<Status> {
        if self.is_paused() {
            return None;
        }
        let (reply, status) = channel();
        self.send(Control::Inspect(reply));
        status.recv().ok()
    }

    /// Fires the heartbeat timer now, so that a server without a leader repeats its vote.
    ///
    /// A server sends its first vote before it has a link, so that vote is always lost. The model
    /// checker lets every timer fire at any time, so an early heartbeat is safe.
    pub fn repeat_vote(&self) {
        self.send(Control::RepeatVote);
    }

    /// Loses all traffic on the connections that this server dials to `peers`, and to no other
    /// server. A paused server applies the change when it resumes.
    pub fn disconnect(&self, peers: ServerSet) {
        self.send(Control::Disconnect(peers));
        // The response shows that the change has taken effect.
        self.status();
    }

    /// Moves the server's monotonic clock forward. On the leader, the session ticks of that time
    /// occur immediately, and the sessions in `active` send a heartbeat before each of them.
    ///
    /// `advanced` is the sum of all earlier calls, so that fractions of a tick add up.
    pub fn advance_clock(&self, advanced: Duration, time: Duration, active: Vec<SessionId>) {
        self.send(Control::AdvanceClock {
            advanced,
            time,
            active,
        });
    }

    /// Freezes the server, as SIGSTOP would. Its sockets stay open.
    pub fn pause(&mut self) {
        if self.is_paused() {
            return;
        }
        let (pause, resumed) = channel::<()>();
        let (confirm, confirmed) = channel::<()>();
        self.send(Control::Pause { confirm, resumed });
        let _ = confirmed.recv();
        self.pause = Some(pause);
    }

    /// Lets a paused server continue.
    pub fn resume(&mut self) {
        if let Some(pause) = self.pause.take() {
            let _ = pause.send(());
        }
    }

    /// Returns whether the server is paused.
    pub fn is_paused(&self) -> bool {
        self.pause.is_some()
    }

    /// Makes the server end without notifying its peers or clients. Does not wait.
    pub fn kill(&mut self) {
        self.send(Control::Kill);
        self.pause = None;
    }

    /// Makes the server end as at SIGTERM. A paused server resumes first. Does not wait.
    pub fn stop(&mut self) {
        self.resume();
        let max_wait = Duration::ZERO;
        self.send(Control::Event(Event::Stop { max_wait }));
    }

    /// Waits until the server has released its data. Call [`Self::kill`] or [`Self::stop`] first.
    ///
    /// # Errors
    /// Returns the reason if the server had failed before.
    pub fn join(&mut self) -> Result<(), RunError> {
        let panicked = |_| Err(io::Error::other("the server's thread panicked").into());
        let thread = self.thread.take();
        thread.map_or(Ok(()), |thread| thread.join().unwrap_or_else(panicked))
    }

    /// Queues a message for the server's thread. It has no effect if the server has ended.
    fn send(&self, control: Control) {
        let _ = self.events.send(control);
    }
}

impl Drop for EmbeddedServer {
    fn drop(&mut self) {
        self.kill();
        let _ = self.join();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::{SocketAddr, TcpListener, TcpStream};

    const CLIENTS: u64 = 300;

    fn call(stream: &mut TcpStream, body: &[u8]) -> io::Result<()> {
        stream.write_all(&[&(body.len() as u32).to_be_bytes(), body].concat())?;
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        stream.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize])
    }

    /// Opens a session that watches a path of its own. Fails until the server serves.
    fn watcher(address: SocketAddr, number: u64) -> io::Result<TcpStream> {
        let mut stream = TcpStream::connect(address)?;
        let handshake = [0, 0, 0, i32::MAX, 0, 0, 16, 0, 0, 0, 0].map(i32::to_be_bytes);
        call(&mut stream, handshake.as_flattened())?;
        let exists = [1, 3, 7].map(i32::to_be_bytes);
        let path = format!("/{number:06}");
        call(
            &mut stream,
            &[exists.as_flattened(), path.as_bytes(), &[1]].concat(),
        )?;
        Ok(stream)
    }

    fn command(address: SocketAddr, word: &str) -> String {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(word.as_bytes()).unwrap();
        io::read_to_string(stream).unwrap()
    }

    /// The event loop runs on the test's thread, whose allocations measure its work.
    #[test]
    fn event_loop_does_not_format_listings() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let keys = "clientPort=2181\nclientThreads=0\nmaxClientCnxns=0\ntickTime=600000\n\
                    admin.enableServer=false\n4lw.commands.whitelist=*";
        std::fs::write(
            &file,
            format!("{keys}\ndataDir={}", crate::config::escape_path(dir.path())),
        )
        .unwrap();
        let config = Config::load(&file).unwrap();
        let client = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = client.local_addr().unwrap();
        let sockets = Some(Sockets {
            client,
            on_client_port: Box::new(drop),
            peer: None,
        });
        let examined = Memory::default().examine(&config);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let tasks = LocalSet::new();
        let starting = start(config, examined, sockets, None, None, unbounded_channel());
        let _running = tasks.block_on(&runtime, starting).unwrap();
        let attempts = (0..100_000).flat_map(move |number| watcher(address, number));
        let connecting = runtime.spawn_blocking(|| Vec::from_iter(attempts.take(CLIENTS as usize)));
        let _watchers = tasks.block_on(&runtime, connecting).unwrap();
        for word in ["wchp", "wchc", "dump", "cons", "stat"] {
            let response = runtime.spawn_blocking(move || command(address, word));
            let work = allocation_counter::measure(|| {
                let text = tasks.block_on(&runtime, response).unwrap();
                assert!(text.lines().count() as u64 >= CLIENTS, "{word}: {text}");
            });
            assert!(work.count_total < CLIENTS, "{word}: {work:?}");
        }
    }
}
