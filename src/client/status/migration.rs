//! Determines whether the next step of a migration from or to ZooKeeper is safe.
//!
//! Spec: `spec/server/migration.md`.

use super::query::{QueryOptions, four_letter_command};
use super::report::{EnsembleStatus, Health, Role, ServerStatus};
use futures_util::future::join_all;
use serde::Serialize;
use std::collections::BTreeMap;

/// The releases of ZooKeeper with which the protocol between servers is tested.
const SUPPORTED_VERSIONS: [&str; 5] = ["3.5.", "3.6.", "3.7.", "3.8.", "3.9."];
/// The number of transactions by which a server may be behind the leader.
const MAX_LAG: u64 = 1000;

/// The kind of step whose safety is in question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// One server is replaced, in either direction, and a rollback remains possible.
    Replace,
    /// `zookeeperPeers` is removed from one server.
    Finalize,
}

/// The state of a migration.
#[derive(Clone, Debug, Serialize)]
pub struct MigrationStatus {
    /// The state of each server.
    pub servers: Vec<MigratingServer>,
    /// Whether a return to ZooKeeper needs a full stop.
    pub is_final: bool,
    /// The reasons why the step is not safe now.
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
    /// Whether it reports `zookeeperPeers=true`, or `None` if it is not known to run keepright.
    pub zookeeper_peers: Option<bool>,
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
    /// Asks the servers of `ensemble` for their digests and settings, and evaluates `step`.
    pub async fn query(ensemble: EnsembleStatus, options: &QueryOptions, step: Step) -> Self {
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
        Self::new(&ensemble, &responses, step)
    }

    fn new(ensemble: &EnsembleStatus, responses: &[Responses], step: Step) -> Self {
        let all = || ensemble.servers.iter().zip(responses);
        let leader = all().find(|(server, _)| server.role == Role::Leader);
        let servers = Vec::from_iter(all().map(|(server, own)| MigratingServer {
            status: server.clone(),
            zookeeper_peers: is_keepright(server, own).then(|| own.quor.contains("Migration: ")),
            digests_agree: compare(server, own, leader.map(|(_, it)| it)),
        }));
        let has_finalized = |(server, own): (&ServerStatus, &Responses)| {
            let lacks_key = own.quor.starts_with("Server: ") && !own.quor.contains("Migration: ");
            own.quor.contains("Migration: final") || (lacks_key && server.role == Role::Leader)
        };
        let mut status = Self {
            servers,
            is_final: all().any(has_finalized),
            obstacles: Vec::new(),
            next_step: None,
        };
        let mut obstacles = Vec::from_iter(status.zookeeper().filter_map(unsupported_version));
        obstacles.extend(status.obstacles_to(step));
        if ensemble.health != Health::Healthy {
            let summary = &ensemble.summary;
            obstacles.push(format!("the ensemble is not healthy ({summary})"));
        }
        obstacles.extend(status.servers.iter().zip(responses).filter_map(obstacle));
        let has_voter = status.zookeeper().any(|it| it.role != Role::Observer);
        if has_voter && leader.is_some_and(|(it, _)| !is_zookeeper(it)) {
            obstacles.push("keepright is still handing the leadership to ZooKeeper".to_owned());
        }
        status.next_step = obstacles.is_empty().then(|| status.describe(step));
        status.obstacles = obstacles;
        status
    }

    fn zookeeper(&self) -> impl Iterator<Item = &ServerStatus> {
        (self.servers.iter().map(|it| &it.status)).filter(|it| is_zookeeper(it))
    }

    /// Returns the keepright servers on which `zookeeperPeers` has this value.
    fn with_key(&self, value: bool) -> impl Iterator<Item = &ServerStatus> {
        let servers = self.servers.iter();
        (servers.filter(move |it| it.zookeeper_peers == Some(value))).map(|it| &it.status)
    }

    fn obstacles_to(&self, step: Step) -> Vec<String> {
        let lacks_key = |server: &ServerStatus| {
            format!(
                "{} does not report zookeeperPeers=true, so it cannot follow ZooKeeper, and it \
                 would finalize the migration as a leader; set the key, and allow the command quor",
                server.name()
            )
        };
        let remains = |it: &ServerStatus| format!("{} still runs ZooKeeper", it.name());
        match step {
            Step::Replace if self.is_final => vec![
                "the migration is final, so ZooKeeper would reject the newer sessions; a rollback \
                 needs a full stop"
                    .to_owned(),
            ],
            Step::Replace => self.with_key(false).map(lacks_key).collect(),
            Step::Finalize => self.zookeeper().map(remains).collect(),
        }
    }

