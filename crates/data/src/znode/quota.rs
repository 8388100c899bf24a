//! Quotas, which limit the number of znodes and bytes in a subtree.
//!
//! A client stores the limits for `/a` in `/zookeeper/quota/a/zookeeper_limits`. The tree keeps the
//! current usage in `/zookeeper/quota/a/zookeeper_stats` and updates it with every transaction. The
//! usage depends only on the transactions, so it is the same on all servers.
//!
//! Spec: `spec/service/service.md`.
//!
//! Departs from ZooKeeper: D63 in `spec/deviations.toml`.

use super::{Tree, TxnBody, path};
use keepright_types::Zxid;
use std::collections::BTreeMap;
use std::fmt;

/// The root of all quota znodes. The quota for a path is stored below this prefix plus the path.
pub const QUOTAS: &str = "/zookeeper/quota";
/// The name of the znode that holds the limits of a quota.
pub const LIMITS: &str = "zookeeper_limits";
/// The name of the znode that holds the current usage of a quota.
pub const STATS: &str = "zookeeper_stats";

/// The key for the number of znodes, and for its soft limit.
pub const COUNT: &str = "count";
/// The key for the number of data bytes, and for its soft limit.
pub const BYTES: &str = "bytes";
/// The key for the hard limit on the number of znodes.
pub const COUNT_HARD: &str = "countHardLimit";
/// The key for the hard limit on the number of data bytes.
pub const BYTES_HARD: &str = "byteHardLimit";

/// The limits or the usage of a quota (ZooKeeper's `StatsTrack`), in the format
/// `count=3,bytes=40=;countHardLimit=5`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatsTrack(BTreeMap<String, i64>);

impl StatsTrack {
    /// Parses the data of a quota znode. Malformed entries are ignored.
    pub fn of(data: &[u8]) -> Self {
        let text = String::from_utf8_lossy(data);
        let pairs = text.split([',', ';']).filter_map(|pair| {
            let mut parts = pair.split('=');
            let name = parts.next()?;
            let value = parts.next()?;
            let value = if value.is_empty() { "-1" } else { value };
            Some((name.to_owned(), value.parse().ok()?))
        });
        Self(pairs.collect())
    }

    /// Returns the value for a key, or -1 if it is not set.
    pub fn get(&self, name: &str) -> i64 {
        self.0.get(name).copied().unwrap_or(-1)
    }

    fn limit(&self, name: &str) -> Option<i64> {
        Some(self.get(name)).filter(|limit| *limit > -1)
    }

    /// Sets the value for a key. The value -1 means no limit.
    pub fn set(&mut self, name: &str, value: i64) {
        self.0.insert(name.to_owned(), value);
    }

    /// Returns whether no limit is set.
    pub fn is_unlimited(&self) -> bool {
        self.0.values().all(|limit| *limit == -1)
    }

    fn add(&mut self, name: &str, difference: i64) {
        self.set(name, self.get(name).saturating_add(difference));
    }
}

/// Uses ZooKeeper's format. Old clients read only the first two numbers, and stop at an equals
/// sign.
impl fmt::Display for StatsTrack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{COUNT}={},{BYTES}={}", self.get(COUNT), self.get(BYTES))?;
        let is_other = |(name, _): &(&String, _)| *name != COUNT && *name != BYTES;
        let others = self.0.iter().filter(is_other);
        for (index, (name, value)) in others.enumerate() {
            let mark = if index == 0 { "=" } else { "" };
            write!(f, "{mark};{name}={value}")?;
        }
        Ok(())
    }
}

/// The change in quota usage that a write causes. Negative values free capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Growth {
    /// The change in the number of znodes.
    pub count: i64,
    /// The change in the number of data bytes.
    pub bytes: i64,
}

/// Counts the znodes and bytes of a subtree in small steps. The tree must not change in between.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UsageCount {
    /// The root of the subtree, and the last transaction of the tree.
    top: String,
    zxid: Zxid,
    /// The parents with children that are not counted yet, each with the first such name.
    ahead: Vec<(String, Vec<u8>)>,
    pub(super) usage: Growth,
}

