//! What has happened to an ensemble, for somebody who was woken by it: who led, who was gone, for how long nobody could write.
//!
//! Spec: `spec/6-server.md`, "Journal". What it must never do: tell what clients have written.

use super::trace::clock;
use display::table::grouped;
use service::leader::NO_CXID;
use service::replica::State;
use std::collections::BTreeMap;
use std::time::Duration;
use types::quorum::ServerSet;
use types::{ServerId, Zxid};
use zab::ElectionReason;
use znode::TxnBody;

/// Sessions that expire within this time of each other are told of together, in nanoseconds. Who ends so shortly before the last word of
/// all journals, and does not come back, is not gone: they end there.
const TOGETHER: u64 = 1_000_000_000;
/// A server that runs has something to do ten times a second at least, if only to say that it is there. One that has nothing for so long
/// does not run.
const HUNG: u64 = 500_000_000;

/// What a server is to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Down,
    /// Its process is there and does nothing.
    Hung,
    Looking,
    /// It has found a leader, or wants to be one, and does not serve yet.
    Joining,
    Following,
    Leading,
}

impl Part {
    fn of(state: Option<&State>) -> Self {
        let Some(state) = state else {
            return Self::Down;
        };
        let zab = state.zab();
        match (zab.leader(ServerId(0)).is_some(), state.serving()) {
            (false, _) => Self::Looking,
            (true, false) => Self::Joining,
            (true, true) if zab.is_leading() => Self::Leading,
            (true, true) => Self::Following,
        }
    }
}

/// A time in which a server had one part. Times are nanoseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stretch {
    pub server: ServerId,
    pub part: Part,
    pub from: u64,
    pub to: u64,
}

/// How much an event matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weight {
    /// Something is lost.
    Harm,
    /// It is well again.
    Relief,
    Note,
}

/// Something that happened.
#[derive(Clone, Debug)]
pub struct Event {
    pub at: u64,
    /// The step of the run, as `check replay` counts.
    pub step: u64,
    pub weight: Weight,
    pub text: String,
    about: About,
}

/// What an event is about, as far as the end of the story may change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum About {
    Part(ServerId, Part),
    /// These two do not hear each other any more.
    Cut(ServerId, ServerId),
    Other,
}

/// One step of a server, as far as the story wants to know.
pub struct Told<'a> {
    pub step: u64,
    pub at: u64,
    pub server: ServerId,
    pub state: Option<&'a State>,
    /// Why it looks for a leader, if it says so in this step.
    pub why: Option<ElectionReason>,
    /// With which servers it can speak from now on, if that has changed.
    pub links: Option<ServerSet>,
    /// When its next step comes; `None` if its journal ends.
    pub next: Option<u64>,
}

/// The story of a run.
#[derive(Default)]
pub struct Story {
    pub events: Vec<Event>,
    pub past: Vec<Stretch>,
    /// The times in which nobody led.
    pub gaps: Vec<(u64, u64)>,
    writes: u64,
    sessions: u64,
    now: BTreeMap<ServerId, Stretch>,
    /// With whom each server can speak, as it says.
    links: BTreeMap<ServerId, ServerSet>,
    /// Two servers that could speak with each other once, and whether they can now.
    pairs: BTreeMap<(ServerId, ServerId), bool>,
    /// The last transaction that is counted.
    counted: Zxid,
    /// The sessions that have expired just now: since when, and how many they and their ephemeral znodes are.
    expired: Option<(Event, u64, usize)>,
}

impl Story {
    /// Whether somebody leads.
    pub fn is_led(&self) -> bool {
        let mut parts = self.now.values().map(|stretch| stretch.part);
        parts.any(|part| part == Part::Leading)
    }

    /// From when to when the journals tell.
    fn span(&self) -> (u64, u64) {
        let begins = self.past.iter().map(|stretch| stretch.from);
        let ends = self.past.iter().map(|stretch| stretch.to);
        (begins.min().unwrap_or(0), ends.max().unwrap_or(0))
    }

    /// A server has taken a step.
    pub fn on_step(&mut self, told: &Told<'_>) {
        if let Some(state) = told.state {
            self.count(told, state);
        }
        self.turn(told, Part::of(told.state));
        if let Some(links) = told.links {
            self.links.insert(told.server, links);
            self.tell_links(told);
        }
        if let (Some(_), Some(next)) = (told.state, told.next)
            && next.saturating_sub(told.at) > HUNG
        {
            self.turn(told, Part::Hung);
        }
    }

