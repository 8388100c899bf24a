//! One handler type for each role.
//!
//! A [`Step`] returns a handler only if the server has its role. The handler can read the whole
//! step, but it can change the state only through this module. Every method that may end the role
//! takes the handler by value, so the compiler rejects any later use of the role's data.
//!
//! A handler holds no `&mut` reference to that data, because the state is copied only on the first
//! write. The accessors therefore repeat the match that created the handler.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::actor::{Out, Timer};
use crate::history::{Payload, Storage};
use crate::message::Message;
use crate::outcome::{ElectionReason, StepOutcome};
use crate::receive_window::ReceiveWindow;
use crate::state::{Broadcast, Diverged, Follower, Leader, Role, Stage, State};
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{ServerId, Zxid};
use std::marker::PhantomData;
use std::ops::Deref;

/// A step of a server whose role has the data `R`.
pub struct Handler<'h, 'a, 's, P: Payload, R> {
    step: &'h mut Step<'a, 's, P>,
    role: PhantomData<R>,
}

/// The handler of a follower or an observer.
pub type LearnerHandler<'h, 'a, 's, P> = Handler<'h, 'a, 's, P, Follower>;
/// The handler of a leader in any stage.
pub type LeaderHandler<'h, 'a, 's, P> = Handler<'h, 'a, 's, P, Leader<P>>;
/// The handler of a leader that has completed discovery.
pub type BroadcastHandler<'h, 'a, 's, P> = Handler<'h, 'a, 's, P, Broadcast>;

/// Selects both handlers of a leader.
pub trait Leads {}
impl<P: Payload> Leads for Leader<P> {}
impl Leads for Broadcast {}

impl<'a, 's, P: Payload> Step<'a, 's, P> {
    /// Returns the handler if this server is FOLLOWING.
    pub fn as_learner(&mut self) -> Option<LearnerHandler<'_, 'a, 's, P>> {
        self.state.follower().is_some().then(|| Handler::new(self))
    }

    /// Returns the handler if this server is LEADING.
    pub fn as_leader(&mut self) -> Option<LeaderHandler<'_, 'a, 's, P>> {
        self.state.is_leading().then(|| Handler::new(self))
    }

    /// Returns the handler if this server is LEADING and has completed discovery.
    pub fn as_broadcaster(&mut self) -> Option<BroadcastHandler<'_, 'a, 's, P>> {
        self.as_leader()?.into_broadcaster().ok()
    }

    pub(crate) fn become_learner(&mut self, follower: Follower) -> LearnerHandler<'_, 'a, 's, P> {
        self.state.to_mut().role = Role::Following(follower);
        Handler::new(self)
    }

    pub(crate) fn become_leader(&mut self, leader: Leader<P>) -> LeaderHandler<'_, 'a, 's, P> {
        self.state.to_mut().role = Role::Leading(leader);
        Handler::new(self)
    }
}

impl<P: Payload> LearnerHandler<'_, '_, '_, P> {
    pub(crate) fn follower(&self) -> &Follower {
        self.state.follower().unwrap_or_else(|| role_is_fixed())
    }

    pub(crate) fn follower_mut(&mut self) -> &mut Follower {
        match &mut self.step.state.to_mut().role {
            Role::Following(follower) => follower,
            Role::Looking | Role::Leading(_) => role_is_fixed(),
        }
    }

    pub(crate) fn receive_window_mut(&mut self) -> &mut ReceiveWindow<P> {
        &mut self.step.state.to_mut().receive_window
    }

    /// Starts to serve, because the leader is established.
    pub(crate) fn begin_serving(&mut self) {
        if !self.follower().serving {
            self.follower_mut().serving = true;
            self.end_waits();
        }
    }
}

impl<P: Payload, R: Leads> Handler<'_, '_, '_, P, R> {
    pub(crate) fn leader(&self) -> &Leader<P> {
        self.state.leading().unwrap_or_else(|| role_is_fixed())
    }

    pub(crate) fn active_mut(&mut self) -> &mut ServerSet {
        &mut self.role_mut().active
    }

    fn role_mut(&mut self) -> &mut Leader<P> {
        match &mut self.step.state.to_mut().role {
            Role::Leading(leader) => leader,
            Role::Looking | Role::Following(_) => role_is_fixed(),
        }
    }
}

