//! A row of the table in `keys.rs`, and the types of the fields that a row can set.

use crate::config::Config;
use crate::config::values::Kind;
use keepright_types::storage::{Compression, Purge};
use std::path::PathBuf;
use std::time::Duration;

/// The declaration of a key, or of several keys that share a description.
pub(crate) struct Row {
    /// The keys. A name that ends in `SUFFIX` stands for all keys with the same start.
    pub(crate) names: &'static [&'static str],
    /// Other spellings of the first key.
    pub(crate) aliases: &'static [&'static str],
    pub(crate) kind: Kind,
    /// The heading under which the reference page lists the row.
    pub(crate) section: &'static str,
    /// Stores a validated value in its field. `None` if a function combines the key with others.
    pub(crate) store: Option<fn(&mut Config, &str)>,
    #[cfg(test)]
    pub(crate) book: BookEntry,
}

/// The texts from which a test generates the reference page.
#[cfg(test)]
pub(crate) struct BookEntry {
    pub(crate) meaning: &'static str,
    pub(crate) default: &'static str,
    pub(crate) zookeeper: &'static str,
}

impl Row {
    /// Returns whether this row declares `key`.
    pub(crate) fn matches(&self, key: &str) -> bool {
        self.names
            .iter()
            .any(|name| match name.strip_suffix("SUFFIX") {
                Some(start) => key.starts_with(start),
                None => key == *name,
            })
    }
}

/// Builds a slice of [`Row`]. `keys.rs` describes the syntax.
macro_rules! rows {
    ($($section:literal {$(
        $(#[doc = $meaning:literal])+
        $($name:literal)|+ $(alias $alias:literal)?: $kind:expr
            => $(config $(.$field:ident)+)? $(Parser::$function:ident)?,
            default $default:literal, zookeeper $zookeeper:literal;
    )+})+) => {
        &[$($(Row {
            names: &[$($name),+],
            aliases: &[$($alias)?],
            kind: $kind,
            section: $section,
            $(store: {
                let fits = $crate::config::row::fits($kind, |config| &config$(.$field)+);
                assert!(fits, concat!("wrong kind for config", $(".", stringify!($field)),+));
                Some(|config, text| config$(.$field)+ = $crate::config::row::Field::from_valid(text))
            },)?
            $(store: {
                let _must_exist = $crate::config::parser::Parser::$function;
                None
            },)?
            #[cfg(test)]
            book: $crate::config::row::BookEntry {
                meaning: concat!($($meaning),+),
                default: $default,
                zookeeper: $zookeeper,
            },
        },)+)+]
    };
}
pub(crate) use rows;

/// Returns whether a field can hold every value of `kind`. The compiler evaluates this for each
/// row. It cannot know the values of [`Kind::Other`], so only the tests check these.
pub(crate) const fn fits<T: Field>(kind: Kind, _field: fn(&Config) -> &T) -> bool {
    match (kind, T::HOLDS) {
        (Kind::Number(_, most) | Kind::Clamped(_, most), Some(Kind::Number(_, max))) => most <= max,
        (Kind::Switch, Some(Kind::Switch)) | (_, Some(Kind::Text)) | (Kind::Other(_), _) => true,
        _ => false,
    }
}

/// The type of a field that a key can set.
pub(crate) trait Field {
    /// The values that the type can hold, or `None` if it has a syntax of its own.
    const HOLDS: Option<Kind>;

    /// Converts a value that has been validated.
    fn from_valid(text: &str) -> Self;
}

macro_rules! parsed_fields {
    ($($type:ty),+ => $holds:expr) => {$(
        impl Field for $type {
            const HOLDS: Option<Kind> = Some($holds);

            fn from_valid(text: &str) -> Self {
                text.parse().expect("the value was validated when it was read")
            }
        }
    )+};
}
parsed_fields!(bool => Kind::Switch);
parsed_fields!(u16, u32, usize, i32, i64 => Kind::Number(0, Self::MAX as u64));
parsed_fields!(u64 => Kind::Number(0, Self::MAX));
parsed_fields!(String, PathBuf => Kind::Text);

impl<T: Field> Field for Option<T> {
    const HOLDS: Option<Kind> = T::HOLDS;

    fn from_valid(text: &str) -> Self {
        Some(T::from_valid(text))
    }
}

/// The value is in milliseconds.
impl Field for Duration {
    const HOLDS: Option<Kind> = u64::HOLDS;

    fn from_valid(text: &str) -> Self {
        Self::from_millis(u64::from_valid(text))
    }
}

/// The value is in milliseconds.
impl Field for Purge {
    const HOLDS: Option<Kind> = u64::HOLDS;

    fn from_valid(text: &str) -> Self {
        match u64::from_valid(text) {
            0 => Self::Never,
            ms => Self::Every(Duration::from_millis(ms)),
        }
    }
}

impl Field for Compression {
    const HOLDS: Option<Kind> = None;

    fn from_valid(text: &str) -> Self {
        Self::from_name(text).unwrap_or_default()
    }
}
