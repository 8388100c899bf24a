//! Some siblings in one piece of memory: [packed](super::packed), one after the other, in the order of their names.
//!
//! An allocation for each znode would cost half as much as a usual one has, and who lists or writes them would wait for the memory at each.
//! A change copies the page, so that is small. All znodes of a page have one ACL, and one that is long or has long data has a page for itself.
//!
//! Spec: `spec/5-service.md`, "The tree". What it must never do: be empty; or copy what is long because a neighbour changes.

use super::index::Item;
use super::packed::{Packed, Znode};
use super::{AclList, pieces};
use bytes::Bytes;
use smallvec::SmallVec;
use std::ops::Range;
use triomphe::{Arc, ThinArc};

/// A page of several znodes has so many bytes at most: with its header and two counts that is a size which allocators have.
const ROOM: usize = 1024 - size_of::<Header>() - 2 * size_of::<usize>();

/// It takes no more znodes beyond so many: each grows by some bytes when it is first set, which would cut every page.
const FULL: usize = ROOM - 128;

/// The processor fetches so many bytes at a time.
const LINE: usize = 64;

/// A clone shares it.
#[derive(Clone)]
pub(super) struct Page(ThinArc<Header, u8>);

struct Header {
    acl: AclList,
    /// Those of its one znode, if they are long.
    data: Option<Box<Bytes>>,
}

/// What becomes of one page.
pub(super) type Pages = SmallVec<[Page; 3]>;

impl Page {
    /// A page for one znode.
    pub(super) fn of(znode: Znode<'_>) -> Self {
        Self::new(znode.bytes, znode.acl, znode.long)
    }

    fn new(bytes: &[u8], acl: &AclList, long: Option<&Bytes>) -> Self {
        let (acl, data) = (acl.clone(), long.cloned().map(Box::new));
        Self(ThinArc::from_header_and_slice(Header { acl, data }, bytes))
    }

    /// A page of these pieces, which have the ACL of this one and no long data.
    fn of_pieces(&self, pieces: &[&[u8]]) -> Self {
        pieces::join::<ROOM, _>(pieces, |bytes| Self::new(bytes, self.acl(), None))
    }

    pub(super) fn znodes(&self) -> impl Iterator<Item = Znode<'_>> {
        // Where a znode begins is known only when the one before it has come. So the memory is asked for all of them first.
        let lines = self.bytes().iter().take(ROOM).step_by(LINE);
        std::hint::black_box(lines.fold(0, |all, byte| all ^ byte));
        let (mut rest, acl, long) = (self.bytes(), self.acl(), self.long());
        std::iter::from_fn(move || Znode::take(&mut rest, acl, long))
    }

    /// The znode with this name, and which bytes it is.
    pub(super) fn find(&self, name: &[u8]) -> Option<(Znode<'_>, Range<usize>)> {
        let mut end = 0;
        // Siblings most often differ at the end.
        let is_it = |own: &[u8]| own.last() == name.last() && own == name;
        let mut znodes = self.znodes().inspect(|znode| end += znode.bytes.len());
        let znode = znodes.find(|znode| is_it(znode.name))?;
        Some((znode, end - znode.bytes.len()..end))
    }

    /// Where a znode with this name belongs.
    pub(super) fn gap(&self, name: &[u8]) -> Range<usize> {
        let before = self.znodes().take_while(|znode| znode.name < name);
        let place = before.map(|znode| znode.bytes.len()).sum();
        place..place
    }

    /// What becomes of the page if a znode, or nothing, takes the place of these bytes. One that does not fit cuts it there: so siblings that
    /// come in order leave full pages behind.
    pub(super) fn with(&self, place: Range<usize>, znode: Option<Znode<'_>>) -> Pages {
        let (before, after) = (&self.bytes()[..place.start], &self.bytes()[place.end..]);
        let part = |pieces: &[&[u8]]| match pieces.iter().map(|piece| piece.len()).sum() {
            0 => None,
            length if length == self.bytes().len() => Some(self.clone()),
            _ => Some(self.of_pieces(pieces)),
        };
        let Some(znode) = znode else {
            return part(&[before, after]).into_iter().collect();
        };
        let room = if place.is_empty() { FULL } else { ROOM };
        let mut pages = Pages::new();
        if before.len() + znode.bytes.len() + after.len() <= room && self.takes(znode) {
            pages.push(self.of_pieces(&[before, znode.bytes, after]));
        } else {
            let all = [part(&[before]), Some(Self::of(znode)), part(&[after])];
            pages.extend(all.into_iter().flatten());
        }
        pages
    }

    /// Writes a znode over these bytes, if it is just as long and nobody shares the page. Says whether it has.
    pub(super) fn overwrite(&mut self, place: Range<usize>, packed: &Packed) -> bool {
        let Some(bytes) = packed.whole().filter(|_| self.long().is_none()) else {
            return false;
        };
        bytes.len() == place.len()
            && self.0.with_arc_mut(|page| {
                let page = Arc::get_mut(page).map(|page| page.slice_mut());
                page.map(|page| page[place].copy_from_slice(bytes))
                    .is_some()
            })
    }

    /// Whether it is worth a look at its neighbours, with one of which it may be joined.
    pub(super) fn is_small(&self) -> bool {
        self.bytes().len() < FULL / 2 && self.long().is_none()
    }

    /// Whether the two are one piece of memory.
    pub(super) fn is(&self, other: &Self) -> bool {
        self.0.heap_ptr() == other.0.heap_ptr()
    }

    /// Whether it can have such a znode beside its own, if there is room.
    fn takes(&self, znode: Znode<'_>) -> bool {
        self.long().is_none() && znode.long.is_none() && znode.has(self.acl())
    }

    fn first(&self) -> Znode<'_> {
        Znode::take(&mut self.bytes(), self.acl(), self.long()).expect("no page is empty")
    }

    fn bytes(&self) -> &[u8] {
        &self.0.slice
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
        let fits = self.bytes().len() + next.bytes().len() <= FULL && self.takes(next.first());
        fits.then(|| self.of_pieces(&[self.bytes(), next.bytes()]))
    }
}

impl PartialEq for Page {
    fn eq(&self, other: &Self) -> bool {
        // The first znode has all that is in the header.
        self.bytes() == other.bytes() && self.first() == other.first()
    }
}

/// Fills pages with znodes as they come.
#[derive(Default)]
pub(super) struct Filler {
    full: Pages,
    /// The page that is not full yet, and where its last znode begins.
    open: Vec<u8>,
    last: usize,
    acl: Option<AclList>,
    long: Option<Bytes>,
}

impl Filler {
    pub(super) fn push(&mut self, znode: Znode<'_>) {
        let is_alike = self.acl.as_ref().is_some_and(|acl| znode.has(acl));
        let is_alone = self.long.is_some() || znode.long.is_some();
        if !is_alike || is_alone || self.open.len() + znode.bytes.len() > FULL {
            self.close();
            self.open.reserve(ROOM);
            (self.acl, self.long) = (Some(znode.acl.clone()), znode.long.cloned());
        }
        self.last = self.open.len();
        self.open.extend_from_slice(znode.bytes);
    }

    pub(super) fn last(&self) -> Option<Znode<'_>> {
        Znode::take(
            &mut &self.open[self.last..],
            self.acl.as_ref()?,
            self.long.as_ref(),
        )
    }

    /// Changes the last znode, if there is one. Its ACL stays.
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
