//! Explanations of violations: which servers and values violate an invariant.
//!
//! Each invariant has a function of the same name here. The checker evaluates the predicates in
//! every state, and these functions only in a violating state, so they may be slow. A function
//! returns `Some` exactly if its predicate is false; a test compares the two state by state.
//!
//! Spec: `spec/invariants.toml`.

use super::election::{is_supported, leading_round, share_membership, supporters};
use super::reconfiguration;
use super::synchronization::{Omission, holds, is_prefix, left_behind};
use super::{Ensemble, Recorded, agree, delivered, is_durable, whole};
use types::{Epoch, ServerId, Zxid};
use zab::{Entry, Message, Payload, Role, State, Storage};

/// The input for explaining a violation.
pub struct ViolationContext<'a, P: Payload> {
    /// The state in which the invariant may be violated.
    pub ensemble: &'a Ensemble<'a, P>,
    /// The step that led to this state. Some invariants concern what a server sends, which no state
    /// shows.
    pub step: Option<LastStep<'a, P>>,
    /// Formats a transaction.
    pub name: fn(&P::Txn) -> String,
}

/// The last step of a counterexample.
pub struct LastStep<'a, P: Payload> {
    /// The server that took the step.
    pub server: ServerId,
    /// The server's state before the step, or `None` if it was down.
    pub before: Option<&'a State<P>>,
    /// The server's disk before the step.
    pub disk: &'a Storage<P>,
    /// The messages that the server sent, with their recipients.
    pub sent: &'a [(ServerId, Message<P>)],
}

impl<'a, P: Recorded> ViolationContext<'a, P> {
    fn entry(&self, entry: &Entry<P::Txn>) -> String {
        format!("{}={}", entry.zxid, (self.name)(&entry.txn))
    }

    fn list<'e>(&self, entries: impl IntoIterator<Item = &'e Entry<P::Txn>>) -> String
    where
        P::Txn: 'e,
    {
        let all: Vec<_> = entries.into_iter().map(|entry| self.entry(entry)).collect();
        if all.is_empty() {
            "[-]".to_owned()
        } else {
            format!("[{}]", all.join(" "))
        }
    }

    /// Returns all pairs of running servers, with the lower id first.
    fn pairs(&self) -> impl Iterator<Item = (Running<'a, P>, Running<'a, P>)> {
        let up = || self.ensemble.running();
        up().flat_map(move |a| up().filter(move |b| b.0 > a.0).map(move |b| (a, b)))
    }

    /// Returns the storage of each server, in memory and on disk.
    fn stored(&self) -> impl Iterator<Item = Stored<'a, P>> {
        self.ensemble.servers.iter().flat_map(|s| {
            let in_memory = s.state.map(|state| (s.id, state.storage(), "in memory"));
            in_memory.into_iter().chain([(s.id, s.disk, "on its disk")])
        })
    }

    /// Returns those storages whose server has adopted an epoch and has promised no later one.
    fn adopted(&self) -> impl Iterator<Item = Stored<'a, P>> {
        self.stored().filter(|(_, storage, _)| {
            storage.current_epoch == storage.accepted_epoch && storage.current_epoch > Epoch(0)
        })
    }

    /// Explains a violation that is flagged in the record, by inspecting the last step.
    fn explain_step(
        &self,
        broken: bool,
        explain: impl FnOnce(&LastStep<'a, P>) -> Option<String>,
    ) -> Option<String> {
        let earlier = || "it was broken by an earlier step".to_owned();
        broken.then(|| self.step.as_ref().and_then(explain).unwrap_or_else(earlier))
    }
}

/// A running server.
type Running<'a, P> = (ServerId, &'a State<P>);

/// A server, its storage, and a phrase that tells whether that storage is in memory or on disk.
type Stored<'a, P> = (ServerId, &'a Storage<P>, &'static str);

fn servers(ids: impl IntoIterator<Item = ServerId>) -> String {
    let all: Vec<_> = ids.into_iter().map(|id| format!("server {id}")).collect();
    match all.split_last() {
        None => "no server".to_owned(),
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}

fn epochs<P: Payload>(storage: &Storage<P>) -> String {
    let (current, accepted) = (storage.current_epoch, storage.accepted_epoch);
    format!("epochs {current}/{accepted}")
}

pub(super) fn leadership1<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    let leaders = || context.ensemble.established();
    leaders().find_map(|(i, epoch, _)| {
        let other = leaders().find(|(j, other, _)| *j != i && *other == epoch)?;
        let both = servers([i, other.0]);
        Some(format!("{both} are established leaders of epoch {epoch}"))
    })
}

