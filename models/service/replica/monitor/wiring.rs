//! The rules for the connection between Zab and the service: commands, commits and snapshots.

use super::transition::{Transition, Verdict};
use crate::replica::actor::{Actor, NOW, Output};
use crate::replica::violation::{COMMANDS, SNAPSHOTS, SYNCHRONIZED, TREE};
use service::replica::{State, Timer};
use service::stats::Mode;
use service::{Input, PeerMsg, ZooKeeper};
use stateright::actor::{Actor as _, Command, Out};
use std::borrow::Cow;
use types::quorum::ServerSet;
use types::{ServerId, Zxid};
use zab::{History, Msg};

/// Passes an input to Zab alone, if it is meant for Zab. Returns its state and its commands.
pub fn run_zab<'a>(
    actor: &Actor,
    before: &'a State,
    input: &Input,
) -> (Cow<'a, zab::State<ZooKeeper>>, Vec<Output>) {
    let zab = actor.replica.zab();
    let id = actor.config.sid.into();
    let mut state = Cow::Borrowed(before.zab());
    let mut out = Out::new();
    let mut receive = |from, msg| zab.on_msg(id, &mut state, from, msg, &mut out);
    match input.clone() {
        Input::Peer(from, PeerMsg::Zab(message)) => receive(from.into(), Msg::Peer(message)),
        Input::Saved(count) => receive(id, Msg::Saved(count)),
        Input::Links(links) => receive(id, Msg::Links(links)),
        Input::Disk(health) => receive(id, Msg::Disk(health)),
        Input::Transferring(peers) => receive(id, Msg::Transferring(peers)),
        Input::Congested(peers) => receive(id, Msg::Congested(peers)),
        Input::Summary(peer, summary) => receive(id, Msg::Summary(peer, summary)),
        Input::Contact(contact) => receive(id, Msg::Contact(contact)),
        Input::Timeout(Timer::Zab(timer)) => zab.on_timeout(id, &mut state, &timer, &mut out),
        Input::Start(storage) => state = Cow::Owned(zab.on_start(id, &Some(*storage), &mut out)),
        Input::Peer(..)
        | Input::Client(..)
        | Input::Pipeline(..)
        | Input::Timeout(_)
        | Input::Clock(_)
        | Input::Restrict(_)
        | Input::Renew(_)
        | Input::Stopping => {}
    }
    let convert = |command| match command {
        Command::Send(to, Msg::Peer(message)) => Some(Output::Peer(
            ServerId::from_actor(to)?,
            PeerMsg::Zab(message),
        )),
        Command::SetTimer(timer, range) => Some(Output::SetTimer(Timer::Zab(timer), range)),
        Command::CancelTimer(timer) => Some(Output::CancelTimer(Timer::Zab(timer))),
        Command::Save(storage) => Some(Output::Save(storage)),
        Command::Send(..) | Command::ChooseRandom(..) => None,
    };
    (state, out.into_iter().filter_map(convert).collect())
}

/// Checks that Zab receives its inputs, and that its commands come first and unchanged.
pub fn check_commands(t: &Transition<'_>) -> Verdict {
    let id = t.id;
    for (index, expected) in t.plain_outputs.iter().enumerate() {
        let name = || match expected {
            Output::Peer(to, message) => format!("send {message} to server {to}"),
            Output::Save(_) => "save".to_owned(),
            timer => format!("{timer:?}"),
        };
        ensure!(
            COMMANDS,
            t.outputs.get(index) == Some(expected),
            "server {id} does not pass on this command of Zab: {}",
            name()
        );
    }
    let facts = |zab: &zab::State<ZooKeeper>| {
        let links = (
            zab.links.clone(),
            zab.transferring.clone(),
            zab.congested.clone(),
        );
        (links, zab.disk_health, zab.durable(), zab.search())
    };
    ensure!(
        COMMANDS,
        facts(&t.plain) == facts(t.after.zab()),
        "server {id} does not pass this input to Zab"
    );
    if t.is_tick() || matches!(t.input, Input::Start(_)) {
        let tick = t.config().session_tick;
        ensure!(
            COMMANDS,
            t.outputs
                .contains(&Output::SetTimer(Timer::Session, tick..tick)),
            "server {id} does not set its session timer"
        );
    }
    Ok(())
}

/// Checks that the service has applied exactly the transactions that Zab may deliver, and that its
/// proposals carry the time and a digest.
pub fn check_applied(t: &Transition<'_>) -> Verdict {
    let id = t.id;
    let applied = t.after.service().applied();
    let deliverable = t.actor.replica.zab().deliverable(t.after.zab());
    ensure!(
        TREE,
        applied == deliverable,
        "server {id} has applied {applied}, but Zab has delivered {deliverable}"
    );
    for entry in t.proposals().filter(|entry| entry.txn.cxid > 0) {
        ensure!(
            TREE,
            entry.txn.time == NOW.stamp_ms && entry.txn.digest.is_some(),
            "server {id} proposes {} without the current time or without a digest",
            entry.zxid
        );
    }
    Ok(())
}

