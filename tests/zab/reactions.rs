//! Table tests of how a server reacts to valid, stale and malformed messages.
//!
//! Each message is delivered to a fresh copy of a server in a given situation. The text files in
//! `reactions/` record all effects. To regenerate them, run
//! `TRANSCRIPTS=write cargo test -p keepright-zab --test zab reactions`.
//!
//! Spec: the messages in `spec/protocol/election.md` to `spec/protocol/broadcast.md` and
//! `spec/extensions/lineage.md`.

mod leader;
mod learner;
mod looking;

use crate::cluster::{Cluster, s, z};
use keepright_properties::{Envelope, Writes};
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, EpochId, Zxid};
use keepright_zab::{Entry, EpochRecord, Lineage, Message, Role, Stage, State, Timer, display};
use std::fmt::Write as _;
use std::path::Path;

/// A sender, a message, and a remark on any detail that the message's text form omits.
type Row = (u64, Message<Writes>, &'static str);

/// The state of a server, and the messages that are delivered to it in that state.
struct Situation {
    title: &'static str,
    server: u64,
    make: fn() -> Cluster,
    rows: Vec<Row>,
}

/// Compares the reactions in these situations with a file in `reactions/`, or regenerates it.
fn check_all(file: &str, situations: &[Situation]) {
    let mut found = String::new();
    for Situation {
        title,
        server,
        make,
        rows,
    } in situations
    {
        let _ = writeln!(
            found,
            "# {title}\n\n{}\n",
            facts(make().state(s(*server))).join("; ")
        );
        for (from, message, remark) in rows {
            let mut cluster = make();
            let _ = writeln!(found, "{from}: {message}{remark}");
            for line in outcome(&mut cluster, *from, *server, message.clone()) {
                let _ = writeln!(found, "    {line}");
            }
        }
        found.push('\n');
    }
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/zab/reactions");
    crate::transcripts::compare(&folder.join(file), &found);
}

/// Describes the effects of a message. The first line has the outcome, the timers, the changes and
/// the saves. Each further line has a message that was sent.
fn outcome(cluster: &mut Cluster, from: u64, to: u64, message: Message<Writes>) -> Vec<String> {
    let src = s(from);
    let dst = s(to);
    let before = facts(cluster.state(dst));
    let effects = cluster.deliver(&Envelope { src, dst, message });
    let mut words = vec![effects.outcome.to_string()];
    words.extend(effects.timers.iter().map(|(timer, after)| match timer {
        Timer::Peer(peer) if after.is_some() => format!("restarts timer of {peer}"),
        timer if after.is_some() => format!("sets {timer:?}"),
        timer => format!("cancels {timer:?}"),
    }));
    let after = facts(cluster.state(dst)).into_iter();
    words.extend(after.filter(|fact| !before.contains(fact)));
    words.extend(effects.saved.iter().map(|_| "saves".to_owned()));
    if let Some(last) = effects.saved.last() {
        assert!(
            last == cluster.state(dst).storage(),
            "the last save must equal the storage"
        );
    }
    let mut lines = vec![words.join("; ")];
    for Envelope { dst, message, .. } in effects.sent {
        let sent = format!("{message}{} to ", more(&message));
        match lines.last_mut().filter(|last| last.starts_with(&sent)) {
            Some(last) => last.push_str(&format!(" {dst}")),
            None => lines.push(format!("{sent}{dst}")),
        }
    }
    lines
}

/// Returns the lineage of a message, which its text form omits.
fn more(message: &Message<Writes>) -> String {
    match message {
        Message::NewEpoch(keepright_zab::NewEpoch {
            lineage, id: name, ..
        }) => {
            format!(
                " [started by {}, {} earlier epochs]",
                name.leader,
                lineage.records().len()
            )
        }
        Message::AckEpoch(keepright_zab::AckEpoch { lineage, .. })
        | Message::Sync(keepright_zab::SyncStep { lineage, .. })
        | Message::NewLeader(keepright_zab::NewLeader { lineage, .. }) => {
            let epochs = lineage
                .records()
                .iter()
                .map(|epoch_record| epoch_record.epoch.to_string());
            format!(" [epochs {}]", epochs.collect::<Vec<_>>().join(" "))
        }
        _ => String::new(),
    }
}

/// Describes the state of a server as a list of facts.
fn facts(state: &State<Writes>) -> Vec<String> {
    let storage = state.storage();
    let diverged = state.diverged().iter();
    let diverged = diverged.map(|(sid, it)| {
        let had = it.summary;
        format!("{sid} with {}/{}", had.current_epoch, had.last_zxid)
    });
    let of_role = match state.role() {
        Role::Looking => "has no leader".to_owned(),
        Role::Following(follower) => {
            let has = follower.leader_summary;
            let epoch = has.current_epoch;
            let zxid = has.last_zxid;
            let promised = if follower.promised { "promised, " } else { "" };
            format!("{promised}its leader has {epoch}/{zxid}")
        }
        Role::Leading(leader) => {
            let none = VecMap::new();
            let recovering = match &leader.stage {
                Stage::Broadcast(epoch) => &epoch.recovering,
                Stage::Discovery { .. } | Stage::NewEpoch { .. } => &none,
            };
            let recovering = recovering.iter().map(|(sid, mark)| match mark.0 {
                u64::MAX => format!("; {sid} does not count"),
                _ => format!("; {sid} counts after {mark}"),
            });
            let recovering: String = recovering.collect();
            format!("is followed by {}{recovering}", names(&leader.active))
        }
    };
    vec![
        state.role().to_string(),
        of_role,
        format!("in epoch {}", storage.current_epoch),
        format!("accepts {}", storage.accepted_epoch),
        format!(
            "has {}",
            display::entries::<Writes>(storage.history.entries())
        ),
        format!("snapshot {}", storage.history.snapshot().zxid),
        format!("commits {}", state.committed()),
        format!("{} epoch records", storage.lineage.records().len()),
        format!("disk {:?}", storage.disk_state),
        if state.diverged().is_empty() {
            "rejects no peer".to_owned()
        } else {
            format!("rejects {}", diverged.collect::<Vec<_>>().join(", "))
        },
    ]
}

fn names(of: &ServerSet) -> String {
    let names: Vec<_> = of.iter().map(|id| id.to_string()).collect();
    if names.is_empty() {
        "no server".to_owned()
    } else {
        names.join(" ")
    }
}

/// Returns the record of an epoch that server 3 started with this incarnation id.
fn epoch_record(epoch: u32, incarnation: u64, after: Zxid) -> EpochRecord {
    EpochRecord {
        epoch: Epoch(epoch),
        id: name(incarnation),
        after,
    }
}

fn name(incarnation: u64) -> EpochId {
    EpochId {
        leader: s(3),
        incarnation,
    }
}

/// Returns the lineage of a history that starts with epoch 1.
fn ours() -> Lineage {
    Lineage::of(vec![epoch_record(1, 7, Zxid::ZERO)])
}

/// Returns the lineage of a history that starts with a different epoch 1.
fn foreign() -> Lineage {
    Lineage::of(vec![epoch_record(1, 8, Zxid::ZERO)])
}

fn entry(epoch: u32, counter: u32) -> Entry<u8> {
    Entry {
        zxid: z(epoch, counter),
        txn: (10 * epoch + counter) as u8,
    }
}

/// Writes `counters` transactions of epoch 1 and the two epochs to the disk of a stopped server.
fn write_disk(cluster: &mut Cluster, id: u64, counters: u32, current: u32, accepted: u32) {
    let disk = cluster.disk_mut(s(id));
    for counter in 1..=counters {
        let Entry { zxid, txn } = entry(1, counter);
        disk.history.append(zxid, txn);
    }
    disk.lineage = ours();
    disk.incarnation = 7;
    disk.current_epoch = Epoch(current);
    disk.accepted_epoch = Epoch(accepted);
}
