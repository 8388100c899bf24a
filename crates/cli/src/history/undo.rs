//! `keepright undo`: restores a subtree from the retained history, while the ensemble serves.
//!
//! The command keeps no state. Each run compares the past with the present, so a second run
//! completes one that was interrupted.
//!
//! Spec: `spec/service/service.md`, "Restoring znodes".

use crate::history::Source;
use crate::history::past::{Archive, Depth, Point};
use crate::history::subtree::apply::apply;
use crate::history::subtree::live::{NO_NODE, Reader};
use crate::history::subtree::{self, Change, RESERVED, Subtree, ancestors, kind_name};
use anyhow::{Result, anyhow, bail, ensure};
use keepright_client::{RequestError, Session, requests};
use keepright_platform::{errln, outln};
use keepright_types::Zxid;
use keepright_wire::jute::Request;
use keepright_wire::znode::{ErrorCode, Lifetime, path};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use std::{io, panic, thread};

pub const HELP: &str = "\
This command is experimental. Take a backup first, and review the changes with --dry-run.

The command needs the credentials of a superuser. It shows the changes and asks before it writes.
It restores data, ACLs and the kinds of znodes, and deletes the znodes that were created later.
Sequence counters never go back. Ephemeral znodes are neither revived nor deleted. Versions, times
and zxids are not restored.

The command stops if another client changes a znode that it has yet to write. To continue after
that or after a crash, run it again with the zxid that it has printed.

Example:
  keepright undo /app --to 10m --server one.example.org --auth super.txt";

/// The number of changes that are shown without `--dry-run`.
const SHOWN_CHANGES: usize = 40;
/// The pause before the history of a lagging server is read again, and the number of attempts.
const LAG_PAUSE: Duration = Duration::from_millis(20);
const LAG_ATTEMPTS: usize = 500;

#[derive(clap::Args)]
pub struct Options {
    /// The znode at the top of the subtree.
    path: String,
    /// Restore the state at this zxid, RFC 3339 time, or age such as 10m.
    #[arg(long, value_name = "POINT")]
    to: Point,
    /// List all changes, and write nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short, conflicts_with = "dry_run")]
    yes: bool,
    #[command(flatten)]
    source: Source,
}

/// Shows the changes that restore the subtree, and applies them after a confirmation.
pub fn run(options: &Options) -> Result<()> {
    let root = &options.path;
    path::validate(root).map_err(|error| anyhow!("{root}: {error}"))?;
    if subtree::belongs_to(root, RESERVED) {
        bail!("the servers manage {RESERVED}; use setquota, reconfig or `keepright limit` instead");
    }
    let source = &options.source;
    let login = source.credentials.login()?;
    let archive = source.archive_of(&source.servers()?, login.auth.clone())?;
    login.run(&archive.verified, |session| {
        undo(session, &archive, options)
    })
}

fn undo(session: &Session, archive: &Archive, options: &Options) -> Result<()> {
    let root = options.path.as_str();
    session.call(Request::Sync {
        path: Some(root.to_owned()),
    })?;
    let describe = |error: &RequestError, at: &str| match error {
        RequestError::Rejected(ErrorCode::NoAuth) => anyhow!(
            "cannot read {at}: permission denied; authenticate as the superuser with --auth or --kerberos"
        ),
        _ => anyhow!("cannot read {at}: {error}"),
    };
    let present = Reader { session, describe }.copy(root)?;
    let now = session.last_zxid_seen();
    // Both requests may have to read a long log.
    let (past, counters) = thread::scope(|scope| {
        let counters = scope.spawn(|| highest_counters(archive, root, options.to, now));
        let past = archive.subtree(root, options.to, Depth::All);
        (
            past,
            counters
                .join()
                .unwrap_or_else(|it| panic::resume_unwind(it)),
        )
    });
    let past = past?;
    let to = Point::Zxid(past.last_zxid());
    let mut wanted = subtree::copy(&past, root);
    let counters = counters.map_err(|error| {
        anyhow!(
            "{error}\nAn undo needs all changes since zxid {to}, so that no sequence number repeats. \
             To restore the data without them, use `export --at` and `import` in the shell."
        )
    })?;
    for (at, counter) in counters {
        wanted
            .entry(at)
            .and_modify(|znode| znode.sequence = znode.sequence.max(counter));
    }
    if present.is_empty() {
        ensure!(
            !wanted.is_empty(),
            "{root} exists neither now nor at zxid {to}"
        );
        let is_missing = |at: &&str| session.call(requests::exists(*at)) == Err(NO_NODE);
        if let Some(top) = ancestors(root).take_while(is_missing).last() {
            bail!("{top} does not exist either; undo {top}, or create the parent of {root} first");
        }
    }
    keep_ephemerals(&mut wanted, &present)?;

    let changes = subtree::changes(&present, &wanted);
    if changes.is_empty() {
        outln!("There is nothing to undo in {root} since zxid {to}.");
        return Ok(());
    }
    show(&changes, to, options);
    if options.dry_run {
        return Ok(());
    } else if !options.yes {
        confirm()?;
    }
    outln!("To revert this undo, use --to {}.", Point::Zxid(now));
    apply(session, &changes).map_err(|error| {
        anyhow!("{error}; to review the remaining changes, repeat the command with --to {to}")
    })?;
    outln!("Restored {root} to zxid {to}.");
    Ok(())
}

