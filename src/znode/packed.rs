//! How the tree keeps a znode: as a few bytes in a [page](super::page).
//!
//! Servers have millions of znodes, and most of them are small and were never changed. So a znode is as short as can be:
//!
//! | bytes | |
//! | --- | --- |
//! | 2 and more | the length of its name, and that of all after the name |
//! | | the name |
//! | 1 | the kind of its data, and which groups of numbers follow |
//! | 4 | its part of the [digest], which is taken out again with the next change |
//! | about 11 | its numbers: when it was created, and the groups in which anything is not as it was then |
//! | the rest | its data, if they are short |
//!
//! Numbers have seven bits in a byte, and the last byte says so (LEB128): small ones take one byte, and none is ever cut. Zxids
//! and times are written as what has passed since the creation.
//!
//! A change packs it anew. So long data are beside it: who adds a child to a znode of a megabyte copies no megabyte.
//!
//! What it must never do: pack two equal znodes differently. They are compared and hashed as they are.

use super::data::DataRef;
use super::node::{Node, Numbers};
use super::{AclList, SessionId, digest, pieces};
use bytes::Bytes;
use smallvec::SmallVec;
use types::Zxid;

/// Longer data are beside the znode.
pub(super) const SHORT: usize = 1024;

/// The byte after the name: what kind of data there is ...
const NULL: u8 = 0;
const WITHIN: u8 = 1;
const BESIDE: u8 = 2;
const KIND: u8 = 3;
/// ... and which numbers are not those of a new znode that nobody owns: of its owner, ...
const OWNED: u8 = 4;
/// ... of its data (mzxid, mtime, version), ...
const SET: u8 = 8;
/// ... of its children (pzxid, cversion, num_children), ...
const PARENT: u8 = 16;
/// ... and of its ACL (aversion).
const PERMITTED: u8 = 32;

/// A znode on its way into a page.
pub(super) struct Packed {
    bytes: SmallVec<[u8; pieces::USUAL]>,
    long: Option<Bytes>,
}

impl Packed {
    /// Packs all of a znode but its ACL and the path of its parent. `name` is the end of `path`.
    pub(super) fn new(path: &str, name: &[u8], node: &Node<'_>) -> Self {
        let (kind, within, long) = match node.data {
            DataRef::Null => (NULL, &[][..], None),
            data if data.len() <= SHORT => (WITHIN, data.bytes(), None),
            DataRef::Bytes(data) => (BESIDE, &[][..], Some(Bytes::copy_from_slice(data))),
            DataRef::Shared(data) => (BESIDE, &[][..], Some(data.clone())),
        };
        let mut digits = Digits::default();
        let groups = digits.put_all(&node.numbers);
        let [a, b, c, d] = digest::of_node(path, node).to_le_bytes();
        let fixed = [kind | groups, a, b, c, d];
        let count = digits.length;
        digits.put(name.len() as u64);
        digits.put((fixed.len() + count + within.len()) as u64);
        let (numbers, lengths) = digits.bytes[..digits.length].split_at(count);
        let parts = [lengths, name, &fixed, numbers, within];
        let bytes = pieces::join::<{ pieces::USUAL }, _>(&parts, SmallVec::from_slice);
        Self { bytes, long }
    }

    /// The znode that it is with this ACL.
    pub(super) fn znode<'a>(&'a self, acl: &'a AclList) -> Znode<'a> {
        Znode::take(&mut &self.bytes[..], acl, self.long.as_ref()).expect("it was packed")
    }

    /// Its bytes, if it has nothing beside them.
    pub(super) fn whole(&self) -> Option<&[u8]> {
        self.long.is_none().then_some(&self.bytes)
    }
}

impl From<Znode<'_>> for Packed {
    fn from(znode: Znode<'_>) -> Self {
        let (bytes, long) = (SmallVec::from_slice(znode.bytes), znode.long.cloned());
        Self { bytes, long }
    }
}

