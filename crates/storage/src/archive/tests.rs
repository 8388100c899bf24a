//! Tests reads of the past and the retention, on directories that the real log writer produces.

use super::*;
use crate::disk::space::SpaceMonitor;
use crate::log::store::Store;
use crate::retention::purge::{purge, purge_all};
use crate::snapshots::write_and_purge;
use crate::testing::{Fault, Faults, Plan};
use crate::tests::{layout, scratch};
use crate::{Compression, DataDir, ExaminedDir, OnCorruption, backup, scrub};
use keepright_data::jute;
use keepright_data::znode::{Lifetime, SessionId, acl, path};
use keepright_data::znode::{Node, Tree, TxnBody};
use keepright_service::TreePayload;
use keepright_types::storage::Retention;
use keepright_types::{EpochId, ServerId};
use keepright_zab::{EpochRecord, History, Snapshot, Storage};
use proptest::prelude::*;
use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::Arc;
use std::time::Duration;

const PATHS: [&str; 6] = ["/", "/a", "/ab", "/a/b", "/a/c", "/a/b/c"];
const SESSION: SessionId = SessionId(7);

/// A server's directory, and the expected result of each transaction in its history.
struct Server {
    dir: tempfile::TempDir,
    store: Store<TreePayload, ZooKeeperCodec>,
    storage: Storage<TreePayload>,
    /// The time and the tree after each transaction.
    states: BTreeMap<Zxid, (i64, Tree)>,
    committed: Zxid,
    /// The transactions that the server has received only as a part of a snapshot.
    skipped: BTreeSet<Zxid>,
    clock: i64,
}

impl Server {
    fn new() -> Self {
        let dir = scratch();
        let history = Retention {
            hours: 24,
            disk_percent: 50,
        };
        let layout = Layout {
            history,
            ..layout(&dir)
        };
        let mut store = DataDir::open(layout, ZooKeeperCodec::default())
            .unwrap()
            .store;
        store.disk.limits.max_segment_bytes = 400;
        store.disk.limits.log_per_snapshot = 0;
        let mut server = Self {
            dir,
            storage: store.saved().clone(),
            store,
            states: [(Zxid::ZERO, (0, Tree::default()))].into(),
            committed: Zxid::ZERO,
            skipped: BTreeSet::new(),
            clock: 0,
        };
        server.elect();
        server
    }

    /// Creates a server with one more epoch, log and snapshot for each round.
    fn with_rounds(rounds: usize) -> Self {
        let mut server = Self::new();
        for _ in 0..rounds {
            (0..3).for_each(|_| server.propose(&[(0, 1)]));
            server.commit();
            server.snapshot();
            server.elect();
        }
        server
    }

    /// Appends a transaction. Each operation has an index in `PATHS`, and selects a valid change.
    fn propose(&mut self, operations: &[(usize, u8)]) {
        let last = self.storage.history.last_zxid();
        let zxid = Zxid(last.0 + 1).max(Zxid::new(self.storage.current_epoch, 1));
        self.clock += 10;
        let time = self.clock;
        let txn = |body| Txn {
            session: SESSION,
            cxid: 0,
            time,
            body,
            digest: None,
        };
        let mut tree = self.states[&last].1.clone();
        let mut apply = |make: &dyn Fn(&Tree) -> TxnBody| {
            let body = make(&tree);
            tree.apply(zxid, &txn(body.clone())).outcome.unwrap();
            body
        };
        let mut bodies = Vec::new();
        for (index, choice) in operations {
            bodies.push(apply(&|tree| operation(tree, PATHS[*index], *choice, time)));
        }
        let body = match bodies.len() {
            0 => apply(&|tree| TxnBody::CloseSession {
                ephemerals: tree.ephemerals(SESSION),
            }),
            1 => bodies.remove(0),
            _ => TxnBody::Multi(bodies),
        };
        self.storage.history.append(zxid, Arc::new(txn(body)));
        self.states.insert(zxid, (time, tree));
    }

    fn save(&mut self) {
        let store = &mut self.store;
        store.apply(self.storage.clone()).unwrap();
        store.flush().unwrap();
        if let Some(due) = store.snapshot_due().unwrap() {
            write_and_purge(&store.layout, &store.codec, &store.disk, &due).unwrap();
        }
    }

