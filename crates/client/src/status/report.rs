//! The status of one server, and the health of an ensemble that follows from it.

use super::alarm::Alarm;
use super::link::Link;
use keepright_data::members::Endpoint;
use keepright_types::Zxid;
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;

/// The status of one server. A field is `None` if its value is unknown.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ServerStatus {
    /// The server id (`myid`).
    pub id: Option<u64>,
    /// The address on which the server accepts clients.
    #[serde(serialize_with = "address")]
    pub address: Option<Endpoint>,
    /// The role of the server.
    pub role: Role,
    /// The product and its version, for example `ZooKeeper 3.9.5`.
    pub version: Option<String>,
    /// The id of the server's ensemble. ZooKeeper has none.
    #[serde(skip)]
    pub ensemble: Option<String>,
    /// The epoch that the server reports, or else the epoch of `zxid`.
    pub epoch: Option<u64>,
    /// The zxid of the last transaction that the server applied.
    #[serde(serialize_with = "hexadecimal")]
    pub zxid: Option<Zxid>,
    /// The number of transactions by which the server is behind the leader.
    pub lag: Option<u64>,
    /// The number of client connections.
    pub connections: Option<u64>,
    /// The number of requests that await a response.
    pub outstanding: Option<u64>,
    /// The average request latency since the server started.
    pub avg_latency_ms: Option<f64>,
    /// The maximum request latency since the server started.
    pub max_latency_ms: Option<u64>,
    /// The alarms that the server reports. ZooKeeper has none.
    pub alarms: Vec<Alarm>,
    /// A problem that others observe, such as the reason why the server's status is unknown.
    pub note: Option<String>,
    /// A description of a member list in the server's configuration that has no effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ignored_configuration: Option<String>,
    /// A description of the corrupt files that the server has repaired since it started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repairs: Option<String>,
    /// The reason why the server last lost a working leader. ZooKeeper does not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_election: Option<String>,
    /// The time at which the server's retained history starts, in RFC 3339 format and UTC.
    pub history_since: Option<String>,
    /// The server's links to its peers. ZooKeeper does not report them.
    pub links: Vec<Link>,
}

/// The role of a server, as far as it could be determined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// The server leads the ensemble.
    Leader,
    /// The server follows a leader and may vote.
    Follower,
    /// The server follows a leader and does not vote.
    Observer,
    /// The server follows a leader but is not in the member list, so it does not vote. This is the
    /// role of a server before a reconfiguration adds it, and after one removes it.
    NonMember,
    /// The server runs without an ensemble.
    Standalone,
    /// The server has no quorum and serves only reads.
    ReadOnly,
    /// The server responds but does not serve clients.
    NotServing,
    /// The server did not respond.
    NoResponse,
    /// Other servers are in contact with this one, but its client address is unknown.
    Running,
    /// The client address is unknown, or the response did not contain a role.
    #[default]
    Unknown,
}

/// The overall health of an ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// Every server works without an alarm, the voters reach each other, and exactly one leads.
    Healthy,
    /// The ensemble serves clients, but at least one server or link has a problem.
    Degraded,
    /// None of the servers that reported a role accepts writes.
    Down,
    /// No server reported a role, for example because the address is wrong.
    Unknown,
}

/// The status of all servers of an ensemble.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct EnsembleStatus {
    /// The overall health.
    pub health: Health,
    /// A one-line description of the health.
    pub summary: String,
    /// The status of each server.
    pub servers: Vec<ServerStatus>,
}

impl Role {
    /// Returns the display name, which is ZooKeeper's name where it has one.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::NonMember => "non-member",
            Self::Standalone => "standalone",
            Self::ReadOnly => "read-only",
            Self::NotServing => "not serving",
            Self::NoResponse => "no answer",
            Self::Running => "running",
            Self::Unknown => "unknown",
        }
    }

    /// Returns whether clients of a server in this role can write.
    pub fn serves(self) -> bool {
        [
            Self::Leader,
            Self::Follower,
            Self::Observer,
            Self::NonMember,
            Self::Standalone,
        ]
        .contains(&self)
    }

    /// Returns whether the role shows if the server has a leader.
    fn is_known(self) -> bool {
        !matches!(self, Self::NoResponse | Self::Running | Self::Unknown)
    }
}

