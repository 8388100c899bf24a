//! Tests that records survive a round trip and that invalid input is rejected without a panic.

mod odd_requests;
mod strategies;
mod vectors;

use super::codec::{Reader, Writer};
use super::request::{PING_XID, opcode_of};
use super::*;
use crate::znode::{
    Acl, AuthId, Data, DataRef, ErrorCode, Lifetime, Metadata, Node, Perms, SessionId, Stat, Tree,
    TreeBuilder, Ttl,
};
use crate::znode::{Txn, TxnBody, acl};
use bytes::Bytes;
use keepright_types::Zxid;
use proptest::prelude::*;
use strategies::*;

pub(super) fn unhex(hex: &str) -> Vec<u8> {
    let digit = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(digit).collect()
}

/// Checks and removes the length prefix of a message.
fn body(message: &[u8]) -> &[u8] {
    let mut reader = Reader::new(message);
    assert_eq!(reader.length().unwrap(), message.len() - 4);
    &message[4..]
}

fn tree() -> Tree {
    let mut builder = TreeBuilder::new(Zxid(0x2_0000_0007));
    builder.session(SessionId(0x0100_0000_0000_0001), 30_000);
    builder.session(SessionId(-5), 4_000);
    builder.node("/", Node::initial()).unwrap();
    let owner = SessionId(-5);
    let node = Node {
        data: b"some data".as_slice().into(),
        acl: &acl::read_unsafe(),
        numbers: Metadata::new(Zxid(9), 77, owner),
    };
    builder.node("/a", Node::initial()).unwrap();
    builder.node("/a/b", node).unwrap();
    let null = Node {
        data: DataRef::Null,
        numbers: Metadata::new(Zxid(10), 78, owner),
        ..Node::initial()
    };
    builder.node("/a/null", null).unwrap();
    builder.finish().unwrap()
}

/// These paths are ancestors of each other, so some random creations succeed.
const PATHS: [&str; 7] = ["/a", "/a/a", "/a/b", "/a/a/a", "/b", "/b/a", "/ab"];

fn file() -> Vec<u8> {
    zookeeper_file(&tree())
}

/// Returns a snapshot without an appendix, and without the mark of keepright.
fn zookeeper_file(tree: &Tree) -> Vec<u8> {
    let mut file = Vec::new();
    write_snapshot(tree, false, &mut file).unwrap();
    // The mark is the number of the first ACL.
    file[24 + 12 * tree.sessions().len()] = 1;
    // Replace the trailer.
    file.truncate(file.len() - 13);
    append(&mut file, 0);
    file
}