    fn compress(&self) {
        retired::compress_all(&self.store.layout, &self.store.disk, &mut || true);
    }

    fn commit(&mut self) {
        self.save();
        self.committed = self.storage.history.last_zxid();
    }

    /// Starts an epoch whose leader lacks the uncommitted transactions.
    fn elect(&mut self) {
        self.begin_epoch();
        self.save();
    }

    fn begin_epoch(&mut self) {
        let after = self.committed;
        self.states.retain(|zxid, _| *zxid <= after);
        let epoch = self.storage.accepted_epoch.next().unwrap();
        let leader = ServerId(1);
        let id = EpochId {
            leader,
            incarnation: 1,
        };
        self.storage.history.truncate(after);
        self.storage.lineage = self.storage.lineage.begin(EpochRecord { epoch, id, after });
        self.storage.accepted_epoch = epoch;
        self.storage.current_epoch = epoch;
    }

    fn committed_state(&self) -> Snapshot<Tree> {
        Snapshot {
            zxid: self.committed,
            state: self.states[&self.committed].1.clone(),
        }
    }

    fn snapshot(&mut self) {
        self.storage
            .history
            .compact(self.committed_state(), 2, self.committed);
        self.save();
    }

    /// Misses two transactions, and receives a snapshot. After an election, the log keeps a tail
    /// that was never committed.
    fn replace(&mut self, has_election: bool) {
        self.prepare_replacement(has_election);
        self.save();
    }

    fn prepare_replacement(&mut self, has_election: bool) {
        if has_election {
            self.begin_epoch();
        }
        for _ in 0..2 {
            self.propose(&[(0, 1)]);
            self.committed = self.storage.history.last_zxid();
            self.skipped.insert(self.committed);
        }
        self.storage.history = History::from_snapshot(self.committed_state());
    }

    /// Makes the oldest snapshots older than the retention, and purges.
    fn expire(&self, count: usize) {
        let Store {
            layout,
            codec,
            disk,
            ..
        } = &self.store;
        let time = SystemTime::now() - Duration::from_secs(25 * 3600);
        for (_, path) in AllFiles::list(layout).unwrap().snapshots.iter().take(count) {
            let file = fs::File::options().write(true).open(path).unwrap();
            file.set_modified(time).unwrap();
        }
        purge(layout, codec, disk).unwrap();
    }

    fn purge_on_demand(&mut self) {
        self.store.close_log();
        let Store {
            layout,
            codec,
            disk,
            ..
        } = &self.store;
        let history = &self.storage.history;
        purge_all(
            layout,
            codec,
            disk,
            history.snapshot(),
            history.last_zxid(),
            Zxid::ZERO,
        )
        .unwrap();
    }

    fn past(&self) -> Past {
        Past::open(&self.store.layout, self.committed).unwrap()
    }
}

fn operation(tree: &Tree, at: &str, choice: u8, time: i64) -> TxnBody {
    let path = at.to_owned();
    let data = time.to_string().into_bytes().into();
    let Some(node) = tree.node(at) else {
        let parent = path::parent(at).unwrap();
        if tree.node(parent).is_none_or(|it| it.is_ephemeral()) {
            return operation(tree, parent, choice, time);
        }
        let lifetimes = [
            Lifetime::Persistent,
            Lifetime::Container,
            Lifetime::Ephemeral,
        ];
        return TxnBody::Create {
            path,
            data,
            acl: acl::open_unsafe(),
            lifetime: lifetimes[usize::from(choice)],
            parent_cversion: tree.next_parent_cversion(parent).unwrap(),
        };
    };
    match choice {
        0 => TxnBody::SetAcl {
            path,
            acl: acl::read_unsafe(),
            version: node.aversion + 1,
        },
        2 if node.num_children == 0 => TxnBody::Delete { path },
        _ => TxnBody::SetData {
            path,
            data,
            version: node.version + 1,
        },
    }
}

fn below<'a>(tree: &'a Tree, top: &str) -> Vec<(String, Node<'a>)> {
    tree.walk()
        .filter(|(path, _)| Path::new(path).starts_with(top))
        .collect()
}

