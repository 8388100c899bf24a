//! The context of one step of the actor, and the operations that all phases use.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::actor::{Out, Timer, Zab};
use crate::history::{DurableMark, Payload, Storage};
#[cfg(feature = "mutants")]
use crate::hooks::Hooks;
use crate::message::{Message, Msg};
use crate::mutant;
use crate::state::State;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::borrow::Cow;

/// One server while it handles one input. Its methods apply in every role. The others belong to the
/// [`Handler`](crate::Handler) of one role.
///
/// Only the actor creates a step. The type is public so that the hooks of mutants can act on it.
pub struct Step<'a, 's, P: Payload> {
    /// The actor and its configuration.
    pub zab: &'a Zab<P>,
    /// The id of this server.
    pub me: ServerId,
    /// The state of this server. It is copied on the first write, so the model checker can detect
    /// without a comparison that a step changed nothing.
    pub state: &'a mut Cow<'s, State<P>>,
    /// The commands that this step has given so far.
    pub out: &'a mut Out<P>,
    /// The peers that receive this server's status at the end of the step, even if it is unchanged.
    pub(crate) needs_status: ServerSet,
    #[cfg(feature = "mutants")]
    pub(crate) hooks: Option<&'static dyn Hooks<P>>,
}

impl<'a, 's, P: Payload> Step<'a, 's, P> {
    pub(crate) fn new(
        zab: &'a Zab<P>,
        me: ServerId,
        state: &'a mut Cow<'s, State<P>>,
        out: &'a mut Out<P>,
    ) -> Self {
        Self {
            zab,
            me,
            state,
            out,
            needs_status: ServerSet::EMPTY,
            #[cfg(feature = "mutants")]
            hooks: zab.hooks,
        }
    }

    /// Sends a message to a peer. The network may lose it.
    pub fn send(&mut self, to: ServerId, message: Message<P>) {
        self.out.send(to.into(), Msg::Peer(message));
    }

    /// Asks the runtime to make the storage durable. Saves complete in order, and the runtime
    /// reports them with [`Msg::Saved`].
    pub fn save(&mut self) {
        self.end_search_if_joined();
        let storage = self.state.storage.clone();
        mutant!(self.hooks, storage = saved_storage(self.state));
        let mark = DurableMark::from(&storage);
        self.state.to_mut().pending.push_back(mark);
        self.out.save(storage);
    }

    /// Starts a timer with its configured duration, or restarts it if it is running.
    pub(crate) fn set_timer(&mut self, timer: Timer) {
        let config = &self.zab.config;
        let flow = || config.flow_control.expect("the timer needs flow control");
        let duration = match timer {
            Timer::Heartbeat => config.heartbeat,
            Timer::Finalize => config.finalize_wait,
            Timer::Establish => config.establish_timeout,
            Timer::Peer(_) => config.peer_timeout,
            Timer::Candidate if self.state.candidate() == Some(self.me) => {
                self.with_backoff(config.discovery_timeout)
            }
            Timer::Candidate => config.candidate_timeout,
            Timer::Discovery => self.with_backoff(config.discovery_timeout),
            Timer::Penalty => self.with_backoff(config.penalty),
            Timer::LeaderTransfer => self.leader_transfer_wait(),
            Timer::Commit => config.commit_timeout,
            Timer::Fetch => flow().fetch_tick,
        };
        // The runtime picks a duration from the range. An empty range leaves it no choice.
        self.out.set_timer(timer, duration..duration);
    }

    /// Returns the storage for modification. The caller must [`save`](Self::save) it.
    pub(crate) fn storage_mut(&mut self) -> &mut Storage<P> {
        &mut self.state.to_mut().storage
    }
}
