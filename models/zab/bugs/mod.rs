//! Historical bugs of ZooKeeper, of the Zab paper and of other consensus systems.
//!
//! `spec/bugs.toml` and `spec/elsewhere.toml` describe the bugs. Each belongs to one [`Category`].
//!
//! Spec: `spec/verification/bugs.md`.

pub mod case;
mod cases;

pub use cases::REPRODUCED;
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;

/// A historical bug, as an entry of `spec/bugs.toml` or `spec/elsewhere.toml`.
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
    /// The people or the method that found the bug.
    pub found_by: Option<String>,
    /// The URL of the report.
    pub address: String,
    /// The cost of finding the bug with TLC, if it was published.
    pub published: Option<Published>,
    /// The name of the existing mutant that makes an analogous mistake.
    #[serde(rename = "mutant")]
    pub analogous_mutant: Option<String>,
    /// The reason why the bug is not applicable to keepright.
    #[serde(rename(deserialize = "cannot", serialize = "cannot_happen"))]
    pub not_applicable: Option<String>,
    /// The test that fails if a bug that is not applicable is introduced, as `FILE::FUNCTION`.
    pub test: Option<String>,
}

/// How closely the checker reproduces a bug.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Category {
    /// A mutant reintroduces the bug into the production code.
    Reproduced,
    /// An existing mutant makes a similar mistake, with the same kind of consequence.
    Analogous,
    /// The design of keepright has no counterpart of the faulty code.
    NotApplicable,
}

impl Category {
    /// All categories, in the order of the report.
    pub const ALL: [Self; 3] = [Self::Reproduced, Self::Analogous, Self::NotApplicable];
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

/// Returns all bugs: first those of `spec/bugs.toml`, then those of `spec/elsewhere.toml`.
pub fn all() -> &'static [Bug] {
    #[derive(Deserialize)]
    struct File {
        bug: Vec<Bug>,
    }
    static ALL: LazyLock<Vec<Bug>> = LazyLock::new(|| {
        let parse = |text| toml::from_str::<File>(text).expect("the list of bugs is valid");
        let files = [spec::BUGS, spec::BUGS_ELSEWHERE];
        files.into_iter().flat_map(|text| parse(text).bug).collect()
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
    /// Returns the name of the mutant for this bug.
    pub fn mutant(&self) -> Option<&str> {
        match self.category() {
            Category::Reproduced => Some(&self.name),
            Category::Analogous | Category::NotApplicable => self.analogous_mutant.as_deref(),
        }
    }

    /// Returns how closely the checker reproduces this bug.
    pub fn category(&self) -> Category {
        if self.not_applicable.is_some() {
            Category::NotApplicable
        } else if self.analogous_mutant.is_some() {
            Category::Analogous
        } else {
            Category::Reproduced
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_bug_has_exactly_one_of_a_case_an_analogous_mutant_and_a_reason() {
        for bug in all() {
            let given = [
                REPRODUCED.iter().any(|case| case.name == bug.name),
                bug.analogous_mutant.is_some(),
                bug.not_applicable.is_some(),
            ];
            assert_eq!(
                given.into_iter().filter(|given| *given).count(),
                1,
                "{}",
                bug.name
            );
            assert!(bug.address.starts_with("https://"), "{}", bug.name);
        }
        assert!(REPRODUCED.iter().all(|case| find(case.name).is_some()));
    }

    #[test]
    fn every_bug_that_is_not_applicable_names_an_existing_test() {
        for bug in all() {
            let name = &bug.name;
            assert_eq!(bug.test.is_some(), bug.not_applicable.is_some(), "{name}");
            let Some(test) = &bug.test else { continue };
            let (file, function) = test.split_once("::").expect(name);
            let path = format!("{}/../../{file}", env!("CARGO_MANIFEST_DIR"));
            let source = std::fs::read_to_string(path).expect(name);
            let source = String::from_iter(source.split_whitespace());
            let definition = format!("#[test]fn{function}()");
            assert!(source.contains(&definition), "{name}: no test {test}");
        }
    }

    #[test]
    fn names_are_unique_and_canonical() {
        let names: BTreeSet<_> = all().iter().map(|bug| &bug.name).collect();
        assert_eq!(names.len(), all().len());
        assert!(names.iter().all(|name| canonical_name(name) == **name));
        assert_eq!(find("ZOOKEEPER-4643").unwrap().name, "zk4643");
    }

    #[test]
    fn spec_states_the_number_of_bugs_in_each_category() {
        let spec = std::fs::read_to_string(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../spec/verification/bugs.md"
        ));
        let spec = spec.unwrap();
        for (category, label) in [
            (Category::Reproduced, "reproduced in production code"),
            (Category::Analogous, "analogous"),
            (Category::NotApplicable, "not applicable"),
        ] {
            let count = all()
                .iter()
                .filter(|bug| bug.category() == category)
                .count();
            assert!(
                spec.contains(&format!("| {label} | {count} |")),
                "{label}: {count}"
            );
        }
    }
}
