//! Sealed datagrams: encrypted, and known to come from who has the other half of the keys.
//!
//! Spec: `spec/6-server.md`, "Strangers". What it must never do: use a number twice under one key, or open a datagram twice.
//!
//! `S`, the receiver's index of the channel (`u32`), the datagram's number (`u64`), and the encrypted datagram with 16 bytes that prove
//! all of it. The number is the nonce of AES-256-GCM; each direction of a channel has a key of its own.

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub(super) const MARK: u8 = b'S';
/// The bytes of a key.
pub(super) const KEY: usize = 32;
/// Bytes before the encrypted ones.
const HEAD: usize = 13;
/// Seals what goes to a peer.
#[derive(Debug)]
pub struct Sealer {
    key: LessSafeKey,
    /// The peer's index of the channel.
    index: u32,
    next: AtomicU64,
}

impl Sealer {
    pub(super) fn new(key: &[u8; KEY], index: u32) -> Self {
        Self {
            key: aead(key),
            index,
            next: AtomicU64::new(0),
        }
    }

    /// Writes the sealed datagram over `sealed`.
    pub fn seal(&self, datagram: &[u8], sealed: &mut Vec<u8>) {
        let number = self.next.fetch_add(1, Relaxed);
        let mut head = [MARK; HEAD];
        head[1..5].copy_from_slice(&self.index.to_be_bytes());
        head[5..].copy_from_slice(&number.to_be_bytes());
        sealed.clear();
        sealed.extend(head);
        sealed.extend(datagram);
        let content = &mut sealed[HEAD..];
        let tag = self
            .key
            .seal_in_place_separate_tag(nonce(number), Aad::from(head), content);
        // It fails for more than 64 GB.
        sealed.extend(tag.expect("a datagram is short").as_ref());
    }
}

/// Opens what comes from a peer.
#[derive(Debug)]
pub(super) struct Opener {
    key: LessSafeKey,
    window: Window,
}

impl Opener {
    pub(super) fn new(key: &[u8; KEY]) -> Self {
        Self {
            key: aead(key),
            window: Window::default(),
        }
    }

    /// Writes the datagram over `opened`; `false` if the peer has not sealed it, or it has come before.
    pub(super) fn open(&mut self, sealed: &[u8], opened: &mut Vec<u8>) -> bool {
        let Some((head, content)) = sealed.split_first_chunk::<HEAD>() else {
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
        length.is_ok() && self.window.takes(number)
    }
}

/// The index of the channel by which this datagram is to be opened.
pub(super) fn index(sealed: &[u8]) -> Option<u32> {
    let index = sealed.get(1..5)?.first_chunk()?;
    Some(u32::from_be_bytes(*index))
}

fn aead(key: &[u8; KEY]) -> LessSafeKey {
    let key = UnboundKey::new(&AES_256_GCM, key);
    LessSafeKey::new(key.expect("a key of this algorithm has 32 bytes"))
}

fn nonce(number: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

const BLOCKS: u64 = 64;
/// So many numbers below the highest one are told apart; those below are refused (RFC 6479).
const SPAN: u64 = (BLOCKS - 1) * 64;

/// Which numbers have come.
#[derive(Debug)]
struct Window {
    /// The number after the highest that has come.
    next: u64,
    /// A bit for each of the latest numbers.
    seen: [u64; BLOCKS as usize],
}

impl Default for Window {
    fn default() -> Self {
        Self {
            next: 0,
            seen: [0; BLOCKS as usize],
        }
    }
}

impl Window {
    /// Notes a number; `false` if it has come before, or is too old to tell.
    fn takes(&mut self, number: u64) -> bool {
        if number.saturating_add(SPAN) < self.next {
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
        let (sealer, mut opener) = (Sealer::new(&[7; KEY], 3), Opener::new(&[7; KEY]));
        let (mut sealed, mut opened) = (Vec::new(), Vec::new());
        let mut encrypted = || {
            sealer.seal(b"hello", &mut sealed);
            assert!(opener.open(&sealed, &mut opened));
            sealed[HEAD..][..5].to_vec()
        };
        assert_ne!(encrypted(), encrypted());
    }

    proptest! {
        #[test]
        fn each_number_is_taken_once_unless_it_is_too_old(steps in prop::collection::vec((any::<bool>(), 0..5000u64), 1..500)) {
            let (mut window, mut taken, mut next) = (Window::default(), BTreeSet::new(), 0);
            for (is_ahead, distance) in steps {
                let number = if is_ahead { next + distance } else { next.saturating_sub(distance) };
                let is_young = number + SPAN >= next;
                prop_assert_eq!(window.takes(number), is_young && taken.insert(number), "{}", number);
                next = next.max(number + 1);
            }
        }

        #[test]
        fn what_was_sealed_is_opened_once_and_nothing_else_is(datagram in prop::collection::vec(any::<u8>(), 0..99), at: prop::sample::Index, bit in 0..8u32) {
            let key = [7; KEY];
            let (sealer, mut opener) = (Sealer::new(&key, 3), Opener::new(&key));
            let (mut sealed, mut opened) = (Vec::new(), Vec::new());
            sealer.seal(&datagram, &mut sealed);
            prop_assert_eq!(sealed.len(), datagram.len() + HEAD + 16);
            prop_assert_eq!(index(&sealed), Some(3));
            let mut changed = sealed.clone();
            changed[at.index(sealed.len())] ^= 1u8 << bit;
            prop_assert!(!opener.open(&changed, &mut opened));
            prop_assert!(!opener.open(&sealed[..sealed.len() - 1], &mut opened));
            prop_assert!(opener.open(&sealed, &mut opened));
            prop_assert_eq!(&opened, &datagram);
            prop_assert!(!opener.open(&sealed, &mut opened), "it comes again");
            prop_assert!(!Opener::new(&[8; KEY]).open(&sealed, &mut opened), "another key");
        }
    }
}
