//! One QUIC connection, and the QUIC parameters of all connections.
//!
//! Spec: `spec/server/server.md`.

use super::congestion::MAX_UNACKNOWLEDGED_PACKETS;
use super::links::{Activity, Heartbeat, MIN_TIMEOUT_TICKS, Pace, ticks};
use super::loss::Packets;
use super::{
    Datagrams, Socket, outgoing::Outgoing, outgoing::Unacknowledged, outgoing::WINDOW_BYTES,
};
use crate::peer::encoding::{Decoder, Received};
use crate::peer::status::{Path, Problem};
use keepright_types::ServerId;
use quinn_proto::{AckFrequencyConfig, FrameStats, MtuDiscoveryConfig, TransportConfig};
use quinn_proto::{Connection as Quic, ConnectionEvent, Dir, ReadError, StreamId, Transmit};
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};
use std::{net::SocketAddr, sync::Arc};

/// The largest UDP payload that path MTU discovery tries on loopback, where large packets save
/// most of the cost per byte.
pub(super) const MAX_LOOPBACK_PAYLOAD_BYTES: u16 = 32_000;

/// The maximum size of a link heartbeat, which must fit in one packet on every path.
const MAX_HEARTBEAT_BYTES: usize = 1100;

/// The UDP payload that every path must carry (RFC 9000, section 14).
const MIN_PAYLOAD_BYTES: u16 = 1200;

/// The time for which an acknowledgement waits, which is QUIC's default. Under an ordinary load, the
/// next message leaves sooner, and carries it.
const MAX_ACK_DELAY: Duration = Duration::from_millis(25);

/// The round trip that quinn assumes and reports before its first sample, also after an outage. The
/// odd value distinguishes it from a measurement.
const UNMEASURED_RTT: Duration = Duration::from_nanos(100_000_001);

/// The silence, in addition to a round trip, from which the response to a heartbeat is overdue.
const OVERDUE_TICKS: u32 = 3;

/// A time within which QUIC's retransmission timer fires. quinn doubles it at most 16 times.
const MAX_RETRANSMISSION_DELAY: Duration = Duration::from_secs(10 << 16);

/// The reason why a server closes a connection. It is sent to the other end.
#[derive(Serialize, Deserialize)]
pub(super) enum Close {
    /// The connection is silent, outdated or redundant.
    Unused,
    /// The server is shutting down.
    Shutdown,
    /// The sender of this heartbeat does not admit the other end.
    Rejected(Box<Heartbeat>, Problem),
}

/// Returns the QUIC parameters for a connection with `remote`. See
/// [`Transport::large_loopback_packets`](super::Transport::large_loopback_packets).
pub(super) fn parameters(remote: SocketAddr, large_packets: bool) -> Arc<TransportConfig> {
    let mut discovery = MtuDiscoveryConfig::default();
    // Ordinary loss is sometimes mistaken for a black hole, so try larger packets again soon.
    discovery.black_hole_cooldown(Duration::from_secs(5));
    if large_packets && remote.ip().is_loopback() {
        discovery.upper_bound(MAX_LOOPBACK_PAYLOAD_BYTES);
    }
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(MAX_UNACKNOWLEDGED_PACKETS.into())
        .reordering_threshold(1u8.into())
        .max_ack_delay(Some(MAX_ACK_DELAY));
    let mut config = TransportConfig::default();
    config
        .max_idle_timeout(None) // The failure detector closes silent connections.
        .initial_rtt(UNMEASURED_RTT)
        .congestion_controller_factory(Arc::new(super::congestion::Factory))
        .mtu_discovery_config(Some(discovery))
        .ack_frequency_config(Some(acks))
        // quinn cannot undo its reaction to a packet that was only late. It therefore tolerates as
        // much reordering as TCP's RACK does at most, which is one round trip (RFC 8985).
        .packet_threshold(u32::MAX)
        .time_threshold(2.0)
        .max_concurrent_bidi_streams(0u8.into())
        .max_concurrent_uni_streams(8u8.into())
        // The sender continues while the receiver waits for a lost packet.
        .stream_receive_window((2 * WINDOW_BYTES).into())
        .send_window(u64::MAX) // A shared limit would let a transfer block the other streams.
        // The buffer holds one datagram of the maximum size, with an overhead of 32 bytes.
        .datagram_send_buffer_size(MAX_HEARTBEAT_BYTES + 48);
    Arc::new(config)
}

