//! Checks the assumptions that the state reductions make about the handlers.
//!
//! The search runs the handlers only on canonical forms, whose epochs and counters are small, and
//! only with messages that it has not dropped. A bug that needs a large number or a dropped message
//! would be invisible. Two invariants close these gaps:
//!
//! * `canonical_steps_match`: each step is repeated on servers that have the same canonical form.
//!   The results must have the same canonical form as well.
//! * `obsolete_ignored`: each server receives stale and duplicate messages (`probes.rs`). It must
//!   ignore those that the search would drop as obsolete.
//!
//! Each check runs once for a step or a server and all its renamings.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use super::probes::probes;
use crate::bounded::explain::{describe_action, server_line};
use crate::bounded::model::{Action, Environment, Setting};
use crate::bounded::node::{RemainingFaults, peer};
use crate::bounded::state::{Budget, CachedProcess, Envelope, Process, Step, Writes};
use search::intern::{Interned, mix};
use search::memo::Memo;
use stateright::actor::Command;
use std::borrow::Cow;
use types::{Epoch, ServerId, Zxid};
use verification::invariants::{REDUCTION_INVARIANTS, Record};
use verification::obsolete::Sender;
use verification::prelude::*;
use verification::renumber::{Prefix, Renumbering};
use verification::runtime::Input;
use zab::{DurableMark, Lineage, Message, Msg, Out, State, Storage};

const STEPS_MATCH: &str = REDUCTION_INVARIANTS[0];
/// The id of the invariant about dropped messages.
pub const OBSOLETE_IGNORED: &str = REDUCTION_INVARIANTS[1];

/// A way to restore the large numbers that the canonical form has removed.
#[derive(Clone, Copy)]
struct Shift {
    /// Epoch e > 0 becomes `base + e * spacing`.
    base: u32,
    spacing: u32,
    /// The counter of the last transaction that is inserted before the histories.
    counter: u32,
    /// The number of inserted transactions that the logs retain.
    retained: u32,
    /// Whether the inserted transactions belong to the earliest epoch of the step, which shifts the
    /// counters of that epoch. Otherwise they belong to the epoch `base`.
    continues_epoch: bool,
}

/// The last shift exceeds every threshold that a plausible bug could have. The others place the
/// epochs and the counters on both sides of a small number and of powers of two. A carry into bit
/// 31 passes through all lower bits, so it also reveals arithmetic in 8 or 16 bits.
const SHIFTS: [Shift; 4] = [
    Shift {
        base: 2,
        spacing: 1,
        counter: 3,
        retained: 3,
        continues_epoch: true,
    },
    Shift {
        base: (1 << 16) - 3,
        spacing: 1,
        counter: 65,
        retained: 65,
        continues_epoch: false,
    },
    Shift {
        base: (1 << 31) - 2,
        spacing: 1,
        counter: (1 << 31) - 2,
        retained: 0,
        continues_epoch: true,
    },
    Shift {
        base: u32::MAX - 64_000,
        spacing: 1000,
        counter: u32::MAX - 256,
        retained: 0,
        continues_epoch: true,
    },
];

impl Shift {
    /// Returns the renumbering from the canonical form to the large epochs.
    fn forward(self) -> Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch> {
        let epoch = move |small: Epoch| match small.0 {
            0 => small,
            number => Epoch(self.base + number * self.spacing),
        };
        Renumbering {
            cut: Zxid::ZERO,
            epoch,
            promised: epoch,
        }
    }

    /// Returns the renumbering back to the canonical form. It rounds up, because the epoch that a
    /// leader proposes may lie in a gap. The successor of epoch 0 is never shifted.
    fn back(self, cut: Zxid) -> Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch> {
        let epoch = move |large: Epoch| match large.0.checked_sub(self.base) {
            None => large,
            Some(distance) => Epoch(distance.div_ceil(self.spacing)),
        };
        Renumbering {
            cut,
            epoch,
            promised: epoch,
        }
    }

    /// Returns the transactions to insert, given the [`prefix_epoch`] of a step.
    fn prefix(self, epoch: Epoch) -> Prefix {
        let distance = u32::from(self.continues_epoch) * epoch.0 * self.spacing;
        Prefix {
            last: Zxid::new(Epoch(self.base + distance), self.counter),
            retained: self.retained,
        }
    }
}

