//! Runs the code that needs real files in a temporary directory: locks, `backup`, `restore`
//! and `reset-data`.

use super::random::{COMPRESSIONS, Random, Verdict};
use super::trees::{EPOCH, Step, generate};
use keepright_data::znode::{CONFIG, Tree};
use keepright_service::TreePayload;
use keepright_service::sessions::secret;
use keepright_storage::backup::new_ensemble::ForcedEnsemble;
use keepright_storage::backup::{RestorePoint, backup, backup_to_stream, restore};
use keepright_storage::{DataDir, Layout, LogEvent, LogWriter, Purge, Saves, ZooKeeperCodec};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{DiskState, Storage};
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::sync::mpsc::channel;
use std::time::Duration;

const CODEC: ZooKeeperCodec = ZooKeeperCodec { digests: true };
const ACCEPTED: u32 = EPOCH.0 + 1;
const DEFAULT_EPOCH: Epoch = Epoch(ACCEPTED + 100_000);

pub fn check(random: &mut Random) -> Verdict {
    let scratch = scratch_dir()?;
    let root = scratch.path();
    let steps = generate(random, 18, 300, &[Some(0)]);
    let mut layout = Layout::new(
        &root.join("data"),
        &root.join(random.pick(&["data", "logs"])),
    );
    (layout.compression, layout.purge) = (random.pick(COMPRESSIONS), Purge::Never);
    write(random, &layout, &steps)?;
    let file = root.join("backup");
    let last = &steps[steps.len() - 1];
    let range = backup(&layout, &file)?;
    require!(
        (range.first, range.last) == (Zxid::ZERO, last.tree.zxid),
        "the backup has {range:?}"
    );
    require!(
        backup(&layout, &file).is_err(),
        "a backup overwrites a file"
    );
    let archive = fs::read(&file)?;
    for name in ["a", "b", "c", "d"] {
        check_restore(random, &archive, &root.join(name), &steps)?;
    }

    ForcedEnsemble::prepare(layout.clone(), CODEC, ServerId(3), None)?.commit()?;
    check_new_ensemble(&recover(&layout)?, last, DEFAULT_EPOCH, ServerId(3))?;
    layout.move_aside()?;
    let wiped = Storage {
        disk_state: DiskState::Wiped,
        ..Storage::default()
    };
    require!(
        recover(&layout)? == wiped,
        "reset-data does not leave a wiped disk"
    );
    let restores = |epoch| {
        restore(
            &mut &archive[..],
            &file,
            &layout,
            RestorePoint { to: None, epoch },
        )
        .is_ok()
    };
    require!(
        !restores(Some(Epoch(200_000))),
        "a restore overwrites a directory"
    );
    let mut dirs = vec![
        layout.data_dir.join("version-2"),
        layout.log_dir.join("version-2"),
    ];
    dirs.dedup();
    dirs.iter().try_for_each(fs::remove_dir_all)?;
    require!(!restores(None), "a restore uses an epoch again");
    for dir in &dirs {
        fs::rename(dir.with_extension("aside-1"), dir)?;
    }
    let old = recover(&layout)?;
    require!(
        old.history.last_zxid() == last.tree.zxid && old.lineage == last.storage.lineage,
        "restore keeps no copy of the old data"
    );
    check_replaced_files(random, &root.join("moved"), &steps)?;
    let foreign = Layout::new(&root.join("other"), &root.join("other logs"));
    recover(&foreign)?;
    require!(
        recover(&Layout::new(&foreign.data_dir, &layout.log_dir)).is_err(),
        "a server accepts the logs of another one"
    );
    check_concurrent_backup(random, layout)
}

/// A stream that calls a function before its first write.
struct Interrupted<F>(Option<F>);

impl<F: FnOnce()> Write for Interrupted<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(interrupt) = self.0.take() {
            interrupt();
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Checks that a backup delays a periodic purge, and fails if the server accepts an epoch.
fn check_concurrent_backup(random: &mut Random, mut layout: Layout) -> Verdict {
    (layout.retain, layout.purge) = (1, Purge::Every(Duration::MAX));
    let run_server = |elections| -> Verdict {
        let dir = DataDir::open(layout.clone(), CODEC)?;
        let mut storage = dir.storage().clone();
        storage.accepted_epoch.0 += elections;
        LogWriter::spawn(dir, drop)?.save(storage);
        Ok(())
    };
    let elections = random.pick(&[0, 1]);
    let mut result = Ok(());
    let copied = backup_to_stream(
        &layout,
        &mut Interrupted(Some(|| result = run_server(elections))),
    );
    result?;
    require!(
        copied.is_ok() == (elections == 0),
        "a backup during {elections} elections returns {copied:?}"
    );
    run_server(0)?;
    let (oldest, _) = keepright_storage::testing::oldest(&layout)?;
    require!(
        oldest == layout.newest_snapshot().map(|it| it.0),
        "the startup does not purge"
    );
    Ok(())
}

/// Creates a temporary directory. A file system in memory avoids the wait for hundreds of flushes.
pub fn scratch_dir() -> io::Result<tempfile::TempDir> {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())
}

fn recover(layout: &Layout) -> Verdict<Storage<TreePayload>> {
    Ok(DataDir::open(layout.clone(), CODEC)?.storage().clone())
}

