//! A page: consecutive [packed](super::packed) siblings in one allocation, sorted by name.
//!
//! One allocation per znode would add half of a typical znode's size, and iteration would miss the
//! cache at every znode. Pages are small, because most changes copy the whole page.
//!
//! A page is never empty, and all of its znodes have the same ACL. A znode with a long name or long
//! data has its own page, so a change to a neighbour does not copy it.
//!
//! Spec: `spec/service/service.md`.

use super::index::Item;
use super::packed::{Packed, Znode};
use super::{AclList, pieces};
use bytes::Bytes;
use smallvec::SmallVec;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use triomphe::{Arc, ThinArc};

/// The size of a page's header and its two counters.
const OVERHEAD_BYTES: usize = size_of::<Header>() + 2 * size_of::<usize>();

/// The share of a page in the indexes, whose nodes a change copies too.
const INDEX_BYTES: usize = 72;

/// The maximum size of a page with several znodes. With its overhead, the allocation is 1,792 bytes,
/// which is a common allocator size class.
const MAX_PAGE_BYTES: usize = 1792 - OVERHEAD_BYTES;

/// The size above which a page accepts no new znodes. Znodes often grow by a few bytes, and without
/// spare capacity that would split every page.
const FILL_LIMIT_BYTES: usize = MAX_PAGE_BYTES - 256;

/// The size of a cache line.
const CACHE_LINE_BYTES: usize = 64;

/// A reference-counted page.
#[derive(Clone)]
pub(super) struct Page(ThinArc<Header, u8>);

struct Header {
    acl: AclList,
    /// The out-of-line data of the page's only znode, if it has any.
    data: Option<Box<Bytes>>,
    /// The number of bytes that the znodes occupy. The rest of the page is spare capacity.
    length: u32,
    /// The bytes that this page adds to [`ALLOCATED`].
    allocated: u32,
}

/// The size of all pages in this process.
static ALLOCATED: AtomicUsize = AtomicUsize::new(0);

/// Returns an estimate of the bytes that the znodes of all trees in this process occupy.
///
/// A change copies the page of its znode, so an older clone of a tree adds to this amount.
pub fn allocated_bytes() -> u64 {
    ALLOCATED.load(Relaxed) as u64
}

impl Header {
    fn new(acl: &AclList, long: Option<&Bytes>, length: usize, capacity: usize) -> Self {
        // An allocator rounds a size up by at most an eighth.
        let page = (OVERHEAD_BYTES + capacity) * 9 / 8;
        let allocated = (page + INDEX_BYTES + long.map_or(0, Bytes::len)) as u32;
        ALLOCATED.fetch_add(allocated as usize, Relaxed);
        Self {
            acl: acl.clone(),
            data: long.cloned().map(Box::new),
            length: length as u32,
            allocated,
        }
    }
}

impl Drop for Header {
    fn drop(&mut self) {
        ALLOCATED.fetch_sub(self.allocated as usize, Relaxed);
    }
}

/// The pages that replace one page after a change.
pub(super) type Pages = SmallVec<Page, 3>;

impl Page {
    /// Creates a page with one znode.
    pub(super) fn of(znode: Znode<'_>) -> Self {
        Self::new(znode.bytes, znode.acl, znode.long)
    }

    fn new(bytes: &[u8], acl: &AclList, long: Option<&Bytes>) -> Self {
        let header = Header::new(acl, long, bytes.len(), bytes.len());
        Self(ThinArc::from_header_and_slice(header, bytes))
    }

    /// Creates a page from packed znodes that have this page's ACL and no out-of-line data.
    fn of_pieces(&self, pieces: &[&[u8]]) -> Self {
        pieces::join::<MAX_PAGE_BYTES, _>(pieces, |bytes| Self::new(bytes, self.acl(), None))
    }

