//! Wrong wall clocks, and the check that timestamps follow them and their corrections.
//!
//! Spec: `spec/verification/simulation.md`.

use keepright_service::replica::State;
use keepright_types::Zxid;
use keepright_types::rng::Rng;
use std::time::Duration;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// The magnitudes of a clock's error. Zero is a correction.
const MAX_SKEWS_MS: [u64; 6] = [0, 0, 5000, 2 * HOUR_MS, 60 * DAY_MS, 3650 * DAY_MS];

/// Returns the next error of a wall clock.
pub fn random_skew_ms(rng: &mut Rng) -> i64 {
    let most = MAX_SKEWS_MS[rng.below(MAX_SKEWS_MS.len() as u64) as usize];
    rng.below(2 * most + 1) as i64 - most as i64
}

/// Checks the transactions after `logged` that a leader has proposed in one iteration. Each
/// timestamp must be one of `readings`: its machine's clock now, or when the server last read it.
pub fn check_timestamps(
    state: &State,
    logged: Zxid,
    readings: [Duration; 2],
) -> Result<(), String> {
    let Some(broadcast) = state.zab().broadcast() else {
        return Ok(());
    };
    let readings = readings.map(|reading| reading.as_millis() as i64);
    let newest_first = state.zab().storage().history.entries().iter().rev();
    // The transactions that Zab creates itself have no timestamp.
    let wrong = newest_first
        .take_while(|entry| entry.zxid > logged && entry.zxid.epoch() == broadcast.epoch)
        .find(|entry| entry.txn.time != 0 && !readings.contains(&entry.txn.time));
    wrong.map_or(Ok(()), |entry| {
        let error_ms = entry.txn.time - readings[0];
        Err(format!(
            "the timestamp of {} differs from the leader's clock by {error_ms} ms",
            entry.zxid
        ))
    })
}
