//! The actor and its timers.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::config::Config;
use crate::history::Payload;
#[cfg(feature = "mutants")]
use crate::hooks::Hooks;
use keepright_types::ServerId;
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;

/// The commands that one step of [`Zab`] gives to its runtime: messages, timers and saves.
pub type Out<P> = stateright::actor::Out<Zab<P>>;

/// The Zab actor, which replicates transactions of the payload type `P`.
///
/// The actor is immutable. Everything that changes is in the [`State`](crate::State) that the
/// runtime passes to each handler.
#[derive(Clone, Debug)]
pub struct Zab<P: Payload> {
    /// The membership, timeouts and limits.
    pub config: Config,
    /// Deliberate bugs for the model checker. With `None`, the protocol is unmodified.
    #[cfg(feature = "mutants")]
    pub hooks: Option<&'static dyn Hooks<P>>,
    payload: PhantomData<fn() -> P>,
}

impl<P: Payload> Zab<P> {
    /// Creates an actor that runs the unmodified protocol.
    pub fn new(config: Config) -> Self {
        Self {
            config,
            #[cfg(feature = "mutants")]
            hooks: None,
            payload: PhantomData,
        }
    }
}

/// The timers of a server. Safety depends on none of them: the model checker fires any timer at any
/// time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Timer {
    /// Fires every [`Config::heartbeat`]. The server repeats its status.
    Heartbeat,
    /// Fires when the server has had enough votes to lead for [`Config::finalize_wait`].
    Finalize,
    /// Fires when discovery and synchronization have taken [`Config::establish_timeout`].
    Establish,
    /// Fires when this peer has sent nothing for [`Config::peer_timeout`].
    Peer(ServerId),
    /// Fires when the candidate of a LOOKING server has sent no status for
    /// [`Config::candidate_timeout`], or when the server has voted for itself for
    /// [`Config::discovery_timeout`].
    Candidate,
    /// Fires when a leader's discovery has taken [`Config::discovery_timeout`].
    Discovery,
    /// Fires when the [`Config::penalty`] of a failed leader ends.
    Penalty,
    /// Fires at the end of each stage of a [leader transfer](crate::extensions::leader_transfer).
    LeaderTransfer,
    /// Fires when a leader with proposals has committed nothing for [`Config::commit_timeout`].
    Commit,
    /// Fires every [`fetch_tick`](crate::FlowControl::fetch_tick) while a learner has a gap.
    Fetch,
}
