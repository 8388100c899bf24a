//! `check list`: the models, invariants, scenarios, mutants and historical bugs.

use crate::{program, registry};
use keepright_engine::explore::display::style::wrapped;
use keepright_engine::explore::registry::AnyCase;
use keepright_engine::spec;
use keepright_zab_models::bugs::{self, Bug};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The text of `spec/invariants.toml`.
pub const INVARIANTS: &str = spec::INVARIANTS;

#[derive(Deserialize)]
struct Spec {
    invariant: Vec<Described>,
    mutant: Vec<Described>,
}

#[derive(Deserialize)]
struct Described {
    id: String,
    prose: String,
}

static SPEC: LazyLock<Spec> =
    LazyLock::new(|| toml::from_str(INVARIANTS).expect("the list of invariants is valid"));

/// Returns whether the specification describes this mutant, which can belong to either program.
pub fn is_described_mutant(name: &str) -> bool {
    SPEC.mutant.iter().any(|it| it.id == name)
}

/// A model with its recorded bounds and the ids of its invariants.
#[derive(Serialize)]
pub struct ModelEntry {
    pub name: &'static str,
    pub about: &'static str,
    pub bounds: Vec<String>,
    pub invariants: Vec<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scenarios: Vec<Entry>,
    /// The ids of the known weaknesses of a teaching protocol.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<&'static str>,
}

/// A name with a one-sentence description.
#[derive(Serialize)]
pub struct Entry {
    pub name: &'static str,
    pub about: &'static str,
}

/// Selects the entries whose name or description contains a text, ignoring case.
pub struct Filter(String);

impl Filter {
    /// Creates a filter. Without a text, it selects everything.
    pub fn new(text: Option<&str>) -> Self {
        Self(bugs::canonical_name(text.unwrap_or_default()))
    }

    /// Returns whether any of `fields` contains the text.
    fn matches(&self, fields: &[&str]) -> bool {
        let mut fields = fields.iter();
        fields.any(|field| field.to_lowercase().contains(&self.0))
    }

    /// Returns the cases of the selected mutants. The violated invariant also counts as a match.
    pub fn mutants(&self) -> impl Iterator<Item = AnyCase> {
        let all = registry::all_mutants();
        all.filter(|case| self.matches(&["mutants", case.name, case.invariant]))
    }

    /// Returns the selected bugs. The name of the system also counts as a match.
    pub fn bugs(&self) -> impl Iterator<Item = &'static Bug> {
        let bugs = bugs::all().iter().filter(|_| program::is_check());
        bugs.filter(|bug| self.matches(&["bugs", &bug.name, &bug.system, &bug.title]))
    }

    /// Returns the selected models.
    pub fn models(&self) -> Vec<ModelEntry> {
        let mut models = models();
        models.retain(|model| self.matches(&["models", model.name, model.about]));
        models
    }

    /// Returns the selected invariants. The name of a model also selects its invariants.
    pub fn invariants(&self) -> Vec<Entry> {
        let model = models().into_iter().find(|model| model.name == self.0);
        let of_model = model.map(|model| model.invariants).unwrap_or_default();
        let mut invariants = invariants();
        invariants.retain(|entry| {
            of_model.contains(&entry.name) || self.matches(&["invariants", entry.name, entry.about])
        });
        invariants
    }
}

/// Returns every model.
fn models() -> Vec<ModelEntry> {
    let models = registry::own().iter().map(|model| {
        let description = &model.description;
        let scenarios = description.scenarios.iter();
        let claims = keepright_protocols::find(model.name()).map(|kind| kind.claims(None));
        ModelEntry {
            name: description.name,
            about: description.about,
            bounds: model.recorded.iter().map(|it| it.bounds()).collect(),
            invariants: description.invariants.iter().map(|it| it.id).collect(),
            scenarios: scenarios
                .map(|&(name, about)| Entry { name, about })
                .collect(),
            claims: claims.iter().flatten().map(|it| it.property.id).collect(),
        }
    });
    models.collect()
}