    /// A server has this part now.
    fn turn(&mut self, told: &Told<'_>, part: Part) {
        let Told { at, server, .. } = *told;
        let new = Stretch {
            server,
            part,
            from: at,
            to: at,
        };
        let Some(current) = self.now.get_mut(&server) else {
            self.now.insert(server, new);
            return self.tell_part(told, None, part);
        };
        // Clocks may go back a little.
        current.to = current.to.max(at);
        if current.part != part {
            let former = std::mem::replace(current, new);
            self.past.push(former);
            self.tell_part(told, Some(former.part), part);
        }
        if matches!(part, Part::Down | Part::Hung) {
            // That nobody hears it goes without saying, and that somebody does again.
            self.links.remove(&server);
            self.pairs
                .retain(|(one, other), _| ![*one, *other].contains(&server));
        }
    }

    fn tell_part(&mut self, told: &Told<'_>, former: Option<Part>, part: Part) {
        let server = told.server;
        let zab = told.state.map(State::zab);
        let (weight, text) = match (former, part) {
            (_, Part::Down) => (
                Weight::Harm,
                format!("server {server} is gone: it was stopped or killed, or its machine was"),
            ),
            (_, Part::Hung) => {
                let time = told
                    .next
                    .map_or_else(String::new, |next| lasted(told.at, next));
                let text = format!(
                    "server {server} does nothing for {time}: it was halted, or its machine was"
                );
                (Weight::Harm, text)
            }
            (None | Some(Part::Down), Part::Looking) => {
                let last = zab.map_or(Zxid::ZERO, |zab| zab.storage().history.last_zxid());
                if former.is_none() {
                    // All that is from before this story.
                    self.counted = self.counted.max(last);
                }
                let disk = match last {
                    Zxid::ZERO => "an empty disk".to_owned(),
                    Zxid(last) => format!("everything up to 0x{last:x} on its disk"),
                };
                (Weight::Note, format!("server {server} starts, with {disk}"))
            }
            (_, Part::Looking) => {
                let why = told.why.map_or_else(String::new, |why| format!(": {why}"));
                (
                    Weight::Harm,
                    format!("server {server} looks for a leader{why}"),
                )
            }
            (_, Part::Joining) => return,
            (Some(Part::Hung), Part::Leading | Part::Following) => {
                (Weight::Note, format!("server {server} goes on"))
            }
            (_, Part::Leading) => {
                let epoch = zab.and_then(|zab| zab.epoch()).unwrap_or_default();
                (
                    Weight::Relief,
                    format!("server {server} leads, in epoch {epoch}"),
                )
            }
            (_, Part::Following) => {
                let leader = zab.and_then(|zab| zab.following());
                let leader =
                    leader.map_or_else(String::new, |leader| format!(" server {leader}, and"));
                (
                    Weight::Relief,
                    format!("server {server} follows{leader} serves clients"),
                )
            }
        };
        self.tell(told, weight, text, About::Part(server, part));
    }

    /// Tells between whom that has changed. Each says so for itself, and of who is gone it goes without saying.
    fn tell_links(&mut self, told: &Told<'_>) {
        let hears = |one, other| {
            self.links
                .get(&one)
                .is_some_and(|links| links.contains(other))
        };
        let others = self
            .now
            .values()
            .filter(|stretch| stretch.server != told.server);
        let others = others.filter(|stretch| !matches!(stretch.part, Part::Down | Part::Hung));
        let pairs = others.map(|stretch| {
            let (one, other) = (
                told.server.min(stretch.server),
                told.server.max(stretch.server),
            );
            ((one, other), hears(one, other) && hears(other, one))
        });
        for ((one, other), can_speak) in pairs.collect::<Vec<_>>() {
            let pair = self.pairs.get(&(one, other)).copied();
            if pair.unwrap_or(false) == can_speak {
                continue;
            }
            self.pairs.insert((one, other), can_speak);
            if !can_speak {
                let text = format!("servers {one} and {other} do not hear each other any more");
                self.tell(told, Weight::Harm, text, About::Cut(one, other));
            } else if pair.is_some() {
                let text = format!("servers {one} and {other} hear each other again");
                self.tell(told, Weight::Note, text, About::Other);
            }
        }
    }

