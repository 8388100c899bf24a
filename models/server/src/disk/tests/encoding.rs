//! A second implementation of the file formats. It reveals a change that the production reader and
//! writer share, which would make existing files unreadable.

use crate::disk::payload::Entry;
use keepright_zab::{DiskState, EnsembleId, Lineage};
use simd_adler32::adler32;

pub const LOG_HEADER: &[u8] = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";
/// The size of a record without padding.
pub const MIN_RECORD_BYTES: usize = 25;

/// Returns a log record. Its padding looks like end markers.
pub fn record(entry: &Entry, padding: usize) -> Vec<u8> {
    let zxid = entry.zxid.0.to_be_bytes();
    let txn = entry.txn.to_be_bytes();
    let body = [&zxid[..], &txn, &vec![b'B'; padding]].concat();
    let header = [0, adler32(&&body[..]), body.len() as u32].map(u32::to_be_bytes);
    [header.as_flattened(), &body, b"B"].concat()
}

pub fn checksummed(line: &str) -> Vec<u8> {
    format!("{line}\nadler32 {:08x}\n", adler32(&line.as_bytes())).into()
}

pub fn disk_state(state: DiskState) -> &'static str {
    match state {
        DiskState::Intact => "kept",
        DiskState::New => "new",
        DiskState::Wiped => "forgot",
    }
}

pub fn lineage(state: DiskState, lineage: &Lineage) -> String {
    let mut line = disk_state(state).to_owned();
    let id = lineage.ensemble();
    if id != EnsembleId::NONE {
        line += &format!(" ensemble={}/{}", id.epoch, id.founder);
    }
    if lineage.is_restored() {
        line += " restored";
    }
    for it in lineage.records() {
        line += &format!(" {}/{}/{:x}", it.epoch, it.id, it.after.0);
    }
    line
}
