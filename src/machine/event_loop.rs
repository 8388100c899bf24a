//! Runs the actor on a thread, with the server's link layer, log writer, timers and disk monitor.
//!
//! Like the event loop of the ZooKeeper server, it makes no protocol decision, and it reports a save
//! only after the log writer has made it durable.

use crate::format::{Commands, Files, Message};
use crate::replica::{Effect, Input, Machine, Output, Replica, State};
use crate::{BoxError, Error, Options};
use bytes::Bytes;
use config::Config;
use peer::link_layer::{Event, LinkLayer};
use peer::network::Network;
use server::runtime::{random, transport, zab_config};
use server::{DiskMonitor, RunError, Timers, bootstrap};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak, mpsc::Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use storage::{ExaminedDir, Layout, LogEvent, LogWriter, Save, Saves};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{LocalSet, spawn_blocking};
use zab::{Msg, Timer, Zab};

/// The maximum number of calls in one iteration.
const MAX_CALLS: usize = 256;

/// A request from a [`Node`](crate::Node).
pub enum Call {
    Submit(Bytes, Response),
    Read(Query),
    Leader(Sender<Option<u64>>),
    Stop,
}

/// A function that reads the state machine on the event loop.
type Query = Box<dyn FnOnce(&dyn Machine) + Send>;

/// The queue of calls. Each caller blocks, so it has at most one call per thread.
pub type Calls = UnboundedSender<Call>;
type Response = Sender<Result<Output, Error>>;

/// Starts the thread of a node, and waits until the node runs. If the node fails later, it stores
/// the cause in `failure` before it drops any call.
pub fn spawn(
    options: &Options,
    machine: Box<dyn Machine>,
    failure: &Arc<OnceLock<String>>,
) -> Result<(Calls, JoinHandle<()>), Error> {
    let config = options.config()?;
    let timeout = options.timeout;
    let failure = Arc::clone(failure);
    let (calls, mut queue) = unbounded_channel();
    let (started, start) = std::sync::mpsc::channel();
    let run = async move {
        let mut event_loop = match EventLoop::start(&config, timeout, machine).await {
            Ok(event_loop) => event_loop,
            Err(error) => {
                let _ = started.send(Err(error));
                return Weak::new();
            }
        };
        let _ = started.send(Ok(()));
        if let Err(error) = event_loop.run(&mut queue).await {
            tracing::error!(%error, "node has stopped");
            let _ = failure.set(error.to_string());
        }
        event_loop.close();
        Arc::downgrade(&event_loop.network)
    };
    let system = |error: std::io::Error| Error::Start(error.into());
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build().map_err(system)?;
    let thread = thread::Builder::new().name("node".into()).spawn(move || {
        let network = LocalSet::new().block_on(&runtime, run);
        // A pending DNS lookup must not delay the shutdown.
        runtime.shutdown_background();
        // The keepalive thread closes the sockets when it next wakes up.
        while network.strong_count() > 0 {
            thread::sleep(Duration::from_millis(5));
        }
    });
    let thread = thread.map_err(system)?;
    let panicked = |_| Err("the state machine has panicked".into());
    let started = start.recv().unwrap_or_else(panicked);
    started.map(|()| (calls, thread)).map_err(Error::Start)
}

struct EventLoop {
    replica: Replica,
    state: State,
    machine: Box<dyn Machine>,
    link_layer: LinkLayer<Message>,
    network: Arc<Network>,
    log: LogWriter<Commands>,
    log_events: UnboundedReceiver<LogEvent>,
    saves: Saves,
    /// The saves of this iteration, which share a flush.
    unsaved: Vec<Save<Commands>>,
    disk: DiskMonitor,
    timers: Timers<Timer>,
    /// The start time and the caller of each pending request, oldest first.
    waiting: BTreeMap<u64, (Instant, Response)>,
    last_request: u64,
    timeout: Duration,
    /// The leader that was logged last.
    leader: Option<u64>,
}

