//! Builds an incident timeline for operators: who led, which servers were down, and for how long
//! writes were unavailable.
//!
//! The timeline never includes data that clients have written.
//!
//! Spec: `spec/server/journal.md`.

use super::trace::clock;
use keepright_data::znode::TxnBody;
use keepright_engine::explore::display::table::counted;
use keepright_service::leader::NO_CXID;
use keepright_service::replica::State;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{ServerId, Zxid};
use keepright_zab::ElectionReason;
use std::time::Duration;

/// Events within this interval are treated as simultaneous. Session expirations are then reported
/// together, and a journal that ends this close to the last one does not count as a crash.
const SIMULTANEOUS_NS: u64 = 1_000_000_000;
/// A server without any input for this long is considered paused. A running server handles at least
/// ten inputs per second, because of heartbeats.
const PAUSE_THRESHOLD_NS: u64 = 500_000_000;

/// The status of a server from a client's point of view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Down,
    /// The process exists but does not run.
    Paused,
    Looking,
    /// The server has finished the election but does not serve clients yet.
    Joining,
    Following,
    Leading,
}

impl Status {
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

/// An interval in which a server had one status. Times are in nanoseconds since the Unix epoch.
#[derive(Clone, Copy)]
pub struct Interval {
    pub server: ServerId,
    pub status: Status,
    pub from: u64,
    pub to: u64,
}

/// The effect of an event on availability.
#[derive(Clone, Copy, Debug)]
pub enum Impact {
    /// Something failed.
    Failure,
    /// Something recovered.
    Recovery,
    Info,
}

/// An entry in the timeline.
pub struct Event {
    pub at: u64,
    /// The number of the step, as in `check-server replay`.
    pub step: u64,
    pub impact: Impact,
    pub text: String,
    subject: Subject,
}

/// The subject of an event. [`Timeline::finish`] uses it to remove or extend events.
#[derive(PartialEq)]
enum Subject {
    Status(ServerId, Status),
    /// The link between two servers went down.
    LinkDown(ServerId, ServerId),
    Other,
}

/// The information about one step that the timeline needs.
pub struct StepInfo<'a> {
    pub step: u64,
    pub at: u64,
    pub server: ServerId,
    pub state: Option<&'a State>,
    /// The reason why the step started an election, if it did.
    pub why: Option<ElectionReason>,
    /// The servers to which this server has a working link, if that changed.
    pub links: Option<ServerSet>,
    /// The time of the server's next step, or `None` at the end of its journal.
    pub next: Option<u64>,
}

impl StepInfo<'_> {
    /// Returns an event that happens in this step.
    fn event(&self, impact: Impact, text: String, subject: Subject) -> Event {
        Event {
            at: self.at,
            step: self.step,
            impact,
            text,
            subject,
        }
    }
}

/// The timeline of a run.
#[derive(Default)]
pub struct Timeline {
    pub events: Vec<Event>,
    pub intervals: Vec<Interval>,
    /// The periods without a leader.
    pub gaps: Vec<(u64, u64)>,
    writes: usize,
    sessions: usize,
    now: VecMap<ServerId, Interval>,
    /// The working links that each server reports.
    links: VecMap<ServerId, ServerSet>,
    /// Whether the link between two servers works, for each link that has worked before.
    pairs: VecMap<(ServerId, ServerId), bool>,
    /// The last transaction that has been counted.
    counted: Zxid,
    /// The current group of expirations: its event, and the numbers of sessions and ephemerals.
    expired: Option<(Event, usize, usize)>,
}

impl Timeline {
    /// Returns whether the ensemble has a serving leader.
    pub fn has_leader(&self) -> bool {
        self.now.values().any(|now| now.status == Status::Leading)
    }

    /// Returns the first and last time that the journals cover.
    fn span(&self) -> (u64, u64) {
        let begins = self.intervals.iter().map(|interval| interval.from);
        let ends = self.intervals.iter().map(|interval| interval.to);
        (begins.min().unwrap_or(0), ends.max().unwrap_or(0))
    }

