//! Finds another process that uses a data directory.
//!
//! A keepright server holds a lock, but ZooKeeper takes none. If recovery replaced the log of a
//! running ZooKeeper server, that server would continue to acknowledge writes to a deleted file.
//! Linux shows two kinds of evidence in `/proc`:
//!
//! * A process has a log or a snapshot open for writing. Readers, such as backups, do no harm.
//! * A ZooKeeper server was started with a configuration that names the directory. It has no open
//!   file between its start or a snapshot and its next transaction, and only root can see the open
//!   files of other users.
//!
//! Processes in other containers or on other machines are not visible.
//!
//! Spec: `spec/server/storage.md`.

use crate::directory::layout::{Layout, is_locked};
use crate::error::StorageError;
use keepright_platform::fs::is_same_file;
use keepright_platform::other_process::{Process, read_text};
use std::path::{Path, PathBuf};

const ZOOKEEPER_MAIN_CLASSES: [&str; 2] = [
    "org.apache.zookeeper.server.quorum.QuorumPeerMain",
    "org.apache.zookeeper.server.ZooKeeperServerMain",
];
/// The descriptors that are examined in most programs. Each costs a system call at every start.
const MAX_DESCRIPTORS: usize = 1024;

impl Layout {
    /// Fails if another server or another writer uses the directories. Changes nothing.
    pub(crate) fn ensure_unused(&self) -> Result<(), StorageError> {
        let roots = [&self.data_dir, &self.log_dir];
        if let Some(dir) = roots.into_iter().find(|dir| is_locked(dir)) {
            return Err(StorageError::Locked { dir: dir.clone() });
        }
        self.ensure_no_other_writer()
    }

    /// Fails if a process that takes no lock uses the directories.
    pub(crate) fn ensure_no_other_writer(&self) -> Result<(), StorageError> {
        let dirs = self.dirs();
        if !dirs.iter().any(|dir| dir.exists()) {
            return Ok(());
        }
        let lists = [self.list_logs(), self.list_snapshots()];
        let files = Vec::from_iter(lists.into_iter().flatten().flatten().map(|(_, path)| path));
        for process in Process::others() {
            // A Java program may embed a ZooKeeper server that has many connections.
            let limit = match process.name().as_str() {
                _ if files.is_empty() => 0,
                "java" => usize::MAX,
                _ => MAX_DESCRIPTORS,
            };
            if let Some(path) = process
                .writes(&files, limit)
                .or_else(|| serves(process, &dirs))
            {
                return Err(StorageError::InUse {
                    path: path.clone(),
                    pid: process.pid,
                    name: process.name(),
                });
            }
        }
        Ok(())
    }
}

/// A running ZooKeeper server. A method returns `None` if this user may not see its result.
pub struct ZooKeeperProcess {
    process: Process,
    /// The words of the command line before the main class.
    options: Vec<String>,
    /// The words after it.
    arguments: Vec<String>,
}

impl ZooKeeperProcess {
    /// Returns the servers that are visible in `/proc`.
    pub fn all() -> impl Iterator<Item = Self> {
        Process::others().filter_map(Self::of)
    }

    fn of(process: Process) -> Option<Self> {
        let command = process.command_line()?;
        let mut words = command.split_terminator('\0').map(str::to_owned);
        words.next().filter(|program| program.ends_with("java"))?;
        // Some distributions add a prefix to the names of ZooKeeper's packages.
        let is_option = |word: &String| {
            word.starts_with('-') || !ZOOKEEPER_MAIN_CLASSES.iter().any(|it| word.ends_with(it))
        };
        let options = words.by_ref().take_while(is_option).collect();
        let arguments = Vec::from_iter(words);
        (!arguments.is_empty()).then_some(Self {
            process,
            options,
            arguments,
        })
    }

    /// Returns the id of the server's user.
    pub fn user(&self) -> Option<u32> {
        self.process.user()
    }

    /// Returns whether `file` is the server's `zoo.cfg`.
    pub fn is_configured_by(&self, file: &Path) -> bool {
        self.arguments
            .first()
            .and_then(|it| self.process.resolve(it))
            .is_some_and(|own| is_same_file(&own, file))
    }

    /// Returns the options of the Java runtime. A later option overrides an earlier one.
    ///
    /// # Errors
    /// Returns the reason if some options may be missing.
    pub fn java_options(&self) -> Result<Vec<String>, &'static str> {
        let environment = self.process.environment();
        let environment = environment.ok_or("only ZooKeeper's user can read its Java options")?;
        let variable = |prefix| {
            let value = environment
                .split('\0')
                .find_map(|it| it.strip_prefix(prefix));
            let words = value.unwrap_or_default().split_whitespace();
            Vec::from_iter(words.map(|word| word.replace(['"', '\''], "")))
        };
        let options = [
            variable("JAVA_TOOL_OPTIONS="),
            variable("JDK_JAVA_OPTIONS="),
            self.options.clone(),
            variable("_JAVA_OPTIONS="),
        ]
        .concat();
        let names_file = |it: &String| it.starts_with('@') || it.starts_with("-XX:VMOptionsFile");
        if options.iter().any(names_file) {
            return Err("Java reads options from a file; compare that file with zoo.cfg yourself");
        }
        Ok(options)
    }
}

/// If the process is a ZooKeeper server, returns one of `dirs` that it is configured to use.
fn serves(process: Process, dirs: &[PathBuf]) -> Option<&PathBuf> {
    let named = match &ZooKeeperProcess::of(process)?.arguments[..] {
        [] => return None,
        [file] => configured_dirs(&read_text(&process.resolve(file)?)?),
        [_port, dir, ..] => vec![dir.to_owned()],
    };
    named.iter().find_map(|name| {
        let used = process.resolve(name)?.join("version-2");
        dirs.iter().find(|dir| is_same_file(dir, &used))
    })
}

/// Returns the values of `dataDir` and `dataLogDir` in the text of a `zoo.cfg`.
fn configured_dirs(text: &str) -> Vec<String> {
    const SEPARATORS: [char; 4] = ['=', ':', ' ', '\t'];
    text.lines()
        .filter_map(|line| line.trim().split_once(SEPARATORS))
        .filter(|(key, _)| matches!(*key, "dataDir" | "dataLogDir"))
        .map(|(_, value)| value.trim_start_matches(SEPARATORS).replace('\\', ""))
        .collect()
}