/// Compares every read of `top` with the expected states.
fn check_reads(server: &Server, top: &str) {
    let past = server.past();
    assert_eq!(
        past.start.zxid,
        AllFiles::list(&server.store.layout).unwrap().snapshots[0].0
    );
    for (&zxid, (time, expected)) in &server.states {
        let read = |depth| past.subtree(top, Point::Zxid(zxid), depth);
        let by_time = past.resolve(Point::Time(time + 5));
        if zxid > server.committed {
            assert_matches!(read(Depth::All), Err(PastError::Future(..)));
        } else if zxid < past.start.zxid {
            assert_matches!(read(Depth::All), Err(PastError::Purged(..)));
            assert_matches!(by_time, Err(PastError::Purged(..) | PastError::Gap { .. }));
        } else if server.skipped.contains(&zxid) && past.snapshots.iter().all(|it| it.0 != zxid) {
            assert_matches!(read(Depth::All), Err(PastError::Gap { .. }));
            assert!(by_time.is_err());
        } else {
            let tree = read(Depth::All).unwrap();
            assert_eq!(
                (tree.last_zxid(), below(&tree, top)),
                (zxid, below(expected, top))
            );
            let tree = read(Depth::Children).unwrap();
            assert_eq!(
                (tree.node(top), tree.children(top)),
                (expected.node(top), expected.children(top))
            );
            // The time of the first state is unknown if its log is gone, and so is that of a gap.
            let mut around = server.states.range(zxid..).take(2);
            let is_at_gap = around.any(|it| server.skipped.contains(it.0));
            assert_eq!(
                by_time.unwrap_or(if is_at_gap { zxid } else { past.start.zxid }),
                zxid
            );
        }
    }
}

/// Continues a feed one transaction at a time. It must get each committed one, or an error.
fn check_feed(server: &Server, cursor: &mut Cursor, top: &str) {
    let past = server.past();
    if cursor.zxid < past.start.zxid {
        assert!(
            past.read(cursor, server.committed, &mut |_, _| true)
                .is_err()
        );
        *cursor = Cursor::after(past.start.zxid);
    }
    let states = Vec::from_iter(server.states.range(cursor.zxid..=server.committed));
    for pair in states.windows(2) {
        if server.skipped.contains(pair[1].0) {
            let read = past.read(cursor, Zxid(u64::MAX), &mut |_, _| panic!("after a gap"));
            assert_matches!(read, Err(PastError::Gap { .. }));
            *cursor = Cursor::after(*pair[1].0);
            continue;
        }
        let mut check = |zxid, txn: &Txn| {
            let has_changed = below(&pair[0].1.1, top) != below(&pair[1].1.1, top);
            let is_listed = Scope::new(top, Depth::All).describe(zxid, txn).is_some();
            // A multi can create a znode and delete it again.
            assert!(is_listed == has_changed || is_listed && matches!(txn.body, TxnBody::Multi(_)));
            false
        };
        past.read(cursor, Zxid(u64::MAX), &mut check).unwrap();
        assert_eq!(cursor.zxid, *pair[1].0);
    }
    past.read(cursor, Zxid(u64::MAX), &mut |_, _| panic!("not committed"))
        .unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn a_read_at_a_zxid_equals_the_tree_at_that_zxid(
        steps in prop::collection::vec((0..60, prop::collection::vec((0..6_usize, 0..3_u8), 0..4)), 1..100),
        top in prop::sample::select(&PATHS[..]),
        compression in prop::sample::select(&[Compression::None, Compression::Snappy][..]),
        log_per_snapshot in 0..4_u64,
    ) {
        let mut server = Server::new();
        server.store.disk.limits.log_per_snapshot = log_per_snapshot;
        server.store.layout.compression = compression;
        let mut cursor = Cursor::after(Zxid::ZERO);
        for (kind, operations) in steps {
            match kind {
                0 | 58 | 59 => server.replace(operations.len() > 1),
                1 => server.purge_on_demand(),
                2..5 => server.expire(operations.len()),
                5..10 => server.elect(),
                10..18 => server.snapshot(),
                18..22 => check_feed(&server, &mut cursor, top),
                22..35 => server.commit(),
                35..38 => server.compress(),
                _ => server.propose(&operations),
            }
            server.save();
        }
        check_reads(&server, top);
        check_feed(&server, &mut cursor, top);
        let recovered = DataDir::open(server.store.layout.clone(), server.store.codec).unwrap();
        prop_assert_eq!(recovered.storage().history.last_zxid(), server.storage.history.last_zxid());
    }
}

