//! Tests that keepright accepts and rejects the same configurations as ZooKeeper, except for listed
//! deviations.

use super::*;
use serde_json::Deserializer;

const USUAL: [(&str, &str); 6] = [
    ("tickTime", "2000"),
    ("initLimit", "10"),
    ("syncLimit", "5"),
    ("dataDir", "DIR"),
    ("clientPort", "2181"),
    ("clientPortAddress", "127.0.0.1"),
];

/// Returns whether a configuration loads. `row` has the content of `myid` and the extra lines, in
/// the format of `as_zookeeper.txt`.
fn starts(row: &str) -> bool {
    let texts = Deserializer::from_str(row).into_iter::<Option<String>>();
    let texts: Vec<_> = texts.map(|text| text.expect("two texts")).collect();
    let [my_id, Some(lines)] = &texts[..] else {
        panic!("{row}");
    };
    let is_explicit = |key: &str| {
        let mut matches = lines.match_indices(key);
        matches.any(|(at, _)| !lines[at + key.len()..].starts_with(char::is_alphabetic))
    };
    let mut text = format!("{lines}\n");
    for (key, value) in USUAL.iter().filter(|(key, _)| !is_explicit(key)) {
        text += &format!("{key}={value}\n");
    }
    let dir = tempfile::tempdir().unwrap();
    let text = text
        .replace("ALL", "server.1=ONE\nserver.2=TWO\nserver.3=THREE")
        .replace("ONE", "127.0.0.1:2888:3888")
        .replace("TWO", "127.0.0.1:2889:3889")
        .replace("THREE", "127.0.0.1:2890:3890")
        .replace("DIR", &dir.path().display().to_string());
    if let Some(my_id) = my_id {
        fs::write(dir.path().join("myid"), my_id).unwrap();
    }
    let file = dir.path().join("zoo.cfg");
    fs::write(&file, text).unwrap();
    Config::load(&file).is_ok()
}

#[test]
fn configurations_load_as_in_zookeeper_unless_a_deviation_is_listed() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let list = fs::read_to_string(here.join("src/config/tests/as_zookeeper.txt")).unwrap();
    let deviations = fs::read_to_string(here.join("../../spec/deviations.toml")).unwrap();
    let rows = list
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let wrong: Vec<_> = rows
        .filter(|row| {
            let (in_zookeeper, rest) = row.split_once(' ').unwrap();
            let (reason, row) = rest.trim_start().split_once(' ').unwrap();
            let is_same = starts(row) == (in_zookeeper == "starts");
            let is_listed = deviations.contains(&format!("id = \"{reason}\""));
            is_same != (reason == "same") || is_same == is_listed
        })
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
