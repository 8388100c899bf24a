//! The file format of the journal, which records every input of a server's replica actor.
//!
//! The actor is deterministic, so `check-server replay` can reproduce a server's run from its
//! journal. Each record includes a digest of the actor's outputs, with which replay detects any
//! divergence.
//!
//! A journal needs to replay only with a build of the source that wrote it, so the format has no
//! version. Other settings, another encoding or other outputs reveal an incompatible build.
//!
//! # Format
//!
//! Integers are big-endian. A file consists of [`MAGIC`] and a sequence of frames.
//!
//! A frame consists of the content length (`u64`), its bitwise complement, the Adler-32 checksum of
//! the content (`u32`) and the content. The first frame contains the [`Header`] as JSON. Every
//! other frame contains one record: the time (`u64`, nanoseconds since the Unix epoch), the two
//! [`ChainDigests`] (`u64` each) and the [`Input`], which is encoded with postcard.
//!
//! Spec: `spec/server/journal.md`.

use crate::replica::Timer;
use crate::{ClientOutput, Config, Input, Msg, Output, PeerMsg, Replica, TreePayload};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Difference, Message, Storage, Zab};
use postcard::{DecodeError, DeserializerError, UnexpectedEnd};
use serde::{Deserialize, Serialize};
use stateright::actor::{Command, Id, Out};
use std::convert::Infallible;
use std::time::Duration;

/// The first bytes of every journal file.
pub const MAGIC: [u8; 8] = *b"KRINPUTS";
/// Size of the length, its complement and the checksum that precede a frame's content.
pub const FRAME_HEADER_BYTES: usize = 20;
/// Size of the time and digests that precede the input in a record.
const RECORD_HEADER_BYTES: usize = 24;

/// The configuration that is needed to recreate the actor that wrote a journal.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Header {
    /// The version of the program that wrote the journal.
    pub program: String,
    /// The configuration of the replication protocol.
    pub zab: keepright_zab::Config,
    /// The configuration of the service.
    pub service: Config,
}

impl Header {
    /// Returns the header for a journal of `replica`.
    pub fn of(replica: &Replica) -> Self {
        Self {
            program: env!("CARGO_PKG_VERSION").to_owned(),
            zab: replica.zab().config.clone(),
            service: replica.config().clone(),
        }
    }

    /// Creates an actor with the recorded configuration.
    pub fn replica(&self) -> Replica {
        Replica::new(Zab::new(self.zab.clone()), self.service.clone())
    }

    /// Returns the id of the server that wrote the journal.
    pub fn server(&self) -> ServerId {
        self.service.sid
    }
}

/// Running digests over a record and all earlier records in its file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChainDigests {
    /// The digest of the times and inputs.
    pub inputs: u64,
    /// The digest of the actor's outputs.
    pub actions: u64,
}

impl ChainDigests {
    /// Adds an input to the digests. `at` is its time and `bytes` is its encoding in the record.
    #[must_use]
    pub fn after_input(self, at: u64, bytes: &[u8]) -> Self {
        let inputs = digest(self.inputs ^ at.rotate_left(32), bytes);
        Self { inputs, ..self }
    }

    /// Adds the outputs of one step to the digests. `scratch` is a reusable buffer.
    #[must_use]
    pub fn after_actions(self, out: &Out<Replica>, scratch: &mut Vec<u8>) -> Self {
        scratch.clear();
        for action in out.iter().filter_map(Action::of) {
            encode(&action, scratch);
        }
        let actions = digest(self.actions, scratch);
        Self { actions, ..self }
    }
}

