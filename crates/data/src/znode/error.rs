//! ZooKeeper's error codes (`KeeperException.Code`), with the same numbers.
//!
//! Spec: `spec/service/service.md`.

use serde::{Deserialize, Serialize};

/// The reason why a request failed. The discriminant is the number in the client protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(i32)]
pub enum ErrorCode {
    /// An unspecified error on the server.
    SystemError = -1,
    /// The operation was skipped, because an earlier operation of the same multi failed.
    RuntimeInconsistency = -2,
    /// The server found inconsistent data.
    DataInconsistency = -3,
    /// The connection to the server was lost.
    ConnectionLoss = -4,
    /// The server could not decode the request.
    MarshallingError = -5,
    /// The server does not support the operation.
    Unimplemented = -6,
    /// The operation timed out.
    OperationTimeout = -7,
    /// An argument, such as the path, is invalid.
    BadArguments = -8,
    /// The server does not know the session.
    UnknownSession = -12,
    /// No quorum of the proposed members is connected and up to date.
    NewConfigNoQuorum = -13,
    /// Another reconfiguration is in progress.
    ReconfigInProgress = -14,
    /// The base of the range of API errors.
    ApiError = -100,
    /// The znode, or the parent of a new znode, does not exist.
    NoNode = -101,
    /// The ACL does not permit the operation.
    NoAuth = -102,
    /// The version in the request differs from the znode's version.
    BadVersion = -103,
    /// An ephemeral znode cannot have children.
    NoChildrenForEphemerals = -108,
    /// The znode already exists.
    NodeExists = -110,
    /// The znode has children and cannot be deleted.
    NotEmpty = -111,
    /// The session has expired.
    SessionExpired = -112,
    /// The client passed an invalid callback.
    InvalidCallback = -113,
    /// The ACL is empty or malformed.
    InvalidAcl = -114,
    /// Authentication failed.
    AuthFailed = -115,
    /// The session has moved to another connection.
    SessionMoved = -118,
    /// A read-only server received a write.
    NotReadOnly = -119,
    /// A local session tried to create an ephemeral znode.
    EphemeralOnLocalSession = -120,
    /// The watch to check or remove does not exist.
    NoWatcher = -121,
    /// The request did not complete within the client's time limit.
    RequestTimeout = -122,
    /// Reconfiguration is disabled.
    ReconfigDisabled = -123,
    /// The server closed the session, because it requires SASL authentication.
    SessionClosedRequireSaslAuth = -124,
    /// The write would exceed a hard quota.
    QuotaExceeded = -125,
    /// The server throttled the operation and did not execute it.
    ThrottledOp = -127,
}

impl ErrorCode {
    /// Returns the number in the client protocol.
    pub const fn code(self) -> i32 {
        self as i32
    }

    /// Converts a number of the client protocol. Returns `None` for 0 (success) and unknown
    /// numbers.
    pub const fn from_code(code: i32) -> Option<Self> {
        Some(match code {
            -1 => Self::SystemError,
            -2 => Self::RuntimeInconsistency,
            -3 => Self::DataInconsistency,
            -4 => Self::ConnectionLoss,
            -5 => Self::MarshallingError,
            -6 => Self::Unimplemented,
            -7 => Self::OperationTimeout,
            -8 => Self::BadArguments,
            -12 => Self::UnknownSession,
            -13 => Self::NewConfigNoQuorum,
            -14 => Self::ReconfigInProgress,
            -100 => Self::ApiError,
            -101 => Self::NoNode,
            -102 => Self::NoAuth,
            -103 => Self::BadVersion,
            -108 => Self::NoChildrenForEphemerals,
            -110 => Self::NodeExists,
            -111 => Self::NotEmpty,
            -112 => Self::SessionExpired,
            -113 => Self::InvalidCallback,
            -114 => Self::InvalidAcl,
            -115 => Self::AuthFailed,
            -118 => Self::SessionMoved,
            -119 => Self::NotReadOnly,
            -120 => Self::EphemeralOnLocalSession,
            -121 => Self::NoWatcher,
            -122 => Self::RequestTimeout,
            -123 => Self::ReconfigDisabled,
            -124 => Self::SessionClosedRequireSaslAuth,
            -125 => Self::QuotaExceeded,
            -127 => Self::ThrottledOp,
            _ => return None,
        })
    }
}
