//! Interns servers and messages and caches their steps. Many ghost states share the same servers
//! and messages.

use crate::Writes;
use crate::state::{Datagram, Server};
use crate::step::{Disks, Input, taken};
use crate::universe::Universe;
use foldhash::fast::RandomState;
use indexmap::IndexSet;
use std::collections::HashMap;
use std::sync::Arc;
use verification::invariants;
use zab::Zab;

/// The index of an interned server or message.
pub type Number = u32;

/// The interned servers and messages of one thread, with their steps.
pub struct StepCache {
    pub zab: Zab<Writes>,
    pub universe: Universe,
    servers: IndexSet<Server, RandomState>,
    datagrams: IndexSet<Datagram, RandomState>,
    /// The computed steps, keyed by server and input.
    steps: HashMap<(Number, Input<Number>), Option<Arc<Step>>, RandomState>,
}

/// The result of a step.
#[derive(Clone, Debug)]
pub struct Step {
    pub after: Number,
    pub sent: Vec<Number>,
    /// Whether a leader failed to send a synchronized follower a proposal or the commit point.
    pub leaves_behind: bool,
    /// Whether the server sent a message that depends on data that is not durable yet.
    pub sends_too_early: bool,
}

impl StepCache {
    pub fn new(zab: Zab<Writes>, universe: Universe) -> Self {
        Self {
            zab,
            universe,
            servers: IndexSet::default(),
            datagrams: IndexSet::default(),
            steps: HashMap::default(),
        }
    }

    pub fn server(&self, number: Number) -> &Server {
        &self.servers[number as usize]
    }

    pub fn datagram(&self, number: Number) -> &Datagram {
        &self.datagrams[number as usize]
    }

    pub fn number_of(&mut self, server: Server) -> Number {
        self.servers.insert_full(server).0 as Number
    }

    pub fn number_of_datagram(&mut self, datagram: Datagram) -> Number {
        self.datagrams.insert_full(datagram).0 as Number
    }

    /// Returns the step that an input causes, or `None` if the input has no effect.
    pub fn step(&mut self, server: Number, input: Input<Number>) -> Option<Arc<Step>> {
        if let Some(known) = self.steps.get(&(server, input)) {
            return known.clone();
        }
        let step = self.new_step(server, input).map(Arc::new);
        self.steps.insert((server, input), step.clone());
        step
    }

    fn new_step(&mut self, number: Number, input: Input<Number>) -> Option<Step> {
        let before = &self.servers[number as usize];
        let input = input.map(|datagram| &self.datagrams[datagram as usize]);
        let disks = if self.universe.pending_saves {
            Disks::Slow
        } else {
            Disks::Fast
        };
        let mut outcome = taken(&self.zab, before, input, disks)?;
        if self.universe.snapshots {
            outcome.drop_refuse_messages();
        }
        let disk = &outcome.server.disk;
        let mut sent = outcome.sent.iter();
        let sends_too_early = !sent.all(|sent| invariants::is_durable(disk, &sent.message));
        let (before, after) = (&before.state, &outcome.server.state);
        let sent: Vec<_> = outcome.sent.iter().map(|d| (d.dst, &d.message)).collect();
        let leaves_behind = invariants::leaves_behind(&self.zab, before, after, &sent);
        let sent = outcome.sent.into_iter();
        let mut sent: Vec<_> = sent.map(|sent| self.number_of_datagram(sent)).collect();
        sent.sort_unstable();
        sent.dedup();
        let after = self.number_of(outcome.server);
        let is_idle = after == number && sent.is_empty();
        (!is_idle).then_some(Step {
            after,
            sent,
            leaves_behind,
            sends_too_early,
        })
    }
}
