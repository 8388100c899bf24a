//! Decides when the transport ticks, and which connections get a heartbeat.
//!
//! An election needs recent knowledge of all links, but a working ensemble needs only the links
//! between the leader and its learners. The heartbeats therefore have two paces.
//!
//! At the *fast* pace, each tick sends a heartbeat to every peer. A server that notices a problem
//! or a change raises an *alert*, which makes it and all its peers use that pace.
//!
//! At the *slow* pace, two ticks form a *round*, and an idle server wakes up only for the first:
//!
//! ```text
//!           0 ms              50 ms              100 ms     130 ms
//! leader    tick              (middle tick)      tick
//!             \ heartbeat  ^                       x lost
//!              v          / QUIC ACK
//! learner      tick ------    (middle tick)                 tick, alert
//! ```
//!
//! The middle tick only counts time, so it runs when the server next wakes up. The timeouts of the
//! [failure detector](super::links) are thus the same at both paces.
//!
//! Spec: `spec/server/server.md`.

use super::Transport;
use super::connection::Connection;
use super::links::{HEARTBEAT_INTERVAL, Link, MIN_TIMEOUT_TICKS, Pace, ticks};
use super::schedule::Role;
use std::time::{Duration, Instant};

/// The number of ticks for which an alert outlasts its cause, and for which a peer follows it.
const ALERT_TICKS: u32 = 4;
/// The time by which the leader's heartbeat may be late before a learner ticks without it. It
/// covers a heartbeat from the keepalive thread.
const ROUND_SLACK: Duration = Duration::from_millis(30);
/// The number of rounds between two *reports*. In a report, a server sends each partner a heartbeat
/// and its repeated messages, and tests the link to one other peer.
const REPORT_ROUNDS: u32 = 5;
/// The longest time without a heartbeat on any connection. Address translators forget an unused
/// flow after about 30 seconds.
const KEEPALIVE_TICKS: u32 = ticks(Duration::from_secs(10));

impl Transport {
    /// Sets the role of this server.
    pub(crate) fn set_role(&mut self, role: Role) {
        if std::mem::replace(&mut self.schedule.role, role) != role {
            self.alert();
        }
    }

    /// Makes this server and its peers use the fast pace.
    pub(crate) fn alert(&mut self) {
        self.schedule.own_alert = ALERT_TICKS;
        self.update_pace();
    }

    /// Follows the pace of a peer's new heartbeat.
    pub(super) fn on_pace(&mut self, now: Instant, pace: Pace, is_partner: bool) {
        let is_from_leader = is_partner && self.schedule.role == Role::Learner;
        match pace {
            Pace::Alert => {
                self.schedule.peer_alert = ALERT_TICKS;
                self.update_pace();
            }
            Pace::Slow if is_from_leader && self.own.pace == Pace::Slow => {
                self.schedule.is_prompted = true;
                self.advance_next_tick(now);
            }
            Pace::Slow | Pace::Fast => {}
        }
    }

    /// Makes the next tick due now.
    pub(super) fn advance_next_tick(&mut self, now: Instant) {
        self.next_tick = Some(now);
        self.schedule.middle = None;
        self.schedule.slack = Duration::ZERO;
    }

    /// Runs the middle tick if it is due. It must precede the packets that arrive after its time.
    pub(super) fn run_middle_tick(&mut self, now: Instant) {
        if self.schedule.middle.take_if(|at| *at <= now).is_some() {
            self.tick(now);
        }
    }

