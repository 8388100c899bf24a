//! Tests that unusual requests are decoded as ZooKeeper decodes them.

use super::*;

/// The expected modes are those of ZooKeeper 3.9.5 for each opcode and flags, alone and in a multi.
/// `None` means that the whole request fails with `MarshallingError`. The TTL is 7 ms.
#[test]
fn create_mode_depends_on_opcode_flags_and_nesting() {
    use CreateMode::*;
    let plain = [
        Persistent,
        Ephemeral,
        PersistentSequential,
        EphemeralSequential,
    ];
    let numbered = |flags: i32| match flags {
        2 | 3 => SequentialContainer,
        _ => Container,
    };
    for flags in -1..9 {
        let ordinary = usize::try_from(flags).ok().and_then(|n| plain.get(n));
        let ordinary = ordinary.copied();
        let with_ttl = match flags {
            5 => Some(Ttl(7)),
            6 => Some(SequentialTtl(7)),
            _ => None,
        };
        let other = match flags {
            5 => Ttl(-1),
            6 => SequentialTtl(-1),
            _ => Other(flags),
        };
        let is_container = (0..=4).contains(&flags);
        let (alone, in_multi) = match flags {
            4 => (Persistent, Some(Container)),
            _ => (ordinary.unwrap_or(other), ordinary),
        };
        let container = is_container.then(|| numbered(flags));
        let of_ttl = ordinary.or((flags == 4).then_some(Container)).or(with_ttl);
        for (opcode, alone, in_multi) in [
            (opcode::CREATE, alone, in_multi),
            (opcode::CREATE2, alone, in_multi),
            (
                opcode::CREATE_CONTAINER,
                container.unwrap_or(other),
                container,
            ),
            (
                opcode::CREATE_TTL,
                with_ttl.unwrap_or(other),
                Some(of_ttl.unwrap_or(other)),
            ),
        ] {
            let context = format!("opcode {opcode}, flags {flags}");
            assert_eq!(create_of(opcode, flags, false), Some(alone), "{context}");
            assert_eq!(create_of(opcode, flags, true), in_multi, "{context}");
        }
    }
}

/// Encodes a create, alone or in a multi, and returns the decoded mode.
fn create_of(opcode: i32, flags: i32, in_multi: bool) -> Option<CreateMode> {
    let mut writer = Writer::new();
    writer.i32(1);
    if in_multi {
        writer.i32(opcode::MULTI);
    }
    writer.i32(opcode);
    if in_multi {
        writer.bool(false).i32(-1);
    }
    writer.string("/c").buffer(b"").i32(0).i32(flags);
    if opcode == opcode::CREATE_TTL {
        writer.i64(7);
    }
    writer.i32(-1).bool(true).i32(-1);
    let request = match decode_request(&writer.into_bytes()).unwrap().1 {
        Request::Multi(mut all) => all.remove(0),
        request => request,
    };
    match request {
        Request::Create { mode, .. } => Some(mode),
        Request::Malformed(opcode::MULTI) => None,
        other => panic!("{other:?}"),
    }
}

/// ZooKeeper replies with an error and keeps the connection, except for malformed authentication.
#[test]
fn truncated_request_is_malformed_except_for_auth_and_sasl() {
    for request in [
        Request::GetData {
            path: "/a".into(),
            watch: true,
        },
        Request::Multi(vec![Request::Check {
            path: "/a".into(),
            version: 1,
        }]),
        Request::SetWatches(SetWatches::default()),
    ] {
        let whole = &encode_request(7, &request)[4..];
        let malformed = Request::Malformed(opcode_of(&request));
        for end in 8..whole.len() {
            assert_eq!(decode_request(&whole[..end]), Ok((7, malformed.clone())));
        }
        assert_eq!(decode_request(whole), Ok((7, request)));
        assert!(decode_request(&whole[..7]).is_err(), "no whole header");
    }
    let token = Request::Sasl {
        token: b"token".to_vec().into(),
    };
    let auth = Request::Auth {
        scheme: "digest".into(),
        auth: Data::NULL,
    };
    for request in [token, auth] {
        let whole = &encode_request(7, &request)[4..];
        assert!(decode_request(&whole[..whole.len() - 1]).is_err());
    }
}

