//! Encodes and decodes the messages that a client sends to a server.
//!
//! The decoders take a message without its length prefix. The encoders, which clients and tests
//! use, add the prefix. Like ZooKeeper, the decoders ignore bytes after a record, because newer
//! clients may send more fields.
//!
//! An unknown opcode becomes [`Request::Unimplemented`], and an invalid body becomes
//! [`Request::Malformed`], so the server can reply and keep the connection open.
//!
//! Spec: `spec/service/service.md`.
//!
//! Departs from ZooKeeper: D37 in `spec/deviations.toml`.

use super::codec::{DecodeError, Reader, Writer};
use super::keeper::{KeeperRead, KeeperWrite};
use super::opcode;
use super::records::{ConnectRequest, CreateMode, Reconfiguration, Request, SetWatches};
use crate::znode::{Acl, AuthId, Perms};
use keepright_types::ServerId;

/// Decodes the first message of a connection, with or without the `readOnly` flag.
///
/// # Errors
/// Fails if the message is truncated or has an invalid length.
pub fn decode_connect(message: &[u8]) -> Result<ConnectRequest, DecodeError> {
    let mut reader = Reader::new(message);
    Ok(ConnectRequest {
        protocol_version: reader.i32()?,
        last_zxid_seen: reader.zxid()?,
        timeout_ms: reader.i32()?,
        session: reader.session()?,
        password: reader.buffer()?,
        // Old releases end the message before this flag.
        read_only: reader.bool().ok(),
    })
}

/// Encodes the first message of a connection, with its length prefix.
pub fn encode_connect(request: &ConnectRequest) -> Vec<u8> {
    let mut writer = Writer::message();
    writer
        .i32(request.protocol_version)
        .zxid(request.last_zxid_seen)
        .i32(request.timeout_ms)
        .session(request.session)
        .buffer(&request.password);
    if let Some(read_only) = request.read_only {
        writer.bool(read_only);
    }
    writer.into_message()
}

/// Decodes a request of an open session and returns it with its xid. A request with an invalid body
/// is returned as [`Request::Malformed`].
///
/// # Errors
/// Fails if the header is truncated, or if an `auth` or `sasl` request is malformed.
pub fn decode_request(message: &[u8]) -> Result<(i32, Request), DecodeError> {
    decode_request_in(Dialect::ZooKeeper, message)
}

/// The set of opcodes that a server accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The opcodes of ZooKeeper.
    ZooKeeper,
    /// The opcodes of ZooKeeper and of ClickHouse Keeper.
    Keeper,
}

/// Like [`decode_request`], but accepts the opcodes of the given dialect.
///
/// # Errors
/// Fails in the same cases as [`decode_request`].
pub fn decode_request_in(dialect: Dialect, message: &[u8]) -> Result<(i32, Request), DecodeError> {
    let mut reader = Reader::new(message);
    let xid = reader.i32()?;
    let opcode = reader.i32()?;
    let request = match decode_body(opcode, Nesting::Alone, dialect, &mut reader) {
        Ok(request) => request,
        Err(error) if matches!(opcode, opcode::AUTH | opcode::SASL) => return Err(error),
        Err(_) => Request::Malformed(opcode),
    };
    // Client libraries recognize a ping reply by its fixed xid, whichever xid the request had.
    if opcode == opcode::PING {
        return Ok((PING_XID, request));
    }
    Ok((xid, request))
}

/// The representation of an empty member list, which is different from a null list.
const EMPTY_LIST: &str = ",";

/// The server id in `moveLeader` that selects any eligible server.
const ANY_SERVER: i32 = -1;
/// The value in a MoveLeader request which means that the id follows as a `long`.
const LONG_SERVER_ID: i32 = -2;

/// The xid of every reply to a ping.
pub const PING_XID: i32 = -2;

/// Whether a request is part of a multi. ZooKeeper interprets some requests by their opcode when
/// they are alone, and by their flags inside a multi.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Nesting {
    Alone,
    InMulti,
}

/// Returns the operation name and path from the first bytes of a write request. The server uses
/// them to log a request that is too large. For a multi, the path is that of the first operation.
pub fn peek_operation(start: &[u8]) -> Option<(&'static str, String)> {
    let mut reader = Reader::new(start);
    let _xid = reader.i32().ok()?;
    let opcode = reader.i32().ok()?;
    let name = match opcode {
        opcode::CREATE | opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL => {
            "create"
        }
        opcode::SET_DATA => "setData",
        opcode::SET_ACL => "setACL",
        opcode::MULTI => {
            // Skip the first operation's header: its opcode, the end marker and an error code.
            reader.take(9).ok()?;
            "multi"
        }
        _ => return None,
    };
    let length = reader.length().ok()?;
    let path = reader.take(length.min(reader.remaining())).ok()?;
    Some((name, String::from_utf8_lossy(path).into_owned()))
}

