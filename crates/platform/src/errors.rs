//! The errors of the operating system for which [`io::ErrorKind`] has no value.

use std::io;

/// A class of errors.
#[derive(Clone, Copy, Debug)]
pub enum OsError {
    /// The device could not read or write a block.
    Device,
    /// The file system has found corrupt data, usually by a checksum.
    Corrupt,
    /// The process or the system cannot open another file.
    TooManyFiles,
}

impl OsError {
    /// Returns whether `error` belongs to this class.
    pub fn matches(self, error: &io::Error) -> bool {
        let code = error.raw_os_error();
        code.is_some_and(|code| self.codes().contains(&code))
    }

    #[cfg(unix)]
    fn codes(self) -> &'static [i32] {
        use libc::{EBADMSG, EILSEQ, EIO, EMFILE, ENFILE};
        match self {
            Self::Device => &[EIO],
            Self::Corrupt => &[EBADMSG, EILSEQ],
            Self::TooManyFiles => &[EMFILE, ENFILE],
        }
    }

    #[cfg(windows)]
    fn codes(self) -> &'static [i32] {
        use windows_sys::Win32::Foundation as code;
        match self {
            Self::Device => &[
                code::ERROR_IO_DEVICE as i32,
                code::ERROR_CRC as i32,
                code::ERROR_SECTOR_NOT_FOUND as i32,
                code::ERROR_READ_FAULT as i32,
                code::ERROR_WRITE_FAULT as i32,
            ],
            Self::Corrupt => &[
                code::ERROR_DATA_CHECKSUM_ERROR as i32,
                code::ERROR_FILE_CORRUPT as i32,
            ],
            Self::TooManyFiles => &[code::ERROR_TOO_MANY_OPEN_FILES as i32],
        }
    }
}

impl From<OsError> for io::Error {
    fn from(class: OsError) -> Self {
        Self::from_raw_os_error(class.codes()[0])
    }
}
