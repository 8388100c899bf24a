//! The line of the metadata that stores the ensemble id, the epochs of the history and whether the
//! disk was wiped.
//!
//! The line starts with the disk state: `kept` (intact), `new` or `forgot` (wiped). The ensemble
//! id, the word `restored`, the initial membership, the id of this disk and the disk table follow,
//! if they apply. Then there is one field per epoch, oldest first. It contains the epoch's number,
//! its id, and the last zxid before it (hexadecimal):
//!
//! ```text
//! kept ensemble=1/3-9f0c members=1,2,3/4 disk=5e disks=1/5e,2/c4 1/3-9f0c/0 2/1-7aa1/100000005
//! ```
//!
//! The membership lists the voters, and then the observers. A hierarchical quorum lists its groups
//! in place of the voters, with the weight of each voter: `1*2,2*1+3*1`.
//!
//! Spec: `spec/server/storage.md`, `spec/extensions/lineage.md`.

use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{DiskId, DiskState, DiskTable, EnsembleId, EpochRecord, Lineage};

/// The prefix of the field that contains the ensemble id.
const ENSEMBLE: &str = "ensemble=";
/// The field that marks a restored ensemble.
const RESTORED: &str = "restored";
/// The prefix of the field that contains the initial membership.
const MEMBERS: &str = "members=";
/// The prefix of the field that contains the id of this disk.
const DISK: &str = "disk=";
/// The prefix of the field that contains the disk table.
const DISKS: &str = "disks=";

/// Returns the word for a disk state in a file.
fn format_disk_state(disk_state: DiskState) -> &'static str {
    match disk_state {
        DiskState::Intact => "kept",
        DiskState::New => "new",
        DiskState::Wiped => "forgot",
    }
}

fn parse_disk_state(word: &str) -> Option<DiskState> {
    let mut all = [DiskState::Intact, DiskState::New, DiskState::Wiped].into_iter();
    all.find(|disk_state| format_disk_state(*disk_state) == word)
}

pub(crate) fn format(disk_state: DiskState, disk_id: DiskId, lineage: &Lineage) -> String {
    let state = format_disk_state(disk_state);
    let records = lineage.records().iter().map(|record| {
        let epoch = record.epoch;
        let id = record.id;
        let after = record.after.0;
        format!(" {epoch}/{id}/{after:x}")
    });
    let mut ensemble = match lineage.ensemble() {
        EnsembleId::NONE => String::new(),
        EnsembleId { epoch, founder } => format!(" {ENSEMBLE}{epoch}/{founder}"),
    };
    if lineage.is_restored() {
        ensemble += &format!(" {RESTORED}");
    }
    if let Some(membership) = lineage.initial_membership() {
        ensemble += &format!(" {MEMBERS}{}", format_membership(membership));
    }
    let disk = match disk_id {
        DiskId::NONE => String::new(),
        id => format!(" {DISK}{id}"),
    };
    let disks = lineage
        .disks()
        .iter()
        .map(|(server, disk)| format!("{server}/{disk}"));
    let mut disks = Vec::from_iter(disks).join(",");
    if !disks.is_empty() {
        disks = format!(" {DISKS}{disks}");
    }
    format!(
        "{state}{ensemble}{disk}{disks}{}",
        records.collect::<String>()
    )
}

pub(crate) fn parse(line: &str) -> Option<(DiskState, DiskId, Lineage)> {
    let mut fields = line.split(' ').peekable();
    let disk_state = parse_disk_state(fields.next()?)?;
    let ensemble = match fields.next_if(|field| field.starts_with(ENSEMBLE)) {
        Some(field) => ensemble(&field[ENSEMBLE.len()..])?,
        None => EnsembleId::NONE,
    };
    let is_restored = fields.next_if_eq(&RESTORED).is_some();
    let members = fields.next_if(|field| field.starts_with(MEMBERS));
    let disk_id = match fields.next_if(|field| field.starts_with(DISK)) {
        Some(field) => disk_id(&field[DISK.len()..])?,
        None => DiskId::NONE,
    };
    let disks = match fields.next_if(|field| field.starts_with(DISKS)) {
        Some(field) => disk_table(&field[DISKS.len()..])?,
        None => DiskTable::default(),
    };
    let records: Vec<_> = fields.map(record).collect::<Option<_>>()?;
    let ordered =
        records.is_sorted_by(|one, next| one.epoch < next.epoch && one.after <= next.after);
    let mut lineage = Lineage::of(records).with_ensemble(ensemble);
    if is_restored {
        lineage = lineage.restored();
    }
    if let Some(field) = members {
        lineage = lineage.with_initial_membership(membership(&field[MEMBERS.len()..])?);
    }
    ordered.then(|| (disk_state, disk_id, lineage.with_disks(disks)))
}

