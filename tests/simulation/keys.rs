//! The keys by which the servers of a run know each other.
//!
//! Spec: `spec/11-simulation.md`, "Faults"; `docs/src/operators/security.md`. What it must never do: draw a number that does not follow from the
//! seed.

use super::operator::Step;
use super::{Event, World};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use peer::channel::{Identity, Random};
use rustls::crypto::{GetRandomFailed, SecureRandom};
use server::rng::Rng;
use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How soon a server sees that the file has changed, at most, in milliseconds.
const NOTICED_MS: u64 = 1000;
/// How long an operator waits after each change of the file.
const PAUSE: Duration = Duration::from_secs(2);

/// The numbers of handshakes.
pub const RANDOM: Random = &Draws;

thread_local! {
    static CHANCE: RefCell<Rng> = RefCell::new(Rng::new(0));
}

#[derive(Debug)]
struct Draws;

impl SecureRandom for Draws {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        CHANCE.with_borrow_mut(|rng| bytes.fill_with(|| rng.next_u64() as u8));
        Ok(())
    }
}

/// From now on they follow from this seed.
pub fn follow(seed: u64) {
    CHANCE.set(Rng::new(seed));
}

/// The file with the keys of an ensemble that has its directories here.
pub fn file(root: &Path) -> PathBuf {
    root.join("ensemble.key")
}

impl World {
    /// Writes the file with the keys of all servers.
    pub(super) fn write_keys(&mut self, keys: Vec<u8>) {
        let lines = keys.iter().map(|key| BASE64_STANDARD.encode([*key; 32]));
        let text = lines.collect::<Vec<_>>().join("\n");
        fs::write(file(self.root.path()), text).expect("the directory of a run can be written");
        self.keys = keys;
    }

    /// The file changes on all servers, and each sees it soon.
    pub(super) fn change_keys(&mut self, keys: Vec<u8>) {
        self.write_keys(keys);
        for sid in self.sids() {
            let after = Duration::from_millis(self.rng.below(NOTICED_MS));
            self.later(after, Event::Keys(sid));
        }
    }

    pub(super) fn on_keys(&mut self, sid: u8) {
        if let Some(rest) = self.is_still(sid) {
            return self.later(rest, Event::Keys(sid));
        }
        let Some(proof) = self.machines[&sid].configure().peers.credentials else {
            return;
        };
        match Identity::load(&proof, RANDOM) {
            Ok(identity) => self.turn(sid, |server| {
                let now = server.io.now;
                server.edge.transport.set_identity(now, identity);
            }),
            Err(error) => self.fail(error),
        }
    }

    /// Begins to replace the key while the servers run: all of them believe the new one before any uses it, and use it before the old one goes.
    pub(super) fn replace_key(&mut self) {
        let new = self.keys.iter().max().map_or(0, |key| key.wrapping_add(1));
        let files = [
            [&self.keys[..], &[new]].concat(),
            [&[new], &self.keys[..]].concat(),
            vec![new],
        ];
        self.instruct(
            files
                .into_iter()
                .flat_map(|keys| [Step::Keys(keys), Step::Wait(PAUSE)]),
        );
    }
}
