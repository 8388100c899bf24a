//! The error message for an unknown name.

use keepright_types::spelling;
use std::collections::BTreeSet;

/// Formats the message that no `kind` (such as "model") is called `name`. The message suggests the
/// most similar known name, or lists all of them if none is similar.
pub fn unknown<'a>(kind: &str, name: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    // Remove duplicates and keep the order.
    let mut seen = BTreeSet::new();
    let known: Vec<_> = known
        .into_iter()
        .filter(|name| seen.insert(*name))
        .collect();
    let program = crate::explore::program_name();
    match spelling::nearest(name, known.iter().copied()) {
        Some(similar) => {
            format!(
                "unknown {kind} {name}; did you mean {similar}? To see all names: {program} list"
            )
        }
        None => format!(
            "unknown {kind} {name}; expected one of: {}",
            known.join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_a_similar_name_or_lists_all_names() {
        let known = ["no_trunc", "no_trunc", "zxid_only"];
        assert!(unknown("mutant", "no_trunk", known).contains("did you mean no_trunc?"));
        let all = "unknown mutant paxos; expected one of: no_trunc, zxid_only";
        assert_eq!(unknown("mutant", "paxos", known), all);
    }
}