pub(super) fn leadership2<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    let mut leaders = context.ensemble.record.leaders.iter();
    let (epoch, all) = leaders.find(|(_, leaders)| leaders.len() > 1)?;
    let all = servers(all.iter());
    Some(format!("epoch {epoch} has been led by {all}"))
}

pub(super) fn prefix_consistency<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    context.pairs().find_map(|((i, a), (j, b))| {
        let (a, b) = (delivered(a), delivered(b));
        let differ = a.iter().zip(&b).any(|(x, y)| x != y);
        differ.then(|| {
            let (a, b) = (context.list(a), context.list(b));
            format!(
                "server {i} has delivered {a}, server {j} has delivered {b}; neither \
             is a prefix of the other"
            )
        })
    })
}

pub(super) fn integrity<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    let proposed = &context.ensemble.record.proposed;
    context.ensemble.running().find_map(|(id, state)| {
        let delivered = delivered(state);
        let entry = delivered.iter().find(|entry| !proposed.contains(entry))?;
        let (entry, proposed) = (context.entry(entry), context.list(proposed));
        Some(format!(
            "server {id} has delivered {entry}, which no leader has proposed; \
             the proposals are {proposed}"
        ))
    })
}

pub(super) fn agreement<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    context.pairs().find_map(|((i, a), (j, b))| {
        let (a, b) = (delivered(a), delivered(b));
        let t = a.iter().find(|t| !b.contains(t))?;
        let u = b.iter().find(|u| !a.contains(u))?;
        let (t, u) = (context.entry(t), context.entry(u));
        Some(format!(
            "server {i} has delivered {t}, and server {j} has not; \
             server {j} has delivered {u}, and server {i} has not"
        ))
    })
}

pub(super) fn total_order<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    let out_of_order = |(i, a): Running<'_, P>, (j, b): Running<'_, P>| {
        let (a, b) = (delivered(a), delivered(b));
        a.iter().enumerate().find_map(|(position, u)| {
            let before = &b[..b.iter().position(|entry| entry == u)?];
            let t = a[..position].iter().find(|t| !before.contains(t))?;
            let (t, u) = (context.entry(t), context.entry(u));
            Some(format!(
                "server {i} has delivered {t} before {u}; server {j} has delivered {u}, \
                 but not {t} before it"
            ))
        })
    };
    context
        .pairs()
        .find_map(|(a, b)| out_of_order(a, b).or_else(|| out_of_order(b, a)))
}

pub(super) fn local_primary_order<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    let proposed = &context.ensemble.record.proposed;
    context.ensemble.running().find_map(|(id, state)| {
        let delivered = delivered(state);
        delivered.iter().enumerate().find_map(|(position, u)| {
            let mut earlier = proposed
                .iter()
                .filter(|t| t.zxid.epoch() == u.zxid.epoch() && t.zxid < u.zxid);
            let t = earlier.find(|t| !delivered[..position].contains(t))?;
            let (t, u, all) = (
                context.entry(t),
                context.entry(u),
                context.list(delivered.iter().copied()),
            );
            Some(format!(
                "server {id} has delivered {u} without first delivering {t}, which the same leader \
                 proposed earlier; it has delivered {all}"
            ))
        })
    })
}

pub(super) fn global_primary_order<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    context.ensemble.running().find_map(|(id, state)| {
        let delivered = delivered(state);
        let mut pairs = delivered.windows(2);
        let pair = pairs.find(|pair| pair[0].zxid.epoch() > pair[1].zxid.epoch())?;
        let (first, second) = (context.entry(pair[0]), context.entry(pair[1]));
        Some(format!(
            "server {id} has delivered {first} before {second}, which is from an earlier epoch"
        ))
    })
}

pub(super) fn primary_integrity<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    let mut leaders = context.ensemble.established();
    leaders.find_map(|(id, epoch, state)| {
        let history = &state.storage().history;
        let own = history.entries().iter().filter(|t| t.zxid.epoch() == epoch);
        if history.last_zxid().epoch() != epoch {
            return None;
        }
        let delivered = delivered(state);
        let mut older = context.ensemble.record.delivered.iter();
        let t = older.find(|t| t.zxid.epoch() < epoch && !delivered.contains(t))?;
        let (own, t, delivered) = (context.list(own), context.entry(t), context.list(delivered));
        Some(format!(
            "server {id}, the leader of epoch {epoch}, has proposed {own}; it has delivered \
             {delivered}, but not {t}, which was delivered in an earlier epoch"
        ))
    })
}