fn format_membership(membership: &Membership) -> String {
    let ids = |set: &ServerSet| Vec::from_iter(set.iter().map(|id| id.to_string())).join(",");
    let groups = membership.groups().map(|group| {
        Vec::from_iter(group.iter().map(|(id, weight)| format!("{id}*{weight}"))).join(",")
    });
    let mut voters = Vec::from_iter(groups).join("+");
    if voters.is_empty() {
        voters = ids(&membership.voters);
    }
    format!("{voters}/{}", ids(&membership.observers))
}

fn membership(word: &str) -> Option<Membership> {
    let ids = |list: &str| -> Option<ServerSet> {
        let ids = list.split(',').filter(|id| !id.is_empty());
        ids.map(|id| id.parse().ok().map(ServerId)).collect()
    };
    let weighted = |voter: &str| {
        let (id, weight) = voter.split_once('*')?;
        Some((ServerId(id.parse().ok()?), weight.parse().ok()?))
    };
    let (voters, observers) = word.split_once('/')?;
    let membership = if voters.contains('*') {
        let groups = voters
            .split('+')
            .map(|it| it.split(',').map(weighted).collect());
        Membership::weighted(groups.collect::<Option<Vec<_>>>()?)
    } else {
        Membership::majority(ids(voters)?)
    };
    Some(membership.with_observers(ids(observers)?))
}

fn disk_id(word: &str) -> Option<DiskId> {
    u64::from_str_radix(word, 16).ok().map(DiskId)
}

fn disk_table(word: &str) -> Option<DiskTable> {
    let entry = |entry: &str| {
        let (server, disk) = entry.split_once('/')?;
        Some((ServerId(server.parse().ok()?), disk_id(disk)?))
    };
    word.split(',').map(entry).collect()
}

fn ensemble(word: &str) -> Option<EnsembleId> {
    let (epoch, founder) = word.split_once('/')?;
    Some(EnsembleId {
        epoch: Epoch(epoch.parse().ok()?),
        founder: founder.parse().ok()?,
    })
}

