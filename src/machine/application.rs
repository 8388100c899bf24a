//! Runs the actor on a thread, as an application of the event loop of [`runtime`].

use crate::format::{Commands, Files, Message};
use crate::replica::{Effect, Input, Machine, Output, Replica, State};
use crate::{BoxError, Error, Options};
use bytes::Bytes;
use config::Config;
use peer::link_layer::{Event as LinkEvent, LinkLayer};
use peer::network::Network;
use peer::transport::Datagrams;
use runtime::driver::{self, Exit, Process, TimedLogEvent, report_to};
use runtime::setup::{random, transport, zab_config};
use runtime::{Application, Context, Event, EventLoop, bootstrap};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock, Weak, mpsc::Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use storage::{ExaminedDir, Layout, LogWriter, Save};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::LocalSet;
use zab::{Msg, Timer, Zab};

/// The maximum number of calls in one iteration.
const MAX_CALLS: usize = 256;

/// A request from a [`Node`](crate::Node).
pub enum Call {
    Submit(Bytes, Response),
    Read(Query),
    Leader(Sender<Option<u64>>),
}

/// A function that reads the state machine on the event loop.
type Query = Box<dyn FnOnce(&dyn Machine) + Send>;

/// The queues from a [`Node`](crate::Node) to its thread.
pub struct Queues {
    /// Each caller blocks, so this queue has at most one call per thread.
    pub calls: UnboundedSender<Call>,
    pub stop: UnboundedSender<()>,
}

type Response = Sender<Result<Output, Error>>;

/// Starts the thread of a node, and waits until the node runs. If the node fails later, it stores
/// the cause in `failure` before it drops any call.
pub fn spawn(
    options: &Options,
    machine: Box<dyn Machine>,
    failure: &Arc<OnceLock<String>>,
) -> Result<(Queues, JoinHandle<()>), Error> {
    let config = options.config()?;
    let timeout = options.timeout;
    let failure = Arc::clone(failure);
    let (calls, queue) = unbounded_channel();
    let (stop, mut stops) = unbounded_channel();
    let (started, start) = std::sync::mpsc::channel();
    let run = async move {
        let (log_sender, mut log_events) = unbounded_channel();
        let starting = App::start(&config, timeout, machine, queue, log_sender, failure);
        let mut event_loop = match starting.await {
            Ok(event_loop) => event_loop,
            Err(error) => {
                let _ = started.send(Err(error));
                return Weak::new();
            }
        };
        let _ = started.send(Ok(()));
        if let Err(error) = driver::run(&mut event_loop, &mut log_events, &mut stops).await {
            event_loop.app.fail(&error);
        }
        event_loop.send_shutdown_notice();
        Arc::downgrade(&event_loop.app.network)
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
    started.map_err(Error::Start)?;
    Ok((Queues { calls, stop }, thread))
}

/// The actor with its state, its state machine, its callers and its I/O.
struct App {
    replica: Replica,
    state: State,
    machine: Box<dyn Machine>,
    network: Arc<Network>,
    log: LogWriter<Commands>,
    queue: UnboundedReceiver<Call>,
    /// The call that has woken the loop. It precedes those in the queue.
    first_call: Option<Call>,
    /// The start time and the caller of each pending request, oldest first.
    waiting: BTreeMap<u64, (Instant, Response)>,
    last_request: u64,
    timeout: Duration,
    /// The leader that was logged last.
    leader: Option<u64>,
    /// The error that has stopped the node.
    failure: Arc<OnceLock<String>>,
}

impl App {
    async fn start(
        config: &Config,
        timeout: Duration,
        mut machine: Box<dyn Machine>,
        queue: UnboundedReceiver<Call>,
        log_events: UnboundedSender<TimedLogEvent>,
        failure: Arc<OnceLock<String>>,
    ) -> Result<EventLoop<Self>, BoxError> {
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
            snap_count: config.service.snap_count.try_into().unwrap_or(u32::MAX),
        };
        let mut effects = Vec::new();
        let state = replica.start(storage, &mut *machine, &mut effects)?;

        let hosts = servers.iter().map(|(id, it)| (*id, it.peer().host.clone()));
        link_layer.transport().set_members(hosts.collect());
        network.watch(servers);
        let app = Self {
            replica,
            state,
            machine,
            network,
            log: LogWriter::spawn(dir, report_to(log_events))?,
            queue,
            first_call: None,
            waiting: BTreeMap::new(),
            last_request: 0,
            timeout,
            leader: None,
            failure,
        };
        let mut event_loop = EventLoop::new(app, link_layer, u64::from_ne_bytes(random()?));
        event_loop.app.execute(effects, &mut event_loop.context);
        Ok(event_loop)
    }

    fn execute(&mut self, effects: Vec<Effect>, context: &mut Context<Self>) {
        for effect in effects {
            match effect {
                Effect::Send(to, message) => context.link_layer.send(to, &message),
                Effect::Save(storage) => context.save(storage),
                Effect::SetTimer(timer, delay) => context.set_timer(self, timer, delay),
                Effect::CancelTimer(timer) => context.cancel_timer(&timer),
                Effect::Complete(number, output) => {
                    if let Some((_, response)) = self.waiting.remove(&number) {
                        let _ = response.send(output.ok_or(Error::Unknown));
                    }
                }
                Effect::StartedElection(reason) => tracing::info!(%reason, "starting election"),
            }
        }
    }

    fn fail(&self, error: &dyn std::error::Error) {
        tracing::error!(%error, "node has stopped");
        let _ = self.failure.set(error.to_string());
    }
}

