//! Keeps the configuration files and the member list in the history consistent.
//!
//! With `reconfigEnabled`, the history also holds the addresses of the members. An address in the configuration
//! files replaces the stored one only if an operator has *edited* it. The server recognizes an edit
//! with a record in its data directory, which lists the addresses that it already knows. A file
//! that is outdated, read-only or regenerated at each start contains only known addresses.
//!
//! After each reconfiguration, a background thread updates the record and then the files.
//!
//! Spec: `spec/extensions/reconfiguration.md`. Differs from ZooKeeper: D45 and D126 in
//! `spec/deviations.toml`.

use crate::config::{Config, ConfigFile, replace_file};
use keepright_data::members::{
    Address, ClientPorts, Endpoint, Members, Move, Moves, PeerAddress, PortKind,
};
use keepright_service::replica::State;
use keepright_service::{TreePayload, reconfig};
use keepright_types::{ServerId, Zxid};
use keepright_zab::History;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

/// The name of the record in `dataDir`, next to `myid`.
pub(crate) const RECORD_FILE: &str = "addresses.json";
/// The maximum number of addresses of one kind that the record keeps for a server.
const MAX_KNOWN_ADDRESSES: usize = 16;

type Servers = BTreeMap<ServerId, PeerAddress>;

/// A server's record of the addresses in its configuration files.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Record {
    /// For each server, the addresses that an operator last entered, and those that this server has
    /// used since. They are in that order.
    known: Vec<(ServerId, Address)>,
    /// The edits that the history does not contain yet.
    moves: Moves,
}

impl Record {
    /// Reads the record. Without one, every address in the files counts as an edit.
    fn read(path: &Path) -> Self {
        let Ok(bytes) = std::fs::read(path) else {
            return Self::default();
        };
        let record = serde_json::from_slice(&bytes).map_err(|error| error.to_string());
        let is_empty = |one: &Move| one.to == Address::Peers(Vec::new());
        let record = record.and_then(|record: Self| {
            if record.moves.as_slice().iter().any(is_empty) {
                Err("a server has no peer address".to_owned())
            } else {
                Ok(record)
            }
        });
        record.unwrap_or_else(|error| {
            tracing::warn!(file = %path.display(), %error, "ignoring corrupt address record; using the addresses in the configuration file");
            Self::default()
        })
    }

    fn write(&self, path: &Path) {
        let text = serde_json::to_string_pretty(self).map_err(std::io::Error::from);
        if let Err(error) = text.and_then(|text| replace_file(path, &text, None)) {
            tracing::warn!(file = %path.display(), %error, "cannot write address record; keep the addresses in the configuration file up to date");
        }
    }

    /// Converts the edited addresses in `configured` into moves. `used` has the addresses that the
    /// server `me` would use without these edits.
    fn on_files_read(&mut self, me: ServerId, configured: &Servers, used: &Servers) {
        for (server, to) in addresses(configured) {
            let is_known = self.known.contains(&(server, to.clone()));
            if is_known || to.is_wildcard() && server != me {
                continue;
            }
            let is_comparable =
                |(id, old): &(ServerId, Address)| *id == server && old.is_same_kind(&to);
            let current = addresses(used)
                .find(is_comparable)
                .map(|(_, address)| address);
            if current.as_ref() != Some(&to) {
                let earlier = self.known.extract_if(.., |entry| is_comparable(entry));
                let from: Vec<_> = earlier.map(|(_, address)| address).chain(current).collect();
                let can_add = matches!(to, Address::SecureClients(_)) && used.contains_key(&server);
                if !from.is_empty() || can_add {
                    let to = to.clone();
                    self.moves.insert(Move { server, from, to });
                }
            }
            self.remember(server, to);
        }
    }

    fn remember(&mut self, server: ServerId, address: Address) {
        let is_comparable =
            |(id, old): &(ServerId, Address)| *id == server && old.is_same_kind(&address);
        let indexes = (0..self.known.len()).filter(|index| is_comparable(&self.known[*index]));
        let indexes: Vec<usize> = indexes.collect();
        if indexes.iter().all(|index| self.known[*index].1 != address) {
            if indexes.len() >= MAX_KNOWN_ADDRESSES {
                // The first one stays, because a generated file may contain it forever.
                self.known.remove(indexes[1]);
            }
            self.known.push((server, address));
        }
    }
}

fn addresses(servers: &Servers) -> impl Iterator<Item = (ServerId, Address)> {
    let of_line = |(&id, line)| Address::all_of(line).map(move |address| (id, address));
    servers.iter().flat_map(of_line)
}

/// The configuration files of a running server, and its record of them.
pub(crate) struct MemberFiles {
    me: ServerId,
    record: Record,
    record_path: PathBuf,
    file: ConfigFile,
    /// The addresses at which this server accepts clients.
    ports: ClientPorts,
    /// The member list that was last handed to a writer.
    written: Option<Members>,
    /// The snapshot, the last membership change and the number of moves at the last check.
    checked: Option<(Zxid, Zxid, usize)>,
    /// The latest writer. It returns whether the server has warned about an unwritable file.
    writer: Option<JoinHandle<bool>>,
}

