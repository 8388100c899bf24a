//! `keepright undo`: restores a subtree from the retained history, while the ensemble serves.
//!
//! The command keeps no state. Each run compares the past with the present, so a second run
//! completes one that was interrupted.
//!
//! Spec: `spec/service/service.md`, "Restoring znodes".

use crate::history::past::{Archive, Depth, Point};
use crate::history::review::{Review, Selection};
use crate::history::subtree::apply::apply;
use crate::history::subtree::live::{NO_NODE, Reader};
use crate::history::subtree::{self, Change, RESERVED, Subtree, ancestors, kind_name, predict};
use crate::options::{Global, confirm};
use crate::tenants::end_session::{self, parse_session};
use anyhow::{Result, anyhow, bail, ensure};
use keepright_client::operator::Writer;
use keepright_client::{RequestError, Session, requests};
use keepright_types::Zxid;
use keepright_wire::jute::Request;
use keepright_wire::znode::{ErrorCode, Lifetime, SessionId, path, quota};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use std::{panic, thread};

pub const HELP: &str = "\
This command is experimental. Take a backup first, and review the changes with --dry-run.

The command needs the credentials of a superuser. It shows the changes and asks before it writes.
It restores data, ACLs and the kinds of znodes, and deletes the znodes that were created later.
Sequence counters and versions never go back. Ephemeral znodes are neither revived nor deleted.
Times and zxids are not restored.

With --session, --user or --until, it reverts only those changes, and keeps each znode that another
change has written since. Use them if the application is still running.

The command stops if another client changes a znode that it has yet to write. To continue after
that or after a crash, run it again with the zxid that it has printed.

Example:
  keepright undo /app --to 10m --server one.example.org --auth super.txt";

/// The number of changes that are shown without `--dry-run`.
const SHOWN_CHANGES: usize = 40;
const SHOWN_SESSIONS: usize = 5;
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
    #[command(flatten)]
    selection: Selection,
    /// Afterwards, end the open sessions that have lost ephemeral znodes, so that their applications
    /// register again.
    #[arg(long)]
    end_sessions: bool,
    /// List all changes, and write nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short, conflicts_with = "dry_run")]
    yes: bool,
}

/// Shows the changes that restore the subtree, and applies them after a confirmation.
pub fn run(options: &Options, global: &Global) -> Result<()> {
    let root = &options.path;
    path::validate(root).map_err(|error| anyhow!("{root}: {error}"))?;
    if subtree::belongs_to(root, RESERVED) {
        bail!("the servers manage {RESERVED}; use setquota, reconfig or `keepright limit` instead");
    }
    let login = global.login()?;
    let archive = super::archive(global, login.clone())?;
    login.run(&archive.verified, |session| {
        undo(session, &archive, options, global)
    })
}

fn undo(session: &Session, archive: &Archive, options: &Options, global: &Global) -> Result<()> {
    let settings = archive.settings()?;
    let writers = archive.writers();
    let selection = options.selection.resolve(&writers)?;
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
    let reader = Reader { session, describe };
    let present = reader.copy(root)?;
    let now = session.last_zxid_seen();
    // Both requests may have to read a long log.
    let (past, review) = thread::scope(|scope| {
        let review = scope.spawn(|| review(archive, options, &selection, now));
        let past = archive.subtree(root, options.to, Depth::All);
        (
            past,
            review.join().unwrap_or_else(|it| panic::resume_unwind(it)),
        )
    });
    let past = past?;
    let to = Point::Zxid(past.last_zxid());
    let review = review.map_err(|error| {
        anyhow!(
            "{error}\nAn undo needs all changes since zxid {to}, so that no sequence number repeats. \
             To restore the data without them, use `export --at` and `import` in the shell."
        )
    })?;
    (options.selection).check(&review, &writers, [past.last_zxid(), now])?;
    let mut wanted = subtree::copy(&past, root);
    drop(past);
    if !selection.is_all() {
        wanted = review.without_mistake(&wanted, &present, global)?;
    }
    review.raise_counters(&mut wanted, &present, &selection);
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
    let owners = review.sessions_with_lost_ephemerals(&wanted, &present);
    keep_ephemerals(&mut wanted, &present, global)?;

    let changes = subtree::changes(&present, &wanted);
    for (owner, at) in &owners {
        global.note(format_args!(
            "Session {owner} has lost ephemeral znodes such as {at}."
        ));
    }
    if !owners.is_empty() && !options.end_sessions {
        global.note(format_args!(
            "An application with an open session may not register again; see --end-sessions."
        ));
    }
    if global.json {
        let change = |it: &Change| json!({"action": it.action.name(), "path": it.path});
        let plan = json!({
            "to": to.to_string(),
            "revert_to": Point::Zxid(now).to_string(),
            "changes": Vec::from_iter(changes.iter().map(change)),
            "sessions_with_lost_ephemerals": Vec::from_iter(owners.keys().map(ToString::to_string)),
        });
        keepright_platform::outln!("{plan}");
    }
    let owners = owners.into_keys().filter(|_| options.end_sessions);
    let owners = Vec::from_iter(owners);
    if changes.is_empty() && owners.is_empty() {
        global.note(format_args!(
            "There is nothing to undo in {root} since zxid {to}."
        ));
        return Ok(());
    }
    show(&changes, to, options, global);
    if selection.is_all() && review.sessions.len() > 1 {
        show_sessions(&review, &writers, global);
    }
    predict::check(&changes, &settings, &reader.copy(quota::QUOTAS)?)
        .map_err(|error| anyhow!("nothing was changed, because the undo would fail: {error}"))?;
    if options.dry_run {
        return Ok(());
    } else if !options.yes {
        confirm("apply these changes")?;
    }
    global.note(format_args!(
        "To revert this undo, use --to {}.",
        Point::Zxid(now)
    ));
    apply(session, &changes).map_err(|error| {
        anyhow!("{error}; to review the remaining changes, repeat the command with --to {to}")
    })?;
    global.note(format_args!("Restored {root} to zxid {to}."));
    // Each call waits for a session to expire, so they run together.
    thread::scope(|scope| {
        let end = |&owner| scope.spawn(move || (owner, end_session::end(session, owner)));
        for thread in Vec::from_iter(owners.iter().map(end)) {
            let (owner, was_open) = thread.join().unwrap_or_else(|it| panic::resume_unwind(it));
            if was_open? {
                global.note(format_args!("Ended session {owner}."));
            }
        }
        Ok(())
    })
}

