//! Validates reconfiguration requests, and reads the membership from a tree or a history.
//!
//! The checks and their order follow ZooKeeper. A new membership is accepted only if it is valid
//! and its voters are [ready](keepright_zab::Readiness).
//!
//! Spec: `spec/extensions/reconfiguration.md`. Deviations from ZooKeeper: D45 and D64 in
//! `spec/deviations.toml`.

use crate::payload::{TreePayload, listed, parse};
pub use crate::payload::{agreed, change, published};
use crate::requests::prepare::{self, Requester};
use crate::{Config, Env};
use keepright_data::jute::Reconfiguration;
use keepright_data::members::{Members, MembersError, Moves, PeerAddress};
use keepright_data::znode::{CONFIG, ErrorCode, Perms, Tree, TxnBody};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{ServerId, Zxid};
use keepright_zab::{Change, History, Readiness};
use std::collections::BTreeMap;

/// The status of the ensemble according to the leader's replication layer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EnsembleStatus {
    /// The voters and the observers.
    pub members: ServerSet,
    /// The active membership, if the leader's configuration file has another one.
    pub unlisted: Option<Membership>,
    /// Whether a reconfiguration is in progress.
    pub is_changing: bool,
    /// The leader and the servers that are synchronized with it.
    pub synchronized: ServerSet,
    /// The servers that could not yet help to elect another leader, but are expected to soon.
    pub catching_up: ServerSet,
    /// The servers whose memory or disk cannot hold the data.
    pub too_small: ServerSet,
}

impl EnsembleStatus {
    /// Returns whether `leader`, which has this status, may propose the membership `next`.
    pub(crate) fn readiness(&self, leader: ServerId, next: &Membership) -> Readiness {
        Readiness::of(
            next,
            leader,
            self.synchronized.clone(),
            self.catching_up.clone(),
        )
    }
}

/// Validates a reconfiguration and returns the transaction that proposes it at `zxid`. `tree`
/// includes all earlier proposals.
pub(crate) fn prepare(
    env: &mut Env,
    tree: &Tree,
    zxid: Zxid,
    requester: Requester,
    ensemble: EnsembleStatus,
    moves: &Moves,
    request: &Reconfiguration,
) -> Result<TxnBody, ErrorCode> {
    let next = validate(tree, requester, ensemble.clone(), moves, request).map_err(
        |(code, problem)| {
            // The error code does not show what is wrong, so the details are logged.
            if let Some(problem) = problem {
                env.warn("rejected reconfiguration", problem);
            }
            code
        },
    )?;
    let voters = &next.membership().voters;
    let readiness = ensemble.readiness(requester.config.sid, next.membership());
    if readiness != Readiness::Ready {
        let behind = voters.intersection(&ensemble.catching_up);
        let absent = voters.difference(&ensemble.synchronized.union(&behind));
        let problem = format!(
            "too few of the new voters are up to date (catching up: {behind:?}, down or stalled: \
             {absent:?}); repeat the request when they serve clients"
        );
        env.warn("rejected reconfiguration", problem);
        return Err(ErrorCode::NewConfigNoQuorum);
    }
    let too_small = voters.intersection(&ensemble.too_small);
    if !next.membership().is_quorum(&voters.difference(&too_small)) {
        let problem = format!(
            "the servers {too_small:?} cannot hold the data, and the other new voters are no \
             quorum; enlarge their memory or disks, or delete znodes"
        );
        env.warn("rejected reconfiguration", problem);
        return Err(ErrorCode::NewConfigNoQuorum);
    }
    permit(tree, requester)?;
    Ok(proposal(next, zxid))
}

/// Returns the member list that a request asks for, or the error code with any details. The caller
/// must still check the readiness of the voters and the permission, in that order.
pub(crate) fn validate(
    tree: &Tree,
    requester: Requester,
    ensemble: EnsembleStatus,
    moves: &Moves,
    request: &Reconfiguration,
) -> Result<Members, (ErrorCode, Option<MembersError>)> {
    let fail = |code| (code, None);
    let invalid = |problem| (ErrorCode::BadArguments, Some(problem));
    if !requester.config.reconfig {
        return Err(fail(ErrorCode::ReconfigDisabled));
    }
    let Some(now) = current(requester.config, tree, moves, ensemble.unlisted.as_ref()) else {
        return Err(fail(ErrorCode::Unimplemented)); // The server is standalone.
    };
    if ensemble.is_changing {
        return Err(fail(ErrorCode::ReconfigInProgress));
    }
    let node = tree.node(CONFIG).ok_or(fail(ErrorCode::NoNode))?;
    // A membership from the configuration file has no version. It uses the zxid of the transaction
    // that wrote it to the znode.
    let version = now.version().unwrap_or(node.mzxid);
    if request.version != -1 && Zxid(request.version as u64) != version {
        return Err(fail(ErrorCode::BadVersion));
    }
    let next = if request.members.is_empty() {
        now.change(&list(&request.leaving), &list(&request.joining))
    } else {
        Members::parse(&request.members)
    };
    if next.as_ref().is_err_and(|error| error.is_bound) {
        // ZooKeeper would accept this membership, so its next check is the permission.
        permit(tree, requester).map_err(fail)?;
    }
    let next = next.map_err(invalid)?;
    if requester.config.standalone && next.membership().voters.len() < 2 {
        let problem = "fewer than two servers would vote";
        let hint = "keep two participants, or set standaloneEnabled=false";
        return Err(invalid(MembersError::new(problem, hint)));
    }
    next.ensure_reachable().map_err(invalid)?;
    Ok(next)
}

