//! Reports whether the servers that contact this one have data, for the bootstrap rule.
//!
//! Every link heartbeat states whether its sender has data. This must reach an empty server even if
//! the two servers cannot exchange messages, because a configuration file or a DNS cache is stale:
//!
//! * A report of data is accepted from any server id and any address.
//! * If this server has data and its own heartbeats do not reach an empty sender, it responds with
//!   a data notice to the source address. The notice is smaller than the heartbeat and causes no
//!   response, so it cannot amplify traffic.
//!
//! Both still need an authenticated channel, unless plaintext is allowed.
//!
//! Spec: `spec/15-bootstrap.md`.

use super::wire::{self, Datagram};
use super::{Recipient, Transport};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use types::ServerId;
use zab::Contact;

/// The unprocessed reports and the unsent notices. Each server id has at most one of each.
#[derive(Debug, Default)]
pub struct Contacts {
    /// Whether each sender has data.
    reports: BTreeMap<ServerId, bool>,
    /// The empty servers that are due to receive a data notice, with their source addresses.
    to_notify: BTreeMap<ServerId, SocketAddr>,
}

impl Contacts {
    /// Removes and returns one report.
    pub fn take(&mut self) -> Option<Contact> {
        let (peer, has_data) = self.reports.pop_first()?;
        Some(Contact { peer, has_data })
    }
}

impl Transport {
    /// Records whether the sender of a datagram has data, if the datagram states it. `is_admitted`
    /// is true if the transport accepts messages from this sender and address.
    pub(super) fn record_contact(
        &mut self,
        sender: ServerId,
        from: SocketAddr,
        is_admitted: bool,
        content: &Datagram<'_>,
    ) {
        let has_data = match content {
            Datagram::LinkHeartbeat(heartbeat) => heartbeat.has_data,
            Datagram::HasData => true,
            _ => return,
        };
        // An unknown sender must not be able to report that a member is empty.
        if has_data || is_admitted {
            self.contacts.reports.insert(sender, has_data);
        }
        if !has_data && self.links.has_data && !(is_admitted && self.is_at(sender, from)) {
            self.contacts.to_notify.insert(sender, from);
        }
    }

    /// Emits the data notices that are due.
    pub(super) fn send_data_notices(&mut self, mut emit: impl FnMut(SocketAddr, &[u8])) {
        let (mut datagram, mut sealed) = (Vec::new(), Vec::new());
        while let Some((peer, address)) = self.contacts.to_notify.pop_first() {
            if let Some(recipient) = Recipient::of(self.channels.as_ref(), peer, address) {
                wire::write_has_data(&mut datagram, self.own);
                recipient.send_to(&datagram, &mut sealed, &mut emit);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;
    use types::quorum::ServerSet;

    fn address(host: u8) -> SocketAddr {
        ([10, 0, 0, host], 2888).into()
    }

    /// Delivers the datagrams of `sender` at the address `from` that are addressed to `to`.
    fn deliver(sender: &mut Transport, from: u8, recipient: &mut Transport, to: u8) {
        let now = Instant::now();
        sender.transmit(now, |target, datagram| {
            if target == address(to) {
                recipient.on_datagram(now, address(from), datagram, |_, _| {});
            }
        });
    }

    #[test]
    fn empty_server_learns_of_data_from_a_server_that_does_not_know_its_address() {
        for stale_address in [None, Some(address(9))] {
            let [mut empty, mut full] = [1, 2].map(|id| Transport::new(ServerId(id), 0, false));
            empty.set_address(ServerId(2), address(2));
            full.links.has_data = true;
            if let Some(address) = stale_address {
                full.set_members(ServerSet::of(ServerId(1)));
                full.set_address(ServerId(1), address);
            }
            deliver(&mut empty, 1, &mut full, 2);
            assert_eq!(full.contacts.take(), None, "the sender is not admitted");
            deliver(&mut full, 2, &mut empty, 1);
            let (peer, has_data) = (ServerId(2), true);
            assert_eq!(empty.contacts.take(), Some(Contact { peer, has_data }));
        }
    }
}
