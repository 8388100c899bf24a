//! Reads the big-endian fields of keytabs and ticket caches.

use crate::kerberos::FileError;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// The size limit of a keytab, a ticket cache or a `krb5.conf`.
const MAX_FILE_BYTES: usize = 16 << 20;

/// Returns the content of a file. The limit protects against a path that names a device.
pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, FileError> {
    let mut bytes = Vec::new();
    let limit = MAX_FILE_BYTES as u64 + 1;
    let result = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    if result.map_err(|error| FileError::new(path, error))? > MAX_FILE_BYTES {
        return Err(FileError::new(path, "the file is larger than 16 MiB"));
    }
    Ok(bytes)
}

/// The remaining bytes of a file. Each method returns `None` if the file ends too early.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.take(2)?.try_into().ok().map(u16::from_be_bytes)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.take(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    /// Reads bytes that follow their 16-bit length.
    pub(crate) fn bytes16(&mut self) -> Option<&'a [u8]> {
        let length = self.u16()?;
        self.take(length.into())
    }

    /// Reads bytes that follow their 32-bit length.
    pub(crate) fn bytes32(&mut self) -> Option<&'a [u8]> {
        let length = self.u32()?;
        self.take(length as usize)
    }
}

/// Decodes a part of a principal.
pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
