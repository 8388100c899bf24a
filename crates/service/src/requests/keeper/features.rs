//! Feature discovery for ClickHouse Keeper's clients.
//!
//! These clients read `/keeper/api_version` and `/keeper/feature_flags` to learn which operations
//! the server supports. Each server generates these znodes from its own configuration. They are not
//! in the tree, and do not appear in listings of the root.
//!
//! Spec: `spec/service/service.md`.

use keepright_data::jute::{Request, Response};
use keepright_data::znode::{Data, Stat};

/// The parent of the generated znodes.
const PARENT: &str = "/keeper";

/// The names of its children.
const NAMES: [&str; 2] = ["api_version", "feature_flags"];

/// The flags that are always set, in ClickHouse's numbering. Those up to 11 cover the extra
/// operations, watches in a multiRead, persistent watches and create2. Flag 13 is containers.
const ALWAYS: [u8; 11] = [0, 2, 3, 4, 5, 6, 7, 8, 9, 11, 13];
/// The flags for multiRead and for listings with data. With them, ClickHouse replaces many small
/// reads by one of unlimited size, and does not return to small reads if that one fails.
const BATCH_READS: [u8; 2] = [1, 10];
/// The flag for TTL znodes.
const TTL: u8 = 12;

/// The feature flags that a server advertises.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Features {
    flags: [u8; 2],
    /// The version for clients that predate the flags. Version 1 means filtered listings, and
    /// version 3 adds multiRead and checkNotExists.
    api_version: [u8; 1],
}

impl Features {
    /// Returns the flags of a server with or without TTL znodes and `keeper.batchReads`.
    pub fn new(has_ttl: bool, has_batch_reads: bool) -> Self {
        let batch_reads = BATCH_READS.into_iter().filter(|_| has_batch_reads);
        let ttl = has_ttl.then_some(TTL);
        let mut flags = [0; 2];
        for flag in ALWAYS.into_iter().chain(ttl).chain(batch_reads) {
            flags[usize::from(flag / 8)] |= 0x80 >> (flag % 8);
        }
        let api_version = if has_batch_reads { *b"3" } else { *b"1" };
        Self { flags, api_version }
    }

    /// Returns the response if `read` targets a generated znode, and `None` otherwise.
    pub fn respond(&self, read: &Request) -> Option<Response> {
        let (Request::Exists { path, .. }
        | Request::GetData { path, .. }
        | Request::GetChildren { path, .. }) = read
        else {
            return None;
        };
        let below = path.strip_prefix(PARENT)?;
        let (data, names) = match below {
            "" => (&[][..], NAMES.map(str::to_owned).to_vec()),
            "/api_version" => (&self.api_version[..], Vec::new()),
            "/feature_flags" => (&self.flags[..], Vec::new()),
            _ => return None,
        };
        let stat = Stat {
            data_length: data.len() as i32,
            num_children: names.len() as i32,
            ..Stat::default()
        };
        Some(match read {
            Request::Exists { .. } => Response::Stat(stat),
            Request::GetChildren { with_stat, .. } if !with_stat => Response::Children(names),
            Request::GetChildren { .. } => Response::ChildrenAndStat(names, stat),
            _ => Response::Data(Data::from(data.to_vec()), stat),
        })
    }
}
