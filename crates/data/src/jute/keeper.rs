//! The records and encodings of the operations that ClickHouse Keeper adds to ZooKeeper's protocol.
//!
//! The server decodes these operations only if they are enabled. By default it behaves like
//! ZooKeeper, for which these opcodes do not exist. The exception is checkStat in a multi (D320).
//!
//! Spec: `spec/service/service.md`.

use super::codec::{DecodeError, Reader, Writer};
use super::opcode;
use super::records::CreateMode;
use crate::znode::{Acl, Data, Stat};
use serde::{Deserialize, Serialize};

/// A ClickHouse Keeper operation that writes, or that may appear among the writes of a multi.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeeperWrite {
    /// Checks that the znode is missing or does not have the given version.
    CheckNotExists {
        /// The path of the znode.
        path: String,
        /// The data version, or -1 for any version.
        version: i32,
    },
    /// Creates a znode, and also succeeds if the znode already exists.
    CreateIfNotExists {
        /// The path of the znode.
        path: String,
        /// The initial data.
        data: Data,
        /// The requested ACL.
        acl: Vec<Acl>,
        /// The kind of znode to create.
        mode: CreateMode,
    },
    /// Deletes a znode and all of its descendants.
    RemoveRecursive {
        /// The root of the subtree.
        path: String,
        /// The maximum number of znodes. If the subtree is larger, nothing is deleted.
        limit: u32,
    },
    /// Checks the whole stat of a znode.
    CheckStat {
        /// The path of the znode.
        path: String,
        /// The expected data version, or -1 for any version.
        version: i32,
        /// The expected stat. A field with the value -1 matches any value.
        stat: Stat,
    },
    /// Deletes a znode, and also succeeds if it is missing, has another version or has children.
    TryRemove {
        /// The path of the znode.
        path: String,
        /// The expected data version, or -1 for any version.
        version: i32,
    },
}

/// A ClickHouse Keeper operation that lists znodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeeperRead {
    /// The path of the parent znode.
    pub path: String,
    /// Whether to set a child watch.
    pub watch: bool,
    /// The kind of listing.
    pub list: KeeperList,
}

/// The znodes that a [`KeeperRead`] lists, and the details that it returns for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeeperList {
    /// Lists the names of the children that match a filter.
    Filtered(Kinds),
    /// Lists the children that match a filter, optionally with their stats and data.
    WithStatsAndData {
        /// The filter.
        kinds: Kinds,
        /// Whether to return the stat of each child.
        stats: bool,
        /// Whether to return the data of each child.
        data: bool,
    },
    /// Lists the paths of descendants at any depth, nearest first.
    Recursive {
        /// The maximum number of paths.
        limit: u32,
    },
}

/// A filter for the children that a [`KeeperRead`] lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum Kinds {
    /// All children.
    All,
    /// Only children that are not ephemeral.
    Persistent,
    /// Only ephemeral children.
    Ephemeral,
}

/// The response to [`KeeperList::WithStatsAndData`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Listed {
    /// The names of the children.
    pub names: Vec<String>,
    /// The stat of the parent.
    pub stat: Stat,
    /// One stat for each name, or an empty list if the client did not request stats.
    pub stats: Vec<Stat>,
    /// The data for each name, or an empty list if the client did not request data.
    pub data: Vec<Data>,
}

impl KeeperWrite {
    /// Returns the opcode, which the operation's result in a multi also carries.
    pub fn opcode(&self) -> i32 {
        match self {
            Self::CheckNotExists { .. } => opcode::CHECK_NOT_EXISTS,
            Self::CreateIfNotExists { .. } => opcode::CREATE_IF_NOT_EXISTS,
            Self::RemoveRecursive { .. } => opcode::REMOVE_RECURSIVE,
            Self::CheckStat { .. } => opcode::CHECK_STAT,
            Self::TryRemove { .. } => opcode::TRY_REMOVE,
        }
    }

