//! Jute, ZooKeeper's record encoding: big-endian integers and length-prefixed values.
//!
//! The reader does not trust lengths. It never allocates more than the input can fill, and no input
//! makes it panic.
//!
//! Spec: `spec/service/service.md`.

use crate::znode::{Acl, AuthId, Data, DataRef, ErrorCode, Perms, SessionId, Stat};
use bytes::Bytes;
use keepright_types::Zxid;
use std::borrow::Cow;
use thiserror::Error;

/// The capacity that is reserved for a message. Most messages fit without another allocation.
const TYPICAL_MESSAGE_BYTES: usize = 256;

/// The reason why a record could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The input ends before the record does.
    #[error("the record ends at byte {at}, {missing} bytes too early")]
    Truncated {
        /// The length of the input in bytes.
        at: usize,
        /// The number of bytes that the current field lacks.
        missing: usize,
    },
    /// A length or a count is less than -1.
    #[error("the length {length} at byte {at} is negative")]
    NegativeLength {
        /// The byte offset of the length.
        at: usize,
        /// The invalid length.
        length: i32,
    },
    /// A required string or vector is null.
    #[error("there is no string at byte {at}")]
    Null {
        /// The byte offset of the null value.
        at: usize,
    },
    /// The input continues after the record.
    #[error("{count} bytes are left over after the record, which ends at byte {at}")]
    TrailingBytes {
        /// The byte offset at which the record ends.
        at: usize,
        /// The number of extra bytes.
        count: usize,
    },
    /// A record type, error code or other enumerated value is unknown.
    #[error("{value} at byte {at} is not {what}")]
    Unknown {
        /// The byte offset of the value.
        at: usize,
        /// The unknown value.
        value: i64,
        /// A description of the expected value, such as "an error code".
        what: &'static str,
    },
}

