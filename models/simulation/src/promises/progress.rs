//! Checks that a healthy, connected quorum commits writes.
//!
//! The caller derives "healthy" and "connected" from the faults that it has injected. A server
//! *has its data* from the time at which it first reports that it serves, until it loses its disk.
//! A server that reports this too early therefore causes a stall that the check does not excuse.
//!
//! Spec: `spec/promises.md`.

use crate::promises::{Promise, Violation};
use keepright_service::Replica;
use keepright_service::replica::State;
use keepright_service::stats::Mode;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use std::time::Duration;

/// The stall after which the caller must submit writes of its own, because the clients may be idle
/// or connected to faulty servers.
pub const PROBE_AFTER: Duration = Duration::from_millis(500);

/// Returns whether the command `srvr` would show that a server serves reads and writes.
pub fn reports_serving(replica: &Replica, state: &State) -> bool {
    !matches!(replica.stats(state).mode, Mode::Looking | Mode::ReadOnly)
}

/// Returns the subsets of `servers` in which each server reaches all others. A set precedes its
/// subsets.
pub fn connected_sets(
    servers: &[ServerId],
    is_partitioned: impl Fn(ServerId, ServerId) -> bool,
) -> Vec<ServerSet> {
    let mut sets = vec![ServerSet::EMPTY];
    for &new in servers {
        let is_reached = |old| !is_partitioned(old, new) && !is_partitioned(new, old);
        let reached = sets.iter().filter(|set| set.iter().all(is_reached));
        let larger: Vec<_> = reached.map(|set| set.union(&ServerSet::of(new))).collect();
        sets.extend(larger);
    }
    sets.reverse();
    sets
}

/// The times for which a healthy, connected quorum may commit no write.
#[derive(Clone, Copy, Debug)]
pub struct StallLimits {
    /// The limit if no other server or link fails meanwhile.
    pub undisturbed: Duration,
    /// The limit whatever the other servers do.
    pub disturbed: Duration,
}

/// The state of the check. All times are measured from the start of the run.
#[derive(Default)]
pub struct Progress {
    /// The current quorums, each with the time since which it has been healthy and connected.
    quorums: VecMap<ServerSet, Duration>,
    /// The time since which some quorum has existed and nothing new has failed.
    stable_since: Duration,
    /// Whether all voters reported that they serve when the last failure occurred.
    was_ready: bool,
}

impl Progress {
    /// Records a failure of `server` or of its links, which its peers can detect from the time
    /// `at`. `was_ready` is whether all voters reported that they serve.
    pub fn on_failure(&mut self, server: ServerId, at: Duration, was_ready: bool) {
        self.quorums.retain(|quorum, _| !quorum.contains(server));
        self.on_disturbance(at, was_ready);
    }

    /// Records a failure that leaves the quorums intact. Only the longer limit applies to it.
    pub fn on_disturbance(&mut self, at: Duration, was_ready: bool) {
        self.stable_since = self.stable_since.max(at);
        self.was_ready = was_ready;
    }

    /// Sets the healthy, connected quorums. Call it at short intervals.
    pub fn update(&mut self, now: Duration, quorums: &[ServerSet]) {
        if self.quorums.is_empty() {
            self.stable_since = self.stable_since.max(now);
        }
        self.quorums.retain(|quorum, _| quorums.contains(quorum));
        for quorum in quorums {
            self.quorums.entry(quorum.clone()).or_insert(now);
        }
    }

    /// Returns the time for which some quorum has existed and nothing new has failed.
    pub fn stable_for(&self, now: Duration) -> Option<Duration> {
        (!self.quorums.is_empty()).then(|| now.saturating_sub(self.stable_since))
    }

    /// Returns each healthy, connected quorum with the time since which it has been one.
    pub fn quorums(&self) -> impl Iterator<Item = (&ServerSet, &Duration)> {
        self.quorums.iter()
    }

    /// Returns the time for which the oldest quorum has existed without a write.
    ///
    /// # Errors
    ///
    /// Fails if a stall has reached one of the limits.
    pub fn check(
        &self,
        now: Duration,
        last_write: Duration,
        limits: StallLimits,
    ) -> Result<Duration, Violation> {
        let Some((quorum, since)) = self.quorums.iter().min_by_key(|(_, since)| **since) else {
            return Ok(Duration::ZERO);
        };
        let stall_since = |start: Duration| now.saturating_sub(start.max(last_write));
        let limit = if stall_since(self.stable_since) >= limits.undisturbed {
            limits.undisturbed
        } else if stall_since(*since) >= limits.disturbed {
            limits.disturbed
        } else {
            return Ok(stall_since(self.stable_since.min(*since)));
        };
        let promise = if self.was_ready && last_write <= self.stable_since {
            Promise::Readiness
        } else {
            Promise::Availability
        };
        Err(promise.violation(format!(
            "no write commits for {limit:?}, although the servers {quorum:?} are a healthy, \
             connected quorum"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second at which a stall of the servers 1 and 2 is reported, with the promise.
    fn first_violation(
        mut each_second: impl FnMut(&mut Progress, Duration),
    ) -> Option<(u64, &'static str)> {
        let limits = StallLimits {
            undisturbed: Duration::from_secs(2),
            disturbed: Duration::from_secs(10),
        };
        let mut progress = Progress::default();
        (0..30).map(Duration::from_secs).find_map(|now| {
            each_second(&mut progress, now);
            progress.update(now, &[[1, 2].map(ServerId).into_iter().collect()]);
            let violation = progress.check(now, Duration::ZERO, limits).err()?;
            Some((now.as_secs(), violation.id))
        })
    }

    #[test]
    fn only_a_failure_within_the_quorum_excuses_a_long_stall() {
        let flapping = |id| first_violation(|it, now| it.on_failure(ServerId(id), now, false));
        assert_eq!(first_violation(|_, _| ()), Some((2, "availability")));
        assert_eq!(flapping(3), Some((10, "availability")));
        assert_eq!(flapping(2), None);
    }

    #[test]
    fn stall_after_all_voters_served_violates_readiness() {
        let found = first_violation(|it, _| it.on_failure(ServerId(3), Duration::ZERO, true));
        assert_eq!(found, Some((2, "readiness")));
    }

    #[test]
    fn link_that_fails_in_one_direction_separates_its_servers() {
        let sets = connected_sets(&[1, 2, 3].map(ServerId), |from, to| {
            (from.0, to.0) == (1, 3)
        });
        let sizes: Vec<usize> = sets.iter().map(ServerSet::len).collect();
        assert_eq!(sizes, [2, 1, 2, 1, 1, 0]);
    }
}
