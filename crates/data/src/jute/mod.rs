//! The records of ZooKeeper's client protocol, transaction logs and snapshots, with their
//! encodings.
//!
//! The functions in this module only convert between types and bytes. They open no sockets or
//! files, and no input makes them panic.
//!
//! Spec: `spec/service/service.md` and `spec/server/storage.md`.

pub mod codec;
pub mod description;
pub mod keeper;
pub mod opcode;
pub mod records;
pub mod reply;
pub mod request;
pub mod snapshot;
pub mod txnlog;

#[cfg(test)]
mod tests;

pub use codec::DecodeError;
pub use description::{Class, Description};
pub use keeper::{KeeperList, KeeperRead, KeeperWrite, Kinds, Listed};
pub use records::*;
pub use reply::{
    append_reply, decode_connect_response, decode_event, decode_reply, decode_reply_header,
    encode_children, encode_connect_response, encode_event, encode_reply,
};
pub use request::{
    Dialect, decode_connect, decode_request, decode_request_in, encode_connect, encode_request,
    opcode_of, peek_operation,
};
pub use snapshot::{SnapshotError, read_snapshot, read_snapshot_by, write_snapshot};
pub use txnlog::{append_txn, decode_txn, encode_txn};
