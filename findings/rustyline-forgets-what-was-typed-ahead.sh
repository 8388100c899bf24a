#!/bin/sh
# rustyline 19.0.0 (Rust): when several lines arrive at once, all but the first are lost unless the
# feature buffer-redux is enabled.
#
# rustyline reads up to 1,024 bytes at a time and discards the rest of its buffer after each line,
# so only the first of several pasted commands runs. The script prints the lines that a program
# receives with and without the feature.
#
# Workaround: Enable the feature buffer-redux.
#
# Requires Python with venv and pip and cargo. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
mkdir "$dir/src"
cat > "$dir/Cargo.toml" <<'TOML'
[package]
name = "asks"
edition = "2021"
[dependencies]
rustyline = { version = "=19.0.0", default-features = false }
[features]
keeps = ["rustyline/buffer-redux"]
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
fn main() {
    let mut editor = rustyline::DefaultEditor::new().unwrap();
    while let Ok(line) = editor.readline("> ") {
        println!("got {line}.");
    }
}
RUST
cat > "$dir/types.py" <<'PYTHON'
import os
import pty
import re
import select
import sys

program, terminal = pty.fork()
if program == 0:
    os.environ["TERM"] = "xterm"
    os.execv(sys.argv[1], sys.argv[1:])
said = b""


def wait_for(words):
    global said
    while not re.search(words, said, re.DOTALL):
        assert select.select([terminal], [], [], 60)[0], said
        said += os.read(terminal, 4096)


wait_for(b"> ")
os.write(terminal, b"one\ntwo\n")
wait_for(b"got one.*> ")
os.write(terminal, b"three\n")
wait_for(b"got three")
os.kill(program, 9)
os.waitpid(program, 0)
print(" ".join(re.findall(r"got (\w+)", said.decode())))
PYTHON
# gets FEATURES: prints the lines that the program reads if it is built with these features.
gets() {
    cargo build --quiet --manifest-path "$dir/Cargo.toml" --target-dir "$dir/target" --features "$1"
    python3 "$dir/types.py" "$dir/target/debug/asks"
}
without="$(gets '')"
with="$(gets keeps)"
printf 'typed: one two three\nwithout the feature it gets: %s\nwith buffer-redux: %s\n' "$without" "$with"
test "$with" = "one two three"
if [ "$without" != "one three" ]; then
    echo "rustyline behaves differently now"
    exit 1
fi
