//! The specification of member lists, and the rules that apply when the list changes.

use super::transition::{Transition, Verdict};
use crate::replica::violation::RECONFIG;
use jute::Reconfiguration;
use members::{Members, Moves};
use service::{Input, PeerMsg};
use std::collections::BTreeMap;
use types::quorum::{Membership, ServerSet};
use types::{ServerId, Zxid};
use zab::{Message, Readiness};
use znode::{CONFIG, ErrorCode, TxnBody};

/// The lines of a member list, by their keys.
pub struct List(BTreeMap<String, String>);

impl List {
    /// Splits a text into lines, without the version. Returns `None` if a line has no value.
    fn of(text: &str) -> Option<Self> {
        let lines = items(text).filter(|line| !line.starts_with("version="));
        let split = |line: &str| {
            line.split_once('=')
                .map(|(key, value)| (key.into(), value.into()))
        };
        lines.map(split).collect::<Option<_>>().map(Self)
    }

    /// Returns the list that a leader's transaction `zxid` replaces.
    pub fn before(t: &Transition<'_>, zxid: Zxid) -> Self {
        let mut moves = Moves::default();
        for one in t.before.service().moves().as_slice() {
            if !one.to.is_wildcard() {
                moves.insert(one.clone());
            }
        }
        let lines = latest(t, Zxid(zxid.0 - 1)).map(|members| moves.apply(&members).lines());
        Self::of(&lines.unwrap_or_default()).expect("each line of a valid list has a value")
    }

    /// Returns the list that `request` asks for, or ZooKeeper's error for it.
    pub fn changed(
        mut self,
        request: &Reconfiguration,
        is_superuser: bool,
    ) -> Result<Self, ErrorCode> {
        let require = |holds: bool| holds.then_some(()).ok_or(ErrorCode::BadArguments);
        // ZooKeeper accepts negative ids, and then checks the permission.
        let check_id = |id: &str| match id.parse::<i64>() {
            Ok(..0) if !is_superuser => Err(ErrorCode::NoAuth),
            id => require(id.is_ok_and(|id| id >= 0)),
        };
        if request.members.is_empty() {
            require(self.with_prefix("group.").next().is_none())?;
            for id in items(&request.leaving) {
                check_id(id)?;
                self.0.remove(&format!("server.{id}"));
            }
            for (key, line) in Self::of(&request.joining).ok_or(ErrorCode::BadArguments)?.0 {
                check_id(key.strip_prefix("server.").unwrap_or_default())?;
                self.0.remove(&key);
                require(
                    line.contains(';') && !self.0.values().any(|other| shares_port(&line, other)),
                )?;
                self.0.insert(key, line);
            }
        } else {
            self = Self::of(&request.members).ok_or(ErrorCode::BadArguments)?;
            // Two lines for one server are ambiguous.
            let lines = items(&request.members).filter(|line| line.starts_with("server."));
            require(
                lines.count()
                    == self
                        .0
                        .keys()
                        .filter(|key| key.starts_with("server."))
                        .count(),
            )?;
        }
        let grouped = Vec::from_iter(self.groups().into_iter().flatten().map(|(id, _)| id));
        let has_groups = self.0.keys().any(|key| !key.starts_with("server."));
        for (id, line) in self.with_prefix("server.") {
            let count = grouped.iter().filter(|other| **other == id).count();
            require(!line.starts_with("0.0.0.0"))?;
            require(!has_groups || line.contains(":observer") || count == 1)?;
        }
        require(
            grouped
                .iter()
                .all(|id| self.0.contains_key(&format!("server.{id}"))),
        )?;
        Ok(self)
    }

    /// Returns the number and the value of each line whose key has this prefix.
    fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (ServerId, &str)> {
        let number = move |key: &str| key.strip_prefix(prefix)?.parse().ok().map(ServerId);
        self.0
            .iter()
            .filter_map(move |(key, value)| Some((number(key)?, &**value)))
    }

    /// Returns the servers of each group with their weights.
    fn groups(&self) -> Vec<Vec<(ServerId, u32)>> {
        let member = |id: &str| {
            let weight = self
                .0
                .get(&format!("weight.{id}"))
                .map_or(Ok(1), |it| it.parse());
            Some((ServerId(id.parse().ok()?), weight.ok()?))
        };
        let groups = self.with_prefix("group.");
        groups
            .map(|(_, ids)| ids.split(':').filter_map(member).collect())
            .collect()
    }