    /// Counts what is committed and was not counted before.
    fn count(&mut self, told: &Told<'_>, state: &State) {
        let zab = state.zab();
        if zab.committed() <= self.counted || !state.serving() {
            return;
        }
        let history = &zab.storage().history;
        let entries = history
            .after(self.counted)
            .take_while(|entry| entry.zxid <= zab.committed());
        for entry in entries {
            match &entry.txn.body {
                TxnBody::CreateSession { .. } => self.sessions += 1,
                TxnBody::CloseSession { ephemerals } if entry.txn.cxid == NO_CXID => {
                    self.on_expired(told, ephemerals.len());
                }
                TxnBody::Create { .. }
                | TxnBody::Delete { .. }
                | TxnBody::SetData { .. }
                | TxnBody::SetAcl { .. }
                | TxnBody::Multi(_) => {
                    // The others are the leader's own.
                    self.writes += u64::from(entry.txn.cxid != NO_CXID);
                }
                TxnBody::Reconfigure { .. } => {
                    let text = "the members of the ensemble are changed".to_owned();
                    self.tell(told, Weight::Note, text, About::Other);
                }
                TxnBody::Activate
                | TxnBody::Check { .. }
                | TxnBody::CloseSession { .. }
                | TxnBody::Error(_)
                | TxnBody::FailedMulti(_) => {}
            }
        }
        self.counted = zab.committed();
    }

    fn on_expired(&mut self, told: &Told<'_>, ephemerals: usize) {
        if let Some((event, sessions, znodes)) = &mut self.expired
            && told.at.saturating_sub(event.at) < TOGETHER
        {
            *sessions += 1;
            *znodes += ephemerals;
            return;
        }
        self.settle();
        let event = Event {
            at: told.at,
            step: told.step,
            weight: Weight::Harm,
            text: String::new(),
            about: About::Other,
        };
        self.expired = Some((event, 1, ephemerals));
    }

    /// Tells of the sessions that have expired.
    fn settle(&mut self) {
        if let Some((event, sessions, znodes)) = self.expired.take() {
            let sessions = counted(sessions, "session");
            let znodes = counted(znodes as u64, "ephemeral znode");
            let text = format!(
                "{sessions} expired, whose clients were not heard in time; {znodes} went with that"
            );
            self.events.push(Event { text, ..event });
        }
    }

    fn tell(&mut self, told: &Told<'_>, weight: Weight, text: String, about: About) {
        self.events.push(Event {
            at: told.at,
            step: told.step,
            weight,
            text,
            about,
        });
    }

    /// The journals have ended.
    pub fn finish(&mut self) {
        self.settle();
        let last: Vec<_> = std::mem::take(&mut self.now).into_values().collect();
        let gone = self
            .past
            .iter()
            .filter(|stretch| stretch.part == Part::Down);
        let mut gone: Vec<_> = gone.map(|stretch| (stretch.server, stretch.from)).collect();
        let ends = last.iter().map(|stretch| stretch.to);
        let (_, before) = self.span();
        let end = ends.fold(before, u64::max);
        for mut stretch in last {
            let is_down = stretch.part == Part::Down;
            if is_down {
                gone.push((stretch.server, stretch.from));
                stretch.to = end;
            }
            if is_down && end - stretch.from < TOGETHER {
                // Its journal ends where the others do.
                self.events.retain(|event| {
                    event.about != About::Part(stretch.server, Part::Down)
                        || event.at != stretch.from
                })
            } else {
                self.past.push(stretch)
            }
        }
        // Of who is gone in a moment that goes without saying.
        let is_gone = |server, time: u64| {
            let mut times = gone.iter().filter(|(gone, _)| *gone == server);
            times.any(|(_, at)| at.abs_diff(time) < TOGETHER)
        };
        self.events.retain(|event| match event.about {
            About::Cut(one, other) => !is_gone(one, event.at) && !is_gone(other, event.at),
            About::Part(..) | About::Other => true,
        });
        self.events.sort_by_key(|event| (event.at, event.step));
        self.gaps = gaps(&self.past, end);
        for (from, to) in &self.gaps {
            let leads = |event: &&mut Event| {
                event.at == *to && matches!(event.about, About::Part(_, Part::Leading))
            };
            if let Some(event) = self.events.iter_mut().find(leads) {
                let missed = format!("; for {} nobody has led", lasted(*from, *to));
                event.text.push_str(&missed);
            }
        }
    }