impl<'h, 'a, 's, P: Payload> LeaderHandler<'h, 'a, 's, P> {
    pub(crate) fn leader_mut(&mut self) -> &mut Leader<P> {
        self.role_mut()
    }

    pub(crate) fn diverged_mut(&mut self) -> &mut VecMap<ServerId, Diverged> {
        &mut self.step.state.to_mut().diverged
    }

    /// Returns the handler for the later phases, or this one if discovery is not complete.
    pub(crate) fn into_broadcaster(self) -> Result<BroadcastHandler<'h, 'a, 's, P>, Self> {
        match self.state.broadcast() {
            Some(_) => Ok(Handler::new(self.step)),
            None => Err(self),
        }
    }
}

impl<'h, 'a, 's, P: Payload> BroadcastHandler<'h, 'a, 's, P> {
    pub(crate) fn broadcast(&self) -> &Broadcast {
        self.state.broadcast().unwrap_or_else(|| role_is_fixed())
    }

    pub(crate) fn broadcast_mut(&mut self) -> &mut Broadcast {
        match &mut self.role_mut().stage {
            Stage::Broadcast(broadcast) => broadcast,
            Stage::Discovery { .. } | Stage::NewEpoch { .. } => role_is_fixed(),
        }
    }

    /// Starts to serve, because a quorum has acknowledged the initial history.
    pub(crate) fn establish(&mut self) {
        self.broadcast_mut().established = true;
        self.role_mut().serving = true;
        self.end_waits();
    }

    /// Returns the handler that may change the leader's stage.
    pub(crate) fn into_leader(self) -> LeaderHandler<'h, 'a, 's, P> {
        Handler::new(self.step)
    }
}

/// The operations of every role.
impl<'h, 'a, 's, P: Payload, R> Handler<'h, 'a, 's, P, R> {
    fn new(step: &'h mut Step<'a, 's, P>) -> Self {
        let role = PhantomData;
        Self { step, role }
    }

    /// Returns the step, which may change the role.
    pub(crate) fn into_step(self) -> &'h mut Step<'a, 's, P> {
        self.step
    }

    pub(crate) fn step_down(self, reason: ElectionReason) -> StepOutcome {
        self.step.step_down(reason)
    }

    pub(crate) fn send(&mut self, to: ServerId, message: Message<P>) {
        self.step.send(to, message);
    }

    pub(crate) fn save(&mut self) {
        self.step.save();
    }

    pub(crate) fn set_timer(&mut self, timer: Timer) {
        self.step.set_timer(timer);
    }

    /// Returns the storage for modification. The caller must save it.
    pub(crate) fn storage_mut(&mut self) -> &mut Storage<P> {
        self.step.storage_mut()
    }

    pub(crate) fn set_committed(&mut self, zxid: Zxid) {
        self.step.state.to_mut().committed = zxid;
    }

    /// Lets the caller send messages while it reads the history.
    pub(crate) fn state_and_out(&mut self) -> (&State<P>, &mut Out<P>) {
        (self.step.state, self.step.out)
    }

    /// Lends the step to a mutant, which must keep the role and the stage.
    #[cfg(feature = "mutants")]
    pub(crate) fn for_hook(&mut self) -> &mut Step<'a, 's, P> {
        self.step
    }

    fn end_waits(&mut self) {
        self.step.end_consultation();
        self.step.out.cancel_timer(Timer::Establish);
    }
}

// `DerefMut` would let a handler end its role and continue.
impl<'a, 's, P: Payload, R> Deref for Handler<'_, 'a, 's, P, R> {
    type Target = Step<'a, 's, P>;

    fn deref(&self) -> &Self::Target {
        self.step
    }
}

fn role_is_fixed() -> ! {
    unreachable!("the role cannot change while its handler exists")
}
