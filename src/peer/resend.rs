//! When a server sends its clients' writes to the leader again.
//!
//! Spec: `spec/6-server.md`, "Repair". The actor does it whenever a timer fires, and only some writes at a time. If that timer went by
//! time alone, it would repeat what is only slow, and each gap in what has arrived would take a whole period. So it goes by what the
//! leader says it has, and how long that takes. A timer may fire at any time: to the checker all this is one that does. What it must never do:
//! wait for an answer that may not come.

use crate::transport::Timing;
use service::requests::forward::StreamId;
use std::time::{Duration, Instant};

/// The leader repeats itself so often when something is missing. Datagrams may overtake each other, but not so far.
const REPEATS: u32 = 3;
/// It answers as soon as a write has come, and flushes nothing before. So it need not be waited for much longer than that takes.
const LEAST: Duration = Duration::from_millis(5);

/// The writes that the leader is not known to have taken, by their numbers in the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unaccepted {
    pub stream: StreamId,
    pub first: u64,
    /// The number after the last one that was sent.
    pub end: u64,
}

/// What the leader's answers have told so far.
#[derive(Default)]
pub struct Resend {
    /// How long an answer takes.
    timing: Timing,
    /// When the timer was set, if no answer has come since, and what is sent then is no repetition.
    asked: Option<Instant>,
    stream: StreamId,
    /// The first write that it lacked when it answered last, and how often it has said so.
    first: u64,
    repeats: u32,
    /// The same when the timer was set last.
    at_set: u64,
    /// What was sent before this one and is not taken yet is lost.
    lost_before: u64,
}

impl Resend {
    /// The leader has answered. Says whether writes are to be sent again at once.
    pub fn on_answer(&mut self, at: Instant, now: Option<Unaccepted>) -> bool {
        if now.is_none_or(|now| now.first != self.at_set) {
            self.timing.on_progress();
            if let Some(asked) = self.asked.take() {
                self.timing.on_sample(at - asked);
            }
        }
        let Some(now) = self.enter(now) else {
            return false;
        };
        if now.first != self.first {
            (self.first, self.repeats) = (now.first, 0);
            return now.first < self.lost_before;
        }
        self.repeats += 1;
        let is_lost = self.repeats == REPEATS && now.first >= self.lost_before;
        if is_lost {
            self.lost_before = now.end;
        }
        is_lost
    }

    /// The timer is set. Returns how long to wait.
    pub fn on_set(&mut self, at: Instant, now: Option<Unaccepted>) -> Duration {
        if let Some(now) = self.enter(now) {
            self.at_set = now.first;
            // An answer to what was sent twice does not tell how long it took.
            self.asked = (now.first >= self.lost_before).then_some(at);
        }
        self.timing.timeout_from(LEAST)
    }

    /// The timer is due. Says whether it is to fire: if the leader has taken nothing since it was set. Otherwise it is to be set anew.
    pub fn on_due(&mut self, now: Option<Unaccepted>) -> bool {
        let Some(now) = self.enter(now) else {
            return true;
        };
        let is_stuck = self.at_set == now.first;
        if is_stuck {
            self.timing.on_timeout();
            self.lost_before = now.end;
        }
        is_stuck
    }

    /// `None` if nothing is missing.
    fn enter(&mut self, now: Option<Unaccepted>) -> Option<Unaccepted> {
        let now = now.filter(|now| now.first < now.end)?;
        if now.stream != self.stream {
            *self = Self {
                stream: now.stream,
                timing: std::mem::take(&mut self.timing),
                ..Self::default()
            };
        }
        Some(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(first: u64, end: u64) -> Option<Unaccepted> {
        let stream = StreamId {
            incarnation: 1,
            period: 1,
        };
        Some(Unaccepted { stream, first, end })
    }

    #[test]
    fn what_is_taken_slowly_is_not_sent_again() {
        let (mut resend, now) = (Resend::default(), Instant::now());
        for first in 1..100 {
            resend.on_set(now, at(first, first + 50));
            assert!(!resend.on_answer(now, at(first + 1, first + 50)));
            assert!(!resend.on_due(at(first + 1, first + 50)));
        }
        assert!(!resend.on_answer(now, at(100, 100)), "nothing is missing");
    }

    #[test]
    fn it_waits_a_little_longer_than_answers_take() {
        let (mut resend, mut now) = (Resend::default(), Instant::now());
        let mut ask = |number, takes: u64| {
            let timeout = resend.on_set(now, at(number, number + 1));
            now += Duration::from_millis(takes);
            resend.on_answer(now, at(number + 1, number + 1));
            timeout.as_millis()
        };
        let near: Vec<u128> = (0..20).map(|number| ask(number, 1)).collect();
        let far: Vec<u128> = (20..80).map(|number| ask(number, 80)).collect();
        assert_eq!((near[0], near[19]), (200, 5));
        assert!((80..100).contains(&far[59]), "{far:?}");
    }

    #[test]
    fn an_answer_to_what_was_sent_twice_does_not_tell_how_long_it_takes() {
        let (mut resend, now) = (Resend::default(), Instant::now());
        resend.on_set(now, at(1, 9));
        assert!(resend.on_due(at(1, 9)), "nothing has come");
        resend.on_set(now, at(1, 9));
        resend.on_answer(now + Duration::from_millis(1), at(9, 9));
        assert_eq!(resend.on_set(now, at(9, 10)).as_millis(), 200);
    }

    #[test]
    fn what_is_missing_is_sent_gap_by_gap_as_the_answers_come() {
        let (mut resend, now) = (Resend::default(), Instant::now());
        assert!(!resend.on_answer(now, at(10, 50)));
        let repeated = [50, 55, 60, 65].map(|end| resend.on_answer(now, at(10, end)));
        assert_eq!(repeated, [false, false, true, false]);
        assert!(resend.on_answer(now, at(30, 70)), "the next gap");
        assert!(!resend.on_answer(now, at(60, 70)), "these are on their way");
    }

    #[test]
    fn where_no_answer_comes_the_timer_fires() {
        let (mut resend, now) = (Resend::default(), Instant::now());
        resend.on_set(now, at(1, 9));
        let fires = [1, 1, 5].map(|first| resend.on_due(at(first, 9)));
        assert_eq!(fires, [true, true, false]);
        assert!(resend.on_answer(now, at(7, 9)), "the rest is lost as well");
        assert!(resend.on_due(None), "it belongs to a period that is over");
    }

    #[test]
    fn what_the_timer_has_sent_again_is_not_sent_a_third_time_for_repeated_answers() {
        let (mut resend, now) = (Resend::default(), Instant::now());
        resend.on_answer(now, at(1, 9));
        resend.on_set(now, at(1, 9));
        assert!(resend.on_due(at(1, 9)));
        assert!((0..9).all(|_| !resend.on_answer(now, at(1, 9))));
        assert!(
            (0..9).all(|_| !resend.on_answer(now, at(9, 9))),
            "nothing is missing"
        );
    }

    #[test]
    fn in_a_new_stream_nothing_is_lost_and_answers_are_waited_for_as_long_as_before() {
        let (mut resend, now) = (Resend::default(), Instant::now());
        resend.on_set(now, at(1, 9));
        assert!(resend.on_due(at(1, 9)));
        let mut next = at(2, 5).unwrap();
        next.stream.period += 1;
        assert_eq!(resend.on_set(now, Some(next)).as_millis(), 400);
        assert!(!resend.on_answer(now, Some(next)));
    }
}
