//! Records the build time, which `srvr` reports as ZooKeeper does.
//!
//! `SOURCE_DATE_EPOCH` overrides the clock, for reproducible builds.

#![allow(clippy::disallowed_macros)] // Build scripts communicate with Cargo through stdout.

use std::time::{SystemTime, UNIX_EPOCH};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=SOURCE_DATE_EPOCH");
    let fixed = std::env::var("SOURCE_DATE_EPOCH").ok();
    let fixed = fixed.and_then(|seconds| seconds.parse().ok());
    let now = || SystemTime::now().duration_since(UNIX_EPOCH);
    let seconds = fixed.unwrap_or_else(|| now().map_or(0, |since| since.as_secs()));
    println!("cargo::rustc-env=KEEPRIGHT_BUILT={}", date(seconds));
}

/// Formats Unix time as `YYYY-MM-DD HH:MM UTC`.
fn date(seconds: u64) -> String {
    const MINUTES_PER_DAY: u64 = 24 * 60;
    let minutes = seconds / 60;
    let (mut days, minute) = (minutes / MINUTES_PER_DAY, minutes % MINUTES_PER_DAY);
    let mut year = 1970;
    while days >= days_of(year) {
        days -= days_of(year);
        year += 1;
    }
    let february = days_of(year) - 337;
    let months = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let mut month = 1;
    for length in months {
        if days < length {
            break;
        }
        days -= length;
        month += 1;
    }
    let (hour, minute, day) = (minute / 60, minute % 60, days + 1);
    format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02} UTC")
}

fn days_of(year: u64) -> u64 {
    let is_leap = year.is_multiple_of(4) && !year.is_multiple_of(100) || year.is_multiple_of(400);
    365 + u64::from(is_leap)
}