    /// Decodes the body of a request whose opcode is one of [`opcode::KEEPER_WRITES`].
    pub(super) fn decode(opcode: i32, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let path = reader.some_string()?;
        Ok(match opcode {
            opcode::CREATE_IF_NOT_EXISTS => Self::CreateIfNotExists {
                path,
                data: reader.data()?,
                acl: reader.acl()?,
                mode: plain_or_invalid(CreateMode::from_flags(reader.i32()?)),
            },
            opcode::REMOVE_RECURSIVE => {
                let limit = reader.i32()? as u32;
                Self::RemoveRecursive { path, limit }
            }
            opcode::CHECK_STAT => Self::CheckStat {
                path,
                version: reader.i32()?,
                stat: reader.stat()?,
            },
            opcode::TRY_REMOVE => {
                let version = reader.i32()?;
                Self::TryRemove { path, version }
            }
            _ => {
                let version = reader.i32()?;
                Self::CheckNotExists { path, version }
            }
        })
    }

    pub(super) fn encode<'w>(&self, writer: &'w mut Writer) -> &'w mut Writer {
        match self {
            Self::CheckNotExists { path, version } | Self::TryRemove { path, version } => {
                writer.string(path).i32(*version)
            }
            Self::CreateIfNotExists {
                path,
                data,
                acl,
                mode,
            } => {
                let flags = plain_or_invalid(*mode).flags();
                writer.string(path).data(data).acl(acl).i32(flags)
            }
            Self::RemoveRecursive { path, limit } => writer.string(path).i32(*limit as i32),
            Self::CheckStat {
                path,
                version,
                stat,
            } => writer.string(path).i32(*version).stat(stat),
        }
    }
}

/// Replaces a mode that ClickHouse Keeper does not have with an invalid one.
fn plain_or_invalid(mode: CreateMode) -> CreateMode {
    if mode.is_plain() {
        mode
    } else {
        CreateMode::Other(-1)
    }
}

impl KeeperRead {
    /// Returns the opcode of the request.
    pub fn opcode(&self) -> i32 {
        match self.list {
            KeeperList::Filtered(_) => opcode::FILTERED_LIST,
            KeeperList::WithStatsAndData { .. } => opcode::FILTERED_LIST_WITH_STATS_AND_DATA,
            KeeperList::Recursive { .. } => opcode::LIST_RECURSIVE,
        }
    }

    /// Decodes the body of a request whose opcode is one of [`opcode::KEEPER_READS`].
    pub(super) fn decode(opcode: i32, reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let path = reader.some_string()?;
        // A recursive listing has no watch flag.
        let watch = opcode != opcode::LIST_RECURSIVE && reader.bool()?;
        let list = match opcode {
            opcode::LIST_RECURSIVE => KeeperList::Recursive {
                limit: reader.i32()? as u32,
            },
            opcode::FILTERED_LIST => KeeperList::Filtered(kinds(reader)?),
            _ => KeeperList::WithStatsAndData {
                kinds: kinds(reader)?,
                stats: reader.bool()?,
                data: reader.bool()?,
            },
        };
        Ok(Self { path, watch, list })
    }

    pub(super) fn encode<'w>(&self, writer: &'w mut Writer) -> &'w mut Writer {
        writer.string(&self.path);
        match self.list {
            KeeperList::Recursive { limit } => writer.i32(limit as i32),
            KeeperList::Filtered(kinds) => writer.bool(self.watch).u8(kinds as u8),
            KeeperList::WithStatsAndData { kinds, stats, data } => {
                writer.bool(self.watch).u8(kinds as u8);
                writer.bool(stats).bool(data)
            }
        }
    }
}

fn kinds(reader: &mut Reader<'_>) -> Result<Kinds, DecodeError> {
    match reader.take(1)?[0] {
        0 => Ok(Kinds::All),
        1 => Ok(Kinds::Persistent),
        2 => Ok(Kinds::Ephemeral),
        other => Err(reader.unknown(other, "a kind of children")),
    }
}

impl Listed {
    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Box<Self>, DecodeError> {
        Ok(Box::new(Self {
            names: reader.strings()?,
            stat: reader.stat()?,
            stats: reader.vector(Reader::stat)?,
            data: reader.vector(Reader::data)?,
        }))
    }

    pub(super) fn encode<'w>(&self, writer: &'w mut Writer) -> &'w mut Writer {
        writer.strings(&self.names).stat(&self.stat);
        writer.vector(&self.stats, Writer::stat);
        writer.vector(&self.data, |writer, data| writer.data(data))
    }
}