impl UsageCount {
    /// The maximum number of znodes that one step counts.
    const STEP_ZNODES: usize = 64;

    /// Starts the count that applying `body` would perform, if it can be done in advance. That is
    /// not the case within a multi, or for a subtree that the transaction itself may change.
    #[inline]
    pub fn before(tree: &Tree, body: &TxnBody) -> Option<Self> {
        counted_by(body).map(|top| Self::new(tree, top))
    }

    fn new(tree: &Tree, top: &str) -> Self {
        let node = tree.node(top);
        Self {
            top: top.to_owned(),
            zxid: tree.last_zxid(),
            ahead: vec![(top.to_owned(), Vec::new())],
            usage: Growth {
                count: node.is_some().into(),
                bytes: node.map_or(0, |node| node.data.len() as i64),
            },
        }
    }

    /// Returns whether this is the count for applying `body` to `tree`.
    pub fn is_for(&self, tree: &Tree, body: &TxnBody) -> bool {
        self.zxid == tree.last_zxid() && counted_by(body) == Some(&self.top)
    }

    /// Returns whether the whole subtree is counted.
    pub fn is_complete(&self) -> bool {
        self.ahead.is_empty()
    }

    /// Counts the next few children of one znode.
    pub fn advance(&mut self, tree: &Tree) {
        let Some((parent, first)) = self.ahead.pop() else {
            return;
        };
        let position = self.ahead.len();
        let mut children = tree.nodes.below_from(&parent, &first);
        for child in children.by_ref().take(Self::STEP_ZNODES) {
            let node = child.node();
            self.usage.count += 1;
            self.usage.bytes += node.data.len() as i64;
            if node.num_children > 0 {
                self.ahead
                    .push((path::join(&parent, child.name_as_str()), Vec::new()));
            }
        }
        // The remaining siblings come after the descendants, which keeps the stack small.
        if let Some(next) = children.next() {
            self.ahead
                .insert(position, (parent.clone(), next.name.to_vec()));
        }
    }
}

/// Returns the subtree that a transaction counts without changing it.
#[inline]
fn counted_by(body: &TxnBody) -> Option<&str> {
    let TxnBody::Create { path, .. } = body else {
        return None;
    };
    shown_by(path, STATS).filter(|top| !path.starts_with(&path::join(top, "")))
}

/// A quota limit that a write would exceed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaViolation {
    /// The path that has the quota.
    pub path: String,
    /// Whether this is a hard limit, in which case the server must reject the write.
    pub is_hard: bool,
    /// `znodes` or `bytes`.
    what: &'static str,
    there: i64,
    limit: i64,
}

impl fmt::Display for QuotaViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = &self.path;
        let what = self.what;
        let there = self.there;
        let limit = self.limit;
        let kind = if self.is_hard { "hard" } else { "soft" };
        write!(f, "{path} has {there} {what}; its {kind} limit is {limit}")
    }
}

impl Tree {
    /// Returns the limits that would be exceeded after a write at `path`. A limit is checked only
    /// if the write increases the quantity that it limits (D262).
    pub fn excess(&self, path: &str, growth: Growth) -> Vec<QuotaViolation> {
        let Some(prefix) = self.path_with_quota(path) else {
            return Vec::new();
        };
        let track = |name| {
            self.node(&quota_node(prefix, name))
                .map(|node| StatsTrack::of(&node.data))
        };
        let (Some(limits), Some(stats)) = (track(LIMITS), track(STATS)) else {
            return Vec::new();
        };
        let all = [
            ("znodes", COUNT, COUNT_HARD, growth.count),
            ("bytes", BYTES, BYTES_HARD, growth.bytes),
        ];
        let excess = all.into_iter().filter_map(|(what, soft, hard, growth)| {
            let is_hard = limits.limit(hard).is_some();
            let limit = limits.limit(hard).or(limits.limit(soft))?;
            let there = stats.get(soft).saturating_add(growth);
            (growth > 0 && there > limit).then(|| QuotaViolation {
                path: prefix.to_owned(),
                is_hard,
                what,
                there,
                limit,
            })
        });
        excess.collect()
    }

