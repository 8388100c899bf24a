//! Historical bugs of ZooKeeper and of the Zab paper.
//!
//! `spec/bugs.toml` describes the bugs. Each has a mutant of the same name in [`REPRODUCED`].
//!
//! Spec: `spec/verification/bugs.md`.

pub mod case;
mod cases;

pub use cases::REPRODUCED;
use keepright_engine::spec;
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;

/// A historical bug, as an entry of `spec/bugs.toml`.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Bug {
    /// The name on the command line, such as `zk4643`.
    pub name: String,
    /// The system or the paper that had the bug.
    pub system: String,
    /// A summary in one line.
    pub title: String,
    /// The events that led to the failure.
    pub happened: String,
    /// The wrong decision in the code.
    pub decision: String,
    /// How the mutant violates its invariant.
    pub violation: Option<String>,
    /// The reason why the bug needs the bounds of its case.
    pub bounds: Option<String>,
    /// The rule that prevents the bug in keepright.
    pub prevention: Option<String>,
    /// The URL of the report.
    pub address: String,
    /// The cost of finding the bug with TLC, if it was published.
    pub published: Option<Published>,
}

/// The published cost of finding a bug with TLC (16 workers) in a TLA+ specification.
#[derive(Deserialize, Serialize)]
pub struct Published {
    /// The depth of the search.
    pub depth: usize,
    /// The number of states.
    pub states: usize,
    /// `None` if the time was not published.
    pub seconds: Option<u32>,
}

/// Returns all bugs.
pub fn all() -> &'static [Bug] {
    #[derive(Deserialize)]
    struct File {
        bug: Vec<Bug>,
    }
    static ALL: LazyLock<Vec<Bug>> = LazyLock::new(|| {
        let file: File = toml::from_str(spec::BUGS).expect("the list of bugs is valid");
        file.bug
    });
    &ALL
}

/// Finds a bug by name, ignoring case. `ZOOKEEPER-4643` is accepted for `zk4643`.
pub fn find(name: &str) -> Option<&'static Bug> {
    let name = canonical_name(name);
    all().iter().find(|bug| bug.name == name)
}

/// Converts a name such as `ZOOKEEPER-4643` to the form that the list of bugs uses.
pub fn canonical_name(name: &str) -> String {
    name.to_lowercase().replacen("zookeeper-", "zk", 1)
}

impl Bug {
    /// Returns the mutant that reproduces this bug, with its bounds.
    pub fn case(&self) -> &'static case::Case {
        let case = REPRODUCED.iter().find(|case| case.name == self.name);
        case.expect("every bug has a case")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_bug_has_a_case_and_a_report() {
        for bug in all() {
            let has_case = REPRODUCED.iter().any(|case| case.name == bug.name);
            assert!(has_case, "{}", bug.name);
            assert!(bug.address.starts_with("https://"), "{}", bug.name);
        }
        assert!(REPRODUCED.iter().all(|case| find(case.name).is_some()));
    }

    #[test]
    fn names_are_unique_and_canonical() {
        let names: BTreeSet<_> = all().iter().map(|bug| &bug.name).collect();
        assert_eq!(names.len(), all().len());
        assert!(names.iter().all(|name| canonical_name(name) == **name));
        assert_eq!(find("ZOOKEEPER-4643").unwrap().name, "zk4643");
    }

    #[test]
    fn spec_lists_every_bug() {
        let spec = std::fs::read_to_string(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../spec/verification/bugs.md"
        ));
        let spec = spec.unwrap();
        for Bug { name, .. } in all() {
            assert!(spec.contains(&format!("| [{name}](")), "{name}");
        }
    }
}