/// A connection with another server, in any stage.
pub(crate) struct Connection {
    pub(crate) quic: Box<Quic>,
    pub(super) socket: Socket,
    /// The server that was dialed or admitted.
    pub(crate) peer: Option<ServerId>,
    /// Whether the TLS handshake is complete. Nothing from the other end is trusted before that.
    pub(super) is_secured: bool,
    /// Whether this server has admitted the peer, and whether the peer has admitted this server.
    pub(super) is_admitted: bool,
    pub(super) is_confirmed: bool,
    /// The ticks since the connection was opened or closed, and since this end's last heartbeat.
    pub(super) age: u32,
    pub(super) since_heartbeat: u32,
    /// The ticks since the last authentic packet, without those in which none was expected.
    pub(super) quiet: u32,
    /// The ticks since the last packet in which another connection to the peer has received one.
    bypassed: u32,
    /// The observation of the last tick.
    pub(super) activity: Activity,
    /// Whether no tick has observed a packet since this end's last heartbeat.
    awaits_packet: bool,
    /// Whether only a heartbeat of the slow pace is in transit. It needs no retransmission timer,
    /// because the next round notices its loss.
    pub(super) is_resting: bool,
    /// The time at which a packet last arrived, or at which the lack of one caused a probe.
    pub(super) active_at: Option<Instant>,
    /// The age at which the connection is closed, because its credentials or its address are
    /// outdated.
    pub(super) expires: Option<u32>,
    pub(crate) outgoing: Outgoing,
    /// The frames that were unacknowledged when the connection was closed.
    stranded: Option<Unacknowledged>,
    incoming: Vec<(StreamId, Decoder)>,
    /// The number of received frames at the last tick.
    frames: u64,
    /// The number of those frames that were acknowledgements.
    acks: u64,
    /// The counts of packets at the last tick that had new datagrams.
    packets: Packets,
    /// The loss that the heartbeats report, which covers all connections with the peer.
    pub(super) loss_percent: u8,
    /// Whether the connection has had an outage, and no acknowledgement since.
    is_recovering: bool,
    /// Whether a datagram has arrived since the last tick.
    has_datagrams: bool,
    /// The smoothed and the shortest round trip, at the last tick that had a measurement.
    pub(super) rtt: Duration,
    pub(super) min_rtt: Duration,
    stall: Option<Stall>,
    /// The number of stream frames that have been sent, and the ticks in which it has not changed
    /// although the peer has not acknowledged all of them.
    stream_frames: u64,
    blocked: u32,
    /// Whether a stream may have new data.
    pub(crate) is_readable: bool,
    /// Whether there may be packets to send.
    pub(crate) is_dirty: bool,
    /// The time at which to run the timers of the QUIC state machine.
    pub(super) deadline: Option<Instant>,
}

/// The period in which the peer has acknowledged none of the messages that are in transit.
struct Stall {
    ticks: u32,
    /// The connection's counts of acknowledged, sent and lost bytes at the start of the period.
    acknowledged: usize,
    sent: u64,
    lost: u64,
}

impl Connection {
    pub(super) fn new(quic: Quic, socket: Socket, peer: Option<ServerId>) -> Self {
        Self {
            quic: Box::new(quic),
            socket,
            peer,
            is_secured: false,
            is_admitted: false,
            is_confirmed: false,
            age: 0,
            quiet: 0,
            bypassed: 0,
            since_heartbeat: 0,
            activity: Activity::Resting,
            awaits_packet: false,
            is_resting: false,
            active_at: None,
            expires: None,
            outgoing: Outgoing::default(),
            stranded: None,
            incoming: Vec::new(),
            frames: 0,
            acks: 0,
            packets: Packets::default(),
            loss_percent: 0,
            is_recovering: false,
            has_datagrams: false,
            rtt: Duration::ZERO,
            min_rtt: Duration::ZERO,
            stall: None,
            stream_frames: 0,
            blocked: 0,
            is_readable: false,
            is_dirty: true,
            deadline: None,
        }
    }

