//! Encodes and decodes the transactions in ZooKeeper's log: a header followed by a typed record.
//!
//! Every transaction decodes to the value that was encoded. Three of keepright's transactions have
//! no record type in ZooKeeper:
//!
//! * A `sync` is written as an error with the code 0.
//! * The activation of a member list is written as an error with the code [`ACTIVATE_CODE`].
//! * A failed multi is written as a multi of errors.
//!
//! Spec: `spec/server/server.md`.

use super::codec::{DecodeError, Reader, Writer};
use super::opcode;
use crate::znode::{CONFIG, ErrorCode, Lifetime, Ttl, Txn, TxnBody, digest};
use keepright_types::Zxid;

/// The size of the optional digest after a transaction, including its version.
const DIGEST_BYTES: usize = 12;
/// The size of an error record.
const ERROR_BYTES: usize = 4;
/// The only digest version that any ZooKeeper release has written.
const DIGEST_VERSION: i32 = 2;

/// The pseudo error code that encodes [`TxnBody::Activate`]. ZooKeeper ignores error transactions,
/// so it can still read the log.
pub const ACTIVATE_CODE: i32 = 1;

/// Encodes a transaction and its zxid, without a length prefix.
pub fn encode_txn(zxid: Zxid, txn: &Txn) -> Vec<u8> {
    let mut bytes = Vec::new();
    append_txn(zxid, txn, &mut bytes);
    bytes
}

/// Like [`encode_txn`], but appends to `bytes`.
pub fn append_txn(zxid: Zxid, txn: &Txn, bytes: &mut Vec<u8>) {
    let mut writer = Writer::after(std::mem::take(bytes));
    writer
        .session(txn.session)
        .i32(txn.cxid)
        .zxid(zxid)
        .i64(txn.time)
        .i32(type_of(&txn.body));
    encode_body(&txn.body, &mut writer);
    if let Some(digest) = txn.digest {
        writer.i32(digest::VERSION).i64(digest as i64);
    }
    *bytes = writer.into_bytes();
}

fn type_of(body: &TxnBody) -> i32 {
    match body {
        TxnBody::Create { lifetime, .. } => match lifetime {
            Lifetime::Persistent | Lifetime::Ephemeral => opcode::CREATE,
            Lifetime::Container => opcode::CREATE_CONTAINER,
            Lifetime::Ttl(_) => opcode::CREATE_TTL,
        },
        TxnBody::Delete { .. } => opcode::DELETE,
        TxnBody::SetData { .. } => opcode::SET_DATA,
        TxnBody::SetAcl { .. } => opcode::SET_ACL,
        TxnBody::Check { .. } => opcode::CHECK,
        TxnBody::CreateSession { .. } => opcode::CREATE_SESSION,
        TxnBody::CloseSession { .. } => opcode::CLOSE_SESSION,
        TxnBody::Reconfigure { .. } => opcode::RECONFIG,
        TxnBody::Error(_) | TxnBody::Noop | TxnBody::Activate => opcode::ERROR,
        TxnBody::Multi(_) | TxnBody::FailedMulti(_) => opcode::MULTI,
    }
}

fn encode_body<'w>(body: &TxnBody, writer: &'w mut Writer) -> &'w mut Writer {
    match body {
        TxnBody::Create {
            path,
            data,
            acl,
            lifetime,
            parent_cversion,
        } => {
            writer.string(path).data(data).acl(acl);
            match lifetime {
                Lifetime::Persistent => writer.bool(false).i32(*parent_cversion),
                Lifetime::Ephemeral => writer.bool(true).i32(*parent_cversion),
                Lifetime::Container => writer.i32(*parent_cversion),
                Lifetime::Ttl(ttl) => writer.i32(*parent_cversion).i64(ttl.ms()),
            }
        }
        TxnBody::Delete { path } => writer.string(path),
        TxnBody::SetData {
            path,
            data,
            version,
        } => writer.string(path).data(data).i32(*version),
        TxnBody::Reconfigure { data } => writer.string(CONFIG).data(data).i32(-1),
        TxnBody::Activate => writer.i32(ACTIVATE_CODE),
        TxnBody::SetAcl { path, acl, version } => writer.string(path).acl(acl).i32(*version),
        TxnBody::Check { path, version } => writer.string(path).i32(*version),
        TxnBody::CreateSession { timeout_ms } => writer.i32(*timeout_ms),
        TxnBody::CloseSession { ephemerals } => writer.strings(listed(ephemerals)),
        TxnBody::Error(error) => writer.error(Some(*error)),
        TxnBody::Noop => writer.error(None),
        TxnBody::Multi(bodies) => writer.vector(bodies, encode_operation),
        TxnBody::FailedMulti(results) => writer.vector(results, |writer, result| {
            encode_operation(writer, &result.map_or(TxnBody::Noop, TxnBody::Error))
        }),
    }
}

