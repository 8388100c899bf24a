#!/bin/sh
# quinn-proto 0.11.19 (Rust): a restarted endpoint with the same `reset_key` sends no stateless
# resets, unless its connection id generator is also replaced.
#
# The default generator signs each connection id with a random key, and an endpoint silently drops
# packets with ids that it has not signed. The peers of the previous process then wait for a
# timeout.
#
# Workaround: Use RandomConnectionIdGenerator, or HashedConnectionIdGenerator::from_key.
#
# Requires cargo and a C compiler. The script fails if the behaviour changes.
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
quinn-proto = { version = "=0.11.19", default-features = false, features = ["ring"] }
ring = "0.17"
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use quinn_proto::{ConnectionIdGenerator, Endpoint, EndpointConfig};
use quinn_proto::{HashedConnectionIdGenerator, RandomConnectionIdGenerator};
use ring::hmac;
use std::{sync::Arc, time::Instant};

/// Sends a new endpoint a packet with a connection id that the previous process has issued.
fn resets(config: EndpointConfig, mut previous: impl ConnectionIdGenerator) -> bool {
    let packet = [&[0x40][..], &previous.generate_cid(), &[0; 50]].concat();
    let mut endpoint = Endpoint::new(config.into(), None, false, None);
    let from = ([127, 0, 0, 1], 1).into();
    endpoint.handle(Instant::now(), from, None, None, packet[..].into(), &mut Vec::new()).is_some()
}

fn main() {
    let mut config = EndpointConfig::new(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, b"stable")));
    println!("default: {}", resets(config.clone(), HashedConnectionIdGenerator::default()));
    config.cid_generator(|| Box::new(RandomConnectionIdGenerator::new(8)));
    println!("random: {}", resets(config, RandomConnectionIdGenerator::new(8)));
}
RUST
found="$(cargo run --quiet --manifest-path "$dir/Cargo.toml")"
echo "$found"
[ "$found" = "default: false
random: true" ]