/// The expected results are those of ZooKeeper 3.9.5.
#[test]
fn null_path_is_malformed_where_a_path_is_required() {
    for (opcode, needs_path) in [
        (opcode::DELETE, true),
        (opcode::EXISTS, true),
        (opcode::GET_DATA, true),
        (opcode::GET_ACL, true),
        (opcode::GET_CHILDREN, true),
        (opcode::GET_ALL_CHILDREN_NUMBER, true),
        (opcode::SYNC, false),
        (opcode::GET_EPHEMERALS, false),
        (opcode::ADD_WATCH, false),
    ] {
        let mut writer = Writer::new();
        writer.i32(1).i32(opcode).null().i64(0);
        let (_, request) = decode_request(&writer.into_bytes()).unwrap();
        let is_malformed = request == Request::Malformed(opcode);
        assert_eq!(is_malformed, needs_path, "{request:?}");
    }
}

#[test]
fn null_values_make_multi_and_set_watches_malformed() {
    for opcode in [opcode::SET_DATA, opcode::CHECK] {
        let mut writer = Writer::new();
        writer.i32(1).i32(opcode::MULTI);
        writer.i32(opcode).bool(false).i32(-1).null().i32(-1);
        if opcode == opcode::SET_DATA {
            writer.i32(-1);
        }
        writer.i32(-1).bool(true).i32(-1);
        let (_, request) = decode_request(&writer.into_bytes()).unwrap();
        assert_eq!(request, Request::Malformed(opcode::MULTI));
    }
    for opcode in [opcode::SET_WATCHES, opcode::SET_WATCHES2] {
        for first in [-1, 1] {
            let mut writer = Writer::new();
            // The first list is null or contains a null path.
            writer.i32(1).i32(opcode).i64(0).i32(first);
            if first == 1 {
                writer.null();
            }
            writer.i64(0).i64(0);
            let (_, request) = decode_request(&writer.into_bytes()).unwrap();
            assert_eq!(request, Request::Malformed(opcode));
        }
    }
}

#[test]
fn the_reads_of_a_multi_read_set_no_watch() {
    let get = |watch| Request::GetData {
        path: "/a".into(),
        watch,
    };
    let asked = encode_request(7, &Request::MultiRead(vec![get(true)]));
    let understood = |dialect| decode_request_in(dialect, &asked[4..]).unwrap().1;
    let none = Request::MultiRead(vec![get(false)]);
    assert_eq!(understood(Dialect::ZooKeeper), none);
    let set = Request::MultiRead(vec![get(true)]);
    assert_eq!(
        understood(Dialect::Keeper),
        set,
        "ClickHouse Keeper sets the watch"
    );
}

#[test]
fn null_member_list_differs_from_an_empty_one() {
    let asked = |is_null: bool| {
        let mut writer = Writer::new();
        writer.i32(1).i32(opcode::RECONFIG).null().null();
        // The length of the list.
        writer.i32(if is_null { -1 } else { 0 }).i64(-1);
        match decode_request(&writer.into_bytes()) {
            Ok((1, Request::Reconfig(asked))) => asked.members,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(asked(true), "");
    assert_ne!(asked(false), "");
    let change = encode_request(1, &Request::Reconfig(Reconfiguration::default()));
    assert_eq!(change[12..24], [0xff; 12], "ZooKeeper requires null");
}

#[test]
fn ping_always_gets_the_reserved_xid() {
    let ping = &encode_request(77, &Request::Ping)[4..];
    assert_eq!(decode_request(ping), Ok((PING_XID, Request::Ping)));
}
