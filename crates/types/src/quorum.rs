//! Voters, observers and quorums.
//!
//! Any two quorums of one membership share a voter. Each voter counts once, and a server that is
//! not a voter never counts.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::ServerId;
use crate::persistent::Vector;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

/// The voters and observers of an ensemble, and the rule that defines a quorum.
///
/// ```
/// use keepright_types::quorum::{Membership, ServerSet};
/// use keepright_types::ServerId;
///
/// let set = |ids: &[u64]| ids.iter().copied().map(ServerId).collect::<ServerSet>();
/// let three = Membership::majority(set(&[1, 2, 3]));
/// assert!(three.is_quorum(&set(&[1, 3])));
/// assert!(!three.is_quorum(&set(&[2])));
///
/// let heavy = Membership::weighted([vec![(ServerId(1), 3), (ServerId(2), 1), (ServerId(3), 1)]]);
/// assert!(heavy.is_quorum(&set(&[1])));
/// assert!(!heavy.is_quorum(&set(&[2, 3])));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Membership {
    /// The participants whose vote counts. A participant with weight 0 is not a voter.
    pub voters: ServerSet,
    /// The servers that receive only committed transactions.
    pub observers: ServerSet,
    /// The groups of a hierarchical quorum. The list is empty for a simple majority.
    groups: Vector<Group>,
}

/// One group of voters, each with its weight within the group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Group(Vector<(ServerId, Weight)>);

/// The weight of a vote relative to the other votes of its group.
pub type Weight = u32;

impl Membership {
    /// Creates a membership without observers in which a quorum is more than half of `voters`.
    pub fn majority(voters: ServerSet) -> Self {
        Self {
            voters,
            ..Self::default()
        }
    }

    /// Creates a membership with ZooKeeper's hierarchical quorums. A quorum has more than half of
    /// the weight in more than half of the groups.
    ///
    /// Each server must be in only one group. A server with weight 0 does not vote, and a group
    /// with total weight 0 is ignored.
    pub fn weighted(groups: impl IntoIterator<Item = Vec<(ServerId, Weight)>>) -> Self {
        let with_weight = |group: Vec<(ServerId, Weight)>| {
            let voters = group.into_iter().filter(|(_, weight)| *weight > 0);
            let voters: Vector<_> = voters.collect();
            (!voters.is_empty()).then_some(Group(voters))
        };
        let groups: Vector<Group> = groups.into_iter().filter_map(with_weight).collect();
        let voters = groups.iter().flat_map(|Group(voters)| voters);
        Self {
            voters: voters.map(|(sid, _)| *sid).collect(),
            observers: ServerSet::EMPTY,
            groups,
        }
    }

    /// Replaces the observers.
    pub fn with_observers(self, observers: ServerSet) -> Self {
        Self { observers, ..self }
    }

    /// Returns the voters of each group with their weights. A simple majority has no groups.
    pub fn groups(&self) -> impl Iterator<Item = &Vector<(ServerId, Weight)>> {
        self.groups.iter().map(|Group(voters)| voters)
    }

    /// Returns whether both memberships have the same voters and weights. Their observers may
    /// differ.
    pub fn has_quorums_of(&self, other: &Self) -> bool {
        (&self.voters, &self.groups) == (&other.voters, &other.groups)
    }

    /// Returns whether `servers` contains a quorum. Servers that are not voters are ignored.
    pub fn is_quorum(&self, servers: &ServerSet) -> bool {
        if self.groups.is_empty() {
            return servers.is_majority_of(&self.voters);
        }
        let won = self.groups.iter().filter(|group| group.is_won_by(servers));
        2 * won.count() > self.groups.len()
    }
}

impl Group {
    fn is_won_by(&self, servers: &ServerSet) -> bool {
        let weight = |counts: &dyn Fn(ServerId) -> bool| -> u64 {
            let counted = self.0.iter().filter(|(sid, _)| counts(*sid));
            counted.map(|(_, weight)| u64::from(*weight)).sum()
        };
        2 * weight(&|sid| servers.contains(sid)) > weight(&|_| true)
    }
}