/// Decodes values from a byte slice, advancing through it.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    /// Returns the number of bytes that have been read.
    pub fn position(&self) -> usize {
        self.at
    }

    /// Returns the number of bytes that remain.
    #[inline]
    pub fn remaining(&self) -> usize {
        self.bytes.len() - self.at
    }

    /// Reads the next `len` bytes.
    ///
    /// # Errors
    /// Fails if fewer than `len` bytes remain.
    #[inline]
    pub fn take(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        if len > self.remaining() {
            return Err(DecodeError::Truncated {
                at: self.bytes.len(),
                missing: len - self.remaining(),
            });
        }
        let taken = &self.bytes[self.at..self.at + len];
        self.at += len;
        Ok(taken)
    }

    /// Checks that the whole input has been read.
    ///
    /// # Errors
    /// Returns [`DecodeError::TrailingBytes`] if bytes remain.
    pub fn finish(&self) -> Result<(), DecodeError> {
        match self.remaining() {
            0 => Ok(()),
            count => Err(DecodeError::TrailingBytes { at: self.at, count }),
        }
    }

    /// Returns an error that states that `value`, the integer that was just read, is not `what`.
    pub fn unknown<T: Into<i64>>(&self, value: T, what: &'static str) -> DecodeError {
        let at = self.at.saturating_sub(size_of::<T>());
        let value = value.into();
        DecodeError::Unknown { at, value, what }
    }

    /// Reads one byte as a boolean. Any value except 0 is true.
    ///
    /// # Errors
    /// Fails at the end of the input.
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.take(1)?[0] != 0)
    }

    /// Reads a big-endian 32-bit integer.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    #[inline]
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        let mut array = [0; 4];
        array.copy_from_slice(self.take(4)?);
        Ok(i32::from_be_bytes(array))
    }

    /// Reads a big-endian 64-bit integer.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    #[inline]
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        let mut array = [0; 8];
        array.copy_from_slice(self.take(8)?);
        Ok(i64::from_be_bytes(array))
    }

    /// Reads a length or a count. Null (-1) is returned as 0.
    ///
    /// # Errors
    /// Fails if the input is truncated or the value is less than -1.
    #[inline]
    pub fn length(&mut self) -> Result<usize, DecodeError> {
        Ok(self.length_or_null()?.unwrap_or(0))
    }

    /// Reads a length. Null (-1) is returned as `None`.
    pub(super) fn length_or_null(&mut self) -> Result<Option<usize>, DecodeError> {
        let at = self.at;
        match self.i32()? {
            -1 => Ok(None),
            length => match usize::try_from(length) {
                Ok(length) => Ok(Some(length)),
                Err(_) => Err(DecodeError::NegativeLength { at, length }),
            },
        }
    }

    /// Reads a buffer without copying it. Null is treated as empty.
    pub(super) fn slice(&mut self) -> Result<&'a [u8], DecodeError> {
        let len = self.length()?;
        self.take(len)
    }

    /// Reads a buffer, treating null as empty. The bytes are copied, so they do not keep the whole
    /// message in memory.
    ///
    /// # Errors
    /// Fails if the input is truncated or the length is invalid.
    #[inline]
    pub fn buffer(&mut self) -> Result<Bytes, DecodeError> {
        Ok(Bytes::copy_from_slice(self.slice()?))
    }

    /// Reads the data of a znode, which is a buffer that may be null.
    ///
    /// # Errors
    /// Fails if the input is truncated or the length is invalid.
    pub fn data(&mut self) -> Result<Data, DecodeError> {
        match self.length_or_null()? {
            Some(len) => Ok(Bytes::copy_from_slice(self.take(len)?).into()),
            None => Ok(Data::NULL),
        }
    }

    /// Reads a string, treating null as empty. As in ZooKeeper, invalid UTF-8 becomes U+FFFD, which
    /// no valid path contains.
    ///
    /// # Errors
    /// Fails if the input is truncated or the length is invalid.
    pub fn string(&mut self) -> Result<String, DecodeError> {
        Ok(text(self.slice()?).into_owned())
    }

    /// Reads a string like [`Self::string`], but returns `None` for null.
    ///
    /// # Errors
    /// Fails if the input is truncated or the length is invalid.
    pub fn string_or_null(&mut self) -> Result<Option<String>, DecodeError> {
        let is_null = self.clone().length_or_null()?.is_none();
        let text = self.string()?;
        Ok((!is_null).then_some(text))
    }

    /// Reads a string that must not be null.
    ///
    /// # Errors
    /// Fails if the string is null, the input is truncated or the length is invalid.
    pub fn some_string(&mut self) -> Result<String, DecodeError> {
        let at = self.at;
        self.string_or_null()?.ok_or(DecodeError::Null { at })
    }

    /// Reads a vector by calling `item` for each element. Null is returned as an empty vector.
    ///
    /// # Errors
    /// Fails if the count is invalid or `item` fails.
    pub fn vector<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.length()?;
        // Every element occupies at least 4 bytes.
        let mut items = Vec::with_capacity(count.min(self.remaining() / 4));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads a vector of strings, treating null as empty.
    pub(super) fn strings(&mut self) -> Result<Vec<String>, DecodeError> {
        self.vector(Self::string)
    }

    /// Reads a vector of strings.
    ///
    /// # Errors
    /// Fails if the vector or one of its strings is null or malformed.
    pub fn some_strings(&mut self) -> Result<Vec<String>, DecodeError> {
        let at = self.at;
        let count = self.clone().length_or_null()?;
        count.ok_or(DecodeError::Null { at })?;
        self.vector(Self::some_string)
    }

    /// Reads a zxid.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    #[inline]
    pub fn zxid(&mut self) -> Result<Zxid, DecodeError> {
        Ok(Zxid(self.i64()? as u64))
    }

    /// Reads a session id.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    #[inline]
    pub fn session(&mut self) -> Result<SessionId, DecodeError> {
        Ok(SessionId(self.i64()?))
    }

    /// Reads an error code. Success (0) is returned as `None`.
    ///
    /// # Errors
    /// Fails if the input is truncated or the code is unknown.
    pub fn error(&mut self) -> Result<Option<ErrorCode>, DecodeError> {
        match self.i32()? {
            0 => Ok(None),
            code => ErrorCode::from_code(code)
                .map(Some)
                .ok_or_else(|| self.unknown(code, "an error code")),
        }
    }

    /// Reads an access control list.
    ///
    /// # Errors
    /// Fails if the input is truncated or a length is invalid.
    pub fn acl(&mut self) -> Result<Vec<Acl>, DecodeError> {
        self.vector(Self::acl_entry)
    }

    /// Reads one entry of an access control list.
    pub(super) fn acl_entry(&mut self) -> Result<Acl, DecodeError> {
        let perms = Perms(self.i32()?);
        let who = AuthId::new(self.string()?, text_with_surrogates(self.slice()?));
        Ok(Acl { perms, who })
    }

    /// Reads the stat of a znode.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    pub fn stat(&mut self) -> Result<Stat, DecodeError> {
        Ok(Stat {
            czxid: self.zxid()?,
            mzxid: self.zxid()?,
            ctime: self.i64()?,
            mtime: self.i64()?,
            version: self.i32()?,
            cversion: self.i32()?,
            aversion: self.i32()?,
            ephemeral_owner: self.session()?,
            data_length: self.i32()?,
            num_children: self.i32()?,
            pzxid: self.zxid()?,
        })
    }
}

