//! The links between servers, and the reports that the transport gives a replica about them.
//!
//! A link connects two processes, one of which knows the other's address. Each end detects a
//! failure on its own, so the two ends can disagree for a while.

use super::{ProcessEvent, SAMPLE_INTERVAL, World};
use crate::network::{Envelope, Link, Transfer};
use crate::observer::kind_of_state;
use keepright_engine::explore::display::svg::Mark;
use keepright_service::{Input, PeerMsg, TreePayload};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_zab::{Contact, Difference, Message, Payload, RoundTrip};
use stateright::actor::Id;
use std::time::Duration;

/// The time for which a process that has started waits for all voters before its first report.
const FIRST_REPORT: Duration = Duration::from_millis(500);

/// The failure timeout after a wrong suspicion, and the time for which it applies.
const MAX_LINK_TIMEOUT: Duration = Duration::from_millis(1500);
const LEARNED_FOR: Duration = Duration::from_secs(60);

/// The approximate size of a message without its transactions.
const HEADER_BYTES: usize = 60;

impl World<'_> {
    pub(super) fn send(&mut self, from: usize, to: Id, message: PeerMsg) {
        let to = ServerId::from_actor(to).and_then(|id| self.index_of(id));
        let Some((to, link)) = to.and_then(|to| Some((to, self.link(from, to)?))) else {
            return;
        };
        let kept_bytes = self.machines[to]
            .process
            .as_ref()
            .map_or(0, |it| it.kept_bytes);
        let tree_bytes = self.setup.sites.tree_bytes.saturating_sub(kept_bytes);
        let bytes = message_bytes(&message, tree_bytes as usize);
        let remaining = self.setup.sites.path(from, to).time_for(bytes as u64);
        let envelope = Box::new(Envelope {
            from,
            link,
            message,
        });
        if remaining > SAMPLE_INTERVAL && difference_in(&envelope.message).is_some() {
            // Like the transport, a link drops a second long message.
            if let Some(free @ None) = self.transfer(from, to) {
                *free = Some(Transfer {
                    envelope: Some(envelope),
                    remaining,
                });
                self.note_transfer(from, to, "starts", remaining);
            }
            return;
        }
        let network = &mut self.network;
        let outage = network.cut_until[from][to].saturating_sub(self.now);
        if !outage.is_zero() && !self.setup.retransmits {
            return;
        }
        let delay = outage + network.transmit(self.now, from, to, bytes);
        let [repeated, first] = network.degrade(self.now, delay);
        if let Some(delay) = repeated {
            self.post(delay, to, ProcessEvent::Message(envelope.clone()));
        }
        if let Some(delay) = first {
            self.post(delay, to, ProcessEvent::Message(envelope));
        }
    }

    pub(super) fn deliver(&mut self, to: usize, envelope: Envelope) {
        let Envelope {
            from,
            link,
            message,
        } = envelope;
        if self.link(to, from) == Some(link) {
            let peer = self.setup.ids[from];
            self.step(to, Input::Peer(peer, message));
        }
    }

    /// Closes the links that have failed, opens new ones, and reports the changes.
    pub(super) fn update_links(&mut self) {
        for index in self.indices() {
            if self.machines[index].awake(self.now).is_some() {
                self.indices()
                    .for_each(|peer| self.detect_failure(index, peer));
                self.drop_kept_chunks(index);
                self.report_links(index);
                self.indices().for_each(|peer| self.dial(index, peer));
            }
        }
    }

    fn link(&self, from: usize, to: usize) -> Option<u64> {
        Some(self.machines[from].process.as_ref()?.links.get(&to)?.number)
    }

    fn transfer(&mut self, from: usize, to: usize) -> Option<&mut Option<Transfer>> {
        Some(
            &mut self.machines[from]
                .process
                .as_mut()?
                .links
                .get_mut(&to)?
                .transfer,
        )
    }

    fn has_transfer(&self, from: usize, to: usize) -> bool {
        let link = self.machines[from]
            .process
            .as_ref()
            .and_then(|it| it.links.get(&to));
        link.is_some_and(|it| it.transfer.is_some())
    }

    /// Continues the transfer on a working link for one sample. It abandons the transfer if the
    /// actor no longer names the recipient as a partner. The transport would finish a snapshot.
    fn advance_transfer(&mut self, from: usize, to: usize) -> Option<()> {
        let mut transfer = self.transfer(from, to)?.take()?;
        let partners = self.machines[from]
            .process
            .as_ref()?
            .state()
            .zab()
            .partners();
        if let Some(envelope) = &transfer.envelope
            && !matches!(envelope.message, PeerMsg::Zab(Message::RepairResponse(_)))
            && !partners.contains(self.setup.ids[to])
        {
            self.note_transfer(from, to, "abandons", transfer.remaining);
            return None;
        }
        if let Some(envelope) = &transfer.envelope
            && let Some(Difference::Snap { .. }) = difference_in(&envelope.message)
            && let Some(receiver) = &mut self.machines[to].process
        {
            // The receiver keeps the chunks of the large tree, which all snapshots share.
            let missing = self.setup.sites.path(from, to).bytes_in(transfer.remaining);
            let arrived = self.setup.sites.tree_bytes.saturating_sub(missing);
            receiver.kept_bytes = receiver.kept_bytes.max(arrived);
        }
        transfer.remaining = transfer.remaining.saturating_sub(SAMPLE_INTERVAL);
        if transfer.remaining.is_zero() {
            let latency = self.network.latency(self.now, from, to);
            self.post(
                latency,
                to,
                ProcessEvent::Message(transfer.envelope.take()?),
            );
            transfer.remaining = 2 * latency + SAMPLE_INTERVAL;
        }
        *self.transfer(from, to)? = Some(transfer);
        Some(())
    }

    /// Like the transport, a replica drops the chunks of its last snapshot when it serves.
    fn drop_kept_chunks(&mut self, index: usize) {
        if self.machines[index].serves()
            && !self.view().needs_snapshot(index)
            && let Some(process) = &mut self.machines[index].process
        {
            process.kept_bytes = 0;
        }
    }

    fn note_transfer(&mut self, from: usize, to: usize, verb: &str, remaining: Duration) {
        let kinds = [from, to].map(|it| {
            self.machines[it]
                .process
                .as_ref()
                .map(|it| kind_of_state(&it.replica, it.state()))
        });
        self.reach((verb, kinds));
        self.note(Some(from), Mark::Step, |world| {
            let [from, to] = [from, to].map(|it| world.setup.ids[it]);
            format!("server {from} {verb} a transfer to server {to}, with {remaining:.1?} to go")
        });
    }

    fn detect_failure(&mut self, index: usize, peer: usize) {
        let Some(number) = self.link(index, peer) else {
            return;
        };
        let other = &self.machines[peer];
        let responds = !self.network.is_partitioned(self.now, index, peer)
            && (other.awake(self.now).is_some()
                || other.process.is_none() && other.rejects_datagrams);
        let is_reset = responds && self.link(peer, index) != Some(number);
        if let Some(process) = &mut self.machines[index].process
            && let Some(link) = process.links.get_mut(&peer)
        {
            link.silence = if responds {
                Duration::ZERO
            } else {
                link.silence + SAMPLE_INTERVAL
            };
            let learned = process
                .wrong_suspicion
                .filter(|at| self.now < *at + LEARNED_FOR);
            let timeout = self
                .setup
                .link_timeout
                .max(MAX_LINK_TIMEOUT * learned.is_some().into());
            let silent_since = self.now.saturating_sub(link.silence);
            if is_reset || link.silence >= timeout {
                if process.state().zab().following() == Some(self.setup.ids[peer]) {
                    process.suspected = Some((peer, silent_since));
                }
                if let Some(transfer) = process.links.remove(&peer).and_then(|it| it.transfer) {
                    self.note_transfer(index, peer, "loses", transfer.remaining);
                }
            } else if responds {
                self.advance_transfer(index, peer);
                self.report_contact(index, peer);
            }
        }
    }

    fn dial(&mut self, index: usize, peer: usize) {
        let [Some(own), Some(other)] = [index, peer].map(|it| self.machines[it].awake(self.now))
        else {
            return;
        };
        let may_connect = index != peer
            && !own.links.contains_key(&peer)
            && !other.links.contains_key(&index)
            && own.peers.contains(&self.setup.ids[peer])
            && !self.network.is_partitioned(self.now, index, peer);
        // A process dials when it starts, and then at every fifth sample.
        let samples = (self.now - own.started_at).as_millis() / SAMPLE_INTERVAL.as_millis();
        if !may_connect || samples % 5 != (index + peer) as u128 % 2 {
            return;
        }
        let other_started_at = [own.started_at, other.started_at];
        self.sequence += 1;
        let link = Link {
            number: self.sequence,
            silence: Duration::ZERO,
            transfer: None,
        };
        let ends = [(index, peer), (peer, index)];
        for (end, other) in ends {
            if let Some(process) = &mut self.machines[end].process {
                process.links.insert(other, link.clone());
                // Like the transport, a replica learns from a leader that returns soon.
                if let Some((_, since)) = process.suspected.take_if(|it| it.0 == other)
                    && self.now < since + MAX_LINK_TIMEOUT
                    && process
                        .started_at
                        .max(other_started_at[usize::from(end == index)])
                        < since
                {
                    process.wrong_suspicion = Some(self.now);
                }
            }
        }
        for (end, other) in ends {
            self.report_contact(end, other);
            self.report_links(end);
        }
    }

    /// Reports what a heartbeat of the transport states about a peer.
    fn report_contact(&mut self, index: usize, peer: usize) {
        if let [Some(own), Some(other)] = [index, peer].map(|it| &self.machines[it].process) {
            let peer = self.setup.ids[peer];
            let has_data = other.replica.zab().reports_data(peer, other.state().zab());
            let contact = Contact { peer, has_data };
            if own.state().zab().search.is_some() {
                self.step(index, Input::Contact(contact));
            }
        }
    }

    pub(super) fn report_links(&mut self, index: usize) {
        let Some(process) = &self.machines[index].process else {
            return;
        };
        let zab = process.state().zab();
        let id = |peer: &usize| self.setup.ids[*peer];
        let links = ServerSet::from_iter(process.links.keys().map(id));
        let voters = process.replica.zab().voter_config(zab).voters();
        let are_known = zab.links().is_some()
            || self.now >= process.started_at + FIRST_REPORT
            || voters
                .iter()
                .all(|voter| links.contains(voter) || voter == id(&index));
        let network = &mut self.network;
        let is_busy =
            |peer: &&usize| network.is_narrow(self.now, index, **peer) && network.rng.one_in(2);
        let busy: ServerSet = process.links.keys().filter(is_busy).map(id).collect();
        let mut congested = busy.clone();
        let mut transferring = busy;
        for peer in process.links.keys() {
            let sends = self.has_transfer(index, *peer);
            if sends || self.network.queue(self.now, index, *peer) > SAMPLE_INTERVAL {
                congested.insert(id(peer));
            }
            if sends || self.has_transfer(*peer, index) {
                transferring.insert(id(peer));
            }
        }
        let round_trip = |peer: &usize| 2 * self.network.latency(self.now, index, *peer);
        let peers = process
            .links
            .keys()
            .map(|it| (id(it), RoundTrip::lossless(round_trip(it))));
        let round_trips = peers
            .chain([(id(&index), RoundTrip::lossless(Duration::ZERO))])
            .collect();
        let reports = [
            (are_known && zab.links() != Some(links.clone())).then_some(Input::Links(links)),
            (zab.congested != congested).then_some(Input::Congested(congested)),
            (zab.transferring != transferring).then_some(Input::Transferring(transferring)),
            (zab.election.round_trips != round_trips).then_some(Input::RoundTrips(round_trips)),
        ];
        for report in reports.into_iter().flatten() {
            self.step(index, report);
        }
    }
}

