//! Estimates the share of the round trips that fail on a link.
//!
//! Each end counts which of its packets QUIC has declared lost, and reports that share in its
//! heartbeats. The estimate is the median of the recent samples. An outage affects only the sample
//! in which it ends, so a link that has been down does not count as lossy afterwards.
//!
//! Spec: `spec/server/server.md`.

use keepright_zab::RoundTrip;

/// The shortest time of a sample, and its smallest number of packets.
const SAMPLE_TICKS: u32 = 10;
const SAMPLE_PACKETS: u64 = 8;
/// The number of samples. A loss thus counts after two seconds, and for two seconds after its end.
const SAMPLES: usize = 7;
/// The estimate is a multiple of this, so that it rarely changes.
const STEP_PERCENT: u32 = 5;
/// The loss from which a link is too bad to use, and the loss at which it is usable again. QUIC
/// needs seconds for many messages if half of the packets in each direction are lost.
const UNUSABLE_PERCENT: u8 = 70;
const USABLE_PERCENT: u8 = 30;

/// Counts of the packets that this server has sent.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Packets {
    pub(super) sent: u64,
    pub(super) lost: u64,
}

/// The estimate for one link.
#[derive(Debug, Default)]
pub(super) struct Loss {
    /// The packets and the ticks of the sample that is not complete.
    packets: Packets,
    ticks: u32,
    /// The lost share of this server's packets in each sample, in percent.
    samples: [u8; SAMPLES],
    /// The median of the samples.
    outgoing: u8,
    /// The share of the round trips that fail, in percent.
    percent: u8,
    is_unusable: bool,
}

impl Loss {
    /// Adds the packets of one connection since its last report.
    pub(super) fn count(&mut self, packets: Packets) {
        self.packets.sent += packets.sent;
        self.packets.lost += packets.lost;
    }

    /// Advances time by one tick. `incoming` is the peer's [`Self::outgoing`]. Only a packet from
    /// the peer can reveal a loss, so a sample ends only if `has_received` is true.
    pub(super) fn tick(&mut self, has_received: bool, incoming: u8) {
        self.ticks = self.ticks.saturating_add(1);
        let Packets { sent, lost } = self.packets;
        if has_received && self.ticks >= SAMPLE_TICKS && sent >= SAMPLE_PACKETS {
            self.samples.rotate_right(1);
            self.samples[0] = (100 * lost.min(sent) / sent) as u8;
            (self.packets, self.ticks) = Default::default();
            let mut sorted = self.samples;
            sorted.sort_unstable();
            self.outgoing = sorted[SAMPLES / 2];
        }
        let [there, back] = [self.outgoing, incoming].map(|it| 100 - u32::from(it.min(100)));
        let failed = 100 - there * back / 100;
        self.percent = (failed - failed % STEP_PERCENT) as u8;
        self.is_unusable =
            self.percent >= UNUSABLE_PERCENT || (self.is_unusable && self.percent > USABLE_PERCENT);
    }

    /// Returns the lost share of this server's packets, in percent.
    pub(super) fn outgoing(&self) -> u8 {
        self.outgoing
    }

    /// Returns the share of the round trips that fail, in percent.
    pub(super) fn percent(&self) -> u8 {
        self.percent
    }

    /// Returns whether the loss is too small to matter.
    pub(super) fn is_reliable(&self) -> bool {
        self.percent <= RoundTrip::RELIABLE_PERCENT
    }

    /// Returns whether the link should count as down if the ensemble can do without it.
    pub(super) fn is_unusable(&self) -> bool {
        self.is_unusable
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lasting_loss_counts_but_an_outage_does_not() {
        let mut loss = Loss::default();
        // Each step has a time, the packets lost of ten in each tick, and the peer's report.
        for (ticks, lost, has_received, incoming, percent, is_unusable) in [
            (100, 0, true, 0, 0, false),
            (100, 10, false, 0, 0, false),
            (20, 0, true, 0, 0, false),
            (70, 2, true, 0, 20, false),
            (70, 2, true, 50, 60, false),
            (70, 5, true, 50, 75, true),
            (70, 2, true, 50, 60, true),
            (50, 0, true, 0, 0, false),
        ] {
            for _ in 0..ticks {
                loss.count(Packets { sent: 10, lost });
                loss.tick(has_received, incoming);
            }
            assert_eq!((loss.percent(), loss.is_unusable()), (percent, is_unusable));
        }
    }
}
