//! Tries every short sequence of requests and interruptions with three clients that act alike.
//!
//! The clients must all get the same responses, and nothing of them may remain after they leave.

use super::{Run, Verdict};
use crate::service::alone::{Alone, connection, handshake, new_session, resumption, txn};
use keepright_data::jute::{ConnectRequest, CreateMode, Request};
use keepright_data::znode::{SessionId, TxnBody};
use keepright_server_models::service::oracle::BelievedRole;
use keepright_server_models::service::scenario::TICK_MS;
use keepright_server_models::service::script::Op;
use keepright_service::{ClientInput, ClientOutput, Effect, Env, Service};
use stateright::actor::Id;
use std::collections::VecDeque;

/// The znode of each client. With three clients, two syncs share a round.
const PATHS: [&str; 3] = ["/p", "/q", "/r"];

/// The session timeout in ticks. No session expires within a sequence.
const TIMEOUT_TICKS: i32 = 4;

/// The tick of a hold that exceeds two thirds of the timeout.
const HOLD_TICKS: u8 = 3;

/// The tick of a hold that closes the held handshakes.
const HANDSHAKE_TICKS: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Connect,
    Disconnect,
    Watch,
    Write,
    Ephemeral,
    Sync,
    Ping,
    Close,
    /// All proposals are committed, and the read indexes arrive.
    Commit,
    /// The server stops leading, and its proposals are lost.
    StepDown,
    /// The server stops leading, and receives a snapshot that includes its proposals.
    Snapshot,
    Lead,
    Tick,
}

/// The part of a client's state that must be equal for all clients.
#[derive(Clone, Debug, Default, PartialEq)]
struct Progress {
    is_connected: bool,
    has_session: bool,
    is_closing: bool,
    /// Whether a snapshot may have hidden a move of the session.
    has_gap: bool,
    waiting: VecDeque<(i32, Event)>,
    has_expired: bool,
    watch_events: usize,
}

#[derive(Clone)]
struct Crowd {
    alone: Alone,
    /// The next handshake and the progress of each client.
    clients: [(ConnectRequest, Progress); 3],
    connects: usize,
    xid: i32,
    /// The ticks of the current hold, which lasts until a tick under a leader.
    held_ticks: u8,
}

pub fn check(mut alone: Alone) -> Verdict {
    alone.commit(&PATHS.map(|path| Op::Create(path, CreateMode::Persistent)))?;
    alone.config.max_session_timeout_ms = TIMEOUT_TICKS * TICK_MS;
    alone.config.min_session_timeout_ms = alone.config.max_session_timeout_ms;
    alone.config.local_sessions_upgrading = true;
    for (holds, is_local) in [(false, true), (false, false), (true, true), (true, false)] {
        (alone.config.hold_connections, alone.config.local_sessions) = (holds, is_local);
        let mut crowd = Crowd {
            alone: alone.clone(),
            clients: PATHS.map(|_| (new_session(), Progress::default())),
            connects: 0,
            xid: 0,
            held_ticks: 0,
        };
        let describe = |what| format!("{what} (holds: {holds}, local sessions: {is_local})");
        let opening = [Event::Connect, Event::Commit];
        let length = 3 + usize::from(holds);
        crowd.clone().explore(&[], length).map_err(describe)?;
        opening.iter().try_for_each(|event| crowd.step(*event))?;
        crowd
            .explore(&opening, opening.len() + length)
            .map_err(describe)?;
    }
    Ok(())
}

impl Run for Crowd {
    type Event = Event;
    const EVENTS: &[Event] = {
        use Event::*;
        &[
            Connect, Disconnect, Watch, Write, Ephemeral, Sync, Ping, Close, Commit, StepDown,
            Snapshot, Lead, Tick,
        ]
    };

    fn is_enabled(&self, event: Event) -> bool {
        let client = &self.clients[0].1;
        let Alone { service, copy, .. } = &self.alone;
        match event {
            Event::Connect => !client.is_connected,
            Event::Disconnect => client.is_connected,
            Event::Commit => {
                copy.committed < copy.history.last_zxid() || service.awaited_round().is_some()
            }
            Event::StepDown => service.is_serving(),
            Event::Lead => !service.is_serving(),
            Event::Snapshot | Event::Tick => true,
            _ => client.is_connected && !client.is_closing,
        }
    }

