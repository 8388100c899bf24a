//! Selects the volume for the transaction log, and finds the mounts that the server would ignore.

use crate::config::image::review::Review;
use crate::config::load::read_text;
use keepright_platform::mounts::{Mount, MountKind};
use keepright_storage::Layout;
use std::path::{Path, PathBuf};

/// The subdirectory of `dataDir` and `dataLogDir` that has the data.
const VERSION_DIR: &str = "version-2";
/// The directories of the operating system, whose mounts are not examined.
const SYSTEM_DIRS: [&str; 3] = ["dev", "proc", "sys"];
/// The usual names of a server's configuration file.
const CONFIG_FILES: [&str; 2] = ["zoo.cfg", "zookeeper.properties"];
/// The scripts from which ZooKeeper's start script takes Java options.
const OPTION_FILES: [&str; 2] = ["java.env", "zookeeper-env.sh"];
/// The names of the directories in which images keep snapshots. Only letters are compared.
const DATA_NAMES: [&str; 6] = ["bitnami", "data", "zk", "zkdata", "zoo", "zoodata"];
/// The same for the transaction log.
const LOG_NAMES: [&str; 5] = ["datalog", "txlog", "txnlog", "txnlogs", "txns"];
/// The names of the directories that contain no live data, whatever their subdirectories are.
const OTHER_NAMES: [&str; 5] = ["conf", "config", "etc", "logs", "secrets"];

/// Returns whether the log belongs in `log_dir`, which is the official image's second volume.
///
/// The official image always uses it. A user who mounts only `data_dir` then loses the log with the
/// container, so a new server keeps its log next to the snapshots in that case.
pub(crate) fn uses_log_volume(data_dir: &Path, log_dir: &Path, mounts: &[Mount]) -> bool {
    let kind = |dir| mount_of(dir, mounts).map(|it| it.kind);
    match kind(log_dir) {
        _ if log_dir.join(VERSION_DIR).exists() => true,
        None => false,
        Some(MountKind::Persistent | MountKind::Memory) => true,
        Some(MountKind::Anonymous) => {
            kind(data_dir) == Some(MountKind::Anonymous) && !data_dir.join(VERSION_DIR).exists()
        }
    }
}

impl Review<'_> {
    /// Checks the files and directories that are mounted in the container.
    pub(crate) fn check_mounts(&mut self, mounts: &[Mount]) {
        let data = mount_of(&self.config.data_dir, mounts);
        let is_data_kept = data.is_some_and(|it| it.kind == MountKind::Persistent);
        for mount in mounts {
            let names = names(&mount.path);
            let is_system = names.first().is_some_and(|it| SYSTEM_DIRS.contains(&&**it));
            if is_system || names.iter().any(|it| it.contains("backup")) {
                continue;
            }
            self.check_files(&mount.path);
            if mount.is_writable && mount.path.is_dir() {
                self.check_volume(mount, is_data_kept);
            }
        }
        self.check_logs();
    }

    /// Checks the configuration files that are mounted at `path` or just below it.
    fn check_files(&mut self, path: &Path) {
        let dirs = ["", "conf", "zookeeper/conf"].map(|it| path.join(it));
        let names = [CONFIG_FILES, OPTION_FILES].concat();
        let inside = |dir| names.iter().map(move |name| Path::join(dir, name));
        let files = dirs.iter().map(PathBuf::as_path).flat_map(inside);
        for file in files.chain([path.to_owned()]).filter(|it| it.is_file()) {
            let source = file.display().to_string();
            if OPTION_FILES.iter().any(|it| file.ends_with(it)) {
                match read_text(&file, "make the file readable, or remove it") {
                    Ok(text) => {
                        let lines = text.lines().filter(|it| !it.trim_start().starts_with('#'));
                        lines.for_each(|line| self.check_options(&source, line));
                    }
                    Err(error) => self.errors.push(error),
                }
            } else if self.file.is_none() && is_configuration(&file) {
                let problem = "keepright would not read this configuration";
                self.reject(&source, problem, "mount the file at /conf/zoo.cfg");
            }
        }
    }

    /// Rejects a volume that has the data, or is meant for it, if the server would use another one.
    fn check_volume(&mut self, mount: &Mount, is_data_kept: bool) {
        let own = [&self.config.data_dir, &self.config.data_log_dir];
        // Several servers may have their directories in one volume.
        let is_shared = |dir: &&PathBuf| dir.starts_with(&mount.path) && **dir != mount.path;
        if own.iter().any(is_shared) || mount.path.ends_with(VERSION_DIR) {
            return;
        }
        let key = intended_key(&mount.path).filter(|_| !own.contains(&&mount.path));
        let is_new = !has_data(&self.config.data_dir);
        let mut found = Vec::new();
        if is_new || key.is_some() {
            let depth = intended_key(&mount.path).map_or(1, |_| 3);
            find_data(&mount.path, depth, &mut found);
        }
        found.retain(|dir| !own.contains(&dir));
        for dir in &found {
            let has_snapshots = entries(&dir.join(VERSION_DIR)).any(|it| is_snapshot(&it));
            let key = if has_snapshots {
                "dataDir"
            } else {
                "dataLogDir"
            };
            let problem = "this directory has ZooKeeper's data, which the server would not use";
            self.reject_directory(dir, key, problem);
        }
        if let Some(key) = key
            && found.is_empty()
            && mount.kind == MountKind::Persistent
            && !is_data_kept
        {
            let problem = "the server would not use this volume, and would lose its data with the \
                           container";
            self.reject_directory(&mount.path, key, problem);
        }
    }

    fn reject_directory(&mut self, dir: &Path, key: &str, problem: &str) {
        let dir = dir.display().to_string();
        let hint = format!("{}, or remove the mount", self.instruction(key, &dir));
        self.reject(&dir, problem, &hint);
    }

    /// Rejects the snapshots that another image has left, if their log is missing. Those images
    /// write `myid`, and keep the log in a second volume, which a user can easily leave behind.
    fn check_logs(&mut self) {
        let dir = &self.config.data_dir;
        if self.file.is_none()
            && dir.join("myid").exists()
            && let Some(missing) = Layout::from(self.config).missing_logs()
        {
            let problem = "the transaction log is missing, and the official image keeps it in \
                           the volume /datalog";
            let hint = format!("mount that volume. {}", missing.error);
            self.reject(&dir.display().to_string(), problem, &hint);
        }
    }
}