/// Returns the latest epoch in which the trimmed prefix of a server can end, in a step that reads
/// `epochs` (a bit mask). Epoch 0 stands for an epoch before all of these. Returns `None` for a
/// server that has never promised an epoch, because it has no transactions.
fn prefix_epoch(mark: DurableMark, epochs: u64) -> Option<Epoch> {
    let earliest = Epoch((epochs & !1).trailing_zeros());
    let joined = (earliest <= mark.current_epoch).then_some(earliest);
    (mark.accepted_epoch > Epoch(0)).then(|| joined.unwrap_or_default())
}

/// A violation of an assumption.
pub struct Broken {
    /// The id of the invariant that states the assumption.
    pub invariant: &'static str,
    /// The server, its input and the unexpected result.
    pub description: String,
}

impl Broken {
    /// Returns `record` with the flag that makes the invariant fail.
    pub fn recorded_in(&self, record: &Record<u8>) -> Record<u8> {
        let mut record = record.clone();
        record.steps_differ |= self.invariant == STEPS_MATCH;
        record.obsolete_handled |= self.invariant == OBSOLETE_IGNORED;
        record
    }
}

/// The checks of one model, with the results so far.
pub struct Assumptions {
    /// A second model that runs the repeated steps, so that they do not count as handler coverage.
    /// `None` if the steps are not checked.
    repeater: Option<Environment>,
    checks_obsolete: bool,
    /// The steps and servers that have passed, keyed by their smallest hash under any renaming.
    passed: Memo<()>,
    /// The variants of a server, keyed by the server and by its [`prefix_epoch`].
    variants: Memo<&'static Variants>,
    /// A message under each shift, keyed in the same way.
    envelopes: Memo<[Interned<Envelope>; SHIFTS.len()]>,
}

/// Servers that have the same canonical form.
struct Variants {
    /// The server under each shift.
    shifted: [Process; SHIFTS.len()],
    /// The server with other values in its dead fields, if it has any.
    filled: Option<Process>,
}

impl Assumptions {
    /// Creates the checks for the invariants that `environment` has.
    pub fn new(environment: &Environment) -> Self {
        let checks = |id| environment.invariants.iter().any(|known| known.id == id);
        let setting = Setting {
            symmetry: false,
            ..environment.setting
        };
        let bounds = environment.bounds;
        let mutant = environment.zab.mutant();
        Self {
            repeater: checks(STEPS_MATCH)
                .then(|| Environment::new(setting, bounds, mutant, &[], false)),
            checks_obsolete: checks(OBSOLETE_IGNORED),
            passed: Memo::default(),
            variants: Memo::default(),
            envelopes: Memo::default(),
        }
    }

