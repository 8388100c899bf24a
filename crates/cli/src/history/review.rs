//! Sorts the changes since a point into the mistake and the work of other clients.
//!
//! Spec: `spec/service/service.md`, "Restoring znodes".

use crate::history::past::Point;
use crate::history::subtree::{Subtree, Znode};
use crate::options::Global;
use crate::shell::transfer::znode_of;
use crate::tenants::end_session::parse_session;
use anyhow::{Result, anyhow, ensure};
use keepright_client::operator::Writer;
use keepright_types::Zxid;
use keepright_wire::znode::{Lifetime, SessionId, path};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const UNKNOWN_USERS: &str = "a server knows only its own clients since its last start, and a \
    file keepright.auth opens only one server. Use --session with the ids that `keepright history` shows";

/// The transactions to revert. Without any condition, these are all.
#[derive(Clone, clap::Args)]
pub struct Selection {
    /// Revert only the changes of this session, as `keepright history` shows it. You can repeat this
    /// option.
    #[arg(long, value_name = "ID", value_parser = parse_session)]
    session: Vec<SessionId>,
    /// Revert only the changes of this user or address, such as digest:ann or ip:10.0.0.7. You can
    /// repeat this option.
    #[arg(long, value_name = "IDENTITY")]
    user: Vec<String>,
    /// Revert only the changes up to this zxid, time or age.
    #[arg(long, value_name = "POINT")]
    until: Option<Point>,
}

impl Selection {
    /// Returns this selection with the sessions of its users.
    pub fn resolve(&self, writers: &BTreeMap<SessionId, Writer>) -> Result<Self> {
        let mut resolved = self.clone();
        for user in &self.user {
            let is_named =
                |it: &Writer| it.users.contains(user) || *user == format!("ip:{}", it.address);
            let count = resolved.session.len();
            let own = writers.iter().filter(|(_, it)| is_named(it));
            resolved.session.extend(own.map(|(session, _)| *session));
            ensure!(
                resolved.session.len() > count,
                "no server that has responded remembers a write of {user}; {UNKNOWN_USERS}"
            );
        }
        Ok(resolved)
    }

    /// Fails if this selection, as the user wrote it, does not fit the changes after the zxid `to`
    /// and up to `now`. An undo would then revert too much or too little.
    pub fn check(
        &self,
        review: &Review,
        writers: &BTreeMap<SessionId, Writer>,
        [to, now]: [Zxid; 2],
    ) -> Result<()> {
        if let Some(until @ Point::Zxid(zxid)) = self.until {
            let [first, last] = [to, now].map(Point::Zxid);
            ensure!(
                to < zxid && zxid <= now,
                "--until {until} must be after {first}, and at most the present zxid {last}"
            );
        }
        for session in &self.session {
            ensure!(
                review.sessions.contains_key(&session.to_string()),
                "session {session} has not changed this subtree since that point; check the id"
            );
        }
        let sessions = review.sessions.keys().flat_map(|it| parse_session(it));
        let unknown = sessions.filter(|it| {
            // The servers themselves use the id 0.
            it.0 != 0 && !writers.contains_key(it) && !self.session.contains(it)
        });
        let unknown = Vec::from_iter(unknown.take(5).map(|it| it.to_string())).join(", ");
        ensure!(
            self.user.is_empty() || unknown.is_empty(),
            "the users of sessions such as {unknown} are unknown; {UNKNOWN_USERS}"
        );
        Ok(())
    }

    pub fn is_all(&self) -> bool {
        self.session.is_empty() && self.until.is_none()
    }

    fn contains(&self, txn: &Value) -> bool {
        let point = |name: &str| txn[name].as_str().and_then(|it| it.parse::<Point>().ok());
        let is_early = match (self.until, point("zxid"), point("time")) {
            (Some(Point::Zxid(until)), Some(Point::Zxid(zxid)), _) => zxid <= until,
            (Some(Point::Time(until)), _, Some(Point::Time(time))) => time <= until,
            _ => true,
        };
        let is_named = |id: &SessionId| txn["session"] == id.to_string();
        is_early && (self.session.is_empty() || self.session.iter().any(is_named))
    }
}

