//! Records the build time, which `srvr` reports as ZooKeeper does.
//!
//! `SOURCE_DATE_EPOCH` overrides the clock, for reproducible builds.

#![allow(clippy::disallowed_macros)] // Build scripts communicate with Cargo through stdout.

use time::UtcDateTime;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=SOURCE_DATE_EPOCH");
    let fixed = std::env::var("SOURCE_DATE_EPOCH").ok();
    let fixed =
        fixed.and_then(|seconds| UtcDateTime::from_unix_timestamp(seconds.parse().ok()?).ok());
    let built = fixed.unwrap_or_else(UtcDateTime::now);
    let date = built.date();
    let hour = built.hour();
    let minute = built.minute();
    println!("cargo::rustc-env=KEEPRIGHT_BUILT={date} {hour:02}:{minute:02} UTC");
}
