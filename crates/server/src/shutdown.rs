//! Delays a requested shutdown while the quorum needs this server (`shutdownWaitMs`).
//!
//! An orchestrator stops servers without knowing the quorum rule. A server that receives a stop
//! signal therefore announces it in its link heartbeats, and serves until the others can continue
//! without it. The protocol tolerates a stop at any time, so this affects only availability.
//!
//! Spec: `spec/server/server.md`, "Delayed shutdown".

use crate::peer::status::{Availability, Shutdown};
use keepright_types::ServerId;
use keepright_zab::VoterConfig;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The interval between two checks. They cause no wake-up of the event loop.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of consecutive checks that must allow the stop. Meanwhile, servers that were signaled
/// together receive each other's announcements.
const STABLE_CHECKS: u32 = 3;
/// The number of consecutive checks after which a server without a leader stops. An election must
/// not end the wait.
const LEADERLESS_CHECKS: u32 = 15;

/// The state of the ensemble, as one server observes it.
pub(crate) struct View<'a> {
    pub(crate) me: ServerId,
    pub(crate) is_serving: bool,
    pub(crate) config: VoterConfig<'a>,
    /// The peers whose links work.
    pub(crate) peers: BTreeMap<ServerId, Availability>,
}

impl View<'_> {
    /// Returns whether this server votes, and the others are a quorum when all of them run.
    pub(crate) fn can_benefit_from_waiting(&self) -> bool {
        let mut voters = self.config.voters();
        voters.remove(self.me) && self.config.is_quorum(&voters)
    }

    /// Returns whether one of the voters that stay could lead a quorum of them.
    fn has_quorum_without_me(&self) -> bool {
        let voters = self.config.voters();
        let staying = self.peers.iter().filter(|(id, peer)| {
            let stays = match peer.shutdown {
                None => true,
                // Of the servers that wait, the one with the highest id stops first.
                Some(Shutdown::Waiting) => **id < self.me,
                Some(Shutdown::Started) => false,
            };
            stays && peer.is_ready && voters.contains(**id)
        });
        staying.clone().any(|(leader, candidate)| {
            let linked = staying.clone().filter(|(id, peer)| {
                *id == leader
                    || peer.receives_from.contains(*leader)
                        && candidate.receives_from.contains(**id)
            });
            self.config.is_quorum(&linked.map(|(id, _)| *id).collect())
        })
    }

    /// Returns whether the operator is stopping all voters that still run.
    fn is_full_stop(&self) -> bool {
        let voters = self.config.voters();
        let mut running = voters.iter().filter_map(|id| self.peers.get(&id));
        running.all(|peer| peer.shutdown.is_some())
    }
}

/// A shutdown that has been requested and has not started.
#[derive(Clone, Copy)]
pub(crate) struct DelayedShutdown {
    deadline: Instant,
    checked_at: Instant,
    /// The numbers of consecutive checks that allowed the stop, and that found no leader.
    allowed: u32,
    leaderless: u32,
    has_warned: bool,
}

impl DelayedShutdown {
    pub(crate) fn new(now: Instant, limit: Duration) -> Self {
        Self {
            deadline: now + limit,
            checked_at: now,
            allowed: 0,
            leaderless: 0,
            has_warned: false,
        }
    }

    pub(crate) fn next_check(&self) -> Instant {
        self.deadline.min(self.checked_at + CHECK_INTERVAL)
    }

    /// Returns whether the server must stop now. Call it at [`Self::next_check`].
    pub(crate) fn check(&mut self, now: Instant, view: &View<'_>) -> bool {
        self.checked_at = now;
        let is_allowed =
            !view.can_benefit_from_waiting() || view.has_quorum_without_me() || view.is_full_stop();
        self.allowed = if is_allowed { self.allowed + 1 } else { 0 };
        self.leaderless = u32::from(!view.is_serving) * (self.leaderless + 1);
        if !is_allowed && now >= self.deadline {
            tracing::warn!("shutdownWaitMs has passed; stopping although the quorum may end");
        } else if !is_allowed && view.is_serving && !self.has_warned {
            self.has_warned = true;
            tracing::warn!(
                remaining_s = (self.deadline - now).as_secs(),
                hint = "run `keepright status`, and repair the servers or links that are down",
                "delaying shutdown, because the quorum needs this server"
            );
        }
        self.allowed >= STABLE_CHECKS
            || self.leaderless >= LEADERLESS_CHECKS
            || now >= self.deadline
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_types::Zxid;
    use keepright_types::quorum::{Membership, ServerSet};

    const LIMIT_S: u64 = 60;

    /// Each letter is a voter: this server (`M`, or `m` without a leader), or a peer that is ready
    /// (`r`), not ready (`n`), waiting (`w`), stopping (`s`), cut off from the others (`c`) or
    /// down.
    fn view(servers: &str) -> View<'static> {
        let all = || (1..).map(ServerId).zip(servers.chars());
        let voters = ServerSet::from_iter(all().map(|(id, _)| id));
        let me = all().find(|(_, it)| "Mm".contains(*it)).unwrap().0;
        let peer = |letter| Availability {
            is_ready: letter != 'n',
            receives_from: match letter {
                'c' => ServerSet::of(me),
                _ => voters.clone(),
            },
            shutdown: match letter {
                'w' => Some(Shutdown::Waiting),
                's' => Some(Shutdown::Started),
                _ => None,
            },
        };
        let peers = all().filter(|(id, letter)| *id != me && *letter != '-');
        View {
            me,
            is_serving: servers.contains('M'),
            peers: peers.map(|(id, letter)| (id, peer(letter))).collect(),
            config: VoterConfig::single(Box::leak(Box::new(Membership::majority(voters)))),
        }
    }

    /// Returns the second at which a server stops if it observes `views` in a cycle.
    fn stops_at(views: &[View<'_>]) -> u64 {
        let start = Instant::now();
        let mut shutdown = DelayedShutdown::new(start, Duration::from_secs(LIMIT_S));
        let mut checks = (1..=LIMIT_S).zip(views.iter().cycle());
        let last = checks.find(|(at, view)| shutdown.check(start + Duration::from_secs(*at), view));
        last.unwrap().0
    }

    #[test]
    fn a_server_waits_only_while_that_keeps_a_quorum() {
        for servers in ["rrM", "rwM", "-rrrM", "Mww", "-Mw", "M", "Mr"] {
            assert_eq!(stops_at(&[view(servers)]), 3, "{servers}");
        }
        for servers in ["-rM", "nrM", "crM", "srM", "rMw", "-rrMw"] {
            assert_eq!(stops_at(&[view(servers)]), LIMIT_S, "{servers}");
        }
        assert_eq!(stops_at(&[view("mnn")]), 15);
    }

    #[test]
    fn neither_an_election_nor_a_peer_that_keeps_crashing_ends_the_wait() {
        assert_eq!(stops_at(&["rrM", "rrM", "-nm"].map(view)), LIMIT_S);
    }

    #[test]
    fn a_reconfiguration_needs_both_quorums() {
        let mut both = view("-rMrr");
        both.config.next = Some((Zxid::ZERO, view("-rM").config.now));
        assert_eq!(stops_at(&[both]), LIMIT_S);
    }
}