#[test]
fn a_lost_part_of_a_log_is_an_error_and_does_not_affect_other_states() {
    let faults: [fn(&mut Vec<u8>); 3] = [
        Vec::clear,
        |it| it.truncate(it.len() - 21),
        |it| it[60] ^= 1,
    ];
    for fault in faults {
        let server = Server::with_rounds(3);
        let past = server.past();
        let mut bytes = fs::read(&past.logs[1].1).unwrap();
        fault(&mut bytes);
        fs::write(&past.logs[1].1, &bytes).unwrap();
        let read = |from| past.read(&mut Cursor::after(from), past.end, &mut |_, _| true);
        let Err(PastError::Gap { resume, cause, .. }) = read(Zxid::ZERO) else {
            panic!("the gap was skipped");
        };
        assert_eq!(resume, Zxid(0x2_0000_0003));
        assert!(
            bytes.is_empty() || cause.starts_with("log.200000001 is corrupt at"),
            "{cause}"
        );
        read(resume).unwrap();
    }
}

#[test]
fn a_lost_epoch_is_a_gap_even_if_the_lineage_has_forgotten_it() {
    let mut server = Server::new();
    for _ in 0..3 {
        server.propose(&[(0, 1)]);
        server.commit();
        // Each process begins a log.
        let layout = server.store.layout.clone();
        drop(server.store);
        server.store = DataDir::open(layout, ZooKeeperCodec::default())
            .unwrap()
            .store;
        server.elect();
    }
    let mut past = server.past();
    past.metadata.lineage = Default::default();
    past.logs.remove(1);
    let read = past.read(&mut Cursor::after(Zxid::ZERO), past.end, &mut |_, _| true);
    assert_matches!(read, Err(PastError::Gap { after, .. }) if after == Zxid(0x1_0000_0001));
}

#[test]
fn the_committed_history_survives_a_power_loss_at_any_step_of_a_replacement() {
    for step in 0.. {
        let mut server = Server::with_rounds(2);
        server.propose(&[(1, 0)]);
        server.commit();
        let shared = server.committed;
        server.propose(&[(2, 0)]);
        server.save();
        server.prepare_replacement(true);
        let faults = Arc::new(Faults::new(
            server.dir.path(),
            Plan::Last(step, Fault::Fails),
        ));
        server.store.disk.faults = Some(Arc::clone(&faults));
        let is_saved = server.store.apply(server.storage.clone()).is_ok();

        let left = scratch();
        let mut rng = keepright_types::rng::Rng::new(step as u64);
        faults.power_cut(
            &mut |count| rng.below(count as u64) as usize,
            true,
            left.path(),
        );
        server.store = DataDir::open(layout(&left), server.store.codec)
            .unwrap()
            .store;
        let layout = &server.store.layout;
        if is_saved || server.store.saved().history.last_zxid() == server.committed {
            assert_eq!(
                (
                    layout.list_snapshots().unwrap().len(),
                    layout.list_logs().unwrap().len()
                ),
                (1, 0)
            );
        } else {
            server.committed = shared;
        }
        assert_eq!(server.past().start.zxid, Zxid::ZERO, "step {step}");
        check_reads(&server, "/");
        check_feed(&server, &mut Cursor::after(Zxid::ZERO), "/");
        if is_saved {
            break;
        }
    }
}

