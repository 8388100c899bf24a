//! One shard of the visited set: an ordered hash table with linear probing and compressed keys.
//!
//! Hashes are kept sorted, each in its home slot or shortly after it. The slot index implies the
//! leading bits, so a slot stores only the offset from the smallest hash that it could hold. With
//! 16 million states, a slot has 46 bits instead of 64, and it loses one bit whenever the states
//! double.

/// The number of hash bits that a shard handles. The remaining leading bits select the shard.
pub const BITS: u32 = 56;

/// The maximum distance of a hash from its home slot. At the maximum load of 7/8, a longer run is
/// very unlikely, and the table grows if one occurs.
const MAX_PROBE_DISTANCE: u64 = 61;

/// The number of overflow slots after the last home slot. The last one is always empty.
const OVERFLOW_SLOTS: usize = 64;

/// The number of slots from which a table grows by an eighth instead of doubling.
const LARGE: usize = 1 << 12;

/// The size of a table and the encoding of its slots.
#[derive(Clone, Copy, Debug)]
struct Layout {
    /// The number of home slots.
    home_slots: usize,
    /// The width of the range of hashes that share a home slot.
    span: u64,
    /// The number of bits per slot.
    width: usize,
}

impl Layout {
    const fn of(home_slots: usize) -> Self {
        let span = (1 << BITS) / home_slots as u64;
        // Every code is below 64 spans, because a hash is less than two spans above its home slot.
        let width = (u64::BITS - (64 * span - 1).leading_zeros()) as usize;
        Self {
            home_slots,
            span,
            width,
        }
    }

    const fn slots(self) -> usize {
        self.home_slots + OVERFLOW_SLOTS
    }

    /// Returns the size of the table in bytes. It is padded, because slots are accessed as 8-byte
    /// words.
    const fn bytes(self) -> usize {
        (self.slots() * self.width).div_ceil(8) + 8
    }

    /// Returns the home slot of a hash, by scaling the hash to the number of slots.
    #[inline]
    const fn home_slot(self, hash: u64) -> usize {
        ((hash as u128 * self.home_slots as u128) >> BITS) as usize
    }

    /// Encodes a hash for a slot. A valid code exceeds one span, so that it can move one slot
    /// further.
    #[inline]
    const fn code(self, hash: u64, slot: usize) -> u64 {
        (hash + (MAX_PROBE_DISTANCE + 1) * self.span).wrapping_sub(slot as u64 * self.span)
    }

    /// Decodes the hash from the code in a slot.
    #[inline]
    const fn hash(self, code: u64, slot: usize) -> u64 {
        (code + slot as u64 * self.span) - (MAX_PROBE_DISTANCE + 1) * self.span
    }
}

/// A set of hashes, optionally with a parent tag for each.
#[derive(Clone, Debug)]
pub struct Slots {
    layout: Layout,
    /// The bit-packed codes. An empty slot has the code 0.
    codes: Vec<u8>,
    /// The parent tag for each slot, or an empty list if parents are not recorded.
    parents: Vec<u32>,
    taken: usize,
}

impl Default for Slots {
    fn default() -> Self {
        let layout = Layout::of(32);
        Self {
            layout,
            codes: vec![0; layout.bytes()],
            parents: vec![0; layout.slots()],
            taken: 0,
        }
    }
}

/// Reads the code in a slot of `width` bits.
#[inline]
fn read(codes: &[u8], slot: usize, width: usize) -> u64 {
    let byte = slot * width / 8;
    let bit = slot * width % 8;
    let bytes = codes[byte..].first_chunk();
    u64::from_le_bytes(*bytes.expect("the table is padded")) >> bit & ((1 << width) - 1)
}

/// Writes consecutive slots in whole words. This avoids reading a word directly after a partial
/// write to it, which would stall the processor.
struct Writer {
    byte: usize,
    /// The pending bits, which have not been written yet. `bits` is their number.
    word: u64,
    bits: usize,
}

impl Writer {
    #[inline]
    fn from(codes: &[u8], slot: usize, width: usize) -> Self {
        let byte = slot * width / 8;
        let bits = slot * width % 8;
        let word = u64::from(codes[byte]) & ((1 << bits) - 1);
        Self { byte, word, bits }
    }

    /// Appends a code, possibly to the pending bits. It does not modify any later slot.
    #[inline]
    fn write(&mut self, codes: &mut [u8], width: usize, code: u64) {
        self.word |= code << self.bits;
        let bits = self.bits + width;
        if bits >= 64 {
            codes[self.byte..self.byte + 8].copy_from_slice(&self.word.to_le_bytes());
            self.byte += 8;
            self.word = code >> (64 - self.bits);
        }
        self.bits = bits % 64;
    }

