//! The implementation of the shell's commands.

use super::arguments::Command;
use super::output::{self, Output};
use super::{CommandError, Shell, failed};
use jute::{CreateMode, Reconfiguration, Request, Response};
use serde_json::{Map, Value, json};
use storage::dump::{acl_names, insert_data};
use znode::quota::{BYTES, BYTES_HARD, COUNT, COUNT_HARD};
use znode::{Acl, Data, Stat};

/// The number of requests that recursive commands pipeline before they wait for the replies.
const BATCH_SIZE: usize = 256;

impl Shell {
    /// Runs one command and returns its output.
    pub(super) fn run(&self, command: &Command) -> Result<Output, CommandError> {
        match command {
            Command::Ls {
                recursive: true,
                path,
                ..
            } => self.list_all(path),
            Command::Ls {
                stat, watch, path, ..
            } => self.list(path, *stat, *watch),
            Command::Get { stat, watch, path } => self.get(path, *stat, *watch),
            Command::Stat { watch, path } => {
                let (full_path, watch) = (self.path(path)?, *watch);
                match self.call(
                    path,
                    Request::Exists {
                        path: full_path,
                        watch,
                    },
                )? {
                    Response::Stat(stat) => Ok(with_stat(path, &stat, true)),
                    other => Err(unexpected(&other)),
                }
            }
            Command::Create {
                sequential,
                ephemeral,
                container,
                ttl,
                path,
                data,
                acl,
            } => {
                let mode = match (sequential, ephemeral, container, ttl) {
                    (false, _, _, Some(ttl)) => CreateMode::Ttl(*ttl),
                    (true, _, _, Some(ttl)) => CreateMode::SequentialTtl(*ttl),
                    (_, _, true, None) => CreateMode::Container,
                    (false, false, false, None) => CreateMode::Persistent,
                    (true, false, false, None) => CreateMode::PersistentSequential,
                    (false, true, false, None) => CreateMode::Ephemeral,
                    (true, true, false, None) => CreateMode::EphemeralSequential,
                };
                self.create(path, data.as_deref(), acl.as_deref(), mode)
            }
            Command::Set {
                stat,
                version,
                path,
                data,
            } => {
                let request = Request::SetData {
                    path: self.path(path)?,
                    data: data.clone().into_bytes().into(),
                    version: *version,
                };
                match self.call(path, request)? {
                    Response::Stat(changed) => Ok(with_stat(path, &changed, *stat)),
                    other => Err(unexpected(&other)),
                }
            }
            Command::Delete { version, path } => {
                let (full_path, version) = (self.path(path)?, *version);
                self.call(
                    path,
                    Request::Delete {
                        path: full_path,
                        version,
                    },
                )?;
                Ok(Output::new("", json!({"path": path})))
            }
            Command::Deleteall { path } => self.delete_all(path),
            Command::GetAcl { stat, path } => {
                let full_path = self.path(path)?;
                match self.call(path, Request::GetAcl { path: full_path })? {
                    Response::Acl(acl, node_stat) => {
                        let mut text = output::acl(&acl);
                        if *stat {
                            text = format!("{text}\n{}", output::stat(&node_stat));
                        }
                        Ok(Output::new(
                            text,
                            json!({"path": path, "acl": acl_names(&acl)}),
                        ))
                    }
                    other => Err(unexpected(&other)),
                }
            }
            Command::SetAcl {
                stat,
                version,
                recursive,
                path,
                acl,
            } => self.set_acl(path, acl, *version, *recursive, *stat),
            Command::Sync { path } => {
                let full_path = Some(self.path(path)?);
                self.call(path, Request::Sync { path: full_path })?;
                Ok(Output::new("Sync is OK", json!({"path": path})))
            }
            Command::Addauth { scheme, auth } => {
                let request = Request::Auth {
                    scheme: scheme.clone(),
                    auth: auth.clone().unwrap_or_default().into_bytes().into(),
                };
                self.call(scheme, request)?;
                Ok(Output::new("", json!({"scheme": scheme})))
            }
            Command::Whoami => match self.call("/", Request::WhoAmI)? {
                Response::WhoAmI(clients) => {
                    let lines = clients.iter();
                    let lines = lines.map(|client| format!("\n{}: {}", client.scheme, client.user));
                    let json = clients.iter();
                    let json =
                        json.map(|client| json!({"scheme": client.scheme, "user": client.user}));
                    let text = "Auth scheme: User".to_owned() + &lines.collect::<String>();
                    Ok(Output::new(text, json.collect()))
                }
                other => Err(unexpected(&other)),
            },
            Command::Config {
                clients,
                stat,
                watch,
            } => self.config(*clients, *stat, *watch),
            Command::Reconfig {
                stat,
                version,
                members,
                file,
                add,
                remove,
            } => {
                let members = match (members, file) {
                    (Some(members), _) => with_server_prefix(members),
                    (None, Some(file)) => std::fs::read_to_string(file).map_err(|error| {
                        CommandError::Failed(format!("{}: {error}", file.display()))
                    })?,
                    (None, None) => String::new(),
                };
                let version = version.as_deref().map(|text| {
                    let digits = text.trim_start_matches("0x");
                    let known = i64::from_str_radix(digits, 16);
                    known.map_err(|_| CommandError::Usage(format!("invalid version `{text}`")))
                });
                let change = Reconfiguration {
                    joining: add.as_deref().map(with_server_prefix).unwrap_or_default(),
                    leaving: remove.clone().unwrap_or_default(),
                    members,
                    version: version.transpose()?.unwrap_or(-1),
                };
                match self.call(znode::CONFIG, Request::Reconfig(change))? {
                    Response::Data(config, changed) => {
                        let config = String::from_utf8_lossy(&config);
                        let mut text = format!("Committed new configuration:\n{config}");
                        if *stat {
                            text = format!("{text}\n{}", output::stat(&changed));
                        }
                        Ok(Output::new(text, json!({"config": config})))
                    }
                    other => Err(unexpected(&other)),
                }
            }
            Command::Setquota { limits, path } => self.set_quota(path, limits),
            Command::Listquota { path } => self.list_quota(path),
            Command::Delquota {
                count,
                bytes,
                count_hard,
                bytes_hard,
                path,
            } => {
                let all = [
                    (*count, COUNT),
                    (*bytes, BYTES),
                    (*count_hard, COUNT_HARD),
                    (*bytes_hard, BYTES_HARD),
                ];
                let selected = all.iter().filter(|(is_selected, _)| *is_selected);
                let selected: Vec<&str> = selected.map(|(_, name)| *name).collect();
                self.delete_quota(path, &selected)
            }
            Command::GetAllChildrenNumber { path } => {
                let full_path = self.path(path)?;
                match self.call(path, Request::GetAllChildrenNumber { path: full_path })? {
                    Response::Count(count) => Ok(Output::new(
                        count.to_string(),
                        json!({"path": path, "count": count}),
                    )),
                    other => Err(unexpected(&other)),
                }
            }
            Command::GetEphemerals { path } => {
                let prefix = self.path(path)?;
                match self.call(path, Request::GetEphemerals { prefix })? {
                    Response::Ephemerals(paths) => {
                        let paths: Vec<&str> =
                            paths.iter().map(|path| self.client_path(path)).collect();
                        Ok(Output::new(paths.join("\n"), json!({"ephemerals": paths})))
                    }
                    other => Err(unexpected(&other)),
                }
            }
            Command::AddWatch { mode, path } => {
                let full_path = self.path(path)?;
                let recursive = mode == "PERSISTENT_RECURSIVE";
                let request = Request::AddWatch {
                    path: full_path,
                    mode: recursive.into(),
                };
                self.call(path, request)?;
                Ok(Output::new("", json!({"path": path, "mode": mode})))
            }
            Command::Removewatches {
                children,
                data,
                path,
                ..
            } => {
                let kind = match (children, data) {
                    (true, _) => 1,
                    (_, true) => 2,
                    _ => 3,
                };
                let full_path = self.path(path)?;
                self.call(
                    path,
                    Request::RemoveWatches {
                        path: full_path,
                        kind,
                    },
                )?;
                Ok(Output::new("", json!({"path": path})))
            }
            // The interactive and the piped mode handle `quit` before they get here.
            Command::Quit => Ok(Output::new("", json!({}))),
            Command::Version => {
                let version = concat!("keepright ", env!("CARGO_PKG_VERSION"));
                Ok(Output::new(version, json!({"version": version})))
            }
        }
    }

