//! The settings and requests that scripted runs share.
//!
//! Spec: `spec/verification/simulation.md`.

use super::{Options, Settings};
use keepright_wire::jute::{CreateMode, Request};
use keepright_wire::znode::acl;

/// Settings with an administrator client, who can reconfigure and move the leader.
pub(super) const ADMINISTERED: Settings = Settings {
    reconfigures: true,
    ..Settings::PLAIN
};

/// Returns default options with fixed settings.
pub(super) fn of(settings: Settings) -> Options {
    Options {
        settings: Some(settings),
        ..Options::default()
    }
}

pub(super) fn create(path: String, data: Vec<u8>) -> Request {
    Request::Create {
        path,
        data: data.into(),
        acl: acl::open_unsafe().to_vec(),
        mode: CreateMode::Persistent,
        with_stat: false,
    }
}