/// Fails unless the requester may change the membership.
pub(crate) fn permit(tree: &Tree, requester: Requester) -> Result<(), ErrorCode> {
    let node = tree.node(CONFIG).ok_or(ErrorCode::NoNode)?;
    prepare::permit(&node, Perms::WRITE, requester)
}

/// Returns the member list that applies to `tree`, with the new addresses in `moves`. `unlisted` is
/// [`EnsembleStatus::unlisted`]. Returns `None` for a standalone server.
pub(crate) fn current(
    config: &Config,
    tree: &Tree,
    moves: &Moves,
    unlisted: Option<&Membership>,
) -> Option<Members> {
    let configured = config.members.as_ref()?;
    let members = match (agreed(tree), unlisted) {
        (Some(agreed), _) if config.reconfig => agreed,
        (Some(agreed), _) => agreed.with_addresses_of(configured),
        (None, None) => configured.clone(),
        (None, Some(active)) => configured.describing(active).or_else(|| {
            let shown = parse(published(tree)?)?.describing(active)?;
            Some(shown.with_addresses_of(configured))
        })?,
    };
    Some(moves.apply_public(&members))
}

/// Returns the list in the leader's configuration file, if the leader can store it now. A wildcard
/// must first be replaced by the address at which the learners reach the leader.
pub(crate) fn requested(
    config: &Config,
    tree: &Tree,
    moves: &Moves,
    ensemble: &EnsembleStatus,
) -> Option<Members> {
    let configured = config.members.as_ref()?;
    let now = current(config, tree, moves, ensemble.unlisted.as_ref());
    let known = configured.with_addresses_of(now.as_ref().unwrap_or(configured));
    let next = known.with_addresses_of(configured);
    let large_enough = next.membership().voters.difference(&ensemble.too_small);
    (next.ensure_reachable().is_ok() && next.membership().is_quorum(&large_enough)).then_some(next)
}

/// Returns the transaction that proposes `next` at `zxid`.
pub(crate) fn proposal(next: Members, zxid: Zxid) -> TxnBody {
    let data = next.proposed_at(zxid).to_string().into_bytes().into();
    TxnBody::Reconfigure { data }
}

/// Returns the addresses of the active members and of any proposed members, according to `history`
/// and `moves`.
pub fn servers(
    configured: Option<&Members>,
    history: &History<TreePayload>,
    moves: &Moves,
) -> BTreeMap<ServerId, PeerAddress> {
    let mut now = agreed(&history.snapshot().state).or_else(|| configured.cloned());
    let mut next = None;
    for (zxid, change) in history.changes() {
        match change {
            Change::Propose(_) => {
                let entry = history.after(Zxid(zxid.0.saturating_sub(1))).next();
                next = entry.and_then(|entry| listed(&entry.txn.body));
            }
            Change::Activate => now = next.take().or(now),
        }
    }
    let both = [now, next].into_iter().flatten();
    both.flat_map(|members| moves.apply(&members).servers().clone())
        .collect()
}

/// Returns the list that a leader has last written to `/zookeeper/config` before the first
/// reconfiguration. It supplies the addresses that a configuration file lacks.
pub fn last_published(history: &History<TreePayload>) -> Option<Members> {
    let snapshot = history.snapshot();
    let written = history
        .after(snapshot.zxid)
        .filter_map(|it| match &it.txn.body {
            TxnBody::SetData {
                path,
                data,
                version: -1,
            } if path == CONFIG => Some(&data[..]),
            _ => None,
        });
    parse(written.last().or(published(&snapshot.state))?)
}

fn list(text: &str) -> Vec<&str> {
    let items = text.split(',').map(str::trim);
    items.filter(|item| !item.is_empty()).collect()
}
