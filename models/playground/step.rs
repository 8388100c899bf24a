//! Steps as an address has them: a letter, and numbers between hyphens; a point between two steps.
//!
//! `w1.d12.c3` is: a client writes at server 1, message 12 is delivered, server 3 crashes. Messages are numbered in the order in which
//! they were sent for the first time. What this must never do: give a letter another meaning. Addresses are shared, and kept.

use crate::zab::action::CrashOutcome;
use crate::zab::graph::Links;
use crate::zab::model::Action;
use std::fmt;
use std::str::FromStr;
use types::ServerId;

/// One step of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Begin in that one of the initial states, counted from 0. The first step, or none.
    Begin(usize),
    /// A message arrives.
    Deliver(usize),
    /// A message is lost; it may turn up again.
    Lose(usize),
    /// The link between two servers is cut: nothing arrives, either way.
    Cut(ServerId, ServerId),
    /// The link is there again, with what was held up.
    Mend(ServerId, ServerId),
    /// Whatever else the model knows.
    Act(Action),
}

/// Steps as one text.
pub fn write(steps: &[Step]) -> String {
    let steps = steps.iter().map(Step::to_string);
    steps.collect::<Vec<_>>().join(".")
}

/// The steps of a text.
pub fn read(text: &str) -> Result<Vec<Step>, String> {
    let steps = text.split('.').filter(|step| !step.is_empty());
    steps.map(str::parse).collect()
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Begin(number) => write!(f, "i{number}"),
            Self::Deliver(number) => write!(f, "d{number}"),
            Self::Lose(number) => write!(f, "x{number}"),
            Self::Cut(one, other) => write!(f, "k{one}-{other}"),
            Self::Mend(one, other) => write!(f, "m{one}-{other}"),
            Self::Act(action) => match action {
                Action::Flush(server) => write!(f, "s{server}"),
                Action::Elect { server, leader } => write!(f, "e{server}-{leader}"),
                Action::Finalize(server) => write!(f, "f{server}"),
                Action::Write(server) => write!(f, "w{server}"),
                Action::Timeout(server) => write!(f, "t{server}"),
                Action::PeerTimeout { server, peer } => write!(f, "q{server}-{peer}"),
                Action::Links { server, links } => write!(f, "l{server}-{}", links.0),
                Action::Crash { server, left } => match left {
                    CrashOutcome { kept: 0, torn: 0 } => write!(f, "c{server}"),
                    CrashOutcome { kept, torn } => write!(f, "c{server}-{kept}-{torn}"),
                },
                Action::DiskError { server, torn } => write!(f, "b{server}-{torn}"),
                Action::Wipe(server) => write!(f, "n{server}"),
                Action::Alone(server) => write!(f, "a{server}"),
                Action::Restart(server) => write!(f, "r{server}"),
                Action::Snapshot(server) => write!(f, "p{server}"),
                Action::Heartbeat(server) => write!(f, "h{server}"),
                // No scene has them: `Run` delivers by number, and offers no outage.
                Action::Deliver(_) | Action::Outage(_) => Err(fmt::Error),
            },
        }
    }
}

impl FromStr for Step {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let unknown = || format!("{text:?} is no step");
        let mut letters = text.chars();
        let kind = letters.next().ok_or_else(unknown)?;
        let numbers: Result<Vec<u16>, _> = letters.as_str().split('-').map(str::parse).collect();
        let numbers = numbers.map_err(|_| unknown())?;
        let number = |place: usize| {
            let number = numbers.get(place).copied().unwrap_or_default();
            u8::try_from(number).map_err(|_| unknown())
        };
        let (server, other) = (ServerId(number(0).unwrap_or_default()), number(1));
        let act = |action| Ok(Self::Act(action));
        match kind {
            'i' => Ok(Self::Begin(numbers[0].into())),
            'd' => Ok(Self::Deliver(numbers[0].into())),
            'x' => Ok(Self::Lose(numbers[0].into())),
            'k' => Ok(Self::Cut(server, ServerId(other?))),
            'm' => Ok(Self::Mend(server, ServerId(other?))),
            's' => act(Action::Flush(server)),
            'e' => act(Action::Elect {
                server,
                leader: ServerId(other?),
            }),
            'f' => act(Action::Finalize(server)),
            'w' => act(Action::Write(server)),
            't' => act(Action::Timeout(server)),
            'q' => act(Action::PeerTimeout {
                server,
                peer: ServerId(other?),
            }),
            'l' => act(Action::Links {
                server,
                links: Links(other?),
            }),
            'c' => act(Action::Crash {
                server,
                left: CrashOutcome {
                    kept: other?,
                    torn: number(2)?,
                },
            }),
            'b' => act(Action::DiskError {
                server,
                torn: other?,
            }),
            'n' => act(Action::Wipe(server)),
            'a' => act(Action::Alone(server)),
            'r' => act(Action::Restart(server)),
            'p' => act(Action::Snapshot(server)),
            'h' => act(Action::Heartbeat(server)),
            _ => Err(unknown()),
        }
    }
}
