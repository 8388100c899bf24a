//! Some short pieces of bytes as one, where each piece alone would cost more than a copy.
//!
//! Spec: `spec/5-service.md`, "The tree". What it must never do: allocate where the pieces are those of a usual znode.

/// Most znodes are shorter, path and all.
pub(super) const USUAL: usize = 256;

/// Hands on what the pieces are together. Up to `ROOM` bytes need no allocation.
pub(super) fn join<const ROOM: usize, R>(pieces: &[&[u8]], take: impl FnOnce(&[u8]) -> R) -> R {
    let mut joined = [0; ROOM];
    let mut end = 0;
    for piece in pieces {
        let start = end;
        end += piece.len();
        match joined.get_mut(start..end) {
            Some(place) => place.copy_from_slice(piece),
            None => return take(&pieces.concat()),
        }
    }
    take(&joined[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_joined_however_long_they_are() {
        for length in [0, 1, USUAL - 3, USUAL - 2, USUAL - 1, 3 * USUAL] {
            let long = vec![7; length];
            let joined = join::<USUAL, _>(&[b"a", &long, b"", b"b"], <[u8]>::to_vec);
            assert_eq!(joined, [b"a", &*long, b"b"].concat());
        }
    }
}
