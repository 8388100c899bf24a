//! Encodes and decodes the messages that a server sends to a client.
//!
//! The encoders add the length prefix. The decoders, which clients and tests use, take a message
//! without it. Except for SASL and a refused multi, an error reply has no body, because clients
//! expect the next reply directly after its header.
//!
//! Spec: `spec/service/service.md`.

use super::codec::{DecodeError, Reader, Writer};
use super::keeper::{KeeperList, KeeperRead, KeeperWrite, Listed};
use super::opcode;
use super::records::{
    ClientInfo, ConnectResponse, EventType, MultiResult, Reply, Request, Response, WatchEvent,
};
use crate::znode::{ErrorCode, Stat};
use keepright_types::Zxid;

/// The xid of a watch event.
const EVENT_XID: i32 = -1;
/// The connection state that every watch event carries.
const SYNC_CONNECTED: i32 = 3;

/// Encodes the response to a connect request.
pub fn encode_connect_response(response: &ConnectResponse) -> Vec<u8> {
    let mut writer = Writer::message();
    writer
        // The protocol version is always 0.
        .i32(0)
        .i32(response.timeout_ms)
        .session(response.session)
        .buffer(&response.password);
    if let Some(read_only) = response.read_only {
        writer.bool(read_only);
    }
    writer.into_message()
}

/// Decodes the response to a connect request.
///
/// # Errors
/// Fails if the message is truncated or has an invalid length.
pub fn decode_connect_response(message: &[u8]) -> Result<ConnectResponse, DecodeError> {
    let mut reader = Reader::new(message);
    reader.i32()?;
    Ok(ConnectResponse {
        timeout_ms: reader.i32()?,
        session: reader.session()?,
        password: reader.buffer()?,
        // Old releases end the message before this flag.
        read_only: reader.bool().ok(),
    })
}

/// Encodes the reply to a request. As in ZooKeeper, a failed multi has the error code 0 in its
/// header, and its results contain the errors.
pub fn encode_reply(reply: &Reply) -> Vec<u8> {
    let mut bytes = Vec::new();
    append_reply(&mut bytes, reply);
    bytes
}

/// Appends the message of [`encode_reply`] to `bytes`.
pub fn append_reply(bytes: &mut Vec<u8>, reply: &Reply) {
    Writer::append_message(bytes, |writer| {
        writer.i32(reply.xid).zxid(reply.zxid);
        match &reply.result {
            Ok(response) => encode_response(response, writer.error(None)),
            Err(error) => writer.error(Some(*error)),
        };
    });
}

/// Appends the reply to a failed SASL request. This is the only error with a body: the Java client
/// reads a token before it checks the header, and reports a lost connection if there is none.
pub fn append_sasl_failure(bytes: &mut Vec<u8>, xid: i32, error: ErrorCode) {
    Writer::append_message(bytes, |writer| {
        writer.i32(xid).zxid(Zxid::ZERO).error(Some(error)).null();
    });
}

/// Appends the reply to a multi with `error` in its header, followed by its `results`. Some clients
/// ignore the results, and the C client needs them in spite of the header.
pub fn append_multi_failure(
    bytes: &mut Vec<u8>,
    (xid, zxid): (i32, Zxid),
    error: ErrorCode,
    results: &[MultiResult],
) {
    Writer::append_message(bytes, |writer| {
        let writer = writer.i32(xid).zxid(zxid).error(Some(error));
        results.iter().fold(writer, encode_result).end_multi();
    });
}

/// Encodes [`Response::Children`] from borrowed names, or [`Response::ChildrenAndStat`] if `stat`
/// is given. `size` is the expected size of the message in bytes.
pub fn encode_children<'a>(
    (xid, zxid): (i32, Zxid),
    names: impl Iterator<Item = &'a [u8]>,
    stat: Option<Stat>,
    size: usize,
) -> Vec<u8> {
    let mut writer = Writer::message_of(size);
    writer.i32(xid).zxid(zxid).error(None).buffers(names);
    if let Some(stat) = stat {
        writer.stat(&stat);
    }
    writer.into_message()
}

/// Returns the bytes before and after the names in the message of [`encode_children`]. There are
/// `count` names, which take `name_bytes` with their length prefixes.
pub fn frame_children(
    (xid, zxid): (i32, Zxid),
    (count, name_bytes): (usize, usize),
    stat: Option<Stat>,
) -> (Vec<u8>, Vec<u8>) {
    let mut tail = Writer::new();
    if let Some(stat) = stat {
        tail.stat(&stat);
    }
    let mut header = Writer::new();
    header.i32(xid).zxid(zxid).error(None).length(count);
    let length = header.as_bytes().len() + name_bytes + tail.as_bytes().len();
    let mut prefix = Writer::new();
    prefix.length(length);
    let head = [prefix.as_bytes(), header.as_bytes()].concat();
    (head, tail.into_bytes())
}