    /// Sends a request and returns its response. An error message refers to `path`.
    pub(super) fn call(&self, path: &str, request: Request) -> Result<Response, CommandError> {
        self.session
            .call(request)
            .map_err(|failure| failed(&failure, path))
    }

    /// Prepends the chroot to an absolute path.
    pub(super) fn server_path(&self, path: &str) -> String {
        match (self.chroot.as_str(), path) {
            ("", path) => path.to_owned(),
            (chroot, "/") => chroot.to_owned(),
            (chroot, path) => format!("{chroot}{path}"),
        }
    }

    /// Checks that a path from the user is absolute, and prepends the chroot.
    pub(super) fn path(&self, path: &str) -> Result<String, CommandError> {
        if !path.starts_with('/') {
            let problem = format!("Path must start with / character: {path}");
            return Err(CommandError::Usage(problem));
        }
        Ok(self.server_path(path))
    }

    /// Removes the chroot from a path that a server returned.
    fn client_path<'a>(&self, path: &'a str) -> &'a str {
        match path.strip_prefix(&self.chroot) {
            Some("") => "/",
            Some(path) => path,
            None => path,
        }
    }

    fn list(&self, path: &str, stat: bool, watch: bool) -> Result<Output, CommandError> {
        let request = Request::GetChildren {
            path: self.path(path)?,
            watch,
            with_stat: true,
        };
        let (mut children, node_stat) = match self.call(path, request)? {
            Response::ChildrenAndStat(children, node_stat) => (children, node_stat),
            other => return Err(unexpected(&other)),
        };
        children.sort();
        let mut text = format!("[{}]", children.join(", "));
        let mut json = json!({"path": path, "children": children});
        if stat {
            text = format!("{text}\n{}", output::stat(&node_stat));
            json["stat"] = output::stat_fields(&node_stat).into();
        }
        Ok(Output::new(text, json))
    }

    fn list_all(&self, path: &str) -> Result<Output, CommandError> {
        let full_path = self.path(path)?;
        let descendants = self.descendants(&full_path)?;
        if descendants.is_empty() {
            // Report an error if the znode does not exist.
            self.call(path, client::requests::exists(&full_path))?;
        }
        let mut all: Vec<&str> = [&full_path]
            .into_iter()
            .chain(&descendants)
            .map(|path| self.client_path(path))
            .collect();
        all.sort_by(|one, other| one.split('/').cmp(other.split('/')));
        Ok(Output::new(
            all.join("\n"),
            json!({"path": path, "paths": all}),
        ))
    }

    /// Returns all descendants of a znode, parents before children. Ignores znodes that are deleted
    /// during the traversal.
    pub(super) fn descendants(&self, full_path: &str) -> Result<Vec<String>, CommandError> {
        let mut all = vec![full_path.to_owned()];
        let mut begin = 0;
        while begin < all.len() {
            let end = all.len().min(begin + BATCH_SIZE);
            let requests = all[begin..end].iter().map(client::requests::get_children);
            let results = self.session.call_all(requests);
            for (index, result) in (begin..end).zip(results) {
                match result {
                    Ok(Response::Children(children)) => {
                        let parent = all[index].clone();
                        all.extend(
                            children
                                .iter()
                                .map(|child| znode::path::join(&parent, child)),
                        );
                    }
                    Err(failure) if failure != super::NO_NODE => {
                        return Err(failed(&failure, self.client_path(&all[index])));
                    }
                    _ => {}
                }
            }
            begin = end;
        }
        all.remove(0);
        Ok(all)
    }

    fn get(&self, path: &str, stat: bool, watch: bool) -> Result<Output, CommandError> {
        let full_path = self.path(path)?;
        match self.call(
            path,
            Request::GetData {
                path: full_path,
                watch,
            },
        )? {
            Response::Data(data, node_stat) => {
                let mut text = if data.is_null() {
                    b"null".to_vec()
                } else {
                    data.to_vec()
                };
                if stat {
                    text.push(b'\n');
                    text.extend(output::stat(&node_stat).into_bytes());
                }
                let mut json = Map::new();
                json.insert("path".to_owned(), path.into());
                insert_data(&mut json, &data);
                json.extend(output::stat_fields(&node_stat));
                Ok(Output::new(text, json.into()))
            }
            other => Err(unexpected(&other)),
        }
    }

    fn create(
        &self,
        path: &str,
        data: Option<&str>,
        acl: Option<&str>,
        mode: CreateMode,
    ) -> Result<Output, CommandError> {
        let request = Request::Create {
            path: self.path(path)?,
            data: data.map_or(Data::NULL, |data| data.as_bytes().to_vec().into()),
            acl: match acl {
                Some(acl) => output::parse_acl(acl).map_err(CommandError::Usage)?,
                None => znode::acl::open_unsafe().to_vec(),
            },
            mode,
            with_stat: matches!(
                mode,
                CreateMode::Container | CreateMode::Ttl(_) | CreateMode::SequentialTtl(_)
            ),
        };
        match self.call(path, request)? {
            Response::Path(created) | Response::PathAndStat(created, _) => {
                let created = self.client_path(&created);
                Ok(Output::new(
                    format!("Created {created}"),
                    json!({"path": created}),
                ))
            }
            other => Err(unexpected(&other)),
        }
    }

    fn delete_all(&self, path: &str) -> Result<Output, CommandError> {
        let full_path = self.path(path)?;
        if full_path == "/" {
            let why = "cannot delete the root; specify a path below it";
            return Err(CommandError::Usage(why.to_owned()));
        }
        let mut all = self.descendants(&full_path)?;
        all.insert(0, full_path);
        // Delete children before their parents.
        all.reverse();
        for batch in all.chunks(BATCH_SIZE) {
            let requests = batch.iter().map(client::requests::delete);
            for (target, result) in batch.iter().zip(self.session.call_all(requests)) {
                match result {
                    Err(failure) if failure != super::NO_NODE || all.len() == 1 => {
                        return Err(failed(&failure, self.client_path(target)));
                    }
                    _ => {}
                }
            }
        }
        Ok(Output::new("", json!({"path": path, "deleted": all.len()})))
    }

    fn set_acl(
        &self,
        path: &str,
        acl: &str,
        version: i32,
        recursive: bool,
        stat: bool,
    ) -> Result<Output, CommandError> {
        let acl: Vec<Acl> = output::parse_acl(acl).map_err(CommandError::Usage)?;
        let full_path = self.path(path)?;
        let descendants = if recursive {
            self.descendants(&full_path)?
        } else {
            Vec::new()
        };
        let mut last = None;
        for full_path in descendants.into_iter().chain([full_path]) {
            let request = Request::SetAcl {
                path: full_path.clone(),
                acl: acl.clone(),
                version,
            };
            last = Some(self.call(self.client_path(&full_path), request)?);
        }
        match last {
            Some(Response::Stat(changed)) => Ok(with_stat(path, &changed, stat)),
            _ => Ok(Output::new("", json!({"path": path}))),
        }
    }

    fn config(&self, clients: bool, stat: bool, watch: bool) -> Result<Output, CommandError> {
        let path = znode::CONFIG.to_owned();
        let (config, node_stat) =
            match self.call(znode::CONFIG, Request::GetData { path, watch })? {
                Response::Data(config, node_stat) => (config, node_stat),
                other => return Err(unexpected(&other)),
            };
        let config = String::from_utf8_lossy(&config).into_owned();
        let mut text = if clients {
            let version = config
                .lines()
                .find_map(|line| line.strip_prefix("version="));
            let servers = config.lines().filter(|line| line.starts_with("server."));
            let addresses: Vec<&str> = servers
                .filter_map(|line| Some(line.split_once(';')?.1))
                .collect();
            format!("{} {}", version.unwrap_or_default(), addresses.join(","))
        } else {
            config.clone()
        };
        if stat {
            text = format!("{text}\n{}", output::stat(&node_stat));
        }
        Ok(Output::new(text, json!({"config": config})))
    }
}

/// Returns the output of a command that yields a stat. The text contains the stat only on request.
fn with_stat(path: &str, stat: &Stat, is_requested: bool) -> Output {
    let mut json = Map::new();
    json.insert("path".to_owned(), Value::from(path));
    json.extend(output::stat_fields(stat));
    let text = if is_requested {
        output::stat(stat)
    } else {
        String::new()
    };
    Output::new(text, json.into())
}

/// Adds the prefix `server.` to each entry of a comma-separated list of members that lacks it.
fn with_server_prefix(members: &str) -> String {
    let lines = members
        .split(',')
        .map(|member| member.strip_prefix("server.").unwrap_or(member));
    let lines = lines.map(|member| format!("server.{member}"));
    lines.collect::<Vec<_>>().join(",")
}

fn unexpected(response: &Response) -> CommandError {
    CommandError::Failed(format!("unexpected response from the server: {response:?}"))
}
