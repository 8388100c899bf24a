//! Determines whether the next step of a migration from or to ZooKeeper is safe.
//!
//! Spec: `spec/21-migration.md`.

use super::query::{QueryOptions, four_letter_command};
use super::report::{EnsembleStatus, Health, Role, ServerStatus};
use futures_util::future::join_all;
use serde::Serialize;
use std::collections::BTreeMap;

/// The releases of ZooKeeper with which the protocol between servers is tested.
const SUPPORTED_VERSIONS: [&str; 2] = ["3.8.", "3.9."];
/// The number of transactions by which a server may be behind the leader.
const MAX_LAG: u64 = 1000;

/// The state of a migration.
#[derive(Clone, Debug, Serialize)]
pub struct MigrationStatus {
    /// The state of each server.
    pub servers: Vec<MigratingServer>,
    /// The reasons why no server may be replaced now.
    pub obstacles: Vec<String>,
    /// The description of the next step, unless there is an obstacle.
    pub next_step: Option<String>,
}

/// The state of one server during a migration.
#[derive(Clone, Debug, Serialize)]
pub struct MigratingServer {
    /// The server's general status.
    #[serde(flatten)]
    pub status: ServerStatus,
    /// Whether its tree equals the leader's, or `None` if they cannot be compared.
    pub digests_agree: Option<bool>,
}

/// A server's responses to the commands that concern a migration. A missing one is empty.
#[derive(Default)]
struct Responses {
    quor: String,
    hash: String,
}

impl MigrationStatus {
    /// Asks the servers of `ensemble` for their digests and settings.
    pub async fn query(ensemble: EnsembleStatus, options: &QueryOptions) -> Self {
        let queries = ensemble.servers.iter().map(async |server| {
            let mut responses = Responses::default();
            if let Some(address) = &server.address {
                let ask = |command| four_letter_command(address, command, options);
                responses.hash = ask("hash").await.unwrap_or_default();
                if !is_zookeeper(server) {
                    responses.quor = ask("quor").await.unwrap_or_default();
                }
            }
            responses
        });
        let responses = join_all(queries).await;
        Self::new(ensemble, &responses)
    }

    fn new(ensemble: EnsembleStatus, responses: &[Responses]) -> Self {
        let all = || ensemble.servers.iter().zip(responses);
        let leader = all().find(|(server, _)| server.role == Role::Leader);
        let servers = Vec::from_iter(all().map(|(server, own)| MigratingServer {
            status: server.clone(),
            digests_agree: compare(server, own, leader.map(|(_, it)| it)),
        }));
        let zookeeper = || ensemble.servers.iter().filter(|it| is_zookeeper(it));
        let is_mixed = zookeeper().next().is_some();
        let mut obstacles = Vec::from_iter(zookeeper().filter_map(unsupported_version));
        if ensemble.health != Health::Healthy {
            obstacles.push(format!(
                "the ensemble is not healthy ({})",
                ensemble.summary
            ));
        }
        for (server, own) in servers.iter().zip(responses) {
            obstacles.extend(obstacle(server, own, is_mixed));
        }
        let has_voter = zookeeper().any(|it| it.role != Role::Observer);
        if has_voter && leader.is_some_and(|(it, _)| !is_zookeeper(it)) {
            obstacles.push("keepright is still handing the leadership to ZooKeeper".to_owned());
        }
        let next_step = obstacles
            .is_empty()
            .then(|| next_step(&ensemble, responses));
        Self {
            servers,
            obstacles,
            next_step,
        }
    }
}

/// Describes the problem if `server` runs a release of ZooKeeper that cannot take part.
pub fn unsupported_version(server: &ServerStatus) -> Option<String> {
    let version = server.version.as_ref()?.strip_prefix("ZooKeeper ")?;
    let is_supported = SUPPORTED_VERSIONS.iter().any(|it| version.starts_with(it));
    let name = server.name();
    (!is_supported)
        .then(|| format!("{name} runs ZooKeeper {version}; use 3.8 or 3.9 on all servers"))
}

fn is_zookeeper(server: &ServerStatus) -> bool {
    (server.version.as_ref()).is_some_and(|version| version.starts_with("ZooKeeper"))
}

/// Returns whether a server's tree equals the leader's.
fn compare(server: &ServerStatus, own: &Responses, leader: Option<&Responses>) -> Option<bool> {
    if own.quor.contains("DIFFERS") {
        return Some(false);
    }
    let (own_log, leader_log) = (digest_log(&own.hash), digest_log(&leader?.hash));
    let mut common = own_log.iter().rev();
    let latest = common.find_map(|(zxid, digest)| Some(leader_log.get(zxid)? == digest));
    let compares_itself = server.role == Role::Leader || own.quor.contains("Quorum: yes");
    latest.or(compares_itself.then_some(true))
}

