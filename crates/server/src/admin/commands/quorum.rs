//! Formats the four-letter command `quor`, which shows a server's view of the quorum.
//!
//! The command also works while there is no quorum. A leader lists every member, including those
//! that it cannot reach.
//!
//! Spec: `spec/server/monitoring.md`.

use crate::admin::monitoring::status::links;
use crate::peer::status::PeerStatus;
use keepright_service::quorum::{QuorumStatus, ServerRole};
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use keepright_zab::Search;
use std::collections::BTreeMap;

/// Returns lines of the form `name: value`.
pub(crate) fn quor(quorum: &QuorumStatus, peers: &BTreeMap<ServerId, PeerStatus>) -> String {
    let mut text = String::new();
    let mut line = |name: &str, value: &str| text += &format!("{name}: {value}\n");
    line("Server", &quorum.sid.to_string());
    if let Some(ensemble) = quorum.ensemble {
        line("Ensemble", &ensemble.to_string());
    }
    line("Role", &role(&quorum.role));
    line("Quorum", if quorum.has_quorum() { "yes" } else { "no" });
    if let Some(reason) = &quorum.last_election {
        line("Last election", &reason.to_string());
    }
    let accepted = quorum.accepted_epoch;
    let current = quorum.current_epoch;
    line("Epoch", &format!("{current}, accepted {accepted}"));
    let [last, durable, committed] = [quorum.last.0, quorum.durable.0, quorum.committed.0];
    let history = format!("up to {last:#x}, durable {durable:#x}, committed {committed:#x}");
    line("History", &history);
    let mut digest = format!("{:#x} at {:#x}", quorum.digest, quorum.applied.0);
    if let Some(mismatch) = quorum.mismatch {
        digest += &format!(", DIFFERS since {:#x}", mismatch.zxid.0);
    }
    line("Digest", &digest);
    let version = format!(
        "{}, supported up to {}",
        quorum.version, quorum.latest_version
    );
    line("Ensemble version", &version);
    let now = Some((["Voters", "Group", "Observers"], &quorum.membership));
    let next = quorum.next_membership.as_ref();
    let next = next.map(|next| (["Next voters", "Next group", "Next observers"], next));
    let mut members = ServerSet::EMPTY;
    for ([voters, group, observers], membership) in now.into_iter().chain(next) {
        members = members.union(&membership.voters.union(&membership.observers));
        line(voters, &list(&membership.voters));
        for weights in membership.groups() {
            let all = weights.iter();
            let all = all.map(|(sid, weight)| format!("{sid} with weight {weight}"));
            line(group, &all.collect::<Vec<_>>().join(", "));
        }
        line(observers, &list(&membership.observers));
    }
    if let Some(text) = &quorum.ignored_file {
        line("Ignored configuration", text);
    }
    match &quorum.search {
        Some(Search::Running { silent, .. }) => line("Bootstrap waits for", &list(silent)),
        Some(Search::Found(servers)) => line("Servers with data", &list(servers)),
        Some(Search::NothingFound) | None => {}
    }
    if let ServerRole::Leading { active, .. } = &quorum.role {
        let all = members.union(&active.keys().copied().collect());
        for peer in all.iter().filter(|peer| *peer != quorum.sid) {
            let state = match active.get(&peer) {
                None => "no contact".to_owned(),
                Some(None) => "not up to date".to_owned(),
                Some(Some(Zxid(acked))) => format!("has acknowledged {acked:#x}"),
            };
            line(&format!("Server {peer}"), &state);
        }
    }
    let views = peers.iter();
    let views = views.filter_map(|(peer, status)| Some((*peer, status.receives_from.clone()?)));
    line(
        "Receives from",
        &list(&views.clone().map(|(peer, _)| peer).collect()),
    );
    for (peer, senders) in views {
        line(&format!("Server {peer} receives from"), &list(&senders));
    }
    links(peers).fold(text, |text, link| format!("{text}{link}\n"))
}

fn role(role: &ServerRole) -> String {
    match role {
        ServerRole::Looking {
            candidate: Some(candidate),
            supporters,
        } => format!("LOOKING, votes for {candidate} with {}", list(supporters)),
        ServerRole::Looking { .. } => "LOOKING, has no candidate".to_owned(),
        ServerRole::Following {
            leader,
            serving: true,
        } => format!("FOLLOWING {leader}"),
        ServerRole::Following { leader, .. } => format!("FOLLOWING {leader}, not up to date"),
        ServerRole::Leading {
            established: true, ..
        } => "LEADING".to_owned(),
        ServerRole::Leading { .. } => "LEADING, not established".to_owned(),
    }
}

