//! Checks and records each step of a replica, whatever runtime drives it.

use crate::Bug;
use crate::promises::{Promise, Violation};
use keepright_data::znode::SessionId;
use keepright_properties::refinement::{self, Monitor};
use keepright_service::replica::{State, Timer};
use keepright_service::{ClientInput, Input, Output, PeerMsg, Replica, TreePayload};
use keepright_types::Zxid;
use keepright_zab::{Difference, Message, StepOutcome};
use stateright::actor::{Command, Out};
use std::hash::{BuildHasher, Hash};
use std::mem::discriminant;

pub struct Observer {
    pub bug: Bug,
    pub is_recorded: bool,
    pub refinement: Option<Monitor<TreePayload>>,
    /// The last two readings of the wall clock, latest first.
    pub stamps_ms: [i64; 2],
}

/// One step of a replica.
pub struct Observation {
    /// The hash of the kinds of the input, the two states and the outcome.
    pub behaviour: u64,
    /// The input, if the run is recorded.
    pub input: Option<Input>,
    pub receives_snapshot: bool,
    /// The session, if the input is a client's handshake.
    pub handshake: Option<SessionId>,
    pub outcome: StepOutcome,
    pub violation: Option<Violation>,
}

impl Observer {
    /// Passes an input to a replica. A reading of the clocks does not count as a step.
    pub fn run(
        &mut self,
        mut input: Input,
        replica: &Replica,
        state: &mut Option<State>,
        out: &mut Out<Replica>,
    ) -> Option<Observation> {
        if let Input::Clock(time) = input {
            self.stamps_ms = [time.stamp_ms, self.stamps_ms[0]];
            input.run(replica, state, out);
            return None;
        }
        if let Some(state) = state {
            self.bug
                .change_input(&mut input, || state.service().resources().capacity());
        }
        let recorded = self.is_recorded.then(|| input.clone());
        let before = (
            kind_of_input(&input),
            state.as_ref().map(|it| kind_of_state(replica, it)),
        );
        let logged = state
            .as_ref()
            .map(|it| it.zab().storage().history.last_zxid());
        let handshake = match &input {
            Input::Client(_, ClientInput::Connect { request, .. }) => Some(request.session),
            _ => None,
        };
        let receives_snapshot = matches!(&input, Input::Peer(_, PeerMsg::Zab(Message::Sync(sync))) if matches!(sync.step, Difference::Snap { .. }));
        let received = input.protocol_message();
        input.run(replica, state, out);

        let state = state.as_ref().expect("the replica has started");
        if replica.zab().hooks.is_none() {
            state.zab().assert_valid();
        }
        let unrefined = self.refinement.as_mut().and_then(|monitor| {
            let (saves, sent) = Replica::protocol_outputs(out);
            let received = received.as_ref().map(|(from, message)| (*from, message));
            let verdict = monitor.check(replica.zab(), received, state.zab(), &saves, &sent);
            verdict.err().map(|it| Violation::new(refinement::ID, it.0))
        });
        let outcome = out.iter().rev().find_map(|command| match command {
            Command::Send(_, keepright_service::Msg::Output(Output::Outcome(outcome))) => {
                Some(outcome.clone())
            }
            _ => None,
        });
        let outcome = outcome.unwrap_or_default();
        let behaviour = (
            before,
            kind_of_state(replica, state),
            kind_of_outcome(&outcome),
        );
        Some(Observation {
            behaviour: foldhash::quality::FixedState::default().hash_one(behaviour),
            input: recorded,
            receives_snapshot,
            handshake,
            outcome,
            violation: unrefined.or_else(|| self.check_timestamps(state, logged?)),
        })
    }

    /// Checks that a leader's proposals after `logged` have the time of its wall clock.
    fn check_timestamps(&self, state: &State, logged: Zxid) -> Option<Violation> {
        let history = &state.zab().storage().history;
        let epoch = state
            .zab()
            .broadcast()
            .filter(|_| history.last_zxid() > logged)?
            .epoch;
        let newest_first = history.entries().iter().rev();
        // The transactions that Zab creates itself have no timestamp.
        let wrong = newest_first
            .take_while(|entry| entry.zxid > logged && entry.zxid.epoch() == epoch)
            .find(|entry| entry.txn.time != 0 && !self.stamps_ms.contains(&entry.txn.time))?;
        Some(Promise::Consistency.violation(format!(
            "the timestamp of {} differs from the leader's clock by {} ms",
            wrong.zxid,
            wrong.txn.time - self.stamps_ms[0]
        )))
    }
}

/// Summarizes a state without ids and counters, so that it is comparable between runs.
pub fn kind_of_state(replica: &Replica, state: &State) -> impl Hash + use<> {
    let zab = state.zab();
    let config = replica.zab().voter_config(zab);
    (
        discriminant(zab.role()),
        zab.leading().map(|leader| discriminant(&leader.stage)),
        zab.storage().disk_state,
        [
            zab.serving(),
            zab.repair().is_some(),
            state.service().is_holding(),
        ],
        [config.next.is_some(), config.votes(replica.config().sid)],
    )
}

fn kind_of_input(input: &Input) -> impl Hash + use<> {
    let mut kind = (discriminant(input), None, None, None);
    match input {
        Input::Peer(_, PeerMsg::Zab(message)) => kind.1 = Some(discriminant(message)),
        Input::Peer(_, message) => kind.2 = Some(discriminant(message)),
        Input::Timeout(Timer::Zab(timer)) => kind.3 = Some(discriminant(timer)),
        _ => {}
    }
    kind
}

fn kind_of_outcome(outcome: &StepOutcome) -> impl Hash + use<> {
    match outcome {
        StepOutcome::Handled => (None, None),
        StepOutcome::Ignored(why) => (Some(discriminant(why)), None),
        StepOutcome::StartedElection(why) => (None, Some(discriminant(why))),
    }
}
