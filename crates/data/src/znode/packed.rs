//! The compact encoding of a znode within a [page](super::page).
//!
//! A server may hold millions of znodes, most of which are small and never modified. A packed znode
//! has these fields:
//!
//! | bytes | content |
//! | --- | --- |
//! | 2 or more | the length of the name, and the length of everything after the name |
//! | variable | the name |
//! | 1 | flags: the kind of data, and the groups of metadata that follow |
//! | 4 | the znode's contribution to the [digest], which the next change subtracts |
//! | about 23 | the creation zxid and time, and each group of metadata that has changed |
//! | the rest | the data, if it is short |
//!
//! Numbers are LEB128 varints. Zxids and times are stored as offsets from the creation.
//!
//! The metadata of the data always has its space. Otherwise a tree whose znodes are set for the
//! first time would move its pages to a larger size class of the allocator, and the blocks of the
//! smaller class would stay resident until nearly all pages had moved.
//!
//! Every change packs the znode again. Long data is therefore stored out of line, so that adding a
//! child to a large znode does not copy its data.
//!
//! The encoding is canonical: equal znodes have equal bytes, which are compared and hashed
//! directly.

use super::data::DataRef;
use super::node::{Metadata, Node};
use super::{AclList, SessionId, digest, pieces};
use bytes::Bytes;
use keepright_types::Zxid;
use smallvec::SmallVec;

/// The maximum length in bytes of inline data. Longer data is stored out of line.
pub(super) const MAX_INLINE_BYTES: usize = 1024;

/// The size of the flags and the digest.
const FIXED_BYTES: usize = 5;
/// The space for `mzxid`, `mtime` and `version`. Only an old and often changed znode needs more.
const SET_BYTES: usize = 12;
/// The top bit of each of eight bytes. In a varint, it marks every byte but the last.
const CONTINUATION_BITS: u64 = 0x8080_8080_8080_8080;

// The low two bits of the flags give the kind of data.
const NULL: u8 = 0;
const INLINE: u8 = 1;
const OUT_OF_LINE: u8 = 2;
const KIND: u8 = 3;
/// The flag for an owner other than 0.
const OWNED: u8 = 4;
/// The flag for changed data: `mzxid`, `mtime` and `version` follow.
const SET: u8 = 8;
/// The flag for changed children: `pzxid`, `cversion` and `num_children` follow.
const PARENT: u8 = 16;
/// The flag for a changed ACL: `aversion` follows.
const ACL_CHANGED: u8 = 32;

/// A packed znode that is not yet stored in a page.
#[derive(Default)]
pub(super) struct Packed {
    bytes: SmallVec<u8, { pieces::TYPICAL_BYTES }>,
    long: Option<Bytes>,
}

impl Packed {
    /// Packs a znode, except for its ACL and its parent's path. `name` is the last part of `path`.
    pub(super) fn new(path: &str, name: &[u8], node: &Node<'_>) -> Self {
        let mut packed = Self::default();
        packed.fill(name, node, digest::of_node(path, node));
        packed
    }

    /// Packs a znode like [`Self::new`] into this empty buffer, which avoids a copy. `digest` is
    /// the znode's contribution to the digest.
    pub(super) fn fill(&mut self, name: &[u8], node: &Node<'_>, digest: u32) {
        let (kind, within, long) = match node.data {
            DataRef::Null => (NULL, &[][..], None),
            data if data.len() <= MAX_INLINE_BYTES => (INLINE, data.bytes(), None),
            DataRef::Bytes(data) => (OUT_OF_LINE, &[][..], Some(Bytes::copy_from_slice(data))),
            DataRef::Shared(data) => (OUT_OF_LINE, &[][..], Some(data.clone())),
        };
        let mut buffer = [0; Varints::MAX_BYTES];
        let mut varints = Varints {
            bytes: &mut buffer,
            length: FIXED_BYTES,
        };
        let groups = varints.put_all(&node.numbers);
        let count = varints.length;
        varints.put(name.len() as u64);
        varints.put((count + within.len()) as u64);
        let end = varints.length;
        buffer[0] = kind | groups;
        buffer[1..FIXED_BYTES].copy_from_slice(&digest.to_le_bytes());
        self.bytes = SmallVec::from_elem(0, end + name.len() + within.len());
        let mut rest = &mut self.bytes[..];
        for part in [&buffer[count..end], name, &buffer[..count], within] {
            let target;
            (target, rest) = rest.split_at_mut(part.len());
            target.copy_from_slice(part);
        }
        self.long = long;
    }

    /// Returns a view of this znode with the given ACL.
    pub(super) fn znode<'a>(&'a self, acl: &'a AclList) -> Znode<'a> {
        Znode::take(&mut &self.bytes[..], acl, self.long.as_ref()).expect("it was packed")
    }

