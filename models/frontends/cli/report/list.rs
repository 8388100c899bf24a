//! `check list`: the models, invariants, scenarios, mutants and historical bugs.

use explore::display::style::wrapped;
use serde::{Deserialize, Serialize};
use service_models::replica;
use std::collections::BTreeSet;
use std::sync::LazyLock;
use zab_models::bounded::catalogue;
use zab_models::bugs::{self, Bug};
use zab_models::{mutants, unbounded};

/// The text of `spec/invariants.toml`.
pub const INVARIANTS: &str = include_str!("invariants.toml");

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
    pub fn mutants(&self) -> impl Iterator<Item = mutants::Named> {
        let all = crate::select::all_mutants();
        all.filter(|(name, case)| self.matches(&["mutants", name, case.invariant()]))
    }

    /// Returns the selected bugs. The name of the system also counts as a match.
    pub fn bugs(&self) -> impl Iterator<Item = &'static Bug> {
        let bugs = bugs::all().iter();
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

impl ModelEntry {
    fn new(
        name: &'static str,
        about: &'static str,
        bounds: &[impl ToString],
        invariants: Vec<&'static str>,
    ) -> Self {
        Self {
            name,
            about,
            bounds: bounds.iter().map(ToString::to_string).collect(),
            invariants,
            scenarios: Vec::new(),
            claims: Vec::new(),
        }
    }
}

/// Returns every model.
pub fn models() -> Vec<ModelEntry> {
    let mut models = Vec::new();
    for spec in catalogue::ALL {
        let name = spec.setting.name;
        let ids = spec.invariants();
        models.push(ModelEntry::new(name, spec.about, spec.bounds, ids));
    }
    let ids = unbounded::invariants(unbounded::BOUNDS[0]);
    let model = ModelEntry::new(unbounded::NAME, unbounded::ABOUT, unbounded::BOUNDS, ids);
    models.push(model);
    let ids = service_models::invariants::ALL
        .iter()
        .map(|i| i.id)
        .collect();
    models.push(ModelEntry {
        scenarios: scenarios().collect(),
        ..ModelEntry::new(
            service_models::NAME,
            service_models::ABOUT,
            service_models::BOUNDS,
            ids,
        )
    });
    let bounds = replica::catalogue::recorded();
    let ids = replica::invariants::ids();
    models.push(ModelEntry {
        scenarios: cases().collect(),
        ..ModelEntry::new(replica::NAME, replica::ABOUT, &bounds, ids)
    });
    let ids = disk::invariants::ALL.map(|ids| ids.id).to_vec();
    models.push(ModelEntry::new(disk::NAME, disk::ABOUT, disk::BOUNDS, ids));
    let ids = mixed::invariants::ALL.map(|ids| ids.id).to_vec();
    models.push(ModelEntry::new(
        mixed::NAME,
        mixed::ABOUT,
        mixed::BOUNDS,
        ids,
    ));
    for kind in protocols::ALL.iter() {
        let ids = kind.invariants.iter().map(|i| i.id).collect();
        models.push(ModelEntry {
            claims: kind.claims(None).iter().map(|c| c.property.id).collect(),
            ..ModelEntry::new(kind.info.name, kind.info.about, kind.info.bounds, ids)
        });
    }
    models
}

fn scenarios() -> impl Iterator<Item = Entry> {
    service_models::script::ALL.iter().map(|scenario| Entry {
        name: scenario.name,
        about: scenario.about,
    })
}

fn cases() -> impl Iterator<Item = Entry> {
    replica::catalogue::ALL.iter().map(|scenario| Entry {
        name: scenario.name,
        about: scenario.about,
    })
}

/// Returns every invariant with the first sentence of its description.
fn invariants() -> Vec<Entry> {
    #[derive(Deserialize)]
    struct Spec {
        invariant: Vec<Invariant>,
    }

    #[derive(Deserialize)]
    struct Invariant {
        id: String,
        prose: String,
    }
    static SPEC: LazyLock<Spec> =
        LazyLock::new(|| toml::from_str(INVARIANTS).expect("the list of invariants is valid"));
    let of_keepright = SPEC.invariant.iter().map(|i| (&*i.id, &*i.prose));
    let others = protocols::ALL.iter().flat_map(|kind| &kind.invariants);
    let entry = |(name, prose): (_, &'static str)| {
        let about = prose
            .find(". ")
            .map_or(prose, |end| &prose[..=end])
            .trim_end();
        Entry { name, about }
    };
    let all = of_keepright.chain(others.map(|invariant| (invariant.id, invariant.prose)));
    all.map(entry).collect()
}

/// Formats the entries that `filter` selects. Returns an empty string if there are none.
pub fn text(filter: &Filter) -> String {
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
    let heading = "Models (check run NAME; to see the recorded bounds: check list NAME)";
    section(heading, lines);

    let entry = |entry: Entry| line(entry.name, entry.about);
    let lines = filter.invariants().into_iter().map(entry);
    section("Invariants", lines.collect());

    let selected = scenarios().filter(|s| filter.matches(&["scenarios", s.name, s.about]));
    let heading = "Scenarios (check run service --scenario NAME)";
    section(heading, selected.map(entry).collect());

    let selected = cases().filter(|s| filter.matches(&["replica cases", s.name, s.about]));
    let heading = "Scenarios of whole replicas (check run replica --case NAME)";
    section(heading, selected.map(entry).collect());

    let claims = protocols::ALL.iter().flat_map(|kind| kind.claims(None));
    let claims = claims.map(|claim| (claim.property.id, claim.property.prose));
    let claims = claims.filter(|(id, prose)| filter.matches(&["claims", id, prose]));
    let heading = "Known weaknesses of the other protocols (check run PROTOCOL --claim NAME)";
    section(heading, claims.map(|(id, prose)| line(id, prose)).collect());

    let mutants = filter
        .mutants()
        .map(|(name, case)| (name, case.invariant()));
    let mutants = BTreeSet::from_iter(mutants).into_iter();
    let lines = mutants.map(|(name, id)| line(name, &format!("violates {id}")));
    section("Mutants (check mutants NAME)", lines.collect());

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
            model.contains("(3,2,1,1)") && model.contains("  committed_survives: "),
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