    fn servers(&self, is_observer: bool) -> ServerSet {
        let all = self.with_prefix("server.");
        all.filter(|(_, line)| line.contains(":observer") == is_observer)
            .map(|(id, _)| id)
            .collect()
    }

    /// Returns the voters, the observers and the groups.
    pub fn membership(&self) -> Membership {
        let voters = match self.groups() {
            groups if groups.is_empty() => Membership::majority(self.servers(false)),
            groups => Membership::weighted(groups),
        };
        voters.with_observers(self.servers(true))
    }

    /// Returns whether `servers` have more than half of the weight in more than half of the groups
    /// that have any weight.
    fn is_quorum(&self, servers: ServerSet) -> bool {
        let mut groups = self.groups();
        if groups.is_empty() {
            groups.push(self.servers(false).iter().map(|id| (id, 1)).collect());
        }
        groups.retain(|group| group.iter().any(|(_, weight)| *weight > 0));
        let sign = |is_won| if is_won { 1 } else { -1 };
        let lead = |group: &Vec<(ServerId, u32)>| -> i64 {
            group
                .iter()
                .map(|(id, weight)| sign(servers.contains(*id)) * i64::from(*weight))
                .sum()
        };
        groups
            .iter()
            .map(|group| sign(lead(group) > 0))
            .sum::<i64>()
            > 0
    }

    /// If `body` proposes a list, checks that it has these lines, observers and quorums, and
    /// `zxid` as its version.
    pub fn check_proposal(&self, id: ServerId, zxid: Zxid, body: &TxnBody) -> Verdict {
        let TxnBody::Reconfigure { data } = body else {
            return Ok(());
        };
        let lines = String::from_iter(self.0.iter().map(|(key, value)| format!("{key}={value}\n")));
        let expected = Members::parse(&format!("{lines}version={:016x}", zxid.0)).ok();
        let found = parse(data);
        let subsets = (0..64).map(|bits: u8| {
            ServerSet::from_iter((0..6).filter(|id| bits >> id & 1 == 1).map(ServerId))
        });
        let agrees = |found: &Members| {
            found.membership().observers == self.servers(true)
                && subsets
                    .clone()
                    .all(|it| found.membership().is_quorum(&it) == self.is_quorum(it))
        };
        ensure!(
            RECONFIG,
            found == expected && found.as_ref().is_some_and(agrees),
            "server {id} proposes {:?} in {zxid}, but must propose {lines:?} with its membership",
            String::from_utf8_lossy(data)
        );
        Ok(())
    }
}

/// If `body` proposes a list, checks that its only version is `zxid`. This also applies to a list
/// that no operator has requested.
pub fn check_version(id: ServerId, zxid: Zxid, body: &TxnBody) -> Verdict {
    let TxnBody::Reconfigure { data } = body else {
        return Ok(());
    };
    let text = String::from_utf8_lossy(data);
    let found = Vec::from_iter(items(&text).filter_map(|line| line.strip_prefix("version=")));
    ensure!(
        RECONFIG,
        found == [format!("{:016x}", zxid.0)],
        "server {id} proposes a list with the versions {found:?} in {zxid}"
    );
    Ok(())
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', '\n'])
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

/// Returns whether two `server.N` lines have the same host, and a port for peers in common.
fn shares_port(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|line| Vec::from_iter(line.split([':', ';']).take(3)));
    one[0] == other[0] && one[1..].iter().any(|port| other[1..].contains(port))
}

fn parse(data: &[u8]) -> Option<Members> {
    Members::parse(std::str::from_utf8(data).ok()?).ok()
}

/// Returns the last list that was proposed up to `end`, or else the configured one.
fn latest(t: &Transition<'_>, end: Zxid) -> Option<Members> {
    let history = &t.after.zab().storage().history;
    let proposed = history
        .newest_first(end)
        .find_map(|entry| match &entry.txn.body {
            TxnBody::Reconfigure { data } => parse(data),
            _ => None,
        });
    let stored =
        || parse(&history.snapshot().state.node(CONFIG)?.data).filter(|it| it.version().is_some());
    proposed
        .or_else(stored)
        .or_else(|| t.config().members.clone())
}

