//! The rules for the requests of an operator: reconfiguration and leadership transfer.

use super::connections::Connections;
use super::members::{self, List};
use super::transition::{Transition, Verdict};
use crate::replica::actor::{Output, Transaction, superuser};
use crate::replica::violation::{RECONFIG, TRANSFER};
use jute::{Reconfiguration, Request};
use service::leader::NO_CXID;
use service::replica::Timer;
use service::requests::classify::Write;
use service::{ClientOutput, Input, PeerMsg, ZooKeeper};
use std::collections::BTreeMap;
use types::quorum::{Membership, ServerSet};
use types::{Epoch, ServerId, Zxid};
use zab::{Change, Payload, Readiness, Role};
use znode::{CONFIG, ErrorCode, SessionId, TxnBody};

/// The number of session ticks for which a reconfiguration may wait for the new voters.
const MAX_DELAY_TICKS: u8 = 2;

/// The ghost state for the requests of operators.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Admin {
    /// The requests forwarded to this leader, by session and xid. The flag is true for the
    /// superuser.
    requests: BTreeMap<(SessionId, i32), (Write, bool)>,
    /// The same for the server's own clients. A request stays until its response, because the
    /// server may have become the leader by then.
    own: BTreeMap<(SessionId, i32), (Write, bool)>,
    /// The no-op for whose acknowledgements a reconfiguration waits, and the ticks since then.
    probe: Option<(Zxid, u8)>,
    /// The transaction at whose commit this leader must step down.
    transfer: Option<Zxid>,
    /// The epoch of the transfer that this server has proposed, and the voters that must yield.
    announced: Option<(Epoch, ServerSet)>,
    /// The epoch of the transfer in which this server yields.
    yields: Option<Epoch>,
}

/// The state of the ensemble in which a leader decides a request.
struct Context<'a> {
    members: &'a Membership,
    is_changing: bool,
    synchronized: ServerSet,
    is_superuser: bool,
}

impl Admin {
    pub fn check(&mut self, t: &Transition<'_>, connections: &Connections) -> Verdict {
        self.receive(t, connections);
        let delays_others = self.probe.is_some() && delays_idle_session(t, connections);
        let mut must_yield = match (t.input, self.announced.clone()) {
            (Input::Links(links), Some((_, others))) => {
                let known = t.before.zab().links().unwrap_or_default();
                others.intersection(&links.difference(&known))
            }
            _ => ServerSet::EMPTY,
        };
        let verdict = t
            .proposals()
            .try_for_each(|entry| self.check_proposal(t, entry, &mut must_yield));
        let id = t.id;
        let zab = t.after.zab();
        let committed = self
            .transfer
            .take_if(|zxid| *zxid <= t.after.service().applied());
        self.yields = committed.map(Zxid::epoch).or(self.yields);
        let epoch = self.announced.clone().map(|(epoch, _)| epoch);
        let waited = self.probe.map_or(0, |(_, ticks)| ticks);
        if t.changes_period() {
            let is_over = |since: &Epoch| {
                t.after.service().is_serving() && *since < zab.storage().current_epoch
            };
            let yields = self.yields.filter(|since| !is_over(since));
            *self = Self {
                yields,
                announced: self
                    .announced
                    .clone()
                    .filter(|_| !t.after.service().is_serving()),
                own: std::mem::take(&mut self.own),
                ..Self::default()
            };
        }
        for output in t.outputs {
            if let Output::Client(_, ClientOutput::Reply { session, reply }) = output {
                self.own.remove(&(*session, reply.xid));
            }
        }
        self.own.retain(|(session, _), _| connections.has(*session));
        verdict?;
        ensure!(
            RECONFIG,
            !delays_others,
            "server {id} delays the write of another session behind a reconfiguration"
        );
        ensure!(
            RECONFIG,
            waited < MAX_DELAY_TICKS || zab.next_zxid().is_none(),
            "server {id} still delays a reconfiguration after {waited} ticks"
        );
        let epoch = epoch.unwrap_or(zab.storage().current_epoch);
        let is_outdated = |message: &PeerMsg| match message {
            PeerMsg::DeclineLeadership { epoch: other } => *other != epoch,
            _ => false,
        };
        ensure!(
            TRANSFER,
            !t.sent().any(|(_, message)| is_outdated(message)),
            "server {id} repeats a transfer that is over"
        );
        let asked = t
            .sent()
            .filter(|(_, it)| **it == PeerMsg::DeclineLeadership { epoch });
        let asked: ServerSet = asked.map(|(to, _)| to).collect();
        ensure!(
            TRANSFER,
            asked == must_yield,
            "server {id} asks {asked:?} to yield, but must ask {must_yield:?}"
        );
        ensure!(
            TRANSFER,
            zab.yields == self.yields.is_some(),
            "server {id} {}",
            if zab.yields {
                "yields outside a leadership transfer"
            } else {
                "does not yield in a leadership transfer"
            }
        );
        ensure!(
            TRANSFER,
            committed.is_none() || !zab.is_leading(),
            "server {id} has committed its leadership transfer, but still leads"
        );
        Ok(())
    }

