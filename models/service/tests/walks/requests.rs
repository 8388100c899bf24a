//! Generates requests of every kind, with valid and invalid arguments.

use crate::script::privileged_id;
use explore::rng::Rng;
use jute::{CreateMode, KeeperList, KeeperRead, KeeperWrite, Kinds, Request, SetWatches};
use promises::reference::{CONFIG, PRIVATE, ReferenceTree};
use types::Zxid;
use znode::{Acl, AuthId, Data, Perms, Stat, acl};

/// The usual paths. Earlier ones are more likely, and `/ab` only looks like a descendant of `/a`.
const PATHS: [&str; 8] = [
    "/a", "/a/b", "/ab", "/a/b/c", "/", "/a/c", "/a/b/c/d", "/ab/b",
];

const RARE_PATHS: [&str; 6] = ["a", "/a/", "/a/.", "/a\0", CONFIG, PRIVATE];

/// A source of requests.
pub struct Generator<'a> {
    pub rng: &'a mut Rng,
    /// A recent state, so that conditional requests often succeed.
    pub tree: &'a ReferenceTree,
    /// An earlier or the current zxid, for setWatches.
    pub zxid: Zxid,
    /// Whether writes may be large enough for the leader to delay them.
    pub has_large_writes: bool,
}

impl Generator<'_> {
    /// Returns a request that needs a transaction.
    pub fn write(&mut self) -> Request {
        match self.rng.below(40) {
            0 => Request::CloseSession,
            1..=4 => Request::SetAcl {
                path: self.path(),
                acl: self.acl(),
                version: self.any_version(),
            },
            5..=12 => Request::Multi(self.list(|this| {
                if this.rng.one_in(6) {
                    return Request::Check {
                        path: this.path(),
                        version: this.any_version(),
                    };
                }
                this.operation()
            })),
            _ => self.operation(),
        }
    }

    /// Returns a request that needs no transaction.
    pub fn read(&mut self) -> Request {
        let path = self.path();
        let kind = self.rng.below(7) as i32;
        match self.rng.below(24) {
            0 | 1 => Request::Ping,
            2 | 3 => Request::Sync {
                path: self.rng.one_in(2).then_some(path),
            },
            4 => Request::GetAcl { path },
            5 => Request::GetEphemerals { prefix: path },
            6 => Request::GetAllChildrenNumber { path },
            7..=9 => Request::AddWatch {
                path,
                mode: i32::from(self.rng.few(3)) - 1,
            },
            10 => Request::CheckWatches { path, kind },
            11 | 12 => Request::RemoveWatches { path, kind },
            13 | 14 => Request::MultiRead(self.list(Self::watching_read)),
            15 => Request::SetWatches(SetWatches {
                relative_zxid: self.zxid,
                data: self.list(Self::path),
                exists: self.list(Self::path),
                children: self.list(Self::path),
                persistent: self.list(Self::path),
                recursive: self.list(Self::path),
            }),
            _ => self.watching_read(),
        }
    }

    fn watching_read(&mut self) -> Request {
        let path = if self.rng.one_in(30) {
            String::new()
        } else {
            self.path()
        };
        let [watch, with_stat, data] = [3, 2, 3].map(|times| !self.rng.one_in(times));
        let kinds = *self
            .rng
            .pick(&[Kinds::All, Kinds::Persistent, Kinds::Ephemeral]);
        let list = match self.rng.below(10) {
            0 | 1 => return Request::Exists { path, watch },
            2 | 3 => return Request::GetData { path, watch },
            4 | 5 => {
                return Request::GetChildren {
                    path,
                    watch,
                    with_stat,
                };
            }
            6 => KeeperList::Filtered(kinds),
            7 => KeeperList::Recursive {
                limit: self.rng.below(9) as u32,
            },
            _ => KeeperList::WithStatsAndData {
                kinds,
                stats: with_stat,
                data,
            },
        };
        Request::KeeperRead(KeeperRead { path, watch, list })
    }

    fn operation(&mut self) -> Request {
        let path = self.path();
        let data = self.data();
        let mode = self.mode();
        let stat = self.tree.znodes.get(&*path).map(|znode| znode.stat);
        let version = match stat {
            Some(Stat { version, .. }) if self.rng.one_in(4) => version,
            _ => self.any_version(),
        };
        let acl = if self.rng.one_in(5) {
            self.acl()
        } else {
            acl::open_unsafe().to_vec()
        };
        Request::KeeperWrite(match self.rng.below(if stat.is_some() { 18 } else { 60 }) {
            0 => KeeperWrite::CheckNotExists { path, version },
            1 => KeeperWrite::CheckStat {
                path,
                version,
                stat: stat.unwrap_or_default(),
            },
            2 => KeeperWrite::TryRemove { path, version },
            3 | 4 => KeeperWrite::RemoveRecursive {
                path,
                limit: self.rng.below(6) as u32,
            },
            5..=8 => return Request::Delete { path, version },
            9..=15 => {
                return Request::SetData {
                    path,
                    data,
                    version,
                };
            }
            16 | 50.. => KeeperWrite::CreateIfNotExists {
                path,
                data,
                acl,
                mode,
            },
            _ => {
                return Request::Create {
                    path,
                    data,
                    acl,
                    mode,
                    with_stat: self.rng.one_in(2),
                };
            }
        })
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.rng.below(4)).map(|_| item(self)).collect()
    }

    fn path(&mut self) -> String {
        if self.rng.one_in(30) {
            return (*self.rng.pick(&RARE_PATHS)).to_owned();
        }
        PATHS[usize::from(self.rng.few(PATHS.len() as u8)) - 1].to_owned()
    }

    fn any_version(&mut self) -> i32 {
        *self.rng.pick(&[-1, -1, -1, -1, -1, -1, 0, 1])
    }

    fn data(&mut self) -> Data {
        let size = match self.rng.below(16) {
            0 if self.has_large_writes => 600_000,
            1..=4 if self.has_large_writes => 70_000,
            size => size as usize,
        };
        vec![self.rng.below(256) as u8; size].into()
    }

    fn mode(&mut self) -> CreateMode {
        let ttl_ms = self.rng.below(4) as i64;
        match self.rng.below(24) {
            0..=3 => CreateMode::Ephemeral,
            4 | 5 => CreateMode::Container,
            6 | 7 => CreateMode::Ttl(ttl_ms),
            8 => CreateMode::EphemeralSequential,
            9 => *self.rng.pick(&[
                CreateMode::PersistentSequential,
                CreateMode::SequentialContainer,
                CreateMode::SequentialTtl(ttl_ms),
                CreateMode::Other(9),
            ]),
            _ => CreateMode::Persistent,
        }
    }

    fn acl(&mut self) -> Vec<Acl> {
        self.list(|this| Acl {
            perms: Perms((this.rng.below(32) | this.rng.below(32)) as _),
            who: match this.rng.below(8) {
                0 => AuthId::new("ip", "127.0.0.1"),
                1 => AuthId::new("ip", "127.0.0.2"),
                2 => AuthId::new("digest", "other:hash"),
                3 | 4 => privileged_id(),
                _ => AuthId::anyone(),
            },
        })
    }
}

/// Returns whether a request closes a local session or may upgrade it.
pub fn may_end_local_session(request: &Request) -> bool {
    match request {
        Request::Multi(parts) => parts.iter().any(may_end_local_session),
        Request::Create { mode, .. }
        | Request::KeeperWrite(KeeperWrite::CreateIfNotExists { mode, .. }) => matches!(
            mode,
            CreateMode::Ephemeral | CreateMode::EphemeralSequential
        ),
        _ => *request == Request::CloseSession,
    }
}
