//! Session ticks, and the checks that a session expires neither early nor late.
//!
//! The servers tick in turn, so their clocks run at the same rate but out of phase. Time passes
//! only while a leader is established and no request is in progress. A Touch message arrives before
//! the next tick of its sender. The model `lease` checks lost messages and leases.
//!
//! A ghost timer counts the ticks of a client's server since the client's last request. If it never
//! exceeds the timeout, the client is active and its session must not expire.
//!
//! Spec: `spec/verification/service-model.md`.

use super::BelievedRole;
use crate::service::Model;
use crate::service::explain::name;
use crate::service::log::is_expiry;
use crate::service::scenario::ticks;
use crate::service::state::{Client, Timer, World};
use crate::service::steps::Input;
use keepright_data::znode::SessionId;
use keepright_service::PeerMsg;
use keepright_service::replica::Timer::Session;
use keepright_types::ServerId;

impl Model {
    /// Starts the timer of `client` after a handshake with `server`, or stops it for `None`.
    pub(crate) fn set_timer(&self, world: &mut World, client: usize, server: Option<ServerId>) {
        self.change_clock(world, &|clock| {
            clock.timers.retain(|timer| timer.client != client);
            clock.timers.extend(server.map(|server| Timer {
                client,
                server,
                idle: 0,
                has_lapsed: false,
            }));
            clock.timers.sort_by_key(|timer| timer.client);
        });
    }

    /// Resets the timer of `client`, or all timers for `None`.
    pub(crate) fn reset_timers(&self, world: &mut World, client: Option<usize>) {
        self.change_clock(world, &|clock| {
            let is_reset = |timer: &&mut Timer| client.is_none_or(|client| client == timer.client);
            clock
                .timers
                .iter_mut()
                .filter(is_reset)
                .for_each(|timer| timer.idle = 0);
        });
    }

    /// Returns the server whose session tick can occur now, if any.
    pub(crate) fn next_tick(&self, world: &World) -> Option<ServerId> {
        if world.clock.timers.is_empty() {
            return None;
        }
        let log = world.log.get();
        let next = world.ids().nth(world.clock.turn)?;
        let is_current = |id| {
            let copy = world.server(id).get().copy();
            copy.role != BelievedRole::Looking
                && (copy.epoch, copy.committed) == (log.epoch, log.last())
        };
        let is_idle = |client: &Client| {
            let mut connection = client.connection.iter();
            client.late.is_empty()
                && connection.all(|c| c.opened && c.waiting.is_empty() && c.unread.is_empty())
        };
        let is_quiet = log.in_flight.is_empty()
            && world.ids().all(is_current)
            && world.clients.iter().all(|client| is_idle(client))
            && world.messages().all(|envelope| match envelope.message {
                PeerMsg::Touch(_) => envelope.src != next,
                _ => self.is_ignored(world, envelope),
            });
        is_quiet.then_some(next)
    }

    /// Passes a session tick to `server`, and checks each session that has a timer.
    pub(crate) fn tick(&self, world: &mut World, server: ServerId) {
        let before = world.clone();
        let mut clock = world.clock.get().clone();
        self.input(world, server, Input::Timeout(Session));
        clock.turn = (clock.turn + 1) % world.servers.len();
        clock.timers.retain_mut(|timer| {
            let session = world.clients[timer.client].session;
            let Some((stored_ms, delay)) = limits(&before, timer, session) else {
                return false; // The session had already ended.
            };
            // The client relies on the timeout of its last handshake, whatever happened since.
            let connects = world.clients[timer.client].connects;
            let granted_ms = world.scenario.timeout_ms(timer.client, connects);
            if stored_ms != granted_ms {
                let client = name(timer.client);
                let how = format!(
                    "{client} was granted a timeout of {granted_ms} ms, but its session has \
                     {stored_ms} ms"
                );
                self.violate(world, "handshakes_checked", how);
            }
            let timeout = ticks(granted_ms);
            timer.idle += i32::from(timer.server == server);
            timer.has_lapsed |= timer.idle > timeout;
            let mut in_flight = world.log.in_flight.iter();
            let has_expired = in_flight.any(|it| is_expiry(it) && it.txn.session == session)
                || limits(world, timer, session).is_none();
            let (invariant, what) = match timer.idle {
                _ if has_expired && !timer.has_lapsed => ("active_session_survives", "expires"),
                idle if !has_expired && idle >= timeout + delay => {
                    ("idle_session_expires", "is still open")
                }
                _ => return !has_expired,
            };
            let client = name(timer.client);
            let Timer { idle, server, .. } = *timer;
            let how = format!(
                "the session of {client} has a timeout of {timeout} ticks, and {what} {idle} ticks \
                 after its last request to server {server}"
            );
            self.violate(world, invariant, how);
            false
        });
        world.clock = self.clocks.intern(clock);
    }
}

/// For an open session, returns its stored timeout in milliseconds, and the number of ticks after
/// the timeout within which it must expire.
fn limits(world: &World, timer: &Timer, session: SessionId) -> Option<(i32, i32)> {
    // The first tick can occur immediately after a request.
    if let Some(host) = world.host(session) {
        return Some((
            world.service(host)?.local_sessions().timeout_ms(session)?,
            1,
        ));
    }
    let leader = world.log.leader?;
    let timeout_ms = *world.service(leader)?.tree().sessions().get(&session)?;
    // The leader adds a tick. A Touch is sent at the next tick and can take one more. This also
    // applies to the last Touch from a server that the client has left.
    let has_moved = world.clients[timer.client].connects > 1;
    Some((
        timeout_ms,
        2 + 2 * i32::from(timer.server != leader) + 2 * i32::from(has_moved),
    ))
}
