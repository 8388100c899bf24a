//! Formats the four-letter commands that list watches, sessions, digests and directory sizes.
//!
//! They use the data of the AdminServer command of the same name. Some of them reveal znode paths
//! to unauthenticated clients, so they are available only if the configuration allows them.
//!
//! Spec: `spec/server/server.md`.

use serde_json::{Map, Value};
use std::time::Instant;

/// Runs `work` on a blocking thread. Returns the default value if the server is shutting down.
pub(super) async fn off_loop<T: Default + Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    tokio::task::spawn_blocking(work).await.unwrap_or_default()
}

/// Returns the milliseconds from `start` to `moment`, or 0 if there is no such moment.
pub(super) fn elapsed_ms(start: Instant, moment: Option<Instant>) -> u64 {
    moment.map_or(0, |moment| (moment - start).as_millis() as u64)
}

/// Formats the response to `word` from the fields of the corresponding AdminServer command.
pub(super) fn text(word: &str, fields: &Value) -> String {
    match word {
        "dirs" => format!(
            "datadir_size: {}\nlogdir_size: {}\n",
            fields["datadir_size"], fields["logdir_size"]
        ),
        "wchs" => format!(
            "{} connections watching {} paths\nTotal watches:{}\n",
            fields["num_connections"], fields["num_paths"], fields["num_total_watches"]
        ),
        "wchc" => grouped(&fields["session_id_to_watched_paths"], "") + "\n",
        "wchp" => grouped(&fields["path_to_session_ids"], "") + "\n",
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
    text + &grouped(owners, ":")
}

/// Formats each key of a map on its own line, followed by `suffix`, with its values indented below
/// it.
fn grouped(groups: &Value, suffix: &str) -> String {
    let mut text = String::new();
    for (key, values) in groups.as_object().into_iter().flatten() {
        text += &format!("{}{suffix}\n", shown(key));
        for value in values.as_array().into_iter().flatten() {
            text += &match value {
                Value::String(path) => format!("\t{path}\n"),
                id => format!("\t{}\n", shown(&id.to_string())),
            };
        }
    }
    text
}

/// Formats a session id in hexadecimal. Returns a path unchanged.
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
        let watched = json!({"session_id_to_watched_paths": {"255": ["/a", "/b"]}});
        assert_eq!(render("wchc", watched), "0xff\n\t/a\n\t/b\n\n");
        let watchers = json!({"path_to_session_ids": {"/a": [255, -1]}});
        let expected = "/a\n\t0xff\n\t0xffffffffffffffff\n\n";
        assert_eq!(render("wchp", watchers), expected);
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