    /// Runs the ticks that are due, and queues their heartbeats.
    pub(crate) fn run_ticks(&mut self, now: Instant) {
        self.run_middle_tick(now);
        if self.next_tick.is_some_and(|at| at > now) {
            return;
        }
        self.schedule.own_alert = self.schedule.own_alert.saturating_sub(1);
        self.schedule.peer_alert = self.schedule.peer_alert.saturating_sub(1);
        self.tick(now);
        self.schedule.is_prompted = false;
        if self.needs_alert() {
            self.schedule.own_alert = ALERT_TICKS;
        }
        self.update_pace();

        let next = now + (HEARTBEAT_INTERVAL - std::mem::take(&mut self.schedule.slack));
        if self.own.pace != Pace::Slow {
            self.next_tick = Some(next);
            return self.send_fast_heartbeats();
        }
        if self.schedule.role == Role::Learner {
            self.schedule.slack = ROUND_SLACK;
        }
        self.schedule.middle = Some(next);
        self.schedule.middle_dials = self.peers.values().any(|it| it.backoff == 1);
        self.next_tick = Some(next + HEARTBEAT_INTERVAL + self.schedule.slack);
        self.send_slow_heartbeats();
    }

    /// Returns whether anything suggests that a link is failing, or that an election may follow.
    fn needs_alert(&self) -> bool {
        let lacks_leader = match self.schedule.role {
            Role::NotServing => true,
            Role::Leader => false,
            Role::Learner => self.partners.iter().any(|leader| {
                let link = self.link(leader);
                link.is_none_or(|it| self.own.pace == Pace::Slow && it.has_missed_round())
            }),
        };
        let timeout = self.settings.failure_timeout.map(ticks);
        let mut links = self.peers.values().filter_map(|it| it.link.as_ref());
        // The failure of a link is known, so its silent connections need no attention.
        let has_failed = |peer| self.link(peer).is_some_and(Link::has_failed);
        let is_overdue = |it: &Connection| it.is_overdue() && !it.peer.is_some_and(has_failed);
        lacks_leader
            || timeout.is_some_and(|it| it < MIN_TIMEOUT_TICKS)
            || links.any(|it| it.is_in_doubt())
            || self.connections.values().any(is_overdue)
    }

    fn update_pace(&mut self) {
        self.own.pace = match (self.schedule.own_alert, self.schedule.peer_alert) {
            (0, 0) => Pace::Slow,
            (0, _) => Pace::Fast,
            _ => Pace::Alert,
        };
        if self.own.pace != Pace::Slow
            && let Some(middle) = self.schedule.middle
        {
            self.advance_next_tick(middle);
        }
    }

    fn send_fast_heartbeats(&mut self) {
        // A heartbeat on the connection for messages costs a separate acknowledgement. The higher
        // id omits most of these while its own connection works.
        let may_skip = !self.own.tick.is_multiple_of(4);
        let has_both = self.peers_where(|_, it| it.is_dialed() && it.quiet == 1 && may_skip);
        for it in self.connections.values_mut() {
            let is_spare = |peer| peer < self.settings.id && has_both.contains(peer);
            if it.is_dialed() || !it.peer.is_some_and(is_spare) {
                it.send_heartbeat(&self.own);
            }
            it.outgoing.repetitions.release();
        }
    }

    fn send_slow_heartbeats(&mut self) {
        self.schedule.rounds = (self.schedule.rounds + 1) % REPORT_ROUNDS;
        let is_report = self.schedule.rounds == 0;
        let leads = self.schedule.role == Role::Leader;
        // One link per report keeps the packets of the ensemble linear in the number of servers.
        let others = self.peers.iter();
        let others = others.filter(|(id, _)| is_report && !self.partners.contains(**id));
        let others = others.filter_map(|(_, peer)| peer.primary);
        let tested = others.max_by_key(|handle| self.connections[handle].since_heartbeat);
        for (handle, it) in &mut self.connections {
            let partner = it.peer.filter(|id| self.partners.contains(*id));
            let primary = partner.and_then(|id| self.peers.get(&id)?.primary);
            let is_due = (primary == Some(*handle) && (leads || is_report))
                || tested == Some(*handle)
                || !it.is_admitted
                || it.since_heartbeat >= KEEPALIVE_TICKS;
            if is_due {
                it.send_heartbeat(&self.own);
            }
            if is_due && is_report {
                it.outgoing.repetitions.release();
            }
        }
    }
}
