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
use keepright_data::znode::Tree;
use keepright_types::Zxid;

/// The path of the hidden znode that stores the checkpoint.
pub const PATH: &str = crate::requests::visible::CHECKPOINT_PATH;
/// The maximum number of groups in a checkpoint.
const MAX_GROUPS: usize = 64;
/// The idle time that a znode may lose by grouping, unless there are too many groups.
const PRECISION_MS: i128 = 100;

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
    /// Creates the checkpoint for the time `now_ms` of the clock that `ages` refers to.
    pub fn new(written: Written, ages: &Ages, now_ms: i64) -> Self {
        // A sum is at least an mtime, so it can only be too high for its type.
        let sum =
            |group: &Group| i64::try_from(group.lowest + i128::from(now_ms)).unwrap_or(i64::MAX);
        let groups = ages
            .0
            .iter()
            .map(|group| (group.last, sum(group)))
            .collect();
        Self { written, groups }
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

/// The groups for a leader's checkpoints, in the order of mzxids.
///
/// The *offset* of a znode is its sum minus the monotonic time. It stays the same until the znode
/// changes, so the leader adds each change once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Ages(Vec<Group>);

/// The highest mzxid of a group, and the range of its offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Group {
    last: Zxid,
    lowest: i128,
    highest: i128,
}

impl Ages {
    /// Returns the offset of a znode that has been idle for `idle_ms` at the time `now_ms`.
    pub fn offset(mtime: i64, idle_ms: i64, now_ms: i64) -> i128 {
        i128::from(mtime) + i128::from(idle_ms) - i128::from(now_ms)
    }

    /// Adds a znode. Any order is safe, but only a new highest mzxid can start a group.
    pub fn add(&mut self, mzxid: Zxid, offset: i128) {
        let groups = &mut self.0;
        let new = Group {
            last: mzxid,
            lowest: offset,
            highest: offset,
        };
        let index = groups.partition_point(|group| group.last < mzxid);
        if let Some(group) = groups.get_mut(index) {
            *group = group.join(new);
        } else if let Some(last) = groups
            .last_mut()
            .filter(|it| it.join(new).spread() <= PRECISION_MS)
        {
            *last = last.join(new);
        } else {
            groups.push(new);
        }
        if groups.len() > MAX_GROUPS {
            let pairs = groups
                .windows(2)
                .map(|pair| pair[0].join(pair[1]))
                .enumerate();
            if let Some((index, closest)) = pairs.min_by_key(|(_, it)| it.spread()) {
                groups.splice(index..index + 2, [closest]);
            }
        }
    }
}

impl Group {
    fn join(self, other: Self) -> Self {
        Self {
            last: self.last.max(other.last),
            lowest: self.lowest.min(other.lowest),
            highest: self.highest.max(other.highest),
        }
    }

    fn spread(self) -> i128 {
        self.highest - self.lowest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns a checkpoint of znodes with these mtimes and idle times. Their mzxids start at 1.
    fn checkpoint(znodes: &[(i64, i64)]) -> Checkpoint {
        let (boot_id, time) = Default::default();
        let mut ages = Ages::default();
        for (mzxid, &(mtime, idle)) in (1..).zip(znodes) {
            ages.add(Zxid(mzxid), Ages::offset(mtime, idle, 9000));
        }
        Checkpoint::new(Written { boot_id, time }, &ages, 9000)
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
