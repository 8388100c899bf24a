//! The initial files of each [`Start`], and the steps that the server takes before any fault.

use crate::disk::bounds::Start;
use crate::disk::changes::{Change, snapshot};
use crate::disk::model::Model;
use crate::disk::payload::{Entry, FAILED_REQUEST, RECORD_BYTES, Storage, entry_after};
use crate::disk::state::{Action, Task, View};
use keepright_storage::Codec;
use keepright_storage::testing::{FileSystem, log_file, wiped_metadata};
use keepright_types::{Epoch, Zxid};
use keepright_zab::{DiskState, History};

/// Returns the steps that lead from the initial files to `start`.
pub fn script(start: Start) -> Vec<Action> {
    use Change::{Accept, Adopt, Append, Compact, Mark};
    let run = |task| vec![Action::Run(task)];
    let save = |changes: &[Change]| {
        let save = |change: &Change| [Action::Queue(*change), Action::Run(Task::Write)];
        Vec::from_iter(changes.iter().flat_map(save))
    };
    let member = [
        run(Task::Start),
        save(&[Accept, Adopt, Mark(DiskState::Intact), Append]),
        run(Task::SyncEnd),
        save(&[Append]),
    ];
    let rest = match start {
        Start::Empty | Start::Wiped | Start::Zookeeper | Start::Standalone | Start::Skipped => {
            return Vec::new();
        }
        Start::Member => vec![],
        Start::Learner => vec![
            run(Task::Stop),
            run(Task::Start),
            save(&[Append, Accept, Adopt, Append, Accept, Adopt, Accept]),
            run(Task::SyncEnd),
        ],
        Start::Fragmented => {
            let restart = || [Task::Stop, Task::Start].map(Action::Run).to_vec();
            let new_epoch = || save(&[Accept, Adopt, Append]);
            vec![
                restart(),
                new_epoch(),
                restart(),
                save(&[Append]),
                restart(),
                new_epoch(),
                restart(),
                new_epoch(),
                save(&[Accept]),
                run(Task::SyncEnd),
            ]
        }
        Start::Purging => vec![
            save(&[Compact(0)]),
            run(Task::Snapshot),
            save(&[Append, Append, Compact(1)]),
            run(Task::Snapshot),
            save(&[Append]),
            run(Task::SyncEnd),
        ],
        Start::Returned => vec![run(Task::Stop), vec![Action::RunZooKeeper]],
    };
    [member.concat(), rest.concat()].concat()
}

impl Model {
    /// Returns the initial files, and the state that recovery must find in them.
    pub(crate) fn initial_files(&self) -> (FileSystem, View) {
        let mut files = FileSystem::default();
        let mut storage = Storage::default();
        files.add_dir(&self.layout.data_dir);
        files.add_dir(&self.layout.log_dir);
        let start = self.bounds.options.start;
        if matches!(
            start,
            Start::Wiped | Start::Zookeeper | Start::Standalone | Start::Skipped
        ) {
            self.dirs.iter().for_each(|dir| files.add_dir(dir));
        }
        match start {
            Start::Wiped => {
                for (path, content) in wiped_metadata(&self.layout) {
                    files.set(&path, Some(content));
                }
                storage.disk_state = DiskState::Wiped;
            }
            Start::Zookeeper => {
                let all = history(&mut storage, &[(1, 1), (1, 2), (2, 1)]);
                // ZooKeeper leaves a torn tail in place, and continues in a new file.
                self.add_log(&mut files, &all[..2], &[0, 0, 0, 0, 7, 7]);
                self.add_log(&mut files, &all[2..], &[0; RECORD_BYTES]);
                self.add_snapshot(&mut files, &[]);
                self.add_snapshot(&mut files, &all[..1]);
                self.set_epoch(&mut files, "acceptedEpoch", Epoch(2));
                self.set_epoch(&mut files, "currentEpoch", Epoch(2));
            }
            Start::Skipped => {
                let all = history(&mut storage, &[(1, 1), (1, 2), (1, 3), (1, 4)]);
                self.add_log(&mut files, &[&all[..1], &all[2..]].concat(), &[]);
                self.add_snapshot(&mut files, &all[..2]);
                self.add_snapshot(&mut files, &all[..3]);
                self.set_epoch(&mut files, "acceptedEpoch", Epoch(1));
                self.set_epoch(&mut files, "currentEpoch", Epoch(1));
            }
            Start::Standalone => {
                let mut all = history(&mut storage, &[(0, 1), (0, 2), (1, 1)]);
                // A failed request repeats the previous zxid, or has counter 0.
                for (index, zxid) in [(2, Zxid::new(Epoch(1), 0)), (1, all[0].zxid)] {
                    let txn = FAILED_REQUEST;
                    all.insert(index, Entry { zxid, txn });
                }
                self.add_log(&mut files, &all, &[]);
            }
            _ => storage.disk_state = DiskState::New,
        }
        (files, View::of(&storage))
    }

    /// Changes the files as ZooKeeper does when it accepts the next epoch and truncates the last
    /// transaction of the only log.
    pub(crate) fn run_zookeeper(&self, files: &mut FileSystem, view: &mut View) {
        view.accepted.0 += 1;
        view.history.pop();
        // The recorded epochs may no longer describe the history.
        view.lineage = keepright_zab::Lineage::default().with_ensemble(view.lineage.ensemble());
        self.add_log(files, &view.history, &[]);
        self.set_epoch(files, "acceptedEpoch", view.accepted);
    }

    /// Writes an epoch file without a checksum.
    pub(crate) fn set_epoch(&self, files: &mut FileSystem, name: &str, epoch: Epoch) {
        files.set(&self.dirs[0].join(name), Some(epoch.to_string().into()));
    }

    fn add_log(&self, files: &mut FileSystem, entries: &[Entry], tail: &[u8]) {
        let path = self.log_dir().join(format!("log.{:x}", entries[0].zxid.0));
        let content = [&log_file(&self.format, entries), tail].concat();
        files.set(&path, Some(content));
    }

    fn add_snapshot(&self, files: &mut FileSystem, entries: &[Entry]) {
        let snapshot = snapshot(entries.to_vec());
        let mut content = Vec::new();
        let written = self.format.write_snapshot(&snapshot, &mut content);
        written.expect("a vector accepts every write");
        let path = self.dirs[0].join(format!("snapshot.{:x}", snapshot.zxid.0));
        files.set(&path, Some(content));
    }
}

/// Gives `storage` the transactions with these epochs and counters, and the epoch of the last one.
/// Returns the transactions.
fn history(storage: &mut Storage, zxids: &[(u32, u32)]) -> Vec<Entry> {
    let mut all = Vec::new();
    for &(epoch, counter) in zxids {
        all.push(entry_after(&all, Zxid::new(Epoch(epoch), counter)));
        (storage.accepted_epoch, storage.current_epoch) = (Epoch(epoch), Epoch(epoch));
    }
    storage.history = History::from_snapshot(snapshot(all.clone()));
    all
}