    /// Records one step of a server.
    pub fn on_step(&mut self, info: &StepInfo<'_>) {
        if let Some(state) = info.state {
            self.count(info, state);
        }
        self.set_status(info, Status::of(info.state));
        if let Some(links) = info.links.clone() {
            self.links.insert(info.server, links);
            self.report_links(info);
        }
        if let (Some(_), Some(next)) = (info.state, info.next)
            && next.saturating_sub(info.at) > PAUSE_THRESHOLD_NS
        {
            self.set_status(info, Status::Paused);
        }
    }

    /// Records the current status of a server.
    fn set_status(&mut self, info: &StepInfo<'_>, status: Status) {
        let StepInfo { at, server, .. } = *info;
        let new = Interval {
            server,
            status,
            from: at,
            to: at,
        };
        let Some(current) = self.now.get_mut(&server) else {
            self.now.insert(server, new);
            return self.report_status(info, None, status);
        };
        // The clock can go back slightly.
        current.to = current.to.max(at);
        if current.status != status {
            let former = std::mem::replace(current, new);
            self.intervals.push(former);
            self.report_status(info, Some(former.status), status);
        }
        if matches!(status, Status::Down | Status::Paused) {
            // Link changes of a server that stops or resumes are implied, so they are not reported.
            self.links.remove(&server);
            self.pairs.retain(|(a, b), _| *a != server && *b != server);
        }
    }

    fn report_status(&mut self, info: &StepInfo<'_>, former: Option<Status>, status: Status) {
        let server = info.server;
        let zab = info.state.map(State::zab);
        let (impact, what) = match (former, status) {
            (_, Status::Joining) => return,
            (_, Status::Down) => {
                let what = "is down: its process or its machine stopped";
                (Impact::Failure, what.to_owned())
            }
            (_, Status::Paused) => {
                let time = format_duration(info.at, info.next.unwrap_or(info.at));
                let what =
                    format!("is paused for {time}: its process or its machine was suspended");
                (Impact::Failure, what)
            }
            (None | Some(Status::Down), Status::Looking) => {
                let last = zab.map_or(Zxid::ZERO, |zab| zab.storage().history.last_zxid());
                if former.is_none() {
                    // Transactions from before the journals began are not counted.
                    self.counted = self.counted.max(last);
                }
                let disk = match last {
                    Zxid::ZERO => "an empty disk".to_owned(),
                    Zxid(last) => format!("a log that ends at 0x{last:x}"),
                };
                (Impact::Info, format!("starts with {disk}"))
            }
            (_, Status::Looking) => {
                let why = info
                    .why
                    .clone()
                    .map_or_else(String::new, |why| format!(": {why}"));
                (Impact::Failure, format!("starts an election{why}"))
            }
            (Some(Status::Paused), _) => (Impact::Info, "resumes".to_owned()),
            (_, Status::Leading) => {
                let epoch = zab.and_then(|zab| zab.epoch()).unwrap_or_default();
                let what = format!("becomes the leader of epoch {epoch}");
                (Impact::Recovery, what)
            }
            (_, Status::Following) => {
                let leader = zab.and_then(|zab| zab.following());
                let leader = leader.map_or_else(String::new, |id| format!(" server {id} and"));
                (Impact::Recovery, format!("follows{leader} serves clients"))
            }
        };
        let text = format!("server {server} {what}");
        let subject = Subject::Status(server, status);
        self.events.push(info.event(impact, text, subject));
    }

    /// Reports links that went down or came back. A link works if both ends report it. Links of
    /// servers that are down or paused are ignored.
    fn report_links(&mut self, info: &StepInfo<'_>) {
        let has_link = |from, to| self.links.get(&from).is_some_and(|up| up.contains(to));
        for (&peer, now) in &self.now {
            if peer == info.server || matches!(now.status, Status::Down | Status::Paused) {
                continue;
            }
            let one = peer.min(info.server);
            let other = peer.max(info.server);
            let is_up = has_link(one, other) && has_link(other, one);
            let was_up = self.pairs.get(&(one, other)).copied();
            if was_up.unwrap_or(false) == is_up {
                continue;
            }
            self.pairs.insert((one, other), is_up);
            let (impact, what, subject) = match was_up {
                None => continue,
                Some(true) => (Impact::Failure, "down", Subject::LinkDown(one, other)),
                Some(false) => (Impact::Info, "restored", Subject::Other),
            };
            let text = format!("the link between servers {one} and {other} is {what}");
            self.events.push(info.event(impact, text, subject));
        }
    }

