//! A counterexample to the induction in words: what was true before, the step, and what is false now.

use crate::Writes;
use crate::counterexample::{Counterexample, Subject, Taken};
use crate::ghost::{Ghost, SERVERS};
use crate::step::{CrashOutcome, Datagram, Input, Server};
use std::fmt::{self, Display, Formatter};
use types::{ServerId, Zxid};
use zab::Timer;
use zab::display::entries;

/// Where a history ends.
struct End(Zxid);

impl Display for End {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Zxid::ZERO => f.write_str("nothing"),
            end => write!(f, "everything up to {end}"),
        }
    }
}

impl Display for Ghost {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (epoch, beginning) in self.begun() {
            let (leader, initial) = (beginning.leader, End(beginning.initial));
            write!(
                f,
                "  Server {leader} has begun epoch {epoch} with {initial}"
            )?;
            match self.end(epoch) {
                Some(end) if end > beginning.initial => writeln!(f, ", and written up to {end}")?,
                _ => writeln!(f)?,
            }
        }
        for id in SERVERS {
            let server_ghost = self.server_ghost(id);
            write!(f, "  Server {id} has promised ")?;
            match server_ghost.accepted.0 {
                0 => f.write_str("nothing")?,
                epoch => write!(f, "epoch {epoch}")?,
            }
            for (epoch, _) in self.begun() {
                if let Some(held) = server_ghost.held(epoch) {
                    write!(f, ", had {} in epoch {epoch}", End(held))?;
                }
            }
            if let Some(proposal) = self.proposal(id) {
                write!(f, ", has proposed that with {}", End(proposal.end))?;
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
                "; on its way to the disk: accepted epoch {}, current epoch {}, history {}",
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

/// What happens to a server.
struct Event<'a>(ServerId, &'a Input<Datagram>);

impl Display for Event<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(id, input) = self;
        match input {
            Input::Arrives(datagram) => write!(f, "{datagram}"),
            Input::Elected(leader) if leader == id => write!(f, "server {id} is elected"),
            Input::Elected(leader) => write!(f, "server {id} is told that {leader} is elected"),
            Input::Write => write!(f, "a client writes to server {id}"),
            Input::Fires(Timer::Heartbeat) => write!(f, "server {id} repeats its status"),
            Input::Fires(timer) => write!(f, "server {id}: the timer {timer:?} fires"),
            Input::AllTimeouts => write!(f, "server {id} hears from nobody for long"),
            Input::Snapshot(zxid, _) => {
                write!(f, "the service of server {id} takes a snapshot at {zxid}")
            }
            Input::Saved => write!(f, "server {id}: the oldest save is durable"),
            Input::Crash(CrashOutcome { kept: 0, torn: 0 }) => {
                write!(f, "server {id} crashes, and starts again")
            }
            Input::Crash(CrashOutcome { kept, torn }) => write!(
                f,
                "server {id} crashes when {kept} of its saves are durable{}, and starts again",
                if *torn > 0 {
                    " and a part of the next"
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
            writeln!(f, "  Now {before}")?;
            writeln!(f, "\nThe step: {}", Event(before.id, input))?;
            writeln!(f, "  Now {after}")?;
            sent.iter()
                .try_for_each(|sent| writeln!(f, "  Sent {sent}"))?;
            writeln!(f, "\nAfter:\n{then}")?;
        }
        of.iter().try_for_each(|subject| match subject {
            Subject::Server(server) => writeln!(f, "It is false of {server}"),
            Subject::Datagram(datagram) => {
                writeln!(f, "It is false of what is on its way {datagram}")
            }
        })
    }
}
