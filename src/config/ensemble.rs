//! Determines the id of this server and its role in the ensemble.
//!
//! Spec: `spec/6-server.md`.

use crate::error::ConfigError;
use crate::parser::Parser;
use crate::{requests, values};
use members::Members;
use std::fs;
use std::path::Path;
use types::ServerId;

/// The command-line key that supplies the server id instead of the `myid` file.
pub(crate) const MY_ID: &str = "myid";

impl Parser {
    /// Builds the member list, and checks this server's `server.N` line against the other keys.
    /// Returns `None` for a standalone server.
    pub(crate) fn finish_ensemble(
        &mut self,
        my_id: ServerId,
    ) -> Result<Option<Members>, ConfigError> {
        let alone = self.is_standalone();
        let servers = self.members.servers();
        if servers.is_empty() {
            return Ok(None);
        }
        // A standalone server uses the only line, whatever its id.
        let only = servers.values().next().filter(|_| alone);
        let Some(own) = servers.get(&my_id).or(only).cloned() else {
            let problem =
                format!("this server has id {my_id} (myid), but there is no server.{my_id}");
            return Err(self.error(None, problem, "add that line, or correct myid"));
        };
        let members = std::mem::take(&mut self.members).finish();
        let members = members.map_err(|error| self.members_error(None, error))?;
        if let Some(observer) = self.observer
            && observer != own.observer
        {
            self.warnings.push(format!(
                "peerType and the line of server.{my_id} disagree; using the server line"
            ));
        }
        if let Some(client) = own.client {
            let host = self.client_address.as_deref().unwrap_or_default();
            let is_wildcard = values::is_same_host(host, "");
            let is_same = |port| {
                port == client.port && (is_wildcard || values::is_same_host(host, &client.host))
            };
            if self.client_port.is_some_and(|port| !is_same(port)) {
                let problem = format!(
                    "clientPort and clientPortAddress disagree with the line of server.{my_id}"
                );
                let hint =
                    "remove these two keys, or end the server line with the same ;ADDRESS:PORT";
                return Err(self.error(None, problem, hint));
            }
            self.client_port = Some(client.port);
            if !client.host.is_empty() {
                self.client_address = Some(client.host);
            }
        }
        if alone {
            self.warnings
                .push("there is only one server line, so this server runs standalone".to_owned());
            return Ok(None);
        }
        Ok(Some(members))
    }

    /// Returns whether the configuration describes a standalone server.
    fn is_standalone(&self) -> bool {
        let count = self.members.servers().len();
        count == 0 || count == 1 && requests::standalone_enabled(&self.values)
    }

    /// Returns this server's id from the command line or the `myid` file. If both exist, they must
    /// agree.
    pub(crate) fn my_id(&mut self, data_dir: &Path) -> Result<ServerId, ConfigError> {
        let Some(given) = self.values.get(MY_ID).map(|id| ServerId(*id as u8)) else {
            return self.id_in_file(data_dir);
        };
        if data_dir.join(MY_ID).exists() {
            let found = self.id_in_file(data_dir)?;
            if found != given {
                let problem = format!(
                    "the server id is {given} on the command line, but {found} in {}",
                    data_dir.join(MY_ID).display()
                );
                return Err(self.error(None, problem, "check that dataDir belongs to this server"));
            }
        }
        Ok(given)
    }

    /// Reads the id in the first line of `myid`. For a standalone server, the file may be missing
    /// and the id may be out of range.
    fn id_in_file(&mut self, data_dir: &Path) -> Result<ServerId, ConfigError> {
        let file = data_dir.join(MY_ID);
        let error = |problem: String, hint: &str| ConfigError {
            file: file.clone(),
            line: None,
            problem,
            hint: hint.to_owned(),
        };
        let text = match fs::read_to_string(&file) {
            Ok(text) => text,
            Err(cause) if cause.kind() == std::io::ErrorKind::NotFound && self.is_standalone() => {
                return Ok(self.standalone_id());
            }
            Err(cause) if cause.kind() == std::io::ErrorKind::NotADirectory => {
                let problem = format!("cannot be read: {cause}");
                return Err(error(problem, "dataDir must be a directory"));
            }
            Err(cause) => {
                let hint = "write this server's id (the N of its server.N line) into that file";
                return Err(error(format!("cannot be read: {cause}"), hint));
            }
        };
        let number = text.trim().lines().next().unwrap_or_default().trim();
        match (number.parse::<u8>(), number.parse::<i64>()) {
            (Ok(id), _) => Ok(ServerId(id)),
            (_, Ok(_)) if self.is_standalone() => {
                let id = self.standalone_id();
                let warning = format!(
                    "myid is {number}, so this standalone server uses id {id}; an ensemble requires an id from 0 to 255"
                );
                self.warnings.push(warning);
                Ok(id)
            }
            _ => Err(error(
                format!("`{number}` is not a server id"),
                "write a number from 0 to 255",
            )),
        }
    }

    /// Returns the default id of a standalone server: the id in its only server line, or else 1.
    fn standalone_id(&self) -> ServerId {
        let named = self.members.servers().keys().next();
        named.copied().unwrap_or(ServerId(1))
    }
}