    /// Checks `canonical_steps_match` for one step. `after` is the server after the step, or `None`
    /// if the action has no effect. `epochs` returns the epochs that the step can read, as a bit
    /// mask.
    pub fn check_step(
        &self,
        environment: &Environment,
        process: Interned<CachedProcess>,
        budget: &Budget,
        action: Action,
        after: Option<Interned<CachedProcess>>,
        epochs: &dyn Fn() -> u64,
    ) -> Option<&'static Broken> {
        let repeater = self.repeater.as_ref()?;
        if matches!(action, Action::Crash { .. } | Action::Wipe(_)) {
            return None; // No handler runs.
        }
        let image = |index: usize| {
            let name = |id| environment.renamings.name(index, id);
            let server = name(action.server());
            match action {
                Action::Deliver(envelope) => envelope.images()[index],
                Action::Elect { leader, .. } => {
                    let leader = name(leader);
                    Action::Elect { server, leader }.key(server, budget)
                }
                _ => action.key(server, budget),
            }
        };
        self.once(STEPS_MATCH, process, &image, &|| {
            let step = Repeated {
                repeater,
                process,
                budget,
                action,
                after,
            };
            self.compare(&step, epochs())
        })
    }

    /// Checks `obsolete_ignored` for one state of the server `id`.
    pub fn check_server(
        &self,
        environment: &Environment,
        id: ServerId,
        process: Interned<CachedProcess>,
    ) -> Option<&'static Broken> {
        let state = process.state.as_ref().filter(|_| self.checks_obsolete)?;
        let image = |index| environment.renamings.name(index, id).0;
        self.once(OBSOLETE_IGNORED, process, &image, &|| {
            // Without faults the most messages are obsolete, and a new sender makes none obsolete.
            let to = peer(id, &process);
            let faults = RemainingFaults::of(Budget::default());
            let durable = DurableMark::from(&Storage::<Writes>::default());
            let follows = false;
            for message in probes(state) {
                let mut envelope = Envelope {
                    src: id,
                    dst: id,
                    message,
                };
                for src in (1..=environment.size())
                    .map(|id| ServerId(id.into()))
                    .filter(|src| *src != id)
                {
                    envelope.src = src;
                    let from = Sender {
                        id: src,
                        durable,
                        follows,
                    };
                    if environment.is_obsolete(faults, from, &to, &envelope)
                        && !ignores(
                            environment,
                            state,
                            &envelope,
                            is_repeated_ack(state, &envelope),
                        )
                    {
                        return Err(describe_obsolete(environment, &process, envelope));
                    }
                }
            }
            Ok(())
        })
    }

    /// Runs `check` unless it has passed for a renaming of `process` and of the input. `image`
    /// returns the hash of the input under a renaming.
    fn once(
        &self,
        invariant: &'static str,
        process: Interned<CachedProcess>,
        image: &dyn Fn(usize) -> u64,
        check: &dyn Fn() -> Result<(), String>,
    ) -> Option<&'static Broken> {
        // Only the renamings that give the server its smallest hash need a hash of the input.
        let least = *process.images().iter().min()?;
        let renamings = process.images().iter().enumerate();
        let inputs = renamings
            .filter(|(_, hash)| **hash == least)
            .map(|(index, _)| image(index));
        let key = (least, mix(inputs.min()?, (invariant == STEPS_MATCH).into()));
        if self.passed.find(key).is_none() {
            if let Err(description) = check() {
                return Some(Box::leak(Box::new(Broken {
                    invariant,
                    description,
                })));
            }
            self.passed.insert(key, ());
        }
        None
    }

    /// Repeats a step with each shift and with other dead fields. Describes the first difference.
    fn compare(&self, step: &Repeated<'_>, epochs: u64) -> Result<(), String> {
        let Repeated {
            repeater,
            process,
            action,
            ..
        } = *step;
        let actual = step.after.and_then(|_| step.run(&process, action));
        let same = |epoch| epoch;
        let to = Renumbering {
            cut: Zxid::ZERO,
            epoch: same,
            promised: same,
        };
        let canonical = actual.as_ref().map(|it| Outcome::of(it, &to));
        let epoch = prefix_epoch(process.mark, epochs);
        let prefix = |shift: Shift| epoch.map(|epoch| shift.prefix(epoch));
        let key = |number: u32| (number.into(), epoch.map_or(u64::MAX, |it| it.0.into()));
        let variants_of = |process: Interned<CachedProcess>| {
            self.variants.get(key(process.number()), || {
                let shifted =
                    |shift: Shift| shift.forward().extended_process(&process, prefix(shift));
                Box::leak(Box::new(Variants {
                    shifted: SHIFTS.map(shifted),
                    filled: Some(process.with_dead_fields()).filter(|it| *it != process.process),
                }))
            })
        };
        let variants = variants_of(process);
        let expected = step.after.map(variants_of);
        let inputs = match action {
            Action::Deliver(small) => {
                let shifted = |shift: Shift| {
                    let message = shift
                        .forward()
                        .extended_message(&small.message, prefix(shift));
                    let message = message.expect("no transaction is trimmed");
                    let large = smallvec::smallvec![Envelope { message, ..*small }];
                    repeater.intern_envelopes(large)[0]
                };
                let all = self
                    .envelopes
                    .get(key(small.number()), || SHIFTS.map(shifted));
                all.map(Action::Deliver)
            }
            _ => [action; SHIFTS.len()],
        };
        for (index, shift) in SHIFTS.into_iter().enumerate() {
            let large = &variants.shifted[index];
            let input = inputs[index];
            let cut = prefix(shift).map_or(Zxid::ZERO, |prefix| prefix.last);
            let repeated = step.run(large, input);
            let back = shift.back(cut);
            let is_expected = |(repeated, actual): (&Step, &Step)| {
                // The result is usually the shifted result of the canonical server. It differs if,
                // for example, a leader proposes an epoch that lies in a gap.
                expected.is_some_and(|all| all.shifted[index] == repeated.process)
                    || changed(large, repeated).map(|it| comparable(back.process(it)))
                        == changed(&process, actual).map(|it| comparable(to.process(it)))
            };
            if repeated.as_ref().map(|it| Outcome::of(it, &back)) != canonical
                || !repeated
                    .as_ref()
                    .zip(actual.as_ref())
                    .is_none_or(is_expected)
            {
                let cause = "its step depends on the absolute value of an epoch or a counter";
                return Err(step.describe(cause, actual, (large, input, repeated)));
            }
        }
        if let Some(filled) = &variants.filled {
            let repeated = step.run(filled, action);
            let result = |before: &Process, step| {
                let after = changed(before, step).cloned().map(comparable);
                (after, Outcome::of_filled(before, step))
            };
            if repeated.as_ref().map(|it| result(filled, it))
                != actual.as_ref().map(|it| result(&process, it))
            {
                let cause = "its step depends on a field that the model clears as dead";
                return Err(step.describe(cause, actual, (filled, action, repeated)));
            }
        }
        Ok(())
    }
}