    fn receive(&mut self, t: &Transition<'_>, connections: &Connections) {
        if let Input::Peer(_, PeerMsg::DeclineLeadership { epoch }) = t.input
            && (t.leader_message().is_some() || !t.before.service().is_serving())
        {
            self.yields = Some(*epoch);
        }
        if let Some((from, xid, request)) = connections.request(t) {
            let write = match request {
                Request::Reconfig(request) => Some(Write::Reconfigure(request.clone())),
                Request::MoveLeader { to } => Some(Write::MoveLeader { to: *to }),
                _ => None,
            };
            let key = (from.session.unwrap_or_default(), xid);
            self.own
                .extend(write.map(|it| (key, (it, from.is_superuser))));
        }
        if !t.leads(t.before) {
            return;
        }
        if *t.input == Input::Stopping {
            let zab = t.actor.replica.zab();
            let state = t.before.zab();
            let mut others = zab.up_to_date_servers(state, t.id);
            others.remove(t.id);
            if zab.voter_config(state).is_quorum(&others) {
                self.yields = Some(state.storage().current_epoch);
            }
        }
        if let (Some((_, ticks)), true) = (&mut self.probe, t.is_tick()) {
            *ticks += 1;
        }
        if let Input::Peer(_, PeerMsg::Forward(forward)) = t.input {
            for it in &forward.writes {
                let is_superuser = it.auth.iter().any(|id| *id == superuser());
                if matches!(it.write, Write::Reconfigure(_) | Write::MoveLeader { .. }) {
                    let request = (it.write.clone(), is_superuser);
                    self.requests.insert((it.session, it.cxid), request);
                }
            }
        }
    }

