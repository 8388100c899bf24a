//! Snapshot compression with gzip, or with snappy in the framing that ZooKeeper uses.
//!
//! We detect the compression of a file from its first bytes. ZooKeeper uses the file name suffix,
//! so we write that as well. A truncated file and a file with trailing data are both errors.
//!
//! The snappy framing is that of the Java library `snappy-java`: an 8-byte magic, the version and
//! the oldest compatible version (both a big-endian `int` 1), then blocks of at most 32 KiB. Each
//! block is preceded by its compressed length (`int`).
//!
//! Spec: `spec/server/storage.md`.

use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use keepright_types::storage::Compression;
use std::io::{self, BufRead, BufReader, Cursor, Read, Write};

const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
const SNAPPY_HEADER: &[u8; 16] = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
const SNAPPY_MAGIC: &[u8] = SNAPPY_HEADER.first_chunk::<8>().expect("it has 16 bytes");
/// The uncompressed size of a snappy block.
const BLOCK_BYTES: usize = 32 << 10;
/// No writer produces larger blocks, so a larger length indicates corruption.
const MAX_BLOCK_BYTES: usize = 64 << 20;

/// Compresses the output of `content` into `out`.
pub(crate) fn write(
    how: Compression,
    out: &mut dyn Write,
    content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    match how {
        Compression::None => content(out),
        Compression::Gzip => {
            let mut encoder = GzEncoder::new(out, flate2::Compression::default());
            content(&mut encoder)?;
            encoder.finish().map(drop)
        }
        Compression::Snappy => {
            out.write_all(SNAPPY_HEADER)?;
            let mut blocks = SnappyWriter {
                out,
                block: Vec::with_capacity(BLOCK_BYTES),
            };
            content(&mut blocks)?;
            blocks.end_block()
        }
    }
}

/// Reads a file that may be compressed. `content` receives the decompressed bytes and must consume
/// all of them.
pub(crate) fn read<T>(
    file: impl Read,
    content: impl FnOnce(&mut dyn Read) -> io::Result<T>,
) -> io::Result<T> {
    let read_all = |reader: &mut dyn Read| {
        let result = content(reader)?;
        expect_end(reader).map(|()| result)
    };
    let mut file = BufReader::with_capacity(1 << 18, file);
    let start = file.fill_buf()?;
    if start.starts_with(GZIP_MAGIC) {
        let mut decoder = GzDecoder::new(file);
        let result = read_all(&mut decoder)?;
        expect_end(&mut decoder.into_inner())?;
        Ok(result)
    } else if start.starts_with(SNAPPY_MAGIC) {
        let mut header = [0; SNAPPY_HEADER.len()];
        file.read_exact(&mut header)?;
        if header != *SNAPPY_HEADER {
            return Err(invalid_data("the snappy file has an unsupported version"));
        }
        read_all(&mut SnappyReader {
            input: file,
            at: header.len() as u64,
            block: Cursor::default(),
        })
    } else {
        read_all(&mut file)
    }
}

/// Fails if `reader` has more data. For gzip, this also verifies the trailing checksum.
fn expect_end(reader: &mut dyn Read) -> io::Result<()> {
    match reader.read(&mut [0])? {
        0 => Ok(()),
        _ => Err(invalid_data("there is data after the end of the snapshot")),
    }
}

fn invalid_data(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

struct SnappyWriter<'a> {
    out: &'a mut dyn Write,
    block: Vec<u8>,
}

impl SnappyWriter<'_> {
    fn end_block(&mut self) -> io::Result<()> {
        if self.block.is_empty() {
            return Ok(());
        }
        let compressed = snap::raw::Encoder::new().compress_vec(&self.block)?;
        let length = u32::try_from(compressed.len()).map_err(io::Error::other)?;
        self.out.write_all(&length.to_be_bytes())?;
        self.out.write_all(&compressed)?;
        self.block.clear();
        Ok(())
    }
}