/// The changes of a subtree since a point.
#[derive(Default)]
pub struct Review {
    znodes: BTreeMap<String, Trace>,
    /// The number of changes of each session.
    pub sessions: BTreeMap<String, usize>,
}

/// The changes of one path.
#[derive(Default)]
struct Trace {
    /// The highest values of its counters. The present is not enough, because a deleted znode loses
    /// its counters.
    sequence: i32,
    version: Option<i32>,
    acl_version: i32,
    /// The last change of each kind that is not reverted, in their order.
    earlier: Vec<Value>,
    /// The mistaken creation of the present znode. It remains if another client writes the znode.
    creation: Option<Value>,
    /// The sessions that have last created the znode before the mistake, and first deleted it after.
    creator: Option<SessionId>,
    deleter: Option<SessionId>,
    is_mistaken: bool,
    /// Whether another change has followed the last mistaken one.
    is_superseded: bool,
}

impl Review {
    /// Records the next transaction.
    pub fn add(&mut self, txn: &Value, selection: &Selection) {
        let is_selected = selection.contains(txn);
        for change in txn["changes"].as_array().into_iter().flatten() {
            let session = txn["session"].as_str().unwrap_or_default();
            *self.sessions.entry(session.to_owned()).or_default() += 1;
            let at = change["path"].as_str().unwrap_or_default();
            let number = |name: &str| change[name].as_i64().and_then(|it| i32::try_from(it).ok());
            if let Some((parent, counter)) = path::parent(at).zip(number("parent_cversion")) {
                let parent = self.znodes.entry(parent.to_owned()).or_default();
                parent.sequence = counter.max(parent.sequence);
            }
            let trace = self.znodes.entry(at.to_owned()).or_default();
            let operation = &change["operation"];
            match operation.as_str() {
                Some("setData") => trace.version = number("version").max(trace.version),
                Some("setAcl") => {
                    trace.acl_version = trace.acl_version.max(number("version").unwrap_or(0))
                }
                Some("create") => trace.version = Some(0).max(trace.version),
                Some("closeSession") => continue,
                _ => {}
            }
            let replaces_all = operation == "create" || operation == "delete";
            trace.creation.take_if(|_| replaces_all);
            trace.is_mistaken |= is_selected;
            trace.is_superseded = trace.is_mistaken && !is_selected;
            if !is_selected {
                if let Some(creation) = trace.creation.take() {
                    trace.earlier = vec![creation];
                }
                (trace.earlier).retain(|it| !replaces_all && it["operation"] != *operation);
                trace.earlier.push(change.clone());
                if operation == "create" {
                    trace.creator = parse_session(session).ok();
                }
            } else if operation == "create" {
                trace.creation = Some(change.clone());
            } else if operation == "delete" {
                trace.deleter = trace.deleter.or(parse_session(session).ok());
            }
        }
    }

    /// Returns the `present` without the mistake. `past` is the subtree at the point. Prints the
    /// znodes that cannot be reverted without harm to the work of others.
    pub fn without_mistake(
        &self,
        past: &Subtree,
        present: &Subtree,
        global: &Global,
    ) -> Result<Subtree> {
        let mut wanted = present.clone();
        let mut removed = BTreeSet::new();
        for (at, trace) in self.znodes.iter().filter(|(_, it)| it.is_mistaken) {
            let before = trace.before_mistake(past.get(at))?;
            let is_orphan = path::parent(at).is_some_and(|parent| {
                !wanted.contains_key(parent)
                    && self.znodes.get(parent).is_some_and(Trace::has_changed)
            });
            match before {
                _ if trace.is_superseded => {
                    global.note(format_args!(
                        "{at} keeps its content: it has changed again."
                    ));
                    // A new znode at this path would otherwise repeat sequence numbers.
                    let highest = past.get(at).map_or(0, |it| it.sequence).max(trace.sequence);
                    if let Some(znode) = wanted.get_mut(at) {
                        znode.sequence = znode.sequence.max(highest);
                    }
                }
                Some(_) if is_orphan => {
                    global.note(format_args!("{at} is not restored: its parent is gone."))
                }
                Some(znode) => drop(wanted.insert(at.clone(), znode)),
                None => drop(removed.insert(at)),
            }
        }
        for at in removed.into_iter().rev() {
            let prefix = path::join(at, "");
            let next = wanted.range(prefix.clone()..).next();
            if next.is_some_and(|(child, _)| child.starts_with(&prefix)) {
                global.note(format_args!(
                    "{at} is not deleted: it has children of other clients."
                ));
            } else {
                wanted.remove(at);
            }
        }
        Ok(wanted)
    }

