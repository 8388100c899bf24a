//! Lets the owner of the data directory act as the superuser on the server's host.
//!
//! At each start, the server writes a random password to a private file in its `dataDir`. The file
//! has the format of the tools' option `--auth`.
//!
//! Spec: `spec/server/operator.md`.

use super::digest_md5::hex;
use crate::config::Security;
use keepright_platform::fs::private_file;
use std::io::{self, Write};
use std::net::{IpAddr, UdpSocket};
use std::path::Path;
use subtle::ConstantTimeEq;

/// The scheme with which the owner authenticates.
pub(super) const SCHEME: &str = "owner";
const FILE_NAME: &str = "keepright.auth";

/// Returns a new password.
pub(crate) fn generate() -> io::Result<String> {
    crate::runtime::setup::random::<32>().map(|bytes| hex(&bytes))
}

/// Writes the password for the owner of `data_dir`. A failure does not affect the clients.
pub(crate) fn publish(data_dir: &Path, password: &str) {
    let path = data_dir.join(FILE_NAME);
    // A restored copy of this file may have other permissions.
    let _ = std::fs::remove_file(&path);
    let file = private_file().open(&path);
    if let Err(error) = file.and_then(|mut it| writeln!(it, "{SCHEME} {password}")) {
        tracing::warn!(path = %path.display(), %error, "cannot write the credentials of the owner");
    }
}

/// Returns whether a client has the password, and connects from an address of this host. An archive
/// of the data directory thus gives no access from elsewhere.
pub(super) fn accepts(security: &Security, from: IpAddr, password: &[u8]) -> bool {
    let is_equal = |own: &String| bool::from(own.as_bytes().ct_eq(password));
    security.owner_password.as_ref().is_some_and(is_equal)
        && (from.is_loopback() || UdpSocket::bind((from, 0)).is_ok())
}
