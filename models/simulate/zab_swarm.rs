//! Random walks over the Zab models.

use super::rng::Rng;
use super::swarm::{EventKind, Goals, Labels, RandomWalk, Swarm, kinds};
use crate::mutants::cases;
use crate::zab::action::CrashOutcome;
use crate::zab::bounds::{Bounds, Reconfiguration, Weights};
use crate::zab::catalogue::Spec;
use crate::zab::faults;
use crate::zab::model::{Action, Disks, Environment, Setting};
use crate::zab::state::World;
use smallvec::smallvec;
use types::ServerId;
use verification::Mutant;
use zab::{Elections, Message, State};

kinds! {
    step Notification: "Notification arrives",
    step FollowerInfo: "FollowerInfo arrives",
    step NewEpoch: "NewEpoch arrives",
    step AckEpoch: "AckEpoch arrives",
    step Sync: "Sync arrives",
    step NewLeader: "NewLeader arrives",
    step Propose: "Propose arrives",
    step Ack: "Ack arrives",
    step Commit: "Commit arrives",
    step Inform: "Inform arrives",
    step Fetch: "Fetch arrives",
    step Reject: "Reject arrives",
    step Flush: "a save becomes durable",
    step Elect: "the election oracle picks a leader",
    step Contact: "a server learns whether a peer has data",
    step Finalize: "a server ends its election",
    step Write: "a client writes",
    step Restart: "a server starts",
    step Snapshot: "a server takes a snapshot",
    step Heartbeat: "a server sends a heartbeat",
    fault Timeout: "a server times out",
    fault PeerTimeout: "a leader loses a peer",
    fault Links: "a server's links change",
    fault Crash: "a server crashes",
    fault Outage: "all servers crash at once",
    fault DiskError: "a disk fails",
    fault Wipe: "a disk is lost",
    fault Alone: "a server runs alone",
}

/// Generates one kind of Zab model with random bounds.
pub struct ZabSwarm {
    pub spec: &'static Spec,
    pub mutant: Mutant,
    /// The ids of the invariants to check.
    pub invariants: Vec<&'static str>,
}

impl Swarm for ZabSwarm {
    type Model = Environment;

    fn draw(&self, rng: &mut Rng) -> Environment {
        self.model(draw_bounds(rng), rng)
    }

    fn draw_for_crash_points(&self, rng: &mut Rng) -> Option<Environment> {
        if self.spec.setting.election_alone {
            return None;
        }
        // Many leader changes and outages, in the smallest ensemble in which a server can lag
        // behind.
        let bounds = Bounds {
            outages: 30,
            ..Bounds::new(3, 60, 60, rng.few(10)).with_pending_saves()
        };
        Some(self.model(bounds, rng))
    }
}

impl Labels for ZabSwarm {
    fn kinds(&self) -> &'static [EventKind] {
        KINDS
    }

    fn expects(&self, kind: usize) -> bool {
        let Setting {
            election_alone,
            elections,
            disks,
            links,
            ..
        } = self.spec.setting;
        match EVENTS[kind] {
            Event::Timeout | Event::Crash | Event::Outage | Event::Restart => true,
            Event::Reject | Event::Alone => disks == Disks::UsedAlone,
            Event::Contact => self.spec.setting.bootstrap.is_some(),
            Event::Links => links,
            Event::Fetch => self.spec.setting.flow_control,
            Event::Notification | Event::Finalize => elections == Elections::Held,
            Event::Elect => elections != Elections::Held,
            _ if election_alone => false,
            Event::PeerTimeout => !links,
            Event::Inform => disks == Disks::Intact,
            Event::Wipe => disks != Disks::UsedAlone,
            _ => true,
        }
    }

    fn goals(&self) -> &'static [&'static str] {
        if self.spec.setting.election_alone {
            &["simultaneous leaders"]
        } else {
            &[
                "epochs with an established leader",
                "transactions committed",
            ]
        }
    }
}

