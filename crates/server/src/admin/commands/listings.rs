//! Formats the four-letter commands that list watches, sessions, digests and directory sizes.
//!
//! They use the data of the AdminServer command of the same name. Some of them reveal znode paths
//! to unauthenticated clients, so they are available only if the configuration allows them.
//!
//! Spec: `spec/server/monitoring.md`.

use crate::admin::commands::watch_listing::WatchListing;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value};
use std::time::Instant;

/// The fields of the response to an AdminServer command.
pub(crate) enum Fields {
    Json(Value),
    Watches(Box<WatchListing>),
}

impl Fields {
    /// Formats the response to the corresponding four-letter command.
    pub(crate) fn text(&self, word: &str) -> String {
        match self {
            Self::Json(fields) => text(word, fields),
            Self::Watches(listing) => listing.to_string(),
        }
    }
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Json(fields) => fields.serialize(to),
            Self::Watches(listing) => to.collect_map([(listing.field(), listing)]),
        }
    }
}

/// Runs `work` on a blocking thread. Returns the default value if the server is shutting down.
pub(crate) async fn off_loop<T: Default + Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    tokio::task::spawn_blocking(work).await.unwrap_or_default()
}

/// Returns the milliseconds from `start` to `moment`, or 0 if there is no such moment.
pub(crate) fn elapsed_ms(start: Instant, moment: Option<Instant>) -> u64 {
    moment.map_or(0, |moment| (moment - start).as_millis() as u64)
}

fn text(word: &str, fields: &Value) -> String {
    match word {
        "dirs" => format!(
            "datadir_size: {}\nlogdir_size: {}\n",
            fields["datadir_size"], fields["logdir_size"]
        ),
        "wchs" => format!(
            "{} connections watching {} paths\nTotal watches:{}\n",
            fields["num_connections"], fields["num_paths"], fields["num_total_watches"]
        ),
        "hash" => {
            let digests = fields["digests"].as_array().into_iter().flatten();
            let lines = digests.map(|entry| {
                let zxid = entry["zxid"].as_u64().unwrap_or_default();
                format!("{zxid:x}: {}\n", entry["digest"])
            });
            lines.collect()
        }
        _ => dump(fields),
    }
}

/// Formats `dump` as a ZooKeeper follower does: without expiry times, which only the leader tracks.
fn dump(fields: &Value) -> String {
    let timeouts = &fields["session_id_to_timeout_ms"];
    let owners = &fields["session_id_to_ephemeral_paths"];
    let count = |map: &Value| map.as_object().map_or(0, Map::len);
    let mut text = "SessionTracker dump:\n".to_owned();
    text += &format!("Global Sessions({}):\n", count(timeouts));
    for (session, timeout) in timeouts.as_object().into_iter().flatten() {
        text += &format!("{}\t{timeout}ms\n", shown(session));
    }
    text += "ephemeral nodes dump:\n";
    text += &format!("Sessions with Ephemerals ({}):\n", count(owners));
    for (session, paths) in owners.as_object().into_iter().flatten() {
        text += &format!("{}:\n", shown(session));
        for path in paths.as_array().into_iter().flatten() {
            text.extend(["\t", path.as_str().unwrap_or_default(), "\n"]);
        }
    }
    text
}

/// Formats a session id in hexadecimal.
fn shown(key: &str) -> String {
    match key.parse::<i64>() {
        Ok(session) => format!("0x{session:x}"),
        Err(_) => key.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_format_matches_zookeeper() {
        let render = |word, fields: Value| text(word, &fields);
        let counts = json!({"num_connections": 1, "num_paths": 2, "num_total_watches": 3});
        let expected = "1 connections watching 2 paths\nTotal watches:3\n";
        assert_eq!(render("wchs", counts), expected);
        let owned = json!({
            "session_id_to_timeout_ms": {"1": 4000, "255": 20000},
            "session_id_to_ephemeral_paths": {"255": ["/e"]},
        });
        let expected = "SessionTracker dump:\nGlobal Sessions(2):\n0x1\t4000ms\n0xff\t20000ms\n\
                        ephemeral nodes dump:\nSessions with Ephemerals (1):\n0xff:\n\t/e\n";
        assert_eq!(render("dump", owned), expected);
        let digests =
            json!({"digests": [{"zxid": 4_294_967_424_u64, "digest": 280_402_020_647_u64}]});
        assert_eq!(render("hash", digests), "100000080: 280402020647\n");
    }
}