pub(super) fn standalone_writes_kept<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    let e = context.ensemble;
    e.record.alone.iter().find_map(|(sid, entry)| {
        let server = e.servers.iter().find(|s| s.id == *sid)?;
        let mut storages = server
            .state
            .map(State::storage)
            .into_iter()
            .chain([server.disk]);
        let storage = storages.find(|storage| !whole(storage).any(|t| t == entry))?;
        let (entry, has) = (context.entry(entry), context.list(whole(storage)));
        Some(format!(
            "server {sid} committed {entry} while standalone, but now has {has}"
        ))
    })
}

pub(super) fn committed_survives<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    let e = context.ensemble;
    let all = &e.record.delivered;
    let last = all.last()?;
    let holders = reconfiguration::holders(e, last);
    if let Some(membership) = reconfiguration::lacking(e, &holders) {
        let (last, holders, voters) = (
            context.entry(last),
            servers(holders.iter()),
            membership.voters.len(),
        );
        return Some(format!(
            "{last} has been delivered, but is on the disk of {holders}, \
             which is not a quorum of {voters} voters"
        ));
    }
    let latest = e.record.leaders.last().map(|(epoch, _)| *epoch);
    let mut leaders = e
        .established()
        .filter(|(_, epoch, _)| Some(*epoch) == latest);
    leaders.find_map(|(id, epoch, state)| {
        let prefix: Vec<_> = whole(state.storage())
            .take_while(|t| t.zxid <= last.zxid)
            .collect();
        let same = prefix.iter().copied().eq(all);
        (!same).then(|| {
            let (all, has) = (context.list(all), context.list(whole(state.storage())));
            format!("{all} has been delivered; server {id}, the leader of epoch {epoch}, has {has}")
        })
    })
}

pub(super) fn history_identified<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    context
        .stored()
        .enumerate()
        .find_map(|(position, (i, a, here))| {
            context.stored().skip(position).find_map(|(j, b, there)| {
                (!agree(a, b)).then(|| {
                let (a, b) = (context.list(whole(a)), context.list(whole(b)));
                format!(
                    "server {i} has {a} {here}, server {j} has {b} {there}: they contain the same \
                     zxid, but differ at or before it"
                )
            })
            })
        })
}

pub(super) fn initial_history<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    context.stored().find_map(|(id, storage, location)| {
        let current = storage.current_epoch;
        let initial = &context.ensemble.record.initial;
        let mut initial = initial
            .iter()
            .filter(|(epoch, _)| *epoch == current && *epoch == storage.accepted_epoch);
        let (_, zxid) = initial.find(|(_, zxid)| !holds(storage, *zxid))?;
        let has = context.list(whole(storage));
        Some(format!(
            "server {id} has adopted epoch {current} {location}, with {has}; \
             the epoch's initial history ends at {zxid}"
        ))
    })
}

pub(super) fn epochs_ordered<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    let mut stored = context.stored();
    let (id, storage, location) =
        stored.find(|(_, storage, _)| storage.current_epoch > storage.accepted_epoch)?;
    let (current, accepted) = (storage.current_epoch, storage.accepted_epoch);
    Some(format!(
        "server {id} has current epoch {current} {location}, above its accepted epoch {accepted}"
    ))
}

pub(super) fn durable_before_sent<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    context.explain_step(context.ensemble.record.sent_before_durable, |step| {
        let now = context
            .ensemble
            .servers
            .iter()
            .find(|s| s.id == step.server)?;
        let undurable_on = |disk| {
            step.sent
                .iter()
                .find(|(_, message)| !is_durable(disk, message))
        };
        let (disk, (to, message)) = undurable_on(now.disk)
            .map(|message| (now.disk, message))
            .or_else(|| undurable_on(step.disk).map(|message| (step.disk, message)))?;
        let message = match message {
            Message::Ack(zab::Ack { epoch, zxid }) => {
                format!("an acknowledgement of epoch {epoch} up to {zxid}")
            }
            Message::AckEpoch(zab::AckEpoch {
                epoch, last_zxid, ..
            }) => format!("a promise of epoch {epoch} with a history up to {last_zxid}"),
            Message::NewEpoch(zab::NewEpoch { epoch, .. }) => {
                format!("a proposal of epoch {epoch}")
            }
            Message::Notification(_)
            | Message::FollowerInfo(_)
            | Message::Reject(_)
            | Message::Sync(_)
            | Message::NewLeader(_)
            | Message::Propose(_)
            | Message::Commit(_)
            | Message::Inform(_) => "a message".to_owned(),
        };
        let (server, epochs, has) = (step.server, epochs(disk), context.list(whole(disk)));
        Some(format!(
            "server {server} has sent server {to} {message}, but its disk has {epochs} and {has}"
        ))
    })
}