impl MemberFiles {
    /// Compares the files with the recovered history. Sets the addresses in `config` on which this
    /// server listens to the result, so that it never binds a port that it has left. Returns
    /// `None` without `reconfigEnabled`, because the files then supply all addresses.
    pub(crate) fn open(
        config: &mut Config,
        mut file: ConfigFile,
        history: &History<TreePayload>,
    ) -> Option<Self> {
        let listed = config
            .members
            .as_ref()
            .filter(|_| config.service.reconfig)?;
        let listed = listed.servers().clone();
        let record_path = config.data_dir.join(RECORD_FILE);
        let mut record = Record::read(&record_path);
        let mut configured = listed.clone();
        let own = configured.get_mut(&config.my_id)?;
        let mut ports = ClientPorts::default();
        for kind in PortKind::ALL {
            ports.configure(kind, client_address(config, kind));
        }
        ports.follow(own);
        own.client = ports.get(PortKind::Plain).cloned();

        let stored = |moves: &Moves| reconfig::servers(None, history, moves);
        record.on_files_read(config.my_id, &configured, &stored(&record.moves));
        let used = stored(&record.moves);
        for (server, address) in addresses(&used) {
            record.remember(server, address);
        }
        log_outdated(&listed, &used, &record_path);
        // The stored address of a server that listed itself as 0.0.0.0 may not be a local one. That
        // stays true after the history has been reset.
        let me = config.my_id;
        let was_wildcard = |(id, address): &(ServerId, Address)| *id == me && address.is_wildcard();
        if record.known.iter().any(was_wildcard) {
            config.peers.listen_on_all_ips |=
                !used.get(&me).unwrap_or(&listed[&me]).peer().is_wildcard();
            file.keep_listening_on_all_ips();
        }
        if config.security.tls.is_none() {
            ports.disable(PortKind::Secure);
        }
        if let Some(own) = used.get(&me) {
            // An operator who allows only TLS must never get a plaintext port back.
            if own.client.is_some() && config.client_port.is_none() {
                ports.disable(PortKind::Plain);
            }
            ports.follow(own);
            listen_at(config, &ports, &listed[&me]);
        }
        Some(Self {
            me: config.my_id,
            record,
            record_path,
            file,
            ports,
            written: None,
            checked: None,
            writer: None,
        })
    }

    /// Writes the record. The server must own the data directory.
    pub(crate) fn write_record(&self) {
        self.record.write(&self.record_path);
    }

    /// Returns the addresses at which this server accepts clients.
    pub(crate) fn ports(&self) -> &ClientPorts {
        &self.ports
    }

    /// Returns the edits that the history does not contain yet.
    pub(crate) fn moves(&self) -> &Moves {
        &self.record.moves
    }

    /// Starts writing the member list if it has changed. The list must be active and durable here,
    /// so that the files are never ahead of the history.
    pub(crate) fn on_iteration(&mut self, state: &State) {
        let zab = state.zab();
        let service = state.service();
        let history = &zab.storage().history;
        let changed = history.changes().last();
        let changed = changed.map_or(history.snapshot().zxid, |(zxid, _)| *zxid);
        let key = Some((
            history.snapshot().zxid,
            changed,
            service.moves().as_slice().len(),
        ));
        let is_settled =
            || service.is_serving() && changed <= service.applied().min(zab.durable().last_zxid);
        if self.checked == key || !is_settled() {
            return;
        }
        self.checked = key;
        let Some(agreed) = reconfig::agreed(service.tree()) else {
            if self.record.moves != Moves::default() {
                // The files still define the members, so no edit has anything to replace.
                self.record.moves = Moves::default();
                self.write(None);
            }
            return;
        };
        let members = service.moves().apply_public(&agreed);
        if self.written.as_ref() == Some(&members) && self.record.moves == *service.moves() {
            return;
        }
        self.record.moves = service.moves().clone();
        self.store(&members);
    }

    /// Starts writing an active member list.
    fn store(&mut self, members: &Members) {
        for (server, address) in addresses(members.servers()) {
            self.record.remember(server, address);
        }
        let own = members.servers().get(&self.me);
        if let Some(own) = own {
            self.ports.follow(own);
        }
        self.written = Some(members.clone());
        // A server cannot start from a list that lacks its own line.
        self.write(own.is_some().then(|| members.clone()));
    }

    /// Writes the record and then `members`, on a new thread that waits for the previous one.
    fn write(&mut self, members: Option<Members>) {
        let record = self.record.clone();
        let path = self.record_path.clone();
        let me = self.me;
        let ports = self.ports.clone();
        let previous = self.writer.take();
        let file = self.file.clone();
        let write = move || {
            let has_warned = previous.is_some_and(|writer| writer.join().unwrap_or_default());
            record.write(&path);
            let Some(members) = members else {
                return has_warned;
            };
            let result = file.write_members(&members, me, &ports);
            if let Some(error) = result.as_ref().err().filter(|_| !has_warned) {
                tracing::warn!(
                    file = %file.path().display(),
                    %error,
                    hint = "copy the server lines from /zookeeper/config into the file before this server starts with an empty disk",
                    "cannot write the member list to the configuration file; using the list in the data directory"
                );
            }
            has_warned || result.is_err()
        };
        match std::thread::Builder::new()
            .name("config-writer".to_owned())
            .spawn(write)
        {
            Ok(writer) => self.writer = Some(writer),
            Err(error) => tracing::warn!(%error, "cannot start a thread to write the member list"),
        }
    }
}

