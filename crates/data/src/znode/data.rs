//! The data of a znode.
//!
//! Null data and empty data are different values, because ZooKeeper returns whichever of the two
//! the client stored.
//!
//! Spec: `spec/service/service.md`.

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt;
use std::ops::Deref;

/// The data of a znode: bytes or null. Null is not equal to empty data, but it dereferences to an
/// empty slice. The default is empty data, which ZooKeeper's built-in znodes have.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Data(Option<Bytes>);

impl Data {
    /// Null data, which is different from empty data.
    pub const NULL: Self = Self(None);

    /// Returns whether the data is null. Empty data is not null.
    pub fn is_null(&self) -> bool {
        self.0.is_none()
    }
}

impl Default for Data {
    fn default() -> Self {
        Self(Some(Bytes::new()))
    }
}

impl Deref for Data {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }
}

impl fmt::Debug for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(bytes) => write!(f, "{bytes:?}"),
            None => write!(f, "null"),
        }
    }
}

impl From<Bytes> for Data {
    fn from(bytes: Bytes) -> Self {
        Self(Some(bytes))
    }
}

impl From<Vec<u8>> for Data {
    fn from(bytes: Vec<u8>) -> Self {
        Bytes::from(bytes).into()
    }
}

impl From<&'static [u8]> for Data {
    fn from(bytes: &'static [u8]) -> Self {
        Bytes::from_static(bytes).into()
    }
}

/// Data that is borrowed from a znode or a transaction. The default is empty data.
#[derive(Clone, Copy)]
pub enum DataRef<'a> {
    /// Null data.
    Null,
    /// A plain slice. Converting it to [`Data`] copies the bytes.
    Bytes(&'a [u8]),
    /// A reference-counted buffer. Converting it to [`Data`] does not copy the bytes.
    Shared(&'a Bytes),
}

impl<'a> DataRef<'a> {
    /// Returns whether the data is null. Empty data is not null.
    pub fn is_null(self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns the bytes. Null data yields an empty slice.
    pub fn bytes(self) -> &'a [u8] {
        match self {
            Self::Null => &[],
            Self::Bytes(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }
}

impl Default for DataRef<'_> {
    fn default() -> Self {
        Self::Bytes(&[])
    }
}

impl Deref for DataRef<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.bytes()
    }
}

impl PartialEq for DataRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.is_null() == other.is_null() && self.bytes() == other.bytes()
    }
}

impl Eq for DataRef<'_> {}

impl fmt::Debug for DataRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Data::from(*self).fmt(f)
    }
}

/// Serializes in the same format as [`Data`].
impl Serialize for DataRef<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Data::from(*self).serialize(serializer)
    }
}

impl<'a> From<&'a Data> for DataRef<'a> {
    fn from(data: &'a Data) -> Self {
        data.0.as_ref().map_or(Self::Null, Self::Shared)
    }
}

impl<'a> From<&'a [u8]> for DataRef<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self::Bytes(bytes)
    }
}

impl From<DataRef<'_>> for Data {
    fn from(data: DataRef<'_>) -> Self {
        Self(match data {
            DataRef::Null => None,
            DataRef::Bytes(bytes) => Some(Bytes::copy_from_slice(bytes)),
            DataRef::Shared(bytes) => Some(bytes.clone()),
        })
    }
}