/// Parses a response to `hash`, which lists the digest at every 128th zxid.
fn digest_log(hash: &str) -> BTreeMap<u64, &str> {
    let lines = hash.lines().filter_map(|line| line.split_once(": "));
    let entries = lines.filter_map(|(zxid, it)| Some((u64::from_str_radix(zxid, 16).ok()?, it)));
    entries.collect()
}

fn obstacle(server: &MigratingServer, own: &Responses, is_mixed: bool) -> Option<String> {
    let (status, name) = (&server.status, server.status.name());
    let is_keepright = status.version.is_some() && !is_zookeeper(status);
    Some(if server.digests_agree == Some(false) {
        format!("the tree of {name} differs from the leader's; stop it, and reset its data")
    } else if let Some(note) = &status.note {
        format!("{name}: {note}")
    } else if status.lag > Some(MAX_LAG) {
        format!("{name} is still catching up")
    } else if is_mixed && own.quor.contains("Migration: final") {
        "the migration was finalized, so ZooKeeper rejects the newer sessions".to_owned()
    } else if is_mixed && is_keepright && !own.quor.contains("Migration: ") {
        format!("{name} does not report zookeeperPeers=true; set it, and allow the command quor")
    } else {
        return None;
    })
}

fn next_step(ensemble: &EnsembleStatus, responses: &[Responses]) -> String {
    // Only a ZooKeeper leader can serve a ZooKeeper observer, and replacing it causes an election.
    let zookeeper = ensemble.servers.iter().filter(|it| is_zookeeper(it));
    let next = zookeeper.min_by_key(|it| (it.role != Role::Observer, it.role == Role::Leader));
    let all = |line| responses.iter().all(|it| it.quor.contains(line));
    let any = |line| responses.iter().any(|it| it.quor.contains(line));
    match next {
        Some(next) => format!(
            "Safe: replace one server, in either direction. To go forward, replace {} next.",
            next.name()
        ),
        None if all("Migration: reversible") => "Safe: all servers run keepright. Replace one by \
            ZooKeeper to roll back, or remove zookeeperPeers from one server at a time to finalize."
            .to_owned(),
        None if any("Migration: ") => {
            "Safe: remove zookeeperPeers from the next server, and restart it.".to_owned()
        }
        None => "The migration is final: no server has zookeeperPeers set.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ZOOKEEPER: (&str, &str) = ("ZooKeeper 3.9.5", "");
    const KEEPRIGHT: (&str, &str) = ("keepright 0.1.0", "Quorum: yes\nMigration: reversible\n");

    /// Returns the status of servers with these versions and responses. The first one leads.
    fn status(servers: [(&str, &str); 3], hashes: [&str; 3]) -> MigrationStatus {
        let statuses = (1..).zip(servers).map(|(id, (version, _))| ServerStatus {
            id: Some(id),
            role: if id == 1 {
                Role::Leader
            } else {
                Role::Follower
            },
            version: Some(version.to_owned()),
            ..ServerStatus::default()
        });
        let responses = [0, 1, 2].map(|index| Responses {
            quor: servers[index].1.to_owned(),
            hash: hashes[index].to_owned(),
        });
        MigrationStatus::new(EnsembleStatus::new(statuses.collect()), &responses)
    }

    #[test]
    fn leader_is_replaced_last() {
        let status = status([ZOOKEEPER, KEEPRIGHT, ZOOKEEPER], [""; 3]);
        assert!(status.next_step.unwrap().contains("replace server 3 next"));
        let digests = status.servers.iter().map(|it| it.digests_agree);
        assert_eq!(Vec::from_iter(digests), [Some(true), Some(true), None]);
    }

    #[test]
    fn each_danger_is_an_obstacle() {
        let differs = (KEEPRIGHT.0, "Digest: 0x1 at 0x2, DIFFERS since 0x2\n");
        let cases = [
            ([ZOOKEEPER, differs, ZOOKEEPER], "tree of server 2 differs"),
            ([ZOOKEEPER, ("ZooKeeper 3.7.2", ""), KEEPRIGHT], "3.7.2"),
            ([KEEPRIGHT, KEEPRIGHT, ZOOKEEPER], "still handing"),
            ([ZOOKEEPER, (KEEPRIGHT.0, ""), KEEPRIGHT], "zookeeperPeers"),
            (
                [ZOOKEEPER, (KEEPRIGHT.0, "Migration: final"), KEEPRIGHT],
                "finalized",
            ),
        ];
        for (servers, expected) in cases {
            let status = status(servers, [""; 3]);
            assert!(status.obstacles[0].contains(expected), "{status:?}");
            assert_eq!(status.next_step, None);
        }
    }

    #[test]
    fn zookeeper_followers_are_compared_at_the_latest_common_zxid() {
        let hashes = ["80: 1\n100: 2\n", "80: 1\n", "80: 1\n100: 3\n180: 4\n"];
        let status = status([ZOOKEEPER; 3], hashes);
        let digests = status.servers.iter().map(|it| it.digests_agree);
        assert_eq!(
            Vec::from_iter(digests),
            [Some(true), Some(true), Some(false)]
        );
    }
}
