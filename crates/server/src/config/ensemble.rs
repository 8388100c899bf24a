//! Determines the id of this server and its role in the ensemble.
//!
//! Spec: `spec/server/server.md`.

use crate::config::error::{ConfigError, Origin};
use crate::config::parser::Parser;
use crate::config::values::{self, is_same_host};
use keepright_data::members::{Endpoint, Members, PortKind};
use keepright_types::ServerId;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// The command-line key that supplies the server id instead of the `myid` file.
pub(crate) const MY_ID: &str = "myid";

impl Parser {
    /// Returns this server's id and the member list, which is `None` for a standalone
    /// server. It also checks this server's `server.N` line against the other keys.
    pub(crate) fn ensemble(
        &mut self,
        data_dir: &Path,
    ) -> Result<(u64, Option<Members>), ConfigError> {
        let has_no_servers = self.members.servers().is_empty();
        if has_no_servers && !self.standalone_enabled() {
            let problem = "standaloneEnabled is false, but there is no server line";
            let hint = "add this server's line, or remove standaloneEnabled";
            return Err(self.error(problem, hint));
        }
        if has_no_servers && self.members.has_groups() {
            let problem = "there are groups or weights, but no server line";
            return Err(self.error(problem, "add a server line for each member"));
        }
        let my_id = self.my_id(&data_dir.join(MY_ID))?;
        if has_no_servers {
            return Ok((my_id, None));
        }
        let alone = self.is_standalone();
        let servers = self.members.servers();
        // A standalone server uses the only line, whatever its id.
        let only = servers.values().next().filter(|_| alone);
        let Some(own) = servers.get(&ServerId(my_id)).or(only).cloned() else {
            let problem =
                format!("this server has id {my_id} (myid), but there is no server.{my_id}");
            return Err(self.error(&problem, "add that line, or correct myid"));
        };
        let members = std::mem::take(&mut self.members).finish();
        let members = members.map_err(|error| self.error(&error.problem, &error.hint))?;
        let role = self.text("peerType");
        if role.is_some_and(|role| (role == "observer") != own.observer) {
            self.warnings.push(format!(
                "peerType and the line of server.{my_id} disagree; using the server line"
            ));
        }
        for kind in PortKind::ALL {
            if let Some(client) = kind.in_line(&own) {
                self.use_client_address(my_id, kind, client.clone())?;
            }
        }
        if alone {
            let warning = "there is only one server line, so this server runs standalone";
            self.warnings.push(warning.to_owned());
        }
        Ok((my_id, (!alone).then_some(members)))
    }

    /// Sets the keys of a client port from this server's line, unless they disagree with it.
    fn use_client_address(
        &mut self,
        my_id: u64,
        kind: PortKind,
        client: Endpoint,
    ) -> Result<(), ConfigError> {
        let (port_key, host_key) = kind.keys();
        let host = self
            .text(host_key)
            .map_or(String::new(), |it| values::host(&it));
        let has_host = is_same_host(&host, "") || is_same_host(&host, &client.host);
        if let Some(port) = self.text(port_key)
            && (port.parse() != Ok(client.port) || !has_host)
        {
            let problem =
                format!("{port_key} and {host_key} disagree with the line of server.{my_id}");
            let hint = "remove these two keys, or end the server line with the same ;ADDRESS:PORT";
            return Err(self.error(&problem, hint));
        }
        self.set(port_key, client.port.to_string());
        if !client.host.is_empty() {
            self.set(host_key, client.host);
        }
        Ok(())
    }

    /// Returns the value of `standaloneEnabled`. If it is false, a server without peers runs as a
    /// one-member ensemble that others can join.
    pub(crate) fn standalone_enabled(&self) -> bool {
        self.get_or("standaloneEnabled", true)
    }

    /// Returns whether the configuration describes a standalone server.
    fn is_standalone(&self) -> bool {
        let count = self.members.servers().len();
        count == 0 || count == 1 && self.standalone_enabled()
    }

    /// Returns this server's id from the command line or the `myid` file. If both exist, they must
    /// agree.
    fn my_id(&mut self, file: &Path) -> Result<u64, ConfigError> {
        if let Some(given) = self.given_id.filter(|_| !file.exists()) {
            return Ok(given);
        }
        let found = self.id_in_file(file)?;
        if let Some(given) = self.given_id.filter(|given| *given != found) {
            let problem = format!(
                "the server id is {given} in ZOO_MY_ID or on the command line, but {found} in {}",
                file.display()
            );
            return Err(self.error(&problem, "check that dataDir belongs to this server"));
        }
        Ok(found)
    }

    /// Reads the id in the first line of `myid`. For a standalone server, the file may be missing
    /// and the id may be negative.
    fn id_in_file(&mut self, file: &Path) -> Result<u64, ConfigError> {
        let error = |problem: String, hint| Err(Origin::file(file).error(&problem, hint));
        let text = match fs::read_to_string(file) {
            Ok(text) => text,
            Err(cause) => {
                let hint = match cause.kind() {
                    ErrorKind::NotFound if self.is_standalone() => return Ok(self.standalone_id()),
                    ErrorKind::NotADirectory => "dataDir must be a directory",
                    _ => {
                        "write this server's id (the N of its server.N line) into that file, or \
                         pass -Dmyid=N; in a container, set ZOO_MY_ID"
                    }
                };
                return error(format!("cannot be read: {cause}"), hint);
            }
        };
        let number = text.trim().lines().next().unwrap_or_default().trim();
        if let Ok(id) = number.parse()
            && ServerId(id) <= ServerId::MAX
        {
            return Ok(id);
        }
        if number.parse::<i64>().is_err() || !self.is_standalone() {
            let hint = "write the N of this server's server.N line, which must not be negative";
            return error(format!("`{number}` is not a server id"), hint);
        }
        let id = self.standalone_id();
        self.warnings.push(format!(
            "myid is {number}, so this standalone server uses id {id}; an ensemble does not allow \
             a negative id"
        ));
        Ok(id)
    }

    /// Returns the default id of a standalone server: the id in its only server line, or else 1.
    fn standalone_id(&self) -> u64 {
        self.members.servers().keys().next().map_or(1, |id| id.0)
    }
}