    /// Returns whether this server opened the connection.
    pub(super) fn is_dialed(&self) -> bool {
        self.quic.side().is_client()
    }

    /// Returns whether this is an admitted connection with `peer`.
    pub(super) fn serves(&self, peer: ServerId) -> bool {
        self.is_admitted && self.peer == Some(peer)
    }

    /// Advances time by one tick. Returns the packets that no earlier tick has returned.
    pub(super) fn tick(&mut self, now: Instant) -> Packets {
        let before = self.packets;
        // Count frames, because quinn's count of datagrams includes forged and replayed ones.
        let mut frames = self.frames;
        let mut acks = self.acks;
        if std::mem::take(&mut self.has_datagrams) {
            let stats = self.quic.stats();
            self.packets = Packets {
                sent: stats.path.sent_packets,
                lost: stats.path.lost_packets,
            };
            let received = stats.frame_rx;
            frames = count(&received);
            acks = received.acks;
            if self.quic.min_rtt() != UNMEASURED_RTT {
                self.rtt = self.quic.rtt();
                self.min_rtt = self.quic.min_rtt();
            }
        }
        let is_quiet = std::mem::replace(&mut self.frames, frames) == frames;
        let has_ack = std::mem::replace(&mut self.acks, acks) != acks;
        self.is_recovering |= self.quiet >= MIN_TIMEOUT_TICKS;
        if self.is_recovering && !is_quiet {
            self.recover(now, has_ack);
        }
        if self.detect_black_hole(is_quiet) {
            self.quic.path_changed(now);
        }
        if !is_quiet {
            self.retransmit_overdue(now);
            self.limit_backoff(now);
        }
        self.awaits_packet &= is_quiet;
        self.activity = match (is_quiet, self.awaits_packet) {
            (false, _) => Activity::Received,
            (true, true) => Activity::Silent,
            (true, false) => Activity::Resting,
        };
        self.quiet = self.activity.count(self.quiet);
        self.age = self.age.saturating_add(1);
        self.since_heartbeat = self.since_heartbeat.saturating_add(1);
        self.outgoing.tick();
        Packets {
            sent: self.packets.sent.saturating_sub(before.sent),
            lost: self.packets.lost.saturating_sub(before.lost),
        }
    }

    /// Repeats lost packets sooner while the connection has little to send.
    ///
    /// The tolerance for reordering protects the congestion window, which a light load does not
    /// [reduce](super::congestion). It would only add a round trip to each loss. quinn cannot change
    /// it for an open connection, so this fires the timer early.
    fn retransmit_overdue(&mut self, now: Instant) {
        let age = self.outgoing.age();
        if age >= ticks(self.rtt) + 2 && !self.outgoing.is_congested() {
            // The smoothed round trip lags behind a rising delay. With two round trips or more, the
            // validation of a peer's new address could time out before its response arrives.
            self.quic.handle_timeout(now + self.rtt * 3 / 2);
            self.is_dirty = true;
        }
    }

    /// Sends a probe if the peer's packets arrive, but this end has stopped sending its messages.
    ///
    /// Lost packets then fill the congestion window, and the retransmission timer has backed off.
    /// That happens after an outage that was longer in this direction, or only in this direction.
    fn limit_backoff(&mut self, now: Instant) {
        if self.outgoing.bytes() == 0 {
            self.blocked = 0;
            return;
        }
        let sent = self.quic.stats().frame_tx.stream;
        let is_blocked = std::mem::replace(&mut self.stream_frames, sent) == sent;
        self.blocked = u32::from(is_blocked) * (self.blocked + 1);
        if self.blocked >= MIN_TIMEOUT_TICKS + 2 * ticks(self.rtt) {
            self.blocked = 0;
            self.is_recovering = true;
            self.send_probe(now);
        }
    }

