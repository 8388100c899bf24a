//! Formats a counterexample: the state before the step, the step, and the violated lemma.

use crate::Writes;
use crate::counterexample::{Counterexample, Subject, Taken};
use crate::ghost::Ghost;
use crate::state::{Datagram, SERVERS, Server};
use crate::step::{CrashOutcome, Input};
use std::fmt::{self, Display, Formatter};
use types::{ServerId, Zxid};
use zab::Timer;
use zab::display::entries;

/// Formats a history by its last zxid.
struct End(Zxid);

impl Display for End {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Zxid::ZERO => f.write_str("an empty history"),
            end => write!(f, "the history up to {end}"),
        }
    }
}

impl Display for Ghost {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (epoch, epoch_start) in self.started_epochs() {
            let (leader, initial) = (epoch_start.leader, End(epoch_start.initial));
            write!(f, "  Server {leader} started epoch {epoch} with {initial}")?;
            match self.end(epoch) {
                Some(end) if end > epoch_start.initial => {
                    writeln!(f, ", and proposed up to {end}")?
                }
                _ => writeln!(f)?,
            }
        }
        for id in SERVERS {
            let server_ghost = self.server_ghost(id);
            write!(f, "  Server {id} has promised ")?;
            match server_ghost.accepted.0 {
                0 => f.write_str("no epoch")?,
                epoch => write!(f, "epoch {epoch}")?,
            }
            for (epoch, _) in self.started_epochs() {
                if let Some(held) = server_ghost.held(epoch) {
                    write!(f, ", held {} in epoch {epoch}", End(held))?;
                }
            }
            if let Some(proposal) = self.proposal(id) {
                write!(
                    f,
                    ", proposed its accepted epoch with {}",
                    End(proposal.end)
                )?;
                proposal
                    .promised_by
                    .iter()
                    .try_for_each(|id| write!(f, " (promised by server {id})"))?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

impl Display for Server {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self {
            id, disk, state, ..
        } = self;
        let history = entries::<Writes>(disk.history.entries());
        write!(
            f,
            "server {id}: {}; accepted epoch {}, current epoch {}, history {history}, committed {}",
            state.role(),
            disk.accepted_epoch,
            disk.current_epoch,
            state.committed()
        )?;
        self.unsaved.iter().try_for_each(|save| {
            write!(
                f,
                "; pending save: accepted epoch {}, current epoch {}, history {}",
                save.accepted_epoch,
                save.current_epoch,
                entries::<Writes>(save.history.entries())
            )
        })
    }
}

impl Display for Datagram {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { src, dst, message } = self;
        write!(f, "from server {src} to server {dst}: {message}")
    }
}

/// Formats an input to a server.
struct Event<'a>(ServerId, &'a Input<Datagram>);

impl Display for Event<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(id, input) = self;
        match input {
            Input::Arrives(datagram) => write!(f, "{datagram}"),
            Input::Elected(leader) if leader == id => write!(f, "server {id} is elected"),
            Input::Elected(leader) => {
                write!(f, "server {id} learns that server {leader} is elected")
            }
            Input::Write => write!(f, "a client sends a write to server {id}"),
            Input::Fires(Timer::Heartbeat) => write!(f, "server {id} sends a heartbeat"),
            Input::Fires(timer) => write!(f, "server {id}: the timer {timer:?} fires"),
            Input::AllTimeouts => write!(f, "server {id} times out"),
            Input::Snapshot(zxid, _) => {
                write!(f, "the service of server {id} takes a snapshot at {zxid}")
            }
            Input::Saved => write!(f, "server {id}: the oldest save is durable"),
            Input::Crash(CrashOutcome { kept: 0, torn: 0 }) => {
                write!(f, "server {id} crashes and restarts")
            }
            Input::Crash(CrashOutcome { kept, torn }) => write!(
                f,
                "server {id} crashes after {kept} of its saves are durable{}, and restarts",
                if *torn > 0 {
                    " and the next is partly written"
                } else {
                    ""
                }
            ),
        }
    }
}

impl Display for Counterexample {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self {
            violated,
            before,
            step,
            of,
        } = self;
        match step {
            Some(_) => writeln!(
                f,
                "{violated} is true before this step, and false after it."
            )?,
            None => writeln!(f, "{violated} is false here, although every lemma is true.")?,
        }
        write!(f, "\nBefore:\n{before}")?;
        if let Some(Taken {
            before,
            input,
            after,
            sent,
            then,
        }) = step
        {
            writeln!(f, "  State of {before}")?;
            writeln!(f, "\nThe step: {}", Event(before.id, input))?;
            writeln!(f, "  State of {after}")?;
            sent.iter()
                .try_for_each(|sent| writeln!(f, "  Sent {sent}"))?;
            writeln!(f, "\nAfter:\n{then}")?;
        }
        of.iter().try_for_each(|subject| match subject {
            Subject::Server(server) => writeln!(f, "Violated by {server}"),
            Subject::Datagram(datagram) => {
                writeln!(f, "Violated by the message {datagram}")
            }
        })
    }
}
