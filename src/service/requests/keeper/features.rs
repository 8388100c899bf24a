//! Feature discovery for ClickHouse Keeper's clients.
//!
//! These clients read `/keeper/api_version` and `/keeper/feature_flags` to learn which operations
//! the server supports. Each server generates these znodes from its own configuration. They are not
//! in the tree, and do not appear in listings of the root.
//!
//! Spec: `spec/service/service.md`.

use jute::{Request, Response};
use znode::{Data, Stat};

/// The parent of the generated znodes.
const PARENT: &str = "/keeper";

/// The names of its children.
const NAMES: [&str; 2] = ["api_version", "feature_flags"];

/// The API version for clients that predate feature flags. Version 3 means filtered listings,
/// multiRead and checkNotExists.
const API_VERSION: &[u8] = b"3";

/// The flags that are always set, in ClickHouse's numbering. Flags 0 to 11 cover the extra
/// operations, multiRead, watches in a multiRead, persistent watches and create2. Flag 13 is
/// containers.
const ALWAYS: [u8; 13] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 13];
/// The flag for TTL znodes.
const TTL: u8 = 12;

/// The feature flags that a server advertises.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Features {
    flags: [u8; 2],
}

impl Features {
    /// Returns the flags of a server with or without support for TTL znodes.
    pub fn new(has_ttl: bool) -> Self {
        let ttl = has_ttl.then_some(TTL);
        let mut flags = [0; 2];
        for flag in ALWAYS.into_iter().chain(ttl) {
            flags[usize::from(flag / 8)] |= 0x80 >> (flag % 8);
        }
        Self { flags }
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
            "/api_version" => (API_VERSION, Vec::new()),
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