    /// Sends a packet although the congestion window may be full. quinn has no method for that, so
    /// this fires its retransmission timer early. The congestion controller may then record a time
    /// in the future, so the connection must be recovering, which replaces that controller.
    fn send_probe(&mut self, now: Instant) {
        self.quic.handle_timeout(now + MAX_RETRANSMISSION_DELAY);
        self.is_dirty = true;
    }

    /// Continues after an outage, now that packets arrive again.
    fn recover(&mut self, now: Instant, has_ack: bool) {
        self.is_recovering = !has_ack;
        self.is_dirty = true;
        if has_ack {
            // The round trip, the window and the MTU describe the path before the outage.
            self.quic.path_changed(now);
        } else {
            // The lost packets may fill the congestion window, and the retransmission timer has
            // backed off.
            self.send_probe(now);
        }
    }

    /// Returns whether no packet has arrived for so long that the path may have changed.
    pub(super) fn is_silent(&self) -> bool {
        // A peer that resumes can complete a new handshake before the next tick.
        let has_resumed =
            || self.has_datagrams && count(&self.quic.stats().frame_rx) != self.frames;
        self.quiet >= MIN_TIMEOUT_TICKS + 2 * ticks(self.rtt) && !has_resumed()
    }

    /// Counts a tick, and returns whether a transfer has waited too long on a connection that the
    /// peer has probably closed. No other transfer to that peer can start meanwhile.
    pub(super) fn blocks_transfers(&mut self, peer_has_sent: bool) -> bool {
        self.bypassed = match self.activity {
            Activity::Silent => self.bypassed.saturating_add(peer_has_sent.into()),
            Activity::Resting => self.bypassed,
            Activity::Received | Activity::Prompted => 0,
        };
        self.outgoing.has_transfer()
            && self.bypassed >= 2 * (MIN_TIMEOUT_TICKS + 2 * ticks(self.rtt))
    }

    /// Returns whether the peer should have responded by now.
    pub(super) fn is_overdue(&self) -> bool {
        self.is_admitted && (!self.is_confirmed || self.quiet >= OVERDUE_TICKS + ticks(self.rtt))
    }

    /// Passes a datagram to the QUIC state machine.
    pub(super) fn on_datagram(&mut self, now: Instant, datagram: ConnectionEvent) {
        self.quic.handle_event(datagram);
        self.active_at = Some(now);
        self.has_datagrams = true;
        self.is_resting = false;
    }

    /// Acknowledges the latest packet now if the connection is otherwise idle, which saves a
    /// wake-up. quinn has no method for that, so this fires its timer early.
    pub(super) fn acknowledge_if_idle(&mut self, now: Instant) {
        if self.deadline.is_none() {
            self.quic.handle_timeout(now + MAX_ACK_DELAY);
        }
    }

    /// Writes the queued messages to their streams.
    pub(super) fn flush(&mut self, is_partner: bool) {
        self.is_resting &= !self.outgoing.repetitions.has_messages && !self.outgoing.has_transfer();
        self.outgoing.flush(&mut self.quic, is_partner);
        self.is_dirty = true;
    }

    /// Counts a tick, and returns whether the path seems to drop all large packets: the peer
    /// responds, but no message arrives, and most bytes are lost. quinn's own detection can miss
    /// this for seconds, because it needs several separate bursts of losses.
    fn detect_black_hole(&mut self, is_quiet: bool) -> bool {
        if self.outgoing.bytes() == 0 {
            self.stall = None;
            return false;
        }
        let stats = self.quic.stats();
        let acknowledged = self.outgoing.acknowledged();
        let sent = stats.udp_tx.bytes;
        let lost = stats.path.lost_bytes;
        self.stall.take_if(|it| it.acknowledged != acknowledged);
        let Some(stall) = &mut self.stall else {
            self.stall = Some(Stall {
                ticks: 0,
                acknowledged,
                sent,
                lost,
            });
            return false;
        };
        stall.ticks += u32::from(!is_quiet);
        let is_black_hole = stall.ticks >= MIN_TIMEOUT_TICKS
            && stats.path.current_mtu > MIN_PAYLOAD_BYTES
            && 2 * (lost - stall.lost) > sent - stall.sent;
        self.stall.take_if(|_| is_black_hole).is_some()
    }