#[test]
fn a_repair_keeps_the_history_until_a_purge_on_demand() {
    let mut server = Server::with_rounds(3);
    (0..3).for_each(|_| server.propose(&[(1, 1)]));
    server.commit();
    let layout = server.store.layout.clone();
    fs::write(layout.list_logs().unwrap().pop().unwrap().1, [7; 99]).unwrap();
    let examined = ExaminedDir::read(layout.clone(), server.store.codec).unwrap();
    server.store = examined.open_with(OnCorruption::Repair).unwrap().store;
    assert!(server.store.saved().corruption.is_some());
    server.save();
    assert_eq!(server.past().start.zxid, Zxid::ZERO);
    check_reads(&server, "/");
    check_feed(&server, &mut Cursor::after(Zxid::ZERO), "/");

    server.snapshot();
    server.purge_on_demand();
    assert_eq!(files::list(&layout.logs()).unwrap(), layout.metadata()[..1]);
    assert_eq!(server.past().snapshots.len(), 1);
}

#[test]
fn a_history_that_may_differ_is_not_kept() {
    let doubts: [fn(&mut Server); 2] = [
        |it| {
            let newest = Vec::from_iter(it.storage.lineage.last().cloned());
            it.storage.lineage = it.storage.lineage.with_records(newest);
        },
        |it| {
            let mut other = it.storage.lineage.ensemble();
            other.founder.incarnation += 1;
            it.storage.lineage = it.storage.lineage.with_ensemble(other);
        },
    ];
    for doubt in doubts {
        let mut server = Server::with_rounds(2);
        server.replace(false);
        server.prepare_replacement(true);
        doubt(&mut server);
        server.save();
        assert!(retired::list(&server.store.layout).unwrap().is_empty());
    }
}

#[test]
fn retired_files_expire_and_yield_their_space() {
    let mut server = Server::with_rounds(3);
    server.replace(true);
    let count = |server: &Server| retired::list(&server.store.layout).unwrap().len();
    assert_eq!(count(&server), 7);
    server.expire(3);
    assert_eq!(count(&server), 4);
    check_release(&mut server);
    assert_eq!(count(&server), 1);
}

#[test]
fn a_time_after_a_replacement_needs_no_later_transaction() {
    let mut server = Server::with_rounds(1);
    server.replace(true);
    let soon = Point::Time(unix_ms(SystemTime::now()) + 1000);
    assert_eq!(server.past().resolve(soon).unwrap(), server.committed);
}

#[test]
fn a_feed_reports_a_closed_session_whose_record_omits_ephemerals() {
    let mut server = Server::new();
    let ephemerals = Vec::from_iter((0..600).map(|it| format!("/{it:01000}")));
    let scope = Scope::new(&ephemerals[599], Depth::All);
    let body = TxnBody::CloseSession { ephemerals };
    let txn = Txn {
        session: SESSION,
        cxid: 0,
        time: 1,
        body,
        digest: None,
    };
    server
        .storage
        .history
        .append(Zxid(0x1_0000_0001), Arc::new(txn));
    server.commit();
    let mut lines = Vec::new();
    let mut describe = |zxid, txn: &Txn| {
        lines.extend(scope.describe(zxid, txn));
        true
    };
    server
        .past()
        .read(
            &mut Cursor::after(Zxid::ZERO),
            server.committed,
            &mut describe,
        )
        .unwrap();
    assert_eq!(lines[0]["changes"][0]["operation"], "closeSession");
}

#[test]
fn a_corrupt_or_fuzzy_snapshot_is_not_used() {
    let server = Server::with_rounds(3);
    let snapshots = server.past().snapshots;
    fs::write(&snapshots[1].1, "corrupt").unwrap();
    let later = Zxid(0x3_0000_0002);
    let file = fs::File::create(&snapshots[2].1).unwrap();
    jute::write_snapshot(&server.states[&later].1, false, file).unwrap();
    check_reads(&server, "/");
    snapshots[..2]
        .iter()
        .for_each(|it| fs::remove_file(&it.1).unwrap());
    let read = server
        .past()
        .subtree("/a", Point::Zxid(snapshots[2].0), Depth::All);
    assert_matches!(read, Err(PastError::Fuzzy(zxid)) if zxid == later);
}

#[test]
fn the_history_starts_at_the_last_snapshot_of_zookeeper() {
    let server = Server::with_rounds(3);
    let snapshots = server.past().snapshots;
    for (_, path) in &snapshots[..2] {
        let mut bytes = fs::read(path).unwrap();
        // The number of the first ACL follows the sessions and the number of ACLs.
        let sessions = usize::from(bytes[19]);
        bytes[24 + 12 * sessions] = 1;
        fs::write(path, bytes).unwrap();
    }
    assert_eq!(server.past().start.zxid, snapshots[1].0);
}

