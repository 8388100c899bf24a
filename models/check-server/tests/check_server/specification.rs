//! Compares the models of both programs with the specification and the bug corpus.

use keepright_check::{CHECK, testing};
use keepright_check_server::CHECK_SERVER;
use keepright_engine::explore::registry::Entry;
use keepright_engine::spec;
use keepright_properties::Mutant;
use keepright_zab_models::liveness::recovery_time;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The contents of `spec/invariants.toml`.
#[derive(Deserialize)]
pub struct Specification {
    pub invariant: Vec<Invariant>,
    mutant: Vec<DescribedMutant>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Invariant {
    pub id: String,
    title: String,
    pub prose: String,
    predicate: String,
    apache: String,
    note: Option<String>,
    pub theorem: Option<String>,
    pub code: Vec<String>,
}

#[derive(Deserialize)]
struct DescribedMutant {
    id: String,
}

pub static SPEC: LazyLock<Specification> =
    LazyLock::new(|| toml::from_str(spec::INVARIANTS).expect("spec/invariants.toml"));

/// The contents of `tests/regressions/faults.toml`.
#[derive(Deserialize)]
struct Corpus {
    fault: Vec<Fault>,
}

#[derive(Deserialize)]
struct Fault {
    name: String,
    check: Option<String>,
    check_server: Option<String>,
    expect: Option<String>,
}

static CORPUS: LazyLock<Corpus> =
    LazyLock::new(|| toml::from_str(&read("tests/regressions/faults.toml")).expect("the corpus"));

static MODELS: LazyLock<Vec<Entry>> = LazyLock::new(|| {
    let programs = [&CHECK, &CHECK_SERVER].into_iter();
    programs.flat_map(|program| (program.models)()).collect()
});

fn read(path: &str) -> String {
    let text = std::fs::read_to_string(keepright_test_support::root().join(path));
    text.unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the models that run production code.
pub fn production_models() -> impl Iterator<Item = &'static Entry> {
    let all = MODELS.iter();
    all.filter(|model| model.description.subject.is_some())
}

/// Returns the names of the mutants and of the patches in the corpus that must violate `id`.
pub fn violators(id: &str) -> BTreeSet<&'static str> {
    let cases = MODELS.iter().flat_map(Entry::cases);
    let mutants = cases.filter(|case| case.invariant == id);
    let expected = Some(format!("^{id} is violated"));
    let patches = CORPUS.fault.iter();
    let patches = patches
        .filter(|it| (it.check.is_some() || it.check_server.is_some()) && it.expect == expected);
    let names = mutants.map(|case| case.name);
    names.chain(patches.map(|it| &*it.name)).collect()
}

/// Asserts that the specification has each name of the code exactly once, and no other name.
#[track_caller]
fn assert_same<'a>(mut in_code: BTreeSet<&'a str>, mut in_spec: Vec<&'a str>) {
    in_spec.retain(|name| !in_code.remove(name));
    assert!(
        in_code.is_empty() && in_spec.is_empty(),
        "spec/invariants.toml lacks {in_code:?}, and must drop {in_spec:?}"
    );
}

#[test]
fn spec_describes_every_invariant() {
    let checked = production_models().flat_map(|model| &model.description.invariants);
    let checked: BTreeSet<_> = checked.map(|ids| ids.id).collect();
    for invariant in keepright_properties::invariants::all::<keepright_properties::Writes>() {
        let id = invariant.id;
        assert!(checked.contains(id), "no model checks {id}");
    }
    assert_same(checked, SPEC.invariant.iter().map(|it| &*it.id).collect());
    for it in &SPEC.invariant {
        let required = [&it.title, &it.prose, &it.predicate, &it.apache];
        let mut texts = required.into_iter().chain(&it.note);
        assert!(texts.all(|text| !text.trim().is_empty()), "{}", it.id);
        assert!(!it.code.is_empty(), "{} names no code", it.id);
        for file in &it.code {
            assert!(
                keepright_test_support::root().join(file).is_file(),
                "{}: {file}",
                it.id
            );
        }
    }
}

#[test]
fn spec_describes_every_mutant() {
    let cases = production_models().flat_map(|model| &model.mutants);
    let mut names: BTreeSet<_> = cases.map(|case| case.name).collect();
    names.extend(WITHOUT_CASE);
    assert_same(names, SPEC.mutant.iter().map(|it| &*it.id).collect());
}

/// The mutants that only the tests in `models/zab/src/liveness` run.
const WITHOUT_CASE: &[&str] = &["start_ignores_other_peers", "lineage_after_history"];

#[test]
fn every_mutant_of_zab_is_described_or_reproduces_a_bug() {
    let is_name_of = |mutant: Mutant, name: &str| {
        format!("{mutant:?}").eq_ignore_ascii_case(&name.replace('_', ""))
    };
    for &mutant in &Mutant::ALL[1..] {
        let mut bugs = keepright_zab_models::bugs::REPRODUCED.iter();
        let is_described = SPEC.mutant.iter().any(|it| is_name_of(mutant, &it.id));
        assert!(
            is_described || bugs.any(|case| case.mutant == mutant),
            "{mutant:?} has no case"
        );
    }
    for case in keepright_zab_models::mutants::ALL {
        assert!(is_name_of(case.mutant, case.name), "{}", case.name);
    }
}

#[test]
fn every_invariant_has_a_mutant_or_a_patch_that_violates_it() {
    let invariants = MODELS
        .iter()
        .flat_map(|model| &model.description.invariants);
    // The patch for `led_if_possible` needs five servers, so its detector is a test.
    let liveness = recovery_time::IDS
        .into_iter()
        .filter(|id| *id != "led_if_possible");
    for id in invariants.map(|ids| ids.id).chain(liveness) {
        assert!(!violators(id).is_empty(), "nothing violates {id}");
    }
}

#[test]
fn every_search_in_the_corpus_is_a_valid_command() {
    CHECK_SERVER.install();
    for arguments in CORPUS
        .fault
        .iter()
        .filter_map(|it| it.check_server.as_ref())
    {
        testing::assert_valid(&format!("check-server {arguments}"));
    }
}

#[test]
fn consensus_chapter_names_every_teaching_model_with_its_properties() {
    let chapter = read("spec/introduction/consensus.md");
    let all = MODELS.iter().map(|model| &model.description);
    for model in all.filter(|model| model.subject.is_none()) {
        let mut names = vec![model.name];
        names.extend(model.invariants.iter().map(|ids| ids.id));
        names.extend(&model.other_properties);
        names.retain(|name| !chapter.contains(&format!("`{name}`")));
        assert!(names.is_empty(), "the chapter does not mention {names:?}");
    }
}
