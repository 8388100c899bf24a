//! Determines whether the next step of a migration from or to ZooKeeper is safe.
//!
//! Spec: `spec/server/migration.md`.

use super::discover::member_list;
use super::query::{QueryOptions, four_letter_command, try_write};
use super::quorum;
use super::report::{EnsembleStatus, Health, Role, ServerStatus};
use futures_util::future::join_all;
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_wire::members::Members;
use serde::Serialize;
use std::collections::BTreeMap;
use std::io;

/// The releases of ZooKeeper with which the protocol between servers is tested.
const SUPPORTED_VERSIONS: [&str; 5] = ["3.5.", "3.6.", "3.7.", "3.8.", "3.9."];
/// The number of transactions by which a server may be behind the leader.
const MAX_LAG: u64 = 1000;

/// The kind of step whose safety is in question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Any one server is replaced, in either direction, and a rollback remains possible.
    Replace,
    /// Like [`Self::Replace`], but only this server is in question.
    ReplaceOnly(ServerId),
    /// The migration is finalized.
    Finalize,
}

/// The errors that would prevent the start of keepright, for each ZooKeeper server whose settings
/// could be read.
pub type HostChecks = BTreeMap<ServerId, Vec<String>>;

/// The state of a migration.
#[derive(Clone, Debug, Serialize)]
pub struct MigrationStatus {
    /// The state of each server.
    pub servers: Vec<MigratingServer>,
    /// Whether a return to ZooKeeper needs a full stop.
    pub is_final: bool,
    /// The reasons why the step is not safe now.
    pub obstacles: Vec<String>,
    /// The conditions that could not be checked.
    pub unknowns: Vec<String>,
    /// The description of the next step. It is `None` if there is an obstacle, or if essential
    /// evidence is missing.
    pub next_step: Option<String>,
    /// The leader's quorum rule.
    #[serde(skip)]
    membership: Option<Membership>,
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
    /// The reason why a write failed, although the server reports that it serves.
    write_error: Option<io::Error>,
    /// The member list of a ZooKeeper server.
    members: Option<Members>,
}

impl Responses {
    fn membership(&self) -> Option<Membership> {
        let listed = self.members.as_ref().map(|it| it.membership().clone());
        listed.or_else(|| quorum::of_keepright(&self.quor))
    }

    fn is_final(&self) -> bool {
        let version = self.quor.split_once("Ensemble version: ");
        version.is_some_and(|(_, it)| !it.starts_with('0'))
    }
}

impl MigrationStatus {
    /// Tries a write on each server, asks for its digests and settings, and evaluates `step`.
    /// `check_hosts` examines the ZooKeeper servers that run on this machine.
    ///
    /// This function blocks. Do not call it from asynchronous code.
    ///
    /// # Errors
    /// Fails if the I/O runtime cannot be created. An unreachable server is not an error.
    pub fn query(
        ensemble: EnsembleStatus,
        options: &QueryOptions,
        step: Step,
        check_hosts: fn(&Members) -> HostChecks,
    ) -> io::Result<Self> {
        let runtime = crate::runtime()?;
        // The command leaves an ensemble unchanged if no client has written in this epoch.
        let is_unused = ensemble.servers.iter().any(|it| {
            it.role == Role::Leader
                && it.outstanding == Some(0)
                && it.zxid.is_some_and(|zxid| zxid.counter() == 0)
        });
        let queries = ensemble.servers.iter().map(async |server| {
            let mut responses = Responses::default();
            if let Some(address) = &server.address {
                if server.role.serves() && !is_unused {
                    responses.write_error = try_write(address, options).await.err();
                }
                let ask = |command| four_letter_command(address, command, options);
                responses.hash = ask("hash").await.unwrap_or_default();
                if !is_zookeeper(server) {
                    responses.quor = ask("quor").await.unwrap_or_default();
                }
            }
            responses
        });
        let mut responses = runtime.block_on(join_all(queries));
        for (server, own) in ensemble.servers.iter().zip(&mut responses) {
            if let Some(address) = server.address.as_ref().filter(|_| is_zookeeper(server)) {
                own.members = quorum::of_zookeeper(&member_list(&runtime, address, options));
            }
        }
        let members = responses.iter().find_map(|it| it.members.as_ref());
        let hosts = members.map(check_hosts).unwrap_or_default();
        let mut status = Self::new(&ensemble, &responses, &hosts, step);
        if is_unused {
            let text = "whether writes commit; no client has written since the election";
            status.unknowns.push(text.to_owned());
        }
        Ok(status)
    }

