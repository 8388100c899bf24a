//! The specification of what follows from a history: members, digests, snapshots and the tree.

use super::bench::{Bench, ME, Outcome, set_data};
use super::grammar::List;
use super::random::{Random, some_servers};
use keepright_data::znode::TxnBody;
use keepright_properties::prelude::*;
use keepright_service::replica::State;
use keepright_service::replication::skip_to_recovered;
use keepright_service::{Env, PeerMsg, Service, TreePayload, reconfig};
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{History, Payload, Zab};
use std::collections::BTreeMap;

const NOOP: TxnBody = TxnBody::Noop;

/// Proposes, activates, truncates, compacts and reloads lists. After each step, checks the
/// addresses, and the roles, quorums and deliverable transactions at each position.
pub fn check_memberships(random: &mut Random, state: &State) -> Outcome {
    let lists = [(); 4].map(|()| List::valid(random));
    let Bench {
        config, mut log, ..
    } = Bench::new(&lists[0].text());
    let configured = config.members.as_ref().ok_or("a valid list is rejected")?;
    let zab = Zab::<TreePayload>::new(keepright_zab::Config::new(configured.membership().clone()));
    // Each position since the snapshot has its zxid, the active list and any proposed one.
    let mut positions = vec![(Zxid::ZERO, 0, None)];
    for _ in 0..14 {
        let (_, now, next) = positions[positions.len() - 1];
        let at = random.below(positions.len());
        let new = 1 + random.below(3);
        log.epoch.0 += u32::from(random.one_in(3));
        match (random.below(9), next) {
            (0..4, None) => {
                positions.push((log.append_list(&lists[new].text(), 16), now, Some(new)))
            }
            (0..4, Some(next)) => positions.push((log.append(TxnBody::Activate, None), next, None)),
            // A list that ZooKeeper has written is not a membership.
            (4, None) if now == 0 => {
                let zxid = log.append_list(&lists[new].text(), 0);
                positions.push((zxid, 0, None));
            }
            (5, _) => {
                log.history.truncate(positions[at].0);
                positions.truncate(at + 1);
            }
            (6, _) if positions[at].2.is_none() => {
                let snapshot = log.replay(positions[at].0);
                log.history
                    .compact(snapshot, random.below(4), Zxid(u64::MAX));
                positions.drain(..at);
            }
            (7, _) => {
                let old = &log.history;
                let read =
                    History::from_parts(old.start(), old.entries().clone(), old.snapshot().clone());
                let sent = History::default().apply(&old.whole(), Zxid::ZERO);
                log.history =
                    if random.one_in(2) { read } else { sent }.ok_or("a history is rejected")?;
            }
            _ => positions.push((log.append(NOOP, None), now, next)),
        }
        let mut state = state.zab().with_history(log.history.clone());
        let mut deliverable = Zxid::ZERO;
        for &(zxid, now, next) in &positions {
            let found = log.history.voter_config_at(configured.membership(), zxid);
            let old = &lists[now];
            let new = &lists[next.unwrap_or(now)];
            let set = some_servers(random, 70);
            let voters = old.voters().union(&new.voters());
            let observers = old.observers().union(&new.observers()).difference(&voters);
            let expected = (
                voters,
                observers,
                old.is_quorum(set.clone()) && new.is_quorum(set.clone()),
            );
            let roles = (found.voters(), found.observers(), found.is_quorum(&set));
            same!(roles, expected, "the members at {zxid} of {positions:?}");
            (state.committed, deliverable) = (zxid, next.map_or(zxid, |_| deliverable));
            same!(
                zab.deliverable(&state),
                deliverable,
                "the delivery at {zxid} of {positions:?}"
            );
        }
        let (_, now, next) = positions[positions.len() - 1];
        let both = lists[now]
            .addresses()
            .chain(lists[next.unwrap_or(now)].addresses());
        let used = reconfig::servers(Some(configured), &log.history, &config.moves);
        let used = BTreeMap::from_iter(used.iter().map(|(id, line)| (*id, line.to_string())));
        let found = (used, log.history.is_reconfigured());
        let expected = (BTreeMap::from_iter(both), (now, next) != (0, None));
        same!(found, expected, "the addresses after {positions:?}");
    }
    Ok(())
}