#[test]
fn a_purge_keeps_the_period_within_the_share_of_the_volume() {
    let mut server = Server::with_rounds(9);
    let count = |server: &Server| server.past().snapshots.len();
    assert_eq!(count(&server), 10);
    server.expire(3);
    assert_eq!(count(&server), 8);
    let Past {
        snapshots, logs, ..
    } = server.past();
    let newest = snapshots[3..].iter().chain(&logs[3..]);
    let bytes: u64 = newest.map(|it| crate::disk::space::file_bytes(&it.1)).sum();
    for (volume, expected) in [(2 * bytes + 100, 5), (1, 3)] {
        server.store.disk.max_volume_bytes = Some(volume);
        server.expire(0);
        assert_eq!(count(&server), expected);
    }
}

#[test]
fn the_history_is_released_before_low_space_is_reported() {
    let mut server = Server::with_rounds(6);
    check_release(&mut server);
    assert_eq!(server.past().snapshots.len(), 5);
}

/// Fills the volume with the oldest log, and checks that this causes no report of low space.
fn check_release(server: &mut Server) {
    let mut ballast = vec![0; 3 << 20];
    getrandom::fill(&mut ballast).unwrap();
    fs::write(&server.past().logs[0].1, ballast).unwrap();
    server.store.disk.max_volume_bytes = Some(4 << 20);
    let Store {
        layout,
        codec,
        disk,
        ..
    } = &server.store;
    let reclaim = || assert!(crate::retention::purge::reclaim(layout, codec, disk).is_some());
    let mut monitor = SpaceMonitor::new(Box::new(|space| assert!(!space.is_log_space_low)));
    monitor
        .poll(layout, disk.max_volume_bytes, 0, &reclaim)
        .unwrap();
}

#[test]
fn old_files_are_thinned_and_compressed_and_keep_their_times() {
    let mut server = Server::new();
    server.store.disk.limits.log_per_snapshot = 3;
    for _ in 0..12 {
        (0..3).for_each(|_| server.propose(&[(0, 1)]));
        server.commit();
        server.snapshot();
    }
    let layout = &server.store.layout;
    assert_eq!(layout.list_snapshots().unwrap().len(), 3);
    assert_eq!(server.past().snapshots.len(), 7);
    let describe = || {
        let files = retired::list(layout).unwrap().into_iter();
        let all = files.map(|it| (it.metadata().unwrap(), it));
        BTreeMap::from_iter(all.map(|(it, path)| (path, (it.modified().unwrap(), it.len()))))
    };
    let before = describe();
    retired::compress_all(layout, &server.store.disk, &mut || false);
    assert_eq!(describe(), before);
    server.compress();
    for (path, (time, length)) in describe() {
        assert!(time == before[&path].0 && length != before[&path].1);
    }
    check_reads(&server, "/");
}

#[test]
fn a_reader_follows_the_files_that_a_purge_retires_after_the_listing() {
    let mut server = Server::with_rounds(2);
    server.store.disk.limits.log_per_snapshot = 3;
    let past = server.past();
    let read = || {
        let at = |(zxid, _): &(Zxid, _)| past.subtree("/", Point::Zxid(*zxid), Depth::All);
        let trees = past.snapshots.iter().chain(&past.logs).map(at);
        Vec::from_iter(trees.map(|it| it.ok().map(|tree| tree.digest())))
    };
    let before = read();
    assert!(before.iter().flatten().count() > 3);
    for _ in 0..5 {
        (0..3).for_each(|_| server.propose(&[(0, 1)]));
        server.commit();
        server.snapshot();
    }
    server.compress();
    assert!(!past.logs[0].1.exists());
    assert_eq!(read(), before);
}