/// Returns every invariant with the first sentence of its description.
fn invariants() -> Vec<Entry> {
    let of_keepright = SPEC.invariant.iter().map(|i| (&*i.id, &*i.prose));
    let others = registry::teaching_protocols().flat_map(|kind| &kind.invariants);
    let entry = |(name, prose): (_, &'static str)| {
        let about = prose
            .find(". ")
            .map_or(prose, |end| &prose[..=end])
            .trim_end();
        Entry { name, about }
    };
    let all = of_keepright.chain(others.map(|invariant| (invariant.id, invariant.prose)));
    let checked = BTreeSet::from_iter(models().into_iter().flat_map(|model| model.invariants));
    let own = all.filter(|(id, _)| checked.contains(id));
    own.map(entry).collect()
}

/// Formats the entries that `filter` selects. Returns an empty string if there are none.
pub fn text(filter: &Filter) -> String {
    let program = program::current().name;
    let line = |name: &str, about: &str| wrapped(&format!("  {name}: "), 6, about) + "\n";
    let mut text = String::new();
    let mut section = |heading: &str, lines: String| {
        if !lines.is_empty() {
            text += &format!("{heading}\n{lines}\n");
        }
    };

    let mut lines = String::new();
    for model in filter.models() {
        lines += &line(model.name, model.about);
        // Details are long, so they are shown only for the model that the filter names.
        if model.name == filter.0 {
            lines.extend(model.bounds.iter().map(|text| format!("      {text}\n")));
        }
    }
    let heading =
        &format!("Models ({program} run NAME; to see the recorded bounds: {program} list NAME)");
    section(heading, lines);

    let entry = |entry: Entry| line(entry.name, entry.about);
    let lines = filter.invariants().into_iter().map(entry);
    section("Invariants", lines.collect());

    for model in registry::own() {
        let title = format!("{} scenarios", model.name());
        let scenarios = model.description.scenarios.iter();
        let selected = scenarios.filter(|(name, about)| filter.matches(&[&title, name, about]));
        let lines = selected.map(|(name, about)| line(name, about));
        let option = if model.name() == "lifecycle" {
            "life"
        } else {
            "scenario"
        };
        let heading = format!("Scenarios ({program} run {} --{option} NAME)", model.name());
        section(&heading, lines.collect());
    }

    let claims = registry::teaching_protocols().flat_map(|kind| kind.claims(None));
    let claims = claims.map(|claim| (claim.property.id, claim.property.prose));
    let claims = claims.filter(|(id, prose)| filter.matches(&["claims", id, prose]));
    let heading = "Known weaknesses of the other protocols (check run PROTOCOL --claim NAME)";
    section(heading, claims.map(|(id, prose)| line(id, prose)).collect());

    let mutants = filter.mutants().map(|case| (case.name, case.invariant));
    let mutants = BTreeSet::from_iter(mutants).into_iter();
    let lines = mutants.map(|(name, id)| line(name, &format!("violates {id}")));
    section(
        &format!("Mutants ({program} mutants NAME)"),
        lines.collect(),
    );

    let lines = filter.bugs().map(|bug| line(&bug.name, &bug.title));
    section("Historical bugs (check bugs NAME)", lines.collect());
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_invariant_of_every_model_has_a_description() {
        let described: BTreeSet<_> = invariants().iter().map(|entry| entry.name).collect();
        for model in models() {
            for id in model.invariants {
                assert!(described.contains(id), "{}: {id}", model.name);
            }
        }
    }

    #[test]
    fn filter_selects_by_name_description_model_and_section() {
        let list = |filter| text(&Filter::new(Some(filter)));
        let bug = list("ZOOKEEPER-4643");
        assert!(bug.contains("zk4643: ") && !bug.contains("Models"), "{bug}");
        let model = list("zab");
        assert!(
            model.contains("(3,2,1,1) por") && model.contains("  committed_survives: "),
            "{model}"
        );
        let invariants = list("invariants");
        assert!(
            invariants.contains("  agreement: ") && !invariants.contains("zk4643"),
            "{invariants}"
        );
        assert_eq!(list("no such text"), "");
    }
}
