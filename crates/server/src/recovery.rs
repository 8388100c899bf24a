//! The state from which a server starts: that of its data directory, or that of a test's memory.
//!
//! Spec: `spec/server/storage.md`.

use crate::admin::monitoring::status::StartupTimes;
use crate::config::{Config, ConfigFile};
use crate::error::RunError;
use crate::member_files::MemberFiles;
use crate::runtime::bootstrap;
use crate::runtime::driver::{TimedLogEvent, report_to};
use keepright_data::members::{Moves, PeerAddress};
use keepright_data::znode::Tree;
use keepright_service::{TreePayload, reconfig};
use keepright_storage::{
    ExaminedDir, Layout, LoadStats, LogWriter, OnCorruption, StorageError, ZooKeeperCodec,
};
use keepright_types::storage::DiskSpace;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{DiskState, History, Snapshot, Storage};
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedSender;

/// The size of the log at which a deferred snapshot is written. A restart replays about this much.
///
/// Departs from ZooKeeper: D189 in `spec/deviations.toml`.
const MAX_REPLAY_BYTES: usize = 256 << 20;

/// The queue for the log writer's events, each with the time at which it occurred.
type LogEvents = UnboundedSender<TimedLogEvent>;

/// The durable state of a server, and the means to continue writing it.
pub(crate) struct Recovered {
    pub(crate) storage: Storage<TreePayload>,
    /// The tree after the last transaction, if recovery has computed it.
    pub(crate) end: Option<Snapshot<Tree>>,
    pub(crate) files: Option<MemberFiles>,
    pub(crate) times: StartupTimes,
    /// The space for the files, unless it is ignored.
    pub(crate) space: Option<DiskSpace>,
    /// Starts the log writer.
    pub(crate) spawn_log: Box<dyn FnOnce(LogEvents) -> io::Result<LogWriter<TreePayload>>>,
}

/// The data of a server that has not yet changed anything. It determines the ports to bind.
pub(crate) struct Examined {
    pub(crate) history: History<TreePayload>,
    files: Option<MemberFiles>,
    source: Source,
}

enum Source {
    /// A data directory, and the time that it took to read.
    Directory(Box<ExaminedDir<TreePayload, ZooKeeperCodec>>, Duration),
    Memory(Memory),
}

/// Reads the data directory. Updates the addresses in `config`.
pub(crate) fn examine(config: &mut Config, file: ConfigFile) -> Result<Examined, RunError> {
    log_warnings(config);
    let layout = Layout::from(&*config);
    if !config.create_directories {
        layout.must_exist()?;
    }
    let digests = config.service.digests;
    let begin = Instant::now();
    let dir = ExaminedDir::read(layout, ZooKeeperCodec { digests })?;
    let id = check_data(config, dir.storage())?;
    if id != config.my_id {
        tracing::warn!(
            %id,
            hint = "to change the id, run `keepright restore --config zoo.cfg`",
            "standalone server keeps the id that its data records"
        );
        config.set_id(id);
    }
    Ok(Examined {
        history: dir.history().clone(),
        files: MemberFiles::open(config, file, dir.history()),
        source: Source::Directory(Box::new(dir), begin.elapsed()),
    })
}

/// Checks that a server with this configuration may start from `storage`, and returns its id.
///
/// # Errors
/// Fails if the start could lose data or split an ensemble, or if this program does not support the
/// ensemble version.
pub fn check_data(config: &Config, storage: &Storage<TreePayload>) -> Result<ServerId, RunError> {
    let history = &storage.history;
    crate::version::check(config, history)?;
    let has_data = history.snapshot().state.znode_count() > Tree::default().znode_count();
    // A log can be corrupt or lost, and the repair then fetches its transactions.
    let is_complete = storage.corruption.is_none();
    if has_data && is_complete && history.last_zxid() == Zxid::ZERO && !config.is_standalone() {
        return Err(RunError::UnnamedSnapshot(config.data_dir.clone()));
    }
    if !is_complete && on_corruption(config) == OnCorruption::Fail {
        return Ok(config.my_id); // Recovery fails, and describes the corruption.
    }
    Ok(bootstrap::admit(config, storage)?.id)
}

/// Returns whether a server with this configuration can fetch missing transactions from its peers.
pub fn on_corruption(config: &Config) -> OnCorruption {
    let has_peers = config
        .members
        .as_ref()
        .is_some_and(|it| it.servers().len() > 1 || config.service.reconfig);
    if has_peers {
        OnCorruption::Repair
    } else {
        OnCorruption::Fail
    }
}