/// A step of a canonical server that is being repeated.
struct Repeated<'a> {
    repeater: &'a Environment,
    process: Interned<CachedProcess>,
    budget: &'a Budget,
    action: Action,
    /// The canonical server after the step, or `None` if the action has no effect on it.
    after: Option<Interned<CachedProcess>>,
}

impl Repeated<'_> {
    /// Runs the handlers. Returns `None` if they have no effect.
    fn run(&self, process: &Process, action: Action) -> Option<Step> {
        // Most messages are ignored, and detecting that does not need a copy of the server.
        if self.after.is_none()
            && let (Action::Deliver(envelope), Some(state)) = (action, &process.state)
            && handle(self.repeater, state, &envelope) == (None, false, false)
        {
            return None;
        }
        self.repeater.local_step(process, self.budget, action)
    }

    fn describe(
        &self,
        cause: &str,
        actual: Option<Step>,
        (other, input, repeated): (&Process, Action, Option<Step>),
    ) -> String {
        format!(
            "server {} differs from its canonical form, because {cause}. Canonical form: {}. A \
             server that this form represents: {}",
            self.action.server(),
            describe_step(&self.process, self.action, actual),
            describe_step(other, input, repeated),
        )
    }
}

/// The output of a step in a form that is equal for servers with the same canonical form.
#[derive(PartialEq)]
struct Outcome<'a> {
    sent: Vec<(ServerId, Option<Message<Writes>>)>,
    timers: &'a [(zab::Timer, Option<std::time::Duration>)],
    flags: [bool; 2],
}

impl<'a> Outcome<'a> {
    /// Renumbers the output of a step.
    fn of(
        step: &'a Step,
        to: &Renumbering<impl Fn(Epoch) -> Epoch, impl Fn(Epoch) -> Epoch>,
    ) -> Self {
        let sent = step.sent.iter().map(|e| (e.dst, to.message(&e.message)));
        Self {
            sent: sent.collect(),
            timers: &step.timers,
            flags: [step.sent_before_durable, step.left_behind],
        }
    }

    /// Returns the output of a step without the dead fields. A leader copies its dead fields into
    /// NewEpoch, so they are removed there too. The specification lists that assumption.
    fn of_filled(before: &Process, step: &'a Step) -> Self {
        let has_started = before.state.as_ref().and_then(State::broadcast).is_some();
        let message = |envelope: &Envelope| match &envelope.message {
            Message::NewEpoch(new) if has_started => Message::NewEpoch(zab::NewEpoch {
                current_epoch: Epoch(0),
                last_zxid: Zxid::ZERO,
                lineage: Lineage::default(),
                ..*new
            }),
            message => message.clone(),
        };
        Self {
            sent: step
                .sent
                .iter()
                .map(|e| (e.dst, Some(message(e))))
                .collect(),
            timers: &step.timers,
            flags: [step.sent_before_durable, step.left_behind],
        }
    }
}

/// Returns the server after a step, or `None` if it equals `before`.
fn changed<'a>(before: &Process, step: &'a Step) -> Option<&'a Process> {
    (step.process != *before).then_some(&step.process)
}

/// Returns a server without its dead fields.
///
/// A non-voter can return to its current epoch after it has promised a later one. The model has
/// then already cleared the lineage record of that epoch, so its lineage is not compared. The
/// specification lists this as a remaining assumption.
fn comparable(process: Process) -> Process {
    let mut process = process.without_dead_fields();
    if let Some(state) = &mut process.state
        && state.epoch() == Some(state.storage.current_epoch)
        && state.storage.current_epoch < state.storage.accepted_epoch
    {
        let saves = process.unsaved.iter_mut().chain([&mut process.disk]);
        for storage in saves.chain([&mut state.storage]) {
            storage.lineage = Lineage::default();
        }
    }
    process
}

