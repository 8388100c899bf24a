//! The timers that the actor has set.
//!
//! One periodic timer can be *flexible*. It fires in any iteration within a quarter of its period
//! around its deadline, and it wakes the loop only at the end of that window. If other events have
//! the same period, the timer thus moves until it shares their iterations. An early expiry extends
//! the next period, so the timer never runs fast.
//!
//! Spec: `spec/server/server.md`.

use keepright_types::rng::Rng;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The deadline of each timer. There are few timers, so a linear search finds the earliest one.
pub struct Timers<T> {
    deadlines: BTreeMap<T, Deadline>,
    /// The flexible timer that has just fired, and its deadline.
    fired: Option<(T, Instant)>,
    rng: Rng,
}

struct Deadline {
    at: Instant,
    delay: Duration,
}

impl Deadline {
    /// Returns the time by which the timer may be early or late while it is flexible.
    fn margin(&self) -> Duration {
        self.delay / 4
    }
}

impl<T: Ord + Clone> Timers<T> {
    /// Creates an empty set of timers. `seed` determines the random choice of their deadlines.
    pub fn new(seed: u64) -> Self {
        Self {
            deadlines: BTreeMap::new(),
            fired: None,
            rng: Rng::new(seed),
        }
    }

    /// Sets or resets a timer to fire after a random delay within `range`.
    pub fn set(&mut self, now: Instant, timer: T, range: Range<Duration>) {
        let mut delay = range.start;
        if !range.is_empty() {
            let width = (range.end - range.start).as_nanos() as u64;
            delay += Duration::from_nanos(self.rng.below(width));
        }
        let fired = self.fired.take_if(|(fired, _)| *fired == timer);
        let at = fired.map_or(now, |(_, due)| due.max(now)) + delay;
        self.deadlines.insert(timer, Deadline { at, delay });
    }

    /// Stops a timer, if it is running.
    pub fn cancel(&mut self, timer: &T) {
        self.deadlines.remove(timer);
    }

    /// Returns the earliest time at which a timer must fire.
    pub fn next(&self, flexible: Option<&T>) -> Option<Instant> {
        let latest = self.deadlines.iter().map(|(timer, deadline)| {
            if flexible == Some(timer) {
                deadline.at + deadline.margin()
            } else {
                deadline.at
            }
        });
        latest.min()
    }

    /// Returns whether a flexible timer may fire now.
    pub fn is_near(&self, now: Instant, timer: &T) -> bool {
        let deadline = self.deadlines.get(timer);
        deadline.is_some_and(|it| it.at <= now + it.margin())
    }

    /// Removes a flexible timer if it may fire now, and returns whether it did.
    pub fn take_near(&mut self, now: Instant, timer: &T) -> bool {
        let is_near = self.is_near(now, timer);
        if is_near {
            let removed = self.deadlines.remove_entry(timer);
            self.fired = removed.map(|(timer, deadline)| (timer, deadline.at));
        }
        is_near
    }

    /// Removes and returns the timer with the earliest deadline, if that deadline has passed.
    pub fn take_due(&mut self, now: Instant) -> Option<T> {
        let (timer, deadline) = self.deadlines.iter().min_by_key(|(_, it)| it.at)?;
        let timer = (deadline.at <= now).then(|| timer.clone())?;
        self.deadlines.remove(&timer);
        Some(timer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_once_in_deadline_order() {
        let now = Instant::now();
        let mut timers = Timers::new(1);
        let at = |millis| Duration::from_millis(millis)..Duration::from_millis(millis);
        timers.set(now, "b", at(20));
        timers.set(now, "a", at(30));
        timers.set(now, "c", at(10));
        timers.set(now, "c", at(25));
        timers.set(now, "d", at(1));
        timers.cancel(&"d");
        assert_eq!(timers.next(None), Some(now + Duration::from_millis(20)));
        let later = now + Duration::from_millis(25);
        assert_eq!(timers.take_due(later), Some("b"));
        assert_eq!(timers.take_due(later), Some("c"));
        assert_eq!(timers.take_due(later), None);
        assert_eq!(timers.take_due(now + Duration::from_secs(1)), Some("a"));
        assert_eq!(timers.next(None), None);
    }

    /// Runs a flexible timer of 100 ms for ten seconds beside other events. Returns how often it
    /// has fired, and how often it has needed a wake-up of its own.
    fn run_flexible(has_event: impl Fn(u64) -> bool) -> (usize, usize) {
        let start = Instant::now();
        let period = Duration::from_millis(100);
        let mut timers = Timers::new(1);
        timers.set(start, (), period..period);
        let mut fired = 0;
        let mut woken = 0;
        for ms in 0..10_000 {
            let now = start + Duration::from_millis(ms);
            let wakes = !has_event(ms) && timers.next(Some(&())) <= Some(now);
            woken += usize::from(wakes);
            if (wakes || has_event(ms)) && timers.take_near(now, &()) {
                fired += 1;
                timers.set(now, (), period..period);
            }
        }
        (fired, woken)
    }

    #[test]
    fn flexible_timer_joins_events_of_its_period_despite_jitter() {
        for phase in 0..90 {
            let (fired, woken) = run_flexible(|ms| ms % 100 == phase + ms / 100 * 7 % 10);
            assert!(fired >= 99 && woken <= 3, "{phase}: {fired}, {woken}");
        }
    }

    #[test]
    fn flexible_timer_is_never_fast_and_at_most_a_quarter_slow() {
        assert_eq!(run_flexible(|_| true), (100, 0));
        assert_eq!(run_flexible(|_| false), (79, 79));
    }

    #[test]
    fn deadline_is_within_the_range() {
        let now = Instant::now();
        let mut timers = Timers::new(1);
        for _ in 0..100 {
            timers.set(now, 1, Duration::from_secs(1)..Duration::from_secs(2));
            let drawn = timers.next(None).unwrap() - now;
            assert!(drawn >= Duration::from_secs(1) && drawn < Duration::from_secs(2));
        }
    }
}