impl ZabSwarm {
    fn model(&self, bounds: Bounds, rng: &mut Rng) -> Environment {
        let bounds = self.for_disk_model(bounds, rng);
        let setting = Setting {
            symmetry: false, // A walk never compares states.
            ..self.spec.setting
        };
        cases::environment(setting, bounds, self.mutant, &self.invariants, true)
    }

    /// Adapts `bounds` to a model in which the disks of voters are replaced or used standalone.
    /// Such a model has a fixed membership without observers.
    fn for_disk_model(&self, bounds: Bounds, rng: &mut Rng) -> Bounds {
        let wipes = match self.spec.setting.disks {
            Disks::Intact => return bounds,
            Disks::Replaced => 1 + rng.few(3),
            Disks::UsedAlone => 1,
        };
        Bounds {
            servers: bounds.servers.max(3),
            observers: 0,
            wipes,
            malformed_votes: 0,
            reconfigure: None,
            ..bounds
        }
    }
}

/// Draws the bounds of a normal run.
///
/// Most ensembles are small, because there faults affect a quorum soonest. A quarter of the runs
/// have at most one kind of fault besides timeouts. In the other runs, each kind is disabled with
/// probability 1/2. Some runs are long.
fn draw_bounds(rng: &mut Rng) -> Bounds {
    let servers = *rng.pick(&[2, 3, 3, 3, 3, 3, 4, 4, 5, 5]);
    let observers = *rng.pick(&[0, 0, 0, 1, 2]);
    let length = *rng.pick(&[1, 1, 2, 4]);
    let only = rng.one_in(4).then(|| rng.below(FAULT_KINDS + 2));
    let mut fault = |number: u64, most: u8| match only {
        Some(only) if only == number => most * 2,
        Some(_) => 0,
        None if rng.one_in(2) => 0,
        None => rng.few(most * length),
    };
    let (crashes, outages, disk_errors) = (fault(0, 12), fault(1, 4), fault(2, 6));
    let (wipes, link_failures) = (fault(3, 4), fault(4, 8));
    // Without timeouts, a run cannot recover from a failed election, so few runs have none.
    let timeouts = if rng.one_in(8) {
        0
    } else {
        1 + rng.few(20 * length)
    };
    let pending_saves = rng.one_in(2);
    let mut bounds = Bounds {
        servers,
        observers,
        writes: rng.few(20 * length),
        timeouts,
        crashes,
        outages,
        disk_errors,
        wipes,
        link_failures,
        snapshots: if rng.one_in(2) {
            0
        } else {
            rng.few(6 * length)
        },
        pending_saves,
        malformed_votes: u8::from(rng.one_in(8)),
        unreduced: rng.one_in(2), // Half of the runs do not rely on the reductions.
        por: false,
        weights: Weights::EQUAL,
        reconfigure: None,
        batches: false,
        max_counter: *rng.pick(&[1, 3, u32::MAX, u32::MAX, u32::MAX, u32::MAX]),
    };
    if bounds.writes > 0 && rng.one_in(6) {
        let write = 1 + rng.below(bounds.writes.min(4).into()) as u8;
        let first = 1 + rng.below(4) as u8;
        let last = first + rng.below(3) as u8;
        bounds.reconfigure = Some(Reconfiguration::of_range(write, first, last));
        bounds.wipes = 0; // Wipes apply only to servers that never vote.
    }
    // With many servers and pending saves, an outage has too many outcomes for the explorer to
    // list.
    if pending_saves && bounds.size() > 4 {
        bounds.outages = 0;
    }
    bounds
}

/// The number of kinds of fault, excluding timeouts.
const FAULT_KINDS: u64 = 5;