    fn new(
        ensemble: &EnsembleStatus,
        responses: &[Responses],
        hosts: &HostChecks,
        step: Step,
    ) -> Self {
        let all = || ensemble.servers.iter().zip(responses);
        let leader = all().find(|(server, _)| server.role == Role::Leader);
        let servers = Vec::from_iter(all().map(|(server, own)| MigratingServer {
            status: server.clone(),
            zookeeper_peers: is_keepright(server, own).then(|| own.quor.contains("Migration: ")),
            digests_agree: compare(server, own, leader.map(|(_, it)| it)),
        }));
        let mut status = Self {
            servers,
            is_final: responses.iter().any(Responses::is_final),
            obstacles: Vec::new(),
            unknowns: Vec::new(),
            next_step: None,
            membership: leader.and_then(|(_, it)| it.membership()),
        };
        let mut obstacles = Vec::from_iter(status.zookeeper().filter_map(unsupported_version));
        obstacles.extend(status.obstacles_to(step));
        let current = ensemble.without_early_warnings();
        if current.health != Health::Healthy {
            let summary = &current.summary;
            obstacles.push(format!("the ensemble is not healthy ({summary})"));
        }
        obstacles.extend(status.servers.iter().zip(responses).filter_map(obstacle));
        let has_voter = status.zookeeper().any(|it| status.votes(it));
        if has_voter && leader.is_some_and(|(it, _)| !is_zookeeper(it)) {
            obstacles.push("keepright is still handing the leadership to ZooKeeper".to_owned());
        }
        for (server, own) in all().filter(|(it, _)| it.role != Role::NonMember) {
            obstacles.extend(status.compare_membership(server, own));
        }
        obstacles.extend(status.broken_links());
        for id in status.membership.iter().flat_map(|it| it.voters.iter()) {
            if all().all(|(server, _)| server.id != Some(id.0)) {
                obstacles.push(format!(
                    "server {id} votes but was not found; add its address"
                ));
            }
        }
        for (id, errors) in hosts {
            let describe = |error| format!("keepright would not start as server {id}: {error}");
            obstacles.extend(errors.iter().map(describe));
        }
        status.list_unknowns(responses, hosts);
        // ZooKeeper does not report settings such as SASL between servers. Only a configuration
        // file, or a keepright server that already takes part, shows that they are supported.
        let knows_settings = !hosts.is_empty() || status.zookeeper().count() < status.servers.len();
        let is_safe = obstacles.is_empty() && knows_settings && status.membership.is_some();
        status.next_step = is_safe.then(|| status.describe(step));
        status.obstacles = obstacles;
        status
    }

    /// Returns an obstacle unless the server counts quorums as the leader does.
    fn compare_membership(&self, server: &ServerStatus, own: &Responses) -> Option<String> {
        let name = server.name();
        if own.quor.contains("Next voters: ") {
            return Some(format!("{name} has not completed a reconfiguration"));
        }
        let leaders = self.membership.clone()?;
        // Servers that disagree only about observers have the same quorums.
        (own.membership()?.with_observers(leaders.observers.clone()) != leaders).then(|| {
            format!(
                "{name} and the leader count different quorums; compare their server, group and \
                 weight lines"
            )
        })
    }

    /// Describes the failed links from a keepright server to a voter that runs keepright. They do
    /// no harm while ZooKeeper leads, but any such voter can be the next leader.
    fn broken_links(&self) -> Vec<String> {
        let mut broken = Vec::new();
        for from in self.with_key(true) {
            for to in self.with_key(true).filter(|it| self.votes(it)) {
                if from
                    .links
                    .iter()
                    .any(|it| Some(it.peer) == to.id && !it.is_up)
                {
                    let [from, to] = [from, to].map(ServerStatus::name);
                    broken.push(format!(
                        "{from} has no UDP link to {to}; see `keepright status`"
                    ));
                }
            }
        }
        broken
    }