fn decode_body(
    opcode: i32,
    nesting: Nesting,
    dialect: Dialect,
    reader: &mut Reader<'_>,
) -> Result<Request, DecodeError> {
    let is_keeper = dialect == Dialect::Keeper;
    Ok(match opcode {
        opcode::CREATE | opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL => {
            let path = reader.some_string()?;
            let data = reader.data()?;
            let acl = decode_acl(reader)?;
            let mode = decode_mode(opcode, nesting, reader)?;
            Request::Create {
                path,
                data,
                acl,
                mode,
                with_stat: has_stat(opcode, nesting, mode),
            }
        }
        opcode::DELETE => Request::Delete {
            path: reader.some_string()?,
            version: reader.i32()?,
        },
        opcode::EXISTS => Request::Exists {
            path: reader.some_string()?,
            watch: reader.bool()?,
        },
        opcode::GET_DATA => Request::GetData {
            path: reader.some_string()?,
            watch: watch_of(nesting, dialect, reader)?,
        },
        opcode::SET_DATA => Request::SetData {
            path: path_of(nesting, reader)?,
            data: reader.data()?,
            version: reader.i32()?,
        },
        opcode::GET_ACL => Request::GetAcl {
            path: reader.some_string()?,
        },
        opcode::SET_ACL => Request::SetAcl {
            path: reader.string()?,
            acl: decode_acl(reader)?,
            version: reader.i32()?,
        },
        opcode::GET_CHILDREN | opcode::GET_CHILDREN2 => Request::GetChildren {
            path: reader.some_string()?,
            watch: watch_of(nesting, dialect, reader)?,
            with_stat: opcode == opcode::GET_CHILDREN2,
        },
        opcode::SYNC => Request::Sync {
            path: reader.string_or_null()?,
        },
        opcode::PING => Request::Ping,
        opcode::CHECK => Request::Check {
            path: path_of(nesting, reader)?,
            version: reader.i32()?,
        },
        opcode::MULTI => Request::Multi(decode_operations(opcode, dialect, reader)?),
        opcode::MULTI_READ => Request::MultiRead(decode_operations(opcode, dialect, reader)?),
        opcode::RECONFIG => Request::Reconfig(Reconfiguration {
            joining: reader.string()?,
            leaving: reader.string()?,
            // An empty list is different from a null list.
            members: match reader.string_or_null()? {
                Some(members) if members.is_empty() => EMPTY_LIST.to_owned(),
                members => members.unwrap_or_default(),
            },
            version: reader.i64()?,
        }),
        opcode::AUTH => {
            // Skip the auth type, which all clients send as 0 and no server uses.
            reader.i32()?;
            Request::Auth {
                scheme: reader.string()?,
                auth: reader.data()?,
            }
        }
        opcode::SASL => Request::Sasl {
            token: reader.buffer()?,
        },
        opcode::SET_WATCHES | opcode::SET_WATCHES2 => {
            let mut watches = SetWatches {
                relative_zxid: reader.zxid()?,
                data: reader.some_strings()?,
                exists: reader.some_strings()?,
                children: reader.some_strings()?,
                ..SetWatches::default()
            };
            if opcode == opcode::SET_WATCHES2 {
                watches.persistent = reader.some_strings()?;
                watches.recursive = reader.some_strings()?;
            }
            Request::SetWatches(watches)
        }
        opcode::ADD_WATCH => Request::AddWatch {
            path: reader.string()?,
            mode: reader.i32()?,
        },
        opcode::CHECK_WATCHES => Request::CheckWatches {
            path: reader.string()?,
            kind: reader.i32()?,
        },
        opcode::REMOVE_WATCHES => Request::RemoveWatches {
            path: reader.string()?,
            kind: reader.i32()?,
        },
        opcode::GET_EPHEMERALS => Request::GetEphemerals {
            prefix: reader.string()?,
        },
        opcode::GET_ALL_CHILDREN_NUMBER => Request::GetAllChildrenNumber {
            path: reader.some_string()?,
        },
        opcode::WHO_AM_I => Request::WhoAmI,
        opcode::CLOSE_SESSION => Request::CloseSession,
        opcode::RAISE_VERSION => Request::RaiseVersion {
            to: keepright_types::version::EnsembleVersion(reader.i32()?.cast_unsigned()),
        },
        opcode::END_SESSION => Request::EndSession {
            session: crate::znode::SessionId(reader.i64()?),
        },
        opcode::RAISE_COUNTER => Request::RaiseCounter {
            path: reader.some_string()?,
            is_version: reader.bool()?,
            to: reader.i32()?,
        },
        opcode::GET_STORED_STAT => Request::GetStoredStat {
            path: reader.some_string()?,
        },
        opcode::CHECK_STAT if nesting == Nesting::InMulti => {
            Request::KeeperWrite(KeeperWrite::decode(opcode, reader)?)
        }
        opcode::MOVE_LEADER => Request::MoveLeader {
            to: decode_successor(reader)?,
        },
        _ if is_keeper && opcode::KEEPER_WRITES.contains(&opcode) => {
            Request::KeeperWrite(KeeperWrite::decode(opcode, reader)?)
        }
        // `deleteall` needs the recursive listing, because only that has a limit.
        _ if is_keeper && opcode::KEEPER_READS.contains(&opcode)
            || opcode == opcode::LIST_RECURSIVE =>
        {
            Request::KeeperRead(KeeperRead::decode(opcode, reader)?)
        }
        other => Request::Unimplemented(other),
    })
}

