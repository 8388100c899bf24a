//! Shares the limit on sessions between client addresses.
//!
//! A client that abandons its sessions could otherwise take all of them, and exclude the other
//! clients and the operator. Only its address is known, because it authenticates after the
//! handshake.
//!
//! Spec: `spec/service/admission.md`.

use crate::capacity::is_within_share;
use keepright_data::znode::SessionId;
use keepright_types::persistent::OrdMap;
use std::net::IpAddr;

/// The sessions that were opened above half of the limit. There are usually none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Shares {
    addresses: OrdMap<SessionId, IpAddr>,
    counts: OrdMap<IpAddr, u64>,
    /// Whether a rejection has been logged since the last session tick.
    has_warned: bool,
}

impl Shares {
    /// Returns whether a client may add `session` to the `open` ones, and counts it if so.
    pub(crate) fn admit(
        &mut self,
        warn: &mut dyn FnMut(&'static str, String),
        session: SessionId,
        address: IpAddr,
        open: usize,
        limit: u64,
    ) -> bool {
        let total = open as u64 + 1;
        if total <= limit / 2 {
            return true;
        }
        let own = self.counts.get(&address).copied().unwrap_or(0);
        let fits = is_within_share(own, total, limit);
        if fits {
            self.addresses.insert(session, address);
            self.counts.insert(address, own + 1);
        } else if !std::mem::replace(&mut self.has_warned, true) {
            let detail =
                format!("{address} has at least {own} of {open}, and the limit is {limit}");
            warn("rejected a client: there are too many sessions", detail);
        }
        fits
    }

    /// Stops counting a session that has ended.
    pub(crate) fn remove(&mut self, session: SessionId) {
        if let Some(address) = self.addresses.remove(&session)
            && let Some(count @ 2..) = self.counts.remove(&address)
        {
            self.counts.insert(address, count - 1);
        }
    }

    pub(crate) fn on_tick(&mut self) {
        self.has_warned = false;
    }
}
