//! Who this server is, and with whom it stands.
//!
//! Spec: `spec/6-server.md`, "Configuration". What it must never do: take a server for another one.

use super::{ConfigError, MY_ID, Parser, requests, values};
use members::Members;
use std::fs;
use std::path::Path;
use types::ServerId;

impl Parser {
    /// Fits this server into the ensemble: its own line says what the rest of the file may repeat. `None` if it
    /// stands alone.
    pub(super) fn settle_ensemble(
        &mut self,
        my_id: ServerId,
    ) -> Result<Option<Members>, ConfigError> {
        let alone = self.stands_alone();
        let servers = self.members.servers();
        if servers.is_empty() {
            return Ok(None);
        }
        // Whose line it is does not matter if there is no other.
        let only = servers.values().next().filter(|_| alone);
        let Some(own) = servers.get(&my_id).or(only).cloned() else {
            let problem = format!("this server is {my_id} (myid), and there is no server.{my_id}");
            return Err(self.error(None, problem, "add that line, or mend myid"));
        };
        let members = std::mem::take(&mut self.members).finish();
        let members = members.map_err(|error| self.of_members(None, error))?;
        if let Some(observer) = self.observer
            && observer != own.observer
        {
            self.warnings.push(format!(
                "peerType and the line of server.{my_id} disagree: the line counts"
            ));
        }
        if let Some(client) = own.client {
            let host = self.client_address.as_deref().unwrap_or_default();
            let is_wide = values::is_same_host(host, "");
            let is_same =
                |port| port == client.port && (is_wide || values::is_same_host(host, &client.host));
            if self.client_port.is_some_and(|port| !is_same(port)) {
                let problem = format!(
                    "clientPort and clientPortAddress disagree with the line of server.{my_id}"
                );
                let remedy =
                    "remove these two, or write the same address into the line, as ;ADDRESS:PORT";
                return Err(self.error(None, problem, remedy));
            }
            self.client_port = Some(client.port);
            if !client.host.is_empty() {
                self.client_address = Some(client.host);
            }
        }
        if alone {
            self.warnings.push(
                "there is one server line only: this server stands alone, without peers".to_owned(),
            );
            return Ok(None);
        }
        Ok(Some(members))
    }

    /// Whether there is no other server.
    fn stands_alone(&self) -> bool {
        let count = self.members.servers().len();
        count == 0 || count == 1 && requests::standalone_enabled(&self.values)
    }

    /// The number of this server, from the command line or from `myid`; the two must not disagree.
    pub(super) fn my_id(&mut self, data_dir: &Path) -> Result<ServerId, ConfigError> {
        let Some(told) = self.values.get(MY_ID).map(|id| ServerId(*id as u8)) else {
            return self.id_in_file(data_dir);
        };
        if data_dir.join(MY_ID).exists() {
            let found = self.id_in_file(data_dir)?;
            if found != told {
                let problem = format!(
                    "this server is {told} by the command line, and {found} by {}",
                    data_dir.join(MY_ID).display()
                );
                return Err(self.error(None, problem, "is this another server's directory?"));
            }
        }
        Ok(told)
    }

    /// The number in the first line of `myid`. A server that stands alone may do without the file, and have any number.
    fn id_in_file(&mut self, data_dir: &Path) -> Result<ServerId, ConfigError> {
        let file = data_dir.join(MY_ID);
        let error = |problem: String, remedy: &str| ConfigError {
            file: file.clone(),
            line: None,
            problem,
            remedy: remedy.to_owned(),
        };
        let text = match fs::read_to_string(&file) {
            Ok(text) => text,
            Err(cause) if cause.kind() == std::io::ErrorKind::NotFound && self.stands_alone() => {
                return Ok(self.only_id());
            }
            Err(cause) if cause.kind() == std::io::ErrorKind::NotADirectory => {
                let problem = format!("cannot be read: {cause}");
                return Err(error(problem, "dataDir has to be a directory"));
            }
            Err(cause) => {
                let remedy = "write the number of this server (the N of its server.N line) into it";
                return Err(error(format!("cannot be read: {cause}"), remedy));
            }
        };
        let number = text.trim().lines().next().unwrap_or_default().trim();
        match (number.parse::<u8>(), number.parse::<i64>()) {
            (Ok(id), _) => Ok(ServerId(id)),
            (_, Ok(_)) if self.stands_alone() => {
                let id = self.only_id();
                let warning = format!(
                    "myid is {number}: this server stands alone as server {id}; in an ensemble it needs a number up to 255"
                );
                self.warnings.push(warning);
                Ok(id)
            }
            _ => Err(error(
                format!("`{number}` is not the number of a server"),
                "write a number from 0 to 255",
            )),
        }
    }

    /// Who a server is that stands alone, if nothing says it.
    fn only_id(&self) -> ServerId {
        let named = self.members.servers().keys().next();
        named.copied().unwrap_or(ServerId(1))
    }
}
