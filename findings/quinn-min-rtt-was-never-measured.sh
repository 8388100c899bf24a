#!/bin/sh
# quinn-proto 0.11.19 (Rust): `Connection::min_rtt` can report a round trip that is shorter than the
# path allows.
#
# After `path_changed`, it returns the configured `initial_rtt` until the next sample. On a path of
# 800 ms, the minimum thus falls to 333 ms. A caller that keeps its own minimum keeps that value.
#
# Workaround: Configure an initial value that no measurement is likely to have, and ignore it.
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
quinn-proto = { version = "=0.11.19", default-features = false, features = ["rustls"] }
rcgen = "=0.13.2"
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use quinn_proto::rustls::RootCertStore;
use quinn_proto::{ClientConfig, Connection, DatagramEvent, Endpoint, ServerConfig};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

/// Delivers the next datagram of a connection after 400 ms.
fn deliver(from: &mut Connection, to: &mut Endpoint, now: &mut Instant) -> DatagramEvent {
    let mut bytes = Vec::new();
    let _ = from.poll_transmit(*now, 1, &mut bytes).unwrap();
    *now += Duration::from_millis(400);
    to.handle(*now, ADDRESS, None, None, bytes[..].into(), &mut Vec::new()).unwrap()
}

fn main() {
    let identity = rcgen::generate_simple_self_signed(["peer".to_owned()]).unwrap();
    let key = identity.key_pair.serialize_der().try_into().unwrap();
    let config = ServerConfig::with_single_cert(vec![identity.cert.der().clone()], key).unwrap();
    let mut server = Endpoint::new(Default::default(), Some(config.into()), false, None);
    let mut roots = RootCertStore::empty();
    roots.add(identity.cert.der().clone()).unwrap();
    let config = ClientConfig::with_root_certificates(roots.into()).unwrap();
    let mut client = Endpoint::new(Default::default(), None, false, None);

    let mut now = Instant::now();
    let (_, mut dialed) = client.connect(now, config, ADDRESS, "peer").unwrap();
    let DatagramEvent::NewConnection(incoming) = deliver(&mut dialed, &mut server, &mut now) else {
        panic!("no connection");
    };
    let (_, mut accepted) = server.accept(incoming, now, &mut Vec::new(), None).unwrap();
    if let DatagramEvent::ConnectionEvent(_, event) = deliver(&mut accepted, &mut client, &mut now) {
        dialed.handle_event(event);
    }
    println!("measured: {:?}", dialed.min_rtt());
    dialed.path_changed(now);
    println!("after path_changed: {:?}", dialed.min_rtt());
}
RUST
found="$(cargo run --quiet --manifest-path "$dir/Cargo.toml")"
echo "$found"
[ "$found" = "measured: 800ms
after path_changed: 333ms" ]