    /// Returns the packed bytes, or `None` if the data is stored out of line.
    pub(super) fn whole(&self) -> Option<&[u8]> {
        self.long.is_none().then_some(&self.bytes)
    }
}

impl From<Znode<'_>> for Packed {
    fn from(znode: Znode<'_>) -> Self {
        let bytes = SmallVec::from(znode.bytes);
        let long = znode.long.cloned();
        Self { bytes, long }
    }
}

/// A borrowed view of a packed znode.
#[derive(Clone, Copy)]
pub(super) struct Znode<'a> {
    /// The complete encoding.
    pub(super) bytes: &'a [u8],
    /// The last part of the path. Comparing and sending it needs no UTF-8 validation.
    pub(super) name: &'a [u8],
    after_name: &'a [u8],
    pub(super) acl: &'a AclList,
    /// The data, if it is stored out of line.
    pub(super) long: Option<&'a Bytes>,
}

impl<'a> Znode<'a> {
    /// Removes the first packed znode from `all`. Returns `None` if `all` is empty.
    #[inline(always)]
    pub(super) fn take(
        all: &mut &'a [u8],
        acl: &'a AclList,
        long: Option<&'a Bytes>,
    ) -> Option<Self> {
        let mut rest = Some(*all).filter(|all| !all.is_empty())?;
        let name = take(&mut rest) as usize;
        let after_name = take(&mut rest) as usize;
        let name = rest.split_off(..name)?;
        let after_name = rest.split_off(..after_name)?;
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
        // The name was valid UTF-8 when it was packed.
        str::from_utf8(self.name).unwrap_or_default()
    }

    /// Returns this znode's contribution to the digest of the tree.
    pub(super) fn digest(self) -> u64 {
        u32::from_le_bytes([1, 2, 3, 4].map(|at| self.after_name[at])).into()
    }

    #[inline(always)]
    pub(super) fn node(self) -> Node<'a> {
        let kind = self.after_name[0];
        let mut rest = &self.after_name[FIXED_BYTES..];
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

    /// Returns the zxid of the znode's creation, without unpacking the other fields.
    pub(super) fn czxid(self) -> Zxid {
        Zxid(take(&mut &self.after_name[FIXED_BYTES..]))
    }

    /// Returns whether the znode has ever had a child.
    pub(super) fn was_parent(self) -> bool {
        self.after_name[0] & PARENT != 0
    }

    /// Returns whether the znode has the given ACL.
    pub(super) fn has(self, acl: &AclList) -> bool {
        AclList::ptr_eq(self.acl, acl) || self.acl == acl
    }
}

impl PartialEq for Znode<'_> {
    fn eq(&self, other: &Self) -> bool {
        // Compare pointers first, because comparing long data is as slow as copying it.
        let pointers = |znode: &Self| znode.long.map(|data| data.as_ptr_range());
        let has_data = || pointers(self) == pointers(other) || self.long == other.long;
        self.bytes == other.bytes && self.has(other.acl) && has_data()
    }
}

/// A buffer of encoded varints.
struct Varints<'a> {
    bytes: &'a mut [u8; Varints::MAX_BYTES],
    length: usize,
}

impl Varints<'_> {
    /// The capacity in bytes: the fixed fields, six 64-bit numbers, two lengths and four 32-bit
    /// numbers.
    const MAX_BYTES: usize = FIXED_BYTES + 8 * 10 + 4 * 5;

    /// Writes a varint: seven bits per byte, low bits first, with the top bit set except in the
    /// last byte.
    #[inline(always)]
    fn put(&mut self, mut number: u64) {
        if (0x80..1 << 56).contains(&number) {
            // Move each group of seven bits into its own byte, and write all bytes at once.
            let last = number.ilog2() as usize / 7;
            let word = number & 0x0fff_ffff | (number & !0x0fff_ffff) << 4;
            let word = word & 0x0000_3fff_0000_3fff | (word & !0x0000_3fff_0000_3fff) << 2;
            let word = word & 0x007f_007f_007f_007f | (word & !0x007f_007f_007f_007f) << 1;
            let word = word | CONTINUATION_BITS & ((1 << (8 * last)) - 1);
            self.bytes[self.length..][..8].copy_from_slice(&word.to_le_bytes());
            self.length += last + 1;
            return;
        }
        while number >= 0x80 {
            self.bytes[self.length] = number as u8 | 0x80;
            self.length += 1;
            number >>= 7;
        }
        self.bytes[self.length] = number as u8;
        self.length += 1;
    }

    /// Writes the metadata of a znode and returns the flags of the groups that it wrote.
    #[inline(always)]
    fn put_all(&mut self, numbers: &Metadata) -> u8 {
        let since = |zxid: Zxid| zxid.0.wrapping_sub(numbers.czxid.0);
        self.put(numbers.czxid.0);
        self.put(numbers.ctime as u64);
        let passed = numbers.mtime.wrapping_sub(numbers.ctime) as u64;
        let [version, cversion, aversion] =
            [numbers.version, numbers.cversion, numbers.aversion].map(|it| u64::from(it as u32));
        let owned = self.put_group(OWNED, [numbers.ephemeral_owner.0 as u64]);
        let end = self.length + SET_BYTES;
        let set = self.put_group(SET, [since(numbers.mzxid), passed, version]);
        self.length = self.length.max(end);
        owned
            | set
            | self.put_group(
                PARENT,
                [since(numbers.pzxid), cversion, numbers.num_children.into()],
            )
            | self.put_group(ACL_CHANGED, [aversion])
    }

    /// Writes a group and returns its flag, unless all of its numbers are zero.
    #[inline(always)]
    fn put_group<const N: usize>(&mut self, flag: u8, numbers: [u64; N]) -> u8 {
        if numbers.iter().all(|number| *number == 0) {
            return 0;
        }
        for number in numbers {
            self.put(number);
        }
        flag
    }
}

