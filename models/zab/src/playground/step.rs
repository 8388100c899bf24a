//! The steps of a run, and their encoding in a URL.
//!
//! A step is a letter followed by numbers that are separated by hyphens. Dots separate the steps.
//! In `w1.d12.c3`, a client writes at server 1, message 12 is delivered, and server 3 crashes.
//! Messages are numbered in the order of their first transmission.
//!
//! Users share and store these URLs, so the meaning of a letter must never change.

use super::error::Error;
use crate::bounded::action::CrashOutcome;
use crate::bounded::graph::Links;
use crate::bounded::model::Action;
use keepright_types::ServerId;
use keepright_zab::Timer;
use std::fmt;
use std::str::FromStr;

/// The timers of [`Action::Expire`], in the order of their numbers.
const TIMERS: [Timer; 4] = [
    Timer::Penalty,
    Timer::LeaderTransfer,
    Timer::Discovery,
    Timer::Commit,
];

/// One step of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Starts in the initial state with this index, counted from 0. Valid only as the first step.
    Initial(usize),
    /// Delivers the message with this number.
    Deliver(usize),
    /// Loses the message with this number. It can still arrive later.
    Lose(usize),
    /// Disconnects two servers in both directions.
    Disconnect(ServerId, ServerId),
    /// Reconnects two servers. Messages that were blocked can then arrive.
    Reconnect(ServerId, ServerId),
    /// Sends a write to the leader of this learner. The service does this in a real server.
    Forward(ServerId),
    /// Takes any other action of the model.
    Local(Action),
}

/// Encodes steps for a URL.
pub fn write(steps: &[Step]) -> String {
    let steps = steps.iter().map(Step::to_string);
    steps.collect::<Vec<_>>().join(".")
}

/// Decodes the steps of a URL.
pub fn read(text: &str) -> Result<Vec<Step>, Error> {
    let steps = text.split('.').filter(|step| !step.is_empty());
    steps.map(str::parse).collect()
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Initial(number) => write!(f, "i{number}"),
            Self::Deliver(number) => write!(f, "d{number}"),
            Self::Lose(number) => write!(f, "x{number}"),
            Self::Disconnect(one, other) => write!(f, "k{one}-{other}"),
            Self::Reconnect(one, other) => write!(f, "m{one}-{other}"),
            Self::Forward(server) => write!(f, "u{server}"),
            Self::Local(action) => match action {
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
                Action::Expire { server, timer } => {
                    let index = TIMERS.iter().position(|it| *it == timer);
                    write!(f, "g{server}-{}", index.ok_or(fmt::Error)?)
                }
                // These never occur: a run delivers messages by number, and has no outages, health
                // reports, contacts or whole phases.
                Action::Deliver(_)
                | Action::Delay(_)
                | Action::Report { .. }
                | Action::Contact { .. }
                | Action::Discover { .. }
                | Action::Replicate { .. }
                | Action::Outage(_) => Err(fmt::Error),
            },
        }
    }
}

impl FromStr for Step {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let unknown = || Error::InvalidStep(text.to_owned());
        let mut chars = text.chars();
        let kind = chars.next().ok_or_else(unknown)?;
        let numbers: Result<Vec<u16>, _> =
            chars.as_str().split('-').map(str::parse::<u16>).collect();
        let numbers = numbers.map_err(|_| unknown())?;
        let number = |index: usize| {
            let number = numbers.get(index).copied().unwrap_or_default();
            u8::try_from(number).map_err(|_| unknown())
        };
        let server = ServerId(u64::from(number(0).unwrap_or_default()));
        let second = number(1)?;
        let kept = second;
        let torn = number(2)?;
        let left = CrashOutcome { kept, torn };
        let leader = ServerId(u64::from(second));
        let peer = ServerId(u64::from(second));
        let links = Links(second);
        Ok(Self::Local(match kind {
            'i' => return Ok(Self::Initial(numbers[0].into())),
            'd' => return Ok(Self::Deliver(numbers[0].into())),
            'x' => return Ok(Self::Lose(numbers[0].into())),
            'k' => return Ok(Self::Disconnect(server, peer)),
            'm' => return Ok(Self::Reconnect(server, peer)),
            'u' => return Ok(Self::Forward(server)),
            's' => Action::Flush(server),
            'e' => Action::Elect { server, leader },
            'f' => Action::Finalize(server),
            'w' => Action::Write(server),
            't' => Action::Timeout(server),
            'q' => Action::PeerTimeout { server, peer },
            'l' => Action::Links { server, links },
            'c' => Action::Crash { server, left },
            'b' => Action::DiskError {
                server,
                torn: second,
            },
            'n' => Action::Wipe(server),
            'a' => Action::Alone(server),
            'r' => Action::Restart(server),
            'p' => Action::Snapshot(server),
            'g' => Action::Expire {
                server,
                timer: *TIMERS.get(usize::from(second)).ok_or_else(unknown)?,
            },
            'h' => Action::Heartbeat(server),
            _ => return Err(unknown()),
        }))
    }
}
