//! Formats the four-letter commands that list watches, sessions, digests and directory sizes.
//!
//! They use the data of the AdminServer command of the same name. Some of them reveal znode paths
//! to unauthenticated clients, so they are available only if the configuration allows them.
//!
//! Spec: `spec/6-server.md`.

use serde_json::{Map, Value};
use std::fmt::Write;

/// Formats the response to `word` from the fields of the corresponding AdminServer command.
pub(super) fn text(word: &str, fields: &Map<String, Value>) -> String {
    let number = |name| fields.get(name).and_then(Value::as_u64).unwrap_or_default();
    match word {
        "dirs" => format!(
            "datadir_size: {}\nlogdir_size: {}\n",
            number("datadir_size"),
            number("logdir_size")
        ),
        "wchs" => format!(
            "{} connections watching {} paths\nTotal watches:{}\n",
            number("num_connections"),
            number("num_paths"),
            number("num_total_watches")
        ),
        "wchc" => grouped(fields, "session_id_to_watched_paths", "") + "\n",
        "wchp" => grouped(fields, "path_to_session_ids", "") + "\n",
        "hash" => {
            let digests = fields.get("digests").and_then(Value::as_array);
            let lines = digests.into_iter().flatten().map(|shown| {
                let field = |name| shown.get(name).and_then(Value::as_u64).unwrap_or_default();
                format!("{:x}: {}\n", field("zxid"), field("digest"))
            });
            lines.collect()
        }
        _ => dump(fields),
    }
}

/// Formats `dump` as a ZooKeeper follower does: without expiry times, which only the leader tracks.
fn dump(fields: &Map<String, Value>) -> String {
    let map = |name| fields.get(name).and_then(Value::as_object);
    let timeouts = map("session_id_to_timeout_ms");
    let sessions = timeouts.into_iter().flatten();
    let sessions: String = sessions
        .map(|(session, timeout)| format!("{}\t{timeout}ms\n", shown(session)))
        .collect();
    let owners = map("session_id_to_ephemeral_paths").map_or(0, Map::len);
    let owned = grouped(fields, "session_id_to_ephemeral_paths", ":");
    format!(
        "SessionTracker dump:\nGlobal Sessions({}):\n{sessions}\
         ephemeral nodes dump:\nSessions with Ephemerals ({owners}):\n{owned}",
        timeouts.map_or(0, Map::len)
    )
}

/// Formats each key of the map `name` on its own line, followed by `suffix`, with its values
/// indented below it.
fn grouped(fields: &Map<String, Value>, name: &str, suffix: &str) -> String {
    let mut text = String::new();
    let groups = fields.get(name).and_then(Value::as_object);
    for (key, values) in groups.into_iter().flatten() {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{}{suffix}", shown(key));
        for value in values.as_array().into_iter().flatten() {
            let value = match value {
                Value::String(path) => path.clone(),
                id => shown(&id.to_string()),
            };
            let _ = writeln!(text, "\t{value}");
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
        let render = |word, fields: Value| text(word, fields.as_object().unwrap());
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