/// The most bytes that the paths in the record of a closed session take.
const MAX_LISTED_BYTES: usize = 512 << 10;

/// Returns whether the record of a closed session is so full that it may omit ephemerals. This
/// misses only a list that ends before a path of more than 64 KiB.
pub fn may_omit_ephemerals(listed: &[String]) -> bool {
    let bytes = listed.iter().map(|path| size_of::<i32>() + path.len());
    bytes.sum::<usize>() > MAX_LISTED_BYTES - (64 << 10)
}

/// Returns the ephemerals that the record of a closed session lists. ZooKeeper does not start on a
/// record above `jute.maxbuffer`, and servers of both kinds also delete those that are not listed.
fn listed(ephemerals: &[String]) -> &[String] {
    let mut bytes = 0;
    let fitting = ephemerals.iter().take_while(|path| {
        bytes += size_of::<i32>() + path.len();
        bytes <= MAX_LISTED_BYTES
    });
    &ephemerals[..fitting.count()]
}

/// Encodes one operation of a multi: its type, and then its record as a buffer.
fn encode_operation<'w>(writer: &'w mut Writer, body: &TxnBody) -> &'w mut Writer {
    let mut record = Writer::new();
    encode_body(body, &mut record);
    writer.i32(type_of(body)).buffer(record.as_bytes())
}

/// Decodes a transaction and its zxid.
///
/// Besides the output of [`encode_txn`], the function accepts these forms that ZooKeeper writes:
///
/// * `create2` and `deleteContainer`, which are read as a create and a delete.
/// * A create without the parent's version, from old releases.
/// * A session close without paths, from old releases or with `closeSessionTxn.enabled=false`.
/// * An unknown error code, which is read as `SystemError`.
/// * A digest of another version, which is skipped.
///
/// # Errors
/// Fails if the record is truncated, has trailing bytes, or has an unknown type.
pub fn decode_txn(bytes: &[u8]) -> Result<(Zxid, Txn), DecodeError> {
    let mut reader = Reader::new(bytes);
    let session = reader.session()?;
    let cxid = reader.i32()?;
    let zxid = reader.zxid()?;
    let time = reader.i64()?;
    let body = match reader.i32()? {
        opcode::MULTI => decode_multi(&mut reader)?,
        kind => decode_body(kind, &mut reader)?,
    };
    let mut digest = None;
    if reader.remaining() == DIGEST_BYTES {
        let version = reader.i32()?;
        let value = reader.i64()? as u64;
        digest = (version == digest::VERSION).then_some(value);
    }
    reader.finish()?;
    let txn = Txn {
        session,
        cxid,
        time,
        body,
        digest,
    };
    Ok((zxid, txn))
}

