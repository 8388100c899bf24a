//! The fuzz target for server journals, which `check-server replay` reads.

use super::ensemble::SERVERS;
use super::{BASE_BYTES, Target};
use keepright_service::journal;
use keepright_service::journal::{ChainDigests, Frame, MAGIC};
use stateright::actor::Out;

/// Reads a journal after repairing its checksums. Each decoded input must survive encoding and
/// decoding.
pub const JOURNALS: Target = Target {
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
    run: |bytes| {
        let mut rest = bytes.get(MAGIC.len()..).unwrap_or_default().to_vec();
        let _ = journal::read_frame(&rest);
        while !rest.is_empty() {
            repair_frame(&mut rest);
            let Frame::Complete {
                content,
                rest: after,
            } = journal::read_frame(&rest)
            else {
                return;
            };
            let _ = journal::read_header(content);
            if let Ok(record) = journal::read_record(content) {
                let again = postcard::to_vec(&record.input).expect("in memory");
                assert_eq!(postcard::from_bytes(&again), Ok(record.input));
            }
            rest = after.to_vec();
        }
    },
    // The same limit as for the `messages` target.
    memory_limit: (BASE_BYTES + (8 << 20), 1024),
};

/// Repairs the length complement and the checksum of the first frame.
fn repair_frame(frames: &mut [u8]) {
    let Some((head, rest)) = frames.split_first_chunk_mut::<{ journal::FRAME_HEADER_BYTES }>()
    else {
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
