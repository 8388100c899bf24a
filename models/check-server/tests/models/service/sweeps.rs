//! Checks that a leader deletes every unused znode, neither early nor late.
//!
//! In the search, a sweep is an action. Here, session ticks cause the sweeps, as in a server. Each
//! run uses one combination of options and restarts.
//!
//! Spec: `spec/verification/service-model.md`.

use super::alone::{Alone, Reload, new_session};
use keepright_data::znode::{Lifetime, Node};
use keepright_server_models::service::Server;
use keepright_server_models::service::deletes_unused;
use keepright_server_models::service::oracle::TTL_MS;
use keepright_server_models::service::script::{Op, WatchKind};
use keepright_service::{ClientOutput, Config};

/// The time between two session ticks.
const TICK_MS: i64 = 50;
/// The time between two sweeps.
const CHECK_MS: i64 = 3 * TICK_MS;
/// The age at which a container that never had a child is deleted, if that option is set.
const NEVER_USED_MS: i64 = 300;

/// The options and the restarts of one run.
#[derive(Clone, Copy, Debug)]
enum Plan {
    /// The leader keeps running, and may delete this number of znodes in each sweep.
    Limit(u32),
    /// The leader deletes containers that never had a child.
    NeverUsed,
    /// The leader gets its tree again, and then keeps running.
    Once(Reload),
    /// Each leadership is shorter than the time between two sweeps.
    Repeatedly(Reload),
}

/// Runs each plan from the state of `server`. No clock is ahead of `now_ms`.
pub fn check(server: &Server, config: &Config, now_ms: u32) -> Result<(), String> {
    let reloads = [Reload::Log, Reload::Snapshot, Reload::Transfer];
    let plans = [Plan::Limit(1), Plan::Limit(9), Plan::NeverUsed].into_iter();
    let mut plans = plans
        .chain(reloads.map(Plan::Once))
        .chain(reloads.map(Plan::Repeatedly));
    plans.try_for_each(|plan| {
        let mut config = Config {
            container_check_ms: CHECK_MS,
            local_sessions: true,
            ..config.clone()
        };
        match plan {
            Plan::Limit(count) => config.containers_per_minute = count * 60_000 / CHECK_MS as u32,
            Plan::NeverUsed => config.container_never_used_ms = NEVER_USED_MS,
            Plan::Once(_) | Plan::Repeatedly(_) => {}
        }
        let result =
            Alone::new(server, &config, now_ms.into()).map_or(Ok(()), |alone| run(alone, plan));
        result.map_err(|what| format!("{what} (plan {plan:?})"))
    })
}

fn run(mut alone: Alone, plan: Plan) -> Result<(), String> {
    if let Plan::Once(how) = plan {
        alone.reload(how);
    }
    // The superuser sees every deletion, but not the hidden znode that stores the idle times.
    alone.connect(0, &new_session());
    alone.send(0, &Op::Watch("/", WatchKind::Recursive).request(0));
    let start_ms = alone.now_ms;
    let mut deleted = Vec::new();
    let mut swept_ms = None;
    for tick in 1..=(delay_ms(plan, TTL_MS) + TICK_MS) / TICK_MS {
        let tree = alone.service.tree().clone();
        let applied = alone.service.applied();
        alone.tick(TICK_MS);
        let now_ms = alone.now_ms;
        let before = deleted.len();
        for path in alone.copy.history.after(applied).filter_map(deletes_unused) {
            let due = |node: Node<'_>| Some(node.mtime + idle_limit_ms(plan, &node)?);
            if tree
                .node(path)
                .and_then(due)
                .is_none_or(|due_ms| now_ms <= due_ms)
            {
                return Err(format!(
                    "deletes {path} at {now_ms} ms, although it is in use"
                ));
            }
            deleted.push(path.to_owned());
        }
        if let (Plan::Limit(limit), count @ 1..) = (plan, deleted.len() - before) {
            let is_early = swept_ms.is_some_and(|ms| now_ms - ms < CHECK_MS);
            // A new leader deletes overdue znodes at its first tick, in addition to its sweeps.
            swept_ms = (tick > 1).then_some(now_ms);
            if is_early || count > limit as usize {
                return Err(format!("exceeds the rate of deletions at {now_ms} ms"));
            }
        }
        for (path, node) in tree.walk().filter(|(path, _)| !deleted.contains(path)) {
            if idle_limit_ms(plan, &node).is_some_and(|ms| now_ms > start_ms + delay_ms(plan, ms)) {
                return Err(format!("still keeps the unused {path} at {now_ms} ms"));
            }
        }
        if let (Plan::Repeatedly(how), 0) = (plan, tick % 2) {
            alone.reload(how);
        }
    }
    let events = Vec::from_iter(alone.outputs.iter().flat_map(|output| match output {
        ClientOutput::Events(events) => events.decode().map(|it| it.path).collect(),
        _ => Vec::new(),
    }));
    if events != deleted && !matches!(plan, Plan::Repeatedly(_)) {
        return Err(format!(
            "deletes {deleted:?}, but sends events for {events:?}"
        ));
    }
    Ok(())
}

/// Returns the idle time that a znode must exceed to be unused, or `None` if it must stay.
fn idle_limit_ms(plan: Plan, node: &Node<'_>) -> Option<i64> {
    match (node.lifetime(), plan) {
        _ if node.num_children > 0 => None,
        (Lifetime::Ttl(ttl), _) => Some(ttl.ms()),
        (Lifetime::Container, _) if node.cversion > 0 => Some(-1),
        (Lifetime::Container, Plan::NeverUsed) => Some(NEVER_USED_MS),
        _ => None,
    }
}

/// Returns the time within which a znode with this limit on its idle time must be deleted.
fn delay_ms(plan: Plan, limit_ms: i64) -> i64 {
    match plan {
        // Only a regular sweep deletes a container that has had a child.
        Plan::Repeatedly(_) if limit_ms < 0 => i64::from(u32::MAX),
        // A leadership records at least half of its duration.
        Plan::Repeatedly(_) => 2 * (limit_ms + 2 * CHECK_MS),
        Plan::Limit(1) => limit_ms + 2 * CHECK_MS,
        Plan::Limit(_) | Plan::NeverUsed | Plan::Once(_) => limit_ms + CHECK_MS,
    }
}
