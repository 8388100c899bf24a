//! The registry of all models, with the bounds, invariants and mutants of each.

use crate::error::{Error, Result};
use clap::{ArgMatches, Args, Command, FromArgMatches};
use explore::flags::Flags;
use explore::registry::{AnyCase, Entry};
use protocols::kind::Kind;
use std::sync::LazyLock;

/// Returns all models, in the order in which `check` searches them.
pub fn all() -> &'static [Entry] {
    static ALL: LazyLock<Vec<Entry>> = LazyLock::new(|| {
        let mut all = zab_models::entries();
        all.extend(service_models::entries());
        all.push(disk::entry());
        all.extend(protocols::ALL.iter().map(Kind::entry));
        all
    });
    &ALL
}

/// Returns the names of all models.
pub fn model_names() -> impl Iterator<Item = &'static str> {
    all().iter().map(Entry::name)
}

/// Returns the model called `name`.
pub fn find(name: &str) -> Result<&'static Entry> {
    let model = all().iter().find(|model| model.name() == name);
    model.ok_or_else(|| Error::unknown("model", name, model_names()))
}

/// Returns the cases that `check mutants` searches.
pub fn all_mutants() -> impl Iterator<Item = AnyCase> {
    all().iter().flat_map(|model| &model.mutants).cloned()
}

/// Returns the first case of the mutant or reproduced bug called `name`, in any model.
pub fn find_mutant(name: &str) -> Option<AnyCase> {
    let mut cases = all().iter().flat_map(Entry::cases);
    cases.find(|case| case.name == name).cloned()
}

/// Fails if any option of a model was given. Commands call it if no model was selected.
pub fn reject_options(flags: &Flags) -> Result<()> {
    match flags.given().next() {
        None => Ok(()),
        Some(name) => Err(Error::usage(format!(
            "--{name}: bounds need a model, as in check run zab --writes 1; to see all models: \
             check list models"
        ))),
    }
}

/// The models whose options `check live` has.
const LIVE_MODELS: [&str; 3] = ["zab", "unbounded", "service"];

/// The options of all models, or only those for `check live`.
pub struct ModelOptions<const IS_LIVE: bool = false> {
    pub flags: Flags,
}

impl<const IS_LIVE: bool> Args for ModelOptions<IS_LIVE> {
    fn augment_args(command: Command) -> Command {
        // The first model has the shared options. The others set their own headings.
        let mut command = command.next_help_heading("Bounds");
        for model in all() {
            if !IS_LIVE || LIVE_MODELS.contains(&model.name()) {
                command = model.add_options(command);
            }
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const IS_LIVE: bool> FromArgMatches for ModelOptions<IS_LIVE> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let flags = Flags::new(&Self::augment_args(Command::default()), matches);
        Ok(Self { flags })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