/// Appends at least one of `names` to a list of children, and further ones up to about `bytes`.
pub fn append_names<'a>(list: &mut Vec<u8>, names: impl Iterator<Item = &'a [u8]>, bytes: usize) {
    let mut part = Writer::new();
    for name in names {
        if part.buffer(name).as_bytes().len() >= bytes {
            break;
        }
    }
    list.extend(part.as_bytes());
}

fn encode_response<'w>(response: &Response, writer: &'w mut Writer) -> &'w mut Writer {
    match response {
        Response::Empty => writer,
        Response::Path(path) => writer.string(path),
        Response::NoPath => writer.null(),
        Response::PathAndStat(path, stat) => writer.string(path).stat(stat),
        Response::Stat(stat) => writer.stat(stat),
        Response::Data(data, stat) => writer.data(data).stat(stat),
        Response::Acl(acl, stat) => writer.acl(acl).stat(stat),
        Response::Children(names) | Response::Ephemerals(names) => writer.strings(names),
        Response::ChildrenAndStat(names, stat) => writer.strings(names).stat(stat),
        Response::Sasl(token) => writer.data(token),
        Response::Multi(results) => results.iter().fold(writer, encode_result).end_multi(),
        Response::WatchAdded => writer.error(None),
        Response::Count(count) => writer.i32(*count),
        Response::Listed(listed) => listed.encode(writer),
        Response::WhoAmI(infos) => writer.vector(infos, |writer, info| {
            writer.string(&info.scheme).string(&info.user)
        }),
    }
}

/// Encodes one result of a multi: a header with an opcode and an error code, and then the body.
fn encode_result<'w>(writer: &'w mut Writer, result: &MultiResult) -> &'w mut Writer {
    match result {
        MultiResult::Create(path) => writer.success(opcode::CREATE).string(path),
        MultiResult::Create2(path, stat) => writer.success(opcode::CREATE2).string(path).stat(stat),
        MultiResult::Delete => writer.success(opcode::DELETE),
        MultiResult::SetData(stat) => writer.success(opcode::SET_DATA).stat(stat),
        MultiResult::Check => writer.success(opcode::CHECK),
        MultiResult::Data(data, stat) => writer.success(opcode::GET_DATA).data(data).stat(stat),
        MultiResult::Children(names) => writer.success(opcode::GET_CHILDREN).strings(names),
        MultiResult::Error(error) => {
            let code = error.map_or(0, ErrorCode::code);
            writer.multi_header(opcode::ERROR, code).i32(code)
        }
        MultiResult::Stat(stat) => writer.success(opcode::EXISTS).stat(stat),
        MultiResult::ChildrenAndStat(names, stat) => writer
            .success(opcode::GET_CHILDREN2)
            .strings(names)
            .stat(stat),
        MultiResult::Listed(listed) => {
            listed.encode(writer.success(opcode::FILTERED_LIST_WITH_STATS_AND_DATA))
        }
        MultiResult::CreateIfNotExists(path) => {
            writer.success(opcode::CREATE_IF_NOT_EXISTS).string(path)
        }
        MultiResult::Done(opcode) => writer.success(*opcode),
        MultiResult::Failed(opcode, error) => writer.multi_header(*opcode, error.code()),
    }
}

/// Decodes the xid, zxid and error code (0 for success) of a reply. A watch event has the same
/// header, with the xid -1.
///
/// # Errors
/// Fails if the message is shorter than a header.
pub fn decode_reply_header(message: &[u8]) -> Result<(i32, Zxid, i32), DecodeError> {
    let mut reader = Reader::new(message);
    Ok((reader.i32()?, reader.zxid()?, reader.i32()?))
}

/// Decodes the reply to `request`.
///
/// # Errors
/// Fails if the message is truncated, or has an invalid length or an unknown code.
pub fn decode_reply(message: &[u8], request: &Request) -> Result<Reply, DecodeError> {
    let mut reader = Reader::new(message);
    Ok(Reply {
        xid: reader.i32()?,
        zxid: reader.zxid()?,
        result: match reader.error()? {
            None => Ok(decode_response(request, &mut reader)?),
            Some(error) => Err(error),
        },
    })
}