fn difference_in(message: &PeerMsg) -> Option<&Difference<TreePayload>> {
    match message {
        PeerMsg::Zab(Message::Sync(sync)) => Some(&sync.step),
        PeerMsg::Zab(Message::AckEpoch(ack)) => ack.newer.as_deref(),
        PeerMsg::Zab(Message::RepairResponse(response)) => response.step.as_ref(),
        _ => None,
    }
}

/// Estimates the bytes of a message, if each snapshot has `tree_bytes` of other data.
fn message_bytes(message: &PeerMsg, tree_bytes: usize) -> usize {
    let (other, entries): (usize, &[_]) = match (message, difference_in(message)) {
        (_, Some(Difference::Snap { snapshot, entries })) => (
            tree_bytes + TreePayload::snapshot_weight(&snapshot.state),
            entries,
        ),
        (_, Some(Difference::Diff { entries, .. })) => (0, entries),
        (PeerMsg::Zab(Message::Propose(it) | Message::Inform(it)), _) => (0, &it.batch),
        (PeerMsg::Forward(it), _) => (it.writes.iter().map(|it| it.write.weight()).sum(), &[]),
        _ => (0, &[]),
    };
    let weights = entries.iter().map(|it| TreePayload::weight(&it.txn));
    HEADER_BYTES + other + weights.sum::<usize>()
}
