//! How an ensemble is, put together from what its servers answer to four-letter words: those that ZooKeeper answers, too.
//!
//! Spec: `spec/6-server.md`, "AdminServer". The status page and `keepright status` show it. What it must never do: take a server for well
//! that was not heard of, or change anything.

mod answers;
mod ask;

pub use answers::{Known, id_of, known, members_of, tenths, version};
pub use ask::{Manner, ask, ask_all, measure_lag, word};

use members::Endpoint;
use serde::{Serialize, Serializer};
use std::fmt::Write;
use types::Zxid;

/// What is known of one server.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Server {
    pub id: Option<u8>,
    /// Where it serves clients.
    #[serde(serialize_with = "address")]
    pub address: Option<Endpoint>,
    pub role: Role,
    pub version: Option<String>,
    /// The epoch of the last transaction that it has applied, and that transaction.
    pub epoch: Option<u64>,
    #[serde(serialize_with = "hexadecimal")]
    pub zxid: Option<Zxid>,
    /// How many transactions it has to apply until it is where its leader is.
    pub lag: Option<u64>,
    pub connections: Option<u64>,
    /// Requests that wait for an answer.
    pub outstanding: Option<u64>,
    /// In milliseconds, since the server has started.
    pub average_latency: Option<f64>,
    pub greatest_latency: Option<u64>,
    /// What is wrong with it, or why it is not known.
    pub note: Option<String>,
}

/// A server's part in the ensemble, as far as is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
    Observer,
    Standalone,
    /// It has lost the others, and serves reads.
    ReadOnly,
    /// It answers, and serves nobody.
    NotServing,
    NoAnswer,
    /// The other servers hear it, and nobody knows where to ask it.
    Running,
    /// Nobody knows where to ask it.
    #[default]
    NotKnown,
}

/// In how far an ensemble serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    Well,
    /// Clients are served, and something is wrong.
    Degraded,
    /// Nothing can be written.
    Down,
}

/// All servers, and what that comes to.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Ensemble {
    pub health: Health,
    /// The same in a sentence.
    pub summary: String,
    pub servers: Vec<Server>,
}

impl Role {
    /// The word for it, mostly ZooKeeper's.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::Standalone => "standalone",
            Self::ReadOnly => "read-only",
            Self::NotServing => "not serving",
            Self::NoAnswer => "no answer",
            Self::Running => "running",
            Self::NotKnown => "not known",
        }
    }

    /// Whether clients of this server can write.
    fn serves(self) -> bool {
        matches!(
            self,
            Self::Leader | Self::Follower | Self::Observer | Self::Standalone
        )
    }
}

impl Serialize for Role {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

fn address<S: Serializer>(place: &Option<Endpoint>, serializer: S) -> Result<S::Ok, S::Error> {
    place
        .as_ref()
        .map(Endpoint::to_string)
        .serialize(serializer)
}

fn hexadecimal<S: Serializer>(zxid: &Option<Zxid>, serializer: S) -> Result<S::Ok, S::Error> {
    let text = zxid.map(|Zxid(zxid)| format!("0x{zxid:x}"));
    text.serialize(serializer)
}

impl Server {
    /// Notes the last transaction that it has applied.
    pub fn set_applied(&mut self, zxid: Zxid) {
        self.zxid = Some(zxid);
        self.epoch = Some(zxid.0 >> 32);
    }

    fn is_well(&self) -> bool {
        (self.role.serves() || self.role == Role::Running) && self.note.is_none()
    }

