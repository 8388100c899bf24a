//! quinn's CUBIC, started afresh after an outage.
//!
//! `Connection::path_changed` replaces the controller, but quinn still reports the loss of earlier
//! packets to the new one. That would end its slow start at the smallest window, from which CUBIC
//! needs half a minute to fill a long path. So would the loss of its own first packets, if the
//! outage ends later in their direction.
//!
//! A loss under a light load does not reduce the window either. Such a load does not let the window
//! grow again, so the reductions would accumulate and delay the next burst.
//!
//! Spec: `spec/server/server.md`.

use super::outgoing::{CONGESTED_BYTES, WINDOW_BYTES};
use quinn_proto::RttEstimator;
use quinn_proto::congestion::{Controller, ControllerFactory, CubicConfig};
use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

/// The number of packets that a receiver may leave without an immediate acknowledgement.
pub(super) const MAX_UNACKNOWLEDGED_PACKETS: u8 = 4;
/// The window after a handshake or an outage, which quinn spreads over a round trip. Its default of
/// ten packets adds almost three round trips to each recovery. A hundred packets delay the recovery
/// of a link with 1 Mbit/s.
const INITIAL_WINDOW_BYTES: u64 = 64 * 1200;
/// The most bytes in flight under a light load, including the overhead of small packets.
const LIGHT_LOAD_BYTES: u64 = 2 * CONGESTED_BYTES as u64;

/// Builds controllers that ignore the loss of packets which were sent before the path worked.
pub(super) struct Factory;

struct Cubic {
    inner: Box<dyn Controller>,
    created_at: Instant,
    mtu: u16,
    /// The time at which the first of its packets to be acknowledged was sent.
    works_since: Option<Instant>,
    /// Whether little was in flight at the last acknowledgement, and nothing waited to be sent.
    has_light_load: bool,
}

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        let mut config = CubicConfig::default();
        config.initial_window(INITIAL_WINDOW_BYTES);
        Box::new(Cubic {
            inner: Arc::new(config).build(now, mtu),
            created_at: now,
            mtu,
            works_since: None,
            has_light_load: false,
        })
    }
}

impl Controller for Cubic {
    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent: bool,
        bytes: u64,
    ) {
        if !self.has_light_load && self.works_since.is_some_and(|it| sent >= it) {
            (self.inner).on_congestion_event(now, sent, is_persistent, bytes);
        }
    }

    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, idle: bool, rtt: &RttEstimator) {
        if sent >= self.created_at {
            self.works_since.get_or_insert(sent);
        }
        // quinn leaves slow start only after a loss, by which time the window has doubled twice more.
        let must_not_grow = idle || self.inner.window() >= u64::from(WINDOW_BYTES);
        self.inner.on_ack(now, sent, bytes, must_not_grow, rtt);
    }

    fn on_end_acks(&mut self, _now: Instant, in_flight: u64, idle: bool, _largest: Option<u64>) {
        self.has_light_load = idle && in_flight <= LIGHT_LOAD_BYTES;
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu;
        self.inner.on_mtu_update(mtu);
    }

    fn window(&self) -> u64 {
        // With a smaller window, each round trip would wait for the receiver's timer.
        let least = u64::from(MAX_UNACKNOWLEDGED_PACKETS + 2) * u64::from(self.mtu);
        self.inner.window().max(least)
    }

    fn initial_window(&self) -> u64 {
        self.inner.initial_window()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self {
            inner: self.inner.clone_box(),
            ..*self
        })
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
