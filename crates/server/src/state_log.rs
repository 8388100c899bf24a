//! Logs each change of a server's role, epoch and quorum once, together with its cause.
//!
//! Spec: `spec/server/monitoring.md`.

use keepright_service::digest::Mismatch;
use keepright_service::replica::State;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, ServerId};
use keepright_zab::{Divergence, ElectionReason, EnsembleId, Gap, Role, Search, StepOutcome};
use std::collections::BTreeMap;
use tracing::field::display;

/// Remembers what has been logged, so that only changes produce new lines.
#[derive(Default)]
pub struct StateLogger {
    me: ServerId,
    ensemble: Option<EnsembleId>,
    /// The servers that were last logged as silent, and as having data.
    search: (ServerSet, ServerSet),
    role: Option<RoleSummary>,
    /// The reason for the first election that has not been logged.
    election_reason: Option<ElectionReason>,
    /// The reason why this server last lost a working leader.
    pub(crate) last_election: Option<ElectionReason>,
    /// The peers whose histories have diverged from this server's.
    diverged: BTreeMap<ServerId, Divergence>,
    /// The digest mismatch between this server's tree and the ensemble's, if there is one.
    mismatch: Option<Mismatch>,
    read_only: bool,
    is_corrupt: bool,
}

/// The part of the protocol state whose changes are logged.
#[derive(Clone, PartialEq, Eq)]
struct RoleSummary {
    leader: Option<ServerId>,
    serving: bool,
    epoch: Option<Epoch>,
    /// While LOOKING: the server that this server votes for.
    vote: Option<ServerId>,
    /// While LOOKING: the other servers with the same vote. While LEADING: the synchronized
    /// learners.
    supporters: ServerSet,
}

impl RoleSummary {
    fn new(me: ServerId, state: &State) -> Self {
        let zab = state.zab();
        let (vote, mut supporters) = match zab.role() {
            Role::Looking => {
                let vote = zab.candidate();
                (vote, vote.map(|it| zab.supporters(it)).unwrap_or_default())
            }
            Role::Following(_) => (None, ServerSet::EMPTY),
            Role::Leading(_) => (None, zab.learners()),
        };
        supporters.remove(me);
        Self {
            leader: zab.leader(me),
            serving: state.serving(),
            epoch: zab.epoch(),
            vote,
            supporters,
        }
    }

    /// Returns the epoch that this server left without stepping down as the leader. That happens
    /// when the epoch runs out of zxids.
    fn exhausted_epoch(self, me: ServerId, next: Self) -> Option<Epoch> {
        let still_leads = self.leader == Some(me) && next.leader == Some(me);
        self.epoch
            .filter(|epoch| still_leads && next.epoch > Some(*epoch))
    }
}

impl StateLogger {
    pub fn new(me: ServerId) -> Self {
        Self {
            me,
            ..Self::default()
        }
    }

    /// Logs an ignored input, or records why an election started. `input` describes the input.
    pub fn on_step_outcome(&mut self, outcome: StepOutcome, input: &str) {
        match outcome {
            StepOutcome::Handled => {}
            StepOutcome::Ignored(reason) => tracing::debug!(%input, %reason, "ignored input"),
            StepOutcome::StartedElection(reason) => {
                self.election_reason.get_or_insert(reason);
            }
        }
    }

    /// Logs everything that has changed since the last call.
    pub fn log_changes(&mut self, state: &State) {
        self.log_ensemble(state);
        self.log_search(state.zab().search());
        self.log_mismatch(state);
        self.log_divergence(state);
        self.log_repair(state);
        let was_read_only = std::mem::replace(&mut self.read_only, state.service().is_read_only());
        if self.read_only && !was_read_only {
            // Scripts search for this line, which is ZooKeeper's.
            tracing::info!("Read-only server started");
        }
        self.log_role(state);
    }

    /// Logs the ensemble id at startup, or as soon as it is binding.
    fn log_ensemble(&mut self, state: &State) {
        let ensemble = state.zab().storage().ensemble();
        if std::mem::replace(&mut self.ensemble, ensemble) != ensemble
            && let Some(ensemble) = ensemble
        {
            tracing::info!(%ensemble, "data belongs to ensemble");
        }
    }

    /// Logs why an empty server does not start an ensemble.
    fn log_search(&mut self, search: Option<Search>) {
        let (silent, with_data) = match search {
            Some(Search::Running { left, silent }) if left.listen.is_zero() => {
                (silent, ServerSet::EMPTY)
            }
            Some(Search::Found(servers)) => (ServerSet::EMPTY, servers),
            Some(Search::Running { .. } | Search::NothingFound) | None => Default::default(),
        };
        let before = std::mem::replace(&mut self.search, (silent.clone(), with_data.clone()));
        if !silent.is_empty() && silent != before.0 {
            // The servers of a new ensemble start at different times. A long wait has its own
            // warning.
            tracing::info!(
                servers = %list(&silent),
                hint = "start these servers; to start a new ensemble without them, create the file \
                        `initialize` in each running server's dataDir and restart it, or lower \
                        bootstrapWait",
                "data directory is empty; waiting for servers that may have data"
            );
        }
        // This is normal for the last servers of a first start, so it suggests no recovery.
        if !with_data.is_empty() && before.1.is_empty() {
            tracing::info!(
                servers = %list(&with_data),
                hint = "if this server does not join, check that its zoo.cfg lists all members",
                "found an existing ensemble; not starting a new one"
            );
        }
    }

