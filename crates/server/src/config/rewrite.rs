//! Writes a member list to the configuration files, in the layout that ZooKeeper uses.
//!
//! The list goes to `zoo.cfg.dynamic.VERSION`, and `zoo.cfg` refers to that file. Each file is
//! replaced atomically, and `zoo.cfg` is replaced last. After a crash, the files therefore hold
//! either the old list or the new one.
//!
//! Spec: `spec/extensions/reconfiguration.md`. Differs from ZooKeeper: D45 in
//! `spec/deviations.toml`.

use crate::config::keys::{self, DYNAMIC_FILE};
use crate::config::properties;
use keepright_data::members::{ClientPorts, Draft, Endpoint, Members, PeerAddress, PortKind};
use keepright_types::ServerId;
use std::fs::{self, File, Permissions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The configuration file from which a server was started.
#[derive(Clone, Debug)]
pub struct ConfigFile {
    path: PathBuf,
    /// The reason why the file must not be rewritten, such as a command-line key that would
    /// conflict with it at the next start.
    conflict: Option<String>,
    /// Whether the command line sets the TLS port, which the files must then not contradict.
    sets_secure_port: bool,
    /// Whether a rewritten file needs `quorumListenOnAllIPs`.
    listens_on_all_ips: bool,
}

impl ConfigFile {
    /// Takes the same arguments as [`Config::load_with`](crate::config::Config::load_with).
    pub fn new(path: &Path, options: &[String]) -> Self {
        let names = options.iter().filter_map(|option| option.split('=').next());
        let mut names = names.map(keys::canonical);
        let sets_secure_port = names.clone().any(|key| key.starts_with("secureClientPort"));
        let conflict = names.find(|key| Draft::knows(key) || key.starts_with("clientPort"));
        Self {
            path: path.to_owned(),
            conflict: conflict.map(|key| format!("the command line sets {key}")),
            sets_secure_port,
            listens_on_all_ips: false,
        }
    }

    /// Stands for the missing file of a server that is configured by its environment.
    pub(crate) fn absent() -> Self {
        Self {
            conflict: Some("the server was started without this file".to_owned()),
            ..Self::new(Path::new("zoo.cfg"), &[])
        }
    }

    /// Makes each rewrite set `quorumListenOnAllIPs`. A server that listed itself as 0.0.0.0 needs
    /// it, because the member list names the server by an address that may not be a local one.
    pub fn keep_listening_on_all_ips(&mut self) {
        self.listens_on_all_ips = true;
    }
    /// Returns the path of the static file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Makes the files name `members`, unless they already do. The list must contain the server
    /// `me`. `ports` has the addresses at which that server accepts clients. Its line gets no port
    /// that is closed.
    ///
    /// The first rewrite copies the static file to `zoo.cfg.bak`.
    ///
    /// # Errors
    /// Fails if a file cannot be replaced, if the static file has no write permission, or if the
    /// command line sets members or the client port. The files then still name the earlier list.
    pub fn write_members(
        &self,
        members: &Members,
        me: ServerId,
        ports: &ClientPorts,
    ) -> io::Result<()> {
        if let Some(conflict) = &self.conflict {
            return Err(io::Error::other(conflict.clone()));
        }
        // A rename would succeed in a writable directory, against the wish of the operator.
        let permissions = fs::metadata(&self.path)?.permissions();
        if permissions.readonly() {
            return Err(io::Error::other("the file is read-only"));
        }
        let version = members.version().unwrap_or_default().0;
        let dynamic = with_suffix(&self.path, &format!(".dynamic.{version:x}"));
        let dynamic = std::path::absolute(dynamic)?;
        let mut ports = ports.clone();
        if self.sets_secure_port {
            ports.disable(PortKind::Secure);
        }
        let own = members.servers().get(&me).cloned();
        let mut own = own.ok_or_else(|| io::Error::other("the list lacks this server"))?;
        let stored = format!("server.{me}={own}\n");
        own.client.take_if(|_| ports.get(PortKind::Plain).is_none());
        own.secure_client
            .take_if(|_| ports.get(PortKind::Secure).is_none());
        let list = members
            .lines()
            .replace(&stored, &format!("server.{me}={own}\n"));
        let mut lines: Vec<&str> = list.lines().collect();
        lines.sort_unstable();

        let old = fs::read_to_string(&self.path)?;
        let mut new = static_text(&old, &dynamic, &own, &ports);
        let has = |key| {
            properties::parse(&old)
                .iter()
                .any(|found| keys::canonical(&found.key) == key)
        };
        if self.listens_on_all_ips && !has("quorumListenOnAllIPs") {
            new += "quorumListenOnAllIPs=true\n";
        }
        let write = |path: &Path, text: &str| replace_file(path, text, Some(&permissions));
        write(&dynamic, &lines.join("\n"))?;
        if !has(DYNAMIC_FILE) {
            write(&with_suffix(&self.path, ".bak"), &old)?;
        }
        write(&self.path, &new)
    }
}

/// Returns the static file `old` without the keys that the file `dynamic` replaces. `own` is this
/// server's line, and `ports` has the client addresses that it uses.
fn static_text(old: &str, dynamic: &Path, own: &PeerAddress, ports: &ClientPorts) -> String {
    let old = old.trim_start_matches('\u{feff}');
    let old = old.replace("\r\n", "\n").replace('\r', "\n");
    let found = properties::parse(&old);
    let has = |key| found.iter().any(|found| keys::canonical(&found.key) == key);
    let mut replaced = vec![DYNAMIC_FILE, "peerType"];
    let mut added = String::new();
    for kind in PortKind::ALL {
        let (port_key, host_key) = kind.keys();
        match (kind.in_line(own), ports.get(kind)) {
            // Without the host key, a line that names no host would open the port on all addresses.
            (Some(listed), _) if listed.host.is_empty() => replaced.push(port_key),
            (Some(_), _) => replaced.extend([port_key, host_key]),
            // The address has come from this server's earlier line.
            (None, Some(Endpoint { host, port })) if !has(port_key) => {
                added += &format!("{port_key}={port}\n");
                if !host.is_empty() && !has(host_key) {
                    added += &format!("{host_key}={host}\n");
                }
            }
            (None, None) if ports.was_closed(kind) => replaced.extend([port_key, host_key]),
            (None, _) => {}
        }
    }
    let is_replaced = |key: &str| replaced.contains(&key) || Draft::knows(key);
    let mut text = String::new();
    let mut is_kept = true;
    let mut continues = false;
    for (number, line) in (1..).zip(old.lines()) {
        let starts = found.iter().find(|property| property.line == number);
        if !continues {
            is_kept = starts.is_none_or(|property| !is_replaced(keys::canonical(&property.key)));
        }
        continues = (continues || starts.is_some()) && properties::is_continued(line);
        if is_kept {
            text.extend([line, "\n"]);
        }
    }
    if continues && is_kept {
        text.push('\n'); // The last value must not continue into the lines below.
    }
    let dynamic = crate::config::escape_path(dynamic);
    format!("{text}{added}{DYNAMIC_FILE}={dynamic}\n")
}

/// Replaces a file atomically and durably, unless it already contains `text`.
///
/// # Errors
/// Fails if the file or its directory cannot be written. No temporary file remains.
pub fn replace_file(path: &Path, text: &str, permissions: Option<&Permissions>) -> io::Result<()> {
    if fs::read(path).is_ok_and(|found| found == text.as_bytes()) {
        return Ok(());
    }
    // Several servers may share one configuration file. In containers, they may also share a pid.
    let unique = RandomState::new().hash_one(std::process::id());
    let temporary = with_suffix(path, &format!(".{unique:x}.tmp"));
    let replace = || {
        let mut file = File::create_new(&temporary)?;
        // The text may contain passwords, so the permissions come first.
        permissions.map_or(Ok(()), |wanted| file.set_permissions(wanted.clone()))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        keepright_platform::fs::rename(&temporary, path)
    };
    replace().inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    keepright_platform::fs::sync_dir(std::path::absolute(path)?.parent().unwrap_or(path))
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: ServerId = ServerId(1);

    fn list(own: &str, version: u64) -> Members {
        let text = format!("server.1=a:1:2{own}\nserver.10=b:1:2:observer;3\nserver.2=c:1:2;3");
        Members::parse(&text)
            .unwrap()
            .proposed_at(keepright_types::Zxid(version))
    }

    #[test]
    #[cfg(unix)]
    fn rewritten_files_have_zookeepers_layout_and_load_again() {
        use crate::config::Config;
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("zoo.cfg");
        let shown = dir.path().display();
        let kept = format!("# A comment \\\ndataDir={shown}\n");
        let old = format!(
            "{kept}clientPort=5\nserver.1=a:\\\n  1:2\r\nserver.2=c:1:2\npeerType=participant"
        );
        fs::write(&path, &old).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        let load = || Config::load_with(&path, &["myid=1".to_owned()]).unwrap();
        let file = ConfigFile::new(&path, &[]);
        let host = "a".to_owned();
        let mut ports = ClientPorts::default();
        ports.configure(PortKind::Plain, Some(Endpoint { host, port: 6 }));

        file.write_members(&list(";a:6", 0x1_0000_000a), ME, &ports)
            .unwrap();
        let pointer = format!("dynamicConfigFile={shown}/zoo.cfg.dynamic.10000000a\n");
        assert_eq!(read("zoo.cfg"), kept + &pointer);
        assert_eq!(
            read("zoo.cfg.dynamic.10000000a"),
            "server.10=b:1:2:observer;0.0.0.0:3\nserver.1=a:1:2:participant;a:6\n\
             server.2=c:1:2:participant;0.0.0.0:3"
        );
        assert_eq!(load().client_port, Some(6));

        // The next list has no client port for this server, so the static file needs one again.
        file.write_members(&list("", 0x2_0000_0001), ME, &ports)
            .unwrap();
        let config = load();
        assert_eq!(
            (config.client_address.as_deref(), config.client_port),
            (Some("a"), Some(6))
        );
        assert_eq!(read("zoo.cfg.bak"), old);
        for entry in fs::read_dir(dir.path()).unwrap() {
            let mode = entry.unwrap().metadata().unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
    }

    #[test]
    fn rewrite_keeps_a_wildcard_bind_and_a_disabled_plaintext_port() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("zoo.cfg");
        fs::write(&path, "server.1=0.0.0.0:1:2\n").unwrap();
        let mut file = ConfigFile::new(&path, &[]);
        file.keep_listening_on_all_ips();
        for version in [1, 2] {
            file.write_members(&list(";6", version), ME, &ClientPorts::default())
                .unwrap();
        }
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(text.matches("quorumListenOnAllIPs=true\n").count(), 1);
        let dynamic = fs::read_to_string(dir.path().join("zoo.cfg.dynamic.2")).unwrap();
        assert!(
            dynamic.contains("server.1=a:1:2:participant\n"),
            "{dynamic}"
        );
    }
    #[test]
    fn client_host_stays_if_the_line_names_none() {
        let old = "clientPort=5\nclientPortAddress=a\\";
        let text = static_text(
            old,
            Path::new("/d"),
            &"a:1:2;6".parse().unwrap(),
            &ClientPorts::default(),
        );
        assert_eq!(text, "clientPortAddress=a\\\n\ndynamicConfigFile=/d\n");
    }

    #[test]
    fn read_only_file_and_members_on_the_command_line_prevent_a_rewrite() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("zoo.cfg");
        fs::write(&path, "").unwrap();
        let write = |options: &[String]| {
            let written = ConfigFile::new(&path, options).write_members(
                &list("", 1),
                ME,
                &ClientPorts::default(),
            );
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
            written.unwrap_err().to_string()
        };
        assert_eq!(
            write(&["server.1=a:1:2".to_owned()]),
            "the command line sets server.1"
        );
        let mut permissions = path.metadata().unwrap().permissions();
        permissions.set_readonly(true);
        fs::set_permissions(&path, permissions).unwrap();
        assert_eq!(write(&[]), "the file is read-only");
    }
}