/// Decodes a required path. Outside a multi, null becomes an empty path, which the server rejects
/// later. Inside a multi, null makes the whole request malformed.
fn path_of(nesting: Nesting, reader: &mut Reader<'_>) -> Result<String, DecodeError> {
    match nesting {
        Nesting::Alone => reader.string(),
        Nesting::InMulti => reader.some_string(),
    }
}

/// Decodes the watch flag of a read. ZooKeeper ignores the flag inside a multiRead.
fn watch_of(
    nesting: Nesting,
    dialect: Dialect,
    reader: &mut Reader<'_>,
) -> Result<bool, DecodeError> {
    let is_asked = reader.bool()?;
    Ok(is_asked && (nesting == Nesting::Alone || dialect == Dialect::Keeper))
}

/// Decodes the flags of a create request, and the TTL if one follows.
fn decode_mode(
    opcode: i32,
    nesting: Nesting,
    reader: &mut Reader<'_>,
) -> Result<CreateMode, DecodeError> {
    let flags = reader.i32()?;
    let unknown = reader.unknown(flags, "a valid mode for this operation");
    let mode = match (opcode, flags) {
        // The opcode selects a container, and the flags select whether it is sequential.
        (opcode::CREATE_CONTAINER, 0 | 1 | 4) => CreateMode::Container,
        (opcode::CREATE_CONTAINER, 2 | 3) => CreateMode::SequentialContainer,
        (opcode::CREATE_TTL, 5) => return Ok(CreateMode::Ttl(reader.i64()?)),
        (opcode::CREATE_TTL, 6) => return Ok(CreateMode::SequentialTtl(reader.i64()?)),
        // TTL flags without a TTL field result in an invalid TTL, which the server rejects.
        (_, 5) if nesting == Nesting::Alone => CreateMode::Ttl(-1),
        (_, 6) if nesting == Nesting::Alone => CreateMode::SequentialTtl(-1),
        (opcode::CREATE | opcode::CREATE2, 4) if nesting == Nesting::Alone => {
            CreateMode::Persistent
        }
        (opcode::CREATE | opcode::CREATE2, 0..=4) => CreateMode::from_flags(flags),
        (opcode::CREATE_TTL, 0..=4) if nesting == Nesting::InMulti => CreateMode::from_flags(flags),
        _ => CreateMode::Other(flags),
    };
    if opcode == opcode::CREATE_TTL {
        reader.i64()?; // Skip the TTL, which this mode does not use.
    } else if nesting == Nesting::InMulti && matches!(mode, CreateMode::Other(_)) {
        return Err(unknown);
    }
    Ok(mode)
}

/// Returns whether the response to a create includes the stat. Inside a multi, this depends on the
/// mode, except for `create2`.
fn has_stat(opcode: i32, nesting: Nesting, mode: CreateMode) -> bool {
    match nesting {
        Nesting::Alone => opcode != opcode::CREATE,
        Nesting::InMulti => opcode == opcode::CREATE2 || !mode.is_plain(),
    }
}

