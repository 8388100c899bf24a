//! What does not belong to the ensemble: data of another one, and datagrams of processes that are gone.
//!
//! Spec: `spec/11-simulation.md`, "Faults". What it must never do: let a server of the ensemble forget anything by itself.

use super::machine::line;
use super::{Event, Options, World, story};
use service::replica::State;
use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;
use types::EpochId;

/// How long another ensemble works before a server of it gets among ours.
const ELSEWHERE: Duration = Duration::from_millis(1800);
/// Of so many datagrams one is kept.
const SAMPLE: u64 = 16;
/// How many are kept.
const KEPT: usize = 400;

/// Datagrams that may come once more, long after they were sent.
#[derive(Default)]
pub struct Echo(VecDeque<(u8, u8, Vec<u8>)>);

/// The data of another ensemble.
#[derive(Clone, Copy, Debug)]
pub struct Foreign {
    /// Who has founded it.
    founding: EpochId,
}

impl World {
    /// Keeps a datagram in mind, perhaps.
    pub(super) fn remember(&mut self, from: u8, to: u8, datagram: &[u8]) {
        if self.sequence.is_multiple_of(SAMPLE) {
            let Echo(kept) = &mut self.echo;
            kept.push_back((from, to, datagram.to_vec()));
            if kept.len() > KEPT {
                kept.pop_front();
            }
        }
    }

    /// No datagram outlives the data of its sender or its receiver: `spec/10-lineage.md`, "A disk that forgets".
    pub(super) fn forget_datagrams(&mut self, sid: u8) {
        self.echo
            .0
            .retain(|(from, to, _)| *from != sid && *to != sid);
    }

    /// Old datagrams arrive again.
    pub(super) fn repeat_datagrams(&mut self) {
        self.note(|| "datagrams of long ago come once more".to_owned());
        let echo = std::mem::take(&mut self.echo);
        self.throw_in(echo);
    }

    /// Somebody without the key sends what another ensemble says to itself, as if it came from this one.
    pub(super) fn forge_datagrams(&mut self) {
        let seed = self.rng.next_u64();
        let echo = story::aside(|| {
            let mut other = World::new(seed, &Options::default());
            other.go(ELSEWHERE);
            other.echo
        });
        self.note(|| format!("{} datagrams are forged", echo.0.len()));
        self.throw_in(echo);
    }

    fn throw_in(&mut self, Echo(datagrams): Echo) {
        for (from, to, bytes) in datagrams {
            let after = Duration::from_micros(self.rng.below(500_000));
            if self.machines.contains_key(&to) {
                let buffered = false;
                let event = Event::Datagram {
                    from,
                    to,
                    bytes,
                    buffered,
                };
                self.later(after, event);
            }
        }
    }

    /// A member comes back with the data of another ensemble; or one of another ensemble, at an address of its own, takes this one for its own.
    pub(super) fn bring_stranger(&mut self, member: u8) {
        let (seed, takes_place) = (self.rng.next_u64(), self.rng.below(2) == 0);
        let copy = self.root.path().join(format!("stranger-{seed}"));
        // Its data lie where a server of this ensemble looks for its own.
        let options = Options {
            logs_apart: Some(self.settings.logs_apart),
            ..Options::default()
        };
        let Some(foreign) = story::aside(|| found_elsewhere(seed, &options, &copy)) else {
            return;
        };
        let sid = match takes_place && self.is_member(member) {
            true => member,
            false => self.machines.len() as u8 + 1,
        };
        self.let_stranger_in(sid, &copy, foreign);
    }

    /// A server, be it a member or a new one, starts with a copy of the data of another ensemble.
    pub(super) fn let_stranger_in(&mut self, sid: u8, copy: &Path, foreign: Foreign) {
        self.note(|| format!("server {sid} has the data of another ensemble: {foreign:?}"));
        let (members, own) = (self.members(), line(sid, false));
        self.install(sid, &members, &own);
        self.kill(sid);
        self.forget_datagrams(sid);
        let machine = self.machine(sid);
        machine.restore(copy);
        machine.stranger = Some(foreign);
        self.restart_later(sid);
    }

    /// Members that have the data of another ensemble get those of this one.
    pub(super) fn adopt_strangers(&mut self) {
        for sid in self.sids() {
            if self.machines[&sid].stranger.is_some() && self.is_member(sid) {
                self.note(|| format!("the data of server {sid} are put aside"));
                self.kill(sid);
                self.machine(sid).adopt();
                self.restart_later(sid);
            }
        }
    }
}

/// Lets another ensemble work for a while, and copies the data of one of its servers.
pub(super) fn found_elsewhere(seed: u64, options: &Options, copy: &Path) -> Option<Foreign> {
    let mut other = World::new(seed, options);
    other.go(ELSEWHERE);
    let machine = other.machines.get(&1)?;
    let state = machine.process.as_ref()?.event_loop.state();
    let founding = state.zab().storage().lineage.records().first()?.id;
    machine.copy_to(copy);
    Some(Foreign { founding })
}

impl Foreign {
    /// Who has the data of another ensemble serves nobody, and nothing of them is lost.
    pub(super) fn judge(self, sid: u8, state: &State) -> Result<(), String> {
        let lineage = &state.zab().storage().lineage;
        let founding = lineage.records().first().map(|term| term.id);
        match state.serving() {
            true => Err(format!(
                "server {sid} has the data of another ensemble, and serves"
            )),
            false if founding != Some(self.founding) => Err(format!(
                "the data of another ensemble that server {sid} had are gone: {founding:?}"
            )),
            false => Ok(()),
        }
    }
}
