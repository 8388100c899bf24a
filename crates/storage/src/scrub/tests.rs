//! Corrupts the files of a running server, and checks what the scrubber leaves.

use crate::directory::layout::{Layout, file_name};
use crate::testing::{FileSystem, Log, Memory};
use crate::tests::{Numbers, Op, Plain, Script, is_found, open};
use std::path::{Path, PathBuf};

/// A running server with two snapshots and four logs, of which the last two are needed.
#[derive(Clone)]
struct Server {
    layout: Layout,
    files: FileSystem,
    log: Log<Numbers, Plain>,
    saves: Vec<keepright_zab::Storage<Numbers>>,
}

impl Server {
    fn new() -> Self {
        let layout = Layout::new(Path::new("/data"), Path::new("/data"));
        let mut files = FileSystem::default();
        files.add_dir(&layout.data_dir);
        let mut script = Script::new();
        let (log, memory) = Memory::run(files, None, || {
            let runs: [&[Op]; 3] = [
                &[Op::Append(2)],
                &[Op::Append(2)],
                &[
                    Op::Append(4),
                    Op::Compact(6, 0),
                    Op::AcceptEpoch,
                    Op::AdoptEpoch,
                    Op::Append(3),
                ],
            ];
            let [.., last] = runs.map(|ops| {
                let limits = crate::log::limits::Limits {
                    metadata_bytes: 256,
                    ..Default::default()
                };
                let mut log = Log::new(
                    crate::testing::open_with_limits(layout.clone(), Plain, limits).unwrap(),
                );
                for op in ops {
                    log.save([script.step(*op).into()].into_iter()).unwrap();
                    log.write_snapshot();
                }
                log
            });
            last
        });
        let saves = vec![script.storage.clone(), script.step(Op::Append(1))];
        Self {
            layout,
            files: memory.files,
            log,
            saves,
        }
    }

    fn paths(&self) -> Vec<PathBuf> {
        self.files
            .list(&self.layout.logs())
            .map(Path::to_owned)
            .collect()
    }

    fn corrupt(&mut self, path: &Path, kind: usize) {
        let mut bytes = self.files.read(path).unwrap();
        let middle = bytes.len() / 2;
        match kind {
            0 => bytes[middle] ^= 1,
            1 => bytes.fill(0),
            2 => bytes.truncate(middle / 2),
            3 => bytes.clear(),
            _ => return self.files.set(path, None),
        }
        self.files.set(path, Some(bytes));
    }

    /// Scrubs, writes once more and loses power. Returns the number of repairs.
    fn scrub_and_restart(mut self, case: &str) -> u64 {
        let (report, memory) = Memory::run(self.files, None, || {
            let report = self.log.scrub();
            assert_eq!(report.corruption, None, "{case}");
            assert_eq!(self.log.scrub().repairs, 0, "{case}");
            self.log
                .save([self.saves[1].clone().into()].into_iter())
                .unwrap();
            report
        });
        let left = memory.files.power_losses().remove(0);
        let found = Memory::run(left, None, || open(&self.layout)).0;
        assert!(
            is_found(found.expect(case).storage(), &self.saves[1]),
            "{case}"
        );
        report.repairs
    }
}

#[test]
fn intact_directory_is_not_changed() {
    let mut server = Server::new();
    let (report, memory) = Memory::run(server.files, None, || server.log.scrub());
    assert_eq!((report.repairs, memory.operations.len()), (0, 0));
    assert_eq!(report.corruption, None);
}

#[test]
fn flipped_bit_in_any_file_is_repaired_and_the_file_is_kept() {
    let intact = Server::new();
    assert_eq!(intact.paths().len(), 10);
    for path in intact.paths() {
        let name = file_name(&path);
        let mut server = intact.clone();
        server.corrupt(&path, 0);
        assert_eq!(server.clone().scrub_and_restart(&name), 1, "{name}");
        if name.starts_with("log.") || name.starts_with("snapshot.") {
            let after = Memory::run(server.files.clone(), None, || server.log.scrub())
                .1
                .files;
            let aside = path.with_file_name(format!("corrupt.1.{name}"));
            assert_eq!(after.read(&aside), server.files.read(&path), "{name}");
        }
    }
}

#[test]
fn any_corruption_of_two_files_is_repaired() {
    let intact = Server::new();
    let paths = intact.paths();
    for (index, one) in paths.iter().enumerate() {
        for other in &paths[..index] {
            for kinds in 0..25 {
                let mut server = intact.clone();
                server.corrupt(one, kinds / 5);
                server.corrupt(other, kinds % 5);
                server.scrub_and_restart(&format!("{one:?} {other:?} {kinds}"));
            }
        }
    }
}

#[test]
fn power_loss_during_a_repair_loses_no_intact_record() {
    let intact = Server::new();
    let gaps = |files| {
        Memory::run(files, None, || match open(&intact.layout) {
            Err(crate::StorageError::Incomplete { gaps, .. }) => gaps,
            other => other.unwrap().storage().gaps(),
        })
        .0
    };
    for path in intact.paths() {
        for kind in 0..5 {
            let mut server = intact.clone();
            server.corrupt(&path, kind);
            let before = gaps(server.files.clone());
            for operation in Memory::run(server.files.clone(), None, || server.log.scrub())
                .1
                .operations
            {
                server.files.apply(&operation);
                for after in server.files.power_losses().into_iter().map(gaps) {
                    assert!(
                        after.is_empty() || after == before,
                        "{path:?} {kind} {operation:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn failed_repair_is_reported_and_succeeds_later() {
    let mut server = Server::new();
    server.corrupt(Path::new("/data/version-2/log.200000001"), 0);
    let (report, memory) = Memory::run(server.files, None, || {
        Memory::fill(0);
        server.log.scrub()
    });
    assert!(
        report
            .corruption
            .unwrap()
            .starts_with("log.200000001 is corrupt at offset")
    );
    server.files = memory.files;
    assert_eq!(server.scrub_and_restart("with free space"), 1);
}
