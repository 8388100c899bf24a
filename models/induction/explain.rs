//! Formats a counterexample: the state before the step, the step, and the violated lemma.

use crate::cache::{Step, StepCache};
use crate::ghost::Ghost;
use crate::state::{SERVERS, Server};
use crate::step::{Input, Number};
use std::fmt::{self, Display, Formatter};
use types::{ServerId, Zxid};
use verification::{CrashOutcome, Writes};
use zab::{Storage, Timer};

/// Formats a violation in the base case, or an invariant that does not follow from the lemmas.
pub fn in_state(violated: &str, ghost: &Ghost, servers: &[&Server]) -> String {
    let violator = |server| format!("Violated by {server}\n");
    let by: String = servers.iter().map(violator).collect();
    format!("{violated} is false here, although every lemma is true.\n\nBefore:\n{ghost}{by}")
}

/// Formats a violation that a step causes. `step` is the result of [`step`].
pub fn after_step(
    violated: &str,
    before: &Ghost,
    step: &str,
    after: &Ghost,
    subject: Option<&dyn Display>,
) -> String {
    let by = subject.map_or(String::new(), |subject| format!("Violated by {subject}\n"));
    format!(
        "{violated} is true before this step, and false after it.\n\n\
         Before:\n{before}{step}\nAfter:\n{after}\n{by}"
    )
}

/// Formats a step of the server with this `number`.
pub fn step(cache: &StepCache, number: Number, input: Input, step: &Step) -> String {
    let (before, after) = (cache.server(number), cache.server(step.after));
    let event = event(cache, before.id, input);
    let line = |sent: &Number| format!("  Sent {}\n", cache.envelope(*sent));
    let sent: String = step.sent.iter().map(line).collect();
    format!("  State of {before}\n\nThe step: {event}\n  State of {after}\n{sent}")
}

/// Formats an input to server `id`.
fn event(cache: &StepCache, id: ServerId, input: Input) -> String {
    match input {
        Input::Arrives(number) => cache.envelope(number).to_string(),
        Input::Elected(leader) if leader == id => format!("server {id} is elected"),
        Input::Elected(leader) => format!("server {id} learns that server {leader} is elected"),
        Input::Write => format!("a client sends a write to server {id}"),
        Input::Fires(Timer::Heartbeat) => format!("server {id} sends a heartbeat"),
        Input::Fires(timer) => format!("server {id}: the timer {timer:?} fires"),
        Input::AllTimeouts => format!("server {id} times out"),
        Input::Snapshot(at, _) => format!("the service of server {id} takes a snapshot at {at}"),
        Input::Saved => format!("server {id}: the oldest save is durable"),
        Input::Crash(CrashOutcome { kept, torn }) => {
            let saves = format!("server {id} crashes after {kept} of its saves are durable");
            match (kept, torn) {
                (0, 0) => format!("server {id} crashes and restarts"),
                (_, 0) => format!("{saves}, and restarts"),
                _ => format!("{saves} and the next is partly written, and restarts"),
            }
        }
    }
}

/// Formats a history by its last zxid.
fn history(end: Zxid) -> String {
    match end {
        Zxid::ZERO => "an empty history".to_owned(),
        end => format!("the history up to {end}"),
    }
}

fn storage(storage: &Storage<Writes>) -> String {
    let (accepted, current) = (storage.accepted_epoch, storage.current_epoch);
    let history = zab::display::entries::<Writes>(storage.history.entries());
    format!("accepted epoch {accepted}, current epoch {current}, history {history}")
}

impl Display for Ghost {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (epoch, start) in self.started_epochs() {
            let (leader, initial) = (start.leader, history(start.initial));
            write!(f, "  Server {leader} started epoch {epoch} with {initial}")?;
            if start.end > start.initial {
                write!(f, ", and proposed up to {}", start.end)?;
            }
            writeln!(f)?;
        }
        for id in SERVERS {
            match self.server(id).accepted.0 {
                0 => write!(f, "  Server {id} has promised no epoch")?,
                epoch => write!(f, "  Server {id} has promised epoch {epoch}")?,
            }
            for (epoch, _) in self.started_epochs() {
                if let Some(held) = self.server(id).held(epoch) {
                    write!(f, ", held {} in epoch {epoch}", history(held))?;
                }
            }
            if let Some(proposal) = self.proposal(id) {
                let history = history(proposal.end);
                write!(f, ", proposed its accepted epoch with {history}")?;
                for id in proposal.promised_by.iter() {
                    write!(f, " (promised by server {id})")?;
                }
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

impl Display for Server {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (id, disk) = (self.id, storage(&self.disk));
        let (role, committed) = (self.state().role(), self.state().committed);
        write!(f, "server {id}: {role}; {disk}, committed {committed}")?;
        for save in &self.unsaved {
            write!(f, "; pending save: {}", storage(save))?;
        }
        Ok(())
    }
}