/// A set of server ids. Cloning is O(1).
///
/// The checker spends much of its time on these sets, so ids below 64 are bits of one word and need
/// no allocation. Equal sets have equal representations.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerSet {
    /// One bit for each id below 64.
    small: u64,
    /// The other ids, or `None` if there are none.
    large: Option<Arc<BTreeSet<ServerId>>>,
}

impl ServerSet {
    /// The empty set.
    pub const EMPTY: Self = Self {
        small: 0,
        large: None,
    };

    /// Creates a set with one server.
    #[inline]
    pub fn of(sid: ServerId) -> Self {
        let mut set = Self::EMPTY;
        set.insert(sid);
        set
    }

    /// Adds a server. Returns `true` if the set did not contain it.
    #[inline]
    pub fn insert(&mut self, sid: ServerId) -> bool {
        let Some(bit) = Self::bit(sid) else {
            return Arc::make_mut(self.large.get_or_insert_default()).insert(sid);
        };
        let is_new = self.small & bit == 0;
        self.small |= bit;
        is_new
    }

    /// Removes a server. Returns `true` if the set contained it.
    pub fn remove(&mut self, sid: ServerId) -> bool {
        let was_present = self.contains(sid);
        *self = self.difference(&Self::of(sid));
        was_present
    }

    /// Returns whether the set contains the server.
    #[inline]
    pub fn contains(&self, sid: ServerId) -> bool {
        match Self::bit(sid) {
            Some(bit) => self.small & bit != 0,
            None => self.large().contains(&sid),
        }
    }

    /// Returns the number of servers in the set.
    #[inline]
    pub fn len(&self) -> usize {
        self.small.count_ones() as usize + self.large().len()
    }

    /// Returns whether the set is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.small == 0 && self.large.is_none()
    }

    /// Returns the servers that are in both sets.
    #[inline]
    pub fn intersection(&self, other: &Self) -> Self {
        self.combine(other, self.small & other.small, |one, other| one & other)
    }

    /// Returns the servers that are in either set.
    #[inline]
    pub fn union(&self, other: &Self) -> Self {
        self.combine(other, self.small | other.small, |one, other| one | other)
    }

    /// Returns the servers that are in this set but not in `other`.
    #[inline]
    pub fn difference(&self, other: &Self) -> Self {
        self.combine(other, self.small & !other.small, |one, other| one - other)
    }

    /// Iterates over the servers in ascending order of id. The iterator does not borrow the set.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = ServerId> + use<> {
        let Self { mut small, large } = self.clone();
        let mut previous = Bound::Unbounded;
        std::iter::from_fn(move || {
            if small != 0 {
                let id = ServerId(small.trailing_zeros().into());
                small &= small - 1;
                return Some(id);
            }
            let id = *large.as_ref()?.range((previous, Bound::Unbounded)).next()?;
            previous = Bound::Excluded(id);
            Some(id)
        })
    }

    /// Returns whether the set contains more than half of `voters`. Other servers are ignored.
    pub fn is_majority_of(&self, voters: &Self) -> bool {
        2 * self.intersection(voters).len() > voters.len()
    }

    /// Returns the first byte of the session ids that `sid` generates in an ensemble of these
    /// servers. In a set of up to 256 servers, no two have the same result.
    ///
    /// As in ZooKeeper, this is the lowest byte of the id. If several ids share that byte, the
    /// smallest one keeps it, and the others get the highest bytes that are unused.
    pub fn session_prefix(&self, sid: ServerId) -> u8 {
        let mut is_used = [false; 256];
        let mut displaced = Vec::new();
        for id in self.union(&Self::of(sid)).iter() {
            if std::mem::replace(&mut is_used[usize::from(id.0 as u8)], true) {
                displaced.push(id);
            }
        }
        let unused = (0..=u8::MAX).rev().filter(|it| !is_used[usize::from(*it)]);
        let assigned = unused.zip(displaced).find(|(_, id)| *id == sid);
        assigned.map_or(sid.0 as u8, |(byte, _)| byte)
    }

    #[inline]
    fn bit(sid: ServerId) -> Option<u64> {
        (sid.0 < u64::BITS.into()).then(|| 1 << sid.0)
    }

    #[inline]
    fn large(&self) -> &BTreeSet<ServerId> {
        self.large.as_deref().unwrap_or(const { &BTreeSet::new() })
    }

    /// Returns a set of the ids in `small` and the result of `operation` for the large ids.
    #[inline]
    fn combine(
        &self,
        other: &Self,
        small: u64,
        operation: fn(&BTreeSet<ServerId>, &BTreeSet<ServerId>) -> BTreeSet<ServerId>,
    ) -> Self {
        if self.large.is_none() && other.large.is_none() {
            return Self { small, large: None };
        }
        let large = operation(self.large(), other.large());
        let large = (!large.is_empty()).then(|| Arc::new(large));
        Self { small, large }
    }
}

