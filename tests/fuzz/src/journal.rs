//! The journal of a server, as `check replay` reads it.

use super::ensemble::SERVERS;
use super::{BUFFERS, Door};
use journal::{Frame, MAGIC, ChainDigests};
use stateright::actor::Out;

/// What stands before the frames: the magic and the version.
const START: usize = MAGIC.len() + 4;

/// A file, whose frames get the checksums that fit them. An input that is read is written as what means the same.
pub const JOURNALS: Door = Door {
    name: "journals",
    seeds: || {
        let journals = SERVERS.iter().map(|server| {
            let mut file = Vec::new();
            journal::push_start(&mut file, &journal::Header::of(&server.replica));
            for input in &server.inputs {
                let record = journal::begin_record(&mut file, 17, input);
                journal::end_record(
                    &mut file,
                    record,
                    ChainDigests::default(),
                    &Out::new(),
                    &mut Vec::new(),
                );
            }
            file
        });
        journals.collect()
    },
    enter: |bytes| {
        let mut rest = bytes.get(START..).unwrap_or_default().to_vec();
        let _ = journal::read_frame(&rest);
        while !rest.is_empty() {
            make_right(&mut rest);
            let Frame::Complete {
                content,
                rest: after,
            } = journal::read_frame(&rest)
            else {
                return;
            };
            let _ = journal::read_header(content);
            if let Ok(record) = journal::read_record(content) {
                let again = postcard::to_stdvec(&record.input).expect("in memory");
                assert_eq!(postcard::from_bytes(&again), Ok(record.input));
            }
            rest = after.to_vec();
        }
    },
    // As for messages.
    room: (BUFFERS + (8 << 20), 1024),
};

/// Gives the first frame the complement of its length, and the checksum.
fn make_right(frames: &mut [u8]) {
    let Some((head, rest)) = frames.split_first_chunk_mut::<{ journal::FRAME_HEADER_BYTES }>() else {
        return;
    };
    let length = u64::from_be_bytes(head[..8].try_into().expect("8 bytes"));
    head[8..16].copy_from_slice(&(!length).to_be_bytes());
    if let Some(content) = usize::try_from(length)
        .ok()
        .and_then(|length| rest.get(..length))
    {
        head[16..].copy_from_slice(&simd_adler32::adler32(&content).to_be_bytes());
    }
}
