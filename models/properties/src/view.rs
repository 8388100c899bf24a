//! Views of a real server's state that the invariants can evaluate.
//!
//! The invariants inspect every transaction of a history, but a snapshot of the real service does
//! not list the transactions that produced it. The journal replay does know them. It therefore
//! replaces each server's history by one that it has recorded itself, and leaves everything else
//! that the invariants read unchanged.
//!
//! Spec: `spec/server/server.md`.

use keepright_zab::{History, Leader, Payload, Report, Role, Stage, State, Storage};

/// A value whose history can be replaced by one with a different payload.
pub trait WithHistory {
    /// The same type with the payload `Q`.
    type With<Q: Payload>;

    /// Returns a copy with `history` in place of its own. The copy omits the histories that
    /// learners have sent to a leader during discovery.
    fn with_history<Q: Payload>(&self, history: History<Q>) -> Self::With<Q>;
}

impl<P: Payload> WithHistory for Storage<P> {
    type With<Q: Payload> = Storage<Q>;

    fn with_history<Q: Payload>(&self, history: History<Q>) -> Storage<Q> {
        Storage {
            accepted_epoch: self.accepted_epoch,
            current_epoch: self.current_epoch,
            history,
            lineage: self.lineage.clone(),
            disk_state: self.disk_state,
            incarnation: self.incarnation,
            disk_id: self.disk_id,
            corruption: None,
        }
    }
}

impl<P: Payload> WithHistory for State<P> {
    type With<Q: Payload> = State<Q>;

    fn with_history<Q: Payload>(&self, history: History<Q>) -> State<Q> {
        State {
            storage: self.storage.with_history(history),
            durable: self.durable,
            pending: self.pending.clone(),
            committed: self.committed,
            search: self.search.clone(),
            election: self.election.clone(),
            diverged: self.diverged.clone(),
            service_declines: self.service_declines,
            links: self.links.clone(),
            disk_health: self.disk_health,
            transferring: self.transferring.clone(),
            congested: self.congested.clone(),
            repair: None,
            receive_window: Default::default(), // No invariant reads it.
            role: match &self.role {
                Role::Looking => Role::Looking,
                Role::Following(follower) => Role::Following(follower.clone()),
                Role::Leading(leader) => Role::Leading(convert_leader(leader)),
            },
        }
    }
}

fn convert_leader<P: Payload, Q: Payload>(leader: &Leader<P>) -> Leader<Q> {
    Leader {
        after: leader.after,
        active: leader.active.clone(),
        serving: leader.serving,
        own_summary: leader.own_summary,
        own_lineage: leader.own_lineage.clone(),
        stage: match &leader.stage {
            Stage::Discovery { highest } => Stage::Discovery { highest: *highest },
            Stage::NewEpoch { epoch, reports } => Stage::NewEpoch {
                epoch: *epoch,
                reports: reports
                    .iter()
                    .map(|(peer, report)| (*peer, convert_report(report)))
                    .collect(),
            },
            Stage::Broadcast(broadcast) => Stage::Broadcast(broadcast.clone()),
        },
    }
}

fn convert_report<P: Payload, Q: Payload>(report: &Report<P>) -> Report<Q> {
    Report {
        promised: report.promised,
        current_epoch: report.current_epoch,
        last_zxid: report.last_zxid,
        lineage: report.lineage.clone(),
        disk_state: report.disk_state,
        incarnation: report.incarnation,
        newer: None,
        disk_id: report.disk_id,
    }
}
