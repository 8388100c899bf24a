//! The infrequent messages that other tasks and threads send to the event loop of a real machine.
//!
//! They share one queue, because every iteration polls every queue.
//!
//! Spec: `spec/server/server.md`.

use super::Event;
use super::machine::{Server, status};
use crate::admin::monitoring;
use keepright_data::znode::{SessionId, Tree};
use keepright_service::Input;
use keepright_service::replica::Timer;
use keepright_storage::StorageError;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{ServerId, Zxid};
use keepright_zab::DiskState;
use std::ops::ControlFlow;
use std::sync::mpsc::{Receiver, Sender};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The sending side of the queue. Sending fails only after the event loop has ended.
pub(crate) type Controls = mpsc::UnboundedSender<Control>;

/// A message to the event loop.
pub(crate) enum Control {
    Event(Event),
    Status(oneshot::Sender<monitoring::status::Status>),
    LogStatus,
    /// Requests the current tree, for the scrubber.
    Tree(Sender<Tree>),
    /// Starts a sync, and requests the number of its round.
    Sync(oneshot::Sender<u64>),
    /// Takes a snapshot, and purges the files before the previous one. The result is whether all
    /// transactions up to the zxid are gone.
    PurgeHistory(Zxid, oneshot::Sender<Result<bool, StorageError>>),

    // Only an `EmbeddedServer` sends the remaining messages. Its methods describe them.
    Inspect(Sender<Status>),
    RepeatVote,
    Disconnect(ServerSet),
    AdvanceClock {
        advanced: Duration,
        time: Duration,
        active: Vec<SessionId>,
    },
    Pause {
        confirm: Sender<()>,
        resumed: Receiver<()>,
    },
    Kill,
}

/// The state of an embedded server.
#[derive(Clone, Debug)]
pub struct Status {
    /// The leader under which the server serves clients, if it does.
    pub leader: Option<ServerId>,
    /// The servers to which it has links, or `None` before they are known.
    pub links: Option<ServerSet>,
    /// The current membership, and the proposed one during a reconfiguration.
    pub memberships: Vec<Membership>,
    /// Whether the server has joined the ensemble with all of its data. Until then, the ensemble
    /// may be unable to elect a leader with its vote.
    pub is_intact: bool,
    /// The last transaction in the server's history.
    pub logged: Zxid,
    /// The last transaction that its clients can read.
    pub applied: Zxid,
}

impl Server {
    /// Handles a message. If it breaks, the server must end as in a crash.
    pub(super) fn on_control(&mut self, control: Control) -> ControlFlow<()> {
        // A reply fails if the requester no longer waits for it.
        match control {
            Control::Event(event) => self.on_event(event),
            Control::Status(reply) => drop(reply.send(status(self))),
            Control::LogStatus => {
                let report = self.io.admin.report(&status(self));
                tracing::info!("status report for SIGQUIT:\n{report}");
            }
            Control::Tree(reply) => drop(reply.send(self.state().service().tree().clone())),
            Control::Sync(reply) => {
                self.update_clock();
                self.step(Input::Sync);
                let _ = reply.send(self.state().service().rounds().1);
            }
            Control::PurgeHistory(through, reply) => {
                let done = Box::new(|result| drop(reply.send(result)));
                self.io.log.purge_history(through, done);
                self.update_clock();
                self.step(Input::TakeSnapshot);
            }
            Control::Inspect(reply) => drop(reply.send(self.inspect())),
            Control::RepeatVote => {
                self.step(Input::Timeout(Timer::Zab(keepright_zab::Timer::Heartbeat)));
            }
            Control::Disconnect(peers) => self.io.network.disconnect(peers),
            Control::AdvanceClock {
                advanced,
                time,
                active,
            } => self.advance_clock(advanced, time, &active),
            Control::Pause { confirm, resumed } => {
                // The lock also stops the keepalive thread.
                let _transport = self.link_layer.transport();
                drop(confirm);
                if resumed.recv().is_err() {
                    return ControlFlow::Break(());
                }
            }
            Control::Kill => return ControlFlow::Break(()),
        }
        ControlFlow::Continue(())
    }

    fn inspect(&self) -> Status {
        let replica = self.replica();
        let state = self.state();
        let memberships = replica.zab().voter_config(state.zab()).memberships();
        Status {
            leader: state.service().leader(replica.config().sid),
            links: state.zab().links(),
            memberships: memberships.cloned().collect(),
            is_intact: state.zab().storage().disk_state == DiskState::Intact,
            logged: state.zab().storage().history.last_zxid(),
            applied: state.service().applied(),
        }
    }

    fn advance_clock(&mut self, advanced: Duration, time: Duration, active: &[SessionId]) {
        let config = self.replica().config();
        let me = config.sid;
        let tick = config.session_tick;
        let count = |time: Duration| time.as_nanos() / tick.as_nanos().max(1);
        let is_leader = self.state().service().leader(me) == Some(me);
        // After this number of ticks, every inactive session has expired.
        let longest = Duration::from_millis(config.max_session_timeout_ms.unsigned_abs().into());
        let most = count(longest) + 3;
        let ticks = (count(advanced + time) - count(advanced)).min(most);
        self.io.clock.advance(time);
        self.update_clock();
        // The jump has ended the leases of this server's connections.
        self.step(Input::Renew(active.to_vec()));
        for _ in 0..ticks * u128::from(is_leader) {
            self.step(Input::Renew(active.to_vec()));
            self.step(Input::Timeout(Timer::Session));
        }
    }
}
