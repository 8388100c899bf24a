//! The requests of [`Pattern::Table`](super::Pattern::Table).
//!
//! An insert takes a block number with an ephemeral sequential znode, reads and watches the table,
//! and then commits a new part with one multi, which fires both watches. Each client has its own
//! table, so it can predict the sequence numbers and never has to wait for a response.

use crate::requests::{create, create_with_mode, delete, exists, get_children, get_data, set_data};
use jute::{CreateMode, Request};

/// The number of parts that a table keeps. Each further insert deletes the oldest one.
const MAX_PARTS: u64 = 20;
/// The number of requests in one insert.
const INSERT_REQUESTS: u64 = 8;

/// The table of one client.
pub(super) struct Table {
    path: String,
    data: Vec<u8>,
    /// The number of requests so far.
    sent: u64,
}

impl Table {
    pub(super) fn new(path: String, data: Vec<u8>) -> Self {
        Self {
            path,
            data,
            sent: 0,
        }
    }

    /// Returns the next request, and whether it is a read. The first request creates the table.
    pub(super) fn next_request(&mut self) -> (Request, bool) {
        let child = |name: &str| format!("{}{name}", self.path);
        let part = |number: u64| format!("{}/parts/all_{number:010}", self.path);
        let data = || self.data.clone();
        self.sent += 1;
        let Some(index) = self.sent.checked_sub(2) else {
            let all = ["", "/blocks", "/parts", "/log"].map(|name| create(child(name), data()));
            return (Request::Multi(all.into()), false);
        };
        let insert = index / INSERT_REQUESTS;
        let watch = true;
        let request = match index % INSERT_REQUESTS {
            0 => create_with_mode(
                child("/blocks/block-"),
                data(),
                CreateMode::EphemeralSequential,
            ),
            1 => get_children(child("/blocks")),
            2 => get_data(child("")),
            3 => Request::GetData {
                path: child("/log"),
                watch,
            },
            4 => Request::GetChildren {
                path: child("/parts"),
                watch,
                with_stat: false,
            },
            5 => {
                let mut all = vec![
                    Request::Check {
                        path: child(""),
                        version: 0,
                    },
                    create(part(insert), data()),
                    set_data(child("/log"), data()),
                    delete(child(&format!("/blocks/block-{insert:010}"))),
                ];
                all.extend(insert.checked_sub(MAX_PARTS).map(part).map(delete));
                Request::Multi(all)
            }
            // These reads fail if the multi has failed.
            6 => exists(part(insert)),
            _ => get_data(part(insert)),
        };
        let is_write = matches!(request, Request::Create { .. } | Request::Multi(_));
        (request, !is_write)
    }
}