impl Drop for MemberFiles {
    /// Lets the last write finish before the process exits.
    fn drop(&mut self) {
        drop(self.writer.take().map(JoinHandle::join));
    }
}

/// Logs each line in the files that the server does not use, and how to enforce it.
fn log_outdated(listed: &Servers, used: &Servers, path: &Path) {
    for (id, line) in used.iter().filter(|(id, _)| listed.contains_key(id)) {
        let is_outdated =
            |old: Address| !old.is_wildcard() && !Address::all_of(line).any(|new| new == old);
        if Address::all_of(&listed[id]).any(is_outdated) {
            tracing::info!(
                server = id.0,
                configured = %listed[id],
                used = %line,
                hint = format!("to use the configured address, remove {} and restart", path.display()),
                "a reconfiguration has replaced an address in the configuration file"
            );
        }
    }
}

/// Makes `config` accept clients at `ports`, which replace the ports of the line `configured`.
fn listen_at(config: &mut Config, ports: &ClientPorts, configured: &PeerAddress) {
    let security = &mut config.security;
    for (kind, number, address) in [
        (
            PortKind::Plain,
            &mut config.client_port,
            &mut config.client_address,
        ),
        (
            PortKind::Secure,
            &mut security.secure_port,
            &mut security.secure_address,
        ),
    ] {
        if let Some(Endpoint { host, port }) = ports.get(kind) {
            *number = Some(*port);
            let had_host = kind
                .in_line(configured)
                .is_some_and(|it| !it.host.is_empty());
            if had_host || !host.is_empty() {
                *address = Some(host.clone()).filter(|host| !host.is_empty());
            }
        } else if ports.was_closed(kind) {
            *number = None;
        }
    }
}

/// Returns the address of a client port, unless the operating system chooses the port.
fn client_address(config: &Config, kind: PortKind) -> Option<Endpoint> {
    let Endpoint { host, port } = config.client_endpoint(kind).filter(|it| it.port > 0)?;
    let host = Some(Endpoint { host, port }).filter(|endpoint| !endpoint.is_wildcard());
    Some(host.unwrap_or(Endpoint {
        host: String::new(),
        port,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: ServerId = ServerId(1);

    fn list(host: &str) -> Members {
        Members::parse(&format!("server.1={host}:1:2;3\nserver.2=other:1:2;3")).unwrap()
    }

    /// Starts a server whose file and history name these hosts, and returns the host that it uses.
    fn start(record: &mut Record, file: &str, history: &str) -> String {
        let used = |record: &Record| record.moves.apply(&list(history)).servers().clone();
        record.on_files_read(ME, list(file).servers(), &used(record));
        for (server, address) in addresses(&used(record)) {
            record.remember(server, address);
        }
        *record = serde_json::from_str(&serde_json::to_string(record).unwrap()).unwrap();
        used(record)[&ME].peer().host.clone()
    }

    #[test]
    fn only_an_edit_overrides_the_history() {
        let record = &mut Record::default();
        let steps = [
            ("a", "a", "a", "the first start"),
            ("a", "b", "b", "the file is read-only"),
            ("b", "c", "c", "the file is one reconfiguration behind"),
            ("a", "c", "c", "the file is regenerated"),
            ("d", "c", "d", "an operator edits the file"),
            ("d", "c", "d", "the edit is not stored yet"),
            ("d", "b", "d", "the history is older than the edit"),
            ("d", "e", "e", "a later reconfiguration"),
            ("a", "e", "a", "the server moves back"),
            ("f", "e", "f", "a second edit before the first is stored"),
            ("e", "e", "e", "the operator reverts both"),
        ];
        for (file, history, expected, why) in steps {
            assert_eq!(start(record, file, history), expected, "{why}");
        }
        assert_eq!(start(&mut Record::default(), "a", "b"), "a", "no record");
    }

    #[test]
    fn edit_adds_a_tls_port_to_a_stored_line() {
        let edited = Members::parse("server.1=a:1:2;3;4\nserver.2=other:1:2;3").unwrap();
        let mut record = Record::default();
        record.on_files_read(ME, edited.servers(), list("a").servers());
        assert_eq!(record.moves.apply(&list("a")), edited);
    }

    #[test]
    fn record_is_bounded_and_keeps_the_address_of_a_generated_file() {
        let record = &mut Record::default();
        start(record, "a", "a");
        for number in 0..3 * MAX_KNOWN_ADDRESSES {
            let host = format!("host{number}");
            assert_eq!(start(record, "a", &host), host);
        }
        assert_eq!(record.known.len(), MAX_KNOWN_ADDRESSES + 3);
    }
}