    #[inline(always)]
    pub(super) fn znodes(&self) -> impl Iterator<Item = Znode<'_>> {
        self.prefetch();
        let mut rest = self.bytes();
        let acl = self.acl();
        let long = self.long();
        std::iter::from_fn(move || Znode::take(&mut rest, acl, long))
    }

    /// Touches every cache line, so that the processor fetches them in parallel. A scan cannot do
    /// that, because the offset of each znode depends on the previous one.
    #[inline(always)]
    fn prefetch(&self) {
        let bytes = &self.bytes()[..self.bytes().len().min(MAX_PAGE_BYTES)];
        let (lines, _) = bytes.as_chunks::<CACHE_LINE_BYTES>();
        std::hint::black_box(lines.iter().fold(0, |all, line| all ^ line[0]));
    }

    /// Returns the znode with this name and its byte range within the page.
    #[inline(always)]
    pub(super) fn find(&self, name: &[u8]) -> Option<(Znode<'_>, Range<usize>)> {
        self.prefetch();
        let mut rest = self.bytes();
        loop {
            let znode = Znode::take(&mut rest, self.acl(), self.long())?;
            // The names of siblings most often differ in the last byte.
            if znode.name.last() == name.last() && znode.name == name {
                let end = self.bytes().len() - rest.len();
                return Some((znode, end - znode.bytes.len()..end));
            }
        }
    }

    /// Returns the offset at which a znode with this name would be inserted, and the znode before
    /// it. Returns `None` if the name exists.
    pub(super) fn gap(&self, name: &[u8]) -> Option<(usize, Option<Znode<'_>>)> {
        let mut previous = 0;
        let mut offset = 0;
        for znode in self.znodes() {
            match znode.name.cmp(name) {
                Ordering::Less => (previous, offset) = (offset, offset + znode.bytes.len()),
                Ordering::Equal => return None,
                Ordering::Greater => break,
            }
        }
        let mut previous = &self.bytes()[previous..offset];
        Some((offset, Znode::take(&mut previous, self.acl(), self.long())))
    }

    /// Inserts a znode at `offset`, which must not be 0, and leaves spare capacity for as many more
    /// znodes of its size as the page may have. Returns `false` if the znode does not fit.
    pub(super) fn insert_with_capacity(&mut self, offset: usize, znode: Znode<'_>) -> bool {
        let length = self.bytes().len() + znode.bytes.len();
        if length > FILL_LIMIT_BYTES || !self.takes(znode) {
            return false;
        }
        if !self.splice(offset..offset, znode.bytes) {
            let spare = FILL_LIMIT_BYTES - length;
            let spare = &[0; FILL_LIMIT_BYTES][..spare - spare % znode.bytes.len()];
            let (before, after) = self.bytes().split_at(offset);
            let header = Header::new(self.acl(), None, length, length + spare.len());
            self.0 = pieces::join::<FILL_LIMIT_BYTES, _>(
                &[before, znode.bytes, after, spare],
                |bytes| ThinArc::from_header_and_slice(header, bytes),
            );
        }
        true
    }

    /// Returns the pages that result from replacing a byte range with a znode, or from removing it.
    /// If the znode does not fit, the page is split at that range, so siblings that are created in
    /// order leave full pages.
    pub(super) fn with(&self, byte_range: Range<usize>, znode: Option<Znode<'_>>) -> Pages {
        let before = &self.bytes()[..byte_range.start];
        let after = &self.bytes()[byte_range.end..];
        let part = |pieces: &[&[u8]]| match pieces.iter().map(|piece| piece.len()).sum() {
            0 => None,
            length if length == self.bytes().len() => Some(self.clone()),
            _ => Some(self.of_pieces(pieces)),
        };
        let Some(znode) = znode else {
            return part(&[before, after]).into_iter().collect();
        };
        let limit = if byte_range.is_empty() {
            FILL_LIMIT_BYTES
        } else {
            MAX_PAGE_BYTES
        };
        let mut pages = Pages::new();
        if before.len() + znode.bytes.len() + after.len() <= limit && self.takes(znode) {
            pages.push(self.of_pieces(&[before, znode.bytes, after]));
        } else {
            let all = [part(&[before]), Some(Self::of(znode)), part(&[after])];
            pages.extend(all.into_iter().flatten());
        }
        pages
    }

    /// Replaces a byte range in place with a packed znode that is at least as long. Returns `false`
    /// if the znode is shorter, or if the page is shared, lacks capacity or has out-of-line data.
    pub(super) fn splice(&mut self, range: Range<usize>, znode: &[u8]) -> bool {
        let length = self.bytes().len();
        let end = range.start + znode.len();
        let new_length = length - range.len() + znode.len();
        if !(length..=self.0.slice.len()).contains(&new_length) || self.long().is_some() {
            return false;
        }
        self.0.with_arc_mut(|page| {
            let Some(page) = Arc::get_mut(page) else {
                return false;
            };
            if new_length > length {
                page.header_mut().length = new_length as u32;
                page.slice_mut().copy_within(range.end..length, end);
            }
            page.slice_mut()[range.start..end].copy_from_slice(znode);
            true
        })
    }

    /// Returns whether a change of `before` has left so little that the page should be merged with
    /// a neighbour.
    pub(super) fn has_become_small(&self, before: &Self) -> bool {
        let has_shrunk = self.bytes().len() < before.bytes().len() || before.long().is_some();
        has_shrunk && self.bytes().len() < FILL_LIMIT_BYTES / 2 && self.long().is_none()
    }

    /// Returns whether the znode may share a page with this page's znodes, regardless of size.
    fn takes(&self, znode: Znode<'_>) -> bool {
        self.long().is_none() && znode.long.is_none() && znode.has(self.acl())
    }

    #[inline(always)]
    fn first(&self) -> Znode<'_> {
        Znode::take(&mut self.bytes(), self.acl(), self.long()).expect("no page is empty")
    }

    fn bytes(&self) -> &[u8] {
        &self.0.slice[..self.0.header.header.length as usize]
    }

    pub(super) fn acl(&self) -> &AclList {
        &self.0.header.header.acl
    }

    fn long(&self) -> Option<&Bytes> {
        self.0.header.header.data.as_deref()
    }
}

