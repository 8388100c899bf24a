//! Voters, observers and quorums.
//!
//! Any two quorums of one membership share a voter. Each voter counts once, and a server that is
//! not a voter never counts.
//!
//! Spec: `spec/0-assumptions.md`.

use crate::ServerId;
use crate::persistent::Vector;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The voters and observers of an ensemble, and the rule that defines a quorum.
///
/// ```
/// use types::quorum::{Membership, ServerSet};
/// use types::ServerId;
///
/// let set = |ids: &[u8]| ids.iter().copied().map(ServerId).collect::<ServerSet>();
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

/// A set of server ids, stored as one bit for each of the 256 possible ids.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServerSet([u64; 4]);

impl ServerSet {
    /// The empty set.
    pub const EMPTY: Self = Self([0; 4]);

    /// Creates a set with one server.
    pub fn of(sid: ServerId) -> Self {
        let mut set = Self::EMPTY;
        set.insert(sid);
        set
    }

    /// Adds a server. Returns `true` if the set did not contain it.
    pub fn insert(&mut self, sid: ServerId) -> bool {
        let word = &mut self.0[usize::from(sid.0 / 64)];
        let before = *word;
        *word |= 1 << (sid.0 % 64);
        *word != before
    }

    /// Removes a server. Returns `true` if the set contained it.
    pub fn remove(&mut self, sid: ServerId) -> bool {
        let word = &mut self.0[usize::from(sid.0 / 64)];
        let before = *word;
        *word &= !(1 << (sid.0 % 64));
        *word != before
    }

    /// Returns whether the set contains the server.
    pub fn contains(&self, sid: ServerId) -> bool {
        self.0[usize::from(sid.0 / 64)] & (1 << (sid.0 % 64)) != 0
    }

    /// Returns the number of servers in the set.
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        *self == Self::EMPTY
    }

    /// Returns the servers that are in both sets.
    pub fn intersection(&self, other: &Self) -> Self {
        Self(std::array::from_fn(|i| self.0[i] & other.0[i]))
    }

    /// Returns the servers that are in either set.
    pub fn union(&self, other: &Self) -> Self {
        Self(std::array::from_fn(|i| self.0[i] | other.0[i]))
    }

    /// Returns the servers that are in this set but not in `other`.
    pub fn difference(&self, other: &Self) -> Self {
        Self(std::array::from_fn(|i| self.0[i] & !other.0[i]))
    }

    /// Iterates over the servers in ascending order of id.
    pub fn iter(&self) -> impl Iterator<Item = ServerId> + use<> {
        let set = *self;
        (0..4u8).flat_map(move |i| {
            let mut word = set.0[usize::from(i)];
            std::iter::from_fn(move || {
                (word != 0).then(|| {
                    let bit = word.trailing_zeros() as u8;
                    word &= word - 1;
                    ServerId(i * 64 + bit)
                })
            })
        })
    }

    /// Returns whether the set contains more than half of `voters`. Other servers are ignored.
    pub fn is_majority_of(&self, voters: &Self) -> bool {
        2 * self.intersection(voters).len() > voters.len()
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

impl fmt::Debug for ServerSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn set(ids: &[u8]) -> ServerSet {
        ids.iter().copied().map(ServerId).collect()
    }

    fn weighted(groups: &[&[(u8, Weight)]]) -> Membership {
        let group = |group: &&[(u8, Weight)]| {
            let named = group.iter().map(|(id, weight)| (ServerId(*id), *weight));
            named.collect()
        };
        Membership::weighted(groups.iter().map(group))
    }

    #[test]
    fn a_quorum_is_more_than_half_of_the_voters() {
        let is_quorum =
            |some: &[u8], all: &[u8]| Membership::majority(set(all)).is_quorum(&set(some));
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
        let one = |ids: [u8; 3]| ids.map(|id| (id, 1));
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
        let servers: Vec<u8> = set(&[255, 3, 64, 63]).iter().map(|sid| sid.0).collect();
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

    proptest! {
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
