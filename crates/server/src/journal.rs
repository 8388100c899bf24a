//! Writes the journal of the actor's inputs, which `check-server replay` reads.
//!
//! Records are buffered in memory and written with one system call at the end of each iteration of
//! the event loop. That write precedes every save, datagram and response that the iteration caused.
//! The journal therefore contains every step whose effects were visible, even after SIGKILL. The
//! journal is not synced to disk, so a power loss may remove its end.
//!
//! A write error ends the journal with a log message. It does not stop the server.
//!
//! Spec: `spec/server/journal.md`.

use keepright_service::journal::{
    ChainDigests, Header, OpenRecord, begin_record, end_record, push_start,
};
use keepright_service::{Input, Replica};
use stateright::actor::Out;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The capacity that the buffer keeps between iterations.
const RETAINED_BUFFER_BYTES: usize = 1 << 20;

/// The journal file of one run of a server process.
pub struct Journal {
    path: PathBuf,
    /// The open file, or `None` after a write error.
    file: Option<File>,
    /// The records that have not been written yet.
    buffer: Vec<u8>,
    digests: ChainDigests,
    scratch: Vec<u8>,
}

impl Journal {
    /// Creates a journal file in `dir`, numbered after the existing ones.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory or the file cannot be created.
    pub fn create(dir: &Path, replica: &Replica) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let mut last = 0;
        for entry in fs::read_dir(dir)? {
            let name = entry?.file_name();
            let number = name.to_str().and_then(|name| name.strip_prefix("journal."));
            last = last.max(number.and_then(|n| n.parse().ok()).unwrap_or(0));
        }
        let path = dir.join(format!("journal.{:08}", last + 1_u64));
        // The journal contains client data, session passwords, the ensemble's secret, and the
        // password hashes in ACLs. It does not contain the users' passwords.
        let file = keepright_platform::fs::private_file().open(&path)?;
        let mut buffer = Vec::new();
        push_start(&mut buffer, &Header::of(replica));
        Ok(Self {
            path,
            file: Some(file),
            buffer,
            digests: ChainDigests::default(),
            scratch: Vec::new(),
        })
    }

    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Starts the record of an input that the actor receives at `since_epoch` after the Unix epoch.
    pub fn begin(&mut self, since_epoch: Duration, input: &Input) -> OpenRecord {
        begin_record(&mut self.buffer, since_epoch.as_nanos() as u64, input)
    }

    /// Completes a record with the actor's output.
    pub fn end(&mut self, record: OpenRecord, out: &Out<Replica>) {
        let before = self.digests;
        let scratch = &mut self.scratch;
        self.digests = end_record(&mut self.buffer, record, before, out, scratch);
    }

    /// Writes the buffered records to the file, without syncing it.
    pub fn flush(&mut self) {
        if let Some(file) = &mut self.file
            && let Err(error) = file.write_all(&self.buffer)
        {
            let path = self.path.display();
            tracing::error!(%path, %error, "cannot write journal; continuing without it");
            self.file = None;
        }
        self.buffer.clear();
        self.buffer.shrink_to(RETAINED_BUFFER_BYTES);
    }
}