impl Serialize for Role {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

fn address<S: Serializer>(address: &Option<Endpoint>, serializer: S) -> Result<S::Ok, S::Error> {
    let text = address.as_ref().map(Endpoint::to_string);
    text.serialize(serializer)
}

fn hexadecimal<S: Serializer>(zxid: &Option<Zxid>, serializer: S) -> Result<S::Ok, S::Error> {
    let text = zxid.map(|Zxid(zxid)| format!("0x{zxid:x}"));
    text.serialize(serializer)
}

impl ServerStatus {
    /// Sets `zxid` and `epoch` from the last transaction that the server applied.
    pub fn set_applied(&mut self, zxid: Zxid) {
        self.zxid = Some(zxid);
        self.epoch = Some(zxid.0 >> 32);
    }

    /// Records that the member list of the ensemble does not contain this server.
    pub fn mark_as_non_member(&mut self) {
        match self.role {
            Role::Follower | Role::Observer => self.role = Role::NonMember,
            Role::NotServing | Role::ReadOnly if self.note.is_none() => {
                self.note = Some("it is not a member of the ensemble".to_owned());
            }
            _ => {}
        }
    }

    fn is_healthy(&self) -> bool {
        (self.role.serves() || self.role == Role::Running) && self.note.is_none()
    }