impl Write for SnappyWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..taken]);
        if self.block.len() == BLOCK_BYTES {
            self.end_block()?;
        }
        Ok(taken)
    }

    /// Does nothing. A partial block stays buffered until it is full or the file ends.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct SnappyReader<R> {
    input: R,
    /// The file offset of the next block.
    at: u64,
    block: Cursor<Vec<u8>>,
}

impl<R: Read> SnappyReader<R> {
    /// Reads `length` bytes, or fewer if the file ends.
    fn read_up_to(&mut self, length: u32) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut input = self.input.by_ref().take(length.into());
        input.read_to_end(&mut bytes).map(|_| bytes)
    }

    /// Reads the next block. Does nothing at the end of the file.
    fn next_block(&mut self) -> io::Result<()> {
        let length = match self.read_up_to(4)?[..] {
            [] => return Ok(()),
            [a, b, c, d] => u32::from_be_bytes([a, b, c, d]),
            _ => return Err(invalid_data("the file ends within the length of a block")),
        };
        if length as usize > MAX_BLOCK_BYTES {
            return Err(invalid_data(format!("the length {length} is too large")));
        }
        let compressed = self.read_up_to(length)?;
        if compressed.len() < length as usize {
            return Err(invalid_data("the file ends within a block"));
        }
        let size = snap::raw::decompress_len(&compressed)?;
        if !(1..=MAX_BLOCK_BYTES).contains(&size) {
            let problem = format!("the uncompressed size {size} is invalid");
            return Err(invalid_data(problem));
        }
        self.block = Cursor::new(snap::raw::Decoder::new().decompress_vec(&compressed)?);
        self.at += 4 + u64::from(length);
        Ok(())
    }
}

impl<R: Read> Read for SnappyReader<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if self.block.position() == self.block.get_ref().len() as u64 {
            self.next_block().map_err(|error| {
                invalid_data(format!("invalid snappy block at byte {}: {error}", self.at))
            })?;
        }
        self.block.read(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compress(how: Compression, content: &[u8]) -> Vec<u8> {
        let mut file = Vec::new();
        write(how, &mut file, |out| out.write_all(content)).unwrap();
        file
    }

    fn decompress(file: &[u8]) -> Result<Vec<u8>, String> {
        let content = read(file, |input| {
            let mut content = Vec::new();
            input.read_to_end(&mut content).map(|_| content)
        });
        content.map_err(|error| error.to_string())
    }

    const ALL: [Compression; 3] = [Compression::None, Compression::Gzip, Compression::Snappy];

    #[test]
    fn compression_round_trips_at_any_length() {
        for length in [
            0,
            1,
            BLOCK_BYTES - 1,
            BLOCK_BYTES,
            BLOCK_BYTES + 1,
            3 * BLOCK_BYTES + 7,
        ] {
            let content: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            for how in ALL {
                let file = compress(how, &content);
                assert_eq!(decompress(&file).unwrap(), content, "{how:?}, {length}");
            }
        }
    }

    #[test]
    fn truncated_or_extended_file_is_never_read_as_complete() {
        let content: Vec<u8> = (0..1000).map(|at| (at * at % 253) as u8).collect();
        for how in [Compression::Gzip, Compression::Snappy] {
            let mut file = compress(how, &content);
            for cut in 16..file.len() {
                assert_ne!(decompress(&file[..cut]).as_ref(), Ok(&content));
            }
            file.push(0);
            assert!(decompress(&file).is_err(), "{how:?}");
        }
    }

    #[test]
    fn snappy_uses_the_framing_of_the_java_library() {
        let file = compress(Compression::Snappy, b"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaa");
        assert_eq!(&file[..8], b"\x82SNAPPY\0");
        assert_eq!(&file[8..16], [0, 0, 0, 1, 0, 0, 0, 1]);
        let length = u32::from_be_bytes(*file[16..].first_chunk().unwrap());
        assert_eq!(length as usize, file.len() - 20);
    }
}
