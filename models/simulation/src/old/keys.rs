//! The ensemble keys of simulated servers.
//!
//! Spec: `spec/verification/simulation.md`.

use super::operator::Step;
use super::{Event, World};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keepright_server::peer::identity::Identity;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The maximum time until a server notices a change of the key file.
const NOTICED_MS: u64 = 1000;
/// The time that the operator waits after each change of the key file.
const PAUSE: Duration = Duration::from_secs(2);

/// Returns the path of the key file of the ensemble under `root`.
pub fn file(root: &Path) -> PathBuf {
    root.join("ensemble.key")
}

impl World {
    /// Writes the key file that all servers share.
    pub(super) fn write_keys(&mut self, keys: Vec<u8>) {
        let lines = keys.iter().map(|key| BASE64_STANDARD.encode([*key; 32]));
        let text = lines.collect::<Vec<_>>().join("\n");
        fs::write(file(self.root.path()), text).expect("the run directory is writable");
        self.keys = keys;
    }

    /// Changes the key file, and schedules a reload on each server.
    pub(super) fn change_keys(&mut self, keys: Vec<u8>) {
        self.write_keys(keys);
        for sid in self.sids() {
            let after = Duration::from_millis(self.rng.below(NOTICED_MS));
            self.schedule(after, Event::Keys(sid));
        }
    }

    pub(super) fn on_keys(&mut self, sid: u8) {
        if let Some(rest) = self.remaining_pause(sid) {
            return self.schedule(rest, Event::Keys(sid));
        }
        match Identity::load(&self.machines[&sid].configure()) {
            Ok(identity) => self.iterate(sid, |server| {
                server.link_layer.transport().set_identity(identity);
            }),
            Err(error) => self.fail(error.to_string()),
        }
    }

    /// Starts a key rotation: all servers first accept the new key, then use it, and finally drop
    /// the old key.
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
