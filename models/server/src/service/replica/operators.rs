//! Checks the committed results of reconfigurations and leadership transfers.
//!
//! The tests in `models/check-server/tests/models/replica` check the syntax of member lists, the
//! order of the errors and the time of each decision.

use crate::service::Model;
use crate::service::bounds::Budget;
use crate::service::committed::Cause;
use crate::service::log::Transaction;
use crate::service::script::{MembershipChange, Op};
use crate::service::state::World;
use keepright_data::members::Members;
use keepright_data::znode::{CONFIG, ErrorCode, Tree, TxnBody};
use keepright_types::Zxid;
use keepright_zab::Fitness;

/// Returns the member list that clients can read in `tree`.
pub fn shown_members(tree: &Tree) -> Option<Members> {
    parse(&tree.node(CONFIG)?.data)
}

fn parse(data: &[u8]) -> Option<Members> {
    Members::parse(std::str::from_utf8(data).ok()?).ok()
}

/// Returns the committed transactions that a script has caused.
fn requests(world: &World) -> impl Iterator<Item = (&'static Transaction, Cause)> {
    let sessions = Vec::from_iter(world.clients.iter().map(|client| client.session));
    let entries = world.log.get().committed.iter();
    entries
        .filter_map(move |entry| Some((entry.get(), Cause::of(world.scenario, &sessions, entry)?)))
}

/// Checks that a reconfiguration commits exactly the requested list, and only if it is valid. A
/// valid one may fail only because of the state of the ensemble.
pub fn reconfig_validated(model: &Model, world: &World) -> Option<String> {
    use ErrorCode::{NewConfigNoQuorum, ReconfigInProgress, SessionExpired, SessionMoved};
    requests(world).find_map(|(Transaction { zxid, txn }, cause)| {
        let Op::Reconfigure(change) = cause.op else {
            return None;
        };
        let before = model
            .history(world)
            .txns()
            .take_while(|it| it.zxid < *zxid)
            .last()?;
        let expected = requested(&before.tree, change, *zxid).filter(|_| cause.caller.is_superuser);
        let is_correct = match &txn.body {
            TxnBody::Reconfigure { data } => expected.is_some() && parse(data) == expected,
            TxnBody::Error(
                NewConfigNoQuorum | ReconfigInProgress | SessionExpired | SessionMoved,
            ) => true,
            TxnBody::Error(_) => expected.is_none(),
            _ => false,
        };
        (!is_correct).then(|| {
            let name = change.name;
            let correct =
                expected.map_or("an error".to_owned(), |list| format!("{:?}", list.lines()));
            let epoch = zxid.epoch();
            let body = &txn.body;
            format!("the leader of epoch {epoch} turns \"{name}\" into {body} instead of {correct}")
        })
    })
}

/// Returns the list that `change` asks for, with the version `zxid`, unless the request is invalid.
fn requested(tree: &Tree, change: &MembershipChange, zxid: Zxid) -> Option<Members> {
    if ![-1, tree.node(CONFIG)?.mzxid.0 as i64].contains(&change.version) {
        return None;
    }
    let mut text = change.members.to_owned();
    if text.is_empty() {
        change.joining.clone_into(&mut text);
        for (id, line) in shown_members(tree)?.servers() {
            let key = format!("server.{id}=");
            let leaves = change
                .leaving
                .split(',')
                .any(|it| it.trim() == id.to_string());
            if !leaves && !change.joining.contains(&key) {
                text += &format!(",{key}{line}");
            }
        }
    }
    let list = Members::parse(&format!("{text},version={:016x}", zxid.0)).ok()?;
    (list.membership().voters.len() >= 2).then_some(list)
}

/// Checks that only the superuser transfers the leadership, and that the leader then steps down.
/// Without faults, the requested server must lead the next epoch.
pub fn transfer_as_requested(model: &Model, world: &World) -> Option<String> {
    let has_faults = model.bounds.budget != Budget::default() || world.scenario.unreliable != 0;
    requests(world).find_map(|(Transaction { zxid, txn }, cause)| {
        let (Op::MoveLeader(to), TxnBody::Noop) = (cause.op, &txn.body) else {
            return None;
        };
        if !cause.caller.is_superuser {
            return Some(format!(
                "{zxid} transfers the leadership without permission"
            ));
        }
        let mut leaders = world
            .replicas()
            .filter(|(_, it)| it.zab().is_leading() && it.serving());
        leaders.find_map(|(id, state)| {
            let epoch = state.zab().storage().current_epoch;
            // A successor that has not received its promotion yet cannot lead.
            let successor = state.zab().successor();
            let status = successor.and_then(|(it, _)| state.zab().status_of(it));
            let must_wait = status.is_some_and(|it| it.fitness == Fitness::Unable);
            if epoch == zxid.epoch() && state.service().applied() >= *zxid && !must_wait {
                return Some(format!(
                    "server {id} has committed the transfer {zxid}, but still leads"
                ));
            }
            let to = to.filter(|to| !has_faults && epoch.0 == zxid.epoch().0 + 1 && *to != id)?;
            Some(format!(
                "server {id} leads after the transfer {zxid} to server {to}"
            ))
        })
    })
}