proptest! {
    #[test]
    fn a_request_is_read_as_it_was_written(xid in any::<i32>(), request in requests()) {
        let message = encode_request(xid, &request);
        let read = match request {
            Request::Ping => PING_XID,
            _ => xid,
        };
        prop_assert_eq!(decode_request(body(&message)), Ok((read, request.clone())));
        let header = [xid, opcode_of(&request)].map(i32::to_be_bytes).concat();
        prop_assert!(body(&message).starts_with(&header));
    }

    #[test]
    fn a_request_of_clickhouse_keeper_is_read_as_it_was_written(request in keeper_requests()) {
        let message = encode_request(7, &request);
        let read = decode_request_in(Dialect::Keeper, body(&message));
        prop_assert_eq!(read, Ok((7, request.clone())));
        let elsewhere = match opcode_of(&request) {
            opcode::LIST_RECURSIVE => request,
            other => Request::Unimplemented(other),
        };
        prop_assert_eq!(decode_request(body(&message)), Ok((7, elsewhere)));
    }

    #[test]
    fn a_connect_is_read_as_it_was_written(
        ints in any::<(i32, u64, i32, i64)>(),
        password in bytes(),
        read_only in any::<Option<bool>>(),
    ) {
        let request = ConnectRequest {
            protocol_version: ints.0,
            last_zxid_seen: Zxid(ints.1),
            timeout_ms: ints.2,
            session: SessionId(ints.3),
            password: password.clone(),
            read_only,
        };
        prop_assert_eq!(decode_connect(body(&encode_connect(&request))), Ok(request));
        let response = ConnectResponse {
            timeout_ms: ints.2,
            session: SessionId(ints.3),
            password,
            read_only,
        };
        let message = encode_connect_response(&response);
        prop_assert_eq!(decode_connect_response(body(&message)), Ok(response));
    }

    #[test]
    fn a_reply_is_read_as_it_was_written(
        xid in any::<i32>(),
        zxid in zxids(),
        (request, response) in exchanges(),
        error in errors(),
    ) {
        for result in [Ok(response), Err(error)] {
            let reply = Reply { xid, zxid, result };
            let message = encode_reply(&reply);
            let code = reply.result.as_ref().err().map_or(0, |error| error.code());
            prop_assert_eq!(decode_reply_header(body(&message)), Ok((xid, zxid, code)));
            prop_assert_eq!(decode_reply(body(&message), &request), Ok(reply));
        }
    }

    #[test]
    fn an_event_is_read_as_it_was_written(kind in 0..4usize, path in text(), zxid in zxids()) {
        let kind = [
            EventType::Created,
            EventType::Deleted,
            EventType::DataChanged,
            EventType::ChildrenChanged,
        ][kind];
        let event = WatchEvent { kind, path, zxid };
        prop_assert_eq!(decode_event(body(&encode_event(&event))), Ok(event));
    }

    #[test]
    fn a_transaction_is_read_as_it_was_written(zxid in zxids(), txn in txns()) {
        let record = encode_txn(zxid, &txn);
        prop_assert_eq!(decode_txn(&record), Ok((zxid, txn.clone())));
        // A digest of another version is skipped.
        let mut with_other = encode_txn(zxid, &Txn { digest: None, ..txn.clone() });
        with_other.extend([0, 0, 0, 1, 1, 2, 3, 4, 5, 6, 7, 8]);
        prop_assert_eq!(decode_txn(&with_other), Ok((zxid, Txn { digest: None, ..txn })));
    }

    #[test]
    fn no_bytes_make_a_decoder_panic(
        bytes in prop::collection::vec(any::<u8>(), 0..200),
        opcode in prop_oneof![-12..16i32, Just(100), Just(101)],
        (request, _) in exchanges(),
    ) {
        let _ = decode_connect(&bytes);
        let _ = decode_connect_response(&bytes);
        let _ = decode_request(&bytes);
        let _ = decode_reply(&bytes, &request);
        let _ = decode_event(&bytes);
        let _ = decode_txn(&bytes);
        let _ = read_snapshot(&bytes[..], Zxid(1));

        // Try valid headers followed by random bytes.
        let mut message = [[0; 4], opcode.to_be_bytes()].concat();
        message.extend(&bytes);
        let _ = decode_request(&message);
        let mut message = [0; 16].to_vec();
        message.extend(&bytes);
        let _ = decode_reply(&message, &request);
        let mut message = [[0; 28].as_slice(), &opcode.to_be_bytes()].concat();
        message.extend(&bytes);
        let _ = decode_txn(&message);
        let mut message = b"ZKSN\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff".to_vec();
        message.extend(&bytes);
        prop_assert!(read_snapshot(&message[..], Zxid(1)).is_err());
    }

    #[test]
    fn truncated_or_modified_records_never_panic(
        (request, response) in exchanges(),
        txn in txns(),
        at in any::<prop::sample::Index>(),
        bit in 0..8u8,
    ) {
        let reply = Reply { xid: 1, zxid: Zxid(2), result: Ok(response) };
        let reply = encode_reply(&reply);
        let sent = encode_request(1, &request);
        let reply = body(&reply);
        let sent = body(&sent);
        let record = encode_txn(Zxid(3), &txn);
        for len in 0..sent.len() {
            let part = decode_request_in(Dialect::Keeper, &sent[..len]);
            prop_assert!(matches!(part, Err(_) | Ok((_, Request::Malformed(_)))));
        }
        for len in 0..reply.len() {
            prop_assert!(decode_reply(&reply[..len], &request).is_err());
        }
        for len in 0..record.len() {
            let _ = decode_txn(&record[..len]);
        }
        let changed = |bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
            bytes
        };
        let _ = decode_request_in(Dialect::Keeper, &changed(sent));
        let _ = decode_reply(&changed(reply), &request);
        let _ = decode_txn(&changed(&record));
    }

    #[test]
    fn a_snapshot_of_any_tree_is_read_as_it_was_written(
        changes in prop::collection::vec((0..PATHS.len(), any::<bool>(), data(), acls(), lifetimes()), 0..30),
    ) {
        let mut tree = Tree::default();
        for (counter, (path, is_delete, data, acl, lifetime)) in (1..).zip(changes) {
            let path = PATHS[path].to_owned();
            let body = if is_delete {
                TxnBody::Delete { path }
            } else {
                TxnBody::Create { path, data, acl: acl.into(), lifetime, parent_cversion: counter }
            };
            let txn = Txn { session: SessionId(7), cxid: counter, time: 1_000, body, digest: None };
            tree.apply(Zxid(u64::from(counter.unsigned_abs())), &txn);
        }
        let mut file = Vec::new();
        write_snapshot(&tree, true, &mut file).unwrap();
        prop_assert_eq!(read_snapshot(&file[..], tree.last_zxid()).unwrap(), tree);
    }

    #[test]
    fn a_snapshot_with_a_changed_bit_is_refused(at in any::<prop::sample::Index>(), bit in 0..8u8) {
        let mut file = file();
        let at = at.index(file.len());
        // The checksum also covers the database id, which is otherwise unused.
        file[at] ^= 1 << bit;
        prop_assert!(read_snapshot(&file[..], Zxid(1)).is_err());
    }
}

