//! Faults that aim at the leader: many elections in a row, a failure right after a
//! reconfiguration, and a leadership transfer to a server that has just failed.
//!
//! Spec: `spec/verification/simulation.md`.

use super::faults::FaultKind;
use super::{CLIENTS, World};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_wire::jute::Request;
use std::time::Duration;

/// The minimum number of elections in a series.
pub const MIN_ELECTIONS: u64 = 101;
/// A series ends early if other faults prevent an election for this long.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval at which a series checks for the next leader.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The time for which a targeted server stays unavailable. It exceeds the limit of the progress
/// check.
const OUTAGE: Duration = Duration::from_secs(4);

impl World {
    /// Returns the server that leads the latest epoch, if it serves and is not paused.
    fn current_leader(&self) -> Option<u8> {
        let sid = self.oracle.leader().map(|id| id as u8)?;
        let machine = &self.machines[&sid];
        (machine.leads() && machine.serves() && self.remaining_pause(sid).is_none()).then_some(sid)
    }

    /// Restarts more than 100 leaders in a row. Most of them commit a write. If the other voters
    /// are a quorum, the server `absent` misses nearly all these elections.
    pub(super) fn hold_elections(&mut self, absent: u8) {
        let is_absent = !self.machines[&absent].is_retired
            && self.has_quorum_without(ServerSet::of(ServerId(u64::from(absent))));
        let leaves_at = self.rng.below(5);
        for number in 0..MIN_ELECTIONS + self.rng.below(10) {
            if is_absent && number == leaves_at {
                self.stop(absent);
                self.machine(absent).is_retired = true;
            }
            let Some(leader) = self.await_leader() else {
                break;
            };
            self.elections += 1;
            // A lineage omits the epochs without writes, so only the last ones are often empty.
            if number < MIN_ELECTIONS - 5 || self.rng.below(2) == 0 {
                self.probe(leader);
                self.advance(POLL_INTERVAL);
            }
            self.stop(leader);
            self.start(leader);
        }
        if is_absent {
            self.machine(absent).is_retired = false;
            self.start(absent);
        }
    }

    fn await_leader(&mut self) -> Option<u8> {
        let end = self.now + ELECTION_TIMEOUT;
        while self.failure.is_none() && self.now < end {
            self.advance(POLL_INTERVAL);
            if let Some(leader) = self.current_leader() {
                return Some(leader);
            }
        }
        None
    }

    /// Handles the acknowledgement of a reconfiguration, which has just reached the administrator.
    pub(super) fn on_reconfigured(&mut self) {
        if !self.health.is_monitored {
            return;
        }
        // From now on the ensemble must survive the loss of its leader. A new voter that is needed
        // for that must therefore count, unless the leader has lost contact with it.
        let leader = self.oracle.leader().map(ServerId).into_iter().collect();
        let is_leader_gone = self.current_leader().is_none();
        if let Some(sid) = self.operator.new_voter.take()
            && self
                .members()
                .membership()
                .voters
                .contains(ServerId(u64::from(sid)))
            && !self.has_quorum_without(leader)
            && (is_leader_gone || self.is_joined(sid))
        {
            self.machine(sid).has_data = true;
        }
        if std::mem::take(&mut self.operator.loses_leader)
            && let Some(leader) = self.oracle.leader().map(|id| id as u8)
        {
            self.note(|| format!("the leader, server {leader}, dies after a reconfiguration"));
            self.kill(leader);
            self.schedule(OUTAGE, super::Event::Start(leader));
        }
    }

    /// Requests a leadership transfer to a follower that fails at about the same time. Returns
    /// whether there was such a follower.
    pub(super) fn move_leader_to_failed_server(&mut self) -> bool {
        let Some(leader) = self.current_leader() else {
            return false;
        };
        let voters = self.members().membership().voters.clone();
        let followers: Vec<ServerId> = voters
            .iter()
            .filter(|sid| sid.0 != u64::from(leader))
            .collect();
        if followers.is_empty() {
            return false;
        }
        let to = followers[self.rng.below(followers.len() as u64) as usize];
        self.note(|| format!("the leadership is to move to server {to}"));
        self.clients[CLIENTS].burst = vec![Request::MoveLeader { to: Some(to) }];
        self.let_client_act(CLIENTS);
        // The follower fails before the request arrives, or at some point of the transfer.
        let delay = Duration::from_micros(self.rng.below(2) * self.rng.below(5000));
        self.advance(delay);
        let kinds = [FaultKind::Pause, FaultKind::HungDisk, FaultKind::Isolation];
        let kind = kinds[self.rng.below(3) as usize];
        self.inject_fault(kind, to.0 as u8, OUTAGE);
        true
    }
}
