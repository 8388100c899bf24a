//! Encrypts and authenticates datagrams with AES-256-GCM.
//!
//! A sealed datagram consists of `S`, the receiver's channel index (`u32`), a sequence number
//! (`u64`), the ciphertext, and a 16-byte tag that authenticates all of it.
//!
//! The sequence number is the nonce. Each direction of a channel has its own key, so a nonce is
//! never reused. A replay window ensures that no datagram is accepted twice.
//!
//! Spec: `spec/6-server.md`.

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub(super) const MAGIC: u8 = b'S';
/// The length of a key.
pub(super) const KEY_BYTES: usize = 32;
/// The size of the header before the ciphertext.
const HEADER_BYTES: usize = 13;
/// Encrypts the datagrams for one peer.
#[derive(Debug)]
pub struct Sealer {
    key: LessSafeKey,
    /// The peer's index for the channel.
    index: u32,
    next: AtomicU64,
}

impl Sealer {
    pub(super) fn new(key: &[u8; KEY_BYTES], index: u32) -> Self {
        Self {
            key: aead(key),
            index,
            next: AtomicU64::new(0),
        }
    }

    /// Encrypts `datagram`. The result replaces the content of `sealed`.
    pub fn seal(&self, datagram: &[u8], sealed: &mut Vec<u8>) {
        let number = self.next.fetch_add(1, Relaxed);
        let mut head = [MAGIC; HEADER_BYTES];
        head[1..5].copy_from_slice(&self.index.to_be_bytes());
        head[5..].copy_from_slice(&number.to_be_bytes());
        sealed.clear();
        sealed.extend(head);
        sealed.extend(datagram);
        let content = &mut sealed[HEADER_BYTES..];
        let tag = self
            .key
            .seal_in_place_separate_tag(nonce(number), Aad::from(head), content);
        // Encryption fails only for more than 64 GB.
        sealed.extend(tag.expect("a datagram is short").as_ref());
    }
}

/// Decrypts the datagrams from one peer.
#[derive(Debug)]
pub(super) struct Opener {
    key: LessSafeKey,
    window: ReplayWindow,
}

impl Opener {
    pub(super) fn new(key: &[u8; KEY_BYTES]) -> Self {
        Self {
            key: aead(key),
            window: ReplayWindow::default(),
        }
    }

    /// Decrypts a datagram into `opened`. Returns `false` if it is not authentic or is a replay.
    pub(super) fn open(&mut self, sealed: &[u8], opened: &mut Vec<u8>) -> bool {
        let Some((head, content)) = sealed.split_first_chunk::<HEADER_BYTES>() else {
            return false;
        };
        let [.., a, b, c, d, e, f, g, h] = *head;
        let number = u64::from_be_bytes([a, b, c, d, e, f, g, h]);
        opened.clear();
        opened.extend(content);
        let length = self
            .key
            .open_in_place(nonce(number), Aad::from(head), opened)
            .map(|plain| plain.len());
        opened.truncate(length.unwrap_or(0));
        length.is_ok() && self.window.accept(number)
    }
}

/// Returns the channel index in the header of a sealed datagram.
pub(super) fn index(sealed: &[u8]) -> Option<u32> {
    let index = sealed.get(1..5)?.first_chunk()?;
    Some(u32::from_be_bytes(*index))
}

fn aead(key: &[u8; KEY_BYTES]) -> LessSafeKey {
    let key = UnboundKey::new(&AES_256_GCM, key);
    LessSafeKey::new(key.expect("a key of this algorithm has 32 bytes"))
}

fn nonce(number: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

const BLOCKS: u64 = 64;
/// The size of the replay window. Sequence numbers further below the highest one are rejected (RFC
/// 6479).
const WINDOW_SIZE: u64 = (BLOCKS - 1) * 64;

/// The replay window, which records the received sequence numbers.
#[derive(Debug)]
struct ReplayWindow {
    /// The sequence number after the highest one received.
    next: u64,
    /// A bitmap of the most recent sequence numbers.
    seen: [u64; BLOCKS as usize],
}

impl Default for ReplayWindow {
    fn default() -> Self {
        Self {
            next: 0,
            seen: [0; BLOCKS as usize],
        }
    }
}

impl ReplayWindow {
    /// Records a sequence number. Returns `false` if it is a duplicate or is below the window.
    fn accept(&mut self, number: u64) -> bool {
        if number.saturating_add(WINDOW_SIZE) < self.next {
            return false;
        }
        let block = number / 64;
        if number >= self.next {
            let last = self.next.saturating_sub(1) / 64;
            let begun = (last + 1..=block).take(BLOCKS as usize);
            begun.for_each(|block| self.seen[(block % BLOCKS) as usize] = 0);
            self.next = number.saturating_add(1);
        }
        let seen = &mut self.seen[(block % BLOCKS) as usize];
        let bit = 1 << (number % 64);
        let is_new = *seen & bit == 0;
        *seen |= bit;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn the_same_bytes_are_encrypted_differently_each_time() {
        let (sealer, mut opener) = (
            Sealer::new(&[7; KEY_BYTES], 3),
            Opener::new(&[7; KEY_BYTES]),
        );
        let (mut sealed, mut opened) = (Vec::new(), Vec::new());
        let mut encrypted = || {
            sealer.seal(b"hello", &mut sealed);
            assert!(opener.open(&sealed, &mut opened));
            sealed[HEADER_BYTES..][..5].to_vec()
        };
        assert_ne!(encrypted(), encrypted());
    }

    proptest! {
        #[test]
        fn each_number_is_accepted_once_unless_it_is_too_old(steps in prop::collection::vec((any::<bool>(), 0..5000u64), 1..500)) {
            let (mut window, mut taken, mut next) = (ReplayWindow::default(), BTreeSet::new(), 0);
            for (is_ahead, distance) in steps {
                let number = if is_ahead { next + distance } else { next.saturating_sub(distance) };
                let is_young = number + WINDOW_SIZE >= next;
                prop_assert_eq!(window.accept(number), is_young && taken.insert(number), "{}", number);
                next = next.max(number + 1);
            }
        }

        #[test]
        fn only_unmodified_datagrams_are_opened_and_only_once(datagram in prop::collection::vec(any::<u8>(), 0..99), at: prop::sample::Index, bit in 0..8u32) {
            let key = [7; KEY_BYTES];
            let (sealer, mut opener) = (Sealer::new(&key, 3), Opener::new(&key));
            let (mut sealed, mut opened) = (Vec::new(), Vec::new());
            sealer.seal(&datagram, &mut sealed);
            prop_assert_eq!(sealed.len(), datagram.len() + HEADER_BYTES + 16);
            prop_assert_eq!(index(&sealed), Some(3));
            let mut changed = sealed.clone();
            changed[at.index(sealed.len())] ^= 1u8 << bit;
            prop_assert!(!opener.open(&changed, &mut opened));
            prop_assert!(!opener.open(&sealed[..sealed.len() - 1], &mut opened));
            prop_assert!(opener.open(&sealed, &mut opened));
            prop_assert_eq!(&opened, &datagram);
            prop_assert!(!opener.open(&sealed, &mut opened), "a replay");
            prop_assert!(!Opener::new(&[8; KEY_BYTES]).open(&sealed, &mut opened), "another key");
        }
    }
}