/// Saves the steps with the threads of the log writer. No rule depends on how they are scheduled.
fn write(random: &mut Random, layout: &Layout, steps: &[Step]) -> Verdict {
    let (sender, events) = channel();
    let mut saves = Saves::default();
    let dir = DataDir::open(layout.clone(), CODEC)?;
    let writer = LogWriter::spawn(dir, move |event| drop(sender.send(event)))?;
    for dir in [&layout.data_dir, &layout.log_dir] {
        require!(
            Layout::new(dir, dir).move_aside().is_err(),
            "a directory is not locked"
        );
    }
    for batch in steps.chunks(1 + random.below(4)) {
        writer.save_all(
            batch
                .iter()
                .map(|it| saves.next(it.storage.clone()))
                .collect(),
        );
    }
    drop(writer);
    let counts = events.iter().map(|event| match event {
        LogEvent::Saved(count) => Ok(count),
        LogEvent::Failed(error) => Err(error),
    });
    require!(
        counts.sum::<Result<usize, _>>()? == steps.len(),
        "the log reports a wrong number of saves"
    );
    let copy = fs::read(layout.log_dir.join("version-2/keepright.logmeta")).ok();
    require!(
        crate::disk::metadata::has_line(copy, "open false"),
        "the shutdown is not recorded"
    );
    Ok(())
}

/// Checks that the log writer reports no save after its directory has been replaced (S8).
fn check_replaced_files(random: &mut Random, root: &Path, steps: &[Step]) -> Verdict {
    let mut log =
        keepright_storage::testing::Log::new(DataDir::open(Layout::new(root, root), CODEC)?);
    let mut saves = steps.iter().map(|step| step.storage.clone().into());
    log.save(saves.by_ref().take(random.below(4)))?;
    let dir = root.join("version-2");
    let moved = root.join("old");
    fs::rename(&dir, &moved)?;
    fs::create_dir(&dir)?;
    let count = random.pick(&[0, usize::MAX]);
    for file in moved.read_dir()?.flatten().take(count) {
        fs::copy(file.path(), dir.join(file.file_name()))?;
    }
    require!(
        log.save(saves.take(1)).is_err(),
        "the log writer violates S8"
    );
    Ok(())
}

/// Restores an archive, which may be corrupt, with options that may be out of range.
fn check_restore(random: &mut Random, archive: &[u8], dir: &Path, steps: &[Step]) -> Verdict {
    let counters = [
        None,
        Some(1 + random.below(steps.len())),
        Some(steps.len() + random.below(2)),
    ];
    let counter = random.pick(&counters);
    let to = counter.map(|counter| Zxid::new(EPOCH, counter as u32));
    let valid = ACCEPTED + 1..i32::MAX as u32;
    let epoch = Epoch(random.pick(&[ACCEPTED, valid.start, valid.end - 1, valid.end]));
    let epoch = random.pick(&[None, Some(epoch)]);
    let missing = usize::from(random.one_in(8));
    let step = steps.get(counter.unwrap_or(steps.len()) - 1);
    let step = step.filter(|_| missing == 0 && epoch.is_none_or(|it| valid.contains(&it.0)));
    let target = Layout::new(dir, dir);
    let point = RestorePoint { to, epoch };
    match (
        restore(
            &mut &archive[..archive.len() - missing],
            dir,
            &target,
            point,
        ),
        step,
    ) {
        (Ok(_), Some(step)) => check_new_ensemble(
            &recover(&target)?,
            step,
            epoch.unwrap_or(DEFAULT_EPOCH),
            ServerId(u64::MAX),
        ),
        (Err(_), None) => Ok(()),
        (result, _) => Err(format!("a restore to {point:?} returns {result:?}").into()),
    }
}

/// Checks that a new ensemble has the persistent znodes of `old`, and nothing else from it.
fn check_new_ensemble(
    new: &Storage<TreePayload>,
    old: &Step,
    epoch: Epoch,
    voter: ServerId,
) -> Verdict {
    let tree = &new.history.snapshot().state;
    let empty = Tree::default();
    let kept = old
        .tree
        .state
        .walk()
        .filter(|(path, _)| path.starts_with("/kept"));
    let found = tree
        .walk()
        .filter(|(path, _)| path != "/" && !path.starts_with("/zookeeper"));
    require!(
        found.eq(kept) && tree.sessions().is_empty(),
        "the new ensemble has the wrong data"
    );
    for node in [CONFIG, secret::PATH]
        .iter()
        .filter_map(|path| tree.node(path))
    {
        require!(
            empty.node("/").is_some_and(|root| root.data == node.data),
            "the new ensemble keeps the members or the secret"
        );
    }
    let position = (
        new.accepted_epoch,
        new.current_epoch,
        new.history.last_zxid(),
        new.disk_state,
    );
    require!(
        position == (epoch, epoch, Zxid::new(epoch, 1), DiskState::Intact),
        "the new ensemble starts at {position:?}"
    );
    let [id, old_id] = [new, &old.storage].map(|it| it.lineage.ensemble().founder.incarnation);
    let records = new.lineage.records().iter();
    let records = records.map(|it| (it.epoch, it.after, it.id.leader));
    require!(
        id != old_id && new.lineage.is_restored() && records.eq([(epoch, old.tree.zxid, voter)]),
        "the new lineage is wrong"
    );
    Ok(())
}
