//! The real files of a whole server, on a disk that can fail.

use crate::machine::Disk;
use crate::setup::Setup;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use keepright_data::members::Members;
use keepright_properties::refinement::Monitor;
use keepright_server::config::{Config, escape_path};
use keepright_server::on_corruption;
use keepright_server::runtime::bootstrap;
use keepright_service::TreePayload;
use keepright_storage::testing::{self, Faults, Plan};
use keepright_storage::{DataDir, Layout, StorageError, ZooKeeperCodec};
use keepright_types::ServerId;
use keepright_types::rng::Rng;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};
use tempfile::TempDir;

const WRITABLE: &str = "the temporary directory is writable";

/// A temporary directory with the configuration and the data of one server. A clone is a copy.
pub struct Directory {
    root: TempDir,
    separates_logs: bool,
    pub faults: Arc<Faults>,
    /// The monitor of the last process, unless something else has changed the files since.
    pub monitor: Option<Monitor<TreePayload>>,
    /// Whether the simulator has corrupted any file. Recovery may not need that file.
    pub was_corrupt: bool,
    /// The contents of the snapshot files after their corruption.
    pub corrupt_snapshots: Vec<Vec<u8>>,
}

impl Directory {
    /// Creates an empty directory, in memory if the system has `/dev/shm`.
    pub fn new(separates_logs: bool) -> Self {
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
        let root = root.expect(WRITABLE);
        let data = root.path().join("data");
        fs::create_dir(&data).expect(WRITABLE);
        Self {
            root,
            separates_logs,
            faults: Arc::new(Faults::new(&data, Plan::None)),
            monitor: None,
            was_corrupt: false,
            corrupt_snapshots: Vec::new(),
        }
    }

    pub fn data_dir(&self) -> PathBuf {
        self.root.path().join("data")
    }

    pub fn log_dir(&self) -> PathBuf {
        let mut path = self.data_dir();
        path.extend(self.separates_logs.then_some("logs"));
        path
    }

    /// Creates the file with which an operator declares that a server is new.
    pub fn initialize(&mut self) {
        fs::write(self.data_dir().join("initialize"), "").expect(WRITABLE);
        self.remount();
    }

    /// Writes and loads the settings of the storage and of the transport. Each byte of `keys`
    /// stands for one ensemble key.
    pub fn configure(&self, setup: &Setup, id: ServerId, members: &Members, keys: &[u8]) -> Config {
        let mut text = format!(
            "dataDir={}\ndataLogDir={}\nreconfigEnabled={}\ndb.autocreate={}\n\
             standaloneEnabled=false\nhistory.retentionHours={}\n{}\n",
            escape_path(&self.data_dir()),
            escape_path(&self.log_dir()),
            setup.reconfigures,
            setup.autocreates,
            u8::from(setup.servers.retains_history),
            members.lines(),
        );
        text += &format!(
            "tickTime={}\nsyncLimit={}\nclientThreads={}\n",
            setup.settings.tick.as_millis(),
            setup.settings.sync_limit,
            setup.servers.client_threads
        );
        if let Some(timeout_ms) = setup.servers.failure_timeout_ms {
            text += &format!("peerFailureTimeoutMs={timeout_ms}\n");
        }
        if setup.servers.compresses {
            text += "snapshot.compression.method=snappy\n";
        }
        if !keys.is_empty() {
            let file = self.root.path().join("ensemble.key");
            let lines = keys.iter().map(|key| BASE64_STANDARD.encode([*key; 32]));
            fs::write(&file, Vec::from_iter(lines).join("\n")).expect(WRITABLE);
            text += &format!("ensembleKeyFile={}\n", escape_path(&file));
        }
        let file = self.root.path().join("zoo.cfg");
        fs::write(self.data_dir().join("myid"), id.to_string()).expect(WRITABLE);
        fs::write(&file, text).expect(WRITABLE);
        Config::load(&file).expect("the configuration is valid")
    }

    /// Recovers the data as a starting server does.
    pub fn open(
        &self,
        config: &Config,
    ) -> Result<DataDir<TreePayload, ZooKeeperCodec>, StorageError> {
        self.faults.arm(Plan::None);
        let digests = config.service.digests;
        let mut dir = testing::open(
            Layout::from(config),
            digests,
            &self.faults,
            on_corruption(config),
        )?;
        bootstrap::resolve_disk_state(config, &mut dir)?;
        Ok(dir)
    }

    /// Returns what a server would recover, and leaves the files as they are.
    pub fn preview(&self, mut config: Config) -> Result<Disk, StorageError> {
        let copy = self.clone();
        config.data_dir = copy.data_dir();
        config.data_log_dir = copy.log_dir();
        Ok(copy.open(&config)?.storage().clone())
    }

    /// Treats the current files as durable, after something other than a server has changed them.
    pub fn remount(&mut self) {
        self.faults = Arc::new(Faults::new(&self.data_dir(), Plan::None));
        self.monitor = None;
    }

    /// Loses any sectors that were not flushed, even if later ones survive.
    pub fn cut_power(&mut self, rng: &mut Rng) {
        let mut choose = |below: usize| rng.below(below as u64) as usize;
        let mut left = self.derive(|to| self.faults.power_cut(&mut choose, true, to));
        left.monitor = self.monitor.take();
        *self = left;
    }

    fn derive(&self, fill: impl FnOnce(&Path)) -> Self {
        let mut next = Self {
            was_corrupt: self.was_corrupt,
            corrupt_snapshots: self.corrupt_snapshots.clone(),
            ..Self::new(self.separates_logs)
        };
        fill(&next.data_dir());
        next.remount();
        next
    }
}

impl Clone for Directory {
    fn clone(&self) -> Self {
        self.derive(|to| copy(&self.data_dir(), to).expect(WRITABLE))
    }
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &to)?;
        } else {
            fs::copy(entry.path(), to)?;
        }
    }
    Ok(())
}
