//! Verifies the assumption of the symmetry reduction for each step.
//!
//! Spec: `spec/verification/zab-models.md`.

use super::action::Action;
use super::model::Environment;
use super::state::{Budget, CachedProcess, Step};
use keepright_engine::search::intern::Interned;
use keepright_properties::symmetry::{Names, Rename};

impl Environment {
    /// Verifies that each permutation of a server and its `action` results in the permuted `step`.
    ///
    /// # Panics
    /// Panics if one does not, because the search would then skip states.
    pub(super) fn verify_symmetry(
        &self,
        before: Interned<CachedProcess>,
        budget: &Budget,
        action: Action,
        step: Option<&Step>,
    ) {
        let renamings = &self.renamings;
        let key = |index: usize, image: Action| {
            (before.images()[index], image.key(image.server(), budget))
        };
        if renamings.len() == 1 || renamings.verified.find(key(0, action)).is_some() {
            return;
        }
        let mut keys = Vec::new();
        for index in 1..renamings.len() {
            let names = |id| renamings.name(index, id);
            let image = self.renamed_action(action, &names);
            let renamed = key(index, image);
            // Two permutations with the same input differ by one that leaves the input unchanged,
            // and all of those are verified.
            if renamed != key(0, action) && keys.contains(&renamed) {
                continue;
            }
            keys.push(renamed);
            let found = self.local_step(&before.process.renamed(&names), budget, image);
            let is_image = match (step, &found) {
                (Some(step), Some(found)) => is_renamed(step, found, &names),
                (step, found) => step.is_none() && found.is_none(),
            };
            assert!(
                is_image,
                "the steps \"{action:?}\" and \"{image:?}\" differ in more than server ids, so \
                 the symmetry reduction is not valid. If a new field contains an id, rename it in \
                 models/properties/src/symmetry.rs. If a handler depends on the order of ids, \
                 repeat this search with `check run`, its bounds and --unreduced"
            );
        }
        for key in keys.into_iter().chain([key(0, action)]) {
            renamings.verified.get(key, || ());
        }
    }

    fn renamed_action(&self, mut action: Action, names: Names<'_>) -> Action {
        match &mut action {
            Action::Deliver(envelope) => {
                *envelope = self.intern_envelopes([envelope.renamed(names)].into())[0];
            }
            Action::Elect {
                server,
                leader: peer,
            }
            | Action::PeerTimeout { server, peer } => {
                *server = names(*server);
                *peer = names(*peer);
            }
            Action::Flush(server)
            | Action::Finalize(server)
            | Action::Write(server)
            | Action::Timeout(server)
            | Action::Expire { server, .. }
            | Action::Crash { server, .. }
            | Action::DiskError { server, .. }
            | Action::Wipe(server)
            | Action::Alone(server)
            | Action::Restart(server)
            | Action::Snapshot(server)
            | Action::Heartbeat(server)
            | Action::Delay(server) => *server = names(*server),
            Action::Links { .. } | Action::Report { .. } | Action::Contact { .. } => {
                unreachable!("only the models with the real election have this action")
            }
            Action::Outage(_) | Action::Discover { .. } | Action::Replicate { .. } => {
                unreachable!("this action consists of several steps")
            }
        }
        action
    }
}

/// Returns whether `image` is `step` with other server ids. The order of messages is irrelevant.
fn is_renamed(step: &Step, image: &Step, names: Names<'_>) -> bool {
    let findings = |it: &Step| {
        let is_refined = it.unrefined.0.is_none();
        (
            it.sent_before_durable,
            it.broke_promise,
            it.left_behind,
            is_refined,
        )
    };
    let sent = Vec::from_iter(step.sent.iter().map(|it| it.renamed(names)));
    step.process.renamed(names) == image.process
        && findings(step) == findings(image)
        && sent.iter().all(|it| image.sent.contains(it))
        && image.sent.iter().all(|it| sent.contains(it))
}
