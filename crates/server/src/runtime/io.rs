//! The trait through which the event loop reaches its peers, its disk and its clocks.
//!
//! Spec: `spec/server/server.md`.

use crate::peer::transport::Datagrams;
use keepright_data::members::PeerAddress;
use keepright_service::clock::Time;
use keepright_service::replica::State;
use keepright_service::{Input, PeerMsg, Replica, TreePayload};
use keepright_storage::Save;
use keepright_types::ServerId;
use keepright_zab::StepOutcome;
use stateright::actor::Out;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The interface between a server and the machine that it runs on.
pub trait Io {
    /// Returns the monotonic time that drives timers and paces datagrams.
    fn now(&self) -> Instant;
    /// Returns the clock readings to pass to the actor.
    fn read_clocks(&mut self) -> Time;
    /// Returns the time since the Unix epoch, for journal records.
    fn time_of_day(&self) -> Duration;
    /// Sends datagrams to another server. The transport is locked during the call.
    fn send(&mut self, datagrams: Datagrams<'_>);
    /// Queues the saves of one iteration behind all earlier saves. When saves become durable, the
    /// implementation must call [`super::EventLoop::on_saved`].
    fn save(&mut self, saves: Vec<Save<TreePayload>>);
    /// Sets the servers to communicate with, after a change of membership.
    fn set_peers(&mut self, me: ServerId, servers: &BTreeMap<ServerId, PeerAddress>);
    /// Returns whether a new process follows [`super::Exit::Restart`].
    fn can_restart(&self) -> bool;
    /// Passes an input to the actor with [`Input::run`]. The simulation also checks the step.
    fn run_actor(
        &mut self,
        input: Input,
        replica: &Replica,
        state: &mut Option<State>,
        out: &mut Out<Replica>,
    );
    /// Observes the outcome of a protocol step, for metrics.
    fn on_step_outcome(&mut self, outcome: StepOutcome);
    /// Observes a message that the actor sends to a peer, for metrics.
    fn on_peer_message_sent(&mut self, to: ServerId, message: &PeerMsg);
    /// Observes the actor's state at the end of an iteration, before its clients get their output.
    fn on_iteration_end(&mut self, replica: &Replica, state: &State);
}