    fn step(&mut self, event: Event) -> Verdict {
        let before = self.clients[0].1.clone();
        let served = self.alone.service.is_serving();
        let had_local = self.alone.service.local_sessions().ids().next().is_some();
        let is_idle = before.has_session && before.waiting.is_empty();
        let must_respond = matches!(event, Event::Ping | Event::Watch) && is_idle;
        for effect in self.perform(event) {
            if let Effect::ToClient(id, output) = effect {
                self.receive(id, output)?;
            }
        }
        let service = &self.alone.service;
        let after = &self.clients[0].1;
        for (_, other) in &self.clients {
            ensure!(
                other == after,
                "leaves equal clients as {after:?} and {other:?}"
            );
        }
        ensure!(
            !must_respond || after.waiting.is_empty(),
            "does not respond to a read"
        );
        let holds = self.alone.config.hold_connections;
        let must_close = match event {
            Event::StepDown | Event::Snapshot => !holds || served && !before.has_session,
            Event::Tick if before.has_session => self.held_ticks >= HOLD_TICKS,
            Event::Tick => self.held_ticks >= HANDSHAKE_TICKS,
            // A leader that has started from the snapshot cannot know what it has hidden.
            Event::Commit => served && before.has_gap,
            _ => event == Event::Disconnect,
        };
        let may_close = must_close
            || after.is_closing && after.waiting.is_empty()
            || event == Event::Snapshot && !is_idle
            || after.has_expired;
        ensure!(
            !must_close || !after.is_connected,
            "keeps a connection open"
        );
        ensure!(
            may_close || after.is_connected || !before.is_connected,
            "closes a connection"
        );
        let has_local = service.local_sessions().ids().next().is_some();
        let is_plain = matches!(
            event,
            Event::Watch | Event::Write | Event::Sync | Event::Ping
        );
        ensure!(
            !is_plain || has_local == had_local,
            "upgrades a session without need"
        );
        ensure!(
            holds || service.is_serving() || !has_local,
            "keeps a local session"
        );
        Ok(())
    }

    fn finish(mut self) -> Verdict {
        if self.is_enabled(Event::Lead) {
            self.step(Event::Lead)?;
        }
        self.step(Event::Commit)?;
        let service = &self.alone.service;
        let client = &self.clients[0].1;
        let is_served = client.has_session && client.waiting.is_empty() && !client.is_closing;
        ensure!(
            is_served || !client.is_connected,
            "leaves a client as {client:?}"
        );
        let count = PATHS.len() * usize::from(client.is_connected);
        ensure!(
            service.connections().count() == count,
            "does not have {count} connections"
        );
        for _ in 0..TIMEOUT_TICKS + 2 {
            self.alone.run(&Service::on_session_timeout);
        }
        let service = &self.alone.service;
        let locals = self
            .clients
            .iter()
            .filter_map(|(it, _)| service.local_sessions().timeout_ms(it.session));
        let remains = [
            ("connections", service.connections().count()),
            ("handshakes", service.pending_session_count()),
            (
                "watches",
                usize::from(*service.watches() != Default::default()),
            ),
            ("local sessions", locals.count()),
            (
                "sessions",
                service.tree().sessions().len() + service.tracked_sessions(),
            ),
            ("ephemerals", service.tree().ephemeral_count()),
        ];
        for (what, count) in remains {
            ensure!(count == 0, "keeps {what} beyond the session timeout");
        }
        Ok(())
    }
}

impl Crowd {
    fn id(&self, client: usize) -> Id {
        connection(self.connects * PATHS.len() + client)
    }