    /// Returns a name for use in messages: `server N`, or the address if the id is unknown.
    pub fn name(&self) -> String {
        match (self.id, &self.address) {
            (Some(id), _) => format!("server {id}"),
            (None, Some(address)) => address.to_string(),
            (None, None) => "a server".to_owned(),
        }
    }
}

/// Returns the number of transactions by which `learner` is behind `leader`.
///
/// If the learner is in an older epoch, the result is a lower bound: it counts only the
/// transactions of the leader's epoch.
pub fn lag(leader: Zxid, learner: Zxid) -> u64 {
    match leader.epoch().cmp(&learner.epoch()) {
        std::cmp::Ordering::Less => 0,
        std::cmp::Ordering::Equal => leader.0.saturating_sub(learner.0),
        std::cmp::Ordering::Greater => leader.counter().into(),
    }
}

/// Returns the leader. If several servers claim that role, returns the one with the highest zxid.
pub fn leader(servers: &[ServerStatus]) -> Option<&ServerStatus> {
    let leaders = servers.iter().filter(|server| server.role == Role::Leader);
    leaders.max_by_key(|server| server.zxid)
}

/// Returns two voters that both serve clients but cannot reach each other. They could not form a
/// quorum after a failure of the leader.
fn broken_link(servers: &[ServerStatus]) -> Option<(u64, u64)> {
    let votes = |server: &&ServerStatus| matches!(server.role, Role::Leader | Role::Follower);
    let voters = || servers.iter().filter(votes);
    voters().find_map(|server| {
        let mut down = server.links.iter().filter(|link| !link.is_up);
        let link = down.find(|link| voters().any(|peer| peer.id == Some(link.peer)))?;
        Some((server.id?, link.peer))
    })
}

/// Explains the servers that may be waiting because the quorum runs the other program. ZooKeeper
/// reports no version while it waits, and keepright does so only if `conf` is enabled.
fn explain_waiting(servers: &mut [ServerStatus]) {
    let runs = |server: &ServerStatus, program| {
        server
            .version
            .as_ref()
            .is_some_and(|it| it.starts_with(program))
    };
    for (serving, other) in [("ZooKeeper", "keepright"), ("keepright", "ZooKeeper")] {
        if !servers
            .iter()
            .any(|it| it.role.serves() && runs(it, serving))
        {
            continue;
        }
        let waits = |it: &&mut ServerStatus| {
            matches!(it.role, Role::NotServing | Role::ReadOnly) && !runs(it, serving)
        };
        for server in servers.iter_mut().filter(waits) {
            let subject = if runs(server, other) {
                format!("it runs {other}, and")
            } else {
                format!("if it runs {other}, it")
            };
            server.note.get_or_insert(format!(
                "{subject} waits for a quorum of {other} servers, because it cannot join those that \
                 run {serving}; its log has the details"
            ));
        }
    }
}

/// Describes what the responses show about the leader, and nothing that they do not show.
fn describe_leader(servers: &[ServerStatus]) -> String {
    if let Some(leader) = leader(servers) {
        return format!("{} is the leader", leader.name());
    }
    let roles = || servers.iter().map(|server| server.role);
    let text = match servers {
        [only] if only.role == Role::Standalone => "the server runs in standalone mode",
        _ if roles().any(|role| role.serves() && role != Role::Standalone) => {
            "a leader exists but could not be reached"
        }
        _ if roles().any(|role| role == Role::Standalone) => "the servers are not one ensemble",
        _ if roles().all(|role| role == Role::NoResponse) => {
            "the status is unknown, because no server responded"
        }
        _ if !roles().any(Role::is_known) => {
            "the status is unknown, because no server reported its role"
        }
        _ if roles().all(Role::is_known) => "there is no leader, so writes are not possible",
        // The other servers may have a leader on their side of a partition.
        _ => "the servers that responded have no leader and accept no writes",
    };
    text.to_owned()
}

impl EnsembleStatus {
    /// Returns the addresses of the servers that serve clients. Those in `named` come first, because
    /// the user's credentials may be valid only there.
    pub fn serving_addresses(&self, named: &[Endpoint]) -> Vec<Endpoint> {
        let serving = self.servers.iter().filter(|server| server.role.serves());
        let mut addresses = Vec::from_iter(serving.filter_map(|server| server.address.clone()));
        addresses.sort_by_key(|address| {
            let position = named.iter().position(|it| it == address);
            position.unwrap_or(named.len())
        });
        addresses
    }

    /// Evaluates the health of an ensemble from the status of its servers.
    pub fn new(mut servers: Vec<ServerStatus>) -> Self {
        explain_waiting(&mut servers);
        let with_role = |role| servers.iter().filter(move |server| server.role == role);
        let is_stray = |server: &ServerStatus| server.role == Role::Standalone && servers.len() > 1;
        let is_unhealthy = |server: &&ServerStatus| !server.is_healthy() || is_stray(server);
        let unhealthy: Vec<&ServerStatus> = servers.iter().filter(is_unhealthy).collect();
        let leaders = with_role(Role::Leader).count();
        let has_one_leader = leaders + with_role(Role::Standalone).count() == 1;
        let broken = broken_link(&servers);
        let alarms = servers.iter().flat_map(|server| &server.alarms);
        let mut kinds = Vec::from_iter(alarms.map(|alarm| alarm.kind));
        kinds.sort();
        kinds.dedup();
        let health = if !servers.iter().any(|server| server.role.is_known()) {
            Health::Unknown
        } else if !servers.iter().any(|server| server.role.serves()) {
            Health::Down
        } else if unhealthy.is_empty() && has_one_leader && broken.is_none() && kinds.is_empty() {
            Health::Healthy
        } else {
            Health::Degraded
        };
        let mut summary = describe_leader(&servers);
        let members = servers.len() - with_role(Role::NonMember).count();
        if health == Health::Healthy && members > 1 {
            let noun = if members < servers.len() {
                "members"
            } else {
                "servers"
            };
            summary += &format!(", and all {members} {noun} are healthy");
        }
        for server in with_role(Role::NonMember) {
            summary += &format!("; {} is not a member and does not vote", server.name());
        }
        let links = servers.iter().flat_map(|server| &server.links);
        let is_unlisted = |link: &&Link| servers.iter().all(|it| it.id != Some(link.peer));
        let rejected = links.filter(|link| !link.is_up).filter(is_unlisted);
        for id in std::collections::BTreeSet::from_iter(rejected.map(|link| link.peer)) {
            summary += &format!("; server {id} is not a member and is not connected");
        }
        if leaders > 1 {
            summary += &format!("; {leaders} servers claim to be the leader");
        }
        if let Some((from, to)) = broken {
            summary += &format!("; the link from server {from} to server {to} is down");
        }
        for server in unhealthy {
            let note = server.note.as_deref().filter(|_| server.role.serves());
            summary += &format!(
                "; {}: {}",
                server.name(),
                note.unwrap_or(server.role.name())
            );
        }
        if !kinds.is_empty() {
            let names = Vec::from_iter(kinds.iter().map(|kind| kind.name()));
            summary += &format!("; alarms: {}", names.join(", "));
        }
        Self {
            health,
            summary,
            servers,
        }
    }