impl FromIterator<ServerId> for ServerSet {
    fn from_iter<I: IntoIterator<Item = ServerId>>(servers: I) -> Self {
        let mut set = Self::EMPTY;
        for sid in servers {
            set.insert(sid);
        }
        set
    }
}

impl Serialize for ServerSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.small, self.large()).serialize(serializer)
    }
}

/// Any input results in a canonical set, even if it lists a small id among the large ones.
impl<'de> Deserialize<'de> for ServerSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (small, large) = <(u64, Vec<ServerId>)>::deserialize(deserializer)?;
        let mut set = Self::from_iter(large);
        set.small |= small;
        Ok(set)
    }
}

impl fmt::Debug for ServerSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn set(ids: &[u64]) -> ServerSet {
        ids.iter().copied().map(ServerId).collect()
    }

    fn weighted(groups: &[&[(u64, Weight)]]) -> Membership {
        let group = |group: &&[(u64, Weight)]| {
            let named = group.iter().map(|(id, weight)| (ServerId(*id), *weight));
            named.collect()
        };
        Membership::weighted(groups.iter().map(group))
    }

    #[test]
    fn a_quorum_is_more_than_half_of_the_voters() {
        let is_quorum =
            |some: &[u64], all: &[u64]| Membership::majority(set(all)).is_quorum(&set(some));
        assert!(!is_quorum(&[1], &[1, 2, 3]));
        assert!(is_quorum(&[1, 3], &[1, 2, 3]));
        assert!(!is_quorum(&[1, 3], &[1, 2, 3, 4]));
        assert!(is_quorum(&[7], &[7]));
        assert!(!is_quorum(&[], &[]), "an empty ensemble has no quorum");
    }

    #[test]
    fn observers_do_not_count_in_a_quorum() {
        let membership = Membership::majority(set(&[1, 2, 3])).with_observers(set(&[4, 5]));
        assert!(!membership.is_quorum(&set(&[1, 4, 5])));
    }

    #[test]
    fn with_weights_a_quorum_has_more_than_half_of_the_weight() {
        let heavy = weighted(&[&[(1, 2), (2, 1), (3, 1)]]);
        assert!(!heavy.is_quorum(&set(&[2, 3])), "two of four");
        assert!(heavy.is_quorum(&set(&[1, 2])));
        assert!(!heavy.is_quorum(&set(&[1])));
    }

    #[test]
    fn server_with_weight_zero_does_not_vote() {
        let two = weighted(&[&[(1, 1), (2, 1), (3, 0)]]);
        assert_eq!(two.voters, set(&[1, 2]));
        assert!(!two.is_quorum(&set(&[1, 3])));
        assert!(two.is_quorum(&set(&[1, 2])));
    }

    #[test]
    fn with_groups_a_quorum_has_more_than_half_of_more_than_half_of_the_groups() {
        let one = |ids: [u64; 3]| ids.map(|id| (id, 1));
        let three = weighted(&[&one([1, 2, 3]), &one([4, 5, 6]), &one([7, 8, 9])]);
        assert!(three.is_quorum(&set(&[1, 2, 4, 5])), "four of nine");
        assert!(!three.is_quorum(&set(&[1, 2, 3, 4, 7])), "one whole group");
        let empty = weighted(&[&one([1, 2, 3]), &one([4, 5, 6]), &[(7, 0)]]);
        assert!(
            !empty.is_quorum(&set(&[1, 2, 7])),
            "a group without weight does not count"
        );
    }

    #[test]
    fn a_set_lists_its_servers_in_order() {
        let servers: Vec<u64> = set(&[255, 3, 64, 63]).iter().map(|sid| sid.0).collect();
        assert_eq!(servers, [3, 63, 64, 255]);
    }

    /// Generates up to eleven servers, either as a simple majority or in three weighted groups.
    fn memberships() -> impl Strategy<Value = Membership> {
        let server = (0..3usize, prop_oneof![0..4u32, Just(u32::MAX)]);
        (prop::collection::vec(server, 1..12), any::<bool>()).prop_map(|(servers, grouped)| {
            let ids = (1..).map(ServerId);
            if !grouped {
                return Membership::majority(ids.take(servers.len()).collect());
            }
            let mut groups = vec![Vec::new(); 3];
            for (sid, (group, weight)) in ids.zip(servers) {
                groups[group].push((sid, weight));
            }
            Membership::weighted(groups)
        })
    }

    /// Generates ids on both sides of 64, many of which share their lowest byte.
    fn ids() -> impl Strategy<Value = BTreeSet<ServerId>> {
        let high = prop::sample::select(vec![0, 1 << 8, 1 << 32, u64::MAX << 8]);
        let low = prop::sample::select(vec![0, 3, 63, 64, 255]);
        prop::collection::btree_set(
            (high, low).prop_map(|(high, low)| ServerId(high | low)),
            0..9,
        )
    }

    proptest! {
        #[test]
        fn set_behaves_like_a_btree_set(one in ids(), other in ids()) {
            let of = |ids: &BTreeSet<ServerId>| ServerSet::from_iter(ids.iter().copied());
            let mut set = of(&one);
            prop_assert!(set.iter().eq(one.iter().copied()));
            prop_assert_eq!((set.len(), set.is_empty()), (one.len(), one.is_empty()));
            prop_assert_eq!(set.union(&of(&other)), of(&(&one | &other)));
            prop_assert_eq!(set.intersection(&of(&other)), of(&(&one & &other)));
            let bytes = postcard::to_vec(&set).unwrap();
            prop_assert_eq!(&postcard::from_bytes::<ServerSet>(&bytes).unwrap(), &set);
            for id in &other {
                prop_assert_eq!(set.clone().insert(*id), !one.contains(id));
                prop_assert_eq!(set.remove(*id), one.contains(id));
            }
            prop_assert_eq!(set, of(&(&one - &other)));
        }

        #[test]
        fn session_prefixes_differ_and_equal_the_small_ids(ids in ids()) {
            let set = ServerSet::from_iter(ids);
            let mut prefixes = BTreeSet::new();
            for id in set.iter() {
                let prefix = set.session_prefix(id);
                prop_assert!(prefixes.insert(prefix));
                prop_assert!(id.0 > 255 || id.0 == u64::from(prefix));
            }
        }

        #[test]
        fn any_two_quorums_share_a_voter(
            membership in memberships(),
            one in any::<u16>(),
            other in any::<u16>(),
        ) {
            let of = |bits: u16| -> ServerSet {
                (0..16).filter(|i| bits >> i & 1 == 1).map(ServerId).collect()
            };
            // A set and its complement are the pair that is most likely to be disjoint.
            for (one, other) in [(of(one), of(other)), (of(one), of(!one))] {
                let both = one.intersection(&other).intersection(&membership.voters);
                let two_quorums = membership.is_quorum(&one) && membership.is_quorum(&other);
                prop_assert!(!two_quorums || !both.is_empty());
            }
        }

        #[test]
        fn superset_of_a_quorum_is_a_quorum(membership in memberships(), one in any::<u16>(), more in any::<u16>()) {
            let of = |bits: u16| -> ServerSet {
                (0..16).filter(|i| bits >> i & 1 == 1).map(ServerId).collect()
            };
            prop_assert!(!membership.is_quorum(&of(one)) || membership.is_quorum(&of(one | more)));
        }
    }
}
