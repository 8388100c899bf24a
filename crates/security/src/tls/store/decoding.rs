//! Helpers that the readers of all key store formats share.

use crate::tls::error::StoreProblem;
use der::asn1::AnyRef;
use der::{Decode, SliceReader};
use der::{Reader, Tagged};

/// Decodes a DER value whose type copies its fields. The crate `der` allocates the declared length
/// of such a field before it reads it, so this function first checks all lengths.
pub(super) fn decode<'a, T: Decode<'a>>(bytes: &'a [u8]) -> der::Result<T> {
    let mut unchecked = vec![bytes];
    while let Some(values) = unchecked.pop() {
        let mut reader = SliceReader::new(values)?;
        while !reader.is_finished() {
            let value: AnyRef = reader.decode()?;
            unchecked.extend(value.tag().is_constructed().then(|| value.value()));
        }
    }
    T::from_der(bytes)
}

pub(super) fn non_empty<T>(items: Vec<T>, problem: StoreProblem) -> Result<Vec<T>, StoreProblem> {
    Some(items).filter(|it| !it.is_empty()).ok_or(problem)
}

/// Encodes a password as UTF-16 with the high byte first, as JKS and PKCS #12 do.
pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