/// Decodes the ACL of a request. The schemes `world`, `digest` and `ip` require a non-null id.
fn decode_acl(reader: &mut Reader<'_>) -> Result<Vec<Acl>, DecodeError> {
    reader.vector(|reader| {
        let perms = Perms(reader.i32()?);
        let scheme = reader.string()?;
        let id = match scheme.as_str() {
            "world" | "digest" | "ip" => reader.some_string()?,
            _ => reader.string()?,
        };
        let who = AuthId { scheme, id };
        Ok(Acl { perms, who })
    })
}

/// Returns whether a multi or multiRead, which has the opcode `multi`, may contain an operation.
fn may_contain(multi: i32, operation: i32, dialect: Dialect) -> bool {
    let writes = multi == opcode::MULTI;
    let is_keeper = dialect == Dialect::Keeper;
    match operation {
        opcode::CREATE | opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL => writes,
        opcode::DELETE | opcode::SET_DATA | opcode::CHECK => writes,
        opcode::RAISE_COUNTER | opcode::CHECK_STAT => writes, // D320
        opcode::GET_DATA | opcode::GET_CHILDREN => !writes,
        opcode::EXISTS | opcode::GET_CHILDREN2 => is_keeper && !writes,
        _ if writes => is_keeper && opcode::KEEPER_WRITES.contains(&operation),
        _ => is_keeper && opcode::KEEPER_READS.contains(&operation),
    }
}

/// Decodes the operations of a multi or multiRead, which has the opcode `multi`. An operation that
/// it may not contain makes the whole request malformed.
fn decode_operations(
    multi: i32,
    dialect: Dialect,
    reader: &mut Reader<'_>,
) -> Result<Vec<Request>, DecodeError> {
    let mut requests = Vec::new();
    loop {
        let opcode = reader.i32()?;
        let unserved = reader.unknown(opcode, "an operation that is allowed here");
        let done = reader.bool()?;
        let _error = reader.i32()?;
        if done {
            return Ok(requests);
        }
        if !may_contain(multi, opcode, dialect) {
            return Err(unserved);
        }
        requests.push(decode_body(opcode, Nesting::InMulti, dialect, reader)?);
    }
}

/// Encodes a request with its length prefix.
pub fn encode_request(xid: i32, request: &Request) -> Vec<u8> {
    let mut writer = Writer::message();
    writer.i32(xid).i32(opcode_of(request));
    encode_body(request, &mut writer);
    writer.into_message()
}

/// Returns the opcode of a request.
pub fn opcode_of(request: &Request) -> i32 {
    match request {
        Request::Create {
            mode, with_stat, ..
        } => match (mode, with_stat) {
            (CreateMode::Ttl(_) | CreateMode::SequentialTtl(_), _) => opcode::CREATE_TTL,
            (CreateMode::Container, true) | (CreateMode::SequentialContainer, _) => {
                opcode::CREATE_CONTAINER
            }
            (_, false) => opcode::CREATE,
            (_, true) => opcode::CREATE2,
        },
        Request::Delete { .. } => opcode::DELETE,
        Request::Exists { .. } => opcode::EXISTS,
        Request::GetData { .. } => opcode::GET_DATA,
        Request::SetData { .. } => opcode::SET_DATA,
        Request::GetAcl { .. } => opcode::GET_ACL,
        Request::SetAcl { .. } => opcode::SET_ACL,
        Request::GetChildren { with_stat, .. } if *with_stat => opcode::GET_CHILDREN2,
        Request::GetChildren { .. } => opcode::GET_CHILDREN,
        Request::Sync { .. } => opcode::SYNC,
        Request::Ping => opcode::PING,
        Request::Check { .. } => opcode::CHECK,
        Request::Multi(_) => opcode::MULTI,
        Request::Reconfig(_) => opcode::RECONFIG,
        Request::Auth { .. } => opcode::AUTH,
        Request::Sasl { .. } => opcode::SASL,
        Request::SetWatches(watches) if watches.has_persistent() => opcode::SET_WATCHES2,
        Request::SetWatches(_) => opcode::SET_WATCHES,
        Request::AddWatch { .. } => opcode::ADD_WATCH,
        Request::CheckWatches { .. } => opcode::CHECK_WATCHES,
        Request::RemoveWatches { .. } => opcode::REMOVE_WATCHES,
        Request::MultiRead(_) => opcode::MULTI_READ,
        Request::GetEphemerals { .. } => opcode::GET_EPHEMERALS,
        Request::GetAllChildrenNumber { .. } => opcode::GET_ALL_CHILDREN_NUMBER,
        Request::WhoAmI => opcode::WHO_AM_I,
        Request::CloseSession => opcode::CLOSE_SESSION,
        Request::Unimplemented(opcode) | Request::Malformed(opcode) => *opcode,
        Request::KeeperWrite(write) => write.opcode(),
        Request::KeeperRead(read) => read.opcode(),
        Request::MoveLeader { .. } => opcode::MOVE_LEADER,
        Request::RaiseVersion { .. } => opcode::RAISE_VERSION,
        Request::EndSession { .. } => opcode::END_SESSION,
        Request::RaiseCounter { .. } => opcode::RAISE_COUNTER,
        Request::GetStoredStat { .. } => opcode::GET_STORED_STAT,
    }
}