impl Application for App {
    type Payload = Commands;
    type Message = Message;
    type Timer = Timer;
    type Input = Input;
    type State = State;

    const HEARTBEAT: Self::Timer = zab::Timer::Heartbeat;

    fn state(&self) -> &State {
        &self.state
    }

    fn zab(&self) -> &Zab<Commands> {
        &self.replica.zab
    }

    fn zab_state(&self) -> &zab::State<Commands> {
        self.state.zab()
    }

    fn has_failed(&self) -> bool {
        self.failure.get().is_some()
    }

    fn step(&mut self, input: Input, context: &mut Context<Self>) {
        if self.has_failed() {
            return;
        }
        let mut effects = Vec::new();
        match (self.replica).step(&mut self.state, &mut *self.machine, input, &mut effects) {
            Ok(()) => self.execute(effects, context),
            Err(failure) => self.fail(&failure),
        }
    }

    fn on_event(&mut self, event: Event<Self>, context: &mut Context<Self>) {
        let input = match event {
            Event::Link(LinkEvent::Message(peer, message)) => Input::Peer(peer, message),
            Event::Link(LinkEvent::Contact(contact)) => Input::Report(Msg::Contact(contact)),
            Event::Link(LinkEvent::Summary(peer, it)) => Input::Report(Msg::Summary(peer, it)),
            Event::Link(LinkEvent::Build(..)) => return, // A state machine has no ensemble version.
            Event::Link(LinkEvent::Links(links)) => Input::Report(Msg::Links(links)),
            Event::Timeout(timer) => Input::Timeout(timer),
            Event::Saved(count) => Input::Report(Msg::Saved(count)),
            Event::Disk(health) => Input::Report(Msg::Disk(health)),
            Event::Transferring(peers) => Input::Report(Msg::Transferring(peers)),
            Event::Congested(peers) => Input::Report(Msg::Congested(peers)),
        };
        self.step(input, context);
    }

    /// Fails the requests that have waited for too long. They need no timer, because each link
    /// heartbeat causes an iteration.
    fn after_events(&mut self, context: &mut Context<Self>) {
        while !self.has_failed()
            && let Some(oldest) = self.waiting.first_entry()
            && oldest.get().0.elapsed() >= self.timeout
        {
            let (number, (_, response)) = oldest.remove_entry();
            let _ = response.send(Err(if self.state.was_forwarded(number) {
                Error::Unknown
            } else {
                Error::NoLeader
            }));
            self.step(Input::Cancel(number), context);
        }
    }

    fn after_output(&mut self, _: &Context<Self>) {
        let zab = self.state.zab();
        let leader = zab.leader(self.replica.me).filter(|_| zab.is_ready());
        let leader = leader.map(|id| id.0);
        if std::mem::replace(&mut self.leader, leader) != leader && leader.is_some() {
            tracing::info!(leader, epoch = zab.storage().current_epoch.0, "serving");
        }
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn send(&mut self, datagrams: Datagrams<'_>) {
        self.network.send(datagrams);
    }

    fn save(&mut self, saves: Vec<Save<Commands>>) {
        self.log.save_all(saves);
    }
}

impl Process for App {
    /// The request to stop.
    type Control = ();

    fn network(&self) -> &Arc<Network> {
        &self.network
    }

    fn has_requests(&self) -> bool {
        self.first_call.is_some() || !self.queue.is_empty()
    }

    async fn wait_for_requests(&mut self) {
        if self.first_call.is_none() {
            self.first_call = self.queue.recv().await;
        }
    }

    fn on_requests(&mut self, context: &mut Context<Self>) {
        for _ in 0..MAX_CALLS {
            // After a failure, the state machine may differ from those of the other nodes.
            if self.has_failed() {
                return;
            }
            match self
                .first_call
                .take()
                .or_else(|| self.queue.try_recv().ok())
            {
                Some(Call::Submit(command, response)) => {
                    self.last_request += 1;
                    let number = self.last_request;
                    self.waiting.insert(number, (Instant::now(), response));
                    self.step(Input::Submit(number, command), context);
                }
                Some(Call::Read(read)) => read(&*self.machine),
                Some(Call::Leader(response)) => drop(response.send(self.leader)),
                None => return,
            }
        }
    }

    fn on_control(_: &mut EventLoop<Self>, (): ()) -> ControlFlow<Exit> {
        ControlFlow::Break(Exit::Stop)
    }

    fn should_stop(&self) -> bool {
        self.has_failed()
    }
}