    /// Iterates over the paths that have a quota, each with its limits and its usage.
    pub fn quotas(&self) -> impl Iterator<Item = (&str, StatsTrack, StatsTrack)> {
        self.quotas.iter().filter_map(|path| {
            let track = |name| Some(StatsTrack::of(&self.node(&quota_node(path, name))?.data));
            Some((&**path, track(LIMITS)?, track(STATS)?))
        })
    }

    /// If `path` is the usage znode of a quota, returns the number of znodes that it reports.
    pub fn counted_at(&self, path: &str) -> Option<usize> {
        shown_by(path, STATS)?;
        let usage = StatsTrack::of(&self.node(path)?.data);
        usage.get(COUNT).try_into().ok()
    }

    /// Returns the path itself or its nearest ancestor that has a quota.
    fn path_with_quota<'p>(&self, path: &'p str) -> Option<&'p str> {
        if self.quotas.is_empty() {
            return None;
        }
        let mut above = std::iter::successors(Some(path), |path| path::parent(path));
        above.find(|path| self.quotas.contains(*path))
    }

    /// Updates the quota usage after a write at `path`.
    pub(super) fn count_growth(&mut self, path: &str, growth: Growth) {
        let Some(prefix) = self.path_with_quota(path) else {
            return;
        };
        let stats = quota_node(prefix, STATS);
        if let Some(node) = self.node(&stats) {
            let mut track = StatsTrack::of(&node.data);
            track.add(COUNT, growth.count);
            track.add(BYTES, growth.bytes);
            self.replace_data(&stats, track.to_string().as_bytes());
        }
    }

    /// If `created` is the usage znode of a quota, stores the usage of the whole subtree. It counts
    /// the subtree unless `counted` has the result.
    pub(super) fn begin_count(&mut self, created: &str, counted: Option<Growth>) {
        let Some(prefix) = shown_by(created, STATS) else {
            return;
        };
        let mut track = StatsTrack::default();
        let Growth { count, bytes } = counted.unwrap_or_else(|| {
            let mut count = UsageCount::new(self, prefix);
            while !count.is_complete() {
                count.advance(self);
            }
            count.usage
        });
        track.set(COUNT, count);
        track.set(BYTES, bytes);
        self.replace_data(created, track.to_string().as_bytes());
    }

    /// Recomputes the usage of every quota.
    ///
    /// ZooKeeper does this whenever it loads a snapshot, because its snapshots are fuzzy. Call this
    /// function only for snapshots that ZooKeeper wrote. Otherwise, a server that loads a snapshot
    /// could diverge from a server that does not.
    pub fn recount_quotas(&mut self) {
        for prefix in self.quotas.clone() {
            self.begin_count(&quota_node(&prefix, STATS), None);
        }
    }
}

/// If `path` is a limits znode, returns the path that it limits. As in ZooKeeper, the root cannot
/// have a quota.
pub(super) fn limited_by(path: &str) -> Option<&str> {
    shown_by(path, LIMITS)
}

fn shown_by<'p>(path: &'p str, name: &str) -> Option<&'p str> {
    let shown = path.strip_prefix(QUOTAS)?.strip_suffix(name)?;
    shown.strip_suffix('/').filter(|shown| !shown.is_empty())
}

