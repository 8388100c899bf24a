//! Fuzz targets for data files: log records, snapshots and whole data directories.

use super::{BASE_BYTES, BYTES_PER_INPUT_BYTE, Target, peers, pieces};
use keepright_data::jute;
use keepright_data::znode;
use keepright_data::znode::{Tree, Txn, TxnBody};
use keepright_service::{PeerMsg, TreePayload};
use keepright_storage::inspect::fsck;
use keepright_storage::{Compression, DataDir, Layout, LogWriter, Purge, ZooKeeperCodec};
use keepright_types::{Epoch, Zxid};
use keepright_zab::{Entry, Message, Snapshot};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

/// Decodes a log record. A decoded transaction must survive encoding and decoding.
pub const TRANSACTIONS: Target = Target {
    name: "transactions",
    seeds: || {
        let known = txns().into_iter();
        known
            .map(|entry| jute::encode_txn(entry.zxid, &entry.txn))
            .collect()
    },
    run: |bytes| {
        if let Ok((zxid, txn)) = jute::decode_txn(bytes)
            && !has_empty_paths(&txn)
        {
            let again = jute::encode_txn(zxid, &txn);
            assert_eq!(jute::decode_txn(&again), Ok((zxid, txn)));
        }
    },
    memory_limit: (BASE_BYTES, BYTES_PER_INPUT_BYTE),
};

/// Returns whether a `CloseSession` lists an empty path. Real paths are never empty, and two empty
/// ones are encoded like a digest.
fn has_empty_paths(txn: &Txn) -> bool {
    match &txn.body {
        TxnBody::CloseSession { ephemerals } => ephemerals.iter().any(String::is_empty),
        _ => false,
    }
}

/// Returns one transaction of each kind.
fn txns() -> Vec<Entry<Arc<Txn>>> {
    let proposed = peers::known().filter_map(|message| match message {
        PeerMsg::Zab(Message::Propose(keepright_zab::Proposal { batch, .. })) => {
            batch.first().cloned()
        }
        _ => None,
    });
    proposed.collect()
}

/// The zxid in the name of a snapshot.
const NAME: Zxid = Zxid(0x1_0000_0003);
/// A snapshot's trailer: the checksum and the end marker.
const END: [u8; 13] = *b"\0\0\0\0\0\0\0\0\0\0\0\x01/";

/// Reads a snapshot after repairing its final checksum. The tree must survive writing and reading.
pub const SNAPSHOTS: Target = Target {
    name: "snapshots",
    seeds: || {
        let mut bytes = Vec::new();
        jute::write_snapshot(&tree(), false, &mut bytes).expect("in memory");
        vec![bytes]
    },
    run: |bytes| {
        let Some((content, _)) = bytes.split_last_chunk::<{ END.len() }>() else {
            return;
        };
        let mut end = END;
        end[4..8].copy_from_slice(&simd_adler32::adler32(&content).to_be_bytes());
        let Ok(tree) = jute::read_snapshot(&[content, &end].concat()[..], NAME) else {
            return;
        };
        let mut written = Vec::new();
        jute::write_snapshot(&tree, true, &mut written).expect("in memory");
        let again = jute::read_snapshot(&written[..], tree.last_zxid()).expect("we wrote it");
        assert!(again == tree, "{again:?} is not {tree:?}");
    },
    memory_limit: (4 * BASE_BYTES, 8 * BYTES_PER_INPUT_BYTE),
};

/// Returns a tree with a session and some znodes.
fn tree() -> Tree {
    let mut tree = Tree::default();
    for (entry, counter) in log().into_iter().zip(1..=3) {
        tree.apply(Zxid::new(Epoch(1), counter), &entry);
    }
    tree
}

/// Returns transactions that each change the tree.
fn log() -> Vec<Txn> {
    let session = TxnBody::CreateSession { timeout_ms: 4000 };
    let creates = txns().into_iter().map(|entry| entry.txn.body.clone());
    let creates = creates.filter(|body| matches!(body, TxnBody::Create { .. }));
    let numbered = creates.zip(0..).map(|(mut body, number)| {
        if let TxnBody::Create { path, .. } = &mut body {
            *path = format!("/{number}");
        }
        body
    });
    let txn = |body| Txn {
        session: znode::SessionId(0x10),
        cxid: 7,
        time: 1_700_000_000_000,
        body,
        digest: None,
    };
    std::iter::once(session).chain(numbered).map(txn).collect()
}

/// The file names that an input can select.
const FILES: [&str; 12] = [
    "acceptedEpoch",
    "currentEpoch",
    "keepright.fetched",
    "keepright.meta",
    "keepright.logmeta",
    "keepright.incoming",
    "snapshot.0",
    "snapshot.100000003",
    "log.1",
    "log.100000001",
    "log.100000003",
    "log.100000004",
];
/// If this bit is set in a piece's first byte, the file's checksums are repaired.
const REPAIR: u8 = 0x80;