/// A packed znode, where it lies.
#[derive(Clone, Copy)]
pub(super) struct Znode<'a> {
    /// All of them.
    pub(super) bytes: &'a [u8],
    /// The end of its path; what is only to be compared or sent need not be a string.
    pub(super) name: &'a [u8],
    after_name: &'a [u8],
    pub(super) acl: &'a AclList,
    /// Its data, if they are beside it.
    pub(super) long: Option<&'a Bytes>,
}

impl<'a> Znode<'a> {
    /// Takes the first of some packed znodes, if any is left.
    #[inline]
    pub(super) fn take(
        all: &mut &'a [u8],
        acl: &'a AclList,
        long: Option<&'a Bytes>,
    ) -> Option<Self> {
        let mut rest = Some(*all).filter(|all| !all.is_empty())?;
        let (name, after_name) = (take(&mut rest) as usize, take(&mut rest) as usize);
        let (name, after_name) = (rest.split_off(..name)?, rest.split_off(..after_name)?);
        let bytes = all.split_off(..all.len() - rest.len())?;
        Some(Self {
            bytes,
            name,
            after_name,
            acl,
            long,
        })
    }

    pub(super) fn name_as_str(self) -> &'a str {
        // It was one when it was packed.
        str::from_utf8(self.name).unwrap_or_default()
    }

    /// Its part of the digest of the tree.
    pub(super) fn digest(self) -> u64 {
        u32::from_le_bytes([1, 2, 3, 4].map(|at| self.after_name[at])).into()
    }

    pub(super) fn node(self) -> Node<'a> {
        let (kind, mut rest) = (self.after_name[0], &self.after_name[1 + size_of::<u32>()..]);
        let numbers = take_all(kind, &mut rest);
        Node {
            data: match self.long {
                _ if kind & KIND == NULL => DataRef::Null,
                Some(data) => DataRef::Shared(data),
                None => DataRef::Bytes(rest),
            },
            acl: self.acl,
            numbers,
        }
    }

    /// Whether it ever had a child.
    pub(super) fn was_parent(self) -> bool {
        self.after_name[0] & PARENT != 0
    }

    /// Whether this is its ACL.
    pub(super) fn has(self, acl: &AclList) -> bool {
        AclList::ptr_eq(self.acl, acl) || self.acl == acl
    }
}

impl PartialEq for Znode<'_> {
    fn eq(&self, other: &Self) -> bool {
        // To compare a megabyte would take as long as to copy it.
        let place = |znode: &Self| znode.long.map(|data| data.as_ptr_range());
        let has_data = || place(self) == place(other) || self.long == other.long;
        self.bytes == other.bytes && self.has(other.acl) && has_data()
    }
}

/// Some numbers, written.
struct Digits {
    bytes: [u8; Self::MOST],
    length: usize,
}

impl Default for Digits {
    fn default() -> Self {
        Self {
            bytes: [0; Self::MOST],
            length: 0,
        }
    }
}

impl Digits {
    /// Six numbers of 64 bits and two lengths, four numbers of 32 bits.
    const MOST: usize = 8 * 10 + 4 * 5;

    /// Writes a number, seven bits in a byte, the lowest first. All bytes but the last have the highest bit.
    fn put(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.bytes[self.length] = number as u8 | 0x80;
            self.length += 1;
            number >>= 7;
        }
        self.bytes[self.length] = number as u8;
        self.length += 1;
    }

    /// Writes the numbers of a znode, and says which groups they are.
    fn put_all(&mut self, numbers: &Numbers) -> u8 {
        let since = |zxid: Zxid| zxid.0.wrapping_sub(numbers.czxid.0);
        self.put(numbers.czxid.0);
        self.put(numbers.ctime as u64);
        let mut groups = 0;
        let mut put_group = |group: u8, of_group: &[u64]| {
            if of_group.iter().any(|number| *number != 0) {
                groups |= group;
                of_group.iter().for_each(|number| self.put(*number));
            }
        };
        put_group(OWNED, &[numbers.ephemeral_owner.0 as u64]);
        let passed = numbers.mtime.wrapping_sub(numbers.ctime) as u64;
        let version = u64::from(numbers.version as u32);
        put_group(SET, &[since(numbers.mzxid), passed, version]);
        let cversion = u64::from(numbers.cversion as u32);
        let num_children = u64::from(numbers.num_children);
        put_group(PARENT, &[since(numbers.pzxid), cversion, num_children]);
        put_group(PERMITTED, &[u64::from(numbers.aversion as u32)]);
        groups
    }
}