#[test]
fn a_snapshot_is_read_as_it_was_written_and_refused_when_cut() {
    let file = file();
    let zxid = tree().last_zxid();
    assert_eq!(read_snapshot(&file[..], zxid).unwrap(), tree());
    for len in 0..file.len() {
        assert!(read_snapshot(&file[..len], zxid).is_err(), "cut at {len}");
    }
}

#[test]
fn what_zookeeper_appends_to_a_snapshot_is_compared_with_its_checksum() {
    let zxid = tree().last_zxid();
    let mut longer = file();
    // Append the zxid, version and digest of 3.8, and then the zxid of 3.9.
    for appendix in [20, 8] {
        append(&mut longer, appendix);
        assert_eq!(read_snapshot(&longer[..], zxid).unwrap(), tree());
        for at in file().len()..longer.len() {
            let mut corrupt = longer.clone();
            corrupt[at] ^= 4;
            assert!(read_snapshot(&corrupt[..], zxid).is_err(), "at {at}");
        }
    }
    longer.push(0);
    let error_text = read_snapshot(&longer[..], zxid).unwrap_err().to_string();
    assert!(
        error_text.contains("unexpected data after its end"),
        "{error_text}"
    );
}

#[test]
fn quotas_are_recounted_only_in_zookeeper_snapshots() {
    let stats = "/zookeeper/quota/a/zookeeper_stats";
    let mut builder = TreeBuilder::new(Zxid(1));
    for (path, data) in [
        ("/", ""),
        ("/a", "12"),
        ("/a/b", "345"),
        ("/zookeeper", ""),
        ("/zookeeper/config", ""),
        ("/zookeeper/quota", ""),
        ("/zookeeper/quota/a", ""),
        ("/zookeeper/quota/a/zookeeper_limits", "count=9,bytes=9"),
        (stats, "count=7,bytes=1"),
    ] {
        let node = Node {
            data: data.as_bytes().into(),
            ..Node::initial()
        };
        builder.node(path, node).unwrap();
    }
    let written = builder.finish().unwrap();
    let mut file = Vec::new();
    for with_digest in [true, false] {
        file.clear();
        write_snapshot(&written, with_digest, &mut file).unwrap();
        assert_eq!(read_snapshot(&file[..], Zxid(1)).unwrap(), written);
    }
    let mut file = zookeeper_file(&written);
    let without_appendix = read_snapshot(&file[..], Zxid(1)).unwrap();
    append(&mut file, 20);
    let mut read = read_snapshot(&file[..], Zxid(1)).unwrap();
    assert_eq!(&read.node(stats).unwrap().data[..], b"count=2,bytes=5");
    assert_eq!(without_appendix, read);
    let txn = Txn {
        session: SessionId(1),
        cxid: 1,
        time: 1,
        body: TxnBody::Delete {
            path: "/a/b".into(),
        },
        digest: None,
    };
    assert!(read.apply(Zxid(2), &txn).outcome.is_ok());
    let after = read.node(stats).unwrap();
    assert_eq!(&after.data[..], b"count=1,bytes=2", "counting continues");
}

