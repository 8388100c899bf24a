//! The checks that follow each step of a cluster, and the witnesses that show their relevance.

use super::{Cluster, Effects, Event};
use keepright_properties::invariants::{self, Ensemble};
use keepright_properties::{Writes, refinement};
use keepright_zab::State;

/// The witnesses that require a reconfiguration. Only `reconfiguration.rs` and the walks reach
/// them.
pub const RECONFIG_WITNESSES: [&str; 2] = ["reconfiguration_delivered", "membership_activated"];
/// The witness that requires a standalone server. Only `lineage.rs` reaches it.
pub const STANDALONE_WITNESS: &str = "peer_rejected";
/// The witness that requires a replaced disk. The models `replaced` and `lifecycle` reach it.
pub const RECOVERY_WITNESS: &str = "recovering_voter_caught_up";
/// The witness that only the model `joining` records.
pub const JOINING_WITNESS: &str = "leader_dispensable";

/// Returns the ids of the witnesses of all checked invariants, without those in `except`.
pub fn witnesses_except(except: &[&str]) -> Vec<&'static str> {
    let all = invariants::general::<Writes>();
    let ids = all.iter().map(|invariant| invariant.witness_id);
    ids.filter(|id| !except.contains(id)).collect()
}

impl Cluster {
    /// Disables the invariants of the ensemble, for a test that forges disks or messages.
    pub fn ignore_invariants(&mut self) {
        self.invariants.clear();
    }

    /// Removes the witnesses that hold in the current state from `missing`.
    pub fn remove_witnessed(&self, missing: &mut Vec<&'static str>) {
        self.observe(|ensemble| {
            missing.retain(|id| {
                let invariant = self.invariants.iter().find(|it| it.witness_id == *id);
                !(invariant.expect("the witness is known").witness)(ensemble)
            });
        });
    }

    /// Returns the ids of the witnesses that hold in the current state.
    pub fn witnessed(&self) -> Vec<&'static str> {
        self.observe(|ensemble| {
            let found = self.invariants.iter().filter(|i| (i.witness)(ensemble));
            found.map(|i| i.witness_id).collect()
        })
    }

    /// Records and checks the step of a server that was in the state `before`.
    pub(super) fn check(
        &mut self,
        event: &Event,
        before: Option<&State<Writes>>,
        effects: &Effects,
    ) {
        let id = event.server();
        if self.checks_refinement {
            self.check_refinement(event, before, effects);
        }
        if let (Some(before), Some(after)) = (before, &self.nodes[&id].state) {
            let sent = Vec::from_iter(effects.sent.iter().map(|it| (it.dst, &it.message)));
            self.record.left_behind |= invariants::leaves_behind(&self.zab, before, after, &sent);
        }
        // Without a change, a message affects the invariants only through this flag.
        if self.invariants.is_empty() || !(effects.changed || self.record.sent_before_durable) {
            return;
        }
        if let Some(after) = &self.nodes[&id].state {
            self.record.observe(id, before, after);
        }
        let violations: Vec<_> = self.observe(|ensemble| {
            let violations = self.invariants.iter().filter(|it| !it.holds(ensemble));
            violations.map(|it| it.id).collect()
        });
        match &mut self.violated {
            Some(violated) => violated.extend(violations),
            None => assert!(
                violations.is_empty(),
                "{event:?} violates {violations:?}\n{}",
                self.describe()
            ),
        }
    }

    fn check_refinement(&self, event: &Event, before: Option<&State<Writes>>, effects: &Effects) {
        let id = event.server();
        let node = &self.nodes[&id];
        let Some(after) = &node.state else { return };
        let taken = refinement::Step {
            zab: &self.zab,
            id,
            disk: &node.disk,
            before,
            received: match event {
                Event::Deliver(envelope) => Some((envelope.src, &envelope.message)),
                _ => None,
            },
            after,
            saves: &Vec::from_iter(&effects.saved),
            sent: &Vec::from_iter(effects.sent.iter().map(|it| (it.dst, &it.message))),
        };
        assert_eq!(taken.check(), Ok(()), "{event:?}");
    }

    fn observe<R>(&self, look: impl FnOnce(&Ensemble<'_, Writes>) -> R) -> R {
        let servers: Vec<_> = self
            .nodes
            .iter()
            .map(|(id, node)| invariants::Server {
                id: *id,
                disk: &node.disk,
                state: node.state.as_ref(),
            })
            .collect();
        look(&Ensemble {
            zab: &self.zab,
            servers: &servers,
            record: &self.record,
        })
    }
}