fn decode_response(request: &Request, reader: &mut Reader<'_>) -> Result<Response, DecodeError> {
    Ok(match request {
        Request::Create { with_stat, .. } if *with_stat => {
            Response::PathAndStat(reader.string()?, reader.stat()?)
        }
        Request::Create { .. } | Request::KeeperWrite(KeeperWrite::CreateIfNotExists { .. }) => {
            Response::Path(reader.string()?)
        }
        Request::Sync { .. } => {
            let path = reader.string_or_null()?;
            path.map_or(Response::NoPath, Response::Path)
        }
        Request::Exists { .. }
        | Request::GetStoredStat { .. }
        | Request::SetData { .. }
        | Request::SetAcl { .. } => Response::Stat(reader.stat()?),
        Request::GetData { .. } | Request::Reconfig(_) => {
            Response::Data(reader.data()?, reader.stat()?)
        }
        Request::GetAcl { .. } => Response::Acl(reader.acl()?, reader.stat()?),
        Request::GetChildren { with_stat, .. } if *with_stat => {
            Response::ChildrenAndStat(reader.strings()?, reader.stat()?)
        }
        Request::GetChildren { .. } => Response::Children(reader.strings()?),
        Request::Sasl { .. } => Response::Sasl(reader.data()?),
        Request::Multi(_) | Request::MultiRead(_) => Response::Multi(decode_results(reader)?),
        Request::AddWatch { .. } => {
            reader.i32()?;
            Response::WatchAdded
        }
        Request::GetEphemerals { .. } => Response::Ephemerals(reader.strings()?),
        Request::GetAllChildrenNumber { .. } => Response::Count(reader.i32()?),
        Request::WhoAmI => Response::WhoAmI(reader.vector(|reader| {
            let scheme = reader.string()?;
            let user = reader.string()?;
            Ok(ClientInfo { scheme, user })
        })?),
        Request::KeeperRead(KeeperRead { list, .. }) => match list {
            KeeperList::Filtered(_) => Response::ChildrenAndStat(reader.strings()?, reader.stat()?),
            KeeperList::WithStatsAndData { .. } => Response::Listed(Listed::decode(reader)?),
            KeeperList::Recursive { .. } => Response::Children(reader.strings()?),
        },
        Request::KeeperWrite(_)
        | Request::Delete { .. }
        | Request::Check { .. }
        | Request::Ping
        | Request::Auth { .. }
        | Request::SetWatches(_)
        | Request::CheckWatches { .. }
        | Request::RemoveWatches { .. }
        | Request::CloseSession
        | Request::MoveLeader { .. }
        | Request::RaiseVersion { .. }
        | Request::EndSession { .. }
        | Request::RaiseCounter { .. }
        | Request::Unimplemented(_)
        | Request::Malformed(_) => Response::Empty,
    })
}

fn decode_results(reader: &mut Reader<'_>) -> Result<Vec<MultiResult>, DecodeError> {
    let mut results = Vec::new();
    loop {
        let opcode = reader.i32()?;
        let unknown = reader.unknown(opcode, "the result of an operation of a multi");
        let done = reader.bool()?;
        if done {
            reader.i32()?;
            return Ok(results);
        }
        let error = reader.error()?;
        if let Some(error) = error.filter(|_| opcode != opcode::ERROR) {
            results.push(MultiResult::Failed(opcode, error));
            continue;
        }
        results.push(match opcode {
            opcode::CREATE => MultiResult::Create(reader.string()?),
            opcode::CREATE2 => MultiResult::Create2(reader.string()?, reader.stat()?),
            opcode::DELETE => MultiResult::Delete,
            opcode::SET_DATA => MultiResult::SetData(reader.stat()?),
            opcode::CHECK => MultiResult::Check,
            opcode::GET_DATA => MultiResult::Data(reader.data()?, reader.stat()?),
            opcode::GET_CHILDREN => MultiResult::Children(reader.strings()?),
            opcode::ERROR => MultiResult::Error(reader.error()?),
            opcode::EXISTS => MultiResult::Stat(reader.stat()?),
            opcode::GET_CHILDREN2 => {
                MultiResult::ChildrenAndStat(reader.strings()?, reader.stat()?)
            }
            opcode::FILTERED_LIST_WITH_STATS_AND_DATA => {
                MultiResult::Listed(Listed::decode(reader)?)
            }
            opcode::CREATE_IF_NOT_EXISTS => MultiResult::CreateIfNotExists(reader.string()?),
            opcode::RAISE_COUNTER => MultiResult::Done(opcode),
            _ if opcode::KEEPER_WRITES.contains(&opcode) => MultiResult::Done(opcode),
            _ => return Err(unknown),
        });
    }
}

/// Encodes a watch event. As in ZooKeeper 3.9, the header has the zxid of the change. Earlier
/// releases send -1.
pub fn encode_event(event: &WatchEvent) -> Vec<u8> {
    let mut writer = Writer::message();
    writer.i32(EVENT_XID).zxid(event.zxid).error(None);
    writer.i32(event.kind as i32).i32(SYNC_CONNECTED);
    writer.string(&event.path);
    writer.into_message()
}

/// Decodes a watch event.
///
/// # Errors
/// Fails if the xid is not -1, the event type is unknown, or the message is truncated.
pub fn decode_event(message: &[u8]) -> Result<WatchEvent, DecodeError> {
    let mut reader = Reader::new(message);
    match reader.i32()? {
        EVENT_XID => {}
        other => return Err(reader.unknown(other, "the xid of a watch event")),
    }
    let zxid = reader.zxid()?;
    reader.i32()?;
    let kind = match reader.i32()? {
        1 => EventType::Created,
        2 => EventType::Deleted,
        3 => EventType::DataChanged,
        4 => EventType::ChildrenChanged,
        other => return Err(reader.unknown(other, "the type of a watch event")),
    };
    reader.i32()?;
    let path = reader.string()?;
    Ok(WatchEvent { kind, path, zxid })
}