fn record(word: &str) -> Option<EpochRecord> {
    let mut parts = word.split('/');
    let epoch = parts.next()?.parse().ok()?;
    let name = parts.next()?.parse().ok()?;
    let after = u64::from_str_radix(parts.next()?, 16).ok()?;
    parts.next().is_none().then_some(EpochRecord {
        epoch: Epoch(epoch),
        id: name,
        after: Zxid(after),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::layout::Layout;
    use crate::tests::{layout, open, scratch, write};
    use keepright_types::EpochId;
    use proptest::prelude::*;
    use std::fs;

    fn lineages() -> impl Strategy<Value = Lineage> {
        let record = (
            1..4u32,
            0..9u64,
            any::<u64>(),
            0..9u64,
            prop::collection::vec(1..9u64, 0..4),
        );
        prop::collection::vec(record, 0..5).prop_map(|records| {
            let mut epoch = 0;
            let mut last = 0;
            let records = records
                .into_iter()
                .map(|(step, leader, incarnation, more, voters)| {
                    (epoch, last) = (epoch + step, last + more);
                    let name = EpochId {
                        leader: ServerId(leader),
                        incarnation,
                    };
                    let record = EpochRecord {
                        epoch: Epoch(epoch),
                        id: name,
                        after: Zxid(last),
                    };
                    (
                        record,
                        ServerSet::from_iter(voters.into_iter().map(ServerId)),
                    )
                });
            records.fold(Lineage::default(), |lineage, (record, voters)| {
                let disks = voters.iter().map(|id| (id, DiskId(record.id.incarnation)));
                let groups = voters
                    .iter()
                    .map(|id| vec![(id, 2), (ServerId(id.0 + 10), 1)]);
                let observers = ServerSet::of(ServerId(70));
                let lineage = match record.id.incarnation % 4 {
                    0 => lineage.restored(),
                    1 => lineage.with_initial_membership(Membership::weighted(groups)),
                    2 => lineage.with_initial_membership(
                        Membership::majority(voters.clone()).with_observers(observers),
                    ),
                    _ => lineage,
                };
                lineage.with_disks(disks.collect()).begin(record)
            })
        })
    }

    proptest! {
        #[test]
        fn what_is_written_is_read(lineage in lineages(), disk in 0..20u64, disk_state in prop_oneof![Just(DiskState::Intact), Just(DiskState::New), Just(DiskState::Wiped)]) {
            prop_assert_eq!(parse(&format(disk_state, DiskId(disk), &lineage)), Some((disk_state, DiskId(disk), lineage)));
        }

        #[test]
        fn parser_never_panics(line in ".{0,60}") {
            let _ = parse(&line);
        }
    }

    /// Writes three epochs with two transactions each, one log file per epoch.
    fn three_epochs(layout: &Layout) {
        for epoch in 1..=3 {
            let mut opened = open(layout).unwrap();
            let mut save = opened.storage().clone();
            let name = EpochId {
                leader: ServerId(1),
                incarnation: 7,
            };
            save.lineage = save.lineage.begin(EpochRecord {
                epoch: Epoch(epoch),
                id: name,
                after: save.history.last_zxid(),
            });
            save.accepted_epoch = Epoch(epoch);
            save.current_epoch = Epoch(epoch);
            save.disk_state = DiskState::Intact;
            for counter in 1..=2 {
                let zxid = Zxid::new(Epoch(epoch), counter);
                save.history.append(zxid, u64::from(10 * epoch + counter));
            }
            assert_eq!(write(&mut opened.store, &[save], 1), 1);
        }
    }

    #[test]
    fn lineage_and_disk_state_are_recovered() {
        let dir = scratch();
        let layout = layout(&dir);
        assert_eq!(open(&layout).unwrap().storage().disk_state, DiskState::New);
        three_epochs(&layout);
        let opened = open(&layout).unwrap();
        let storage = opened.storage();
        let known: Vec<_> = storage
            .lineage
            .records()
            .iter()
            .map(|record| (record.epoch.0, record.after))
            .collect();
        let [first, second] = [1, 2].map(|epoch| Zxid::new(Epoch(epoch), 2));
        assert_eq!(known, [(1, Zxid::ZERO), (2, first), (3, second)]);
        assert_eq!(storage.disk_state, DiskState::Intact);
    }

    #[test]
    fn missing_log_of_an_earlier_epoch_is_detected() {
        for missing in 1..=2 {
            let dir = scratch();
            let layout = layout(&dir);
            three_epochs(&layout);
            fs::remove_file(layout.log(Zxid::new(Epoch(missing), 1))).unwrap();
            let text = match open(&layout) {
                Ok(_) => panic!("recovery succeeded without epoch {missing}"),
                Err(error) => error.to_string(),
            };
            assert!(
                text.contains("transactions are missing"),
                "{missing}: {text}"
            );
        }
    }

    #[test]
    fn directory_without_lineage_is_accepted() {
        let dir = scratch();
        let layout = layout(&dir);
        three_epochs(&layout);
        crate::metadata::tests::as_from_zookeeper(&layout);
        let opened = open(&layout).unwrap();
        assert_eq!(opened.storage().history.entries().len(), 6);
        assert_eq!(opened.storage().lineage, Lineage::default());
        assert_eq!(opened.storage().disk_state, DiskState::Intact);
    }

    #[test]
    fn moving_data_aside_keeps_it_and_marks_the_disk_as_wiped() {
        let dir = scratch();
        let layout = layout(&dir);
        three_epochs(&layout);
        let moved = layout.move_aside().unwrap();
        assert_eq!(moved.len(), 2);
        for (from, to) in &moved {
            assert!(from.is_dir() && to.ends_with("version-2.aside-1"), "{to:?}");
        }
        let opened = open(&layout).unwrap();
        assert_eq!(opened.storage().history.last_zxid(), Zxid::ZERO);
        assert_eq!(opened.storage().disk_state, DiskState::Wiped);
        assert!(layout.move_aside().is_err(), "the directory is locked");
    }

    #[test]
    fn epochs_out_of_order_are_rejected() {
        assert_eq!(parse("kept 2/1-a/0 1/1-a/5"), None);
        assert_eq!(parse("kept 1/1-a/5 2/1-a/0"), None);
        assert_eq!(parse("kept 1/1-a/0 1/1-b/5"), None);
    }
}