fn quota_node(path: &str, name: &str) -> String {
    format!("{QUOTAS}{path}/{name}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::znode::{Data, Lifetime, SessionId, Txn, TxnBody, acl};
    use keepright_types::{Epoch, Zxid};

    fn apply(tree: &mut Tree, body: TxnBody) {
        let zxid = Zxid(tree.last_zxid().0.max(Zxid::new(Epoch(1), 0).0) + 1);
        let session = SessionId(1);
        let cxid = 0;
        let time = 0;
        let txn = Txn {
            session,
            cxid,
            time,
            body,
            digest: None,
        };
        assert!(tree.apply(zxid, &txn).outcome.is_ok(), "{txn:?}");
    }

    fn create(tree: &mut Tree, path: &str, data: &str) {
        let body = TxnBody::Create {
            path: path.into(),
            data: data.as_bytes().to_vec().into(),
            acl: acl::open_unsafe(),
            lifetime: Lifetime::Persistent,
            parent_cversion: -1,
        };
        apply(tree, body);
    }

    fn stats(tree: &Tree) -> String {
        let node = tree.node("/zookeeper/quota/a/zookeeper_stats").unwrap();
        String::from_utf8(node.data.to_vec()).unwrap()
    }

    fn with_quota(limits: &str) -> Tree {
        let mut tree = Tree::default();
        create(&mut tree, "/a", "12");
        create(&mut tree, "/a/b", "345");
        create(&mut tree, "/zookeeper/quota/a", "");
        create(&mut tree, "/zookeeper/quota/a/zookeeper_limits", limits);
        create(
            &mut tree,
            "/zookeeper/quota/a/zookeeper_stats",
            "count=0,bytes=0",
        );
        tree
    }

    #[test]
    fn the_stats_of_a_quota_count_what_is_there_and_follow_every_change() {
        let mut tree = with_quota("count=10,bytes=-1");
        assert_eq!(stats(&tree), "count=2,bytes=5");
        create(&mut tree, "/a/b/c", "6789");
        create(&mut tree, "/ab", "elsewhere");
        assert_eq!(stats(&tree), "count=3,bytes=9");
        let path = "/a/b".into();
        let data = Data::default();
        let version = 1;
        apply(
            &mut tree,
            TxnBody::SetData {
                path,
                data,
                version,
            },
        );
        assert_eq!(stats(&tree), "count=3,bytes=6");
        let path = "/a/b/c".into();
        apply(&mut tree, TxnBody::Delete { path });
        assert_eq!(stats(&tree), "count=2,bytes=2");
        let node = tree.node("/zookeeper/quota/a/zookeeper_stats").unwrap();
        assert_eq!(
            node.version, 0,
            "updating the usage must not change the version"
        );
    }

    #[test]
    fn the_nearest_quota_counts() {
        let mut tree = with_quota("count=10,bytes=-1");
        create(&mut tree, "/zookeeper/quota/a/b", "");
        create(
            &mut tree,
            "/zookeeper/quota/a/b/zookeeper_limits",
            "count=1,bytes=-1",
        );
        create(&mut tree, "/zookeeper/quota/a/b/zookeeper_stats", "");
        create(&mut tree, "/a/b/c", "");
        assert_eq!(stats(&tree), "count=2,bytes=5");
        let inner = tree.node("/zookeeper/quota/a/b/zookeeper_stats").unwrap();
        assert_eq!(&inner.data[..], b"count=2,bytes=3");
    }

    #[test]
    fn exceeded_limits_are_reported_and_hard_limits_take_precedence() {
        let one = Growth { count: 1, bytes: 1 };
        let reported = |limits: &str| -> Vec<String> {
            let excess = with_quota(limits).excess("/a/x", one);
            excess.iter().map(ToString::to_string).collect()
        };
        assert!(reported("count=3,bytes=6").is_empty());
        assert!(reported("").is_empty() && reported("count=x,,=;=").is_empty());
        assert_eq!(
            reported("count=2,bytes=5=;byteHardLimit=3"),
            [
                "/a has 3 znodes; its soft limit is 2",
                "/a has 6 bytes; its hard limit is 3",
            ]
        );
        let nothing = Growth { count: 0, bytes: 0 };
        assert!(
            with_quota("count=0,bytes=0")
                .excess("/a", nothing)
                .is_empty()
        );
        assert!(with_quota("count=0,bytes=0").excess("/b", one).is_empty());
    }

    #[test]
    fn numbers_are_written_as_zookeeper_writes_them() {
        let text = "count=4,bytes=5=;byteHardLimit=10;countHardLimit=11";
        let track = StatsTrack::of(text.as_bytes());
        assert_eq!(track.to_string(), text);
        assert_eq!(StatsTrack::default().to_string(), "count=-1,bytes=-1");
    }
}
