//! The implementation of the shell's commands.

use super::arguments::{self, Command};
use super::output::{self, Output, failure};
use super::transfer::write_output;
use super::{NO_NODE, Shell, UsageError};
use crate::history::past::Point;
use crate::history::subtree::live::{BATCH_SIZE, Reader, supports};
use anyhow::{Result, anyhow, bail};
use keepright_client::{RequestError, requests};
use keepright_data::jute::{
    CreateMode, KeeperList, KeeperRead, Reconfiguration, Request, Response,
};
use keepright_data::znode;
use keepright_data::znode::{Data, ErrorCode, Stat};
use keepright_storage::inspect::dump::{acl_names, insert_data};
use serde_json::{Map, Value, json};
use std::collections::HashSet;

/// The default limit on the size of a request (`jute.maxbuffer`), less some bytes for the path.
const USUAL_MAX_DATA_BYTES: usize = 1_047_552;
/// The number of znodes that `deleteall` lists at a time.
const PAGE_SIZE: u32 = 1024;

impl Shell {
    /// Runs one command and returns its output. `json` selects the format of earlier output.
    pub(super) fn run(&self, command: Command, json: bool) -> Result<Output> {
        match command {
            Command::Ls(ls) if ls.recursive => self.list_all(&ls.path, ls.at),
            Command::Ls(arguments::Ls {
                at: Some(at),
                path,
                stat,
                ..
            }) => Ok(self.format(&path, stat, self.children_at(&path, at)?)),
            Command::Ls(ls) => self.send(&ls.path, ls.stat, |path| Request::GetChildren {
                path,
                watch: ls.watch,
                with_stat: true,
            }),
            Command::Get(super::Get {
                stat,
                watch,
                path,
                output,
                at,
            }) => {
                let response = match at {
                    Some(at) => self.data_at(&path, at)?,
                    None => self.call(
                        &path,
                        Request::GetData {
                            path: self.path(&path)?,
                            watch,
                        },
                    )?,
                };
                match (output, response) {
                    (Some(file), Response::Data(data, stat)) => {
                        write_output(&file, &data, Output::new("", znode_fields(&path, &stat)))
                    }
                    (_, response) => Ok(self.format(&path, stat, response)),
                }
            }
            Command::Diff { path, from, to } => self.diff(&path, from, to),
            Command::Stat(arguments::Stat { watch, path }) => {
                self.send(&path, true, |path| Request::Exists { path, watch })
            }
            Command::Create(create) => self.create(create),
            Command::Set(set) => self.set(set),
            Command::Delete(arguments::Delete { version, path }) => {
                self.send(&path, false, |path| Request::Delete { path, version })
            }
            Command::Deleteall { path } => self.delete_all(&path),
            Command::Watch(watch) => self.watch(&watch, json),
            Command::Export { path, file, at } => self.export(&path, &file, at),
            Command::Import(import) => self.import(&import),
            Command::GetAcl { stat, path } => {
                self.send(&path, stat, |path| Request::GetAcl { path })
            }
            Command::SetAcl(set) => self.set_acl(&set),
            Command::Sync { path } => {
                let full_path = Some(self.path(&path)?);
                self.call(&path, Request::Sync { path: full_path })?;
                Ok(Output::new("Sync is OK", json!({"path": path})))
            }
            Command::Addauth { scheme, auth } => {
                let name = scheme.clone();
                let auth = auth.unwrap_or_default().into_bytes().into();
                self.authenticate(&name, Request::Auth { scheme, auth })?;
                Ok(Output::new("", json!({"scheme": name})))
            }
            Command::Whoami => self.send("/", false, |_| Request::WhoAmI),
            Command::Config(config) => self.config(&config),
            Command::Reconfig(reconfig) => self.reconfig(reconfig),
            Command::Setquota { limits, path } => self.set_quota(&path, &limits),
            Command::Listquota { path } => self.list_quota(&path),
            Command::Delquota(delete) => self.delete_quota(&delete.path, &delete.selected()),
            Command::GetAllChildrenNumber { path } => {
                self.send(&path, false, |path| Request::GetAllChildrenNumber { path })
            }
            Command::GetEphemerals { path } => {
                self.send(&path, false, |prefix| Request::GetEphemerals { prefix })
            }
            Command::AddWatch { mode: name, path } => {
                let mode = i32::from(name == "PERSISTENT_RECURSIVE");
                self.send(&path, false, |path| Request::AddWatch { path, mode })?;
                Ok(Output::new("", json!({"path": path, "mode": name})))
            }
            Command::Removewatches(remove) => {
                let kind = match (remove.children, remove.data) {
                    (true, _) => 1,
                    (_, true) => 2,
                    _ => 3,
                };
                self.send(&remove.path, false, |path| Request::RemoveWatches {
                    path,
                    kind,
                })
            }
            // The interactive and the piped mode handle `quit` before they get here.
            Command::Quit => Ok(Output::new("", json!({}))),
            Command::Version => {
                let version = concat!("keepright ", env!("CARGO_PKG_VERSION"));
                Ok(Output::new(version, json!({"version": version})))
            }
        }
    }