    /// Counts the newly committed transactions.
    fn count(&mut self, info: &StepInfo<'_>, state: &State) {
        let zab = state.zab();
        if zab.committed() <= self.counted || !state.serving() {
            return;
        }
        let new = zab.storage().history.after(self.counted);
        for entry in new.take_while(|entry| entry.zxid <= zab.committed()) {
            match &entry.txn.body {
                TxnBody::CreateSession { .. } => self.sessions += 1,
                TxnBody::CloseSession { ephemerals } if entry.txn.cxid == NO_CXID => {
                    self.on_expired(info, ephemerals.len());
                }
                TxnBody::Create { .. }
                | TxnBody::Delete { .. }
                | TxnBody::SetData { .. }
                | TxnBody::SetAcl { .. }
                | TxnBody::Multi(_) => {
                    // Transactions without a cxid come from the leader, not from a client.
                    self.writes += usize::from(entry.txn.cxid != NO_CXID);
                }
                TxnBody::Reconfigure { .. } => {
                    let text = "the membership of the ensemble changes".to_owned();
                    self.events
                        .push(info.event(Impact::Info, text, Subject::Other));
                }
                _ => {}
            }
        }
        self.counted = zab.committed();
    }

    fn on_expired(&mut self, info: &StepInfo<'_>, ephemerals: usize) {
        if let Some((event, sessions, znodes)) = &mut self.expired
            && info.at.saturating_sub(event.at) < SIMULTANEOUS_NS
        {
            *sessions += 1;
            *znodes += ephemerals;
            return;
        }
        self.flush_expired();
        let event = info.event(Impact::Failure, String::new(), Subject::Other);
        self.expired = Some((event, 1, ephemerals));
    }

    /// Adds the event for the current group of expired sessions.
    fn flush_expired(&mut self) {
        if let Some((event, sessions, znodes)) = self.expired.take() {
            let sessions = counted(sessions, "session");
            let znodes = counted(znodes, "ephemeral znode");
            let text = format!("{sessions} expired, which deleted {znodes}");
            self.events.push(Event { text, ..event });
        }
    }

    /// Completes the timeline after the last step.
    pub fn finish(&mut self) {
        self.flush_expired();
        let last: Vec<_> = std::mem::take(&mut self.now).into_values().collect();
        let all = self.intervals.iter().chain(&last);
        let end = all.clone().map(|interval| interval.to).max().unwrap_or(0);
        let downtimes: Vec<_> = all.filter(|i| i.status == Status::Down).copied().collect();
        for interval in last {
            if interval.status != Status::Down {
                self.intervals.push(interval);
            } else if end - interval.from >= SIMULTANEOUS_NS {
                self.intervals.push(Interval {
                    to: end,
                    ..interval
                });
            } else {
                // This journal ends together with the others, so the server did not fail.
                let down = Subject::Status(interval.server, Status::Down);
                self.events
                    .retain(|event| event.subject != down || event.at != interval.from);
            }
        }
        // Omit link failures that are explained by a server going down at about the same time.
        let is_gone = |server, time: u64| {
            let mut of_server = downtimes.iter().filter(|down| down.server == server);
            of_server.any(|down| down.from.abs_diff(time) < SIMULTANEOUS_NS)
        };
        self.events.retain(|event| match event.subject {
            Subject::LinkDown(one, other) => !is_gone(one, event.at) && !is_gone(other, event.at),
            Subject::Status(..) | Subject::Other => true,
        });
        self.events.sort_by_key(|event| (event.at, event.step));
        self.gaps = gaps(&self.intervals, end);
        for (from, to) in &self.gaps {
            let leads = |event: &&mut Event| {
                event.at == *to && matches!(event.subject, Subject::Status(_, Status::Leading))
            };
            if let Some(event) = self.events.iter_mut().find(leads) {
                let missed = format!(", after {} without a leader", format_duration(*from, *to));
                event.text.push_str(&missed);
            }
        }
    }

