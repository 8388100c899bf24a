//! Files in Zstandard's seekable format, which allows a read at any offset.
//!
//! The command `zstd -d` also reads them.
//!
//! Spec: `spec/server/history.md`.

use crate::disk::files::ReadAt;
use std::cell::RefCell;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use zeekstd::{Decoder, EncodeOptions, FrameSizePolicy};

const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// The uncompressed size of a frame. A reader holds one frame, and corruption destroys one.
const FRAME_BYTES: usize = 1 << 20;
/// Zstandard's default level.
const LEVEL: i32 = 3;

/// Compresses `input` into `out`. Calls `after_frame` between the frames, which may fail.
pub(crate) fn compress(
    input: &mut dyn Read,
    out: &mut dyn Write,
    after_frame: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<()> {
    let options = EncodeOptions::new()
        .compression_level(LEVEL)
        .checksum_flag(true)
        .frame_size_policy(FrameSizePolicy::Uncompressed(FRAME_BYTES as u32));
    let mut encoder = options.into_encoder(out).map_err(io::Error::other)?;
    while io::copy(&mut input.take(FRAME_BYTES as u64), &mut encoder)? > 0 {
        after_frame()?;
    }
    encoder.finish().map(drop).map_err(io::Error::other)
}

/// Returns whether a file starts like a compressed one.
pub(crate) fn is_compressed(file: &ReadAt) -> io::Result<bool> {
    let mut start = [0; MAGIC.len()];
    Ok(file(&mut start, 0)? == MAGIC.len() && start == MAGIC)
}

/// Returns the content of a compressed file of `length` bytes, and the length of that content. A
/// read of a corrupt frame fails like that of a bad sector.
pub(crate) fn open(file: ReadAt, length: usize) -> io::Result<(ReadAt, usize)> {
    let source = Source {
        file,
        length,
        offset: 0,
    };
    let decoder = Decoder::new(source).map_err(io::Error::other)?;
    let length = decoder.seek_table().size_decomp() as usize;
    let frames = RefCell::new(Frames {
        decoder,
        start: None,
        bytes: Vec::new(),
    });
    let read = move |bytes: &mut [u8], offset: usize| {
        if offset >= length {
            return Ok(0);
        }
        let mut frames = frames.borrow_mut();
        let frame = frames.get(offset - offset % FRAME_BYTES)?;
        let mut rest = frame.get(offset % FRAME_BYTES..).unwrap_or_default();
        rest.read(bytes)
    };
    Ok((Box::new(read), length))
}

/// A decoder, and the frame that it has read last.
struct Frames {
    decoder: Decoder<'static, Source>,
    start: Option<usize>,
    bytes: Vec<u8>,
}

impl Frames {
    fn get(&mut self, start: usize) -> io::Result<&[u8]> {
        if self.start.take() != Some(start) {
            self.bytes.clear();
            self.decoder.reset();
            self.decoder.seek(SeekFrom::Start(start as u64))?;
            let mut frame = (&mut self.decoder).take(FRAME_BYTES as u64);
            frame.read_to_end(&mut self.bytes)?;
        }
        self.start = Some(start);
        Ok(&self.bytes)
    }
}

/// A compressed file. Its end is an error, because the decoder would otherwise keep reading a file
/// that a purge has shortened.
struct Source {
    file: ReadAt,
    length: usize,
    offset: usize,
}

impl Read for Source {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = (self.file)(bytes, self.offset)?;
        if count == 0 && !bytes.is_empty() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.offset += count;
        Ok(count)
    }
}

impl Seek for Source {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let offset = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::End(distance) => (self.length as u64).checked_add_signed(distance),
            SeekFrom::Current(distance) => (self.offset as u64).checked_add_signed(distance),
        };
        let offset = offset.ok_or(ErrorKind::InvalidInput)?;
        self.offset = offset as usize;
        Ok(offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::files::bytes_at;

    #[test]
    fn content_is_readable_at_any_offset_and_in_any_order() {
        for length in [1, FRAME_BYTES, 2 * FRAME_BYTES + 9] {
            let content = Vec::from_iter((0..length).map(|it| (it % 251) as u8));
            let mut file = Vec::new();
            compress(&mut &content[..], &mut file, &mut || Ok(())).unwrap();
            let (file, size) = (bytes_at(file.clone()), file.len());
            assert!(is_compressed(&file).unwrap());
            let (read, found) = open(file, size).unwrap();
            assert_eq!(found, length);
            for offset in [
                length - 1,
                0,
                length,
                FRAME_BYTES,
                length / 2,
                9 * FRAME_BYTES,
            ] {
                let mut byte = [0];
                let count = read(&mut byte, offset).unwrap();
                assert_eq!(byte[..count].first(), content.get(offset));
            }
        }
    }
}
