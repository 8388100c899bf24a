//! The durable end of the history: the last transaction that this server may have acknowledged.
//!
//! A log that was truncated, zeroed at its end or removed looks like a shorter history. Two files
//! prove the loss: the [high-water mark](crate::high_water) and the [flush marker](crate::flushed).
//! Neither ever exceeds the durable log, so the later one applies.
//!
//! Spec: `spec/server/server.md`, S10 and S11.

use crate::error::StorageError;
use crate::flushed;
use crate::high_water::{self, HighWaterMark};
use crate::layout::Layout;
use std::path::PathBuf;
use types::Zxid;

/// The records of the durable end that a data directory contains.
pub(crate) struct DurableEnd {
    pub(crate) mark: HighWaterMark,
    /// The zxid in the flush marker, unless the server has shut down cleanly.
    flushed: Option<Zxid>,
    /// The name of the file that contained the zxid of the mark.
    file: String,
}

impl DurableEnd {
    /// Reads the records. Call this before reading the log: a running server advances both, and the
    /// log that is read later then reaches the end that was read earlier.
    pub(crate) fn read(layout: &Layout) -> Result<Self, StorageError> {
        let flushed = flushed::read(layout);
        let (mark, file) = high_water::read(layout)?;
        Ok(Self {
            mark,
            flushed,
            file,
        })
    }

    /// Returns the zxid up to which the history is known to have been durable.
    pub(crate) fn zxid(&self) -> Zxid {
        self.mark.zxid.max(self.flushed.unwrap_or_default())
    }

    /// Returns the zxid after which the log may have holes, or `None` if no hole is acceptable.
    pub(crate) fn holes_after(&self) -> Option<Zxid> {
        self.flushed.map(|_| self.zxid())
    }

    /// Returns the files that record a later zxid than `end`.
    pub(crate) fn records_beyond(&self, layout: &Layout, end: Zxid) -> Vec<PathBuf> {
        let marker = (self.flushed > Some(end)).then(|| layout.flushed());
        let mark = (self.mark.zxid > end).then(|| layout.high_water_mark());
        marker.into_iter().chain(mark).collect()
    }

    /// Fails if a history that ends at `end` lacks durable transactions.
    pub(crate) fn check(&self, layout: &Layout, end: Zxid) -> Result<(), StorageError> {
        if end >= self.zxid() {
            return Ok(());
        }
        // The mark is raised for each new log, so it also names the log of the flush marker.
        let file = if self.file.is_empty() {
            "the last log"
        } else {
            &self.file
        };
        Err(StorageError::MissingTail {
            data_dir: layout.data_dir.clone(),
            file: file.to_owned(),
            durable: self.zxid().0,
            end: end.0,
            records: self.records_beyond(layout, end),
        })
    }
}

/// Reads [`DurableEnd::holes_after`] for a tool that continues if the records are corrupt.
pub(crate) fn holes_after(layout: &Layout) -> Option<Zxid> {
    DurableEnd::read(layout).ok()?.holes_after()
}