    fn list_unknowns(&mut self, responses: &[Responses], hosts: &HostChecks) {
        let mut add =
            |what: &str, hint: &str, test: &dyn Fn(&MigratingServer, &Responses) -> bool| {
                let all = self.servers.iter().zip(responses);
                let names = all
                    .filter(|(it, own)| test(it, own))
                    .map(|(it, _)| it.status.name());
                let names = Vec::from_iter(names).join(", ");
                if !names.is_empty() {
                    self.unknowns.push(format!("{what} of {names}; {hint}"));
                }
            };
        add(
            "the quorum rule",
            "allow the commands conf and quor",
            &|it, own| it.status.role.serves() && own.membership().is_none(),
        );
        add(
            "the tree",
            "a comparison needs digests, recent writes and the command hash",
            &|it, _| it.digests_agree.is_none(),
        );
        add(
            "the configuration",
            "run this command there, as ZooKeeper's user",
            &|it, _| is_zookeeper(&it.status) && !hosts.keys().any(|id| it.status.id == Some(id.0)),
        );
        add(
            "the data files, Java options and UDP port",
            "only `keepright migrate preflight` checks them",
            &|it, _| is_zookeeper(&it.status),
        );
    }

    /// Returns whether the server can lead. An observer and a server with weight 0 cannot.
    fn votes(&self, server: &ServerStatus) -> bool {
        match (&self.membership, server.id) {
            (Some(membership), Some(id)) => membership.voters.contains(ServerId(id)),
            _ => server.role != Role::Observer,
        }
    }

    /// Returns an obstacle if the other voters are not a quorum, even when all of them are healthy.
    fn quorum_without(&self, server: &ServerStatus) -> Option<String> {
        let membership = self.membership.as_ref()?;
        let own = ServerSet::of(ServerId(server.id?));
        (!membership.is_quorum(&membership.voters.difference(&own))).then(|| {
            format!(
                "there is no quorum without {}, so its replacement would interrupt the service; \
                 add voters, or select another server with --replace",
                server.name()
            )
        })
    }