/// Returns the mount that contains `dir`.
fn mount_of<'a>(dir: &Path, mounts: &'a [Mount]) -> Option<&'a Mount> {
    let containing = mounts.iter().filter(|it| dir.starts_with(&it.path));
    containing.max_by_key(|it| it.path.as_os_str().len())
}

/// Returns the key whose directory a volume is meant to be, to judge from its path.
fn intended_key(path: &Path) -> Option<&'static str> {
    let names = names(path);
    let (last, parents) = names.split_last()?;
    let is_data = |name: &String| name.contains("zookeeper") || DATA_NAMES.contains(&&**name);
    let is_other = |name: &String| OTHER_NAMES.iter().any(|it| name == it);
    let is_text_log = parents.iter().any(|it| it == "log");
    if is_text_log || names.iter().any(is_other) {
        None
    } else if LOG_NAMES.contains(&&**last) || last == "log" && parents.iter().any(is_data) {
        Some("dataLogDir")
    } else {
        is_data(last).then_some("dataDir")
    }
}

/// Returns the components of a path, each reduced to its letters in lower case.
fn names(path: &Path) -> Vec<String> {
    let path = path.to_string_lossy().to_ascii_lowercase();
    let letters = |name: &str| name.replace(|it: char| !it.is_ascii_alphabetic(), "");
    path.split('/').skip(1).map(letters).collect()
}

/// Returns whether a file configures a ZooKeeper server, to judge from its name or its keys.
fn is_configuration(file: &Path) -> bool {
    let is_key = |line: &str| line.starts_with("clientPort=") || line.starts_with("dataDir=");
    let has_keys = || read_text(file, "").is_ok_and(|text| text.lines().any(is_key));
    CONFIG_FILES.iter().any(|it| file.ends_with(it)) || has_keys()
}

/// Adds the data directories that are at most `depth` levels below `dir` to `found`.
fn find_data(dir: &Path, depth: usize, found: &mut Vec<PathBuf>) {
    if has_data(dir) {
        found.push(dir.to_owned());
    } else if depth > 0 {
        entries(dir).for_each(|it| find_data(&it, depth - 1, found));
    }
}

fn has_data(dir: &Path) -> bool {
    entries(&dir.join(VERSION_DIR)).next().is_some()
}

fn is_snapshot(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default();
    name.to_string_lossy().starts_with("snapshot.")
}

/// Lists a directory. The result is empty if `dir` is a file, or cannot be read.
fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}
