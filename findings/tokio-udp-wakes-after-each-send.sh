#!/bin/sh
# tokio 1.54.1 (Rust) on Linux: each datagram that a UdpSocket sends wakes the runtime, although no
# task waits to send.
#
# A UdpSocket is always registered for writing, and Linux reports writability whenever a datagram
# leaves the buffer, even with edge triggering. A server therefore pays one extra epoll_wait per
# response.
#
# Workaround: Register the socket with AsyncFd and Interest::READABLE only. In this release, its
# safe constructors are deprecated and their replacements are unsafe.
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
tokio = { version = "=1.54.1", features = ["net", "rt", "sync"] }
[workspace]
TOML
cat > "$dir/src/main.rs" <<'RUST'
use std::net::UdpSocket;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::io::{unix::AsyncFd, Interest};

static WAKES: AtomicUsize = AtomicUsize::new(0);

fn wakes<T>(register: impl FnOnce(UdpSocket) -> T) -> &'static str {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_io().on_thread_unpark(|| drop(WAKES.fetch_add(1, Relaxed)));
    let [socket, peer] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    socket.set_nonblocking(true).unwrap();
    let sender = socket.try_clone().unwrap();
    runtime.build().unwrap().block_on(async {
        let _registered = register(socket);
        let (done, end) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || {
            for _ in 0..100 {
                sender.send_to(b"hello", peer.local_addr().unwrap()).unwrap();
                std::thread::sleep(Duration::from_millis(10));
            }
            done.send(()).unwrap();
        });
        end.await.unwrap();
    });
    match WAKES.swap(0, Relaxed) {
        0..=3 => "hardly ever",
        4..=49 => "now and then",
        _ => "for most of 100 datagrams",
    }
}

fn main() {
    println!("UdpSocket wakes {}", wakes(|socket| tokio::net::UdpSocket::from_std(socket).unwrap()));
    println!("AsyncFd wakes {}", wakes(|socket| AsyncFd::with_interest(socket, Interest::READABLE).unwrap()));
}
RUST
found="$(cargo run --quiet --manifest-path "$dir/Cargo.toml" 2> "$dir/warnings")" || { cat "$dir/warnings"; exit 1; }
echo "$found"
grep 'deprecated associated function.*with_interest' "$dir/warnings"
[ "$found" = "UdpSocket wakes for most of 100 datagrams
AsyncFd wakes hardly ever" ]