/// Checks when a server serves, reports a mismatch and declines leadership, during any sequence of
/// digests, reports, snapshots and elections.
pub fn check_digests(random: &mut Random) -> Outcome {
    let mut bench = Bench::new("");
    bench.log.append(NOOP, Some(1)); // Recovery has checked this digest, so it must not count.
    bench.service = Service::recover(&bench.log.history);
    let mut leader = ME;
    let mut reporters = ServerSet::EMPTY;
    let mut differs = None::<Zxid>;
    let mut is_outvoted = false;
    let mut count = 0;
    for step in 0..20 {
        let epoch = bench.log.epoch;
        let applied = bench.service.applied();
        if step == 0 || random.one_in(6) {
            leader = ServerId(random.pick(&[1, 2, 3][usize::from(is_outvoted)..]));
            (differs, reporters) = (differs.filter(|_| leader != ME), ServerSet::EMPTY);
            bench.elect(leader);
            bench.log.append(NOOP, None);
        } else if leader == ME {
            let from = ServerId(2 + random.below(4) as u64);
            let is_old = random.one_in(5);
            let all = some_servers(random, 50).union(&ServerSet::of(ME));
            bench.log.status.synchronized = all.clone();
            if !is_old {
                reporters.insert(from);
            }
            if !is_outvoted && all.intersection(&reporters).len() > all.difference(&reporters).len()
            {
                (differs, is_outvoted, count) = (Some(applied), true, count + 1);
            }
            let zxid = Zxid(applied.0 - (u64::from(is_old) << 32));
            bench.step(|it, env| it.on_peer(env, from, PeerMsg::DigestMismatch { zxid }));
            same!(
                bench.service.applied() > applied,
                !is_outvoted,
                "a comparison at step {step}"
            );
        } else if random.one_in(8) {
            let zxid = bench.log.append(NOOP, None);
            bench.log.history = History::from_snapshot(bench.log.replay(zxid));
            (differs, is_outvoted) = (None, false);
        } else {
            let own = bench.service.tree().digest();
            let digest = random.pick(&[None, Some(own), Some(own ^ 1), Some(own ^ 1 << 63)]);
            let zxid = bench.log.append(NOOP, digest);
            if digest == Some(own) {
                (differs, is_outvoted) = (None, false);
            } else if digest.is_some() {
                differs = differs
                    .filter(|first| first.epoch() == epoch)
                    .or(Some(zxid));
                count += 1;
            }
        }
        bench.settle();
        bench.step(Service::on_session_timeout);
        let it = &bench.service;
        let found = (it.is_serving(), it.must_not_lead(), it.mismatches());
        let expected = (differs.is_none(), is_outvoted, count);
        same!(
            found,
            expected,
            "serving, declining and the mismatches at step {step}"
        );
        let report = differs.map(|zxid| (leader, PeerMsg::DigestMismatch { zxid }));
        let report = Vec::from_iter(report.filter(|_| leader != ME));
        same!(
            bench.sent(),
            report,
            "the report of a mismatch at step {step}"
        );
    }
    Ok(())
}

/// Checks that a server keeps the digests of the last 1,024 multiples of 128.
pub fn check_digest_log() -> Outcome {
    let mut bench = Bench::new("");
    let digest = bench.service.tree().digest();
    let all = (0..128 * 1026).map(|_| (bench.log.append(NOOP, Some(digest)), digest));
    let expected = Vec::from_iter(all.skip(3 * 128 - 1).step_by(128));
    bench.config.job_budget = usize::MAX;
    bench.settle();
    same!(
        bench.service.digests().iter().eq(&expected),
        true,
        "whether the digest log is correct"
    );
    Ok(())
}

/// Checks the schedule of snapshots for transactions and limits of realistic sizes.
pub fn check_snapshots(random: &mut Random) -> Outcome {
    let mut bench = Bench::new("");
    let mut progress = 0;
    let count = random.pick(&[7, 100_000]);
    let size = random.pick(&[0, 3 << 20, 4 << 30]);
    (bench.config.snap_count, bench.config.snap_size) = (count, size);
    let limit = if size == 3 << 20 { size } else { 32 << 20 };
    let bytes = random.pick(&[10, 700_000, 1 << 20]);
    // The znode does not exist, so the tree stays small.
    let body = set_data("/a", vec![0; bytes - 2]);
    for _ in 0..100 {
        let zxid = bench.log.append(body.clone(), None);
        let is_light = |txn| TreePayload::weight(txn) <= bytes;
        let found = bench
            .log
            .history
            .entries()
            .last()
            .map(|it| is_light(&it.txn));
        same!(
            found,
            Some(false),
            "whether Zab underestimates {bytes} bytes"
        );
        bench.settle();
        progress += 1 + bytes as u64 * count / limit;
        let is_taken = bench.log.history.snapshot().zxid == zxid;
        same!(
            is_taken,
            progress >= count,
            "a snapshot at {zxid} with limits {count} and {size}"
        );
        progress *= u64::from(!is_taken);
    }
    Ok(())
}

/// Checks that the tree from recovery never changes the result, even if the history has changed.
pub fn check_recovered_tree(random: &mut Random) -> Outcome {
    // A server that may have clients must not jump, because their watches would not fire.
    let mut bench = Bench::new("");
    let has_clients = random.one_in(3);
    if has_clients && random.one_in(2) {
        bench.elect(ServerId(2));
    } else if has_clients {
        bench.elect(ME);
        bench.connect(Vec::new());
        bench.log.leader = None;
        bench.settle();
    }
    let mut zxids = vec![bench.service.applied()];
    let mut end = None;
    for round in 0..2 {
        let log = &mut bench.log;
        zxids.truncate(1 + random.below(zxids.len()));
        log.history.truncate(zxids[zxids.len() - 1]);
        log.epoch.0 += u32::from(random.one_in(2));
        for _ in 0..=random.below(3) {
            let last = log.history.last_zxid();
            let body = set_data("/", vec![round]);
            let zxid = log.append(body.clone(), None);
            let digest = log.replay(zxid).state.digest();
            log.history.truncate(last);
            zxids.push(log.append(body, (!random.one_in(5)).then_some(digest)));
        }
        end.get_or_insert(log.replay(log.history.last_zxid()));
    }
    for (count, zxid) in (bench.since_snapshot..)
        .zip(zxids)
        .filter(|_| random.one_in(2))
    {
        bench.log.limit = Some(zxid);
        let service = &mut bench.service;
        let env = Env::new(&bench.config);
        let since = &mut bench.since_snapshot;
        let before = service.applied();
        end = end.and_then(|end| skip_to_recovered(service, &env, &bench.log, since, end));
        same!(
            has_clients && service.applied() > before,
            false,
            "a jump despite clients"
        );
        bench.settle();
        let is_correct = *bench.service.tree() == bench.log.replay(zxid).state;
        let found = (is_correct, bench.service.applied(), bench.since_snapshot);
        same!(found, (true, zxid, count), "the tree after a restart");
    }
    Ok(())
}
