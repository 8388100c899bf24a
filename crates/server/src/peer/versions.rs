//! Converts peer messages between ensemble versions.
//!
//! There is only one version, so no message has a second form. `tests/versions/next.toml` adds one
//! for the upgrade test.
//!
//! Spec: `spec/server/versions.md`.

use keepright_service::PeerMsg;
use keepright_types::version::EnsembleVersion;

/// Converts a message for a peer that supports only an older version. Returns `None` if the message
/// has not changed since that version.
pub(crate) fn to_older(_: &PeerMsg, _: EnsembleVersion) -> Option<PeerMsg> {
    None
}

/// Converts a received message of any supported version to the form that the actor expects.
pub(crate) fn to_latest(message: PeerMsg) -> PeerMsg {
    message
}