    fn describe(&self, step: Step) -> String {
        // Only a ZooKeeper leader can serve a ZooKeeper observer, and stopping a leader causes an
        // election.
        let order = |it: &&ServerStatus| (it.role != Role::Observer, it.role == Role::Leader);
        let next = match step {
            Step::Replace => self.zookeeper().min_by_key(order),
            Step::Finalize => self.with_key(true).min_by_key(order),
        };
        match (step, next.map(ServerStatus::name)) {
            (Step::Replace, Some(next)) => format!(
                "Safe: replace one server, in either direction. To go forward, replace {next} next."
            ),
            (Step::Replace, None) => "Safe: all servers run keepright. To roll back, replace a \
                voter by ZooKeeper. To finalize, run this command with --finalize."
                .to_owned(),
            (Step::Finalize, Some(next)) => {
                format!("Safe: remove zookeeperPeers from {next}, and restart it.")
            }
            (Step::Finalize, None) => "Done: no server has zookeeperPeers set.".to_owned(),
        }
    }
}

/// Describes the problem if `server` runs a release of ZooKeeper that cannot take part.
pub fn unsupported_version(server: &ServerStatus) -> Option<String> {
    let version = server.version.as_ref()?.strip_prefix("ZooKeeper ")?;
    let is_supported = SUPPORTED_VERSIONS.iter().any(|it| version.starts_with(it));
    let name = server.name();
    (!is_supported).then(|| {
        format!(
            "{name} runs ZooKeeper {version}, but a live migration needs 3.5 to 3.9; upgrade \
             ZooKeeper first, or use the offline import: stop all servers, and start keepright on \
             their data directories without zookeeperPeers"
        )
    })
}

fn is_zookeeper(server: &ServerStatus) -> bool {
    (server.version.as_ref()).is_some_and(|version| version.starts_with("ZooKeeper"))
}

/// A server without a leader reports no version, but only keepright responds to `quor`.
fn is_keepright(server: &ServerStatus, own: &Responses) -> bool {
    (server.version.is_some() && !is_zookeeper(server)) || own.quor.starts_with("Server: ")
}

/// Returns whether a server's tree equals the leader's.
fn compare(server: &ServerStatus, own: &Responses, leader: Option<&Responses>) -> Option<bool> {
    if own.quor.contains("DIFFERS") {
        return Some(false);
    }
    // ZooKeeper's digests can differ although the trees are equal.
    if let Some(state) = zookeeper_tree(own) {
        return (state != "not compared yet").then_some(state == "agrees");
    }
    let own_log = digest_log(&own.hash);
    let leader_log = digest_log(&leader?.hash);
    let mut common = own_log.iter().rev();
    let latest = common.find_map(|(zxid, digest)| Some(leader_log.get(zxid)? == digest));
    let compares_itself = server.role == Role::Leader || own.quor.contains(", agrees");
    latest.or(compares_itself.then_some(true))
}

/// Returns the result of a keepright server's comparison with a ZooKeeper leader.
fn zookeeper_tree(own: &Responses) -> Option<&str> {
    let mut lines = own.quor.lines();
    lines.find_map(|line| line.strip_prefix("ZooKeeper's tree: "))
}

/// Parses a response to `hash`, which lists the digest at every 128th zxid.
fn digest_log(hash: &str) -> BTreeMap<u64, &str> {
    let lines = hash.lines().filter_map(|line| line.split_once(": "));
    let entries = lines.filter_map(|(zxid, it)| Some((u64::from_str_radix(zxid, 16).ok()?, it)));
    entries.collect()
}

