//! The context of one step of the actor, and the operations that all phases use.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::actor::{Out, Timer, Zab};
use crate::history::{DurableMark, Payload, Storage};
#[cfg(feature = "mutants")]
use crate::hooks::Hooks;
use crate::message::{Message, Msg};
use crate::mutant;
use crate::state::{Broadcast, Follower, Leader, Role, State};
use crate::vote::Election;
use keepright_types::ServerId;
use std::borrow::Cow;
use std::time::Duration;

/// One server while it handles one input. All protocol handlers are methods of this type.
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
            Timer::Finalize => self.finalize_wait(),
            Timer::Establish => config.establish_timeout,
            Timer::Peer(_) => config.peer_timeout,
            Timer::Abandon => Duration::ZERO,
            Timer::Overdue => config.finalize_wait,
            Timer::Disk => config.disk_timeout,
            Timer::Commit => config.commit_timeout,
            Timer::Probe => flow().probe_delay,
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

/// Access to the current role.
///
/// A message handler first checks that the server has the role for which the message is meant, and
/// ignores the message otherwise. The code behind that check uses these accessors. They panic if
/// the role is different, which is a bug in this crate and cannot be caused by a message.
impl<P: Payload> Step<'_, '_, P> {
    pub(crate) fn election(&self) -> &Election {
        match &self.state.role {
            Role::Looking(election) => election,
            _ => panic!("the server must be LOOKING"),
        }
    }

    pub(crate) fn election_mut(&mut self) -> &mut Election {
        match &mut self.state.to_mut().role {
            Role::Looking(election) => election,
            _ => panic!("the server must be LOOKING"),
        }
    }

    pub(crate) fn follower(&self) -> &Follower {
        self.state.follower().expect("the server must be FOLLOWING")
    }

    pub(crate) fn follower_mut(&mut self) -> &mut Follower {
        match &mut self.state.to_mut().role {
            Role::Following(follower) => follower,
            _ => panic!("the server must be FOLLOWING"),
        }
    }

    pub(crate) fn leader(&self) -> &Leader<P> {
        self.state.leading().expect("the server must be LEADING")
    }

    pub(crate) fn leader_mut(&mut self) -> &mut Leader<P> {
        match &mut self.state.to_mut().role {
            Role::Leading(leader) => leader,
            _ => panic!("the server must be LEADING"),
        }
    }

    pub(crate) fn broadcast(&self) -> &Broadcast {
        self.state.broadcast().expect("discovery must be complete")
    }

    pub(crate) fn broadcast_mut(&mut self) -> &mut Broadcast {
        let broadcast = self.state.to_mut().broadcast_mut();
        broadcast.expect("discovery must be complete")
    }
}
