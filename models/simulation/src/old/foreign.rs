//! Faults from outside the ensemble: another ensemble's data, and replayed or forged datagrams.
//!
//! Spec: `spec/verification/simulation.md`.

use super::machine::line;
use super::routes::Route;
use super::{Event, Options, World, run_log};
use keepright_service::replica::State;
use keepright_types::ServerId;
use keepright_zab::EnsembleId;
use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

/// The machine number of an attacker, which runs no server.
pub const ATTACKER: u8 = 99;
/// The time for which another ensemble runs before its data or datagrams are used.
const FOREIGN_RUNTIME: Duration = Duration::from_millis(1800);
/// On average, one in this many datagrams is recorded for replay.
const SAMPLE: u64 = 16;
/// The maximum number of recorded datagrams.
const MAX_RECORDED: usize = 400;

/// Recorded datagrams that can be delivered again much later.
#[derive(Default)]
pub struct Replay(VecDeque<(Route, Vec<u8>)>);

/// Identifies the data of another ensemble.
#[derive(Clone, Copy, Debug)]
pub struct Foreign {
    /// The id of that ensemble.
    ensemble: EnsembleId,
}

impl World {
    /// Records a sample of the datagrams for replay.
    pub(super) fn remember(&mut self, route: Route, datagram: &[u8]) {
        if self.sequence.is_multiple_of(SAMPLE) {
            let Replay(kept) = &mut self.replay;
            kept.push_back((route, datagram.to_vec()));
            if kept.len() > MAX_RECORDED {
                kept.pop_front();
            }
        }
    }

    /// Discards the datagrams of a server whose data is replaced. `spec/extensions/lineage.md`
    /// assumes that no datagram outlives the data of its sender or receiver.
    pub(super) fn forget_datagrams(&mut self, sid: u8) {
        let involves = |route: &Route| route.from == sid || route.to == sid;
        self.replay.0.retain(|(route, _)| !involves(route));
        self.events
            .retain(|event| !matches!(event, Event::Datagram { route, .. } if involves(route)));
    }

    /// Delivers the recorded datagrams again.
    pub(super) fn repeat_datagrams(&mut self) {
        self.note(|| "old datagrams are replayed".to_owned());
        let replay = std::mem::take(&mut self.replay);
        self.inject(replay);
    }

    /// Injects another ensemble's datagrams with this ensemble's addresses, as an attacker without
    /// the key could.
    pub(super) fn forge_datagrams(&mut self) {
        let seed = self.rng.next_u64();
        let replay = run_log::unrecorded(|| {
            let mut other = World::new(seed, &Options::default());
            other.advance(FOREIGN_RUNTIME);
            other.replay
        });
        self.note(|| format!("{} datagrams are forged", replay.0.len()));
        self.inject(replay);
    }

    fn inject(&mut self, Replay(datagrams): Replay) {
        for (route, bytes) in datagrams {
            let after = Duration::from_micros(self.rng.below(500_000));
            if self.machines.contains_key(&route.to) {
                let buffered = false;
                let event = Event::Datagram {
                    route,
                    bytes,
                    buffered,
                };
                self.schedule(after, event);
            }
        }
    }

    /// Gives another ensemble's data to `member` or, at random, to a new server that is configured
    /// to contact this ensemble.
    pub(super) fn add_foreign_server(&mut self, member: u8) {
        let seed = self.rng.next_u64();
        let replaces_member = self.rng.below(2) == 0;
        let copy = self.root.path().join(format!("foreign-{seed}"));
        // Use the same directory layout, so that the server finds the copied data.
        let options = Options {
            logs_apart: Some(self.settings.logs_apart),
            ..Options::default()
        };
        let Some(foreign) = run_log::unrecorded(|| run_foreign_ensemble(seed, &options, &copy))
        else {
            return;
        };
        let sid = if replaces_member && self.is_member(member) {
            member
        } else {
            self.machines.len() as u8 + 1
        };
        self.start_with_foreign_data(sid, &copy, foreign);
    }

    /// Restarts a member or a new server with a copy of another ensemble's data.
    pub(super) fn start_with_foreign_data(&mut self, sid: u8, copy: &Path, foreign: Foreign) {
        self.note(|| format!("server {sid} has the data of another ensemble: {foreign:?}"));
        let members = self.members();
        let own = line(sid, false);
        self.install(sid, &members, &own);
        self.kill(sid);
        self.forget_datagrams(sid);
        let machine = self.machine(sid);
        machine.restore(copy);
        machine.foreign_data = Some(foreign);
        self.limits.foreign.insert(ServerId(u64::from(sid)));
        self.restart_later(sid);
    }

    /// Resets the data of members that hold another ensemble's data, so that they resynchronize.
    pub(super) fn reset_foreign_servers(&mut self) {
        for sid in self.sids() {
            if self.machines[&sid].foreign_data.is_some() && self.is_member(sid) {
                self.note(|| format!("the data of server {sid} is reset"));
                self.kill(sid);
                self.machine(sid).adopt();
                self.restart_later(sid);
            }
        }
    }
}

/// Runs another ensemble for a while, and copies the data of one of its servers.
pub(super) fn run_foreign_ensemble(seed: u64, options: &Options, copy: &Path) -> Option<Foreign> {
    let mut other = World::new(seed, options);
    other.advance(FOREIGN_RUNTIME);
    let machine = other.machines.get(&1)?;
    let state = machine.process.as_ref()?.event_loop.state();
    let ensemble = state.zab().storage().ensemble()?;
    machine.copy_to(copy);
    Some(Foreign { ensemble })
}

impl Foreign {
    /// Checks that a server with another ensemble's data neither serves nor loses that data.
    pub(super) fn check(self, sid: u8, state: &State) -> Result<(), String> {
        let ensemble = state.zab().storage().ensemble();
        if state.serving() {
            return Err(format!("server {sid} serves the data of another ensemble"));
        }
        if ensemble != Some(self.ensemble) {
            return Err(format!(
                "server {sid} lost the data of another ensemble: {ensemble:?}"
            ));
        }
        Ok(())
    }
}
