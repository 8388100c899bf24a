//! Packs several byte strings into one fuzz input. Any byte sequence can be split into pieces.

/// The size of a piece's length prefix.
const HEAD: usize = 2;

/// Joins pieces into one input, and truncates each to 65,535 bytes.
pub fn join<P: AsRef<[u8]>>(pieces: impl IntoIterator<Item = P>) -> Vec<u8> {
    let mut joined = Vec::new();
    for piece in pieces {
        let piece = piece.as_ref();
        let length = u16::try_from(piece.len()).unwrap_or(u16::MAX);
        joined.extend(length.to_le_bytes());
        joined.extend(&piece[..length.into()]);
    }
    joined
}

/// Splits an input into its pieces.
pub fn split(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (head, rest) = bytes.split_first_chunk::<HEAD>()?;
        let length = usize::from(u16::from_le_bytes(*head)).min(rest.len());
        let (piece, rest) = rest.split_at(length);
        bytes = rest;
        Some(piece)
    })
}

#[test]
fn split_reverses_join() {
    let pieces = [&b"one"[..], b"", b"other"];
    let joined = join(pieces);
    assert!(split(&joined).eq(pieces));
}