fn obstacle((server, own): (&MigratingServer, &Responses)) -> Option<String> {
    let status = &server.status;
    let name = server.status.name();
    if let Some(state) = zookeeper_tree(own).filter(|it| *it != "agrees") {
        return Some(format!(
            "{name} has not confirmed that its tree equals ZooKeeper's ({state}); if this lasts, \
             see its log and the alert KeeprightDiffersFromZooKeeper in the book"
        ));
    }
    Some(if server.digests_agree == Some(false) {
        format!("the tree of {name} differs from the leader's; stop it, and reset its data")
    } else if let Some(note) = &status.note {
        format!("{name}: {note}")
    } else if status.lag > Some(MAX_LAG) {
        format!("{name} is still catching up")
    } else {
        return None;
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ZOOKEEPER: (&str, &str) = ("ZooKeeper 3.9.5", "");
    const KEEPRIGHT: (&str, &str) = ("keepright 0.1.0", "Migration: reversible\n, agrees");
    const WITHOUT_KEY: (&str, &str) = (KEEPRIGHT.0, "Server: 1\n");
    const FINAL: (&str, &str) = (KEEPRIGHT.0, "Migration: final\n");

    /// Returns the status of servers with these versions and responses. The first one leads.
    fn status(servers: [(&str, &str); 3], hashes: [&str; 3], step: Step) -> MigrationStatus {
        let statuses = (1..).zip(servers).map(|(id, (version, _))| ServerStatus {
            id: Some(id),
            role: if id == 1 {
                Role::Leader
            } else {
                Role::Follower
            },
            version: Some(version.to_owned()).filter(|it| !it.is_empty()),
            ..ServerStatus::default()
        });
        let responses = [0, 1, 2].map(|index| Responses {
            quor: servers[index].1.to_owned(),
            hash: hashes[index].to_owned(),
        });
        MigrationStatus::new(&EnsembleStatus::new(statuses.collect()), &responses, step)
    }

    #[test]
    fn leader_is_replaced_last() {
        let status = status([ZOOKEEPER, KEEPRIGHT, ZOOKEEPER], [""; 3], Step::Replace);
        assert!(status.next_step.unwrap().contains("replace server 3 next"));
        let digests = status.servers.iter().map(|it| it.digests_agree);
        assert_eq!(Vec::from_iter(digests), [Some(true), Some(true), None]);
    }

    #[test]
    fn each_danger_is_an_obstacle() {
        let differs = (KEEPRIGHT.0, "DIFFERS since 0x2\nMigration: reversible\n");
        let cases = [
            ([ZOOKEEPER, differs, ZOOKEEPER], "tree of server 2 differs"),
            ([ZOOKEEPER, ("ZooKeeper 3.4.14", ""), KEEPRIGHT], "offline"),
            ([KEEPRIGHT, KEEPRIGHT, ZOOKEEPER], "still handing"),
            ([ZOOKEEPER, (KEEPRIGHT.0, ""), KEEPRIGHT], "zookeeperPeers"),
            (
                [ZOOKEEPER, ("", WITHOUT_KEY.1), ZOOKEEPER],
                "zookeeperPeers",
            ),
            (
                [KEEPRIGHT, KEEPRIGHT, WITHOUT_KEY],
                "server 3 does not report",
            ),
            ([ZOOKEEPER, FINAL, KEEPRIGHT], "is final"),
            ([FINAL; 3], "is final"),
            ([WITHOUT_KEY; 3], "is final"),
        ];
        for (servers, expected) in cases {
            let status = status(servers, [""; 3], Step::Replace);
            assert!(status.obstacles[0].contains(expected), "{status:?}");
            assert_eq!(status.next_step, None);
        }
    }

    #[test]
    fn finalization_needs_keepright_on_all_servers() {
        let step = |servers| status(servers, [""; 3], Step::Finalize);
        let early = step([ZOOKEEPER, KEEPRIGHT, KEEPRIGHT]);
        assert_eq!(early.obstacles, ["server 1 still runs ZooKeeper"]);
        let begun = step([KEEPRIGHT, WITHOUT_KEY, KEEPRIGHT]);
        assert!(begun.next_step.unwrap().contains("from server 3"));
        assert!(step([WITHOUT_KEY; 3]).next_step.unwrap().contains("Done"));
    }

    #[test]
    fn server_that_has_compared_no_digest_does_not_agree() {
        let silent = (KEEPRIGHT.0, "Quorum: yes\nMigration: reversible\n");
        let status = status([ZOOKEEPER, silent, ZOOKEEPER], [""; 3], Step::Replace);
        assert_eq!(status.servers[1].digests_agree, None);
    }

    #[test]
    fn comparison_of_the_trees_overrides_the_digests() {
        for (state, agrees) in [
            ("agrees", Some(true)),
            ("not compared yet", None),
            ("digest differs at 0x2", Some(false)),
            ("differs at 0x2", Some(false)),
        ] {
            let quor = format!("ZooKeeper's tree: {state}\n{}", KEEPRIGHT.1);
            for (other, step) in [(ZOOKEEPER, Step::Replace), (KEEPRIGHT, Step::Finalize)] {
                let servers = [other, (KEEPRIGHT.0, &quor), other];
                let status = status(servers, ["80: 1\n", "80: 2\n", ""], step);
                assert_eq!(status.servers[1].digests_agree, agrees);
                assert_eq!(status.obstacles.is_empty(), state == "agrees", "{status:?}");
            }
        }
    }

    #[test]
    fn zookeeper_followers_are_compared_at_the_latest_common_zxid() {
        let hashes = ["80: 1\n100: 2\n", "80: 1\n", "80: 1\n100: 3\n180: 4\n"];
        let status = status([ZOOKEEPER; 3], hashes, Step::Replace);
        let digests = status.servers.iter().map(|it| it.digests_agree);
        assert_eq!(
            Vec::from_iter(digests),
            [Some(true), Some(true), Some(false)]
        );
    }
}