    /// Summarizes the run in two sentences.
    pub fn summary(&self) -> String {
        let (begin, end) = self.span();
        let writes = counted(self.writes, "write");
        let sessions = counted(self.sessions, "session");
        let first_day = date(begin);
        let last_day = date(end);
        let until = if first_day == last_day {
            clock(end)
        } else {
            format!("{last_day} {}", clock(end))
        };
        let since = clock(begin);
        let led = match self.gaps.iter().max_by_key(|(from, to)| to - from) {
            None => "The ensemble had a leader the whole time.".to_owned(),
            Some((from, to)) => {
                let since = clock(*from);
                let longest = format_duration(*from, *to);
                let all: u64 = self.gaps.iter().map(|(from, to)| to - from).sum();
                let all = format_duration(0, all);
                let count = self.gaps.len();
                match count {
                    1 => format!(
                        "Writes were unavailable once because there was no leader: at {since}, for {longest}."
                    ),
                    _ => format!(
                        "Writes were unavailable {count} times because there was no leader, for {all} in total. The longest outage began at {since} and lasted {longest}."
                    ),
                }
            }
        };
        format!(
            "{first_day}, {since} to {until} (UTC): clients opened {sessions} and made {writes}. {led}"
        )
    }

    /// Returns one line of text per event.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        let events = self.events.iter();
        events.map(|event| format!("{}  {}", clock(event.at), event.text))
    }
}

/// Returns the periods without a leader, starting from the first leader. A final period shorter
/// than a second is omitted, because the journals do not end at exactly the same time.
fn gaps(intervals: &[Interval], end: u64) -> Vec<(u64, u64)> {
    let leads = intervals.iter().filter(|i| i.status == Status::Leading);
    let mut led: Vec<_> = leads.map(|interval| (interval.from, interval.to)).collect();
    led.sort_unstable();
    let mut gaps = Vec::new();
    let mut until = led.first().map_or(end, |(from, _)| *from);
    for (from, to) in led {
        if from > until {
            gaps.push((until, from));
        }
        until = until.max(to);
    }
    if end.saturating_sub(until) >= SIMULTANEOUS_NS {
        gaps.push((until, end));
    }
    gaps
}

/// Formats the duration between two times, with a precision that suits its length.
pub fn format_duration(from: u64, to: u64) -> String {
    let time = Duration::from_nanos(to.saturating_sub(from));
    match time.as_secs() {
        0..=9 => format!("{:.2} s", time.as_secs_f64()),
        10..=119 => format!("{} s", time.as_secs()),
        seconds => format!("{} min", seconds / 60),
    }
}

/// Formats the UTC date. The calculation starts each year in March, so that a leap day comes last.
fn date(nanoseconds: u64) -> String {
    let days = nanoseconds / 1_000_000_000 / 86_400 + 719_468;
    let era = days / 146_097;
    let of_era = days % 146_097;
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
    fn date_converts_days_since_the_unix_epoch() {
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
    fn gaps_lie_between_leaders_and_after_the_last_one() {
        let second = SIMULTANEOUS_NS;
        let led = |server, from: u64, to: u64| Interval {
            server: ServerId(server),
            status: Status::Leading,
            from: from * second,
            to: to * second,
        };
        // The first leader does not know yet that there is a second one.
        let intervals = [led(1, 5, 10), led(2, 8, 20), led(3, 22, 30)];
        assert_eq!(gaps(&intervals, 30 * second), [(20 * second, 22 * second)]);
        assert_eq!(
            gaps(&intervals, 33 * second).last(),
            Some(&(30 * second, 33 * second))
        );
        assert_eq!(gaps(&[], 0), []);
    }
}
