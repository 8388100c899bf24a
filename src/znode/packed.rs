//! How the tree keeps a znode: in one piece of memory, and as short as can be.
//!
//! Servers have millions of znodes, and most of them are small and were never changed. So a znode is one allocation:
//!
//! | bytes | |
//! | --- | --- |
//! | 8 + 8 | how many trees share it, and the length of all that follows ([`ThinArc`]) |
//! | 8 | [`Beside`]: its ACL and the path of its parent, which it shares with its siblings |
//! | 1 | the kind of its data, and which groups of numbers follow |
//! | 4 | its part of the [digest], which is taken out again with the next change |
//! | 1 and more | the length of its name, and the name |
//! | about 11 | its numbers: when it was created, and the groups in which anything is not as it was then |
//! | the rest | its data, if they are short |
//!
//! Numbers have seven bits in a byte, and the last byte says so (LEB128): small ones take one byte, and none is ever cut. Zxids
//! and times are written as what has passed since the creation.
//!
//! A change makes a new piece. So long data are beside it: who adds a child to a znode of a megabyte copies no megabyte.
//!
//! What it must never do: pack two equal znodes differently. They are compared and hashed as they are.

use super::beside::Beside;
use super::data::DataRef;
use super::node::{Node, Numbers};
use super::{SessionId, digest, pieces};
use bytes::Bytes;
use std::fmt;
use std::hash::{Hash, Hasher};
use triomphe::ThinArc;
use types::Zxid;

/// Longer data are beside the znode.
pub(super) const SHORT: usize = 1024;

/// The first byte: what kind of data there is ...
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

/// A znode with its path. A clone shares it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Znode(ThinArc<Beside, u8>);

impl Znode {
    /// Packs a znode, whose parent and ACL are those of `beside`.
    pub(super) fn new(path: &str, node: &Node<'_>, beside: &Beside) -> Self {
        let name = &path.as_bytes()[beside.prefix().len()..];
        let (kind, within, long) = match node.data {
            DataRef::Null => (NULL, &[][..], None),
            data if data.len() <= SHORT => (WITHIN, data.bytes(), None),
            DataRef::Bytes(data) => (BESIDE, &[][..], Some(Bytes::copy_from_slice(data))),
            DataRef::Shared(data) => (BESIDE, &[][..], Some(data.clone())),
        };
        let mut digits = Digits::default();
        digits.put(name.len() as u64);
        let before_name = digits.length;
        let groups = digits.put_all(&node.numbers);
        let (length, numbers) = digits.bytes[..digits.length].split_at(before_name);
        let [a, b, c, d] = digest::of_node(path, node).to_le_bytes();
        let parts = [&[kind | groups, a, b, c, d], length, name, numbers, within];
        pieces::join(&parts, |bytes| {
            Self(ThinArc::from_header_and_slice(beside.with(long), bytes))
        })
    }

    /// Whether this is the znode at `path`.
    pub(super) fn is_at(&self, path: &str) -> bool {
        path.as_bytes().strip_prefix(self.beside().prefix()) == Some(self.name())
    }

    /// The end of its path; what is only to be compared need not be a string.
    pub(super) fn name(&self) -> &[u8] {
        self.parts().1
    }

    /// Something of it, for who wants to have it at hand.
    pub(super) fn first_byte(&self) -> u8 {
        self.0.slice[0]
    }

    pub(super) fn path(&self) -> String {
        // It was a string when it was packed.
        String::from_utf8([self.beside().prefix(), self.name()].concat()).unwrap_or_default()
    }

    /// Its part of the digest of the tree.
    pub(super) fn digest(&self) -> u64 {
        u32::from_le_bytes([1, 2, 3, 4].map(|at| self.0.slice[at])).into()
    }

    pub(super) fn beside(&self) -> &Beside {
        &self.0.header.header
    }

    pub(super) fn node(&self) -> Node<'_> {
        let (kind, _, mut rest) = self.parts();
        let beside = self.beside();
        let numbers = take_all(kind, &mut rest);
        Node {
            data: match beside.data() {
                _ if kind & KIND == NULL => DataRef::Null,
                Some(data) => DataRef::Shared(data),
                None => DataRef::Bytes(rest),
            },
            acl: beside.acl(),
            numbers,
        }
    }

    /// Whether it ever had a child.
    pub(super) fn was_parent(&self) -> bool {
        self.first_byte() & PARENT != 0
    }

    /// Whether it is a child of the znode at `parent`.
    pub(super) fn is_below(&self, parent: &str) -> bool {
        let parent = if parent == "/" { "" } else { parent };
        self.beside().prefix().strip_suffix(b"/") == Some(parent.as_bytes())
            && !self.name().is_empty()
    }

    /// The first byte, the name, and what comes after it.
    fn parts(&self) -> (u8, &[u8], &[u8]) {
        let mut rest = &self.0.slice[1 + size_of::<u32>()..];
        let length = take(&mut rest) as usize;
        let (name, rest) = rest.split_at(length);
        (self.first_byte(), name, rest)
    }
}

impl Hash for Znode {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.beside().hash(state);
        self.0.slice.hash(state); // With its length.
    }
}

impl fmt::Debug for Znode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {:?}", self.path(), self.node())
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
    /// Seven numbers of 64 bits, four of 32.
    const MOST: usize = 7 * 10 + 4 * 5;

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
            let beside = Beside::new("/", acl.clone());
            let packed = all.iter().map(|data| {
                let node = Node { data: *data, acl: &acl, numbers };
                let znode = Znode::new(&path, &node, &beside);
                assert_eq!((znode.path(), znode.node()), (path.clone(), node));
                znode
            });
            let packed: Vec<Znode> = packed.collect();
            prop_assert!(packed.windows(2).all(|two| two[0] == two[1]));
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
        let first = Znode::new("/a", &node, &Beside::new("/", acl));
        node = first.node();
        node.num_children = 1;
        let second = Znode::new("/a", &node, first.beside());
        assert_eq!(second.node().data.as_ptr(), data.as_ptr());
        assert!(std::ptr::eq(
            first.beside().prefix(),
            second.beside().prefix()
        ));
    }
}
