#!/bin/sh
# chitchat 0.13.0 (Rust): setting the same value again does not renew its time to live.
#
# `set_with_ttl` does nothing if the value is unchanged, so the entry expires a fixed time after the
# first call. It is then deleted in the whole cluster and created again, and other nodes see a
# healthy leader disappear once per period. The script simulates one hour.
#
# Workaround: Include a counter in the value, so that it changes with each call.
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
edition = "2024"
[dependencies]
chitchat = "=0.13.0"
tokio = { version = "=1.54.1", features = ["macros", "rt", "test-util", "time"] }
[profile.dev]
debug = false
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use chitchat::transport::ChannelTransport;
use chitchat::{ChitchatConfig, ChitchatId, ProtocolVersion, spawn_chitchat};
use std::time::Duration;

/// Counts how often an entry is missing. It has a TTL of 15 minutes and is set every second for an
/// hour.
async fn gone(value: impl Fn(u32) -> String) -> u32 {
    let address = ([127, 0, 0, 1], 1).into();
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new("node".to_string(), 0, address),
        cluster_id: "cluster".to_string(),
        gossip_interval: Duration::from_millis(300),
        listen_addr: address,
        seed_nodes: vec![],
        failure_detector_config: Default::default(),
        marked_for_deletion_grace_period: Duration::from_secs(15 * 60),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V0,
    };
    let node = spawn_chitchat(config, vec![], &ChannelTransport::default()).await.expect("a node");
    let mut gone = 0;
    for second in 0..3600 {
        node.with_chitchat(|chitchat| {
            let state = chitchat.self_node_state();
            gone += u32::from(second > 0 && state.get("role").is_none());
            state.set_with_ttl("role", value(second));
        })
        .await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    gone
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() {
    println!("gone in an hour, with the same value: {} times", gone(|_| "leader".to_string()).await);
    println!("with another one each time: {} times", gone(|second| format!("leader {second}")).await);
}
RUST
found="$(cargo run --quiet --manifest-path "$dir/Cargo.toml")"
echo "$found"
[ "$found" = "gone in an hour, with the same value: 3 times
with another one each time: 0 times" ]
