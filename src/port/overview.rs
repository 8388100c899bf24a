//! What a server says of itself on the status page, and what it knows of the others.
//!
//! Spec: `spec/6-server.md`, "AdminServer". What it must never do: say more of another server than this one knows.

use super::figures::uptime;
use super::{ClientPort, Status, VERSION};
use client::survey::{self, Known, Role, Server};
use members::Endpoint;
use metrics::Spread;
use serde_json::{Value, json};
use service::quorum::ServerRole;
use service::stats::Mode;
use std::collections::BTreeMap;
use types::quorum::ServerSet;
use types::{ServerId, Zxid};
use zab::DiskState;

/// The requests that clients have made so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Requests {
    pub reads: u64,
    pub writes: u64,
}

/// A server's view of its ensemble.
pub struct Overview {
    pub own: Server,
    /// The other members, and where they may be asked.
    pub others: Vec<Known>,
    pub figures: Value,
    /// What this server knows itself of the others.
    insight: Insight,
}

struct Insight {
    me: ServerId,
    leader: Option<ServerId>,
    /// Whom it hears, and whose history differs from its own.
    heard: ServerSet,
    diverged: ServerSet,
    observers: ServerSet,
    /// If it leads: what each of those who follow has acknowledged, and the end of its own history.
    learners: Option<(BTreeMap<ServerId, Option<Zxid>>, Zxid)>,
}

impl Overview {
    /// Adds what this server knows itself to what another one has said, or has not.
    pub fn complete(&self, server: &mut Server) {
        let insight = &self.insight;
        let Some(id) = server.id.map(ServerId).filter(|id| *id != insight.me) else {
            return;
        };
        let is_heard = insight.heard.contains(id);
        match server.role {
            Role::NotKnown => (server.role, server.note) = insight.judge(id),
            Role::NoAnswer => {
                let note = server.note.take().unwrap_or_default();
                let me = insight.me;
                server.note = Some(match is_heard {
                    true => format!("{note}, but server {me} hears it"),
                    false => format!("{note}, and server {me} does not hear it"),
                });
            }
            _ => {}
        }
        if let Some((learners, last)) = &insight.learners
            && let Some(Some(acknowledged)) = learners.get(&id)
        {
            server.lag = Some(survey::lag(*last, *acknowledged));
        }
        if insight.diverged.contains(id) {
            server.note = Some(format!("its history is not that of server {}", insight.me));
        }
    }
}

impl Insight {
    /// What a server does that could not be asked, and what is wrong with it.
    fn judge(&self, id: ServerId) -> (Role, Option<String>) {
        let learners = self.learners.as_ref();
        let role = match learners.map(|(learners, _)| learners.get(&id)) {
            Some(Some(Some(_))) if self.observers.contains(id) => Role::Observer,
            Some(Some(Some(_))) => Role::Follower,
            Some(Some(None)) => Role::NotServing,
            _ if self.leader == Some(id) => Role::Leader,
            _ if self.heard.contains(id) => Role::Running,
            _ => {
                let note = format!("server {} does not hear it", self.me);
                return (Role::NoAnswer, Some(note));
            }
        };
        (role, None)
    }
}

impl ClientPort {
    /// What clients have asked for so far.
    pub fn requests_so_far(&self) -> Requests {
        let stats = self.stats.lock();
        Requests {
            reads: stats.reads.all.count,
            writes: stats.updates.all.count,
        }
    }

    /// This server's view; `None` if it is just stopping.
    pub async fn overview(&self) -> Option<Overview> {
        let status = self.status().await?;
        let quorum = &status.quorum;
        let others = status.servers.iter().filter(|(id, _)| **id != quorum.sid);
        let others = others.map(|(id, server)| (*id, server.clone()));
        let usual_port = self.place.lock().as_ref().map_or(2181, |place| place.port);
        let (leader, learners) = match &quorum.role {
            ServerRole::Leading { active, .. } => (None, Some((active.clone(), quorum.last))),
            ServerRole::Following { leader, .. } => (Some(*leader), None),
            ServerRole::Looking { .. } => (None, None),
        };
        Some(Overview {
            own: self.own(&status),
            others: survey::known(others, usual_port),
            figures: self.overview_figures(&status),
            insight: Insight {
                me: quorum.sid,
                leader,
                heard: status.links.keys().copied().collect(),
                diverged: quorum.diverged.keys().copied().collect(),
                observers: quorum.membership.observers,
                learners,
            },
        })
    }

    fn own(&self, status: &Status) -> Server {
        let (quorum, stats) = (&status.quorum, self.stats.lock());
        let note = match (quorum.mismatch, quorum.disk_state) {
            (Some(_), _) => Some("its tree is not that of the others: see its log"),
            (None, DiskState::Wiped) => {
                Some("disk: was empty: counts in no quorum until it is up to date")
            }
            (None, DiskState::Intact | DiskState::New) => None,
        };
        let mut own = Server {
            id: Some(quorum.sid.0),
            address: self.own_place(status),
            role: match status.stats.mode {
                Mode::Looking => Role::NotServing,
                Mode::Follower => Role::Follower,
                Mode::Leader => Role::Leader,
                Mode::Observer => Role::Observer,
                Mode::Standalone => Role::Standalone,
                Mode::ReadOnly => Role::ReadOnly,
            },
            version: Some(survey::version(VERSION)),
            connections: Some(self.connection_count()),
            outstanding: Some(stats.outstanding),
            average_latency: Some(survey::tenths(stats.latency.average())),
            greatest_latency: Some(stats.latency.most),
            note: note.map(str::to_owned),
            lag: matches!(status.stats.mode, Mode::Leader | Mode::Standalone).then_some(0),
            ..Server::default()
        };
        own.set_applied(status.stats.applied);
        own
    }

    /// Where clients find this server.
    fn own_place(&self, status: &Status) -> Option<Endpoint> {
        let mut place = self.place.lock().clone()?;
        if ["", "0.0.0.0", "::"].contains(&place.host.as_str()) {
            place.host = match status.servers.get(&status.quorum.sid) {
                Some(own) => own.peer().host.clone(),
                None => "localhost".to_owned(),
            };
        }
        Some(place)
    }

    fn overview_figures(&self, status: &Status) -> Value {
        const MEBIBYTE: f64 = 1_048_576.0;
        let (stats, clients) = (&status.stats, self.stats.lock());
        let worst = |spread: &Spread| spread.quantiles([990]).map(|[worst]| worst);
        json!({
            "sessions": stats.sessions,
            "local_sessions": stats.local_sessions,
            "watches": stats.watches,
            "connections": self.connection_count(),
            "outstanding": clients.outstanding,
            "znodes": stats.znodes,
            "data_mebibytes": survey::tenths(stats.data_size as f64 / MEBIBYTE),
            "read_p99": worst(&clients.reads),
            "write_p99": worst(&clients.updates),
            "flush_p99": worst(&status.flushes),
            "serves_for": uptime(status).map(|millis| duration(millis / 1000)),
        })
    }
}

/// A duration in its two greatest units.
fn duration(seconds: i64) -> String {
    match (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, hours, _) => format!("{days} d {hours} h"),
    }
}