#[test]
fn an_acl_id_may_contain_pairs_of_surrogates() {
    let id_of = |bytes: &[u8]| {
        let mut writer = Writer::new();
        writer.length(1).i32(1).string("digest").buffer(bytes);
        let acl = Reader::new(writer.as_bytes()).acl().unwrap();
        acl[0].who.id.to_string()
    };
    assert_eq!(id_of(b"\xed\xa0\x80\xed\xb0\x80"), "\u{10000}");
    assert_eq!(id_of(b"\xed\xaf\xbf\xed\xbf\xbf"), "\u{10ffff}");
    assert_eq!(id_of("\u{1f600}".as_bytes()), "\u{1f600}");
    for unpaired in [&b"\xed\xa0\x80abc"[..], b"\xed\xb0\x80\xed\xa0\x80"] {
        assert_eq!(id_of(unpaired), String::from_utf8_lossy(unpaired));
    }
}

/// Appends filler bytes and a trailer, as ZooKeeper does for an appendix.
fn append(file: &mut Vec<u8>, bytes: usize) {
    file.extend(vec![7; bytes]);
    let sum = simd_adler32::adler32(&file.as_slice());
    file.extend(u64::from(sum).to_be_bytes());
    file.extend(*b"\0\0\0\x01/");
}

#[test]
fn null_data_is_the_length_minus_1_and_empty_data_is_0_in_a_snapshot() {
    let field = |data: Data| {
        let mut builder = TreeBuilder::new(Zxid(1));
        let root = Node {
            data: (&data).into(),
            ..Node::initial()
        };
        builder.node("/", root).unwrap();
        let tree = builder.finish().unwrap();
        let mut file = Vec::new();
        write_snapshot(&tree, false, &mut file).unwrap();
        assert_eq!(read_snapshot(&file[..], Zxid(1)).unwrap(), tree);
        // Skip backwards over the marker, the checksum, the end of the list and the stat.
        let end = file.len() - 5 - 8 - 5 - 68;
        file[end - 4..end].to_vec()
    };
    assert_eq!(field(Data::NULL), [0xff; 4]);
    assert_eq!(field(Data::default()), [0; 4]);
}

#[test]
fn snapshot_errors_name_the_cause() {
    let error_text = |file: &[u8]| read_snapshot(file, Zxid(1)).unwrap_err().to_string();
    let mut corrupt = file();
    assert_eq!(
        error_text(&corrupt[..20]),
        "the snapshot cannot be read at byte 20: unexpected end of file"
    );
    assert!(
        error_text(b"ZKLG\0\0\0\x02........")
            .starts_with("not a snapshot: it starts with 0x5a4b4c47")
    );
    let at = corrupt.len() - 20;
    corrupt[at] ^= 1;
    assert!(error_text(&corrupt).starts_with("the snapshot is corrupt"));
}

#[test]
fn an_unknown_opcode_is_a_request_that_is_not_implemented() {
    let message = [[0, 0, 0, 9], [0, 0, 0, 108]].concat();
    assert_eq!(
        decode_request(&message),
        Ok((9, Request::Unimplemented(108)))
    );
    // A multi must not contain `deleteContainer`.
    let multi = unhex(
        "00000009 0000000e 00000014 00 ffffffff 1234"
            .replace(' ', "")
            .as_str(),
    );
    assert_eq!(
        decode_request(&multi),
        Ok((9, Request::Malformed(opcode::MULTI)))
    );
}

#[test]
fn a_false_length_is_an_error_and_allocates_nothing() {
    let string = |length: i32| {
        let bytes = [&length.to_be_bytes()[..], b"/a\x01"].concat();
        Reader::new(&bytes).string()
    };
    assert!(string(2).is_ok());
    assert_eq!(
        string(-2),
        Err(DecodeError::NegativeLength { at: 0, length: -2 })
    );
    assert_eq!(
        string(i32::MAX),
        Err(DecodeError::Truncated {
            at: 7,
            missing: i32::MAX as usize - 3
        })
    );
    // This vector claims two billion strings and contains none.
    let watches = unhex(
        "00000001000000650000000000000000 7fffffff"
            .replace(' ', "")
            .as_str(),
    );
    let malformed = Request::Malformed(opcode::SET_WATCHES);
    assert_eq!(decode_request(&watches), Ok((1, malformed)));
}