    fn perform(&mut self, event: Event) -> Vec<Effect> {
        let alone = &mut self.alone;
        let confirm = |service: &mut Service, env: &mut Env| {
            // One round can be in flight, and one can wait.
            for _ in 0..2 {
                if let Some(round) = service.awaited_round() {
                    service.on_read_index(env, round, service.applied());
                }
            }
        };
        match event {
            Event::Commit => return alone.run(&confirm),
            Event::Lead => {
                alone.copy.epoch.0 += 1;
                alone.copy.role = BelievedRole::Leading;
                return [alone.step(&|_, _| {}), alone.step(&confirm)].concat();
            }
            Event::Tick => {
                self.held_ticks = if alone.service.is_serving() {
                    0
                } else {
                    self.held_ticks + 1
                };
                return alone.step(&Service::on_session_timeout);
            }
            Event::StepDown => alone.copy.history.truncate(alone.copy.committed),
            Event::Snapshot => {
                for (request, client) in &mut self.clients {
                    client.has_gap = client.has_session
                        && !alone.service.local_sessions().contains(request.session);
                }
                alone.append(txn(SessionId::default(), 0, TxnBody::Noop));
                alone.compact();
            }
            _ => {
                self.connects += usize::from(event == Event::Connect);
                self.xid += 1;
                return (0..PATHS.len())
                    .flat_map(|client| self.send(client, event))
                    .collect();
            }
        }
        alone.copy.role = BelievedRole::Looking;
        alone.step(&|_, _| {})
    }

    fn send(&mut self, index: usize, event: Event) -> Vec<Effect> {
        let id = self.id(index);
        let path = PATHS[index];
        let xid = self.xid;
        let (next, client) = &mut self.clients[index];
        let request = |op: Op| ClientInput::Request {
            xid,
            request: op.request(0),
        };
        let input = match event {
            Event::Connect => handshake(&ConnectRequest {
                read_only: read_only_flag(index),
                ..next.clone()
            }),
            Event::Watch => request(Op::Get(path, true)),
            Event::Write => request(Op::Set(path, -1)),
            Event::Ephemeral => request(Op::Create(path, CreateMode::EphemeralSequential)),
            Event::Sync => request(Op::Sync(path)),
            Event::Ping => request(Op::Other(&Request::Ping)),
            Event::Close => request(Op::Close),
            _ => ClientInput::Disconnected,
        };
        if let ClientInput::Request { .. } = input {
            client.waiting.push_back((xid, event));
            client.is_closing = event == Event::Close;
        } else {
            *client = Progress {
                is_connected: event == Event::Connect,
                ..Progress::default()
            };
        }
        self.alone
            .step(&|service, env| service.on_client(env, id, input.clone()))
    }

    fn receive(&mut self, id: Id, output: ClientOutput) -> Verdict {
        let is_recipient =
            |index: &usize| self.id(*index) == id && self.clients[*index].1.is_connected;
        let Some(index) = (0..PATHS.len()).find(is_recipient) else {
            return Ok(());
        };
        let (next, client) = &mut self.clients[index];
        match output {
            ClientOutput::Connected(response) => {
                let flag = read_only_flag(index).map(|_| false);
                ensure!(
                    !client.has_session && response.read_only == flag,
                    "sends {response:?}"
                );
                if response.timeout_ms > 0 {
                    (*next, client.has_session) = (resumption(&response), true);
                } else {
                    client.has_expired = true;
                }
            }
            ClientOutput::Reply { reply, .. } => {
                // A local session ends without a transaction.
                let is_local = self.alone.config.local_sessions;
                let is_read = |event| {
                    matches!(event, Event::Ping | Event::Watch) || is_local && event == Event::Close
                };
                let is_due = |(xid, event)| {
                    xid == reply.xid && (is_read(event) || self.alone.service.is_serving())
                };
                let is_due = client.has_session && client.waiting.pop_front().is_some_and(is_due);
                ensure!(is_due && reply.result.is_ok(), "sends {reply:?}");
            }
            ClientOutput::Events(events) => client.watch_events += events.as_slice().len(),
            ClientOutput::LongRead(_) => return Err("defers a short read".to_owned()),
            ClientOutput::Close => client.is_connected = false,
        }
        Ok(())
    }
}

/// Returns the read-only flag in the handshakes of a client.
fn read_only_flag(client: usize) -> Option<bool> {
    [None, Some(false), Some(true)][client]
}