/// Decodes the body of any transaction except a multi. `kind` is the type from its header.
fn decode_body(kind: i32, reader: &mut Reader<'_>) -> Result<TxnBody, DecodeError> {
    Ok(match kind {
        opcode::CREATE | opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL => {
            decode_create(kind, reader)?
        }
        opcode::DELETE | opcode::DELETE_CONTAINER => TxnBody::Delete {
            path: reader.string()?,
        },
        opcode::RECONFIG => {
            let _path = reader.string()?;
            let data = reader.data()?;
            let _version = reader.i32()?;
            TxnBody::Reconfigure { data }
        }
        opcode::SET_DATA => TxnBody::SetData {
            path: reader.string()?,
            data: reader.data()?,
            version: reader.i32()?,
        },
        opcode::SET_ACL => TxnBody::SetAcl {
            path: reader.string()?,
            acl: reader.acl()?.into(),
            version: reader.i32()?,
        },
        opcode::CHECK => TxnBody::Check {
            path: reader.string()?,
            version: reader.i32()?,
        },
        opcode::CREATE_SESSION => TxnBody::CreateSession {
            timeout_ms: reader.i32()?,
        },
        opcode::CLOSE_SESSION => TxnBody::CloseSession {
            ephemerals: match reader.remaining() {
                0 => Vec::new(),
                _ if is_digest(reader)? => Vec::new(),
                _ => reader.strings()?,
            },
        },
        opcode::ERROR => match reader.i32()? {
            ACTIVATE_CODE => TxnBody::Activate,
            0 => TxnBody::Noop,
            // The request changed nothing, so a code from a later release does not make the log
            // unreadable.
            code => TxnBody::Error(ErrorCode::from_code(code).unwrap_or(ErrorCode::SystemError)),
        },
        other => return Err(reader.unknown(other, "a supported transaction type")),
    })
}

/// Returns whether only a digest remains. The same bytes could encode two empty paths, but paths
/// are never empty.
fn is_digest(reader: &Reader<'_>) -> Result<bool, DecodeError> {
    Ok(reader.remaining() == DIGEST_BYTES && reader.clone().i32()? == DIGEST_VERSION)
}

/// Decodes a create, whose fields after the ACL depend on its type `kind`.
fn decode_create(kind: i32, reader: &mut Reader<'_>) -> Result<TxnBody, DecodeError> {
    let path = reader.string()?;
    let data = reader.data()?;
    let acl = reader.acl()?.into();
    let (parent_cversion, lifetime) = match kind {
        opcode::CREATE_CONTAINER => (reader.i32()?, Lifetime::Container),
        opcode::CREATE_TTL => {
            let parent_cversion = reader.i32()?;
            let ms = reader.i64()?;
            let ttl = Ttl::new(ms).ok_or(reader.unknown(ms, "a valid TTL"))?;
            (parent_cversion, Lifetime::Ttl(ttl))
        }
        _ => {
            let lifetime = if reader.bool()? {
                Lifetime::Ephemeral
            } else {
                Lifetime::Persistent
            };
            match reader.remaining() {
                0 => (-1, lifetime),
                _ => (reader.i32()?, lifetime),
            }
        }
    };
    Ok(TxnBody::Create {
        path,
        data,
        acl,
        lifetime,
        parent_cversion,
    })
}

/// Decodes a multi. If any operation is an error, the multi failed and no operation takes effect.
///
/// ZooKeeper logs the operations before the failed one unchanged. A ZooKeeper server that applies
/// the multi before it logs it, such as an observer, marks those operations as errors but keeps
/// their original bodies.
fn decode_multi(reader: &mut Reader<'_>) -> Result<TxnBody, DecodeError> {
    let bodies = reader.vector(|reader| {
        let kind = reader.i32()?;
        let unknown = reader.unknown(kind, "the type of an operation of a multi");
        if kind == opcode::MULTI {
            return Err(unknown);
        }
        let len = reader.length()?;
        let mut record = Reader::new(reader.take(len)?);
        if kind == opcode::ERROR && len != ERROR_BYTES {
            return Ok(None);
        }
        let body = decode_body(kind, &mut record)?;
        record.finish()?;
        Ok(Some(body))
    })?;
    let is_error =
        |body: &Option<TxnBody>| matches!(body, None | Some(TxnBody::Error(_) | TxnBody::Noop));
    if !bodies.iter().any(is_error) {
        return Ok(TxnBody::Multi(bodies.into_iter().flatten().collect()));
    }
    let mut failed = false;
    let results = bodies.iter().map(|body| match body {
        Some(TxnBody::Error(error)) => {
            failed = true;
            Some(*error)
        }
        Some(TxnBody::Noop) => None,
        _ if failed => Some(ErrorCode::RuntimeInconsistency),
        _ => None,
    });
    Ok(TxnBody::FailedMulti(results.collect()))
}
