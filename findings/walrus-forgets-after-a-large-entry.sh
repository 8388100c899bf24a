#!/bin/sh
# walrus-rust 0.2.0 (Rust): entries that follow an entry of more than 10 MB are lost at the next
# start.
#
# Recovery expects a block header every 10 MB, finds the middle of the large entry, and treats it as
# the end of the file. In addition, consumed entries are delivered again after a restart, because
# the blocks are renumbered.
#
# Workaround: Keep entries below 10 MB, and let readers deduplicate by their own sequence numbers.
#
# Requires cargo. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
mkdir "$dir/src"
cat > "$dir/Cargo.toml" <<'TOML'
[package]
name = "finding"
version = "0.0.0"
edition = "2021"
[dependencies]
walrus-rust = "=0.2.0"
[profile.dev]
debug = false
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use walrus_rust::Walrus;

/// Opens the log and runs each argument: TOPIC=TEXT appends an entry, and TOPIC reads all new
/// entries.
fn main() {
    let log = Walrus::new().expect("a log");
    for argument in std::env::args().skip(1) {
        if let Some((topic, text)) = argument.split_once('=') {
            let entry = match text.strip_suffix(" MB") {
                Some(size) => vec![b'x'; size.parse::<usize>().expect("a number") << 20],
                None => text.as_bytes().to_vec(),
            };
            log.append_for_topic(topic, &entry).expect("room");
            continue;
        }
        let mut entries = Vec::new();
        while let Some(entry) = log.read_next(&argument, true).expect("an entry") {
            let text = String::from_utf8(entry.data).expect("text");
            entries.push(if text.len() > 100 { format!("{} MB", text.len() >> 20) } else { text });
        }
        println!("{argument}: {entries:?}");
    }
}
RUST
export WALRUS_QUIET=1
# log FOLDER ARGUMENTS...: runs the program once on this data directory.
log() {
    folder="$1"
    shift
    WALRUS_DATA_DIR="$dir/$folder" cargo run --quiet --manifest-path "$dir/Cargo.toml" -- "$@"
}
{
    log large 'jobs=one' 'jobs=11 MB' 'jobs=three' 'mails=four'
    log large jobs mails
    log small 'jobs=one' 'jobs=two' jobs
    log small 'jobs=three' jobs
} > "$dir/found"
cat "$dir/found"
[ "$(cat "$dir/found")" = 'jobs: ["one", "11 MB"]
mails: []
jobs: ["one", "two"]
jobs: ["one", "two", "three"]' ]
