//! The command `watch`, which prints the changes of a znode until it is interrupted.

use super::arguments::Watch;
use super::output::{self, Output, failure};
use super::{NO_NODE, Shell};
use anyhow::Result;
use keepright_client::{RequestError, SessionEvent, requests};
use keepright_data::jute::{EventType, Request, Response, WatchEvent};
use keepright_data::znode;
use keepright_platform::errln;
use keepright_server::platform::Signals;
use keepright_storage::inspect::dump::insert_data;
use serde_json::{Map, json};
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The exit code of a program that SIGINT has ended.
const EXIT_INTERRUPTED: i32 = 130;
/// ZooKeeper's `WatcherType.Any`. Servers before 3.9 have no type for persistent watches.
const ANY_WATCH: i32 = 3;

enum Input {
    Event(SessionEvent),
    Interrupt,
}

/// Routes session events and Ctrl-C to the `watch` command while it runs.
#[derive(Clone, Default)]
pub struct Subscriber(Arc<Mutex<Option<Sender<Input>>>>);

impl Subscriber {
    /// Passes an event to the running `watch`. Returns the event if no `watch` runs.
    pub fn offer(&self, event: SessionEvent) -> Option<SessionEvent> {
        match &*self.sender() {
            Some(sender) => drop(sender.send(Input::Event(event))),
            None => return Some(event),
        }
        None
    }

    fn sender(&self) -> MutexGuard<'_, Option<Sender<Input>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a thread that makes Ctrl-C end only the `watch`, so that the shell can continue or
    /// close its session. At other times, Ctrl-C still ends the process.
    fn handle_interrupts(self) -> io::Result<()> {
        let runtime = crate::runtime()?;
        let mut interrupts = runtime.block_on(async { Signals::interrupts() })?;
        std::thread::Builder::new().spawn(move || {
            loop {
                runtime.block_on(interrupts.next());
                match self.sender().take() {
                    Some(sender) => drop(sender.send(Input::Interrupt)),
                    None => std::process::exit(EXIT_INTERRUPTED),
                }
            }
        })?;
        Ok(())
    }
}

impl Shell {
    pub(super) fn watch(&self, options: &Watch, json: bool) -> Result<Output> {
        let path = self.path(&options.path)?;
        // A server accepts a watch on an unreadable znode, but never fires it.
        match self.session.call(requests::exists(&path)) {
            Ok(_) | Err(NO_NODE) => {}
            Err(error) => return Err(failure(&error, &options.path)),
        }
        if !self.handles_interrupts.replace(true) {
            self.subscriber.clone().handle_interrupts()?;
        }
        let (sender, inputs) = channel();
        *self.subscriber.sender() = Some(sender);
        let outcome = self.print_events(options, &path, &inputs, json);
        let kind = ANY_WATCH;
        // If this fails, the watch ends with the session.
        let _ = self.session.call(Request::RemoveWatches { path, kind });
        *self.subscriber.sender() = None;
        outcome.map(|()| Output::none())
    }

    fn print_events(
        &self,
        options: &Watch,
        path: &str,
        inputs: &Receiver<Input>,
        json: bool,
    ) -> Result<()> {
        let add_watch = Request::AddWatch {
            path: path.to_owned(),
            mode: options.recursive.into(),
        };
        self.call(&options.path, add_watch.clone())?;
        errln!("watching {}; press Ctrl-C to stop", options.path);
        let below = znode::path::join(path, "");
        let is_watched = |at: &str| at == path || (options.recursive && at.starts_with(&below));
        let mut printed = 0;
        while options.count.is_none_or(|count| printed < count) {
            let Ok(Input::Event(event)) = inputs.recv() else {
                self.is_interrupted.set(true);
                break;
            };
            match event {
                SessionEvent::Watch(event) if is_watched(&event.path) => {
                    self.describe_event(&event, options.data).print(json);
                    printed += 1;
                }
                SessionEvent::Watch(event) => errln!("{}", output::event(&event)),
                SessionEvent::Disconnected => errln!("the connection was lost; reconnecting"),
                SessionEvent::Expired => errln!("{}", output::EXPIRED),
                // The session may be a new one, and adding a watch twice has no effect.
                SessionEvent::Connected(server) => match self.session.call(add_watch.clone()) {
                    Ok(_) => errln!("watching on {server}; changes in between were not reported"),
                    Err(error @ RequestError::Rejected(_)) => {
                        return Err(failure(&error, &options.path));
                    }
                    // The next connection tries again.
                    Err(_) => {}
                },
            }
        }
        Ok(())
    }

    /// Formats an event as one line. An event contains no data, so `with_data` costs a read.
    fn describe_event(&self, event: &WatchEvent, with_data: bool) -> Output {
        let name = output::event_name(event);
        let path = self.client_path(&event.path);
        let mut text = format!("{name} {path}").into_bytes();
        let mut fields = Map::new();
        fields.extend([("event".into(), json!(name)), ("path".into(), json!(path))]);
        if with_data && matches!(event.kind, EventType::Created | EventType::DataChanged) {
            match self.call(path, requests::get_data(&event.path)) {
                Ok(Response::Data(data, _)) => {
                    insert_data(&mut fields, &data);
                    text.push(b' ');
                    text.extend_from_slice(if data.is_null() { b"null" } else { &data });
                }
                Ok(_) => {}
                Err(error) => errln!("{error}"),
            }
        }
        Output::new(text, fields)
    }
}
