//! Tests of the encodings, with bytes that ZooKeeper 3.9.5 has sent or accepted.

use super::*;
use keepright_wire::jute;
use keepright_wire::znode::{Acl, AuthId, Lifetime, Perms, TxnBody};
use proptest::prelude::*;

fn hex(text: &str) -> Vec<u8> {
    let digits = text.replace(' ', "");
    let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn decoder(bytes: &[u8]) -> Decoder {
    let mut decoder = Decoder::default();
    decoder.extend(bytes);
    decoder
}

/// Decodes the packets from a leader, whose bytes arrive in pieces of this size.
fn packets(bytes: &[u8], piece: usize) -> Result<Vec<Packet<ZooKeeper>>, WireError> {
    let mut decoder = Decoder::default();
    let mut packets = Vec::new();
    for bytes in bytes.chunks(piece) {
        decoder.extend(bytes);
        while let Some(frame) = decoder.frame(true)? {
            match frame {
                Frame::Packet(packet) => packets.push(packet),
                Frame::Snapshot(snapshot) => packets.push(snapshot.decode()?),
                Frame::Ignored => {}
            }
        }
    }
    Ok(packets)
}

fn list() -> VersionedList {
    VersionedList::parse("server.1=a:1:2\nversion=100000002").unwrap()
}

/// Returns one packet of each kind.
fn examples() -> Vec<Packet<ZooKeeper>> {
    let epoch = Epoch(3);
    let zxid = Zxid::new(Epoch(3), 2);
    let txn = |body| Txn {
        session: SessionId(7),
        cxid: 1,
        time: 5,
        body,
        digest: None,
    };
    let perms = Perms::ALL;
    let who = AuthId::new("ip", "10.0.0.1");
    let create = txn(TxnBody::Create {
        path: "/a".to_owned(),
        data: b"/".to_vec().into(),
        acl: [Acl { perms, who }].into(),
        lifetime: Lifetime::Ephemeral,
        parent_cversion: 1,
    });
    let mut state = Tree::default();
    let open = txn(TxnBody::CreateSession { timeout_ms: 9 });
    assert!(state.apply(Zxid(zxid.0 - 1), &open).outcome.is_ok());
    assert!(state.apply(zxid, &create).outcome.is_ok());
    let txn = Arc::new(create);
    let entry = Entry { zxid, txn };
    let report = |current_epoch| Packet::AckEpoch {
        current_epoch,
        last_zxid: zxid,
    };
    vec![
        Packet::LeaderInfo(epoch),
        report(Some(epoch)),
        report(None),
        Packet::Diff,
        Packet::Trunc(zxid),
        Packet::Snap(Arc::new(Snapshot { zxid, state })),
        Packet::Proposal(entry.clone()),
        Packet::Commit(zxid),
        Packet::Inform(entry),
        Packet::NewLeader(epoch, None),
        Packet::NewLeader(epoch, Some(list())),
        Packet::Ack(zxid),
        Packet::UpToDate,
        Packet::Ping(zxid),
        Packet::Sync,
    ]
}

#[test]
fn packets_decode_however_the_stream_is_split() {
    let bytes = Vec::from_iter(examples().iter().flat_map(packet));
    for piece in [1, 7, 64, bytes.len()] {
        assert_eq!(packets(&bytes, piece).unwrap(), examples());
    }
}

#[test]
fn activations_are_commits() {
    let leader = 2_i64.to_be_bytes();
    for example in examples() {
        let bytes = match &example {
            Packet::Commit(zxid) => frame(kind::COMMIT_AND_ACTIVATE, *zxid, Some(&leader), None),
            Packet::Inform(it) => {
                let data = [&leader[..], &jute::encode_txn(it.zxid, &it.txn)].concat();
                frame(kind::INFORM_AND_ACTIVATE, it.zxid, Some(&data), None)
            }
            _ => continue,
        };
        assert_eq!(packets(&bytes, 9).unwrap(), [example]);
    }
}

#[test]
fn learner_sends_the_bytes_that_zookeeper_accepts() {
    let info = Packet::Info {
        id: ServerId(4),
        accepted_epoch: Epoch(0),
        is_observer: true,
    };
    let bytes = "00000010 0000000000000000 00000014 0000000000000004 00010000 0000000000000000";
    assert_eq!(packet(&info), hex(&format!("{bytes} ffffffff")));
    let start = hex("ffffffffffff0000 0000000000000002 00000003");
    assert_eq!(greeting(ServerId(2), "a:1"), [&start, &b"a:1"[..]].concat());
}

#[test]
fn only_a_notification_from_zookeeper_has_a_vote() {
    let own = Notification {
        state: PeerState::Leading,
        leader: ServerId(3),
        summary: StateSummary {
            current_epoch: Epoch(1),
            last_zxid: Zxid(9),
        },
        round: 5,
    };
    for list in [None, Some(list())] {
        let decoded = decoder(&notification(own, list.as_ref()))
            .notification()
            .unwrap();
        assert_eq!(decoded, Some((None, list)));
    }

    let mut writer = Writer::message();
    writer.i32(2).i64(3).i64(9).i64(5).i64(1).i32(2);
    writer.string("server.1=a:1:2:observer\nserver.3=b:1:2:participant;0.0.0.0:3\nversion=0");
    let (decoded, members) = decoder(&writer.into_message())
        .notification()
        .unwrap()
        .unwrap();
    assert_eq!(decoded, Some(own));
    assert_eq!(
        Vec::from_iter(members.unwrap().members.membership().voters.iter()),
        [ServerId(3)]
    );
}

#[test]
fn unsupported_input_has_a_precise_error() {
    let several_addresses = decoder(&(GREETING_VERSION + 1).to_be_bytes()).greeting();
    assert!(matches!(several_addresses, Err(WireError::Version(_))));
    let too_long = decoder(&i32::MAX.to_be_bytes()).notification();
    assert!(matches!(too_long, Err(WireError::TooLong(_))));
    let snapshot = frame(kind::SNAP, Zxid(1), None, None);
    assert!(decoder(&snapshot).frame(false).is_err());
}

proptest! {
    #[test]
    fn corrupt_input_never_causes_a_panic(
        changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..6),
        piece in 1..200_usize,
    ) {
        let mut bytes = Vec::from_iter(examples().iter().flat_map(packet));
        for (index, byte) in &changes {
            *index.get_mut(&mut bytes) = *byte;
        }
        let _ = packets(&bytes, piece);
        let rest = &bytes[changes[0].0.index(bytes.len())..];
        let _ = (decoder(rest).greeting(), decoder(rest).notification());
    }
}
