//! The command `import`: compares an export with the present znodes, and writes what is missing.
//!
//! The command keeps no state outside the znodes. After each of its writes, a znode is missing,
//! complete, or marked as [unfinished](acls), so a second run completes an interrupted one.
//!
//! Spec: `spec/service/service.md`, "Restoring znodes".

mod acls;
mod input;
mod writer;

use super::Shell;
use super::arguments::Import;
use super::output::Output;
use super::transfer::znodes;
use crate::history::subtree::{Subtree, Znode};
use anyhow::{Result, anyhow, bail, ensure};
use keepright_data::jute::Request;
use keepright_data::znode::{Lifetime, Perms, acl, path};
use keepright_platform::errln;
use serde_json::json;
use std::collections::BTreeSet;
use writer::Writer;

/// The number of paths that a message lists.
const SHOWN_PATHS: usize = 10;

impl Shell {
    pub(super) fn import(&self, options: &Import) -> Result<Output> {
        let root = self.path(&options.path)?;
        let input = self.read_input(&options.file)?;
        let mut wanted = input::parse_export(&input, &root, options.no_acl)
            .map_err(|error| anyhow!("{}: {error}", options.file.display()))?;
        // An earlier run may have used another server.
        let path = Some(root.clone());
        self.call(&options.path, Request::Sync { path })?;
        let paths = Vec::from_iter(wanted.keys().cloned());
        let (present, unreadable) = self.reader().read_all(&paths)?;
        let differing = self.resolve_conflicts(&mut wanted, &present, &unreadable, options)?;

        let writer = Writer::new(&self.session)?;
        let steps = writer.plan(&present, &wanted)?;
        if !present.contains_key(&root) && !unreadable.contains(&root) {
            self.create_parents(&root)?;
        }
        writer.write(&steps).map_err(|error| {
            anyhow!("{error}; the import is incomplete until you repeat the command")
        })?;
        if !unreadable.is_empty() {
            let problem = format!(
                "this session may not read these existing znodes, so they were not compared: {}",
                self.list_of(&unreadable)
            );
            ensure!(
                options.keep_existing,
                "{problem}; all others are complete, so repeat the command as a superuser, or with \
                 --keep-existing"
            );
            errln!("warning: {problem}; an import by another user may have left them unfinished");
        }

        let created = wanted.len() - present.len();
        let replaced = if options.overwrite {
            differing.len()
        } else {
            0
        };
        let kept = differing.iter().filter(|_| !options.overwrite);
        let kept = Vec::from_iter(kept.map(|at| self.client_path(at)));
        let mut text = format!("Created {} and replaced {replaced}", znodes(created));
        if !kept.is_empty() {
            text += &format!(
                "\nKept, although the export differs: {}",
                self.list_of(&differing)
            );
        }
        let path = &options.path;
        let unreadable = Vec::from_iter(unreadable.iter().map(|at| self.client_path(at)));
        let json = json!({
            "path": path,
            "created": created,
            "replaced": replaced,
            "kept": kept,
            "unreadable": unreadable,
        });
        Ok(Output::new(text, json))
    }

    /// Changes `wanted` to the state that the import must reach, without the unreadable znodes.
    /// Returns the existing znodes that differ from the export, or fails if no option covers them.
    fn resolve_conflicts(
        &self,
        wanted: &mut Subtree,
        present: &Subtree,
        unreadable: &BTreeSet<String>,
        options: &Import,
    ) -> Result<BTreeSet<String>> {
        let is_ephemeral = |at: &str| {
            present
                .get(at)
                .is_some_and(|it| it.lifetime == Lifetime::Ephemeral)
        };
        let mut differing = BTreeSet::new();
        for (at, new) in wanted.iter_mut() {
            let written = path::parent(at).into_iter();
            let mut written = written.chain(options.overwrite.then_some(at.as_str()));
            if let Some(at) = written.find(|it| is_ephemeral(it)) {
                let at = self.client_path(at);
                bail!("nothing was changed, because {at} is now ephemeral; delete it first");
            }
            let old = present.get(at);
            if new.acl.is_empty() {
                new.acl = old.map_or_else(acl::open_unsafe, |it| acls::permanent(&it.acl).into());
            }
            let differs = match old {
                Some(old) => is_ephemeral(at) || !matches(old, new),
                None => unreadable.contains(at) && acls::is_public(&new.acl, Perms::READ),
            };
            if !differs {
                continue;
            }
            differing.insert(at.clone());
            if let Some(old) = old.filter(|_| !options.overwrite) {
                new.data = old.data.clone();
                new.acl = acls::permanent(&old.acl).into();
            }
        }
        wanted.retain(|at, _| !unreadable.contains(at));
        // The root always exists, so it is no sign of a mistake.
        let has_conflict = differing.iter().any(|at| self.client_path(at) != "/");
        ensure!(
            !has_conflict || options.keep_existing || options.overwrite,
            "nothing was changed, because these znodes already exist and differ from the export: \
             {}; use --keep-existing or --overwrite",
            self.list_of(&differing)
        );
        Ok(differing)
    }

    /// Formats the first paths, and the number of the others.
    fn list_of(&self, paths: &BTreeSet<String>) -> String {
        let shown = paths
            .iter()
            .take(SHOWN_PATHS)
            .map(|at| self.client_path(at));
        let shown = Vec::from_iter(shown).join(", ");
        match paths.len().saturating_sub(SHOWN_PATHS) {
            0 => shown,
            more => format!("{shown} and {more} more"),
        }
    }
}

/// Returns whether an existing znode equals the exported one, or is an unfinished copy of it.
fn matches(old: &Znode, new: &Znode) -> bool {
    let awaits_data = acls::is_unfinished(&old.acl) && old.data.is_null() && writer::is_large(new);
    (old.data == new.data || awaits_data) && acls::matches(&old.acl, &new.acl)
}