impl RandomWalk for Environment {
    fn kind(action: &Action) -> usize {
        let name = match action {
            Action::Deliver(envelope) => match envelope.message {
                Message::Notification(_) | Message::Notice(_) => Event::Notification,
                Message::FollowerInfo(_) => Event::FollowerInfo,
                Message::NewEpoch(_) => Event::NewEpoch,
                Message::AckEpoch(_) => Event::AckEpoch,
                Message::Sync(_) => Event::Sync,
                Message::NewLeader(_) => Event::NewLeader,
                Message::Propose(_) => Event::Propose,
                Message::Ack(_) => Event::Ack,
                Message::Commit(_) => Event::Commit,
                Message::Inform(_) => Event::Inform,
                Message::Fetch(_) => Event::Fetch,
                Message::Reject(_) => Event::Reject,
            },
            Action::Flush(_) => Event::Flush,
            Action::Elect { .. } | Action::Discover { .. } => Event::Elect,
            Action::Contact { .. } => Event::Contact,
            Action::Finalize(_) => Event::Finalize,
            Action::Write(_) => Event::Write,
            Action::Timeout(_) => Event::Timeout,
            Action::PeerTimeout { .. } => Event::PeerTimeout,
            Action::Links { .. } | Action::Delay(_) | Action::Report { .. } => Event::Links,
            Action::Crash { .. } => Event::Crash,
            Action::Outage(_) => Event::Outage,
            Action::DiskError { .. } => Event::DiskError,
            Action::Wipe(_) => Event::Wipe,
            Action::Alone(_) => Event::Alone,
            Action::Restart(_) => Event::Restart,
            Action::Snapshot(_) => Event::Snapshot,
            Action::Heartbeat(_) | Action::Replicate { .. } => Event::Heartbeat,
        };
        name as usize
    }

    fn parties(action: &Action) -> [u8; 2] {
        match *action {
            Action::Deliver(envelope) => [envelope.dst.0 as u8, envelope.src.0 as u8],
            Action::Elect { server, leader } => [server.0 as u8, leader.0 as u8],
            Action::PeerTimeout { server, peer } => [server.0 as u8, peer.0 as u8],
            Action::Outage(_) => [0, 0],
            _ => [action.server().0 as u8, 0],
        }
    }

    fn message(action: &Action) -> Option<u32> {
        match action {
            Action::Deliver(envelope) => Some(envelope.number()),
            _ => None,
        }
    }

    fn enabled(&self, world: &World, rng: &mut Rng, actions: &mut Vec<Action>) {
        self.actions_of_servers(world, actions);
        let outage = faults::random_outage(self, world, |count| rng.below(count as u64) as usize);
        actions.extend(outage.map(Action::Outage));
    }

    fn is_possible(&self, world: &World, action: &Action) -> bool {
        if let Action::Outage(remains) = action {
            return faults::is_possible_outage(self, world, *remains);
        }
        let mut all = Vec::new();
        self.actions_of_servers(world, &mut all);
        all.contains(action)
    }

    /// A crash point is a crash or an outage that keeps only part of the saves with which a server
    /// adopts an epoch.
    fn is_crash_point(&self, world: &World, action: &Action) -> bool {
        let interrupts_adoption = |(server, left): (ServerId, CrashOutcome)| {
            let process = world.server(server);
            let mut epochs = process.unsaved.iter().map(|save| save.current_epoch);
            epochs.any(|epoch| epoch != process.disk.current_epoch)
                && (1..process.unsaved.len()).contains(&usize::from(left.kept))
        };
        match *action {
            Action::Outage(outage) => outage.of_servers().any(interrupts_adoption),
            Action::Crash { server, left } => interrupts_adoption((server, left)),
            _ => false,
        }
    }

    fn goals(&self, world: &World) -> Goals {
        if self.setting.election_alone {
            let leads = |id: &ServerId| world.state(*id).is_some_and(State::is_leading);
            return smallvec![world.ids().filter(leads).count() as u64];
        }
        let record = world.record.get();
        smallvec![record.leaders.len() as u64, record.delivered.len() as u64]
    }
}