    /// Returns each distinct alarm with the names of the servers that report it, most urgent first.
    pub fn alarms(&self) -> impl Iterator<Item = (Alarm, String)> {
        let mut all = BTreeMap::<Alarm, Vec<String>>::new();
        for server in &self.servers {
            for alarm in &server.alarms {
                let names = all.entry(Alarm::new(alarm.kind, &alarm.text)).or_default();
                names.push(server.name());
                names.dedup();
            }
        }
        all.into_iter()
            .map(|(alarm, names)| (alarm, names.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(id: u64, role: Role, zxid: u64) -> ServerStatus {
        let mut server = ServerStatus {
            id: Some(id),
            role,
            ..ServerStatus::default()
        };
        server.set_applied(Zxid(zxid));
        server
    }

    #[test]
    fn ensemble_is_healthy_only_if_every_server_is_known_to_serve() {
        let of = |roles: [Role; 3]| {
            let servers = (1..).zip(roles);
            EnsembleStatus::new(servers.map(|(id, role)| server(id, role, 7)).collect())
        };
        let healthy = of([Role::Follower, Role::Leader, Role::Observer]);
        assert_eq!(healthy.health, Health::Healthy);
        assert_eq!(
            healthy.summary,
            "server 2 is the leader, and all 3 servers are healthy"
        );
        for role in [
            Role::NoResponse,
            Role::Unknown,
            Role::ReadOnly,
            Role::Leader,
        ] {
            let unhealthy = of([Role::Follower, Role::Leader, role]);
            assert_eq!(unhealthy.health, Health::Degraded, "{role:?}");
        }
        let unseen = of([Role::Follower, Role::NoResponse, Role::Follower]);
        assert_eq!(unseen.health, Health::Degraded);
        assert_eq!(of([Role::Follower; 3]).health, Health::Degraded);
        let down = of([Role::NotServing, Role::NoResponse, Role::ReadOnly]);
        assert_eq!(down.health, Health::Down);
        assert!(down.summary.ends_with("; server 3: read-only"), "{down:?}");
    }

    #[test]
    fn the_summary_claims_only_what_the_responses_show() {
        use Role::{Follower, Leader, NoResponse, NonMember, NotServing, Standalone, Unknown};
        let cases: [(&[Role], _, _); 7] = [
            (
                &[NoResponse],
                Health::Unknown,
                "because no server responded",
            ),
            (&[Unknown, NoResponse], Health::Unknown, "reported its role"),
            (&[NotServing; 3], Health::Down, "there is no leader"),
            (&[NotServing, NoResponse], Health::Down, "that responded"),
            (&[Standalone; 2], Health::Degraded, "not one ensemble"),
            (&[Leader, Standalone], Health::Degraded, "2: standalone"),
            (
                &[Leader, Follower, NonMember],
                Health::Healthy,
                "all 2 members are healthy; server 3 is not a member",
            ),
        ];
        for (roles, health, text) in cases {
            let servers = (1..).zip(roles).map(|(id, role)| server(id, *role, 7));
            let ensemble = EnsembleStatus::new(servers.collect());
            assert_eq!(ensemble.health, health, "{roles:?}");
            assert!(ensemble.summary.contains(text), "{}", ensemble.summary);
        }
    }

    #[test]
    fn a_server_waits_for_a_quorum_of_its_own_program() {
        for (leader, idle, expected) in [
            (
                "ZooKeeper 3.9.5",
                Some("keepright"),
                Some("it runs keepright"),
            ),
            ("ZooKeeper 3.9.5", None, Some("if it runs keepright")),
            ("keepright 0.1.0", None, Some("if it runs ZooKeeper")),
            ("keepright 0.1.0", Some("keepright"), None),
        ] {
            let mut servers = vec![server(1, Role::Leader, 7), server(2, Role::NotServing, 7)];
            servers[0].version = Some(leader.to_owned());
            servers[1].version = idle.map(str::to_owned);
            let ensemble = EnsembleStatus::new(servers);
            let note = ensemble.servers[1].note.as_deref();
            assert_eq!(note.and_then(|it| it.split(',').next()), expected);
            assert_eq!(ensemble.health, Health::Degraded);
        }
    }

    #[test]
    fn a_failed_link_degrades_the_ensemble_only_between_voters() {
        let with_third = |role| {
            let mut first = server(1, Role::Follower, 7);
            first.links.push(Link {
                peer: 3,
                problem: Some("no packets".to_owned()),
                ..Link::default()
            });
            EnsembleStatus::new(vec![first, server(2, Role::Leader, 7), server(3, role, 7)])
        };
        assert_eq!(with_third(Role::Observer).health, Health::Healthy);
        let ensemble = with_third(Role::Follower);
        assert_eq!(ensemble.health, Health::Degraded);
        assert_eq!(
            ensemble.summary,
            "server 2 is the leader; the link from server 1 to server 3 is down"
        );
    }

    #[test]
    fn an_alarm_degrades_the_ensemble_and_is_listed_once() {
        use crate::status::AlarmKind::{Counter, Snapshot};
        for kind in [Counter, Snapshot] {
            let alarm = Alarm::new(kind, "text");
            let mut servers = vec![server(1, Role::Leader, 7), server(2, Role::Follower, 7)];
            servers
                .iter_mut()
                .for_each(|it| it.alarms.push(alarm.clone()));
            let ensemble = EnsembleStatus::new(servers);
            assert_eq!(ensemble.health, Health::Degraded);
            assert!(ensemble.alarms().eq([(alarm, "server 1, server 2".into())]));
        }
    }

    #[test]
    fn two_leaders_degrade_the_ensemble_and_the_newer_one_is_reported() {
        let old = server(1, Role::Leader, 0x1_0000_0009);
        let ensemble = EnsembleStatus::new(vec![old, server(2, Role::Leader, 0x2_0000_0001)]);
        assert_eq!(ensemble.health, Health::Degraded);
        assert_eq!(
            ensemble.summary,
            "server 2 is the leader; 2 servers claim to be the leader"
        );
    }

    #[test]
    fn lag_counts_only_transactions_of_the_leaders_epoch() {
        let zxid = |epoch: u64, counter| Zxid(epoch << 32 | counter);
        assert_eq!(lag(zxid(2, 9), zxid(2, 4)), 5);
        assert_eq!(
            lag(zxid(2, 9), zxid(2, 11)),
            0,
            "the learner was queried later"
        );
        assert_eq!(lag(zxid(2, 9), zxid(1, 400)), 9);
        assert_eq!(lag(zxid(2, 9), zxid(3, 1)), 0);
    }
}