/// Returns whether a leader may propose `next`. The servers that are ready must be a quorum. If
/// the running servers are a quorum without the leader, the ready ones must be one too.
pub fn readiness(
    next: &Membership,
    leader: ServerId,
    synchronized: ServerSet,
    catching_up: ServerSet,
) -> Readiness {
    let quorums = |servers: ServerSet| {
        [servers.clone(), servers.difference(&ServerSet::of(leader))].map(|it| next.is_quorum(&it))
    };
    match quorums(synchronized.union(&catching_up)) {
        [false, _] => Readiness::NoQuorum,
        running if running == quorums(synchronized.difference(&catching_up)) => Readiness::Ready,
        _ => Readiness::CatchingUp,
    }
}

/// Checks that the runtime gets the addresses of the latest list as soon as it is proposed.
pub fn check_addresses(t: &Transition<'_>) -> Verdict {
    let [old, new] = [t.before, t.after].map(|state| &state.zab().storage().history);
    let is_same = old.changes() == new.changes() && old.snapshot().zxid == new.snapshot().zxid;
    if is_same && !matches!(t.input, Input::Start(_)) {
        return Ok(());
    }
    let Some(members) = latest(t, new.last_zxid()) else {
        return Ok(());
    };
    let id = t.id;
    let used = t.actor.replica.servers(t.after);
    for (peer, address) in t.after.service().moves().apply(&members).servers() {
        ensure!(
            RECONFIG,
            used.get(peer) == Some(address),
            "server {id} does not use the address {address} for server {peer}"
        );
    }
    Ok(())
}

/// Checks that a server drops an address change only while it serves, and then as soon as it no
/// longer applies. A leader must propose the others at the next tick, and no list without a change.
pub fn check_moves(t: &Transition<'_>) -> Verdict {
    let id = t.id;
    let [before, after] = [t.before, t.after].map(|state| state.service());
    for entry in t.proposals().filter(|it| it.txn.cxid < 0) {
        if let TxnBody::Reconfigure { data } = &entry.txn.body {
            let [old, new] = [latest(t, Zxid(entry.zxid.0 - 1)), parse(data)]
                .map(|list| list.map(|it| it.lines()));
            ensure!(
                RECONFIG,
                old != new,
                "server {id} reconfigures without a reason"
            );
        }
    }
    if !after.is_serving() {
        ensure!(
            RECONFIG,
            before.is_serving() || before.moves() == after.moves(),
            "server {id} drops an address change, although its tree may be out of date"
        );
    } else if !after.moves().as_slice().is_empty()
        && let Some(agreed) = service::reconfig::agreed(after.tree())
    {
        let mut pending = after.moves().clone();
        pending.retain_pending(&agreed);
        let is_reported = matches!(t.input, Input::Peer(_, PeerMsg::LeaderAddress { .. }));
        ensure!(
            RECONFIG,
            is_reported || pending == *after.moves(),
            "server {id} keeps an address change that no longer applies"
        );
        let is_changing = t.after.zab().storage().history.last_change() > after.applied();
        // A wildcard is only an address to listen on, so it is never stored.
        let is_private = pending.as_slice().iter().all(|it| it.to.is_wildcard());
        ensure!(
            RECONFIG,
            is_changing || is_private || !(t.is_tick() && t.leads(t.after)),
            "server {id} does not propose its address change"
        );
    }
    Ok(())
}

/// Checks that a leader without a vote steps down exactly when that membership is committed.
pub fn check_leader(t: &Transition<'_>) -> Verdict {
    let id = t.id;
    let zab = &*t.plain;
    let members = t.actor.replica.zab().voter_config(zab);
    let is_removed = !members.votes(id) && zab.storage().history.last_change() <= zab.committed();
    ensure!(
        RECONFIG,
        !(is_removed && zab.is_leading() && zab.serving()),
        "server {id} still leads, although it has lost its vote"
    );
    let is_ack = matches!(t.input, Input::Peer(_, PeerMsg::Zab(Message::Ack(_))));
    ensure!(
        RECONFIG,
        is_removed || !is_ack || zab.is_leading() == t.before.zab().is_leading(),
        "server {id} steps down before its removal is committed"
    );
    Ok(())
}
