//! What ClickHouse Keeper's clients ask first: which of its operations this server has.
//!
//! Spec: `spec/5-service.md`, "ClickHouse Keeper's operations". It says so in znodes that are in no tree: each server answers for itself.
//! What it must never do: show them to who does not ask for them by name, or promise what the server does not do.

use crate::Config;
use crate::requests::classify::Read;
use jute::Response;
use znode::{Data, ErrorCode, Stat};

/// The znode that the others are below.
const PARENT: &str = "/keeper";

/// Those below it.
const NAMES: [&str; 2] = ["api_version", "feature_flags"];

/// What clients know that came before the flags: lists of one kind, multiRead, checkNotExists.
const API_VERSION: &[u8] = b"3";

/// Every flag that a server of this version can promise, by ClickHouse's numbers: 0 to 11 are the operations and multiRead, watches in
/// it, persistent watches, and create2. 13 are containers.
const ALWAYS: [u8; 13] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 13];
/// Znodes with a TTL.
const TTL: u8 = 12;

/// What a server promises.
#[derive(Clone, Copy, Debug)]
pub struct Features {
    flags: [u8; 2],
}

impl Features {
    /// Those of a server; `None` if it has only what ZooKeeper has.
    pub fn of(config: &Config) -> Option<Self> {
        if !config.keeper_operations {
            return None;
        }
        let ttl = config.extended_types.then_some(TTL);
        let mut flags = [0; 2];
        for flag in ALWAYS.into_iter().chain(ttl) {
            flags[usize::from(flag / 8)] |= 0x80 >> (flag % 8);
        }
        Some(Self { flags })
    }

    /// The answer to a read of one of the znodes that say so; `None` if it reads another one.
    pub fn answer(&self, read: &Read) -> Option<Result<Response, ErrorCode>> {
        let (Read::Exists { path, .. }
        | Read::GetData { path, .. }
        | Read::GetChildren { path, .. }) = read
        else {
            return None;
        };
        let below = path.strip_prefix(PARENT)?;
        let (data, names) = match below {
            "" => (&[][..], NAMES.map(str::to_owned).to_vec()),
            "/api_version" => (API_VERSION, Vec::new()),
            "/feature_flags" => (&self.flags[..], Vec::new()),
            _ => return None,
        };
        let stat = Stat {
            data_length: data.len() as i32,
            num_children: names.len() as i32,
            ..Stat::default()
        };
        Some(Ok(match read {
            Read::Exists { .. } => Response::Stat(stat),
            Read::GetChildren {
                with_stat: false, ..
            } => Response::Children(names),
            Read::GetChildren { .. } => Response::ChildrenAndStat(names, stat),
            _ => Response::Data(Data::from(data.to_vec()), stat),
        }))
    }
}