/// Checks that the server reports its true mode and peers to its runtime.
pub fn check_reports(t: &Transition<'_>) -> Verdict {
    let id = t.id;
    let replica = &t.actor.replica;
    let service = t.after.service();
    let members = replica.zab().voter_config(t.after.zab());
    let is_standalone = t.config().members.is_none();
    let expected = match service.leader(id) {
        None if service.is_read_only() => Mode::ReadOnly,
        None => Mode::Looking,
        Some(_) if is_standalone => Mode::Standalone,
        Some(leader) if leader == id => Mode::Leader,
        Some(_) if members.observers().contains(id) => Mode::Observer,
        Some(_) => Mode::Follower,
    };
    let stats = replica.stats(t.after);
    let learners = t.after.zab().learners();
    let mode = stats.mode;
    let followers = learners.intersection(&members.voters());
    ensure!(
        SYNCHRONIZED,
        mode == expected,
        "server {id} reports the mode {mode:?}, but its mode is {expected:?}"
    );
    ensure!(
        SYNCHRONIZED,
        learners.iter().eq(stats.synced_learners) && followers.len() == stats.synced_followers,
        "server {id} does not report its learners {learners:?} and its followers {followers:?}"
    );
    // Parsing the member lists is slow, so they are compared only when they may have changed.
    let [old, new] = [t.before, t.after].map(|state| &state.zab().storage().history);
    let is_same = old.changes() == new.changes() && old.snapshot().zxid == new.snapshot().zxid;
    if !is_standalone && (!is_same || matches!(t.input, Input::Start(_))) {
        let listed: ServerSet = replica.servers(t.after).into_keys().collect();
        let expected = members.voters().union(&members.observers());
        // A participant with weight 0 has an address, but it is neither a voter nor an observer.
        let has_weights = members.memberships().any(|it| it.groups().next().is_some());
        let listed = if has_weights {
            listed.intersection(&expected)
        } else {
            listed
        };
        ensure!(
            COMMANDS,
            listed == expected,
            "server {id} has the addresses of {listed:?}, but its members are {expected:?}"
        );
    }
    Ok(())
}

/// Checks the status that `quor` reports, on which operators decide to stop a server.
pub fn check_status(t: &Transition<'_>) -> Verdict {
    let status = t.actor.replica.quorum(t.after);
    let zab = t.after.zab();
    let storage = zab.storage();
    let members = t.actor.replica.zab().voter_config(zab);
    let zxids = [
        storage.history.last_zxid(),
        zab.durable().last_zxid,
        zab.committed(),
    ];
    ensure!(
        SYNCHRONIZED,
        status.has_quorum() == t.after.serving()
            && [status.last, status.durable, status.committed] == zxids
            && status.accepted_epoch == storage.accepted_epoch
            && status.current_epoch == storage.current_epoch
            && status.membership == *members.now
            && status.next_membership.as_ref() == members.next.map(|(_, next)| next)
            && status.applied == t.after.service().applied()
            && status.digest == t.after.service().tree().digest()
            && status.mismatch == t.after.service().mismatch()
            && (status.disk_state, status.disk_health) == (storage.disk_state, zab.disk_health)
            && status.migration.is_some() == t.config().is_migrating,
        "server {} reports the wrong status {status:?}",
        t.id
    );
    Ok(())
}

/// The ghost state for the schedule of snapshots.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Snapshots {
    /// The zxid of the latest snapshot that the service has taken or restored since it started.
    latest: Option<Zxid>,
}

impl Snapshots {
    /// Checks that a server takes a snapshot whenever its transactions add up to `snapCount`. Each
    /// counts 1, plus its share of the size limit. Only the first snapshot after a start can be
    /// earlier.
    pub fn check(&mut self, t: &Transition<'_>) -> Verdict {
        let id = t.id;
        let limit = t.config().snap_count;
        let progress = |history: &History<ZooKeeper>, since, until| -> u64 {
            let entries = history.after(since).filter(|entry| entry.zxid <= until);
            let sizes = entries.map(|entry| entry.txn.body.weight() as u64);
            sizes
                .map(|size| 1 + size * limit / t.config().snap_size)
                .sum()
        };
        let plain = &t.plain.storage().history;
        let history = &t.after.zab().storage().history;
        if t.skips_transactions() {
            self.latest = Some(plain.snapshot().zxid);
        }
        let zxid = history.snapshot().zxid;
        // A snapshot from the leader may have removed the transactions since the latest one.
        if zxid != plain.snapshot().zxid
            && let Some(since) = self.latest.replace(zxid)
            && since >= plain.start()
        {
            let count = progress(plain, since, zxid);
            ensure!(
                SNAPSHOTS,
                count >= limit,
                "server {id} takes a snapshot at a count of {count}; snapCount is {limit}"
            );
        }
        let count = progress(history, zxid, t.after.service().applied());
        ensure!(
            SNAPSHOTS,
            count < limit,
            "server {id} takes no snapshot at a count of {count}; snapCount is {limit}"
        );
        Ok(())
    }
}
