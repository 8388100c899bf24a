//! The guards and the facts of the specification in words, for the report of a violation.
//!
//! Each text completes the sentence "The server breaks the rule that ...".
//!
//! Spec: `spec/verification/proof.md`.

use super::execution::Fact;

/// Returns the rule that the `guard` of `action` states.
pub fn of_guard(action: &str, guard: &str) -> Option<&'static str> {
    Some(match (action, guard) {
        ("promise", "higher_epoch") => "a server promises only an epoch above its accepted epoch",
        ("report", "has_promised") => {
            "a server reports a promise only after it is durable, and only to the leader that \
             received it"
        }
        ("begin", "only_once") => "a leader begins an epoch once, after its own promise is durable",
        ("begin", "is_reported") => "the initial history is one that a promising server reported",
        ("begin", "is_older") => "the initial history has only transactions of earlier epochs",
        ("begin", "active_quorum" | "most_recent") => {
            "a quorum has promised the epoch, and none of its histories is more recent than the \
             initial history"
        }
        ("begin", "joint_quorum") => "a quorum of a proposed membership has promised the epoch too",
        ("append", "not_stale") => {
            "a server accepts no transaction from a leader of an earlier epoch"
        }
        ("append" | "replace" | "truncate" | "adopt" | "write_epoch", "is_promised") => {
            "a server accepts an epoch before it changes its history for that epoch"
        }
        ("append" | "truncate" | "learn", "own_history") => {
            "a server applies a leader's message only to the history that it has"
        }
        ("append", "from_leader") => "a server appends only transactions that its leader has",
        ("append", "grows") | ("truncate", "shrinks" | "keeps_rest") => {
            "a server removes only the transactions that its leader lacks"
        }
        ("replace" | "truncate", "not_adopted") => {
            "a server removes no transaction after it has adopted the epoch"
        }
        ("replace", "from_leader") => "a server replaces its history only by its leader's history",
        ("send_trunc", "own_history" | "has_gap") => {
            "a TRUNC removes only transactions that the leader lacks"
        }
        ("truncate", "from_leader") => {
            "a server truncates only as far as its leader's TRUNC allows"
        }
        ("adopt", "has_history") => "a server adopts an epoch only with its whole initial history",
        ("write_log", _) => "a disk holds a prefix of the old or of the saved history",
        ("write_epoch", "higher_epoch") => "the current epoch never decreases",
        ("write_epoch", "history_first") => {
            "the initial history is durable before the current epoch"
        }
        ("propose", "is_leader") => "only the leader of an epoch proposes transactions",
        ("propose", "new_zxid" | "extends") => {
            "a proposal has a new zxid of the leader's epoch, and directly follows the previous one"
        }
        ("propose", "up_to_date") => "a leader commits its initial history before it proposes",
        ("propose", "committed_first") => "a leader activates only a committed membership",
        ("acknowledge", "keeps_promise") => {
            "a voter acknowledges only the epoch that it has durably promised and adopted"
        }
        ("commit", "own_proposal" | "own_history") => {
            "a leader commits only its whole initial history and its own proposals"
        }
        ("commit", "active_quorum" | "acknowledged") => {
            "a leader commits only what a quorum has made durable and acknowledged in its epoch"
        }
        ("commit", "joint_quorum") => "a commit also needs a quorum of a proposed membership",
        ("learn", "is_committed") | ("deliver", "is_chosen") => of_fact(Fact::Chosen),
        ("deliver", "advances") => "the commit point of a running server never decreases",
        ("serve", "up_to_date") => "a server delivers the initial history before it serves clients",
        _ => return None,
    })
}

/// Returns the rule that a server breaks if it relies on `fact` without evidence.
pub fn of_fact(fact: Fact) -> &'static str {
    match fact {
        Fact::Accepted | Fact::Current | Fact::Log | Fact::Position | Fact::Saving => {
            "a history and its epochs change only as the leader of an accepted epoch directs"
        }
        Fact::Candidate | Fact::Promised => "a server promises each epoch once, to one leader",
        Fact::Leads => "a leader synchronizes only after a quorum has promised its epoch",
        Fact::Reported => "a promise counts only with the durable history that its server reported",
        Fact::Line => "a server sends and accepts only transactions that the epoch's leader has",
        Fact::Complete => "the end of synchronization and each commit include the initial history",
        Fact::Lacks => "a TRUNC removes only transactions that the leader lacks",
        Fact::Acked => "an acknowledgement counts only for what its server has saved in that epoch",
        Fact::Committed | Fact::Chosen | Fact::Delivered => {
            "a server treats only what a quorum has acknowledged as committed"
        }
        Fact::Prefix => "a server's history contains everything that it has delivered",
    }
}

#[cfg(test)]
mod tests {
    use crate::proof::syntax::Spec;

    #[test]
    fn every_guard_has_a_rule() {
        let spec = Spec::default().with_specification(crate::proof::SPECIFICATION);
        for action in spec.unwrap().actions {
            for guard in &action.guards {
                let rule = super::of_guard(&action.name, &guard.name);
                assert!(rule.is_some(), "{} {}", action.name, guard.name);
            }
        }
    }
}