/// An output of the actor, in the form that is digested. Only the bounds of a history are digested,
/// because a leader retransmits long histories many times during synchronization.
#[derive(Serialize)]
enum Action<'a> {
    Send(u64, &'a PeerMsg),
    SendHistory(u64, Epoch, Outline),
    ToClient(u64, &'a ClientOutput),
    SetTimer(Timer, Duration, Duration),
    CancelTimer(Timer),
    Save(Epoch, Epoch, Zxid, Zxid, Zxid),
    Lease(u64, Option<Duration>),
}

/// The bounds of a DIFF, TRUNC or SNAP, without its transactions.
#[derive(Serialize)]
enum Outline {
    Diff(Zxid, usize, Option<Zxid>),
    Trunc(Zxid, Zxid),
    Snap(Zxid, usize, Option<Zxid>),
}

impl Outline {
    fn of(step: &Difference<TreePayload>) -> Self {
        match step {
            Difference::Diff { after, entries } => {
                Self::Diff(*after, entries.len(), entries.last().map(|e| e.zxid))
            }
            Difference::Trunc { from, to } => Self::Trunc(*from, *to),
            Difference::Snap { snapshot, entries } => {
                Self::Snap(snapshot.zxid, entries.len(), entries.last().map(|e| e.zxid))
            }
        }
    }
}

impl<'a> Action<'a> {
    fn of(command: &'a Command<Msg, Timer, (), Storage<TreePayload>>) -> Option<Self> {
        let number = |id: Id| usize::from(id) as u64;
        Some(match command {
            Command::Send(to, Msg::Peer(message)) => match message {
                PeerMsg::Zab(Message::Sync(keepright_zab::SyncStep { epoch, step, .. })) => {
                    Self::SendHistory(number(*to), *epoch, Outline::of(step))
                }
                PeerMsg::Zab(Message::AckEpoch(keepright_zab::AckEpoch {
                    epoch,
                    newer: Some(step),
                    ..
                })) => Self::SendHistory(number(*to), *epoch, Outline::of(step)),
                PeerMsg::Zab(Message::RepairResponse(response)) => match &response.step {
                    Some(step) => {
                        Self::SendHistory(number(*to), response.accepted_epoch, Outline::of(step))
                    }
                    None => Self::Send(number(*to), message),
                },
                message => Self::Send(number(*to), message),
            },
            Command::Send(to, Msg::Output(Output::ToClient(output))) => {
                Self::ToClient(number(*to), output)
            }
            Command::Send(to, Msg::Output(Output::Lease(time))) => Self::Lease(number(*to), *time),
            // Warnings and outcomes are only logged. The other messages are inputs, which the actor
            // never sends.
            Command::Send(_, Msg::Output(Output::Warning(_)) | Msg::Output(Output::Outcome(_))) => {
                return None;
            }
            Command::Send(_, Msg::Input(_)) => {
                return None;
            }
            Command::SetTimer(timer, range) => Self::SetTimer(*timer, range.start, range.end),
            Command::CancelTimer(timer) => Self::CancelTimer(*timer),
            Command::Save(storage) => Self::Save(
                storage.accepted_epoch,
                storage.current_epoch,
                storage.history.start(),
                storage.history.snapshot().zxid,
                storage.history.last_zxid(),
            ),
            Command::ChooseRandom(..) => return None, // The actor makes no choices.
        })
    }
}

/// Computes a digest that is identical on every machine and in every run.
///
/// The digest is not cryptographic. It detects accidental changes, but not forgeries.
pub fn digest(seed: u64, bytes: &[u8]) -> u64 {
    const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
    let fold = |state: u64, word: u64| {
        let product = u128::from(state ^ word) * u128::from(FACTOR);
        (product as u64) ^ ((product >> 64) as u64) ^ word.rotate_left(29)
    };
    let (words, rest) = bytes.as_chunks();
    let mut state = fold(seed ^ FACTOR, bytes.len() as u64);
    for word in words {
        state = fold(state, u64::from_le_bytes(*word));
    }
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    fold(fold(state, u64::from_le_bytes(last)), FACTOR)
}

/// Returns the digest of a message between servers.
pub fn message_digest(message: &PeerMsg) -> u64 {
    let mut bytes = Vec::new();
    encode(message, &mut bytes);
    digest(0, &bytes)
}

/// Appends the magic bytes and the header frame to `file`.
#[inline] // Only a program that writes journals compiles the encoder.
pub fn push_start(file: &mut Vec<u8>, header: &Header) {
    file.extend(MAGIC);
    let start = begin_frame(file);
    serde_json::to_writer(&mut *file, header).expect("a header is serializable");
    end_frame(file, start);
}

/// A record that contains its input but still lacks its digests.
#[must_use = "call end_record after the actor has run"]
pub struct OpenRecord {
    start: usize,
}

/// Appends the start of a record. `at` is the time in nanoseconds since the Unix epoch.
#[inline] // Only a program that writes journals compiles the encoder.
pub fn begin_record(file: &mut Vec<u8>, at: u64, input: &Input) -> OpenRecord {
    let start = begin_frame(file);
    file.extend(at.to_be_bytes());
    file.extend([0; 16]);
    encode(input, file);
    OpenRecord { start }
}

/// Completes the record at the end of `file` with the actor's outputs. `before` holds the digests
/// of the previous record. Returns the digests of this record.
pub fn end_record(
    file: &mut [u8],
    record: OpenRecord,
    before: ChainDigests,
    out: &Out<Replica>,
    scratch: &mut Vec<u8>,
) -> ChainDigests {
    let content = &mut file[record.start + FRAME_HEADER_BYTES..];
    let (head, input) = content.split_at_mut(RECORD_HEADER_BYTES);
    let at = u64::from_be_bytes(head[..8].try_into().expect("8 bytes"));
    let digests = before.after_input(at, input).after_actions(out, scratch);
    head[8..16].copy_from_slice(&digests.inputs.to_be_bytes());
    head[16..].copy_from_slice(&digests.actions.to_be_bytes());
    end_frame(file, record.start);
    digests
}

fn begin_frame(file: &mut Vec<u8>) -> usize {
    let start = file.len();
    file.extend([0; FRAME_HEADER_BYTES]);
    start
}

fn end_frame(file: &mut [u8], start: usize) {
    let (head, content) = file[start..].split_at_mut(FRAME_HEADER_BYTES);
    let length = content.len() as u64;
    head[..8].copy_from_slice(&length.to_be_bytes());
    head[8..16].copy_from_slice(&(!length).to_be_bytes());
    head[16..].copy_from_slice(&simd_adler32::adler32(&&*content).to_be_bytes());
}

fn encode(value: &impl Serialize, bytes: &mut Vec<u8>) {
    postcard::to_extend(value, bytes)
        .expect("journal values are serializable, and appending to a Vec cannot fail");
}

/// The result of reading a frame.
#[derive(Debug, PartialEq, Eq)]
pub enum Frame<'a> {
    /// A valid frame.
    Complete {
        /// The content of the frame.
        content: &'a [u8],
        /// The bytes after the frame.
        rest: &'a [u8],
    },
    /// The file ends inside the frame, because the writer was interrupted.
    Torn,
    /// The frame changed after it was written. The value describes the failed check.
    Corrupt(&'static str),
}

/// Reads the frame at the start of `bytes`, which must not be empty.
pub fn read_frame(bytes: &[u8]) -> Frame<'_> {
    let Some((head, rest)) = bytes.split_first_chunk::<FRAME_HEADER_BYTES>() else {
        return Frame::Torn;
    };
    let (length, rest_of_head) = head.split_at(8);
    let (complement, checksum) = rest_of_head.split_at(8);
    if length.iter().zip(complement).any(|(a, b)| *a != !b) {
        return Frame::Corrupt("the length field of the record is corrupt");
    }
    let length = u64::from_be_bytes(length.try_into().expect("8 bytes"));
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    let Some((content, rest)) = rest.split_at_checked(length) else {
        return Frame::Torn;
    };
    if simd_adler32::adler32(&content).to_be_bytes() != *checksum {
        return Frame::Corrupt("the checksum does not match the record");
    }
    Frame::Complete { content, rest }
}

