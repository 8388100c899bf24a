//! Derives the settings of the actor and of the transport from a server's configuration.
//!
//! Spec: `spec/server/server.md`.

use crate::config::Config;
use crate::peer::identity::{Identity, IdentityError};
use crate::peer::transport::{Settings, Transport};
use keepright_service::capacity::Resources;
use keepright_service::sessions::secret::SECRET_BYTES;
use keepright_types::storage::DiskSpace;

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

/// Derives the configurations of the protocol and of the service from the server's configuration.
///
/// `entropy` and `incarnation` must be fresh random values at each start.
pub fn actor_configs(
    config: &Config,
    resources: Resources,
    entropy: [u8; SECRET_BYTES],
    incarnation: u64,
) -> (keepright_zab::Config, keepright_service::Config) {
    let service = keepright_service::Config {
        incarnation,
        entropy,
        members: config.members.clone(),
        ..config.service.clone()
    };
    let mut zab = zab_config(config);
    resources.restrict(&mut zab);
    (zab, service)
}

/// Returns the resources of a server with this memory and this disk space.
pub fn resources(config: &Config, memory_bytes: Option<u64>, disk: Option<DiskSpace>) -> Resources {
    Resources {
        data_bytes: config.data_bytes,
        ..Resources::new(memory_bytes, disk)
    }
}

/// Reduces the buffers for clients to their parts of the memory, if its size is known.
pub fn fit_to_memory(config: &mut Config, memory_bytes: Option<u64>) {
    let buffer = Resources::new(memory_bytes, None).buffer_bytes();
    let throttling = &mut config.throttling;
    throttling.large_request_bytes = throttling.large_request_bytes.min(buffer);
    throttling.response_bytes = throttling.response_bytes.min(buffer);
}

/// Derives the configuration of the protocol from the server's configuration.
pub fn zab_config(config: &Config) -> keepright_zab::Config {
    let settings = keepright_zab::Settings {
        tick: config.tick_time,
        init_limit: config.init_limit,
        sync_limit: config.sync_limit,
        disk_stall_threshold: config.disk_stall_threshold,
        priority: config.leader_priority,
        bootstrap_wait: config.bootstrap_wait,
        is_standalone: config.members.is_none(),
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
        sync_limit: config.tick_time * config.sync_limit,
        incarnation,
        seed,
    };
    Ok(Transport::new(settings, Identity::load(config)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configuration_reaches_protocol_service_and_storage() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = "clientPort=2181\ntickTime=1000\ninitLimit=7\nsyncLimit=3\nsnapCount=1000\nautopurge.snapRetainCount=4\n";
        let dirs = format!(
            "dataDir={0}/data\ndataLogDir={0}/logs\n",
            crate::config::escape_path(dir.path())
        );
        std::fs::write(&file, format!("{text}{dirs}")).unwrap();
        let config = Config::load(&file).unwrap();
        let (zab, service) = actor_configs(&config, Resources::default(), [0; SECRET_BYTES], 1);
        let timeouts = [zab.peer_timeout, zab.establish_timeout, zab.heartbeat];
        assert_eq!(timeouts.map(|time| time.as_millis()), [3000, 7000, 100]);
        let sessions = (
            service.min_session_timeout_ms,
            service.max_session_timeout_ms,
        );
        assert_eq!((sessions, service.snap_count), ((2000, 20_000), 1000));
        let layout = keepright_storage::Layout::from(&config);
        assert_eq!(layout.retain, 4);
        let dirs = [layout.data_dir, layout.log_dir];
        assert_eq!(dirs, ["data", "logs"].map(|name| dir.path().join(name)));
    }
}