fn list(servers: &ServerSet) -> String {
    let ids: Vec<String> = servers.iter().map(|sid| sid.to_string()).collect();
    if ids.is_empty() {
        "-".to_owned()
    } else {
        ids.join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::status::{Path, Problem};
    use keepright_service::digest::Mismatch;
    use keepright_types::Epoch;
    use keepright_types::quorum::Membership;
    use keepright_zab::{DiskHealth, DiskState};
    use std::time::Duration;

    #[test]
    fn a_leader_reports_both_memberships_and_each_learners_progress() {
        let [one, two, three] = [1, 2, 3].map(ServerId);
        let now = Membership::weighted([vec![(one, 3), (two, 1)], vec![(three, 1)]]);
        let active = [(one, Some(Zxid::new(Epoch(2), 1))), (two, None)];
        let quorum = QuorumStatus {
            capacities: Default::default(),
            synced_round: 0,
            logical_size: 0,
            watch_bytes: 0,
            sessions: 0,
            version: keepright_types::version::EnsembleVersion(1),
            latest_version: keepright_types::version::EnsembleVersion(2),
            sid: one,
            last_election: Some(keepright_zab::ElectionReason::LeaderSteppedDown(two)),
            ensemble: Some(keepright_zab::EnsembleId {
                epoch: Epoch(1),
                founder: "1-9f0c".parse().unwrap(),
            }),
            role: ServerRole::Leading {
                established: true,
                active: active.into(),
            },
            accepted_epoch: Epoch(2),
            current_epoch: Epoch(2),
            last: Zxid::new(Epoch(2), 1),
            durable: Zxid::new(Epoch(2), 1),
            committed: Zxid::ZERO,
            diverged: Default::default(),
            disk_state: DiskState::Intact,
            missing: Vec::new(),
            lost: Vec::new(),
            disk_health: DiskHealth::Stalled,
            search: None,
            applied: Zxid(7),
            digest: 0xabc,
            mismatch: Some(Mismatch {
                zxid: Zxid(5),
                own: 1,
                leader_digest: Some(2),
            }),
            request: None,
            moved: ServerSet::EMPTY,
            ignored_file: None,
            membership: now,
            next_membership: Some(Membership::majority([one, two].into_iter().collect())),
        };
        let expected = "\
Server: 1
Ensemble: 0000000000009f0c
Role: LEADING
Quorum: yes
Last election: server 2 is no longer the leader
Epoch: 2, accepted 2
History: up to 0x200000001, durable 0x200000001, committed 0x0
Digest: 0xabc at 0x7, DIFFERS since 0x5
Ensemble version: 1, supported up to 2
Voters: 1 2 3
Group: 1 with weight 3, 2 with weight 1
Group: 3 with weight 1
Observers: -
Next voters: 1 2
Next observers: -
Server 2: not up to date
Server 3: no contact
Receives from: 2
Server 2 receives from: 1 3
Link to server 2: up, RTT 0.25 ms, loss 1.50 %, MTU 1452
Link to server 3: down; ";
        let up = PeerStatus {
            is_up: true,
            receives_from: Some([one, three].into_iter().collect()),
            path: Some(Path {
                address: ([10, 0, 0, 2], 2888).into(),
                rtt: Duration::from_micros(250),
                mtu: 1452,
                sent_packets: 200,
                lost_packets: 3,
            }),
            problem: None,
        };
        let down = PeerStatus {
            is_up: false,
            receives_from: None,
            path: None,
            problem: Some(Problem::NoPackets),
        };
        assert_eq!(
            quor(&quorum, &[(two, up), (three, down)].into()),
            format!("{expected}{}\n", Problem::NoPackets)
        );
        let alarms = crate::admin::monitoring::alarms::of_replica(&QuorumStatus {
            accepted_epoch: Epoch(2_000_000_000),
            ..quorum
        });
        let kinds = Vec::from_iter(alarms.iter().map(|alarm| alarm.kind.name()));
        assert_eq!(kinds, ["digest_mismatch", "disk_stalled", "counter"]);
    }
}