/// Reads the metadata of a znode. `groups` has the flags of the groups that are present.
#[inline(always)]
fn take_all(groups: u8, bytes: &mut &[u8]) -> Metadata {
    let czxid = Zxid(take(bytes));
    let ctime = take(bytes) as i64;
    let mut numbers = Metadata::new(czxid, ctime, SessionId::default());
    if groups & OWNED != 0 {
        numbers.ephemeral_owner = SessionId(take(bytes) as i64);
    }
    let after_set = bytes.get(SET_BYTES..).unwrap_or_default();
    if groups & SET != 0 {
        numbers.mzxid = Zxid(czxid.0.wrapping_add(take(bytes)));
        numbers.mtime = ctime.wrapping_add(take(bytes) as i64);
        numbers.version = take(bytes) as i32;
    }
    if after_set.len() < bytes.len() {
        *bytes = after_set;
    }
    if groups & PARENT != 0 {
        numbers.pzxid = Zxid(czxid.0.wrapping_add(take(bytes)));
        numbers.cversion = take(bytes) as i32;
        numbers.num_children = take(bytes) as u32;
    }
    if groups & ACL_CHANGED != 0 {
        numbers.aversion = take(bytes) as i32;
    }
    numbers
}

/// Reads a number that [`Varints::put`] wrote.
#[inline(always)]
fn take(bytes: &mut &[u8]) -> u64 {
    match **bytes {
        [low @ ..0x80, ref rest @ ..] => {
            *bytes = rest;
            return low.into();
        }
        [low, high @ ..0x80, ref rest @ ..] => {
            *bytes = rest;
            return u64::from(low & 0x7f) | u64::from(high) << 7;
        }
        _ => {}
    }
    if let Some(word) = bytes.first_chunk().copied().map(u64::from_le_bytes)
        && let ends @ 1.. = !word & CONTINUATION_BITS
    {
        // The varint ends within this word, so its groups of seven bits can be joined at once.
        *bytes = &bytes[ends.trailing_zeros() as usize / 8 + 1..];
        let word = word & (ends ^ (ends - 1)) & !CONTINUATION_BITS;
        let word = word & 0x007f_007f_007f_007f | (word & !0x007f_007f_007f_007f) >> 1;
        let word = word & 0x0000_3fff_0000_3fff | (word & !0x0000_3fff_0000_3fff) >> 2;
        return word & 0x0fff_ffff | (word & !0x0fff_ffff) >> 4;
    }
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
    use crate::znode::acl;
    use proptest::prelude::*;

    /// Generates typical numbers and boundary values.
    fn number() -> impl Strategy<Value = i64> {
        let ends = prop::sample::select(vec![0, 1, 127, 128, i64::MAX, i64::MIN, -1]);
        prop_oneof![3 => ends, 3 => (any::<i64>(), 0..64).prop_map(|(number, shift)| number >> shift), 2 => 0..1000i64]
    }

    fn numbers() -> impl Strategy<Value = Metadata> {
        prop::array::uniform10(number()).prop_map(|of| Metadata {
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
        fn packing_round_trips(
            numbers in numbers(),
            path in "/[aé]{0,200}",
            length in prop_oneof![Just(None), (0..300usize).prop_map(Some), (MAX_INLINE_BYTES - 1..MAX_INLINE_BYTES + 3).prop_map(Some)],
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
    fn first_change_of_the_data_keeps_the_size() {
        let mut node = Node::initial();
        let size = |node: &Node<'_>| Packed::new("/a", b"a", node).bytes.len();
        let before = size(&node);
        (node.mzxid, node.mtime, node.version) = (Zxid(3 << 32), 1 << 34, 1000);
        assert_eq!(size(&node), before);
    }

    #[test]
    fn long_data_are_kept_without_a_copy() {
        let acl = acl::open_unsafe();
        let data = Bytes::from(vec![7; MAX_INLINE_BYTES + 1]);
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