/// Encodes values into a growing buffer. The methods that write return `self` for chaining.
#[derive(Clone, Debug, Default)]
pub struct Writer {
    bytes: Vec<u8>,
}

impl Writer {
    /// Creates an empty writer.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a writer that appends to `bytes`.
    pub fn after(bytes: Vec<u8>) -> Self {
        Self { bytes }
    }

    /// Starts a message, which is a record with a four-byte length prefix. Finish it with
    /// [`Self::into_message`].
    pub fn message() -> Self {
        Self::message_of(TYPICAL_MESSAGE_BYTES)
    }

    /// Like [`Self::message`], but reserves `size` bytes.
    pub fn message_of(size: usize) -> Self {
        let mut bytes = Vec::with_capacity(size);
        bytes.extend_from_slice(&[0; 4]);
        Self { bytes }
    }

    /// Appends a length prefix to `bytes`, followed by everything that `content` writes.
    pub(super) fn append_message(bytes: &mut Vec<u8>, content: impl FnOnce(&mut Self)) {
        bytes.reserve(TYPICAL_MESSAGE_BYTES);
        let start = bytes.len();
        let mut writer = Self::after(std::mem::take(bytes));
        content(writer.i32(0));
        *bytes = writer.bytes;
        let length = as_length(bytes.len() - start - 4);
        bytes[start..start + 4].copy_from_slice(&length.to_be_bytes());
    }

    /// Returns the encoded bytes.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Fills in the length prefix that [`Self::message`] reserved, and returns the message.
    pub fn into_message(mut self) -> Vec<u8> {
        let length = as_length(self.bytes.len().saturating_sub(4));
        self.bytes[..4].copy_from_slice(&length.to_be_bytes());
        self.bytes
    }

    /// Returns the bytes that have been written so far.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Discards the written bytes and keeps the allocation.
    pub fn clear(&mut self) {
        self.bytes.clear();
    }

    /// Writes a boolean as one byte.
    pub fn bool(&mut self, value: bool) -> &mut Self {
        self.u8(value.into())
    }

    /// Writes one byte.
    #[inline]
    pub fn u8(&mut self, value: u8) -> &mut Self {
        self.bytes.push(value);
        self
    }

    /// Writes a big-endian 32-bit integer.
    #[inline]
    pub fn i32(&mut self, value: i32) -> &mut Self {
        self.bytes.extend_from_slice(&value.to_be_bytes());
        self
    }

    /// Writes a big-endian 64-bit integer.
    #[inline]
    pub fn i64(&mut self, value: i64) -> &mut Self {
        self.bytes.extend_from_slice(&value.to_be_bytes());
        self
    }

    /// Writes a length or a count.
    #[inline]
    pub fn length(&mut self, length: usize) -> &mut Self {
        self.i32(as_length(length))
    }

    /// Writes a buffer with its length.
    #[inline]
    pub fn buffer(&mut self, value: &[u8]) -> &mut Self {
        self.length(value.len());
        self.bytes.extend_from_slice(value);
        self
    }