impl Item for Page {
    fn key(&self) -> &[u8] {
        self.first().name
    }

    fn join(&self, next: &Self) -> Option<Self> {
        let fits =
            self.bytes().len() + next.bytes().len() <= FILL_LIMIT_BYTES && self.takes(next.first());
        fits.then(|| self.of_pieces(&[self.bytes(), next.bytes()]))
    }
}

/// Builds pages from a sequence of znodes.
#[derive(Default)]
pub(super) struct PageBuilder {
    full: Pages,
    /// The page that is being filled. `last` is the offset of its last znode.
    open: Vec<u8>,
    last: usize,
    acl: Option<AclList>,
    long: Option<Bytes>,
}

impl PageBuilder {
    pub(super) fn push(&mut self, znode: Znode<'_>) {
        let is_alike = self.acl.as_ref().is_some_and(|acl| znode.has(acl));
        let is_alone = self.long.is_some() || znode.long.is_some();
        if !is_alike || is_alone || self.open.len() + znode.bytes.len() > FILL_LIMIT_BYTES {
            self.close();
            self.open.reserve(MAX_PAGE_BYTES);
            (self.acl, self.long) = (Some(znode.acl.clone()), znode.long.cloned());
        }
        self.last = self.open.len();
        self.open.extend_from_slice(znode.bytes);
    }

    pub(super) fn last(&self) -> Option<Znode<'_>> {
        let mut bytes = &self.open[self.last..];
        Znode::take(&mut bytes, self.acl.as_ref()?, self.long.as_ref())
    }

    /// Changes the last znode, if there is one. Its ACL stays the same.
    pub(super) fn edit_last(&mut self, change: impl FnOnce(Znode<'_>) -> Packed) {
        if let Some((packed, acl)) = self.last().map(|last| (change(last), last.acl.clone())) {
            self.open.truncate(self.last);
            self.push(packed.znode(&acl));
        }
    }

    pub(super) fn finish(mut self) -> Pages {
        self.close();
        self.full
    }

    fn close(&mut self) {
        if let Some(acl) = self.acl.as_ref().filter(|_| !self.open.is_empty()) {
            self.full
                .push(Page::new(&self.open, acl, self.long.as_ref()));
            self.open.clear();
        }
    }
}
