//! Compares the searches of the bug corpus with the commands and the recorded bounds.

use crate::{Cli, Command, testing};
use clap::Parser as _;
use keepright_zab_models::bounded::bounds::Bounds;
use keepright_zab_models::bounded::catalogue;
use keepright_zab_models::liveness::recovery_time;
use std::sync::LazyLock;

/// The arguments of `check` in `tests/regressions/faults.toml`.
static SEARCHES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let text = std::fs::read_to_string(
        keepright_test_support::root().join("tests/regressions/faults.toml"),
    );
    let corpus: toml::Table = toml::from_str(&text.unwrap()).unwrap();
    let faults = corpus["fault"].as_array().unwrap().iter();
    let searches = faults.filter_map(|fault| fault.get("check")?.as_str());
    searches.map(str::to_owned).collect()
});

#[test]
fn every_search_in_the_corpus_is_a_valid_command() {
    for arguments in SEARCHES.iter() {
        testing::assert_valid(&format!("check {arguments}"));
    }
}

/// Returns the bounds in which patches of the corpus violate invariants of a bounded model of Zab.
fn bounds_of_patches(model: &str) -> Vec<Bounds> {
    let prefix = format!("run {model} --invariant ");
    let searches = SEARCHES.iter();
    let bounds = searches.filter(|it| it.starts_with(&prefix)).map(|it| {
        match Cli::parse_from(format!("check {it}").split(' ')).command {
            Some(Command::Run { scope, .. }) => scope.bounds.flags.group(),
            _ => unreachable!(),
        }
    });
    bounds.collect()
}

#[test]
fn recorded_bounds_cover_the_searches_of_the_patches() {
    for spec in catalogue::ALL {
        for bounds in bounds_of_patches(spec.setting.name) {
            let is_covered = spec.bounds.iter().any(|it| it.covers(&bounds));
            assert!(is_covered, "{} {bounds}", spec.setting.name);
        }
    }
}

#[test]
fn every_configuration_of_reconfig_detects_a_mutant_or_a_patch() {
    let cases = keepright_zab_models::mutants::cases::all().filter(|case| case.model == "reconfig");
    let safety = cases.filter(|case| !recovery_time::IDS.contains(&case.invariant));
    let mut detecting = bounds_of_patches("reconfig");
    detecting.extend(safety.map(|case| case.bounds));
    for bounds in catalogue::find("reconfig").expect("a model").bounds {
        assert!(detecting.iter().any(|it| bounds.covers(it)), "{bounds}");
    }
}
