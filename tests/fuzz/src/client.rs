//! Fuzz targets for client input: message framing and requests.

use super::{BASE_BYTES, BYTES_PER_INPUT_BYTE, Target};
use bytes::BufMut;
use keepright_data::jute;
use keepright_data::jute::{ConnectRequest, CreateMode, Reconfiguration, Request, SetWatches};
use keepright_data::znode;
use keepright_data::znode::acl;
use keepright_server::port::connection::frames::Frames;

/// Decodes a connect request or a request, without its length prefix. A decoded value must survive
/// encoding and decoding.
pub const REQUESTS: Target = Target {
    name: "requests",
    seeds: || {
        let connect = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: keepright_types::Zxid(5),
            timeout_ms: 4000,
            session: znode::SessionId(7),
            password: vec![1; 16].into(),
            read_only: Some(true),
        };
        let requests = requests().into_iter();
        let requests = requests.map(|request| jute::encode_request(1, &request));
        let all = requests.chain([jute::encode_connect(&connect)]);
        all.map(|message| message[4..].to_vec()).collect()
    },
    run: |bytes| {
        if let Ok(connect) = jute::decode_connect(bytes) {
            let again = jute::encode_connect(&connect);
            assert_eq!(jute::decode_connect(&again[4..]), Ok(connect));
        }
        if let Ok((xid, request)) = jute::decode_request(bytes)
            && !is_inconsistent(&request)
        {
            let again = jute::encode_request(xid, &request);
            assert_eq!(jute::decode_request(&again[4..]), Ok((xid, request)));
        }
        let _ = jute::decode_request_in(jute::Dialect::Keeper, bytes);
        let _ = jute::peek_operation(bytes);
    },
    memory_limit: (BASE_BYTES, BYTES_PER_INPUT_BYTE),
};

/// Returns whether a request is inconsistent, such as a create mode that needs another opcode. The
/// server rejects such requests, and the encoder cannot produce them.
fn is_inconsistent(request: &Request) -> bool {
    match request {
        Request::Create {
            mode, with_stat, ..
        } => match mode {
            CreateMode::Ttl(_) | CreateMode::SequentialTtl(_) => !with_stat,
            mode => matches!(mode, CreateMode::Other(0..=6)),
        },
        Request::Multi(requests) => requests.iter().any(|request| {
            let is_unknown = |mode: &CreateMode| matches!(mode, CreateMode::Other(_));
            is_inconsistent(request)
                || matches!(request, Request::Create { mode, .. } if is_unknown(mode))
        }),
        Request::Unimplemented(_) => true,
        _ => false,
    }
}

fn requests() -> Vec<Request> {
    let path = || "/a".to_owned();
    let version = 3;
    let create = |mode| Request::Create {
        path: path(),
        data: b"data".to_vec().into(),
        acl: acl::open_unsafe().to_vec(),
        mode,
        with_stat: true,
    };
    let delete = Request::Delete {
        path: path(),
        version,
    };
    let get = Request::GetData {
        path: path(),
        watch: true,
    };
    vec![
        create(CreateMode::Persistent),
        create(CreateMode::Ttl(1000)),
        create(CreateMode::Container),
        Request::SetAcl {
            path: path(),
            acl: acl::read_unsafe().to_vec(),
            version,
        },
        Request::GetChildren {
            path: path(),
            watch: true,
            with_stat: true,
        },
        Request::Multi(vec![create(CreateMode::EphemeralSequential), delete]),
        Request::MultiRead(vec![get]),
        Request::Reconfig(Reconfiguration {
            joining: "server.4=host:2888:3888".to_owned(),
            leaving: "3".to_owned(),
            ..Reconfiguration::default()
        }),
        Request::Auth {
            scheme: "digest".to_owned(),
            auth: b"user:password".to_vec().into(),
        },
        Request::SetWatches(SetWatches {
            data: vec![path()],
            recursive: vec![path(), path()],
            ..SetWatches::default()
        }),
        Request::RemoveWatches {
            path: path(),
            kind: 2,
        },
        Request::CloseSession,
    ]
}

/// Splits a stream into messages. The first byte selects the size of the stream's segments. The
/// messages must match the input, and an announced length must not allocate memory.
pub const FRAMES: Target = Target {
    name: "frames",
    seeds: || {
        let stream = |part: u8| {
            let messages = [&b"one"[..], b"", &[7; 3000]];
            let framed = messages.map(|message| {
                let length = (message.len() as u32).to_be_bytes();
                [&length[..], message].concat()
            });
            [vec![part], framed.concat()].concat()
        };
        vec![stream(0), stream(1), stream(255)]
    },
    run: |bytes| {
        let Some((part, mut rest)) = bytes.split_first() else {
            return;
        };
        let part = usize::from(*part) + 1;
        let mut frames = Frames::default();
        for segment in rest.chunks(part) {
            frames.space(false).put_slice(segment);
            frames.on_read(segment.len());
            while let Some(length) = frames.peek().map(|it| u32::from_be_bytes(it) as usize)
                && let Some(message) = frames.take(length)
            {
                let (expected, after) = rest[4..].split_at(length);
                assert_eq!(message, expected);
                rest = after;
            }
        }
        let first = rest.split_first_chunk();
        assert!(
            first.is_none_or(|(length, body)| body.len() < u32::from_be_bytes(*length) as usize)
        );
    },
    memory_limit: (BASE_BYTES, BYTES_PER_INPUT_BYTE),
};
