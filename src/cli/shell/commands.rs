//! What the commands do.

use super::arguments::Command;
use super::show::{self, Shown};
use super::{Shell, Trouble, failed};
use jute::{CreateMode, Reconfiguration, Request, Response};
use serde_json::{Map, Value, json};
use storage::dump::{acl_names, insert_data};
use znode::quota::{BYTES, BYTES_HARD, COUNT, COUNT_HARD};
use znode::{Acl, Data, Stat};

/// How many requests are sent before their answers are waited for.
const AT_A_TIME: usize = 256;

impl Shell {
    /// Does a command.
    pub(super) fn run(&self, command: &Command) -> Result<Shown, Trouble> {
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
                let (own, watch) = (self.path(path)?, *watch);
                match self.ask(path, Request::Exists { path: own, watch })? {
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
                match self.ask(path, request)? {
                    Response::Stat(changed) => Ok(with_stat(path, &changed, *stat)),
                    other => Err(unexpected(&other)),
                }
            }
            Command::Delete { version, path } => {
                let (own, version) = (self.path(path)?, *version);
                self.ask(path, Request::Delete { path: own, version })?;
                Ok(Shown::new("", json!({"path": path})))
            }
            Command::Deleteall { path } => self.delete_all(path),
            Command::GetAcl { stat, path } => {
                let own = self.path(path)?;
                match self.ask(path, Request::GetAcl { path: own })? {
                    Response::Acl(acl, found) => {
                        let mut text = show::acl(&acl);
                        if *stat {
                            text = format!("{text}\n{}", show::stat(&found));
                        }
                        Ok(Shown::new(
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
                let own = Some(self.path(path)?);
                self.ask(path, Request::Sync { path: own })?;
                Ok(Shown::new("Sync is OK", json!({"path": path})))
            }
            Command::Addauth { scheme, auth } => {
                let request = Request::Auth {
                    scheme: scheme.clone(),
                    auth: auth.clone().unwrap_or_default().into_bytes().into(),
                };
                self.ask(scheme, request)?;
                Ok(Shown::new("", json!({"scheme": scheme})))
            }
            Command::Whoami => match self.ask("/", Request::WhoAmI)? {
                Response::WhoAmI(clients) => {
                    let lines = clients.iter();
                    let lines = lines.map(|client| format!("\n{}: {}", client.scheme, client.user));
                    let json = clients.iter();
                    let json =
                        json.map(|client| json!({"scheme": client.scheme, "user": client.user}));
                    let text = "Auth scheme: User".to_owned() + &lines.collect::<String>();
                    Ok(Shown::new(text, json.collect()))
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
                    (Some(members), _) => lines_of(members),
                    (None, Some(file)) => std::fs::read_to_string(file)
                        .map_err(|error| Trouble::Failed(format!("{}: {error}", file.display())))?,
                    (None, None) => String::new(),
                };
                let version = version.as_deref().map(|text| {
                    let digits = text.trim_start_matches("0x");
                    let known = i64::from_str_radix(digits, 16);
                    known.map_err(|_| Trouble::Misused(format!("`{text}` is no version")))
                });
                let change = Reconfiguration {
                    joining: add.as_deref().map(lines_of).unwrap_or_default(),
                    leaving: remove.clone().unwrap_or_default(),
                    members,
                    version: version.transpose()?.unwrap_or(-1),
                };
                match self.ask(znode::CONFIG, Request::Reconfig(change))? {
                    Response::Data(config, changed) => {
                        let config = String::from_utf8_lossy(&config);
                        let mut text = format!("Committed new configuration:\n{config}");
                        if *stat {
                            text = format!("{text}\n{}", show::stat(&changed));
                        }
                        Ok(Shown::new(text, json!({"config": config})))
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
                let named = all.iter().filter(|(is_named, _)| *is_named);
                let named: Vec<&str> = named.map(|(_, name)| *name).collect();
                self.delete_quota(path, &named)
            }
            Command::GetAllChildrenNumber { path } => {
                let own = self.path(path)?;
                match self.ask(path, Request::GetAllChildrenNumber { path: own })? {
                    Response::Count(count) => Ok(Shown::new(
                        count.to_string(),
                        json!({"path": path, "count": count}),
                    )),
                    other => Err(unexpected(&other)),
                }
            }
            Command::GetEphemerals { path } => {
                let prefix = self.path(path)?;
                match self.ask(path, Request::GetEphemerals { prefix })? {
                    Response::Ephemerals(paths) => {
                        let paths: Vec<&str> = paths.iter().map(|path| self.seen(path)).collect();
                        Ok(Shown::new(paths.join("\n"), json!({"ephemerals": paths})))
                    }
                    other => Err(unexpected(&other)),
                }
            }
            Command::AddWatch { mode, path } => {
                let own = self.path(path)?;
                let recursive = mode == "PERSISTENT_RECURSIVE";
                let request = Request::AddWatch {
                    path: own,
                    mode: recursive.into(),
                };
                self.ask(path, request)?;
                Ok(Shown::new("", json!({"path": path, "mode": mode})))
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
                let own = self.path(path)?;
                self.ask(path, Request::RemoveWatches { path: own, kind })?;
                Ok(Shown::new("", json!({"path": path})))
            }
            // Who asks for commands or takes them from a pipe ends before this.
            Command::Quit => Ok(Shown::new("", json!({}))),
            Command::Version => {
                let version = concat!("keepright ", env!("CARGO_PKG_VERSION"));
                Ok(Shown::new(version, json!({"version": version})))
            }
        }
    }

    /// Asks; `path` is what an error names.
    pub(super) fn ask(&self, path: &str, request: Request) -> Result<Response, Trouble> {
        self.session
            .ask(request)
            .map_err(|failure| failed(&failure, path))
    }

    /// The path that the servers know, below what counts as the root here.
    pub(super) fn whole(&self, path: &str) -> String {
        match (self.root.as_str(), path) {
            ("", path) => path.to_owned(),
            (root, "/") => root.to_owned(),
            (root, path) => format!("{root}{path}"),
        }
    }

    /// The same of a path that somebody has typed.
    pub(super) fn path(&self, path: &str) -> Result<String, Trouble> {
        match path.starts_with('/') {
            true => Ok(self.whole(path)),
            false => Err(Trouble::Misused(format!(
                "Path must start with / character: {path}"
            ))),
        }
    }

    /// A path of the servers, as it is seen here.
    fn seen<'a>(&self, path: &'a str) -> &'a str {
        match path.strip_prefix(&self.root) {
            Some("") => "/",
            Some(path) => path,
            None => path,
        }
    }

    fn list(&self, path: &str, stat: bool, watch: bool) -> Result<Shown, Trouble> {
        let request = Request::GetChildren {
            path: self.path(path)?,
            watch,
            with_stat: true,
        };
        let Response::ChildrenAndStat(mut children, found) = self.ask(path, request)? else {
            return Err(Trouble::Failed(
                "the server answers something else".to_owned(),
            ));
        };
        children.sort();
        let mut text = format!("[{}]", children.join(", "));
        let mut json = json!({"path": path, "children": children});
        if stat {
            text = format!("{text}\n{}", show::stat(&found));
            json["stat"] = show::stat_fields(&found).into();
        }
        Ok(Shown::new(text, json))
    }

    fn list_all(&self, path: &str) -> Result<Shown, Trouble> {
        let own = self.path(path)?;
        let below = self.below(&own)?;
        if below.is_empty() {
            // It may not be there.
            self.ask(
                path,
                Request::Exists {
                    path: own.clone(),
                    watch: false,
                },
            )?;
        }
        let mut all: Vec<&str> = [&own]
            .into_iter()
            .chain(&below)
            .map(|path| self.seen(path))
            .collect();
        all.sort_by(|one, other| one.split('/').cmp(other.split('/')));
        Ok(Shown::new(
            all.join("\n"),
            json!({"path": path, "paths": all}),
        ))
    }

    /// All paths below one, each after that of its parent. What goes meanwhile is left out.
    pub(super) fn below(&self, own: &str) -> Result<Vec<String>, Trouble> {
        let mut all = vec![own.to_owned()];
        let mut begin = 0;
        while begin < all.len() {
            let end = all.len().min(begin + AT_A_TIME);
            let requests = all[begin..end].iter().map(|path| Request::GetChildren {
                path: path.clone(),
                watch: false,
                with_stat: false,
            });
            let answers = self.session.ask_all(requests);
            for (index, answer) in (begin..end).zip(answers) {
                match answer {
                    Ok(Response::Children(children)) => {
                        let parent = all[index].clone();
                        all.extend(
                            children
                                .iter()
                                .map(|child| znode::path::join(&parent, child)),
                        );
                    }
                    Err(failure) if failure != super::MISSING => {
                        return Err(failed(&failure, self.seen(&all[index])));
                    }
                    _ => {}
                }
            }
            begin = end;
        }
        all.remove(0);
        Ok(all)
    }

    fn get(&self, path: &str, stat: bool, watch: bool) -> Result<Shown, Trouble> {
        let own = self.path(path)?;
        match self.ask(path, Request::GetData { path: own, watch })? {
            Response::Data(data, found) => {
                let mut text = match data.is_null() {
                    true => b"null".to_vec(),
                    false => data.to_vec(),
                };
                if stat {
                    text.push(b'\n');
                    text.extend(show::stat(&found).into_bytes());
                }
                let mut json = Map::new();
                json.insert("path".to_owned(), path.into());
                insert_data(&mut json, &data);
                json.extend(show::stat_fields(&found));
                Ok(Shown::new(text, json.into()))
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
    ) -> Result<Shown, Trouble> {
        let request = Request::Create {
            path: self.path(path)?,
            data: data.map_or(Data::NULL, |data| data.as_bytes().to_vec().into()),
            acl: match acl {
                Some(acl) => show::parse_acl(acl).map_err(Trouble::Misused)?,
                None => znode::acl::open_unsafe().to_vec(),
            },
            mode,
            with_stat: matches!(
                mode,
                CreateMode::Container | CreateMode::Ttl(_) | CreateMode::SequentialTtl(_)
            ),
        };
        match self.ask(path, request)? {
            Response::Path(made) | Response::PathAndStat(made, _) => {
                let made = self.seen(&made);
                Ok(Shown::new(format!("Created {made}"), json!({"path": made})))
            }
            other => Err(unexpected(&other)),
        }
    }

    fn delete_all(&self, path: &str) -> Result<Shown, Trouble> {
        let own = self.path(path)?;
        if own == "/" {
            let why = "the root cannot be deleted: name what is to go";
            return Err(Trouble::Misused(why.to_owned()));
        }
        let mut all = self.below(&own)?;
        all.insert(0, own);
        // What is below goes first.
        all.reverse();
        for some in all.chunks(AT_A_TIME) {
            let requests = some.iter().map(|path| Request::Delete {
                path: path.clone(),
                version: -1,
            });
            for (gone, answer) in some.iter().zip(self.session.ask_all(requests)) {
                match answer {
                    Err(failure) if failure != super::MISSING || all.len() == 1 => {
                        return Err(failed(&failure, self.seen(gone)));
                    }
                    _ => {}
                }
            }
        }
        Ok(Shown::new("", json!({"path": path, "deleted": all.len()})))
    }

    fn set_acl(
        &self,
        path: &str,
        acl: &str,
        version: i32,
        recursive: bool,
        stat: bool,
    ) -> Result<Shown, Trouble> {
        let acl: Vec<Acl> = show::parse_acl(acl).map_err(Trouble::Misused)?;
        let own = self.path(path)?;
        let below = match recursive {
            true => self.below(&own)?,
            false => Vec::new(),
        };
        let mut last = None;
        for own in below.into_iter().chain([own]) {
            let request = Request::SetAcl {
                path: own.clone(),
                acl: acl.clone(),
                version,
            };
            last = Some(self.ask(self.seen(&own), request)?);
        }
        match last {
            Some(Response::Stat(changed)) => Ok(with_stat(path, &changed, stat)),
            _ => Ok(Shown::new("", json!({"path": path}))),
        }
    }

    fn config(&self, clients: bool, stat: bool, watch: bool) -> Result<Shown, Trouble> {
        let path = znode::CONFIG.to_owned();
        let Response::Data(config, found) =
            self.ask(znode::CONFIG, Request::GetData { path, watch })?
        else {
            return Err(Trouble::Failed(
                "the server answers something else".to_owned(),
            ));
        };
        let config = String::from_utf8_lossy(&config).into_owned();
        let mut text = match clients {
            false => config.clone(),
            true => {
                let version = config
                    .lines()
                    .find_map(|line| line.strip_prefix("version="));
                let places = config.lines().filter(|line| line.starts_with("server."));
                let places: Vec<&str> = places
                    .filter_map(|line| Some(line.split_once(';')?.1))
                    .collect();
                format!("{} {}", version.unwrap_or_default(), places.join(","))
            }
        };
        if stat {
            text = format!("{text}\n{}", show::stat(&found));
        }
        Ok(Shown::new(text, json!({"config": config})))
    }
}

/// A change that was made: the stat is printed if that was asked for.
fn with_stat(path: &str, stat: &Stat, is_asked: bool) -> Shown {
    let mut json = Map::new();
    json.insert("path".to_owned(), Value::from(path));
    json.extend(show::stat_fields(stat));
    let text = match is_asked {
        true => show::stat(stat),
        false => String::new(),
    };
    Shown::new(text, json.into())
}

/// `1=host:...,2=host:...` as the lines that the servers want.
fn lines_of(members: &str) -> String {
    let lines = members
        .split(',')
        .map(|member| match member.starts_with("server.") {
            true => member.to_owned(),
            false => format!("server.{member}"),
        });
    lines.collect::<Vec<_>>().join(",")
}

fn unexpected(response: &Response) -> Trouble {
    Trouble::Failed(format!("the server answers something else: {response:?}"))
}