/// Reads the changes from the point of the undo up to at least `now`.
fn review(
    archive: &Archive,
    options: &Options,
    selection: &Selection,
    now: Zxid,
) -> Result<Review> {
    let mut review = Review::default();
    let mut from = options.to;
    let mut add = |txn: Value| review.add(&txn, selection);
    for _ in 0..LAG_ATTEMPTS {
        from = archive.changes(&options.path, Depth::All, Some(from), false, &mut add)?;
        if matches!(from, Point::Zxid(last) if last >= now) {
            return Ok(review);
        }
        thread::sleep(LAG_PAUSE);
    }
    bail!("the history ends at zxid {from}, before the present; choose another server")
}

fn show_sessions(review: &Review, writers: &BTreeMap<SessionId, Writer>, global: &Global) {
    let mut sessions = Vec::from_iter(&review.sessions);
    sessions.sort_by_key(|(_, count)| Reverse(**count));
    let count = sessions.len();
    global.note(format_args!("This reverts the work of {count} sessions. To revert less, use --session, --user or --until."));
    for (session, count) in sessions.iter().take(SHOWN_SESSIONS) {
        let writer = parse_session(session).ok().and_then(|it| writers.get(&it));
        let client = writer
            .map(|it| format!(", by {}", super::describe(it)))
            .unwrap_or_default();
        global.note(format_args!(
            "  session {session}, changes: {count}{client}"
        ));
    }
}

/// Replaces the ephemerals of the past with the present ones, and keeps their ancestors.
fn keep_ephemerals(wanted: &mut Subtree, present: &Subtree, global: &Global) -> Result<()> {
    let count = wanted.len();
    wanted.retain(|at, old| old.lifetime != Lifetime::Ephemeral || present.contains_key(at));
    if wanted.len() < count {
        global.note(format_args!(
            "Ephemeral znodes that will not be revived: {}",
            count - wanted.len()
        ));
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
                global.note(format_args!(
                    "{at} remains a {kind} znode, because it contains the ephemeral {ephemeral}."
                ));
                let kept = wanted.entry(at.clone()).or_insert_with(|| above.clone());
                kept.lifetime = above.lifetime;
            }
        }
    }
    Ok(())
}

fn show(changes: &[Change], to: Point, options: &Options, global: &Global) {
    let limit = if options.dry_run {
        usize::MAX
    } else {
        SHOWN_CHANGES
    };
    for change in changes.iter().take(limit) {
        global.note(format_args!("{change}"));
    }
    if changes.len() > limit {
        global.note(format_args!(
            "... and {} more, which --dry-run lists",
            changes.len() - limit
        ));
    }
    let counts = ["create", "update", "delete"].map(|name| {
        let count = changes.iter().filter(|it| it.action.name() == name).count();
        format!("{count} to {name}")
    });
    global.note(format_args!(
        "Plan for {} at zxid {to}: {}.",
        options.path,
        counts.join(", ")
    ));
}
