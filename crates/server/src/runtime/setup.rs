//! Derives the settings of Zab and of the transport from a server's configuration.
//!
//! Spec: `spec/server/server.md`.

use crate::config::Config;
use crate::peer::identity::{Identity, IdentityError};
use crate::peer::transport::{Settings, Transport};
use keepright_types::version::Build;

/// Returns random bytes from the operating system.
///
/// # Errors
///
/// Returns an error if the operating system's random number generator fails.
pub(crate) fn random<const N: usize>() -> std::io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)?;
    Ok(bytes)
}

/// Derives the configuration of the protocol from the server's configuration.
pub fn zab_config(config: &Config) -> keepright_zab::Config {
    let settings = keepright_zab::Settings {
        tick: config.tick_time,
        init_limit: config.init_limit,
        sync_limit: config.sync_limit,
        disk_stall_threshold: config.disk_stall_threshold,
        bootstrap_wait: config.bootstrap_wait,
        is_standalone: config.members.is_none(),
        is_migrating: config.service.is_migrating,
    };
    keepright_zab::Config::with_settings(config.membership(), settings)
}

/// Creates the transport to the other servers.
///
/// `incarnation` and `seed` must be fresh random values at each start.
///
/// # Errors
///
/// Returns an error if a key or certificate is unreadable or unusable.
pub fn transport(
    config: &Config,
    incarnation: u64,
    seed: [u8; 32],
) -> Result<Transport, IdentityError> {
    let settings = Settings {
        id: config.my_id,
        admits_non_members: config.service.reconfig,
        failure_timeout: config.peers.failure_timeout,
        incarnation,
        seed,
    };
    let build = Build {
        is_migrating: config.service.is_migrating,
        ..Build::CURRENT
    };
    Ok(Transport::new(settings, Identity::load(config)?).with_build(build))
}
