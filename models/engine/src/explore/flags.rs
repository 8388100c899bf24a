//! The bounds on a command line, before a model has interpreted them.

use clap::parser::ValueSource;
use clap::{ArgMatches, Command, FromArgMatches};

/// The only option of a model that is not a bound. It selects a known weakness of a protocol.
const CLAIM: &str = "claim";

/// The values of the options of all models. The default is a command line without any of them.
#[derive(Default)]
pub struct Flags {
    matches: ArgMatches,
    given: Vec<String>,
}

impl Flags {
    /// Takes the values of the options that `options` declares from `matches`.
    pub fn new(options: &Command, matches: &ArgMatches) -> Self {
        let given = options.get_arguments().filter(|option| {
            matches.value_source(option.get_id().as_str()) == Some(ValueSource::CommandLine)
        });
        let given = given.filter_map(|option| option.get_long());
        Self {
            matches: matches.clone(),
            given: given.map(str::to_owned).collect(),
        }
    }

    /// Returns the names of the options that the user has given, without the leading dashes.
    pub fn given(&self) -> impl Iterator<Item = &str> {
        self.given.iter().map(String::as_str)
    }

    /// Returns whether the user has given any bound.
    pub fn has_bounds(&self) -> bool {
        self.given().any(|name| name != CLAIM)
    }

    /// Returns the value of `--claim`.
    pub fn claim(&self) -> Option<&str> {
        let claim = self.matches.try_get_one::<String>(CLAIM).ok()??;
        Some(claim)
    }

    /// Returns the value or the default of one option. Panics unless it exists and has type `T`.
    pub fn value<T: Copy + Send + Sync + 'static>(&self, name: &str) -> T {
        let value = self.matches.get_one(&name.replace('-', "_"));
        *value.expect("the option has a default")
    }

    /// Returns the values or the defaults of a group of options. Panics unless they exist.
    pub fn group<T: FromArgMatches>(&self) -> T {
        T::from_arg_matches(&self.matches).expect("the command has these options")
    }
}
