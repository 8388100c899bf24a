//! The age checkpoint: the idle times that the leader has measured, stored in a hidden znode.
//!
//! A server loses its own measurements when it restarts, and has none for a tree that it receives
//! in a snapshot. The checkpoint is part of the tree, so it survives both.
//!
//! One idle time per znode would be too large. With correct clocks, however, `mtime + idle time` is
//! the same for all znodes: it is the current time. The leader therefore sorts the znodes by mzxid,
//! groups neighbors for which this sum is nearly equal, and stores the lowest sum of each group. A
//! wrong clock or a clock step only starts another group. Because the leader computes each sum from
//! a measurement, the idle time that results is never too long, whatever the timestamps are.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D80 in `spec/deviations.toml`.

use crate::sessions::secret;
use types::Zxid;
use znode::Tree;

/// The path of the hidden znode that stores the checkpoint.
pub const PATH: &str = crate::requests::visible::CHECKPOINT_PATH;
/// The maximum number of groups in a checkpoint.
const MAX_GROUPS: usize = 64;
/// The idle time that a znode may lose by grouping. It doubles until the groups fit.
const PRECISION_MS: i64 = 100;

/// The clocks of the leader when it wrote a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Written {
    /// See [`Config::boot_id`](crate::Config::boot_id).
    pub boot_id: u64,
    pub time: super::Time,
}

/// Lower bounds on the idle times of container and TTL znodes at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Checkpoint {
    pub written: Written,
    /// The highest mzxid and the lowest `mtime + idle time` of each group, in the order of mzxids.
    groups: Vec<(Zxid, i64)>,
}

impl Checkpoint {
    /// Creates a checkpoint from the mzxid and the `mtime + idle time` of every container and TTL
    /// znode.
    pub fn new(written: Written, mut znodes: Vec<(Zxid, i64)>) -> Self {
        znodes.sort_unstable();
        let mut precision_ms = PRECISION_MS;
        loop {
            if let Some(groups) = group(&znodes, precision_ms) {
                return Self { written, groups };
            }
            precision_ms = precision_ms.saturating_mul(2);
        }
    }

    /// Returns the checkpoint that is stored in `tree`, if there is a valid one.
    pub fn of(tree: &Tree) -> Option<Self> {
        let (words, _) = secret::read_private(tree, PATH)?.as_chunks();
        let words: Vec<i64> = words.iter().copied().map(i64::from_be_bytes).collect();
        let (&[boot_id, stamp_ms, elapsed_ms], groups) = words.split_first_chunk()?;
        let time = super::Time {
            stamp_ms,
            elapsed_ms,
        };
        let boot_id = boot_id as u64;
        let groups = groups.as_chunks().0.iter();
        Some(Self {
            written: Written { boot_id, time },
            groups: groups
                .map(|&[zxid, sum]| (Zxid(zxid as u64), sum))
                .collect(),
        })
    }

    /// Returns the data of the hidden znode, which is a list of big-endian 64-bit numbers.
    pub fn encode(&self) -> Vec<u8> {
        let Written { boot_id, time } = self.written;
        let header = [boot_id as i64, time.stamp_ms, time.elapsed_ms];
        let groups = self.groups.iter();
        let groups = groups.flat_map(|&(zxid, sum)| [zxid.0 as i64, sum]);
        let words = header.into_iter().chain(groups);
        words.flat_map(i64::to_be_bytes).collect()
    }

    /// Returns a lower bound on the idle time of a znode when the checkpoint was written, or `None`
    /// if the znode has changed since.
    pub fn unchanged_ms(&self, mzxid: Zxid, mtime: i64) -> Option<i64> {
        let index = self.groups.partition_point(|(last, _)| *last < mzxid);
        let (_, sum) = self.groups.get(index)?;
        Some(sum.saturating_sub(mtime).max(0))
    }
}

/// Groups neighbors whose sums differ by at most `precision_ms`. Returns `None` if that results in
/// too many groups.
fn group(znodes: &[(Zxid, i64)], precision_ms: i64) -> Option<Vec<(Zxid, i64)>> {
    let mut groups: Vec<(Zxid, i64)> = Vec::new();
    let mut highest = 0;
    for &(mzxid, sum) in znodes {
        if let Some((last, lowest)) = groups.last_mut()
            && sum.max(highest).saturating_sub(sum.min(*lowest)) <= precision_ms
        {
            (*last, *lowest, highest) = (mzxid, sum.min(*lowest), sum.max(highest));
        } else if groups.len() < MAX_GROUPS {
            groups.push((mzxid, sum));
            highest = sum;
        } else {
            return None;
        }
    }
    Some(groups)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns a checkpoint of znodes with these mtimes and idle times. Their mzxids start at 1.
    fn checkpoint(znodes: &[(i64, i64)]) -> Checkpoint {
        let (boot_id, time) = Default::default();
        let sum =
            |(mzxid, &(mtime, idle)): (u64, &(i64, i64))| (Zxid(mzxid), mtime.saturating_add(idle));
        let sums = (1..).zip(znodes).map(sum).collect();
        Checkpoint::new(Written { boot_id, time }, sums)
    }

    #[test]
    fn a_clock_step_costs_one_group_and_no_precision() {
        let znode = |n: i64| {
            (
                n * 1000 - i64::from(n >= 500) * 3_600_000,
                (1000 - n) * 1000,
            )
        };
        let znodes: Vec<_> = (0..1000).map(znode).collect();
        let checkpoint = checkpoint(&znodes);
        assert_eq!(checkpoint.groups.len(), 2);
        for (mzxid, (mtime, idle)) in (1..).zip(znodes) {
            assert_eq!(checkpoint.unchanged_ms(Zxid(mzxid), mtime), Some(idle));
        }
        assert_eq!(checkpoint.unchanged_ms(Zxid(1001), 0), None);
    }

    proptest! {
        #[test]
        fn idle_time_is_never_too_long_for_any_timestamps(
            znodes in prop::collection::vec((prop_oneof![any::<i64>(), 0..9000_i64], 0..9000_i64), 0..200)
        ) {
            let checkpoint = checkpoint(&znodes);
            prop_assert!(checkpoint.groups.len() <= MAX_GROUPS);
            for (mzxid, (mtime, idle)) in (1..).zip(znodes) {
                let stored = checkpoint.unchanged_ms(Zxid(mzxid), mtime);
                prop_assert!(stored.is_some_and(|stored| stored <= idle));
            }
        }
    }
}
