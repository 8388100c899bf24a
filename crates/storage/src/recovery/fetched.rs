//! The transactions that an incomplete repair has fetched from peers.
//!
//! They have a file of their own, so the corrupt logs stay as they are and an operator can still
//! restore one from a backup. The file has the framing of a log, and each record starts with the
//! zxid of the preceding transaction. If it is lost, the repair fetches the transactions again.
//!
//! Spec: `spec/server/storage.md`, R8.

use crate::directory::layout::Layout;
use crate::disk::Disk;
use crate::disk::files;
use crate::error::StorageError;
use crate::log::format::{Codec, HEADER, append_record};
use crate::log::log_reader::{Bounds, LogReader, Part};
use keepright_types::Zxid;
use keepright_zab::{Entry, Payload, Run};
use std::io::ErrorKind;

/// Reads the file up to its first invalid record. A missing file has no transactions.
pub(crate) fn read<P: Payload>(
    layout: &Layout,
    codec: &impl Codec<P>,
) -> Result<Vec<Run<P::Txn>>, StorageError> {
    let path = layout.fetched();
    let mut runs: Vec<Run<P::Txn>> = Vec::new();
    if !files::exists(&path) {
        return Ok(runs);
    }
    let decode = |bytes: &[u8]| {
        let (after, body) = bytes.split_first_chunk().ok_or(ErrorKind::UnexpectedEof)?;
        let Entry { zxid, txn } = codec.decode_entry(body)?;
        let txn = (Zxid(u64::from_be_bytes(*after)), txn);
        Ok(Entry { zxid, txn })
    };
    let mut file = LogReader::with_decoder(&path, Box::new(decode), Bounds::default())?;
    while let Some(Part::Record(
        _,
        Entry {
            zxid,
            txn: (after, txn),
        },
    )) = file.next()?
        && after < zxid
        && runs.last().is_none_or(|run| run.last_zxid() <= after)
    {
        let entry = Entry { zxid, txn };
        match runs.last_mut() {
            Some(run) if run.last_zxid() == after => run.entries.push_back(entry),
            _ => runs.push(Run {
                after,
                entries: vec![entry].into(),
            }),
        }
    }
    Ok(runs)
}

/// Atomically adds runs that the file does not have yet.
pub(crate) fn add<P: Payload>(
    layout: &Layout,
    codec: &impl Codec<P>,
    disk: &Disk,
    mut runs: Vec<Run<P::Txn>>,
) -> Result<(), StorageError> {
    runs.extend(read(layout, codec)?);
    runs.sort_by_key(|run| run.after);
    disk.write_file(&layout.fetched(), |file| {
        file.write_all(&HEADER)?;
        let mut record = Vec::new();
        for Run { mut after, entries } in runs {
            for entry in entries.iter() {
                record.clear();
                append_record(&mut record, |body| {
                    body.extend(after.0.to_be_bytes());
                    codec.encode_entry(entry, body);
                });
                file.write_all(&record)?;
                after = entry.zxid;
            }
        }
        Ok(())
    })
}

/// Removes the file. This must happen before the history can change, because a truncated
/// transaction could otherwise fill a later gap.
pub(crate) fn remove(layout: &Layout, disk: &Disk) -> Result<(), StorageError> {
    let path = layout.fetched();
    if files::exists(&path) {
        disk.remove(&path)
    } else {
        Ok(())
    }
}