/// Decodes the content of the first frame.
///
/// # Errors
/// Returns an error if the content is not a header with exactly the settings of this build.
#[inline] // Only a program that reads journals compiles the decoder.
pub fn read_header(content: &[u8]) -> Result<Header, serde_json::Error> {
    let header = serde_json::from_slice(content)?;
    if serde_json::to_vec(&header)? != content {
        return Err(serde::de::Error::custom("the header has other settings"));
    }
    Ok(header)
}

/// A decoded record.
#[derive(Debug)]
pub struct Record<'a> {
    /// The time on the server's clock, in nanoseconds since the Unix epoch.
    pub at: u64,
    /// The digests that the writer recorded for this step.
    pub digests: ChainDigests,
    /// The encoded input.
    pub bytes: &'a [u8],
    /// The decoded input.
    pub input: Input,
}

/// Decodes the content of any frame after the first.
///
/// # Errors
/// Returns an error if the content is too short or is not exactly one valid input.
#[inline]
pub fn read_record(
    content: &[u8],
) -> Result<Record<'_>, DeserializerError<UnexpectedEnd, Infallible>> {
    let (head, bytes) = content
        .split_at_checked(RECORD_HEADER_BYTES)
        .ok_or(DecodeError::Pop(UnexpectedEnd))?;
    let number = |at: usize| u64::from_be_bytes(head[at..at + 8].try_into().expect("8 bytes"));
    let input = postcard::from_bytes_exact(bytes)?;
    Ok(Record {
        at: number(0),
        digests: ChainDigests {
            inputs: number(8),
            actions: number(16),
        },
        bytes,
        input,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_types::quorum::Membership;
    use proptest::prelude::*;

    fn header() -> Header {
        let zab = keepright_zab::Config::new(Membership::majority(
            [1, 2, 3].map(ServerId).into_iter().collect(),
        ))
        .without(keepright_zab::Feature::ALL);
        let tick = Duration::from_secs(2);
        Header::of(&Replica::new(
            Zab::new(zab),
            Config::new(ServerId(2), 7, tick),
        ))
    }

    /// Returns a journal with a start and a timeout, and the offsets of its frames.
    fn journal() -> (Vec<u8>, Vec<usize>) {
        let header = header();
        let replica = header.replica();
        let mut file = Vec::new();
        let mut state = None;
        let mut scratch = Vec::new();
        push_start(&mut file, &header);
        let mut offsets = vec![MAGIC.len()];
        let mut digests = ChainDigests::default();
        let timer = Timer::Zab(keepright_zab::Timer::Heartbeat);
        for input in [Input::Start(Box::default()), Input::Timeout(timer)] {
            offsets.push(file.len());
            let record = begin_record(&mut file, 17, &input);
            let mut out = Out::new();
            input.run(&replica, &mut state, &mut out);
            assert!(!out.is_empty());
            digests = end_record(&mut file, record, digests, &out, &mut scratch);
        }
        (file, offsets)
    }

    fn content(bytes: &[u8]) -> &[u8] {
        match read_frame(bytes) {
            Frame::Complete { content, .. } => content,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn records_round_trip() {
        let (file, offsets) = journal();
        let read = read_header(content(&file[offsets[0]..])).unwrap();
        assert_eq!(format!("{read:?}"), format!("{:?}", header()));
        assert_eq!(read.server(), ServerId(2));
        let start = read_record(content(&file[offsets[1]..])).unwrap();
        assert_eq!((start.at, start.input), (17, Input::Start(Box::default())));
        assert_eq!(
            ChainDigests::default().after_input(17, start.bytes).inputs,
            start.digests.inputs
        );
        let second = read_record(content(&file[offsets[2]..])).unwrap();
        assert_eq!(
            start.digests.after_input(17, second.bytes).inputs,
            second.digests.inputs
        );
    }

    /// JSON has only strings as keys, and some parsers round large numbers.
    #[test]
    fn header_with_members_and_large_numbers_round_trips() {
        let lines = "server.1=a:1:2;3\nserver.900=b:1:2\ngroup.1=1:900\nweight.900=2";
        let mut header = header();
        header.service.members = Some(keepright_data::members::Members::parse(lines).unwrap());
        header.service.incarnation = u64::MAX - 1;
        let read = read_header(&serde_json::to_vec(&header).unwrap()).unwrap();
        assert_eq!(format!("{read:?}"), format!("{header:?}"));
    }

    /// Returns the digests of a step that saves `storage`.
    fn seal_of(storage: Storage<TreePayload>) -> ChainDigests {
        let mut file = Vec::new();
        let mut out = Out::new();
        out.save(storage);
        let record = begin_record(&mut file, 17, &Input::Saved(1));
        end_record(
            &mut file,
            record,
            ChainDigests::default(),
            &out,
            &mut Vec::new(),
        )
    }

    #[test]
    fn digest_depends_on_the_saved_epochs() {
        let accepted_epoch = keepright_types::Epoch(5);
        let current_epoch = keepright_types::Epoch(5);
        let none = seal_of(Storage::default());
        let promised = seal_of(Storage {
            accepted_epoch,
            ..Storage::default()
        });
        let adopted = seal_of(Storage {
            current_epoch,
            ..Storage::default()
        });
        assert_ne!(none.actions, promised.actions);
        assert_ne!(none.actions, adopted.actions);
        assert_ne!(promised.actions, adopted.actions);
    }

    #[test]
    fn truncated_frame_is_torn_not_corrupt() {
        let (file, offsets) = journal();
        for end in offsets[2] + 1..file.len() {
            assert_eq!(read_frame(&file[offsets[2]..end]), Frame::Torn);
        }
    }

    proptest! {
        #[test]
        fn flipped_bit_is_detected(at: prop::sample::Index, bit in 0..8u32) {
            let (mut file, offsets) = journal();
            let frame = offsets[1]..offsets[2];
            let at = frame.start + at.index(frame.len());
            file[at] ^= 1u8 << bit;
            prop_assert!(matches!(read_frame(&file[frame.start..]), Frame::Corrupt(_)));
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = read_frame(&bytes);
            let _ = read_header(&bytes);
            let _ = read_record(&bytes);
        }

        #[test]
        fn different_bytes_have_different_digests(a in prop::collection::vec(any::<u8>(), 0..40), b in prop::collection::vec(any::<u8>(), 0..40)) {
            prop_assert_eq!(a == b, digest(1, &a) == digest(1, &b));
            prop_assert_ne!(digest(1, &a), digest(2, &a));
        }
    }
}