    /// Writes the pending bits.
    #[inline]
    fn finish(self, codes: &mut [u8]) {
        let bytes = codes[self.byte..].first_chunk_mut();
        let bytes = bytes.expect("the table is padded");
        let others = u64::from_le_bytes(*bytes) >> self.bits << self.bits;
        *bytes = (others | self.word).to_le_bytes();
    }
}

impl Slots {
    #[inline]
    fn get(&self, slot: usize) -> u64 {
        read(&self.codes, slot, self.layout.width)
    }

    /// Returns the slot of a hash, or as the error the slot in which it would be inserted.
    #[inline]
    pub fn find(&self, hash: u64) -> Result<usize, usize> {
        let mut slot = self.layout.home_slot(hash);
        let mut code = self.layout.code(hash, slot);
        loop {
            let known = self.get(slot);
            // Stop at a greater, equal or empty slot. The last slot is always empty.
            if known.wrapping_sub(1) >= code - 1 {
                return if known == code { Ok(slot) } else { Err(slot) };
            }
            slot += 1;
            code -= self.layout.span;
        }
    }

    /// Inserts a hash with its parent tag. Returns whether the hash is new.
    #[inline]
    pub fn insert(&mut self, hash: u64, parent: u32) -> bool {
        let Err(mut slot) = self.find(hash) else {
            return false;
        };
        let Layout { width, span, .. } = self.layout;
        let mut writer = Writer::from(&self.codes, slot, width);
        // Shift the following entries by one slot, up to the next empty slot.
        let mut code = self.layout.code(hash, slot);
        let mut parent = parent;
        while code != 0 {
            if code <= span {
                writer.finish(&mut self.codes);
                let last = self.layout.hash(code, slot);
                self.grow();
                return self.insert(last, parent);
            }
            let known = self.get(slot);
            writer.write(&mut self.codes, width, code);
            code = known.saturating_sub(span);
            if let Some(of_slot) = self.parents.get_mut(slot) {
                std::mem::swap(of_slot, &mut parent);
            }
            slot += 1;
        }
        writer.finish(&mut self.codes);
        self.taken += 1;
        if self.taken * 8 > self.layout.home_slots * 7 {
            self.grow();
        }
        true
    }

    /// Moves all entries to a larger table.
    #[cold]
    fn grow(&mut self) {
        let home_slots = self.layout.home_slots;
        let layout = Layout::of(
            home_slots
                + if home_slots < LARGE {
                    home_slots
                } else {
                    home_slots / 8
                },
        );
        let mut codes = vec![0; layout.bytes()];
        let mut parents = vec![
            0;
            if self.has_parents() {
                layout.slots()
            } else {
                0
            }
        ];
        let mut writer = Writer::from(&codes, 0, layout.width);
        let mut free = 0;
        for (hash, parent) in self.from(0) {
            let slot = layout.home_slot(hash).max(free);
            (free..slot).for_each(|_| writer.write(&mut codes, layout.width, 0));
            let code = layout.code(hash, slot);
            assert!(layout.span < code, "hashes are evenly distributed");
            writer.write(&mut codes, layout.width, code);
            if let Some(of_slot) = parents.get_mut(slot) {
                *of_slot = parent;
            }
            free = slot + 1;
        }
        writer.finish(&mut codes);
        (self.layout, self.codes, self.parents) = (layout, codes, parents);
    }

    /// Returns the parent tag in a slot, or 0 for an initial state or if parents are not recorded.
    #[inline]
    pub fn parent(&self, slot: usize) -> u32 {
        self.parents.get(slot).copied().unwrap_or_default()
    }

    /// Replaces the parent tag in a slot if `parent` is smaller.
    pub fn lower(&mut self, slot: usize, parent: u32) {
        if let Some(known) = self.parents.get_mut(slot) {
            *known = parent.min(*known);
        }
    }

    /// Returns whether the table records parent tags.
    pub const fn has_parents(&self) -> bool {
        !self.parents.is_empty()
    }

    /// Drops the parent tags.
    pub fn forget_parents(&mut self) {
        self.parents = Vec::new();
    }

    /// Iterates over the hashes and parent tags in sorted order, starting at a slot.
    pub fn from(&self, slot: usize) -> impl Iterator<Item = (u64, u32)> {
        (slot..self.layout.slots()).filter_map(|slot| match self.get(slot) {
            0 => None,
            code => Some((self.layout.hash(code, slot), self.parent(slot))),
        })
    }

    /// Prefetches the home slot of a hash.
    #[inline]
    pub fn touch(&self, hash: u64) -> u64 {
        self.get(self.layout.home_slot(hash))
    }

    /// Prefetches the home slot of a hash and its parent tag.
    #[inline]
    pub fn touch_all(&self, hash: u64) -> u64 {
        let slot = self.layout.home_slot(hash);
        self.get(slot) ^ u64::from(self.parent(slot))
    }

    #[cfg(test)]
    pub fn bytes(&self) -> usize {
        self.codes.capacity() + 4 * self.parents.capacity()
    }
}