    fn log_role(&mut self, state: &State) {
        let summary = RoleSummary::new(self.me, state);
        let election_reason = self.election_reason.take();
        if self.role == Some(summary.clone()) && election_reason.is_none() {
            return;
        }
        let previous = self.role.replace(summary.clone());
        if election_reason.is_some() && previous.as_ref().is_some_and(|it| it.serving) {
            self.last_election.clone_from(&election_reason);
        }
        let exhausted =
            previous.and_then(|previous| previous.exhausted_epoch(self.me, summary.clone()));
        let reason = election_reason
            .map(|reason| reason.to_string())
            .or(exhausted.map(|epoch| format!("epoch {epoch} ran out of zxids")));
        let role = match summary.leader {
            None => "LOOKING",
            Some(leader) if leader == self.me => "LEADING",
            Some(_) => "FOLLOWING",
        };
        tracing::info!(
            %role,
            leader = summary.leader.map(|id| id.0),
            vote = summary.vote.map(|id| id.0),
            epoch = summary.epoch.map(|epoch| epoch.0),
            serving = summary.serving,
            supporters = (!summary.supporters.is_empty()).then(|| display(list(&summary.supporters))),
            reason,
            "state changed"
        );
    }

    /// Logs the start and the end of a repair.
    fn log_repair(&mut self, state: &State) {
        let repair = state.zab().repair();
        match (
            std::mem::replace(&mut self.is_corrupt, repair.is_some()),
            repair,
        ) {
            (false, Some(repair)) => tracing::warn!(
                missing = Gap::list(&repair.gaps()),
                "history is corrupt; fetching the missing transactions from peers"
            ),
            (true, None) => tracing::info!(
                hint = "check the disk of this server",
                "repaired history is durable"
            ),
            (false, None) | (true, Some(_)) => {}
        }
    }

    /// Logs each divergence of a peer's history once.
    fn log_divergence(&mut self, state: &State) {
        for (peer, diverged) in state.zab().diverged() {
            let divergence = diverged.divergence.clone();
            if self.diverged.insert(*peer, divergence.clone()) == Some(divergence.clone()) {
                continue;
            }
            tracing::error!(
                peer = peer.0,
                reason = divergence.to_string(),
                hint = "decide which history to keep, then stop each server that has the other \
                        history and run `keepright reset-data` on its dataDir; if the remaining \
                        servers are not a quorum, first run `keepright restore --config zoo.cfg` on the \
                        one with the newest data",
                "rejected peer: transaction logs have diverged"
            );
        }
    }

    /// Logs when this server's tree starts or ceases to differ from the ensemble's.
    fn log_mismatch(&mut self, state: &State) {
        let mismatch = state.service().mismatch();
        if std::mem::replace(&mut self.mismatch, mismatch) == mismatch {
            return;
        }
        let Some(mismatch) = mismatch else {
            tracing::info!("data tree matches the leader's again");
            return;
        };
        let hex = |number: u64| display(format!("{number:#x}"));
        // There is no leader digest if this server is the leader and most servers disagree with it.
        tracing::error!(
            zxid = hex(mismatch.zxid.0),
            digest = hex(mismatch.own),
            leader_digest = mismatch.leader_digest.map(hex),
            hint = "stop this server, run `keepright reset-data` on its dataDir, and restart it; \
                    it then resynchronizes from the leader",
            "data tree differs from the ensemble's; not serving clients"
        );
    }
}

/// Describes the voters and the observers of a membership.
pub(crate) fn describe_members(membership: &Membership) -> String {
    let mut text = format!("voters {}", list(&membership.voters));
    if membership.groups().next().is_some() {
        text += " in groups";
    }
    if !membership.observers.is_empty() {
        text += &format!(" and observers {}", list(&membership.observers));
    }
    text
}

/// The advice for an ensemble that has permanently lost its quorum.
pub(crate) const FORCE_NEW_CLUSTER: &str = "stop the remaining servers, list the new members in \
    zoo.cfg (or in its dynamicConfigFile), and run `keepright restore --config zoo.cfg` on the one \
    with the newest data";

/// Formats server ids as a comma-separated list.
pub(crate) fn list(servers: &ServerSet) -> String {
    let ids: Vec<_> = servers.iter().map(|id| id.to_string()).collect();
    ids.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joining_server_is_not_told_to_force_a_new_cluster() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().with_writer(file.reopen().unwrap());
        tracing::subscriber::with_default(subscriber.finish(), || {
            let found = Search::Found(ServerSet::of(ServerId(1)));
            StateLogger::new(ServerId(3)).log_search(Some(found));
        });
        let log = std::fs::read_to_string(file.path()).unwrap();
        assert!(log.contains("found an existing ensemble"), "{log}");
        assert!(!log.contains("restore"), "{log}");
    }
}