    /// What to call it in a sentence.
    pub fn name(&self) -> String {
        match (self.id, &self.address) {
            (Some(id), _) => format!("server {id}"),
            (None, Some(address)) => address.to_string(),
            (None, None) => "a server".to_owned(),
        }
    }
}

/// How many transactions lie between two that were applied. In an older epoch a server lacks at least what the new one has begun with.
pub fn lag(leader: Zxid, learner: Zxid) -> u64 {
    let counter = |zxid: Zxid| zxid.0 & u64::from(u32::MAX);
    match (leader.0 >> 32).cmp(&(learner.0 >> 32)) {
        std::cmp::Ordering::Less => 0,
        std::cmp::Ordering::Equal => counter(leader).saturating_sub(counter(learner)),
        std::cmp::Ordering::Greater => counter(leader),
    }
}

/// The server that leads: the one with the latest transaction, if another believes that it still does.
pub fn leader(servers: &[Server]) -> Option<&Server> {
    let leaders = servers.iter().filter(|server| server.role == Role::Leader);
    leaders.max_by_key(|server| server.zxid)
}

impl Ensemble {
    /// What is known of the servers, judged.
    pub fn new(servers: Vec<Server>) -> Self {
        let serves = servers.iter().any(|server| server.role.serves());
        let ill = servers.iter().filter(|server| !server.is_well());
        let ill: Vec<&Server> = ill.collect();
        let leaders = servers.iter().filter(|server| server.role == Role::Leader);
        let leaders = leaders.count();
        let health = match (serves, ill.is_empty() && leaders <= 1) {
            (false, _) => Health::Down,
            (true, false) => Health::Degraded,
            (true, true) => Health::Well,
        };
        let mut summary = match (leader(&servers), &servers[..]) {
            (Some(leader), _) => format!("{} leads", leader.name()),
            (None, [Server { role, .. }]) if *role == Role::Standalone => {
                "one server serves, alone".to_owned()
            }
            (None, _) if serves => "there is a leader, which was not found".to_owned(),
            (None, _) => "there is no leader: nothing can be written".to_owned(),
        };
        let count = servers.len();
        match (health, count) {
            (Health::Well, 0 | 1) => {}
            (Health::Well, _) => {
                // Writing to a string cannot fail.
                let _ = write!(summary, ", and all {count} servers are there");
            }
            _ => {
                if leaders > 1 {
                    let _ = write!(summary, "; {leaders} servers believe that they lead");
                }
                for server in ill {
                    let what = match (server.role.serves(), &server.note) {
                        (true, Some(note)) => note,
                        _ => server.role.name(),
                    };
                    let _ = write!(summary, "; {}: {what}", server.name());
                }
            }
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

    fn server(id: u8, role: Role, zxid: u64) -> Server {
        let mut server = Server {
            id: Some(id),
            role,
            ..Server::default()
        };
        server.set_applied(Zxid(zxid));
        server
    }

    #[test]
    fn an_ensemble_is_well_only_if_every_server_is_known_to_serve() {
        let of = |roles: [Role; 3]| {
            let servers = (1..).zip(roles);
            Ensemble::new(servers.map(|(id, role)| server(id, role, 7)).collect())
        };
        let well = of([Role::Follower, Role::Leader, Role::Observer]);
        assert_eq!(well.health, Health::Well);
        assert_eq!(well.summary, "server 2 leads, and all 3 servers are there");
        for role in [Role::NoAnswer, Role::NotKnown, Role::ReadOnly, Role::Leader] {
            let ill = of([Role::Follower, Role::Leader, role]);
            assert_eq!(ill.health, Health::Degraded, "{role:?}");
        }
        let unseen = of([Role::Follower, Role::NoAnswer, Role::Follower]);
        assert_eq!(unseen.health, Health::Degraded);
        let down = of([Role::NotServing, Role::NoAnswer, Role::ReadOnly]);
        assert_eq!(down.health, Health::Down);
        assert!(down.summary.ends_with("; server 3: read-only"), "{down:?}");
    }

    #[test]
    fn of_two_leaders_the_later_one_counts_and_the_ensemble_is_not_well() {
        let old = server(1, Role::Leader, 0x1_0000_0009);
        let ensemble = Ensemble::new(vec![old, server(2, Role::Leader, 0x2_0000_0001)]);
        assert_eq!(ensemble.health, Health::Degraded);
        assert_eq!(
            ensemble.summary,
            "server 2 leads; 2 servers believe that they lead"
        );
    }

    #[test]
    fn a_lag_is_counted_within_an_epoch_and_from_its_beginning() {
        let zxid = |epoch: u64, counter| Zxid(epoch << 32 | counter);
        assert_eq!(lag(zxid(2, 9), zxid(2, 4)), 5);
        assert_eq!(lag(zxid(2, 9), zxid(2, 11)), 0, "it was asked later");
        assert_eq!(lag(zxid(2, 9), zxid(1, 400)), 9);
        assert_eq!(lag(zxid(2, 9), zxid(3, 1)), 0);
    }
}