/// Recovers from a data directory. Each piece is a file: the index of its name, and its content.
/// `fsck` must predict whether recovery succeeds, and a second recovery must give the same state.
pub const DIRECTORIES: Target = Target {
    name: "directories",
    seeds: || {
        let first = directory(2);
        let second = directory(4);
        [first, second].map(|dir| pack(dir.path())).to_vec()
    },
    run: |bytes| {
        let dir = scratch();
        let version = dir.path().join("version-2");
        fs::create_dir(&version).expect("a directory");
        for piece in pieces::split(bytes) {
            let Some((number, content)) = piece.split_first() else {
                continue;
            };
            let name = FILES[usize::from(number & !REPAIR) % FILES.len()];
            let mut content = content.to_vec();
            if number & REPAIR != 0 {
                if name.starts_with("log.") {
                    repair_records(&mut content);
                } else if name.ends_with("meta") {
                    repair_metadata(&mut content);
                } else {
                    repair_line(&mut content);
                }
            }
            fs::write(version.join(name), content).expect("a file");
        }
        let predicted = fsck(&layout(dir.path())).expect("it is there").start;
        let open = || {
            let opened = DataDir::open(layout(dir.path()), ZooKeeperCodec::default());
            opened.map(|opened| opened.storage().clone())
        };
        let first = open();
        assert_eq!(
            predicted.is_ok(),
            first.is_ok(),
            "{predicted:?}, {:?}",
            first.as_ref().err()
        );
        if let Ok(first) = first {
            let second = open().expect("it has started before");
            assert!(second == first, "{second:?} is not {first:?}");
        }
    },
    memory_limit: (16 * BASE_BYTES, 8 * BYTES_PER_INPUT_BYTE),
};

/// Creates a temporary directory, in memory if possible.
fn scratch() -> TempDir {
    TempDir::new_in("/dev/shm")
        .or_else(|_| TempDir::new())
        .expect("a directory")
}

fn layout(dir: &Path) -> Layout {
    Layout {
        data_dir: dir.to_owned(),
        log_dir: dir.to_owned(),
        retain: 3,
        purge: Purge::Never,
        history: Default::default(),
        compression: Compression::None,
    }
}

/// Returns a data directory with `count` transactions, and a snapshot after the third.
fn directory(count: u32) -> TempDir {
    let dir = scratch();
    let opened = DataDir::open(layout(dir.path()), ZooKeeperCodec::default()).expect("it is new");
    let mut storage = opened.storage().clone();
    let writer = LogWriter::<TreePayload>::spawn(opened, |_| ()).expect("a thread");
    (storage.accepted_epoch, storage.current_epoch) = (Epoch(1), Epoch(1));
    let mut state = Tree::default();
    for (txn, counter) in log().into_iter().zip(1..=count) {
        let zxid = Zxid::new(Epoch(1), counter);
        state.apply(zxid, &txn);
        storage.history.append(zxid, txn.into());
        writer.save(storage.clone());
        if zxid == NAME {
            let state = state.clone();
            storage.history.compact(Snapshot { zxid, state }, 0, zxid);
            writer.save(storage.clone());
        }
    }
    drop(writer);
    dir
}

/// Encodes the files of a directory as an input.
fn pack(dir: &Path) -> Vec<u8> {
    let files = FILES.iter().zip(0..).filter_map(|(name, number)| {
        let mut content = fs::read(dir.join("version-2").join(name)).ok()?;
        if name.ends_with("meta") {
            repair_metadata(&mut content);
        }
        Some([vec![number | REPAIR], content].concat())
    });
    pieces::join(files)
}

/// Repairs the checksums of a log's records, up to the first invalid length.
fn repair_records(log: &mut [u8]) {
    const HEADER: usize = 16;
    const BEFORE: usize = 12;
    let mut at = HEADER;
    while let Some(length) = log.get(at + 8..at + BEFORE) {
        let length = u32::from_be_bytes(length.try_into().expect("4 bytes")) as usize;
        let Some(body) = log.get(at + BEFORE..at + BEFORE + length) else {
            return;
        };
        let checksum = u64::from(simd_adler32::adler32(&body));
        log[at..at + 8].copy_from_slice(&checksum.to_be_bytes());
        at += BEFORE + length + 1;
    }
}

/// Removes the zeros at the end of a copy of the metadata, and repairs its checksum.
fn repair_metadata(content: &mut Vec<u8>) {
    while content.pop_if(|byte| *byte == 0).is_some() {}
    if let Some((checksum, text)) = content.split_at_mut_checked(8) {
        checksum.copy_from_slice(format!("{:08x}", crc32fast::hash(text)).as_bytes());
    }
}

/// Keeps the first line of a small file, and appends its checksum.
fn repair_line(content: &mut Vec<u8>) {
    if let Some(end) = content.iter().position(|byte| *byte == b'\n') {
        content.truncate(end);
        let checksum = simd_adler32::adler32(&&content[..]);
        content.extend(format!("\nadler32 {checksum:08x}\n").into_bytes());
    }
}
