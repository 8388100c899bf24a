//! Tests of the classification of invalid bytes, and of the records that are used after them.

use super::*;
use crate::disk::files::bytes_at;
use crate::log::format::{END_OF_RECORD, RECORD_HEADER_BYTES, SECTOR_BYTES, append_record};

fn window(bytes: &[u8]) -> Window {
    Window::new(bytes_at(bytes.to_vec()), bytes.len())
}

fn record(body: &[u8]) -> Vec<u8> {
    let mut record = Vec::new();
    append_record(&mut record, |bytes| bytes.extend(body));
    record
}

fn tail_of(bytes: &[u8], zeros: usize) -> Tail {
    window(&[&HEADER, bytes, &vec![0; zeros]].concat()).tail(HEADER.len())
}

#[test]
fn truncated_record_is_torn_even_if_its_bytes_look_like_end_markers() {
    let whole = record(&[END_OF_RECORD; END_OF_RECORD as usize]);
    let incomplete = Tail::Torn("the record is incomplete");
    for cut in 8..whole.len() - 1 {
        assert_eq!(tail_of(&whole[..cut], 0), incomplete, "{cut}");
        assert_eq!(tail_of(&whole[..cut], 100), incomplete, "{cut}");
    }
    let unmarked = &whole[..whole.len() - 1];
    assert_eq!(tail_of(unmarked, 0), incomplete);
    assert_eq!(
        tail_of(unmarked, 2),
        Tail::Torn("the record lacks its end marker")
    );
}

#[test]
fn truncated_record_is_torn_even_if_its_prefix_matches_the_checksum() {
    let mut cut = record(b"abc");
    (cut[11], cut[15]) = (9, b'd');
    assert_eq!(tail_of(&cut, 0), Tail::Torn("the record is incomplete"));
}

#[test]
fn zero_sector_at_the_end_marker_is_a_hole_only_if_the_file_contains_it() {
    let mut log = [
        &HEADER[..],
        &record(&[7; SECTOR_BYTES - HEADER.len() - RECORD_HEADER_BYTES]),
    ]
    .concat();
    log[SECTOR_BYTES] = 0;
    assert!(window(&log).has_hole(HEADER.len()));
    assert!(!window(&log[..SECTOR_BYTES]).has_hole(HEADER.len()));
}

#[test]
fn scan_reports_which_field_of_the_last_record_is_corrupt() {
    for (at, byte, problem) in [
        (11, 9, "the record is complete, but its length is wrong"),
        (12, 9, "the checksum does not match the record"),
        (15, 9, "the record has no end marker at the expected offset"),
        (15, 0, "the record is complete, but its end marker is wrong"),
    ] {
        let mut changed = record(b"abc");
        changed[at] = byte;
        assert_eq!(tail_of(&changed, 0), Tail::Corrupt(problem));
    }
    let mut empty = record(b"");
    assert_eq!(
        tail_of(&empty, 0),
        Tail::Corrupt("the record has no length")
    );
    empty[..RECORD_HEADER_BYTES].fill(0);
    let problem = "there is data after the end of the records";
    assert_eq!(tail_of(&empty, 0), Tail::Corrupt(problem));
}

#[test]
fn reads_are_small_even_if_a_length_is_corrupt() {
    let one = record(&[END_OF_RECORD; 1000]);
    let mut log = one.repeat(1100);
    log[9] = 0x10;
    let length = log.len();
    let read = bytes_at(log);
    let small_read = move |bytes: &mut [u8], offset| {
        assert!(bytes.len() <= window::CHUNK_BYTES + SECTOR_BYTES);
        read(bytes, offset)
    };
    let mut file = Window::new(Box::new(small_read), length);
    assert_eq!(file.content_end(0), length);
    let starts = (0..length).step_by(one.len());
    assert_eq!(starts.filter_map(|it| file.record_at(it)).count(), 1099);
}