/// Returns the highest value of each sequence counter that has changed between `from` and `now`.
/// The present is not enough, because a deleted znode loses its counter.
fn highest_counters(
    archive: &Archive,
    root: &str,
    mut from: Point,
    now: Zxid,
) -> Result<BTreeMap<String, i32>> {
    let mut counters = BTreeMap::new();
    let mut advance = |txn: &Value| {
        for change in txn["changes"].as_array().into_iter().flatten() {
            if let Some(Ok(counter)) = change["parent_cversion"].as_i64().map(i32::try_from)
                && let Some(parent) = change["path"].as_str().and_then(path::parent)
            {
                let highest = counters.entry(parent.to_owned()).or_default();
                *highest = counter.max(*highest);
            }
        }
    };
    for _ in 0..LAG_ATTEMPTS {
        from = archive.changes(root, Depth::All, Some(from), false, &mut advance)?;
        if matches!(from, Point::Zxid(last) if last >= now) {
            return Ok(counters);
        }
        thread::sleep(LAG_PAUSE);
    }
    bail!("the history ends at zxid {from}, before the present; choose another server with --admin")
}

/// Replaces the ephemerals of the past with the present ones, and keeps their ancestors.
fn keep_ephemerals(wanted: &mut Subtree, present: &Subtree) -> Result<()> {
    let count = wanted.len();
    wanted.retain(|at, old| old.lifetime != Lifetime::Ephemeral || present.contains_key(at));
    if wanted.len() < count {
        outln!(
            "Ephemeral znodes that will not be revived: {}",
            count - wanted.len()
        );
    }
    wanted.retain(|_, old| old.lifetime != Lifetime::Ephemeral);
    for (ephemeral, znode) in present {
        if znode.lifetime != Lifetime::Ephemeral {
            continue;
        }
        if wanted.insert(ephemeral.clone(), znode.clone()).is_some() {
            let owner = znode.stat.ephemeral_owner;
            bail!("{ephemeral} is now an ephemeral znode of session {owner}; delete it first");
        }
        for (at, above) in ancestors(ephemeral).map_while(|at| present.get_key_value(at)) {
            let kind = kind_name(above.lifetime);
            if wanted
                .get(at)
                .is_none_or(|old| old.lifetime != above.lifetime)
            {
                outln!(
                    "{at} remains a {kind} znode, because it contains the ephemeral {ephemeral}."
                );
                let kept = wanted.entry(at.clone()).or_insert_with(|| above.clone());
                kept.lifetime = above.lifetime;
            }
        }
    }
    Ok(())
}

fn show(changes: &[Change], to: Point, options: &Options) {
    let limit = if options.dry_run {
        usize::MAX
    } else {
        SHOWN_CHANGES
    };
    for change in changes.iter().take(limit) {
        outln!("{change}");
    }
    if changes.len() > limit {
        outln!(
            "... and {} more, which --dry-run lists",
            changes.len() - limit
        );
    }
    let counts = ["create", "update", "delete"].map(|name| {
        let count = changes.iter().filter(|it| it.action.name() == name).count();
        format!("{count} to {name}")
    });
    outln!(
        "Plan for {} at zxid {to}: {}.",
        options.path,
        counts.join(", ")
    );
}

fn confirm() -> Result<()> {
    errln!("Type yes to apply these changes:");
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    ensure!(
        line.trim() == "yes",
        "nothing was changed; to confirm, type yes or pass --yes"
    );
    Ok(())
}
