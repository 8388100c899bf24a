//! Finds the reasons why the servers would reject a change, before any change is applied.

use super::{Action, Change, Subtree, Znode, belongs_to};
use anyhow::{Result, bail, ensure};
use keepright_client::operator::Settings;
use keepright_wire::znode::quota::{
    BYTES, BYTES_HARD, COUNT, COUNT_HARD, LIMITS, QUOTAS, STATS, StatsTrack,
};
use keepright_wire::znode::{Lifetime, path};

/// The least that a znode adds to the logical size, besides its path and its data.
const ZNODE_BYTES: i64 = 96;

/// Fails if the changes cannot all succeed. `quotas` is a copy of the subtree [`QUOTAS`].
pub fn check(changes: &[Change], settings: &Settings, quotas: &Subtree) -> Result<()> {
    for change in changes {
        if let Action::Create { new } = change.action {
            let at = change.path;
            ensure!(
                settings.has_ttl || !matches!(new.lifetime, Lifetime::Ttl(_)),
                "{at} has a TTL, which requires extendedTypesEnabled=true"
            );
        }
    }
    let logical = |at: &str, it: &Znode| ZNODE_BYTES + (at.len() + it.data.len()) as i64;
    let needed = peak(changes, "/", logical);
    if let Some(free) = settings.free_bytes.filter(|it| needed.unsigned_abs() > *it) {
        bail!("the changes need {needed} bytes, but the ensemble has only {free} free");
    }
    for (at, limits) in quotas.iter().filter(|_| settings.enforces_quotas) {
        let Some(folder) = at.strip_suffix(LIMITS).and_then(|it| it.strip_suffix('/')) else {
            continue;
        };
        let top = &folder[QUOTAS.len()..];
        let limits = StatsTrack::of(&limits.data);
        let usage = quotas.get(&path::join(folder, STATS));
        let usage = usage.map(|it| StatsTrack::of(&it.data)).unwrap_or_default();
        for (what, used, limit, growth) in [
            ("znodes", COUNT, COUNT_HARD, peak(changes, top, |_, _| 1)),
            (
                "bytes",
                BYTES,
                BYTES_HARD,
                peak(changes, top, |_, it| it.data.len() as i64),
            ),
        ] {
            let (total, limit) = (usage.get(used).saturating_add(growth), limits.get(limit));
            ensure!(
                growth == 0 || limit < 0 || total <= limit,
                "{top} would have {total} {what}, but its hard quota is {limit}; raise it with setquota"
            );
        }
    }
    Ok(())
}

/// Returns the most by which the changes ever increase the sum of `size` in the subtree `top`.
fn peak(changes: &[Change], top: &str, size: impl Fn(&str, &Znode) -> i64) -> i64 {
    let mut total = 0;
    let inside = changes.iter().filter(|it| belongs_to(it.path, top));
    let totals = inside.map(|Change { path, action }| {
        total += match *action {
            Action::Delete { old } => -size(path, old),
            Action::Create { new } => size(path, new),
            Action::Update { old, new } => size(path, new) - size(path, old),
        };
        total
    });
    totals.fold(0, i64::max)
}
