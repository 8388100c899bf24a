//! Questions about the state of a cluster.

use super::{Cluster, is_status};
use keepright_properties::runtime::Input;
use keepright_properties::{Envelope, Process, Writes, invariants};
use keepright_types::ServerId;
use keepright_zab::{DurableMark, Message, Out, State};
use std::borrow::Cow;

impl Cluster {
    pub fn ids(&self) -> Vec<ServerId> {
        self.nodes.keys().copied().collect()
    }

    pub fn up(&self, id: ServerId) -> bool {
        self.nodes[&id].state.is_some()
    }

    /// Returns the state of a running server.
    pub fn state(&self, id: ServerId) -> &State<Writes> {
        self.nodes[&id].state.as_ref().expect("the server is up")
    }

    /// Returns the latest status that a running server has sent.
    pub fn status(&self, id: u64) -> Message<Writes> {
        let sent = self.state(ServerId(id)).election.sent.clone();
        Message::Status(sent.expect("the servers hold elections"))
    }

    /// Returns the transactions that a server has delivered, in order.
    pub fn delivered(&self, id: ServerId) -> Vec<u8> {
        let delivered = invariants::delivered(self.state(id));
        delivered.iter().map(|entry| entry.txn).collect()
    }

    /// Returns a summary of a server's disk.
    pub fn mark(&self, id: ServerId) -> DurableMark {
        DurableMark::from(&self.nodes[&id].disk)
    }

    /// Returns the established leader of the latest epoch, if there is one.
    pub fn leader(&self) -> Option<ServerId> {
        let leads = |id: &ServerId| {
            let state = self.nodes[id].state.as_ref()?;
            (state.is_leading() && state.serving()).then(|| (state.epoch(), *id))
        };
        let leaders = self.nodes.keys().filter_map(leads);
        leaders.max().map(|(_, id)| id)
    }

    /// Returns whether all running servers serve under the same leader in the same epoch.
    pub fn all_serve(&self) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        let epoch = self.state(leader).epoch();
        self.ids().into_iter().all(|id| {
            self.nodes[&id].state.as_ref().is_none_or(|state| {
                state.serving() && state.leader(id) == Some(leader) && state.epoch() == epoch
            })
        })
    }

    /// Returns whether all running servers serve and have delivered the leader's whole history.
    pub fn converged(&self) -> bool {
        let Some(leader) = self.leader().filter(|_| self.all_serve()) else {
            return false;
        };
        let last = self.state(leader).storage().history.last_zxid();
        self.nodes.values().all(|node| {
            node.state.as_ref().is_none_or(|state| {
                state.committed() == last && state.storage().history.last_zxid() == last
            })
        })
    }

    /// Returns the last `count` messages that were sent, oldest first.
    pub fn recent_messages(&self, count: usize) -> impl Iterator<Item = &Envelope> {
        let recent = &self.sent[self.sent.len().saturating_sub(count)..];
        recent.iter().map(|(_, envelope)| envelope)
    }

    /// Returns all messages that `from` has sent to `to`, except statuses.
    pub fn sent_between(&self, from: ServerId, to: ServerId) -> Vec<&Message<Writes>> {
        self.sent
            .iter()
            .filter(|(_, envelope)| {
                (envelope.src, envelope.dst) == (from, to) && !is_status(envelope)
            })
            .map(|(_, envelope)| &envelope.message)
            .collect()
    }

    /// Delivers a message to a copy of its recipient, and returns that copy and its commands.
    /// Returns `None` if the recipient is down.
    pub fn deliver_to_copy(
        &self,
        envelope: &Envelope,
    ) -> Option<(Cow<'_, State<Writes>>, Out<Writes>)> {
        let mut state = Cow::Borrowed(self.nodes[&envelope.dst].state.as_ref()?);
        let mut out = Out::new();
        let _ = Input::Deliver(envelope).run(&self.zab, envelope.dst, &mut state, &mut out);
        Some((state, out))
    }

    /// Describes each server on one line.
    pub fn describe(&self) -> String {
        let line = |(id, node): (&ServerId, &Process)| {
            format!(
                "{id:?} disk {:?} unsaved {} {}\n",
                DurableMark::from(&node.disk),
                node.unsaved.len(),
                match &node.state {
                    None => "down".to_owned(),
                    Some(state) => format!(
                        "committed {} last {} {:?} status {:?}",
                        state.committed(),
                        state.storage().history.last_zxid(),
                        state.role(),
                        state.election.sent.as_ref().map(ToString::to_string)
                    ),
                }
            )
        };
        self.nodes.iter().map(line).collect()
    }
}
