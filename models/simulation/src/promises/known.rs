//! The list of known failures, `spec/known-failures.toml`.
//!
//! A check names the [circumstance](Violation::during) of a violation. If the list has that
//! circumstance for that promise, the run counts the violation and continues.
//!
//! Spec: `spec/promises.md`.

use crate::promises::{Promise, Violation};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::sync::LazyLock;

/// The promise of an entry that only the comparison with ZooKeeper shows.
const PARITY: &str = "parity";

static LIST: LazyLock<Vec<KnownFailure>> = LazyLock::new(|| {
    parse(include_str!("../../../../spec/known-failures.toml"))
        .unwrap_or_else(|problem| panic!("spec/known-failures.toml: {problem}"))
});

/// A circumstance in which keepright is known to break a promise.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownFailure {
    /// The name that the check gives to the circumstance.
    pub id: String,
    /// The [id](Promise::id) of the promise.
    pub promise: String,
    /// The condition under which a violation counts as this failure.
    pub circumstance: String,
    /// The cause in keepright.
    pub fault: String,
    /// The text of a plan that shows the failure.
    pub plan: Option<String>,
    control: Option<IgnoredAny>,
}

/// Returns the known failures that the simulator can show.
pub fn all() -> impl Iterator<Item = &'static KnownFailure> + Clone {
    LIST.iter().filter(|it| it.plan.is_some())
}

/// Returns the entry that has the promise and the circumstance of a violation.
pub fn find(violation: &Violation) -> Option<&'static KnownFailure> {
    all().find(|it| it.promise == violation.id && violation.circumstance == Some(it.id.as_str()))
}

fn parse(text: &str) -> Result<Vec<KnownFailure>, String> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct File {
        #[serde(default)]
        failure: Vec<KnownFailure>,
    }
    let file: File = toml::from_str(text).map_err(|error| error.to_string())?;
    for (index, entry) in file.failure.iter().enumerate() {
        let may_be_listed = match Promise::ALL.iter().find(|it| it.id() == entry.promise) {
            Some(promise) => !promise.is_safety(),
            None => entry.promise == PARITY,
        };
        let problem = if !may_be_listed {
            "does not name a promise of progress; a violation of safety must be fixed"
        } else if entry.plan.is_none() && entry.control.is_none() {
            "cannot be reproduced; add the key plan or control"
        } else if file.failure[..index].iter().any(|it| it.id == entry.id) {
            "is listed twice; merge the entries"
        } else {
            continue;
        };
        return Err(format!("{} {problem}", entry.id));
    }
    Ok(file.failure)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_needs_a_promise_of_progress_and_a_reproduction() {
        let entry = |promise: &str, rest: &str| {
            format!("[[failure]]\nid='a'\npromise='{promise}'\ncircumstance=''\nfault=''\n{rest}\n")
        };
        let valid = entry("availability", "plan='1/1'");
        assert!(parse(&valid).is_ok());
        assert!(parse(&valid.repeat(2)).is_err());
        assert!(parse(&entry("availability", "")).is_err());
        for promise in ["consistency", "sessions", "refinement", "no_panic"] {
            assert!(parse(&entry(promise, "plan='1/1'")).is_err(), "{promise}");
        }
    }
}