#[test]
fn a_purge_does_not_cut_off_a_reader_that_has_started() {
    /// A recipient that removes all files of the server when it gets its first bytes.
    struct Purging(Vec<u8>, Vec<PathBuf>);
    impl io::Write for Purging {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let mut disk = crate::disk::Disk::default();
            disk.limits.shrink_step_bytes = 10;
            (self.1.drain(..)).for_each(|it| disk.remove_large(&it).unwrap());
            self.0.write(bytes)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut server = Server::with_rounds(2);
    (0..3).for_each(|_| server.propose(&[(0, 1)]));
    server.commit();
    let past = server.past();
    let files = past.snapshots.iter().chain(&past.logs);
    let mut out = Purging(Vec::new(), files.map(|it| it.1.clone()).collect());
    let at = Point::Zxid(server.committed);
    past.send_subtree("/", at, Depth::All, &mut out).unwrap();
    assert!(out.1.is_empty());
    let found = receive_subtree(&mut &out.0[..]).unwrap();
    let expected = &server.states[&server.committed].1;
    assert_eq!(below(&found, "/a"), below(expected, "/a"));
}

#[test]
fn the_scrubber_finds_each_corrupt_file_of_the_history_within_a_few_passes() {
    let count = retired::list(&Server::with_rounds(9).store.layout)
        .unwrap()
        .len();
    for index in 0..count {
        let mut server = Server::with_rounds(9);
        server.compress();
        let layout = server.store.layout.clone();
        let mut all = retired::list(&layout).unwrap();
        all.sort();
        let mut bytes = fs::read(&all[index]).unwrap();
        bytes[20] ^= 1;
        fs::write(&all[index], bytes).unwrap();
        let mut last = PathBuf::new();
        let mut pass = || scrub::scan(&layout, &server.store.codec, &mut last, &mut |_| true);
        let mut passes = (0..4).map(|_| pass().unwrap());
        let found = passes.find(|it| !it.is_empty()).unwrap();
        let shared = scrub::Shared::default();
        let repair = scrub::Repair::begin(&mut server.store, found, &shared);
        repair.unwrap().run(&shared);
        assert_eq!(shared.report().repairs, 1);
        all.retain(|it| it.exists());
        assert_eq!(all.len(), count - 1);
    }
}

#[test]
fn a_backup_restores_an_early_state_unless_it_omits_the_history() {
    let mut server = Server::with_rounds(2);
    server.store.disk.limits.log_per_snapshot = 9;
    for _ in 0..6 {
        (0..3).for_each(|_| server.propose(&[(0, 1)]));
        server.commit();
        server.snapshot();
        server.elect();
    }
    server.compress();
    for has_history in [true, false] {
        let source = backup::Source {
            layout: &server.store.layout,
            has_history,
        };
        let mut archive = Vec::new();
        let range = backup::backup_to_stream(source, &mut archive).unwrap();
        assert_eq!(range.first == Zxid::ZERO, has_history);
        let restore = |to| {
            let point = backup::RestorePoint { to, epoch: None };
            let summary =
                backup::restore(&mut &*archive, Path::new("-"), &layout(&scratch()), point);
            summary.ok().map(|it| it.last)
        };
        for &to in server
            .states
            .keys()
            .skip(1)
            .filter(|it| **it < server.committed)
        {
            assert_eq!(restore(Some(to)), has_history.then_some(to));
        }
        assert_eq!(restore(None), Some(server.committed));
    }
}

#[test]
fn points_are_parsed() {
    for point in [
        Point::Now,
        Point::Zxid(Zxid(0x1d)),
        Point::Time(1_700_000_000_123),
    ] {
        assert_eq!(point.to_string().parse(), Ok(point));
    }
    assert_eq!("1970-01-01T02:00:01+02:00".parse(), Ok(Point::Time(1000)));
    assert_eq!("4000000000d".parse(), Ok(Point::Time(0)));
    for invalid in ["", "12", "0x", "-5m", "2026-05-01T14:30:00"] {
        assert!(invalid.parse::<Point>().is_err(), "{invalid}");
    }
}

impl Past {
    fn subtree(&self, path: &str, at: Point, depth: Depth) -> Result<Tree, PastError> {
        let mut bytes = Vec::new();
        self.send_subtree(path, at, depth, &mut bytes)?;
        Ok(receive_subtree(&mut &bytes[..]).unwrap())
    }
}