pub(super) fn one_leader_per_round<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    let e = context.ensemble;
    context.pairs().find_map(|((i, a), (j, b))| {
        let round = leading_round(a).filter(|round| leading_round(b) == Some(*round))?;
        let both = is_supported(e, i, a, round)
            && is_supported(e, j, b, round)
            && share_membership(e.zab.voter_config(a), e.zab.voter_config(b));
        both.then(|| {
            let by = |id| servers(supporters(e, id, round).iter());
            let (by_i, by_j) = (by(i), by(j));
            format!(
                "in round {round} server {i} leads with the support of {by_i}, and server {j} \
                 with the support of {by_j}"
            )
        })
    })
}

pub(super) fn highest_vote_wins<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    context.explain_step(context.ensemble.record.lower_vote_won, |step| {
        let Role::Looking(election) = step.before?.role() else {
            return None;
        };
        let state = |id| context.ensemble.running().find(|(sid, _)| *sid == id);
        let (winner, won) = state(step.server)?;
        let others = |id| Some(state(id)?.1);
        let (id, other) = state(super::better_supporter(winner, won, election, others)?)?;
        let has = |state: &State<P>| {
            let summary = state.summary();
            format!("{}/{}", summary.current_epoch, summary.last_zxid)
        };
        let (round, won, other) = (election.round, has(won), has(other));
        Some(format!(
            "server {winner}, which has {won}, has won round {round} with the vote of server {id}, \
             which has {other}"
        ))
    })
}

pub(super) fn initial_history_integrity<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    context.ensemble.established().find_map(|(id, later, state)| {
        let mut earlier = context
            .ensemble
            .initial_histories()
            .filter(|(epoch, _)| *epoch < later);
        let (epoch, zxid) = earlier.find(|(_, zxid)| !holds(state.storage(), *zxid))?;
        let has = context.list(whole(state.storage()));
        Some(format!(
            "the initial history of epoch {epoch} ends at {zxid}; server {id}, the leader of epoch \
             {later}, has {has}"
        ))
    })
}

pub(super) fn history_consistency<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    let fork = context.adopted().find_map(|(i, a, here)| {
        context
            .adopted()
            .filter(|(j, b, _)| i < *j && a.current_epoch == b.current_epoch)
            .find(|(_, b, _)| !is_prefix(a, b) && !is_prefix(b, a))
            .map(|(j, b, there)| {
                let (epoch, a, b) = (
                    a.current_epoch,
                    context.list(whole(a)),
                    context.list(whole(b)),
                );
                format!(
                    "in epoch {epoch} server {i} has {a} {here}, server {j} has {b} {there}; \
                     neither is a prefix of the other"
                )
            })
    });
    fork.or_else(|| {
        context
            .ensemble
            .epochs()
            .find_map(|(id, leader, broadcast)| {
                context
                    .adopted()
                    .filter(|(_, storage, _)| storage.current_epoch == broadcast.epoch)
                    .find(|(_, storage, _)| !is_prefix(storage, leader.storage()))
                    .map(|(i, storage, location)| {
                        let (has, epoch) = (context.list(whole(storage)), broadcast.epoch);
                        let leads = context.list(whole(leader.storage()));
                        format!(
                            "in epoch {epoch} server {i} has {has} {location}, which is not a \
                         prefix of {leads}, the history of its leader, server {id}"
                        )
                    })
            })
    })
}

pub(super) fn reconfigured_by_both<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    reconfiguration::changes(context.ensemble)
        .iter()
        .find_map(|change| {
            let next = change.next.as_ref()?;
            let holders = reconfiguration::holders(context.ensemble, change.entry);
            let lacks = [(&change.before, "the old voters"), (next, "the new voters")]
                .into_iter()
                .find(|(membership, _)| !membership.is_quorum(&holders))?;
            let (entry, holders) = (context.entry(change.entry), servers(holders.iter()));
            let (voters, whose) = (servers(lacks.0.voters.iter()), lacks.1);
            Some(format!(
                "{entry} has been delivered, but is on the disk of {holders}, \
             which is not a quorum of {whose}, {voters}"
            ))
        })
}

