//! The handle through which an application uses its server.

use crate::application::{self, Call, Queues};
use crate::replica::Machine;
use crate::{Options, StateMachine};
use std::any::Any;
use std::marker::PhantomData;
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::JoinHandle;

/// The maximum size of an encoded command.
pub const MAX_COMMAND_BYTES: usize = 1 << 20;

/// The reason why a node cannot start, or why a call has no result.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The options are invalid.
    #[error("invalid options: {0}")]
    Options(String),
    /// The data directory, a socket, a key or the stored snapshot is unusable.
    #[error("cannot start the node: {0}")]
    Start(crate::BoxError),
    /// The command is too large or cannot be encoded. It is never applied.
    #[error("invalid command: {0}")]
    Command(String),
    /// No leader was available in time. The command is never applied.
    #[error("there is no leader, and the command was not applied; start a majority of the servers")]
    NoLeader,
    /// The command was sent to a leader, but the time ran out, or this node caught up by a
    /// snapshot. The command may have been applied, or may be applied later, but at most once.
    #[error("the outcome of the command is unknown; read the state before you repeat it")]
    Unknown,
    /// The disk or the state machine has failed. The outcome of a command is unknown.
    #[error("the node has stopped: {0}")]
    Stopped(String),
}

/// One running server of a replicated state machine. Dropping it stops the server.
///
/// The methods block. Threads can share a node, and concurrent commands share the flushes of the
/// log. The node reports its events through [`tracing`].
pub struct Node<M> {
    queues: Queues,
    thread: Option<JoinHandle<()>>,
    /// The error that has ended the event loop.
    failure: Arc<OnceLock<String>>,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> Node<M> {
    /// Recovers the data directory, opens the UDP port and starts the server on its own threads.
    /// Does not wait for the other servers.
    ///
    /// # Errors
    /// Returns [`Error::Options`] or [`Error::Start`].
    pub fn start(options: &Options) -> Result<Self, Error> {
        let failure = Arc::default();
        let (queues, thread) = application::spawn(options, Box::new(M::default()), &failure)?;
        Ok(Self {
            queues,
            thread: Some(thread),
            failure,
            machine: PhantomData,
        })
    }

    /// Replicates a command, and returns its output when it is durable on a majority and this node
    /// has applied it. Any node accepts commands, and they are linearizable. If the leader fails,
    /// the node passes the command to the next leader without applying it twice.
    ///
    /// # Errors
    /// Fails if the command is invalid, if the [timeout](Options::timeout) expires, or if the node
    /// has stopped. Each [`Error`] states whether the command may have been applied.
    pub fn submit(&self, command: &M::Command) -> Result<M::Output, Error> {
        let invalid = |error: postcard::Error| Error::Command(error.to_string());
        let bytes = postcard::to_stdvec(command).map_err(invalid)?;
        if bytes.len() > MAX_COMMAND_BYTES {
            let size = bytes.len();
            let problem = format!("it has {size} bytes, and the limit is {MAX_COMMAND_BYTES}");
            return Err(Error::Command(problem));
        }
        // A committed command that cannot be decoded would stop every server, at every start.
        postcard::from_bytes::<M::Command>(&bytes).map_err(invalid)?;
        let output = self.call(|response| Call::Submit(bytes.into(), response))??;
        Ok(*output.downcast().expect("the node runs this state machine"))
    }

    /// Calls `read` with this node's state, which may lack the latest commands of other nodes. After
    /// a restart, it may also lack this node's own until the node has joined a leader. For a
    /// linearizable read, submit a command. The node does no other work while `read` runs.
    ///
    /// # Errors
    /// Fails if the node has stopped.
    pub fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.call(|response| {
            Call::Read(Box::new(move |machine: &dyn Machine| {
                let machine = (machine as &dyn Any).downcast_ref();
                let _ = response.send(read(machine.expect("the node runs this state machine")));
            }))
        })
    }

    /// Returns the id of this node's leader, or `None` during an election.
    ///
    /// # Errors
    /// Fails if the node has stopped.
    pub fn leader(&self) -> Result<Option<u64>, Error> {
        self.call(Call::Leader)
    }

    /// Passes a call to the event loop, and waits for its response.
    fn call<T>(&self, call: impl FnOnce(mpsc::Sender<T>) -> Call) -> Result<T, Error> {
        let (sender, response) = mpsc::channel();
        // If the loop has ended, this drops the sender of the response.
        let _ = self.queues.calls.send(call(sender));
        let panic = "the state machine has panicked";
        let cause = || self.failure.get().map_or(panic, String::as_str).to_owned();
        response.recv().map_err(|_| Error::Stopped(cause()))
    }
}

impl<M> Drop for Node<M> {
    fn drop(&mut self) {
        let _ = self.queues.stop.send(());
        // The thread has already printed the message of a panic.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