    /// Returns the sessions whose ephemerals in `wanted` another session has deleted, each with one
    /// such path. A session deletes its own ephemerals when it ends.
    pub fn sessions_with_lost_ephemerals(
        &self,
        wanted: &Subtree,
        present: &Subtree,
    ) -> BTreeMap<SessionId, String> {
        let lost = wanted.iter().filter_map(|(at, znode)| {
            let owner = znode.stat.ephemeral_owner;
            let is_lost = znode.lifetime == Lifetime::Ephemeral && !present.contains_key(at);
            (is_lost && self.znodes.get(at)?.deleter? != owner).then(|| (owner, at.clone()))
        });
        lost.collect()
    }

    /// Raises the counters of the reverted znodes, so that none of them repeats a value.
    pub fn raise_counters(&self, wanted: &mut Subtree, present: &Subtree, selection: &Selection) {
        for (at, trace) in &self.znodes {
            let is_reverted = selection.is_all() || trace.is_mistaken && !trace.is_superseded;
            if let Some(znode) = wanted.get_mut(at).filter(|_| is_reverted) {
                znode.sequence = znode.sequence.max(trace.sequence);
                if trace.acl_version > znode.acl_version {
                    znode.acl_version = trace.acl_version.saturating_add(1);
                }
                // A client that has seen the highest version has seen other data.
                if let Some(highest) = trace.version.filter(|it| *it > znode.version) {
                    let is_restored = |it: &Znode| it.version >= highest && it.data == znode.data;
                    let is_restored = present.get(at).is_some_and(is_restored);
                    znode.version = highest.saturating_add((!is_restored).into());
                }
            }
        }
    }
}

impl Trace {
    /// Returns whether the path itself has changed, and not only its children.
    fn has_changed(&self) -> bool {
        self.is_mistaken || !self.earlier.is_empty()
    }

    /// Applies the earlier changes to the znode at the point.
    fn before_mistake(&self, past: Option<&Znode>) -> Result<Option<Znode>> {
        let mut znode = past.cloned();
        for change in &self.earlier {
            let mut change = change.clone();
            let is_ephemeral = change["kind"] == "ephemeral";
            if is_ephemeral {
                change["kind"] = Value::Null;
            }
            let parsed = znode_of(&change, false);
            let (_, mut new) = parsed.map_err(|it| anyhow!("{}: {it}", change["path"]))?;
            match (change["operation"].as_str(), &mut znode) {
                (Some("setData"), Some(old)) => {
                    old.data = new.data;
                    old.version = change["version"].as_i64().unwrap_or_default() as i32;
                }
                (Some("setAcl"), Some(old)) => {
                    old.acl = new.acl;
                    old.acl_version = change["version"].as_i64().unwrap_or_default() as i32;
                }
                (Some("create"), _) => {
                    if is_ephemeral {
                        new.lifetime = Lifetime::Ephemeral;
                        new.stat.ephemeral_owner = self.creator.unwrap_or_default();
                    }
                    znode = Some(new);
                }
                _ => znode = None,
            }
        }
        Ok(znode)
    }
}
