//! The status of one server, and the health of an ensemble that follows from it.

use super::link::Link;
use members::Endpoint;
use serde::{Serialize, Serializer};
use types::Zxid;

/// The status of one server. A field is `None` if its value is unknown.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ServerStatus {
    /// The server id (`myid`).
    pub id: Option<u8>,
    /// The address on which the server accepts clients.
    #[serde(serialize_with = "address")]
    pub address: Option<Endpoint>,
    /// The role of the server.
    pub role: Role,
    /// The product and its version, for example `ZooKeeper 3.9.5`.
    pub version: Option<String>,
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
    /// A description of the server's problem, or the reason why its status is unknown.
    pub note: Option<String>,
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
    /// Every server is working, the voters reach each other, and there is at most one leader.
    Healthy,
    /// The ensemble serves clients, but at least one server or link has a problem.
    Degraded,
    /// No server accepts writes.
    Down,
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
            Self::Standalone,
        ]
        .contains(&self)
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
fn broken_link(servers: &[ServerStatus]) -> Option<(u8, u8)> {
    let votes = |server: &&ServerStatus| matches!(server.role, Role::Leader | Role::Follower);
    let voters = || servers.iter().filter(votes);
    voters().find_map(|server| {
        let mut down = server.links.iter().filter(|link| !link.is_up);
        let link = down.find(|link| voters().any(|peer| peer.id == Some(link.peer)))?;
        Some((server.id?, link.peer))
    })
}

impl EnsembleStatus {
    /// Evaluates the health of an ensemble from the status of its servers.
    pub fn new(servers: Vec<ServerStatus>) -> Self {
        let serves = servers.iter().any(|server| server.role.serves());
        let unhealthy = servers.iter().filter(|server| !server.is_healthy());
        let unhealthy: Vec<&ServerStatus> = unhealthy.collect();
        let leaders = servers.iter().filter(|server| server.role == Role::Leader);
        let leaders = leaders.count();
        let broken = broken_link(&servers);
        let health = if !serves {
            Health::Down
        } else if unhealthy.is_empty() && leaders <= 1 && broken.is_none() {
            Health::Healthy
        } else {
            Health::Degraded
        };
        let is_unreachable = |server: &ServerStatus| server.role == Role::NoResponse;
        let mut summary = match (leader(&servers), &servers[..]) {
            (Some(leader), _) => format!("{} is the leader", leader.name()),
            (None, [only]) if only.role == Role::Standalone => {
                "the server runs in standalone mode".to_owned()
            }
            (None, _) if serves => "a leader exists but could not be reached".to_owned(),
            (None, _) if servers.iter().all(is_unreachable) => "no server responded".to_owned(),
            (None, _) => "there is no leader, so writes are not possible".to_owned(),
        };
        if health == Health::Healthy && servers.len() > 1 {
            summary += &format!(", and all {} servers are healthy", servers.len());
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
        Self {
            health,
            summary,
            servers,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(id: u8, role: Role, zxid: u64) -> ServerStatus {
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
        let down = of([Role::NotServing, Role::NoResponse, Role::ReadOnly]);
        assert_eq!(down.health, Health::Down);
        assert!(down.summary.ends_with("; server 3: read-only"), "{down:?}");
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