    /// Sends one request for a path from the user, and formats the response. `request` receives the
    /// path with the chroot. The text contains the znode's stat if `show_stat` is set.
    fn send(
        &self,
        path: &str,
        show_stat: bool,
        request: impl FnOnce(String) -> Request,
    ) -> Result<Output> {
        let response = self.call(path, request(self.path(path)?))?;
        Ok(self.format(path, show_stat, response))
    }

    fn format(&self, path: &str, show_stat: bool, response: Response) -> Output {
        match response {
            Response::Stat(stat) => {
                let text = show_stat.then(|| output::stat(&stat));
                Output::new(text.unwrap_or_default(), znode_fields(path, &stat))
            }
            Response::Data(data, stat) => {
                let mut json = znode_fields(path, &stat);
                insert_data(&mut json, &data);
                let text: &[u8] = if data.is_null() { b"null" } else { &data };
                Output::new(text, json).with_stat(show_stat, &stat)
            }
            Response::ChildrenAndStat(mut children, stat) => {
                children.sort();
                let mut json = json!({"path": path, "children": children});
                if show_stat {
                    json["stat"] = output::stat_fields(&stat).into();
                }
                Output::new(format!("[{}]", children.join(", ")), json).with_stat(show_stat, &stat)
            }
            Response::Acl(acl, stat) => {
                let json = json!({"path": path, "acl": acl_names(&acl)});
                Output::new(output::acl(&acl), json).with_stat(show_stat, &stat)
            }
            Response::Path(created) | Response::PathAndStat(created, _) => {
                let created = self.client_path(&created);
                Output::new(format!("Created {created}"), json!({"path": created}))
            }
            Response::Count(count) => {
                Output::new(count.to_string(), json!({"path": path, "count": count}))
            }
            Response::Ephemerals(paths) => {
                let paths: Vec<&str> = paths.iter().map(|path| self.client_path(path)).collect();
                Output::new(paths.join("\n"), json!({"ephemerals": paths}))
            }
            Response::WhoAmI(clients) => {
                let mut text = "Auth scheme: User".to_owned();
                for client in &clients {
                    text += &format!("\n{}: {}", client.scheme, client.user);
                }
                Output::new(text, json!(clients))
            }
            _ => Output::new("", json!({"path": path})),
        }
    }

    /// Sends a request and returns its response. An error message refers to `path`.
    pub(super) fn call(&self, path: &str, request: Request) -> Result<Response> {
        let result = self.session.call(request);
        result.map_err(|error| failure(&error, path))
    }

    /// Adds credentials to the session, and keeps them for reads of the history.
    pub(super) fn authenticate(&self, name: &str, auth: Request) -> Result<()> {
        self.call(name, auth.clone())?;
        self.auth.replace(Some(auth));
        Ok(())
    }

    /// Checks that a path from the user is absolute, and prepends the chroot.
    pub(super) fn path(&self, path: &str) -> Result<String> {
        if !path.starts_with('/') {
            let problem = format!("Path must start with / character: {path}");
            bail!(UsageError(problem));
        }
        Ok(match (self.chroot.as_str(), path) {
            (chroot, "/") if !chroot.is_empty() => chroot.to_owned(),
            (chroot, path) => format!("{chroot}{path}"),
        })
    }

