//! The trait through which the event loop reaches sockets, disks, clocks and clients.
//!
//! Spec: `spec/server/server.md`.

use crate::peer::transport::Datagrams;
use crate::port::ConnectionId;
use keepright_service::clock::Time;
use keepright_service::replica::State;
use keepright_service::{ClientOutput, Input, PeerMsg, Replica, ZooKeeper};
use keepright_storage::Save;
use keepright_types::ServerId;
use keepright_wire::members::PeerAddress;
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
    /// Sends a response or a notification to a client.
    fn send_to_client(&mut self, client: ConnectionId, output: ClientOutput);
    /// Sets the time after which nothing may be written to a client, or removes that limit. An
    /// implementation that never delays output and has no views can ignore it.
    fn set_lease(&mut self, _: ConnectionId, _: Option<Instant>) {}
    /// Queues the saves of one iteration behind all earlier saves. When saves become durable, the
    /// implementation must call [`super::EventLoop::on_saved`].
    fn save(&mut self, saves: Vec<Save<ZooKeeper>>);
    /// Sets the servers to communicate with, after a change of membership.
    fn set_peers(&mut self, me: ServerId, servers: &BTreeMap<ServerId, PeerAddress>);
    /// Returns whether a new process follows [`super::Exit::Restart`].
    fn can_restart(&self) -> bool {
        true
    }
    /// Passes an input to the actor. The simulation overrides this method to check each step.
    fn run_actor(
        &mut self,
        input: Input,
        replica: &Replica,
        state: &mut Option<State>,
        out: &mut Out<Replica>,
    ) {
        input.run(replica, state, out);
    }
    /// Observes the outcome of a protocol step, for metrics.
    fn on_step_outcome(&mut self, _: StepOutcome) {}
    /// Observes a message that the actor sends to a peer, for metrics.
    fn on_peer_message_sent(&mut self, _: ServerId, _: &PeerMsg) {}
    /// Observes the actor's state at the end of an iteration.
    fn on_iteration_end(&mut self, _: &Replica, _: &State) {}
}