impl Examined {
    /// Returns whether the data is in a directory.
    pub(crate) fn has_files(&self) -> bool {
        matches!(self.source, Source::Directory(..))
    }

    /// Returns the addresses that the operator has changed since the last reconfiguration.
    pub(crate) fn moves(&self) -> Moves {
        let moves = self.files.as_ref().map(MemberFiles::moves);
        moves.cloned().unwrap_or_default()
    }

    /// Returns the server's own line of the member list, or `None` if it is standalone.
    pub(crate) fn own_address(&self, config: &Config) -> Option<PeerAddress> {
        let listed = config.members.as_ref()?.servers().get(&config.my_id)?;
        let stored = reconfig::servers(None, &self.history, &self.moves()).remove(&config.my_id);
        let stored = stored.filter(|_| config.service.reconfig);
        Some(stored.unwrap_or_else(|| listed.clone()))
    }

    /// Replaces an error about a port if its address is a stored one that this machine lacks. A
    /// corrected file would not help by itself, because it looks like an outdated one.
    pub(crate) fn explain(&self, config: &Config, error: RunError) -> RunError {
        let endpoint = match &error {
            RunError::PeerSocket(error) => error.foreign_endpoint(),
            RunError::ClientSocket(error) => error.foreign_endpoint(),
            _ => None,
        };
        let stored = reconfig::servers(None, &self.history, &Moves::default());
        let own = stored.get(&config.my_id).filter(|_| self.files.is_some());
        let peers = own.iter().flat_map(|it| &it.addresses).map(|it| &it.peer);
        let clients = own.iter().flat_map(|it| [&it.client, &it.secure_client]);
        match peers
            .chain(clients.flatten())
            .find(|it| Some(*it) == endpoint)
        {
            Some(address) => RunError::StoredAddress {
                id: config.my_id,
                address: address.to_string(),
                record: config.data_dir.join(crate::member_files::RECORD_FILE),
            },
            None => error,
        }
    }

    /// Locks and recovers the data directory. Call this only after all ports are bound.
    /// `on_space` receives the later changes of the disk space.
    pub(crate) fn recover(
        self,
        config: &Config,
        on_space: Box<dyn Fn(DiskSpace) + Send>,
    ) -> Result<Recovered, StorageError> {
        drop(self.history);
        let begin = Instant::now();
        let (mut dir, reading) = match self.source {
            Source::Directory(dir, reading) => (dir.open_with(on_corruption(config))?, reading),
            Source::Memory(memory) => return Ok(memory.recover(config)),
        };
        let opened = reading + begin.elapsed();
        if let (Some(files), None) = (&self.files, &dir.storage().corruption) {
            files.write_record();
        }
        for note in dir.warnings() {
            tracing::warn!(%note, "recovery warning");
        }
        bootstrap::resolve_disk_state(config, &mut dir)?;
        let loading = dir.loading();
        if config.snapshots_by_size {
            dir.defer_snapshots(MAX_REPLAY_BYTES);
        }
        let space = match config.disk_bytes {
            Some(0) => None,
            max_bytes => dir.monitor_space(max_bytes.unwrap_or(u64::MAX), on_space),
        };
        Ok(Recovered {
            space,
            storage: dir.storage().clone(),
            end: dir.take_final_state(),
            files: self.files,
            times: StartupTimes { opened, loading },
            spawn_log: Box::new(|events| LogWriter::spawn(dir, report_to(events))),
        })
    }
}

/// The replacement for the disk of a test server. Clones share the content, so it survives a
/// restart of the server.
#[derive(Clone)]
pub struct Memory(Arc<Mutex<Storage<TreePayload>>>);

impl Default for Memory {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Storage {
            disk_state: DiskState::New,
            ..Storage::default()
        })))
    }
}

impl Memory {
    /// Returns the data that was saved last.
    pub(crate) fn examine(self, config: &Config) -> Examined {
        log_warnings(config);
        let saved = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Examined {
            history: saved.history.clone(),
            files: None,
            source: Source::Memory(self.clone()),
        }
    }

    fn recover(self, config: &Config) -> Recovered {
        let mut saved = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if config.is_standalone() {
            saved.disk_state = DiskState::Intact; // No peer could hold more data.
        }
        let storage = saved.clone();
        drop(saved);
        Recovered {
            storage,
            end: None,
            space: None,
            files: None,
            times: StartupTimes {
                opened: Duration::ZERO,
                loading: LoadStats::default(),
            },
            spawn_log: Box::new(|events| LogWriter::in_memory(self.0, report_to(events))),
        }
    }
}

fn log_warnings(config: &Config) {
    for warning in &config.warnings {
        tracing::warn!(%warning, "configuration warning");
    }
}