    /// Removes the chroot from a path that a server returned.
    pub(super) fn client_path<'a>(&self, path: &'a str) -> &'a str {
        match path.strip_prefix(&self.chroot) {
            Some("") => "/",
            Some(path) => path,
            None => path,
        }
    }

    fn list_all(&self, path: &str, at: Option<Point>) -> Result<Output> {
        let subtree = match at {
            Some(at) => self.subtree_at(path, at)?.into_keys().collect(),
            None => self.reader().list(self.path(path)?)?,
        };
        if let ([root], None) = (&subtree[..], at) {
            // Report an error if the znode does not exist.
            self.call(path, requests::exists(root))?;
        }
        let mut all: Vec<&str> = subtree.iter().map(|path| self.client_path(path)).collect();
        all.sort_by(|one, other| one.split('/').cmp(other.split('/')));
        let json = json!({"path": path, "paths": all});
        Ok(Output::new(all.join("\n"), json))
    }

    pub(super) fn reader(&self) -> Reader<'_, impl Fn(&RequestError, &str) -> anyhow::Error> {
        Reader {
            session: &self.session,
            describe: |error: &RequestError, at: &str| failure(error, self.client_path(at)),
        }
    }

    fn create(&self, create: arguments::Create) -> Result<Output> {
        use CreateMode::{Container, SequentialTtl, Ttl};
        let mode = create.mode();
        let (data, acl) = match &create.file {
            // With a file, the argument after the path is the ACL.
            Some(file) => (Some(self.read_input(file)?), create.data),
            None => (create.data.map(String::into_bytes), create.acl),
        };
        let acl = acl.as_deref().map(output::parse_acl).transpose()?;
        if create.parents {
            let path = self.path(&create.path)?;
            // The server rejects an invalid path below, and no parents must remain then.
            let suffix = if create.sequential { "0" } else { "" };
            if znode::path::validate(&format!("{path}{suffix}")).is_ok() {
                self.create_parents(&path)?;
            }
        }
        let size = data.as_ref().map_or(0, Vec::len);
        let result = self.send(&create.path, false, |path| Request::Create {
            path,
            data: data.map_or(Data::NULL, Data::from),
            acl: acl.unwrap_or_else(|| znode::acl::open_unsafe().to_vec()),
            mode,
            with_stat: matches!(mode, Container | Ttl(_) | SequentialTtl(_)),
        });
        result.map_err(|error| with_size_hint(error, size))
    }

    fn set(&self, set: arguments::Set) -> Result<Output> {
        let data = match &set.file {
            Some(file) => self.read_input(file)?,
            None => set.data.unwrap_or_default().into_bytes(),
        };
        let size = data.len();
        let result = self.send(&set.path, set.stat, |path| Request::SetData {
            path,
            data: data.into(),
            version: set.version,
        });
        result.map_err(|error| with_size_hint(error, size))
    }

    fn delete_all(&self, path: &str) -> Result<Output> {
        let full_path = self.path(path)?;
        if full_path == "/" {
            let problem = "cannot delete the root; specify a path below it";
            bail!(UsageError(problem.to_owned()));
        }
        let deleted = match self.delete_in_pages(&full_path)? {
            Some(count) => count,
            None => {
                let all = self.reader().list(full_path)?;
                self.delete_paths(&all, all.len() > 1)?
            }
        };
        Ok(Output::new("", json!({"path": path, "deleted": deleted})))
    }

    /// Deletes a subtree of any size with little memory, and returns the number of its znodes.
    /// Returns `None` if the server cannot limit a listing, as ZooKeeper cannot.
    fn delete_in_pages(&self, root: &str) -> Result<Option<usize>> {
        let list = |path: &str, limit| {
            Request::KeeperRead(KeeperRead {
                path: path.to_owned(),
                watch: false,
                list: KeeperList::Recursive { limit },
            })
        };
        if !supports(&self.session, &list(root, 1))? {
            return Ok(None);
        }
        let mut deleted = 0;
        let mut limit = PAGE_SIZE;
        // The subtrees that remain. The last one is being deleted.
        let mut pending = vec![root.to_owned()];
        while let Some(top) = pending.last().cloned() {
            let page = match self.session.call(list(&top, limit)) {
                Ok(Response::Children(paths)) => paths,
                Err(RequestError::Rejected(ErrorCode::MarshallingError)) if limit > 1 => {
                    limit /= 2; // The paths are too long for one response.
                    continue;
                }
                Ok(_) | Err(NO_NODE) => Vec::new(),
                Err(error) => return Err(failure(&error, self.client_path(&top))),
            };
            if page.len() < limit as usize {
                pending.pop();
                let is_missing_root = top == root && deleted == 0 && page.is_empty();
                let rest = Vec::from_iter([top].into_iter().chain(page));
                deleted += self.delete_paths(&rest, !is_missing_root)?;
                continue;
            }
            // The page ends before some descendants, so some of its znodes are not empty.
            let results = (self.session).call_all(page.iter().rev().map(requests::delete));
            let mut parents_of_remaining = HashSet::new();
            for (target, result) in page.iter().rev().zip(results) {
                match result {
                    Ok(_) | Err(NO_NODE) => deleted += 1,
                    Err(RequestError::Rejected(ErrorCode::NotEmpty)) => {
                        // Only the deepest ones are next. A later page has their ancestors again.
                        if !parents_of_remaining.contains(target.as_str()) {
                            pending.push(target.clone());
                        }
                        parents_of_remaining.extend(target.rsplit_once('/').map(|it| it.0));
                    }
                    Err(error) => return Err(failure(&error, self.client_path(target))),
                }
            }
        }
        Ok(Some(deleted))
    }

    /// Deletes the znodes of a list that has parents before children, and returns their number.
    /// With `may_be_missing`, a znode that no longer exists is no error.
    fn delete_paths(&self, paths: &[String], may_be_missing: bool) -> Result<usize> {
        let mut deleted = 0;
        for batch in paths.rchunks(BATCH_SIZE) {
            let results = (self.session).call_all(batch.iter().rev().map(requests::delete));
            for (target, result) in batch.iter().rev().zip(results) {
                match result {
                    Ok(_) => deleted += 1,
                    Err(NO_NODE) if may_be_missing => {}
                    Err(error) => return Err(failure(&error, self.client_path(target))),
                }
            }
        }
        Ok(deleted)
    }

    fn set_acl(&self, set: &arguments::SetAcl) -> Result<Output> {
        let acl = output::parse_acl(&set.acl)?;
        let version = set.version;
        let request = |path| {
            let acl = acl.clone();
            Request::SetAcl { path, acl, version }
        };
        if set.recursive {
            for descendant in &self.reader().list(self.path(&set.path)?)?[1..] {
                self.call(self.client_path(descendant), request(descendant.clone()))?;
            }
        }
        self.send(&set.path, set.stat, request)
    }

    fn config(&self, options: &arguments::Config) -> Result<Output> {
        let path = znode::CONFIG.to_owned();
        let watch = options.watch;
        self.call_config(Request::GetData { path, watch }, options.stat, |config| {
            if !options.clients {
                return config.to_owned();
            }
            let version = config
                .lines()
                .find_map(|line| line.strip_prefix("version="));
            let servers = config.lines().filter(|line| line.starts_with("server."));
            let addresses = servers.filter_map(|line| Some(line.split_once(';')?.1));
            let addresses: Vec<&str> = addresses.collect();
            format!("{} {}", version.unwrap_or_default(), addresses.join(","))
        })
    }

    fn reconfig(&self, options: arguments::Reconfig) -> Result<Output> {
        let members = match options.file {
            Some(file) => std::fs::read_to_string(&file)
                .map_err(|error| anyhow!("{}: {error}", file.display()))?,
            None => options.members.map(with_server_prefix).unwrap_or_default(),
        };
        let version = options.version.map_or(Ok(-1), |text| {
            i64::from_str_radix(text.trim_start_matches("0x"), 16)
                .map_err(|_| UsageError(format!("invalid version `{text}`")))
        })?;
        let request = Request::Reconfig(Reconfiguration {
            joining: options.add.map(with_server_prefix).unwrap_or_default(),
            leaving: options.remove.unwrap_or_default(),
            members,
            version,
        });
        let text = |config: &str| format!("Committed new configuration:\n{config}");
        self.call_config(request, options.stat, text)
    }

    /// Sends a request whose response is the ensemble's configuration. `text` formats it.
    fn call_config(
        &self,
        request: Request,
        show_stat: bool,
        text: impl FnOnce(&str) -> String,
    ) -> Result<Output> {
        let Response::Data(config, stat) = self.call(znode::CONFIG, request)? else {
            bail!("the server's response contains no configuration");
        };
        let config = String::from_utf8_lossy(&config);
        Ok(Output::new(text(&config), json!({"config": config})).with_stat(show_stat, &stat))
    }
}

/// Extends the error of a large write. A server closes the connection of a request that exceeds its
/// limit, so the error itself does not show that cause.
fn with_size_hint(error: anyhow::Error, size: usize) -> anyhow::Error {
    if size <= USUAL_MAX_DATA_BYTES {
        return error;
    }
    anyhow!("{error}; the data has {size} bytes, and jute.maxbuffer allows 1 MB by default")
}

/// Returns the JSON fields that describe a znode.
fn znode_fields(path: &str, stat: &Stat) -> Map<String, Value> {
    let mut fields = output::stat_fields(stat);
    fields.insert("path".to_owned(), path.into());
    fields
}

/// Adds the prefix `server.` to each entry of a comma-separated list of members that lacks it.
fn with_server_prefix(members: String) -> String {
    let prefixed = |line: &str| format!("server.{}", line.strip_prefix("server.").unwrap_or(line));
    let lines: Vec<String> = members.split(',').map(prefixed).collect();
    lines.join(",")
}