/// Reads the numbers of a znode, of which these groups are there.
fn take_all(groups: u8, bytes: &mut &[u8]) -> Numbers {
    let (czxid, ctime) = (Zxid(take(bytes)), take(bytes) as i64);
    let mut numbers = Numbers::new(czxid, ctime, SessionId::default());
    if groups & OWNED != 0 {
        numbers.ephemeral_owner = SessionId(take(bytes) as i64);
    }
    if groups & SET != 0 {
        numbers.mzxid = Zxid(czxid.0.wrapping_add(take(bytes)));
        numbers.mtime = ctime.wrapping_add(take(bytes) as i64);
        numbers.version = take(bytes) as i32;
    }
    if groups & PARENT != 0 {
        numbers.pzxid = Zxid(czxid.0.wrapping_add(take(bytes)));
        numbers.cversion = take(bytes) as i32;
        numbers.num_children = take(bytes) as u32;
    }
    if groups & PERMITTED != 0 {
        numbers.aversion = take(bytes) as i32;
    }
    numbers
}

/// Reads a number that [`Digits::put`] wrote.
#[inline]
fn take(bytes: &mut &[u8]) -> u64 {
    let mut number = 0;
    let mut shift = 0;
    while let Some(byte) = bytes.split_off_first() {
        number |= u64::from(byte & 0x7f) << shift;
        shift += 7;
        if *byte < 0x80 {
            break;
        }
    }
    number
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl;
    use proptest::prelude::*;

    /// Numbers that are usual, and the largest and smallest.
    fn number() -> impl Strategy<Value = i64> {
        let ends = prop::sample::select(vec![0, 1, 127, 128, i64::MAX, i64::MIN, -1]);
        prop_oneof![3 => ends, 1 => any::<i64>(), 2 => 0..1000i64]
    }

    fn numbers() -> impl Strategy<Value = Numbers> {
        prop::array::uniform10(number()).prop_map(|of| Numbers {
            czxid: Zxid(of[0] as u64),
            mzxid: Zxid(of[1] as u64),
            pzxid: Zxid(of[2] as u64),
            ctime: of[3],
            mtime: of[4],
            version: of[5] as i32,
            cversion: of[6] as i32,
            aversion: of[7] as i32,
            ephemeral_owner: SessionId(of[8]),
            num_children: of[9] as u32,
        })
    }

    proptest! {
        #[test]
        fn a_znode_is_what_was_packed(
            numbers in numbers(),
            path in "/[aé]{0,200}",
            length in prop_oneof![Just(None), (0..300usize).prop_map(Some), (SHORT - 1..SHORT + 3).prop_map(Some)],
        ) {
            let acl = acl::open_unsafe();
            let bytes = length.map(|length| Bytes::from(vec![7; length]));
            let all = match &bytes {
                None => vec![DataRef::Null],
                Some(bytes) => vec![DataRef::Bytes(bytes), DataRef::Shared(bytes)],
            };
            let name = &path.as_bytes()[1..];
            let nodes = all.iter().map(|data| Node { data: *data, acl: &acl, numbers });
            let packed: Vec<_> = nodes.map(|node| (Packed::new(&path, name, &node), node)).collect();
            for (one, node) in &packed {
                let znode = one.znode(&acl);
                prop_assert_eq!((znode.name, znode.node()), (name, *node));
                prop_assert!(znode == packed[0].0.znode(&acl));
            }
        }
    }

    #[test]
    fn long_data_are_kept_without_a_copy() {
        let acl = acl::open_unsafe();
        let data = Bytes::from(vec![7; SHORT + 1]);
        let mut node = Node {
            data: DataRef::Shared(&data),
            ..Node::initial()
        };
        let first = Packed::new("/a", b"a", &node);
        node = first.znode(&acl).node();
        node.num_children = 1;
        let second = Packed::new("/a", b"a", &node);
        assert_eq!(second.znode(&acl).node().data.as_ptr(), data.as_ptr());
    }
}