pub(super) fn activated_after_commit<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    let e = context.ensemble;
    let delivered = e.record.delivered.last().map_or(Zxid::ZERO, |t| t.zxid);
    let mut early = reconfiguration::activations(e).filter(|(_, proposed)| *proposed > delivered);
    early.next().map(|(id, proposed)| {
        format!(
            "server {id} has activated the membership proposed at {proposed}, but \
             the last delivered zxid is {delivered}"
        )
    })
}

pub(super) fn leader_completeness<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    context
        .ensemble
        .established()
        .find_map(|(id, epoch, state)| {
            let mut older = context.ensemble.record.delivered.iter();
            let t = older.find(|t| {
                t.zxid.epoch() < epoch && !whole(state.storage()).any(|entry| entry == *t)
            })?;
            let (t, has) = (context.entry(t), context.list(whole(state.storage())));
            Some(format!(
                "{t} has been delivered; server {id}, the leader of epoch {epoch}, has {has}"
            ))
        })
}

pub(super) fn acknowledged_is_held<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    let e = context.ensemble;
    e.epochs().find_map(|(id, state, broadcast)| {
        let votes = |peer| e.zab.voter_config(state).votes(peer);
        let mut acked = broadcast.acked.iter().filter(|(peer, _)| votes(**peer));
        acked.find_map(|(peer, zxid)| {
            let disk = e.servers.iter().find(|s| s.id == *peer)?.disk;
            let moved_on = disk.accepted_epoch > broadcast.epoch;
            let holds = disk.history.covers(*zxid) || moved_on;
            let held = disk.current_epoch >= broadcast.epoch && holds;
            (!held).then(|| {
                let (epoch, epochs, has) =
                    (broadcast.epoch, epochs(disk), context.list(whole(disk)));
                format!(
                    "server {id}, the leader of epoch {epoch}, counts everything up to {zxid} as \
                     acknowledged by server {peer}, whose disk has {epochs} and {has}"
                )
            })
        })
    })
}

pub(super) fn commit_held<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    let mut up = context.ensemble.running();
    let (id, state) = up.find(|(_, state)| !state.storage().history.covers(state.committed()))?;
    let (committed, has) = (state.committed(), context.list(whole(state.storage())));
    Some(format!(
        "server {id} considers everything up to {committed} committed, but has {has}"
    ))
}

pub(super) fn up_to_date<P: Recorded>(context: &ViolationContext<'_, P>) -> Option<String> {
    context.explain_step(context.ensemble.record.served_too_early, |step| {
        let mut up = context.ensemble.running();
        let (id, state) = up.find(|(id, _)| *id == step.server)?;
        let mut initial = context.ensemble.record.initial.iter();
        let late = |(epoch, zxid): &&(Epoch, Zxid)| {
            Some(*epoch) == state.epoch() && *zxid > state.committed()
        };
        let (epoch, zxid) = initial.find(late)?;
        let delivered = context.list(delivered(state));
        Some(format!(
            "server {id} begins to serve in epoch {epoch}, whose initial history ends at {zxid}; \
             it has delivered {delivered}"
        ))
    })
}

pub(super) fn late_joiner_caught_up<P: Recorded>(
    context: &ViolationContext<'_, P>,
) -> Option<String> {
    context.explain_step(context.ensemble.record.left_behind, |step| {
        let mut up = context.ensemble.running();
        let (id, after) = up.find(|(id, _)| *id == step.server)?;
        let sent: Vec<_> = step
            .sent
            .iter()
            .map(|(to, message)| (*to, message))
            .collect();
        let (peer, omission) = left_behind(context.ensemble.zab, step.before?, after, &sent)?;
        let has = after
            .broadcast()?
            .acked
            .get(&peer)
            .copied()
            .unwrap_or_default();
        let omission = match omission {
            Omission::Proposal(zxid) => format!("has not sent it {zxid}"),
            Omission::Commit(zxid) => format!("has not sent it the commit of {zxid}"),
        };
        Some(format!(
            "leader {id} counts server {peer} as synchronized up to {has}, but {omission}"
        ))
    })
}