    /// Sends a heartbeat as a QUIC datagram, which precedes all stream data.
    pub(super) fn send_heartbeat(&mut self, own: &Heartbeat) {
        let mut own = own.clone();
        (own.to, own.is_admitted) = (self.peer, self.is_admitted);
        own.loss_percent = self.loss_percent;
        if !self.quic.is_handshaking() && !self.quic.is_closed() {
            self.since_heartbeat = 0;
            self.awaits_packet = true;
            self.is_resting = own.pace == Pace::Slow && self.is_admitted && self.deadline.is_none();
            let mut bytes = own.encode();
            if bytes.len() > MAX_HEARTBEAT_BYTES {
                own.voters = None; // A link between members also works without them.
                bytes = own.encode();
            }
            if bytes.len() > MAX_HEARTBEAT_BYTES {
                return;
            }
            // An old heartbeat that is still queued would look like a pause of this server. A
            // datagram that fills the buffer evicts it, and is evicted by the new heartbeat.
            let filler: &[u8] = &[u8::MAX; MAX_HEARTBEAT_BYTES];
            let _ = self.quic.datagrams().send(filler.into(), true);
            self.is_dirty |= self.quic.datagrams().send(bytes.into(), true).is_ok();
        }
    }

    /// Returns the frames that another connection must repeat if it replaces this one.
    pub(super) fn hand_over(&mut self) -> Unacknowledged {
        (self.stranded.take()).unwrap_or_else(|| self.outgoing.unacknowledged())
    }

    /// Closes the connection, and drops any backlog.
    pub(super) fn close(&mut self, now: Instant, reason: &Close) {
        self.stranded = Some(self.hand_over());
        let reason = postcard::to_vec(reason).unwrap_or_default();
        self.quic.close(now, 0u8.into(), reason.into());
        (self.outgoing, self.incoming, self.age) = Default::default();
        (self.is_admitted, self.is_dirty) = (false, true);
        self.is_resting = false;
    }

    /// Passes the messages that have arrived to `deliver`. Returns whether a part of a long message
    /// has arrived.
    pub(crate) fn read(&mut self, mut deliver: impl FnMut(Received)) -> bool {
        (self.is_readable, self.is_dirty) = (false, true);
        while let Some(id) = self.quic.streams().accept(Dir::Uni) {
            self.incoming.push((id, Decoder::default()));
        }
        let mut has_advanced = false;
        self.incoming.retain_mut(|(id, decoder)| {
            let mut stream = self.quic.recv_stream(*id);
            let Ok(mut chunks) = stream.read(true) else {
                return false;
            };
            let before = decoder.buffer.len();
            let is_open = loop {
                match chunks.next(usize::MAX) {
                    Ok(Some(chunk)) => decoder.buffer.extend_from_slice(&chunk.bytes),
                    end => break matches!(end, Err(ReadError::Blocked)),
                }
            };
            if decoder.buffer.len() > before {
                decoder.decode(&mut deliver);
                has_advanced |= decoder.is_advancing();
            }
            is_open
        });
        has_advanced
    }

    pub(super) fn path(&self) -> Path {
        let stats = self.quic.stats().path;
        Path {
            address: self.quic.remote_address(),
            rtt: stats.rtt,
            mtu: stats.current_mtu,
            sent_packets: stats.sent_packets,
            lost_packets: stats.lost_packets,
        }
    }
}

/// Counts the frames that show that the other end is running.
fn count(frames: &FrameStats) -> u64 {
    frames.acks + frames.stream + frames.datagram + frames.ping
}

impl Socket {
    /// Describes the datagrams that quinn has written to `buffer` for this socket.
    pub(super) fn datagrams<'a>(self, transmit: &Transmit, buffer: &'a [u8]) -> Datagrams<'a> {
        Datagrams {
            socket: self,
            remote: transmit.destination,
            local_ip: transmit.src_ip,
            bytes: &buffer[..transmit.size],
            segment_size: transmit.size,
        }
    }
}
