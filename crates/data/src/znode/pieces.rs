//! Concatenates short byte slices on the stack, without an allocation for a typical znode.
//!
//! Spec: `spec/service/service.md`.

/// The size of the stack buffer. Most znodes are smaller, including their path.
pub(super) const TYPICAL_BYTES: usize = 256;

/// Calls `take` with the concatenated pieces. It allocates only if they exceed `STACK_BYTES` bytes.
#[inline(always)] // The number of pieces, and some of their lengths, are then constants.
pub(super) fn join<const STACK_BYTES: usize, R>(
    pieces: &[&[u8]],
    take: impl FnOnce(&[u8]) -> R,
) -> R {
    let mut joined = [0; STACK_BYTES];
    let mut end = 0;
    for piece in pieces {
        let start = end;
        end += piece.len();
        match joined.get_mut(start..end) {
            Some(target) => target.copy_from_slice(piece),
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
        for length in [
            0,
            1,
            TYPICAL_BYTES - 3,
            TYPICAL_BYTES - 2,
            TYPICAL_BYTES - 1,
            3 * TYPICAL_BYTES,
        ] {
            let long = vec![7; length];
            let joined = join::<TYPICAL_BYTES, _>(&[b"a", &long, b"", b"b"], <[u8]>::to_vec);
            assert_eq!(joined, [b"a", &*long, b"b"].concat());
        }
    }
}
