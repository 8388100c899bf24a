//! The values that have been read from a configuration, and helpers for errors and warnings.
//!
//! `load.rs` fills the [`Parser`]. The modules that combine several keys then read them from it.

use crate::config::error::{ConfigError, Origin};
use keepright_data::members::Draft;
use std::collections::BTreeMap;
use std::str::FromStr;

/// The values, errors and warnings that have been collected from the configuration so far.
pub(crate) struct Parser {
    /// Returns whether a key has a row in `keys.rs`. Reading any other key is a bug.
    pub(crate) is_declared: fn(&str) -> bool,
    /// The line that is being read. After the last line, it is the main file as a whole.
    pub(crate) origin: Origin,
    /// The value of each declared key that is set, and the line that sets it.
    pub(crate) values: BTreeMap<String, (String, Origin)>,
    pub(crate) members: Draft,
    /// The server id from the command line.
    pub(crate) given_id: Option<u64>,
    /// The client port of a server for which no key and no server line names one.
    pub(crate) default_port: Option<u16>,
    /// The errors in individual lines.
    pub(crate) errors: Vec<ConfigError>,
    pub(crate) warnings: Vec<String>,
    /// The warnings about keys that resemble a known key.
    pub(crate) misspelled: Vec<String>,
}

impl Parser {
    /// Sets a key to a value that has been validated.
    pub(crate) fn set(&mut self, key: &str, value: String) {
        let origin = self.origin.clone();
        self.values.insert(key.to_owned(), (value, origin));
    }

    /// Returns the value of a key, if it is set. Every value that the key accepts must fit `T`.
    pub(crate) fn get<T: FromStr>(&self, key: &str) -> Option<T> {
        assert!(
            (self.is_declared)(key),
            "{key} is missing from the list of keys"
        );
        let (text, _) = self.values.get(key)?;
        let value = text.parse().ok();
        Some(value.expect("the value was validated when it was read"))
    }

    /// Returns the value of a key like [`Self::get`], or `default` if it is not set.
    pub(crate) fn get_or<T: FromStr>(&self, key: &str, default: T) -> T {
        self.get(key).unwrap_or(default)
    }

    /// Returns the value of a key, unless it is missing or empty.
    pub(crate) fn text(&self, key: &str) -> Option<String> {
        self.get(key).filter(|text: &String| !text.is_empty())
    }

    /// Returns the items of a comma-separated list that are not empty.
    pub(crate) fn list(&self, key: &str) -> Vec<String> {
        let text = self.get_or(key, String::new());
        items(&text).map(str::to_owned).collect()
    }

    /// Parses the value of a text key as a boolean, which defaults to false.
    pub(crate) fn flag(&self, key: &str) -> Result<bool, ConfigError> {
        let text = self.get_or(key, "false".to_owned()).to_ascii_lowercase();
        let invalid =
            |_| self.key_error(key, &format!("`{text}` is invalid"), "write true or false");
        text.parse().map_err(invalid)
    }

    /// Like [`Self::flag`], but a value that is missing or empty means true.
    pub(crate) fn flag_or_true(&self, key: &str) -> Result<bool, ConfigError> {
        Ok(self.text(key).is_none() || self.flag(key)?)
    }

    /// Fails if one of these text keys is true, and thus asks for a feature that keepright lacks.
    pub(crate) fn reject(
        &self,
        keys: &[&str],
        problem: &str,
        hint: &str,
    ) -> Result<(), ConfigError> {
        for key in keys {
            if self.flag(key)? {
                return Err(self.key_error(key, problem, hint));
            }
        }
        Ok(())
    }

    /// Adds a warning about the line that is being read.
    pub(crate) fn warn(&mut self, key: &str, what: &str) {
        self.warnings.push(format!("{}: {key} {what}", self.origin));
    }

    /// Builds an error at [`Self::origin`].
    pub(crate) fn error(&self, problem: &str, hint: &str) -> ConfigError {
        self.origin.error(problem, hint)
    }

    /// Builds an error at the line that sets `key`.
    pub(crate) fn key_error(&self, key: &str, problem: &str, hint: &str) -> ConfigError {
        let origin = self.values.get(key).map(|(_, origin)| origin);
        let origin = origin.unwrap_or(&self.origin);
        origin.error(&format!("{key}: {problem}"), hint)
    }
}

/// Iterates over the items of a comma-separated list that are not empty.
pub(crate) fn items(list: &str) -> impl Iterator<Item = &str> {
    let items = list.split(',').map(str::trim);
    items.filter(|item| !item.is_empty())
}