    /// Checks a proposal that responds to an operator. Adds the voters that must yield to
    /// `must_yield`.
    fn check_proposal(
        &mut self,
        t: &Transition<'_>,
        Transaction { zxid, txn }: &Transaction,
        must_yield: &mut ServerSet,
    ) -> Verdict {
        members::check_version(t.id, *zxid, &txn.body)?;
        let key = (txn.session, txn.cxid);
        let Some((request, is_superuser)) = self.requests.get(&key).or(self.own.get(&key)).cloned()
        else {
            // Zab's own no-ops have no digest.
            let is_noop = txn.body == TxnBody::Error(None) && txn.cxid == NO_CXID;
            if is_noop && txn.digest.is_some() && self.requests.len() + self.own.len() > 0 {
                self.probe = Some((*zxid, 0));
            }
            return Ok(());
        };
        let id = t.id;
        let zab = t.actor.replica.zab();
        let history = &t.after.zab().storage().history;
        let voters = history.voter_config_at(&zab.config.membership, Zxid(zxid.0 - 1));
        let context = Context {
            members: voters.now,
            is_changing: voters.next.is_some(),
            synchronized: zab.up_to_date_servers(&t.plain, id),
            is_superuser,
        };
        let error = match txn.body {
            TxnBody::Error(error) => error,
            _ => None,
        };
        match request {
            Write::Reconfigure(request) => {
                if self.probe.is_some() && error == Some(ErrorCode::ReconfigInProgress) {
                    return Ok(()); // Another request waits for its probe.
                }
                let expected = match validate(t, &context, &request, *zxid) {
                    Ok(next) => {
                        next.check_proposal(id, *zxid, &txn.body)?;
                        self.decide(t, &context, next.membership())?
                    }
                    Err(error) => Err(error),
                };
                let found = match ZooKeeper::change(txn) {
                    Some(Change::Propose(next)) => Ok(next),
                    _ => Err(error.unwrap_or(ErrorCode::SystemError)),
                };
                ensure!(
                    RECONFIG,
                    found == expected,
                    "server {id} decides {} in {zxid}, but must decide {}",
                    describe(&found),
                    describe(&expected)
                );
            }
            Write::MoveLeader { to } => {
                let expected = validate_transfer(t, &context, to);
                ensure!(
                    TRANSFER,
                    error == expected.clone().err(),
                    "server {id} responds to a transfer with the error {error:?}, and not {:?}",
                    expected.clone().err()
                );
                if let Ok(others) = expected {
                    self.announced = Some((zxid.epoch(), others.clone()));
                    (self.transfer, *must_yield) = (Some(*zxid), must_yield.union(&others));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the decision about a valid membership, and checks that it is made at the right time.
    fn decide(
        &mut self,
        t: &Transition<'_>,
        context: &Context<'_>,
        next: Membership,
    ) -> Result<Result<Membership, ErrorCode>, crate::replica::violation::Violation> {
        let id = t.id;
        let probe = self.probe.take();
        let synchronized = context.synchronized.clone();
        let mut catching_up = t.actor.replica.zab().catching_up_servers(&t.plain, id);
        if let Role::Leading(leader) = t.plain.role() {
            // A server that is about to join counts as running while it is being synchronized.
            let others = context.members.voters.union(&synchronized);
            catching_up = catching_up.union(&leader.active.difference(&others));
        }
        if let Some((zxid, _)) = probe {
            let durable = |server| match t.plain.broadcast() {
                Some(broadcast) if server != id => broadcast.acked.get(&server).copied(),
                _ => Some(t.plain.durable().last_zxid),
            };
            let running = t.plain.learners().iter().chain([id]);
            let behind = running.filter(|server| durable(*server) < Some(zxid));
            catching_up = catching_up.union(&behind.collect());
        }
        let readiness =
            |catching_up| members::readiness(&next, id, synchronized.clone(), catching_up);
        if context.is_superuser {
            // An added voter that is not in contact may have been started a moment ago.
            let absent = next
                .voters
                .difference(&context.members.voters.union(&synchronized));
            let must_wait = match readiness(catching_up.clone()) {
                Readiness::Ready => readiness(catching_up.union(&absent)) == Readiness::CatchingUp,
                other => other == Readiness::CatchingUp,
            };
            let ticks = probe.map(|(_, ticks)| ticks);
            ensure!(
                RECONFIG,
                ticks.is_some_and(|ticks| !must_wait || ticks >= MAX_DELAY_TICKS),
                "server {id} decides a reconfiguration without waiting for the new voters"
            );
            ensure!(
                RECONFIG,
                must_wait || !t.is_tick() || ticks == Some(0),
                "server {id} has delayed a reconfiguration that it could have decided earlier"
            );
        }
        Ok(if readiness(catching_up) != Readiness::Ready {
            Err(ErrorCode::NewConfigNoQuorum)
        } else if !context.is_superuser {
            Err(ErrorCode::NoAuth)
        } else {
            Ok(next)
        })
    }
}

/// Checks that an election waits longer exactly if its best candidate yields, and a reachable
/// voter, which may be the successor, does not support that candidate.
pub fn check_successor_wait(t: &Transition<'_>) -> Verdict {
    let id = t.id;
    let zab = t.actor.replica.zab();
    let wait = t
        .plain_outputs
        .iter()
        .rev()
        .find_map(|output| match output {
            Output::SetTimer(Timer::Zab(zab::Timer::Finalize), range) => Some(range.start),
            _ => None,
        });
    if let (Some(wait), Role::Looking(election)) = (wait, t.plain.role()) {
        let others = zab
            .voter_config(&t.plain)
            .voters()
            .difference(&election.supporters);
        let reachable = others.intersection(t.plain.links.as_ref().unwrap_or(&others));
        let must_wait = election.vote.penalty.yields && !reachable.is_empty();
        ensure!(
            TRANSFER,
            must_wait == (wait > zab.config.finalize_wait),
            "server {id} waits {wait:?} for a better vote, which is too long or too short"
        );
    }
    Ok(())
}

/// Returns whether the input is a write of a session without other requests, and the leader could
/// propose it but does not.
fn delays_idle_session(t: &Transition<'_>, connections: &Connections) -> bool {
    let Some((from, _, Request::SetData { .. })) = connections.request(t) else {
        return false;
    };
    let mut all = t.before.service().connections();
    all.any(|it| it.session == from.session && it.outstanding == 0)
        && t.after.zab().next_zxid().is_some()
        && t.proposals().next().is_none()
}

/// Returns the member list that `request` asks for, or ZooKeeper's error for it.
fn validate(
    t: &Transition<'_>,
    context: &Context<'_>,
    request: &Reconfiguration,
    zxid: Zxid,
) -> Result<List, ErrorCode> {
    let config = t.config();
    let earlier = t
        .after
        .zab()
        .storage()
        .history
        .newest_first(Zxid(zxid.0 - 1));
    let mut lists = earlier.filter(|entry| match &entry.txn.body {
        TxnBody::SetData { path, .. } => path == CONFIG,
        body => matches!(body, TxnBody::Reconfigure { .. }),
    });
    let version = lists.next().map(|entry| entry.zxid.0 as i64);
    if !config.reconfig {
        return Err(ErrorCode::ReconfigDisabled);
    } else if config.members.is_none() {
        return Err(ErrorCode::Unimplemented);
    } else if context.is_changing {
        return Err(ErrorCode::ReconfigInProgress);
    } else if request.version != -1 && Some(request.version) != version {
        return Err(ErrorCode::BadVersion);
    }
    let next = List::before(t, zxid).changed(request, context.is_superuser)?;
    if next.membership().voters.len() < if config.standalone { 2 } else { 1 } {
        return Err(ErrorCode::BadArguments);
    }
    Ok(next)
}

/// Returns the voters other than the leader that must yield to `to`, or the error for the request.
fn validate_transfer(
    t: &Transition<'_>,
    context: &Context<'_>,
    to: Option<ServerId>,
) -> Result<ServerSet, ErrorCode> {
    let followers = context.members.voters.difference(&ServerSet::of(t.id));
    let candidates = to.map_or(followers.clone(), ServerSet::of);
    if t.config().members.is_none() {
        Err(ErrorCode::Unimplemented)
    } else if !context.is_superuser {
        Err(ErrorCode::NoAuth)
    } else if context.is_changing {
        Err(ErrorCode::ReconfigInProgress)
    } else if !candidates.difference(&followers).is_empty() {
        Err(ErrorCode::BadArguments)
    } else if candidates.intersection(&context.synchronized).is_empty() {
        Err(ErrorCode::NewConfigNoQuorum)
    } else {
        Ok(followers.difference(&candidates))
    }
}

fn describe(decision: &Result<Membership, ErrorCode>) -> String {
    match decision {
        Ok(next) => format!(
            "voters {:?} and observers {:?}",
            next.voters, next.observers
        ),
        Err(error) => format!("{error:?}"),
    }
}