impl EventLoop {
    async fn start(
        config: &Config,
        timeout: Duration,
        mut machine: Box<dyn Machine>,
    ) -> Result<Self, BoxError> {
        let examined = ExaminedDir::read(Layout::from(config), Files)?;
        // Zero would disable epoch ids.
        let incarnation = u64::from_ne_bytes(random()?).max(1);
        let link_layer = LinkLayer::new(transport(config, incarnation, random()?)?);
        let servers = config.members.as_ref().ok_or("no servers")?.servers();
        let network = Network::open(config, servers.get(&config.my_id), None, &link_layer).await?;
        let mut dir = examined.open()?;
        for warning in config.warnings.iter().chain(dir.warnings()) {
            tracing::warn!(%warning, "startup warning");
        }
        bootstrap::resolve_disk_state(config, &mut dir)?;
        let storage = dir.storage().clone().for_process(incarnation);
        let replica = Replica {
            me: config.my_id,
            zab: Zab::new(zab_config(config)),
            snap_count: config.snap_count,
        };
        let mut effects = Vec::new();
        let state = replica.start(storage, &mut *machine, &mut effects)?;

        let hosts = servers.iter().map(|(id, it)| (*id, it.peer().host.clone()));
        link_layer.transport().set_members(hosts.collect());
        network.watch(servers);
        let (log_sender, log_events) = unbounded_channel();
        let mut event_loop = Self {
            disk: DiskMonitor::new(Instant::now(), replica.zab.config.disk_timeout),
            replica,
            state,
            machine,
            link_layer,
            network,
            // The receiver is dropped only during shutdown.
            log: LogWriter::spawn(dir, move |event| drop(log_sender.send(event)))?,
            log_events,
            saves: Saves::default(),
            unsaved: Vec::new(),
            timers: Timers::new(u64::from_ne_bytes(random()?)),
            waiting: BTreeMap::new(),
            last_request: 0,
            timeout,
            leader: None,
        };
        event_loop.execute(effects);
        Ok(event_loop)
    }

    /// Handles events until the node is dropped or fails.
    async fn run(&mut self, queue: &mut UnboundedReceiver<Call>) -> Result<(), BoxError> {
        let mut calls = Vec::new();
        loop {
            self.end_iteration()?;
            let now = Instant::now();
            let of_links = self.link_layer.deadline(now, self.state.zab());
            let deadline = self.timers.next().into_iter().chain(of_links).min();
            tokio::select! {
                () = self.network.wake.notified() => {}
                () = tokio::time::sleep_until(deadline.unwrap_or(now).into()) => {}
                _ = queue.recv_many(&mut calls, MAX_CALLS) => {}
                event = self.log_events.recv() => match event.ok_or(RunError::LogWriterGone)? {
                    LogEvent::Saved(count) => {
                        self.disk.on_saved(Instant::now());
                        self.step(Input::Report(Msg::Saved(count)))?;
                    }
                    LogEvent::Failed(error) => return Err(error.into()),
                },
            }
            // Messages come before timers, so that a busy loop does not suspect a live peer.
            self.process_peer_messages()?;
            for call in calls.drain(..) {
                match call {
                    Call::Submit(command, response) => self.submit(command, response)?,
                    Call::Read(read) => read(&*self.machine),
                    Call::Leader(response) => drop(response.send(self.leader)),
                    Call::Stop => return Ok(()),
                }
            }
            self.on_timers()?;
        }
    }

    fn submit(&mut self, command: Bytes, response: Response) -> Result<(), BoxError> {
        self.last_request += 1;
        let number = self.last_request;
        self.waiting.insert(number, (Instant::now(), response));
        self.step(Input::Submit(number, command))
    }

