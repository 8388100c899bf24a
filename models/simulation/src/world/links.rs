//! The links between servers, and the reports that the transport gives a replica about them.
//!
//! A link connects two processes, one of which knows the other's address. Each end detects a
//! failure on its own, so the two ends can disagree for a while.

use super::{ProcessEvent, SAMPLE_INTERVAL, World, millis};
use crate::network::{Envelope, Link};
use keepright_service::migration;
use keepright_service::{Input, PeerMsg};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_zab::{Contact, Difference, Message};
use stateright::actor::Id;
use std::time::Duration;

/// The time for which a process that has started waits for all voters before its first report.
const FIRST_REPORT: Duration = Duration::from_millis(500);

impl World<'_> {
    pub(super) fn send(&mut self, from: usize, to: Id, message: PeerMsg) {
        if let (Some(process), Some(peer)) =
            (&mut self.machines[from].process, ServerId::from_actor(to))
            && process.zookeeper_servers.contains(peer)
        {
            return process.for_zookeeper.push_back((peer, message));
        }
        let to = ServerId::from_actor(to).and_then(|id| self.index_of(id));
        let Some((to, link)) = to.and_then(|to| Some((to, self.link(from, to)?))) else {
            return;
        };
        let network = &mut self.network;
        let mut delay = self.setup.latency;
        let outage = network.cut_until[from][to].saturating_sub(self.now);
        if !outage.is_zero() && !self.setup.retransmits {
            return;
        }
        delay += outage;
        if network.is_narrow(self.now, from, to) {
            delay += millis(200);
        }
        let envelope = Box::new(Envelope {
            from,
            link,
            message,
        });
        if self.now < network.degraded_until {
            if network.rng.below(100) < network.loss_percent {
                return;
            }
            delay += millis(network.rng.below(1 + network.jitter_ms));
            if network.rng.below(100) < network.loss_percent {
                let later = delay + millis(network.rng.below(1000));
                self.post(later, to, ProcessEvent::Message(envelope.clone()));
            }
        }
        self.post(delay, to, ProcessEvent::Message(envelope));
    }

    pub(super) fn deliver(&mut self, to: usize, envelope: Envelope) {
        let Envelope {
            from,
            link,
            message,
        } = envelope;
        if self.link(to, from) == Some(link) {
            if let PeerMsg::Zab(Message::Sync(sync)) = &message
                && let Difference::Snap { .. } = sync.step
            {
                for connection in self.connections.values_mut() {
                    connection.spans_snapshot |= connection.machine == to;
                }
            }
            let peer = self.setup.ids[from];
            match message {
                PeerMsg::Zab(message) if self.setup.is_mixed() => {
                    self.on_gateway_event(to, migration::Event::Peer(peer, message))
                }
                message => self.step(to, Input::Peer(peer, message)),
            }
        }
    }

    /// Closes the links that have failed, opens new ones, and reports the changes.
    pub(super) fn update_links(&mut self) {
        for index in self.indices() {
            if self.machines[index].awake(self.now).is_some() {
                self.indices()
                    .for_each(|peer| self.detect_failure(index, peer));
                self.report_links(index);
                self.indices().for_each(|peer| self.dial(index, peer));
            }
        }
    }

    fn link(&self, from: usize, to: usize) -> Option<u64> {
        Some(self.machines[from].process.as_ref()?.links.get(&to)?.number)
    }

    fn detect_failure(&mut self, index: usize, peer: usize) {
        let Some(number) = self.link(index, peer) else {
            return;
        };
        let other = &self.machines[peer];
        let responds = !self.network.is_cut(self.now, index, peer)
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
            if is_reset || link.silence >= self.setup.link_timeout {
                process.links.remove(&peer);
            } else if responds {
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
            && !self.network.is_cut(self.now, index, peer);
        // A process dials when it starts, and then at every fifth sample.
        let samples = (self.now - own.started_at).as_millis() / SAMPLE_INTERVAL.as_millis();
        if !may_connect || samples % 5 != (index + peer) as u128 % 2 {
            return;
        }
        self.sequence += 1;
        let link = Link {
            number: self.sequence,
            silence: Duration::ZERO,
        };
        let ends = [(index, peer), (peer, index)];
        for (end, other) in ends {
            if let Some(process) = &mut self.machines[end].process {
                process.links.insert(other, link);
            }
        }
        for (end, other) in ends {
            if let Some(process) = self.machines[other]
                .process
                .as_ref()
                .filter(|_| self.setup.is_mixed())
            {
                self.step(
                    end,
                    Input::Build(self.setup.ids[other], process.replica.config().build()),
                );
            }
            self.report_contact(end, other);
            self.report_links(end);
        }
    }

    /// Reports what a heartbeat of the transport states about a peer.
    fn report_contact(&mut self, index: usize, peer: usize) {
        if let [Some(own), Some(other)] = [index, peer].map(|it| &self.machines[it].process) {
            let contact = Contact {
                peer: self.setup.ids[peer],
                has_data: other.state().zab().storage().has_data(),
            };
            let summary = other
                .replica
                .zab()
                .summarize(contact.peer, other.state().zab());
            let is_needed = own.state().zab().needs_summary(contact.peer, &summary);
            if own.state().zab().is_relevant(contact) {
                self.step(index, Input::Contact(contact));
            }
            if is_needed {
                self.step(index, Input::Summary(contact.peer, Box::new(summary)));
            }
        }
    }

    pub(super) fn report_links(&mut self, index: usize) {
        let Some(process) = &self.machines[index].process else {
            return;
        };
        let zab = process.state().zab();
        let id = |peer: &usize| self.setup.ids[*peer];
        let links = process
            .zookeeper_servers
            .union(&process.links.keys().map(id).collect());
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
        let reports = [
            (are_known && zab.links() != Some(links.clone())).then_some(Input::Links(links)),
            (zab.congested != busy).then_some(Input::Congested(busy.clone())),
            (zab.transferring != busy).then_some(Input::Transferring(busy)),
        ];
        for report in reports.into_iter().flatten() {
            self.step(index, report);
        }
    }
}