    /// All of it in two sentences.
    pub fn summary(&self) -> String {
        let (begin, end) = self.span();
        let (writes, sessions) = (
            counted(self.writes, "write"),
            counted(self.sessions, "session"),
        );
        let (first_day, last_day) = (date(begin), date(end));
        let until = if first_day == last_day {
            clock(end)
        } else {
            format!("{last_day} {}", clock(end))
        };
        let since = clock(begin);
        let led = match self.gaps.iter().max_by_key(|(from, to)| to - from) {
            None => "Somebody led all the time.".to_owned(),
            Some((from, to)) => {
                let (since, longest) = (clock(*from), lasted(*from, *to));
                let all: u64 = self.gaps.iter().map(|(from, to)| to - from).sum();
                let (all, count) = (lasted(0, all), self.gaps.len());
                match count {
                    1 => format!(
                        "Once nobody led, so nobody could write: from {since} on, for {longest}."
                    ),
                    _ => format!(
                        "{count} times nobody led, so nobody could write: for {all} in all, the longest from {since} on, for {longest}."
                    ),
                }
            }
        };
        format!(
            "{first_day}, {since} to {until} (UTC): clients opened {sessions} and did {writes}. {led}"
        )
    }

    /// What happened, a line an event.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        let events = self.events.iter();
        events.map(|event| format!("{}  {}", clock(event.at), event.text))
    }
}

/// The times after the first leader in which nobody led.
fn gaps(past: &[Stretch], end: u64) -> Vec<(u64, u64)> {
    let leads = past.iter().filter(|stretch| stretch.part == Part::Leading);
    let mut led: Vec<_> = leads.map(|stretch| (stretch.from, stretch.to)).collect();
    led.sort_unstable();
    let mut gaps = Vec::new();
    let mut until = led.first().map_or(end, |(from, _)| *from);
    for (from, to) in led {
        if from > until {
            gaps.push((until, from));
        }
        until = until.max(to);
    }
    if end.saturating_sub(until) >= TOGETHER {
        gaps.push((until, end));
    }
    gaps
}

/// How many there are of something.
fn counted(number: u64, what: &str) -> String {
    match number {
        1 => format!("1 {what}"),
        _ => format!(
            "{} {what}s",
            grouped(usize::try_from(number).unwrap_or(usize::MAX))
        ),
    }
}

/// A time between two moments, as precise as somebody wants it.
pub fn lasted(from: u64, to: u64) -> String {
    let time = Duration::from_nanos(to.saturating_sub(from));
    match time.as_secs() {
        0..=9 => format!("{:.2} s", time.as_secs_f64()),
        10..=119 => format!("{} s", time.as_secs()),
        seconds => format!("{} min", seconds / 60),
    }
}

/// The day in UTC, by the calendar that begins its years in March, so that a leap day is the last of a year.
fn date(nanoseconds: u64) -> String {
    let days = nanoseconds / 1_000_000_000 / 86_400 + 719_468;
    let (era, of_era) = (days / 146_097, days % 146_097);
    let year = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    let month = (5 * of_year + 2) / 153;
    let day = of_year - (153 * month + 2) / 5 + 1;
    let (month, next) = match month {
        0..=9 => (month + 3, 0),
        _ => (month - 9, 1),
    };
    format!("{}-{month:02}-{day:02}", era * 400 + year + next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_have_their_dates() {
        let day = |days: u64| date(days * 86_400 * 1_000_000_000);
        let days = [0, 59, 11_016, 11_017, 20_811].map(day);
        let expected = [
            "1970-01-01",
            "1970-03-01",
            "2000-02-29",
            "2000-03-01",
            "2026-12-24",
        ];
        assert_eq!(days, expected);
    }

    #[test]
    fn nobody_leads_between_two_leaders_and_after_the_last() {
        let second = TOGETHER;
        let led = |server, from: u64, to: u64| Stretch {
            server: ServerId(server),
            part: Part::Leading,
            from: from * second,
            to: to * second,
        };
        // The first one does not know yet that there is another.
        let past = [led(1, 5, 10), led(2, 8, 20), led(3, 22, 30)];
        assert_eq!(gaps(&past, 30 * second), [(20 * second, 22 * second)]);
        assert_eq!(
            gaps(&past, 33 * second).last(),
            Some(&(30 * second, 33 * second))
        );
        assert_eq!(gaps(&[], 0), []);
    }
}