/// Runs the handler for a message. Returns the new state if the handler wrote to it, whether it
/// requested a save, and whether it sent a message other than a notice.
fn handle(
    environment: &Environment,
    state: &State<Writes>,
    envelope: &Envelope,
) -> (Option<Box<State<Writes>>>, bool, bool) {
    let id = envelope.dst;
    let mut after = Cow::Borrowed(state);
    let mut out = Out::new();
    let _ = Input::Deliver(envelope).run(environment.actor(id), id, &mut after, &mut out);
    let mut saves = false;
    let mut sends = false;
    for command in out.iter() {
        match command {
            Command::Send(_, Msg::Peer(Message::Notice(_))) => {}
            Command::Send(..) => sends = true,
            Command::Save(_) => saves = true,
            Command::SetTimer(..) | Command::CancelTimer(_) | Command::ChooseRandom(..) => {}
        }
    }
    match after {
        Cow::Borrowed(_) => (None, saves, sends),
        Cow::Owned(after) => (Some(Box::new(after)), saves, sends),
    }
}

/// Returns whether a message changes nothing, and causes no response unless `may_respond` is set.
fn ignores(
    environment: &Environment,
    state: &State<Writes>,
    envelope: &Envelope,
    may_respond: bool,
) -> bool {
    let (after, saves, sends) = handle(environment, state, envelope);
    after.is_none_or(|after| *after == *state) && !saves && (may_respond || !sends)
}

/// Returns whether a message is an Ack of the epoch that its recipient leads. The leader responds
/// to such a duplicate with a proposal that it has already sent.
fn is_repeated_ack(state: &State<Writes>, envelope: &Envelope) -> bool {
    let led = state.broadcast().map(|broadcast| broadcast.epoch);
    matches!(envelope.message, Message::Ack(ack) if Some(ack.epoch) == led)
}

fn describe_obsolete(environment: &Environment, process: &Process, envelope: Envelope) -> String {
    let server = envelope.dst;
    let action = Action::Deliver(environment.intern_envelopes(smallvec::smallvec![envelope])[0]);
    let step = environment.local_step(process, &Budget::default(), action);
    format!(
        "server {server} acts on a message that the checker drops as obsolete: {}",
        describe_step(process, action, step)
    )
}

/// Describes a server, its input and the result.
fn describe_step(before: &Process, action: Action, step: Option<Step>) -> String {
    let line = |process| server_line(action.server(), process);
    let result = step.map_or("nothing happens".to_owned(), |step| {
        let sent = step.sent.iter();
        let sent = sent.map(|e| format!(", and it sends {} to server {}", e.message, e.dst));
        let after = server_line(action.server(), &step.process);
        let sent = String::from_iter(sent);
        format!("the result is \"{after}\"{sent}")
    });
    format!(
        "in the state \"{}\", {}; {result}",
        line(before),
        describe_action(&action)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bounded::{features::SNAPSHOT, state::World};
    use crate::unbounded::{bounds::Bounds, cache::SearchCache, unmodified};
    use search::engine::{self, Limits, Progress};
    use std::{collections::HashSet, sync::Mutex};

    /// [`Assumptions::compare`] accepts a shifted server without converting it back.
    #[test]
    fn a_shifted_server_has_the_same_canonical_form() {
        for bounds in [
            Bounds::new(3, 2),
            Bounds::new(2, 1).with_members(1, 1).with(SNAPSHOT),
        ] {
            let model = unmodified(bounds);
            let cache = SearchCache::default();
            let servers = Mutex::new(HashSet::new());
            let visit = |world: &World, _| {
                servers
                    .lock()
                    .unwrap()
                    .extend(world.nodes.iter().map(|node| node.process.number()));
            };
            let limits = Limits {
                max_states: Some(10_000),
                ..Limits::none(1)
            };
            engine::search_and_visit(&model, limits, &Progress::default(), &visit);
            for number in servers.into_inner().unwrap() {
                let small = model.environment.processes.numbered(number);
                let epochs = model
                    .quotient(&cache)
                    .epochs_of_step(small, Action::Timeout(ServerId(1)));
                for shift in SHIFTS {
                    let prefix = prefix_epoch(small.mark, epochs).map(|epoch| shift.prefix(epoch));
                    let large = shift.forward().extended_process(&small, prefix);
                    let back = shift.back(prefix.map_or(Zxid::ZERO, |prefix| prefix.last));
                    assert_eq!(
                        comparable(back.process(&large)),
                        comparable(small.process.clone())
                    );
                }
            }
        }
    }
}