#[test]
fn the_reply_to_a_request_that_failed_is_a_header_alone() {
    let reply = Reply {
        xid: 3,
        zxid: Zxid(5),
        result: Err(ErrorCode::NoNode),
    };
    let expected = unhex("00000010000000030000000000000005ffffff9b");
    assert_eq!(encode_reply(&reply), expected);
}

#[test]
fn operation_and_path_are_read_from_a_truncated_request() {
    let create = Request::Create {
        path: "/large".into(),
        data: vec![0; 100].into(),
        acl: vec![],
        mode: CreateMode::Persistent,
        with_stat: true,
    };
    let peek = |request: &Request, length: usize| {
        let message = encode_request(1, request);
        super::peek_operation(&message[4..4 + length])
    };
    let expected = |name, path: &str| Some((name, path.to_owned()));
    assert_eq!(peek(&create, 60), expected("create", "/large"));
    assert_eq!(peek(&create, 14), expected("create", "/l"));
    assert_eq!(peek(&create, 7), None);
    let multi = Request::Multi(vec![create.clone()]);
    assert_eq!(peek(&multi, 60), expected("multi", "/large"));
    assert_eq!(peek(&Request::Ping, 8), None);
}

#[test]
fn snapshot_with_a_wrong_digest_is_rejected() {
    let mut file = Vec::new();
    write_snapshot(&tree(), true, &mut file).unwrap();
    let zxid = tree().last_zxid();
    assert_eq!(read_snapshot(&file[..], zxid).unwrap(), tree());
    // The checksums are valid but the data differs, as after memory corruption on the writer.
    let mut forged = Vec::new();
    write_snapshot(&tree(), false, &mut forged).unwrap();
    append_digest(&mut forged, zxid, tree().digest() ^ 1);
    let error_text = read_snapshot(&forged[..], zxid).unwrap_err().to_string();
    assert!(error_text.contains("digest"), "{error_text}");
    // ZooKeeper's digest may be that of a later zxid, or of another locale.
    for at in [zxid, Zxid(zxid.0 + 1)] {
        let mut theirs = super::tests::file();
        append_digest(&mut theirs, at, 7);
        assert_eq!(read_snapshot(&theirs[..], zxid).unwrap(), tree());
    }
}

#[test]
fn an_older_snapshot_under_a_later_name_is_refused() {
    let last = tree().last_zxid();
    let mut ours = Vec::new();
    write_snapshot(&tree(), true, &mut ours).unwrap();
    // Build the files as ZooKeeper 3.9 writes them, with and without a digest.
    let mut theirs = super::tests::file();
    let mut plain = super::tests::file();
    append_digest(&mut theirs, Zxid(last.0 + 1), 7);
    for file in [&mut theirs, &mut plain] {
        file.extend(last.0.to_be_bytes());
        let checksum = simd_adler32::adler32(&&file[..]);
        file.extend(i64::from(checksum).to_be_bytes());
        file.extend(*b"\0\0\0\x01/");
    }
    for file in [ours, theirs, plain] {
        assert_eq!(read_snapshot(&file[..], last).unwrap(), tree());
        let later = read_snapshot(&file[..], Zxid(last.0 + 1));
        let error_text = later.unwrap_err().to_string();
        assert!(error_text.contains("its file name has"), "{error_text}");
    }
}

#[test]
fn the_first_snapshot_of_zookeeper_has_no_digest_yet() {
    let mut first = zookeeper_file(&Tree::default());
    append_digest(&mut first, Zxid::ZERO, 0);
    let read = read_snapshot(&first[..], Zxid::ZERO).unwrap();
    assert_eq!(read, Tree::default());
}

/// Appends a zxid, the version 2, the digest and a trailer, as ZooKeeper does.
fn append_digest(file: &mut Vec<u8>, zxid: Zxid, digest: u64) {
    file.extend(zxid.0.to_be_bytes());
    file.extend(2_i32.to_be_bytes());
    file.extend(digest.to_be_bytes());
    let checksum = simd_adler32::adler32(&&file[..]);
    file.extend(i64::from(checksum).to_be_bytes());
    file.extend(*b"\0\0\0\x01/");
}