fn decode_successor(reader: &mut Reader) -> Result<Option<ServerId>, DecodeError> {
    let id = match reader.i32()? {
        ANY_SERVER => return Ok(None),
        LONG_SERVER_ID => reader.i64()?,
        id => id.into(),
    };
    let id = u64::try_from(id).map_err(|_| reader.unknown(id, "the id of a server"))?;
    Ok(Some(ServerId(id)))
}

fn encode_body<'w>(request: &Request, writer: &'w mut Writer) -> &'w mut Writer {
    match request {
        Request::Create {
            path,
            data,
            acl,
            mode,
            with_stat: _,
        } => {
            writer.string(path).data(data).acl(acl).i32(mode.flags());
            match mode {
                CreateMode::Ttl(ttl) | CreateMode::SequentialTtl(ttl) => writer.i64(*ttl),
                _ => writer,
            }
        }
        Request::Exists { path, watch }
        | Request::GetData { path, watch }
        | Request::GetChildren { path, watch, .. } => writer.string(path).bool(*watch),
        Request::SetData {
            path,
            data,
            version,
        } => writer.string(path).data(data).i32(*version),
        Request::Sync { path: None } => writer.null(),
        Request::GetAcl { path }
        | Request::Sync { path: Some(path) }
        | Request::GetAllChildrenNumber { path }
        | Request::GetStoredStat { path }
        | Request::GetEphemerals { prefix: path } => writer.string(path),
        Request::SetAcl { path, acl, version } => writer.string(path).acl(acl).i32(*version),
        Request::Delete { path, version } | Request::Check { path, version } => {
            writer.string(path).i32(*version)
        }
        Request::AddWatch { path, mode: kind }
        | Request::CheckWatches { path, kind }
        | Request::RemoveWatches { path, kind } => writer.string(path).i32(*kind),
        Request::Multi(requests) | Request::MultiRead(requests) => {
            for request in requests {
                encode_body(request, writer.multi_header(opcode_of(request), -1));
            }
            writer.end_multi()
        }
        Request::Reconfig(asked) => {
            for list in [&asked.joining, &asked.leaving, &asked.members] {
                // ZooKeeper rejects an empty list, so an unused list must be null.
                match list.as_str() {
                    "" => writer.null(),
                    list => writer.string(list),
                };
            }
            writer.i64(asked.version)
        }
        Request::Auth { scheme, auth } => writer.i32(0).string(scheme).data(auth),
        Request::Sasl { token } => writer.buffer(token),
        Request::SetWatches(watches) => {
            writer.zxid(watches.relative_zxid).strings(&watches.data);
            writer.strings(&watches.exists).strings(&watches.children);
            if watches.has_persistent() {
                writer.strings(&watches.persistent);
                writer.strings(&watches.recursive);
            }
            writer
        }
        Request::KeeperWrite(write) => write.encode(writer),
        Request::KeeperRead(read) => read.encode(writer),
        Request::RaiseVersion { to } => writer.i32(to.0.cast_signed()),
        Request::EndSession { session } => writer.i64(session.0),
        Request::RaiseCounter {
            path,
            is_version,
            to,
        } => writer.string(path).bool(*is_version).i32(*to),
        Request::MoveLeader { to } => match *to {
            None => writer.i32(ANY_SERVER),
            Some(ServerId(id)) => match i32::try_from(id) {
                Ok(id) => writer.i32(id),
                Err(_) => writer.i32(LONG_SERVER_ID).i64(id as i64),
            },
        },
        Request::Ping
        | Request::CloseSession
        | Request::WhoAmI
        | Request::Unimplemented(_)
        | Request::Malformed(_) => writer,
    }
}