    fn process_peer_messages(&mut self) -> Result<(), BoxError> {
        self.link_layer.receive(Instant::now());
        while let Some(event) = (self.link_layer).next_event(&self.replica.zab, self.state.zab()) {
            self.step(match event {
                Event::Contact(contact) => Input::Report(Msg::Contact(contact)),
                Event::Summary(peer, summary) => Input::Report(Msg::Summary(peer, summary)),
                Event::Links(links) => Input::Report(Msg::Links(links)),
                Event::Message(from, message) => Input::Peer(from, message),
            })?;
        }
        let count = std::mem::take(&mut self.link_layer.undecodable);
        if count > 0 {
            tracing::warn!(
                count,
                "cannot decode peer messages; check the list of servers"
            );
        }
        Ok(())
    }

    /// Fires the timers that are due, and fails the requests that have waited for too long.
    fn on_timers(&mut self) -> Result<(), BoxError> {
        let now = Instant::now();
        while let Some(timer) = self.timers.take_due(now) {
            self.step(Input::Timeout(timer))?;
        }
        while let Some(oldest) = self.waiting.first_entry()
            && now - oldest.get().0 >= self.timeout
        {
            let (number, (_, response)) = oldest.remove_entry();
            let _ = response.send(Err(if self.state.was_forwarded(number) {
                Error::Unknown
            } else {
                Error::NoLeader
            }));
            self.step(Input::Cancel(number))?;
        }
        Ok(())
    }

    fn step(&mut self, input: Input) -> Result<(), BoxError> {
        let mut effects = Vec::new();
        (self.replica).step(&mut self.state, &mut *self.machine, input, &mut effects)?;
        self.execute(effects);
        Ok(())
    }

    fn execute(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Send(to, message) => self.link_layer.send(to, &message),
                Effect::Save(storage) => self.unsaved.push(self.saves.next(storage)),
                Effect::SetTimer(timer, delay) => self.timers.set(Instant::now(), timer, delay),
                Effect::CancelTimer(timer) => self.timers.cancel(&timer),
                Effect::Complete(number, output) => {
                    if let Some((_, response)) = self.waiting.remove(&number) {
                        let _ = response.send(output.ok_or(Error::Unknown));
                    }
                }
                Effect::StartedElection(reason) => tracing::info!(%reason, "starting election"),
            }
        }
    }

    /// Reports the state of the disk and of the links, sends the datagrams, and queues the saves.
    fn end_iteration(&mut self) -> Result<(), BoxError> {
        let now = Instant::now();
        let zab = self.state.zab();
        let health = self.disk.update(now, zab.pending_saves() > 0);
        let transferring = self.link_layer.transferring(now);
        let congested = self.link_layer.congested();
        let changes = [
            (health != zab.disk_health).then_some(Msg::Disk(health)),
            (transferring != zab.transferring).then_some(Msg::Transferring(transferring)),
            (congested != zab.congested).then_some(Msg::Congested(congested)),
        ];
        for change in changes.into_iter().flatten() {
            self.step(Input::Report(change))?;
        }

        let zab = self.state.zab();
        let network = &self.network;
        self.link_layer.describe(&self.replica.zab, zab);
        (self.link_layer).transmit(now, zab.partners(), |datagrams| network.send(datagrams));
        *network.last_iteration.lock() = now;
        for encoding in self.link_layer.take_encodings() {
            let network = Arc::clone(network);
            spawn_blocking(move || encoding.run(|| network.wake.notify_one()));
        }
        if !self.unsaved.is_empty() {
            self.log.save_all(std::mem::take(&mut self.unsaved));
        }
        let leader = zab.leader(self.replica.me).filter(|_| zab.is_ready());
        let leader = leader.map(|id| id.0);
        if std::mem::replace(&mut self.leader, leader) != leader && leader.is_some() {
            tracing::info!(leader, epoch = zab.storage().current_epoch.0, "serving");
        }
        Ok(())
    }

    /// Notifies the peers that this server is stopping, so that they need not wait for a timeout.
    fn close(&self) {
        let now = Instant::now();
        let mut transport = self.link_layer.transport();
        transport.close(now);
        transport.transmit(now, |datagrams| self.network.send(datagrams));
    }
}