    /// Writes the data of a znode: a buffer, or the length -1 for null.
    pub fn data<'a>(&mut self, value: impl Into<DataRef<'a>>) -> &mut Self {
        match value.into() {
            DataRef::Null => self.null(),
            data => self.buffer(&data),
        }
    }

    /// Writes a null string or buffer.
    pub fn null(&mut self) -> &mut Self {
        self.i32(-1)
    }

    /// Writes a string with its length in bytes.
    pub fn string(&mut self, value: &str) -> &mut Self {
        self.buffer(value.as_bytes())
    }

    /// Writes the number of elements, and then calls `item` for each element.
    pub fn vector<T>(
        &mut self,
        items: &[T],
        item: impl for<'w> FnMut(&'w mut Self, &T) -> &'w mut Self,
    ) -> &mut Self {
        items.iter().fold(self.length(items.len()), item)
    }

    /// Writes a vector of strings.
    pub fn strings(&mut self, items: &[String]) -> &mut Self {
        self.buffers(items.iter().map(String::as_bytes))
    }

    /// Writes a vector of buffers or strings whose number is not known in advance.
    pub fn buffers<'a>(&mut self, items: impl Iterator<Item = &'a [u8]>) -> &mut Self {
        let start = self.bytes.len();
        self.length(0);
        let count = items.fold(0, |count, item| {
            self.buffer(item);
            count + 1
        });
        self.bytes[start..start + 4].copy_from_slice(&as_length(count).to_be_bytes());
        self
    }

    /// Writes a zxid.
    #[inline]
    pub fn zxid(&mut self, zxid: Zxid) -> &mut Self {
        self.i64(zxid.0 as i64)
    }

    /// Writes a session id.
    #[inline]
    pub fn session(&mut self, session: SessionId) -> &mut Self {
        self.i64(session.0)
    }

    /// Writes an error code, or 0 (success) for `None`.
    pub fn error(&mut self, error: Option<ErrorCode>) -> &mut Self {
        self.i32(error.map_or(0, ErrorCode::code))
    }

    /// Writes the header that precedes each operation of a multi, and each of its results.
    pub(super) fn multi_header(&mut self, opcode: i32, error: i32) -> &mut Self {
        self.i32(opcode).bool(false).i32(error)
    }

    /// Writes the header of a successful result of a multi.
    pub(super) fn success(&mut self, opcode: i32) -> &mut Self {
        self.multi_header(opcode, 0)
    }

    /// Writes the header that ends the operations or the results of a multi.
    pub(super) fn end_multi(&mut self) -> &mut Self {
        self.i32(-1).bool(true).i32(-1)
    }

    /// Writes an access control list.
    pub fn acl(&mut self, acl: &[Acl]) -> &mut Self {
        self.vector(acl, |writer, Acl { perms, who }| {
            writer.i32(perms.0).string(&who.scheme).string(&who.id)
        })
    }

    /// Writes the stat of a znode.
    pub fn stat(&mut self, stat: &Stat) -> &mut Self {
        self.zxid(stat.czxid)
            .zxid(stat.mzxid)
            .i64(stat.ctime)
            .i64(stat.mtime)
            .i32(stat.version)
            .i32(stat.cversion)
            .i32(stat.aversion)
            .session(stat.ephemeral_owner)
            .i32(stat.data_length)
            .i32(stat.num_children)
            .zxid(stat.pzxid)
    }
}

/// Converts bytes to text and replaces invalid UTF-8 with U+FFFD. It validates first, because that
/// is much faster than a lossy conversion.
pub fn text(bytes: &[u8]) -> Cow<'_, str> {
    str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::from)
}

/// Like [`text`], but also accepts Java's jute encoding of a character above U+FFFF: two UTF-16
/// surrogates of three bytes each (CESU-8). ZooKeeper cannot read this form back (D188).
fn text_with_surrogates(bytes: &[u8]) -> String {
    let mut converted = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    while let [byte, others @ ..] = rest {
        if let Some((pair, after)) = rest.split_first_chunk()
            && let Some(character) = surrogate_pair(*pair)
        {
            converted.extend(character.encode_utf8(&mut [0; 4]).as_bytes());
            rest = after;
        } else {
            converted.push(*byte);
            rest = others;
        }
    }
    String::from_utf8(converted).unwrap_or_else(|error| text(error.as_bytes()).into_owned())
}

/// Decodes a high surrogate that is followed by a low surrogate. Each contributes ten bits.
fn surrogate_pair(bytes: [u8; 6]) -> Option<char> {
    let bits = |upper: u8, lower: u8| u32::from(upper & 0x0f) << 6 | u32::from(lower & 0x3f);
    match bytes {
        [
            0xed,
            a @ 0xa0..=0xaf,
            b @ 0x80..=0xbf,
            0xed,
            c @ 0xb0..=0xbf,
            d @ 0x80..=0xbf,
        ] => char::from_u32(0x1_0000 + (bits(a, b) << 10 | bits(c, d))),
        _ => None,
    }
}

/// Converts a length for the wire. The server limits requests to a few megabytes, so records stay
/// far below the encoding's limit of 2 GiB.
fn as_length(length: usize) -> i32 {
    i32::try_from(length).expect("a record of less than 2 GiB")
}
