//! Writing the journal of the actor's inputs.
//!
//! Spec: `spec/6-server.md`, "Journal". What it must never do: stop the server. A journal that cannot be
//! written ends with a word in the log, and the server goes on without.
//!
//! Records gather in memory and are handed to the operating system at the end of each turn of the event
//! loop, in one write, before anything leaves that the turn has brought about: a save for the log writer, a
//! datagram, an answer. So whatever the world knows of a step, the journal holds that step, even after
//! SIGKILL. Nothing is flushed to the disk: when the machine itself fails, the end may be missing.

use journal::{ChainDigests, Header, OpenRecord, begin_record, end_record, push_start};
use service::Input;
use service::Replica;
use stateright::actor::Out;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Room that is given back to the system when a turn has needed more, in bytes.
const ROOM: usize = 1 << 20;

/// The journal of one life of a server: one file.
pub struct Journal {
    path: PathBuf,
    /// `None` after it could not be written.
    file: Option<File>,
    /// Records that are not written yet.
    gathered: Vec<u8>,
    digests: ChainDigests,
    scratch: Vec<u8>,
}

impl Journal {
    /// Begins a new file in `dir`, after those that are there.
    pub fn create(dir: &Path, replica: &Replica) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let mut last = 0;
        for entry in fs::read_dir(dir)? {
            let name = entry?.file_name();
            let number = name.to_str().and_then(|name| name.strip_prefix("journal."));
            last = last.max(number.and_then(|n| n.parse().ok()).unwrap_or(0));
        }
        let path = dir.join(format!("journal.{:08}", last + 1_u64));
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            // It holds what clients write, the passwords of their sessions, the secret of the ensemble, and the hashes of users'
            // passwords, as ACLs have them; not these passwords themselves.
            .mode(0o600)
            .open(&path)?;
        let mut gathered = Vec::new();
        push_start(&mut gathered, &Header::of(replica));
        Ok(Self {
            path,
            file: Some(file),
            gathered,
            digests: ChainDigests::default(),
            scratch: Vec::new(),
        })
    }

    /// Where it is written.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Begins the record of an input that the actor is about to be given, so long after the Unix epoch.
    pub fn begin(&mut self, since_epoch: Duration, input: &Input) -> OpenRecord {
        begin_record(&mut self.gathered, since_epoch.as_nanos() as u64, input)
    }

    /// Ends the record with what the actor did.
    pub fn end(&mut self, record: OpenRecord, out: &Out<Replica>) {
        let (before, scratch) = (self.digests, &mut self.scratch);
        self.digests = end_record(&mut self.gathered, record, before, out, scratch);
    }

    /// Hands what was gathered to the operating system.
    pub fn flush(&mut self) {
        if let Some(file) = &mut self.file
            && let Err(error) = file.write_all(&self.gathered)
        {
            let path = self.path.display();
            tracing::error!("{path} cannot be written and ends here: {error}; the server goes on");
            self.file = None;
        }
        self.gathered.clear();
        self.gathered.shrink_to(ROOM);
    }
}
