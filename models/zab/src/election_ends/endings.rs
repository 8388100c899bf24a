//! Finds the steps that a fair run can repeat forever, without a graph of the whole ensemble.
//!
//! From some point on, an infinite run takes only steps that it repeats forever. These steps meet
//! three conditions, however long the messages are delayed:
//!
//! 1. Each cached status is one that its sender keeps sending.
//! 2. The steps of one server connect its modes strongly.
//! 3. If the server stays in one mode, the timer of that mode fires.
//!
//! The search removes the steps that violate a condition, and examines each strongly connected
//! component separately, until nothing changes.

use super::table::{Step, Table};
use std::collections::{BTreeMap, VecDeque};

/// For each server, the steps that it can repeat forever. No list is empty.
pub type Ending<'a> = Vec<Vec<&'a Step>>;

/// Returns the endings. Every fair run eventually stays within one of them.
pub fn endings(tables: &[Table]) -> Vec<Ending<'_>> {
    let all = tables.iter().map(|table| Vec::from_iter(&table.steps));
    let mut open = vec![Ending::from_iter(all)];
    let mut found = Vec::new();
    while let Some(mut ending) = open.pop() {
        while remove_unsent(tables, &mut ending) {}
        let split = ending.iter().enumerate().find_map(|(own, steps)| {
            let parts = fair_components(&tables[own], steps);
            let is_whole = matches!(&parts[..], [only] if only.len() == steps.len());
            (!is_whole).then_some((own, parts))
        });
        let Some((own, parts)) = split else {
            found.push(ending);
            continue;
        };
        for part in parts {
            ending[own] = part;
            open.push(ending.clone());
        }
    }
    found
}

/// Returns a cycle of `steps` in which their server changes, or `None` if it never does.
pub fn cycle<'a>(steps: &[&'a Step]) -> Option<Vec<&'a Step>> {
    let stepping_down = steps.iter().find(|it| it.steps_down);
    let Some(first) = stepping_down.or_else(|| steps.iter().find(|it| it.from != it.to)) else {
        let other = steps.iter().find(|it| it.sent != steps[0].sent)?;
        return Some(vec![steps[0], other]);
    };
    let mut paths = VecDeque::from([(first.to, vec![*first])]);
    let mut seen = vec![first.to];
    loop {
        let (last, path) = paths.pop_front().expect("the modes are strongly connected");
        if last == first.from {
            return Some(path);
        }
        for step in steps.iter().filter(|it| it.from == last) {
            if !seen.contains(&step.to) {
                seen.push(step.to);
                paths.push_back((step.to, [&path[..], &[step]].concat()));
            }
        }
    }
}

/// Applies condition 1, and returns whether it has removed a step.
fn remove_unsent(tables: &[Table], ending: &mut Ending<'_>) -> bool {
    let mut is_sent = Vec::from_iter(tables.iter().map(|it| vec![false; it.statuses.len()]));
    for (own, steps) in ending.iter().enumerate() {
        steps.iter().for_each(|step| is_sent[own][step.sent] = true);
    }
    let mut has_removed = false;
    for steps in ending {
        let before = steps.len();
        steps.retain(|step| {
            step.cache
                .iter()
                .all(|&(peer, status)| is_sent[peer][status])
        });
        has_removed |= steps.len() < before;
    }
    has_removed
}

/// Splits `steps` into the groups that meet conditions 2 and 3.
fn fair_components<'a>(table: &Table, steps: &[&'a Step]) -> Vec<Vec<&'a Step>> {
    let count = table.modes.len();
    assert!(count <= 64, "a set of modes must fit in one word");
    let mut reachable = vec![0u64; count];
    for step in steps {
        reachable[step.from] |= 1 << step.to;
    }
    for via in 0..count {
        for from in 0..count {
            if reachable[from] >> via & 1 == 1 {
                reachable[from] |= reachable[via];
            }
        }
    }
    // Two modes on cycles share a component if and only if they reach the same modes.
    let mut components = BTreeMap::<_, Vec<&Step>>::new();
    for step in steps
        .iter()
        .filter(|it| reachable[it.to] >> it.from & 1 == 1)
    {
        components
            .entry(reachable[step.from])
            .or_default()
            .push(step);
    }
    let is_fair = |steps: &Vec<&Step>| {
        // A step to another mode can restart the timer.
        let has_timer = table.modes[steps[0].from].timer().is_some();
        !has_timer
            || steps
                .iter()
                .any(|it| it.is_timeout || it.steps_down || it.from != it.to)
    };
    components.into_values().filter(is_fair).collect()
}
