//! Reads `krb5.conf`: the default realm, the limit on clock skew, and the addresses of the KDCs.
//!
//! Spec: `spec/server/kerberos.md`.

use crate::kerberos::FileError;
use crate::kerberos::reader::{read_file, text};
use std::path::{Path, PathBuf};
use std::{env, fs};

const DEFAULT_PATH: &str = "/etc/krb5.conf";
const DEFAULT_CLOCK_SKEW_S: u32 = 300;
/// The maximum number of files, which ends a cycle of `include` lines.
const MAX_FILES: usize = 100;

/// The settings of a Kerberos installation. If a setting is repeated, the first value applies.
#[derive(Debug, Default)]
pub struct Profile {
    relations: Vec<Relation>,
    file_count: usize,
}

/// A line `key = value` in a section. In the section `realms`, the group is the realm.
#[derive(Debug)]
struct Relation {
    section: &'static str,
    group: String,
    key: String,
    value: String,
}

impl Profile {
    /// Reads `path`. Without a path, it reads those files in `KRB5_CONFIG` that exist, or
    /// `/etc/krb5.conf` if it exists.
    ///
    /// # Errors
    /// Fails if a file, or a file that it includes, cannot be read.
    pub fn load(path: Option<&Path>) -> Result<Self, FileError> {
        let defaults = env::var_os("KRB5_CONFIG").unwrap_or(DEFAULT_PATH.into());
        let paths = match path {
            Some(path) => vec![path.to_owned()],
            None => Vec::from_iter(env::split_paths(&defaults).filter(|path| path.exists())),
        };
        let mut profile = Self::default();
        paths.iter().try_for_each(|path| profile.include(path))?;
        Ok(profile)
    }

    /// Returns the realm of principals that name none.
    pub fn default_realm(&self) -> Option<&str> {
        self.values("libdefaults", "", "default_realm").next()
    }

    /// Returns the largest accepted difference between two clocks, in seconds. As in Java, a value
    /// that is not a number is ignored.
    pub fn clock_skew_s(&self) -> u32 {
        let value = self.values("libdefaults", "", "clockskew").next();
        let seconds = value.and_then(|value| value.parse().ok());
        seconds.unwrap_or(DEFAULT_CLOCK_SKEW_S)
    }

    /// Returns the addresses of the KDCs of a realm, as `host` or `host:port`.
    pub(crate) fn kdcs(&self, realm: &str) -> Vec<&str> {
        self.values("realms", realm, "kdc").collect()
    }

    /// Returns the realm that the section `domain_realm` gives for a host or its nearest domain.
    pub(crate) fn realm_of_host(&self, host: &str) -> Option<&str> {
        let dots = host.match_indices('.');
        let domains = dots.flat_map(|(at, _)| [&host[at..], &host[at + 1..]]);
        let mut names = std::iter::once(host).chain(domains);
        names.find_map(|name| self.values("domain_realm", "", name).next())
    }

    fn values(&self, section: &str, group: &str, key: &str) -> impl Iterator<Item = &str> {
        let found = self.relations.iter();
        let found = found.filter(|it| it.section == section && it.group == group && it.key == key);
        Vec::from_iter(found.map(|it| it.value.as_str())).into_iter()
    }

    fn include(&mut self, path: &Path) -> Result<(), FileError> {
        self.file_count += 1;
        if self.file_count > MAX_FILES {
            let problem = format!("more than {MAX_FILES} files are included");
            return Err(FileError::new(path, problem));
        }
        let content = text(&read_file(path)?);
        let mut section = None;
        let mut groups = Vec::new();
        for line in content.lines().map(str::trim) {
            if line.starts_with(['#', ';']) {
                continue;
            } else if let Some(file) = line.strip_prefix("include ") {
                self.include(Path::new(file.trim()))?;
            } else if let Some(directory) = line.strip_prefix("includedir ") {
                for file in included_files(Path::new(directory.trim()))? {
                    self.include(&file)?;
                }
            } else if let Some((name, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']'))
            {
                let used = ["libdefaults", "realms", "domain_realm"];
                section = used.into_iter().find(|used| *used == name);
                groups.clear();
            } else if line.starts_with('}') {
                groups.pop();
            } else if let (Some(section), Some((key, value))) = (section, line.split_once('=')) {
                match (key.trim(), value.trim(), &groups[..]) {
                    // The brace may also be on the next line.
                    (group, "{", _) => groups.push(group),
                    (group, "", []) if section == "realms" => groups.push(group),
                    (key, value, [] | [_]) => self.relations.push(Relation {
                        section,
                        group: groups.concat(),
                        key: key.to_owned(),
                        value: value.trim_matches('"').to_owned(),
                    }),
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

/// Returns the files that `includedir` reads. Like MIT Kerberos, it skips the backups of editors
/// and package managers.
fn included_files(directory: &Path) -> Result<Vec<PathBuf>, FileError> {
    let is_included = |name: &str| {
        let is_simple = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        name.chars().all(is_simple) || (name.ends_with(".conf") && !name.starts_with('.'))
    };
    let entries = fs::read_dir(directory).map_err(|error| FileError::new(directory, error))?;
    let entries = entries.flatten();
    let entries = entries.filter(|entry| entry.file_name().to_str().is_some_and(is_included));
    let mut files = Vec::from_iter(entries.map(|it| it.path()).filter(|it| it.is_file()));
    files.sort();
    Ok(files)
}
