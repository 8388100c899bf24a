//! Generates the tables of the book's evidence page from the models and the specification.

use super::specification::{Invariant, SPEC, production_models, violators};
use keepright_properties::proof::{PROOF, SPECIFICATION, Spec};
use std::path::Path;

const HEADER: &str = "\
| Guarantee | Theorem | Models | Witness | Mutants | Code |
| --- | --- | --- | --- | --- | --- |
";

fn row(invariant: &Invariant) -> String {
    let id = &invariant.id;
    let mut models = Vec::new();
    let mut witness = "";
    for model in production_models().map(|model| &model.description) {
        if let Some(ids) = model.invariants.iter().find(|ids| ids.id == id) {
            models.push(format!("[{0}](#{0})", model.name));
            witness = ids.witness_id;
        }
    }
    let prose = invariant.prose.replace('|', "\\|").replace('\n', " ");
    let quoted = |name: &str| format!("`{name}`");
    let link = |file: &String| format!("[`{}`](../../../{file})", file.trim_start_matches("src/"));
    let cells = [
        format!("`{id}`: {prose}"),
        invariant.theorem.as_deref().map_or("none".into(), quoted),
        models.join(", "),
        quoted(witness),
        Vec::from_iter(violators(id).into_iter().map(quoted)).join(", "),
        Vec::from_iter(invariant.code.iter().map(link)).join(", "),
    ];
    format!("| {} |\n", cells.join(" | "))
}

/// Returns one section with the recorded searches for each model.
fn recorded_bounds() -> String {
    let mut text =
        "\n## Recorded bounds\n\nThe option `--all` repeats these searches. `run MODEL` \
         explains the bounds.\nMost replica scenarios also [limit the faults of the \
         network](../spec/verification/service-model.md#the-network).\n"
            .to_owned();
    for model in production_models() {
        text += &format!("\n### {}\n\n", model.name());
        text.extend(
            model
                .recorded
                .iter()
                .map(|it| format!("* {}\n", it.bounds())),
        );
    }
    text
}

/// `cargo xtask book` runs this test, and sets `BOOK_TABLES` to the directory for its output.
#[test]
fn book_tables_name_only_existing_theorems() {
    let spec = Spec::default().with_specification(SPECIFICATION).unwrap();
    let spec = spec.with_proof(PROOF).unwrap();
    let mut proved = format!("\n## Proved for all sizes, and checked for small sizes\n\n{HEADER}");
    let mut checked = format!("\n## Checked only for small sizes\n\n{HEADER}");
    for invariant in &SPEC.invariant {
        if let Some(theorem) = &invariant.theorem {
            assert!(spec.theorems().any(|name| name == theorem), "{theorem}");
            proved += &row(invariant);
        } else {
            checked += &row(invariant);
        }
    }
    if let Some(directory) = std::env::var_os("BOOK_TABLES") {
        let tables = [proved, checked, recorded_bounds()].concat();
        std::fs::write(Path::new(&directory).join("evidence.md"), tables).unwrap();
    }
}
