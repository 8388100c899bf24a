#!/bin/sh
# rustls 0.23.49 (Rust): a server makes OpenSSL's client repeat its hello with P-384, although both
# sides list X25519 first.
#
# Version 0.23.46 accepted the client's key share for X25519. In 0.23.49, a server ranks the groups
# itself, and ignores the order of `CryptoProvider::kx_groups`. With the provider ring, P-384 has
# the best rank. A client that starts with X25519 therefore needs one more round trip for each
# handshake, and both sides use a curve that takes more CPU time.
#
# Workaround: Let the clients send a key share for P-384, which rustls prefers for its strength.
#
# Requires cargo, a C compiler and OpenSSL 3.0. The script fails if the behaviour changes.
set -eu
dir="$(mktemp -d)"
server=
trap '[ -z "$server" ] || kill "$server" 2> /dev/null; rm -rf "$dir"' EXIT
cd "$dir"
mkdir src
openssl req -x509 -newkey ed25519 -nodes -subj /CN=localhost -keyout key.pem -out cert.pem 2> /dev/null
cat > src/main.rs <<'RUST'
#![allow(deprecated)]
use rustls::crypto::ring::{default_provider, kx_group};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::{ServerConfig, ServerConnection};

fn main() {
    let mut provider = default_provider();
    provider.kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    let chain = vec![CertificateDer::from_pem_file("cert.pem").unwrap()];
    let config = ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_file("key.pem").unwrap())
        .unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    std::fs::write("address", listener.local_addr().unwrap().to_string()).unwrap();
    let mut tls = ServerConnection::new(config.into()).unwrap();
    let mut socket = listener.accept().unwrap().0;
    while tls.is_handshaking() {
        tls.complete_io(&mut socket).unwrap();
    }
    let group = tls.negotiated_key_exchange_group().unwrap().name();
    println!("{group:?}, {:?}", tls.handshake_kind().unwrap());
}
RUST
for version in 0.23.46 0.23.49; do
    cat > Cargo.toml <<TOML
[package]
name = "finding"
version = "0.0.0"
edition = "2024"
[dependencies]
rustls = { version = "=$version", default-features = false, features = ["ring", "std"] }
[workspace]
TOML
    cargo build --quiet --target-dir target
    rm -f address
    printf '%s: ' "$version" >> found
    timeout 60 target/debug/finding >> found &
    server=$!
    for _ in $(seq 100); do [ -s address ] || sleep 0.2; done
    sleep 2 | openssl s_client -groups X25519:P-256:P-384 -connect "$(cat address)" > /dev/null 2>&1 || true
    wait "$server"
    server=
done
cat found
expected="0.23.46: X25519, Full
0.23.49: secp384r1, FullWithHelloRetryRequest"
[ "$(cat found)" = "$expected" ]