    /// Returns an obstacle if the replacement would leave ZooKeeper servers none of which can lead.
    fn wrong_order(&self, server: &ServerStatus) -> Option<String> {
        let mut remaining = Vec::from_iter(self.zookeeper().filter(|it| it.id != server.id));
        remaining.extend((!is_zookeeper(server)).then_some(server));
        let stranded = remaining.first()?.name();
        (!remaining.iter().any(|it| self.votes(it))).then(|| {
            format!("{stranded} has no vote, and can run ZooKeeper only while a voter does")
        })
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
                "{} does not report zookeeperPeers=true, so it cannot follow ZooKeeper; set the \
                 key, and restart it",
                server.name()
            )
        };
        let remains = |it: &ServerStatus| format!("{} still runs ZooKeeper", it.name());
        let mut servers = self.servers.iter().map(|it| &it.status);
        let mut obstacles = Vec::from_iter(self.with_key(false).map(lacks_key));
        match step {
            Step::Finalize => return self.zookeeper().map(remains).collect(),
            _ if self.is_final => {
                return vec!["the migration is final, so a rollback needs a full stop".to_owned()];
            }
            Step::Replace => obstacles.extend(servers.filter_map(|it| self.quorum_without(it))),
            Step::ReplaceOnly(id) => {
                obstacles.extend(match servers.find(|it| it.id == Some(id.0)) {
                    Some(server) => self.quorum_without(server).or(self.wrong_order(server)),
                    None => Some(format!("there is no server {id}")),
                })
            }
        }
        obstacles
    }

    fn describe(&self, step: Step) -> String {
        // Stopping the leader causes an election, so it comes last.
        let next = self
            .zookeeper()
            .min_by_key(|it| (self.votes(it), it.role == Role::Leader));
        match (step, next.map(ServerStatus::name)) {
            (Step::ReplaceOnly(id), _) => format!("Safe: the ensemble can spare server {id} now."),
            (Step::Replace, Some(next)) => format!(
                "Safe: the ensemble can spare one server now. To go forward, replace {next} next."
            ),
            (Step::Replace, None) => "Safe: all servers run keepright. To roll back, replace a \
                voter by ZooKeeper. To finalize, run this command with --finalize."
                .to_owned(),
            (Step::Finalize, _) if self.is_final => "Done: the migration is final.".to_owned(),
            (Step::Finalize, _) => "Safe: run `keepright migrate finalize`.".to_owned(),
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
    } else if let Some(alarm) = status.alarms.iter().find(|it| !it.kind.is_early_warning()) {
        format!("{name}: {}", alarm.text)
    } else if let Some(error) = &own.write_error {
        format!(
            "{name} did not open a session ({error}), so writes may be stalled; see its log and \
             the leader's"
        )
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
    const FINAL: (&str, &str) = (KEEPRIGHT.0, "Ensemble version: 1, supported up to 1\n");

    /// Returns the status of servers with these versions and responses. The first one leads.
    fn status(servers: [(&str, &str); 3], hashes: [&str; 3], step: Step) -> MigrationStatus {
        with_rules(servers, hashes, [""; 3], &HostChecks::new(), step)
    }

    /// Like [`status`], with text that continues the member list of each server.
    fn with_rules(
        servers: [(&str, &str); 3],
        hashes: [&str; 3],
        rules: [&str; 3],
        hosts: &HostChecks,
        step: Step,
    ) -> MigrationStatus {
        let lines = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2";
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
            write_error: None,
            members: quorum::of_zookeeper(&format!("{lines}{}", rules[index])),
        });
        MigrationStatus::new(
            &EnsembleStatus::new(statuses.collect()),
            &responses,
            hosts,
            step,
        )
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
            ([WITHOUT_KEY; 3], "zookeeperPeers"),
        ];
        for (servers, expected) in cases {
            let status = status(servers, [""; 3], Step::Replace);
            assert!(status.obstacles[0].contains(expected), "{status:?}");
            assert_eq!(status.next_step, None);
        }
    }

    #[test]
    fn the_quorum_rule_decides_which_server_may_stop() {
        let mixed = [ZOOKEEPER, KEEPRIGHT, ZOOKEEPER];
        for (rule, expected) in [
            ("", [true; 3]),
            (":observer", [false, false, true]),
            ("\ngroup.1=1:2:3\nweight.1=3", [false, true, true]),
            ("\ngroup.1=1:2\ngroup.2=3\nweight.2=2", [true, false, false]),
            // Server 1 is not needed for a quorum, but as the leader of server 3.
            (
                "\ngroup.1=1:2:3\nweight.2=2\nweight.3=0",
                [false, false, true],
            ),
        ] {
            let is_safe = |step| {
                with_rules(mixed, [""; 3], [rule; 3], &HostChecks::new(), step)
                    .next_step
                    .is_some()
            };
            assert_eq!(
                [1, 2, 3].map(|id| is_safe(Step::ReplaceOnly(ServerId(id)))),
                expected,
                "{rule}"
            );
            assert_eq!(is_safe(Step::Replace), rule.is_empty(), "{rule}");
        }
        let split = with_rules(
            mixed,
            [""; 3],
            ["", ":observer", ""],
            &HostChecks::new(),
            Step::Replace,
        );
        assert!(split.obstacles[0].contains("different quorums"));
    }

    #[test]
    fn missing_evidence_is_not_safe() {
        let check = |rule, errors: Option<Vec<String>>| {
            let hosts = HostChecks::from_iter(errors.map(|it| (ServerId(2), it)));
            let it = with_rules([ZOOKEEPER; 3], [""; 3], [rule; 3], &hosts, Step::Replace);
            (it.next_step.is_some(), it.obstacles.len())
        };
        assert_eq!(check("", Some(Vec::new())), (true, 0));
        assert_eq!(check("\nserver.4=d:1:2", Some(Vec::new())), (false, 1));
        assert_eq!(check("", None), (false, 0));
        assert_eq!(check(":unreadable", Some(Vec::new())), (false, 0));
        assert_eq!(check("", Some(vec!["SASL".to_owned()])), (false, 1));
    }

    #[test]
    fn finalization_needs_keepright_on_all_servers() {
        let step = |servers| status(servers, [""; 3], Step::Finalize);
        let early = step([ZOOKEEPER, KEEPRIGHT, KEEPRIGHT]);
        assert_eq!(early.obstacles, ["server 1 still runs ZooKeeper"]);
        let begun = step([KEEPRIGHT, WITHOUT_KEY, KEEPRIGHT]);
        assert!(begun.next_step.unwrap().contains("migrate finalize"));
        assert!(step([FINAL; 3]).next_step.unwrap().contains("Done"));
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
