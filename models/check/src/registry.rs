//! The registry of all models, with the bounds, invariants and mutants of each.

use crate::error::{Error, Result};
use crate::program;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::registry::{AnyCase, Entry};
use keepright_protocols::kind::Kind;
use std::sync::LazyLock;

/// The models that the program knows, and the index of the first that is its own. Every program
/// knows Zab's models, which declare the shared options.
static MODELS: LazyLock<(Vec<Entry>, usize)> = LazyLock::new(|| {
    let own = (program::current().models)();
    if program::is_check() {
        return (own, 0);
    }
    let mut all = keepright_zab_models::entries();
    let first = all.len();
    all.extend(own);
    (all, first)
});

/// Returns the models that a command line can name.
pub fn all() -> &'static [Entry] {
    &MODELS.0
}

/// Returns the models that the program lists, and that it searches if none is named.
pub fn own() -> &'static [Entry] {
    &all()[MODELS.1..]
}

/// Returns the teaching protocols among the program's models.
pub fn teaching_protocols() -> impl Iterator<Item = &'static Kind> {
    model_names().filter_map(keepright_protocols::find)
}

/// Returns the names of the program's own models.
pub fn model_names() -> impl Iterator<Item = &'static str> {
    own().iter().map(Entry::name)
}

/// Returns the model called `name`.
pub fn find(name: &str) -> Result<&'static Entry> {
    let model = all().iter().find(|model| model.name() == name);
    let unknown = || Error::unknown("model", name, model_names());
    model.ok_or_else(|| crate::redirect::hint(name).map_or_else(unknown, Error::Usage))
}

/// Returns the cases that `check mutants` searches.
pub fn all_mutants() -> impl Iterator<Item = AnyCase> {
    own().iter().flat_map(|model| &model.mutants).cloned()
}

/// Returns the first case of the mutant or reproduced bug called `name`, in any model.
pub fn find_mutant(name: &str) -> Option<AnyCase> {
    let mut cases = all().iter().flat_map(Entry::cases);
    cases.find(|case| case.name == name).cloned()
}

/// Fails if any option of a model was given. Commands call it if no model was selected.
///
/// # Errors
/// Names the first such option.
pub fn reject_options(flags: &Flags) -> Result<()> {
    let program = program::current().name;
    match flags.given().next() {
        None => Ok(()),
        Some(name) => Err(Error::usage(format!(
            "--{name}: bounds need a model; to see all models: {program} list models"
        ))),
    }
}

/// The models whose options `check live` has.
const LIVE_MODELS: [&str; 2] = ["zab", "service"];

/// The options of all models, or only those for `check live`.
pub struct ModelOptions<const IS_LIVE: bool = false> {
    /// The values of the options.
    pub flags: Flags,
}

impl<const IS_LIVE: bool> Args for ModelOptions<IS_LIVE> {
    fn augment_args(command: Command) -> Command {
        // The first model has the shared options. The others set their own headings.
        let mut command = command.next_help_heading("Bounds");
        if !IS_LIVE && !program::is_check() {
            // The model replica shares this option with the teaching protocols, which declare it.
            let partitions = Arg::new("partitions")
                .long("partitions")
                .value_name("N")
                .value_parser(clap::value_parser!(u8))
                .help("Number of times that one server is partitioned from all others");
            command = command.arg(partitions);
        }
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
