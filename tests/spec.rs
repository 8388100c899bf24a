//! Checks that the specification and the code use the same names.
//!
//! Most of these tests read the sources as text. They detect a name that changed on only one side.
//! They cannot check that the statements in the specification are true.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use support::root;
use toml::Value;
use verification::{Mutant, invariants};
use zab::{Entry, Payload};

const INVARIANTS: &str = "spec/invariants.toml";
const DEVIATIONS: &str = "spec/deviations.toml";

/// A placeholder payload. These tests need only the names of the invariants.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Nothing;

impl Payload for Nothing {
    type Txn = u8;
    type Snapshot = types::persistent::Vector<Entry<u8>>;
}

/// Reads a file, given its path relative to the repository root.
fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the sorted paths of all files with `extension` under `directory`, except build output.
fn files(directory: &str, extension: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut directories = vec![root().join(directory)];
    while let Some(directory) = directories.pop() {
        let entries = fs::read_dir(&directory)
            .unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
        for entry in entries {
            let path = entry.unwrap().path();
            if path.is_dir() {
                directories.extend((!path.ends_with("target")).then_some(path));
            } else if path.extension().is_some_and(|actual| actual == extension) {
                let path = path.strip_prefix(root()).unwrap();
                found.push(path.to_str().unwrap().to_owned());
            }
        }
    }
    found.sort();
    found
}

/// Returns the concatenated contents of [`files`].
fn read_all(directory: &str, extension: &str) -> String {
    files(directory, extension).into_iter().map(read).collect()
}

/// Returns the paths of all Rust sources, including tests.
fn sources() -> Vec<String> {
    let directories = ["src", "models", "tests"];
    directories
        .iter()
        .flat_map(|directory| files(directory, "rs"))
        .collect()
}

fn is_test_file(path: &str) -> bool {
    path.ends_with("tests.rs") || path.starts_with("tests/") || path.contains("/tests/")
}

/// Returns the `[[name]]` tables of a TOML file.
fn tables(file: &str, name: &str) -> Vec<toml::Table> {
    let document: toml::Table = read(file)
        .parse()
        .unwrap_or_else(|error| panic!("{file}: {error}"));
    let Some(Value::Array(tables)) = document.get(name) else {
        panic!("{file} has no [[{name}]]");
    };
    let table = |value: &Value| value.as_table().unwrap().clone();
    tables.iter().map(table).collect()
}

/// Returns a string field, and panics if it is missing or empty.
fn text<'a>(table: &'a toml::Table, key: &str) -> &'a str {
    match table.get(key).and_then(Value::as_str) {
        Some(text) if !text.trim().is_empty() => text,
        _ => panic!("{key} is missing or empty in {table:?}"),
    }
}

/// Returns the `id` fields of the `[[name]]` tables, and panics on a duplicate.
fn ids(file: &str, name: &str) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for table in tables(file, name) {
        let id = text(&table, "id").to_owned();
        assert!(ids.insert(id.clone()), "{file} defines {id} twice");
    }
    ids
}

/// Returns an (invariant, item) pair for each item in each invariant's list `key`.
fn invariant_pairs(key: &str) -> BTreeSet<(String, String)> {
    let mut pairs = BTreeSet::new();
    for table in tables(INVARIANTS, "invariant") {
        let id = text(&table, "id");
        let items = table.get(key).and_then(Value::as_array);
        let items = items.filter(|items| !items.is_empty());
        for item in items.unwrap_or_else(|| panic!("{id} has no {key}")) {
            pairs.insert((id.to_owned(), item.as_str().unwrap().to_owned()));
        }
    }
    pairs
}

/// Panics with the differences between two sets.
#[track_caller]
fn assert_same<T: Ord + std::fmt::Debug>(in_code: &BTreeSet<T>, in_spec: &BTreeSet<T>) {
    assert!(
        in_code == in_spec,
        "only in the code: {:?}\nonly in the spec: {:?}",
        in_code.difference(in_spec).collect::<Vec<_>>(),
        in_spec.difference(in_code).collect::<Vec<_>>()
    );
}

/// Returns the text between the first `start` and the next `end`.
fn between<'a>(source: &'a str, start: &str, end: &str) -> &'a str {
    let section = source
        .split_once(start)
        .and_then(|(_, rest)| rest.split_once(end));
    section
        .unwrap_or_else(|| panic!("cannot find {start:?} followed by {end:?}"))
        .0
}

/// Returns the pieces of `text` that are enclosed in `quote` characters.
fn quoted(text: &str, quote: char) -> Vec<&str> {
    text.split(quote).skip(1).step_by(2).collect()
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for (index, letter) in name.char_indices() {
        if letter.is_uppercase() && index > 0 {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    snake
}

/// Returns the variants of all `Mutant` enums (protocol, service and replica), in snake case.
fn declared_mutants() -> BTreeSet<String> {
    let protocol = Mutant::ALL.iter().map(|mutant| format!("{mutant:?}"));
    let sources = [
        "models/service/hooks.rs",
        "models/service/replica/mutants.rs",
    ]
    .map(read);
    let service = sources
        .iter()
        .flat_map(|source| between(source, "pub enum Mutant {", "\n}").lines())
        .filter_map(|line| line.trim().strip_suffix(','))
        .filter(|name| name.chars().all(char::is_alphanumeric))
        .map(str::to_owned);
    let names = protocol.chain(service).filter(|name| name != "Unmodified");
    let others = TABULATED.into_iter().flat_map(tabulated_cases);
    let others = others.map(|case| case.mutant);
    names.map(|name| snake_case(&name)).chain(others).collect()
}

/// Returns each `Mutant::Name` that `source` mentions, in snake case.
fn mentioned_mutants(source: &str) -> impl Iterator<Item = String> {
    let is_end = |letter: char| !letter.is_alphanumeric();
    let names = source.split("Mutant::").skip(1);
    names.map(move |rest| snake_case(rest.split(is_end).next().unwrap_or_default()))
}

/// A row in a table of mutants or historical bugs.
struct Case {
    /// The name on the command line.
    name: String,
    /// The variant of `Mutant`, in snake case.
    mutant: String,
    /// The invariant that the mutant must violate.
    invariant: String,
}

/// Parses the rows of `file` that are written as calls of the function `constructor`.
fn cases(file: &str, constructor: &str) -> Vec<Case> {
    let source = read(file);
    let parse = |row: &str| {
        let row = row.split("\n];").next().unwrap_or_default();
        let row = row.split("\n    ),").next().unwrap_or_default();
        let ([name, _model, invariant], Some(mutant)) =
            (&quoted(row, '"')[..], mentioned_mutants(row).next())
        else {
            panic!("{file}: cannot parse the row {row}");
        };
        Case {
            name: (*name).to_owned(),
            mutant,
            invariant: (*invariant).to_owned(),
        }
    };
    let start = format!("\n    {constructor}(");
    source.split(&start).skip(1).map(parse).collect()
}

fn mutant_cases() -> Vec<Case> {
    let mut all = cases("models/zab/mutants/mod.rs", "case");
    let source = read("models/zab/mutants/unbounded.rs");
    all.extend(source.split("\n    case(").skip(1).map(|row| Case {
        name: between(row, "\"", "\"").to_owned(),
        mutant: snake_case(between(row, "Mutant::", ")")),
        invariant: between(row, ".violates(\"", "\"").to_owned(),
    }));
    all.extend(cases("models/service/replica/mutants.rs", "case"));
    let source = read("models/service/mutants.rs");
    all.extend(source.split("\n    Named(").skip(1).map(|row| Case {
        name: between(row, "\"", "\"").to_owned(),
        mutant: snake_case(between(row, ", ", ")")),
        invariant: between(row, ".violates(\"", "\"").to_owned(),
    }));
    all.extend(TABULATED.into_iter().flat_map(tabulated_cases));
    all
}

/// The models that list their mutants and their invariants in tables of the same form.
const TABULATED: [&str; 2] = ["disk", "mixed"];

fn tabulated_cases(model: &str) -> Vec<Case> {
    let source = read(format!("models/{model}/mutants.rs"));
    let parse = |row: &str| Case {
        name: between(row, "name: \"", "\"").to_owned(),
        mutant: between(row, "name: \"", "\"").to_owned(),
        invariant: between(row, "invariant: \"", "\"").to_owned(),
    };
    source.split("\n    Case {").skip(1).map(parse).collect()
}

/// Returns the (invariant, witness) pairs of such a model.
fn tabulated_invariants(model: &str) -> Vec<(String, String)> {
    let source = read(format!("models/{model}/invariants.rs"));
    let ids = quoted(between(&source, "pub const ALL", "\n];"), '"');
    let pair = |ids: &[&str]| (ids[0].to_owned(), ids[1].to_owned());
    ids.chunks(2).map(pair).collect()
}

fn bug_cases() -> Vec<Case> {
    cases("models/zab/bugs/cases.rs", "case")
}

/// Returns the (invariant, witness) pairs of the service model.
fn service_invariants() -> Vec<(String, String)> {
    let source = read("models/service/invariants.rs");
    let field = |row: &str, name: &str| between(row, &format!(" {name}: \""), "\"").to_owned();
    between(&source, "pub const ALL: &[Invariant] = &[", "\n];")
        .split("    Invariant {\n")
        .skip(1)
        .map(|row| (field(row, "id"), field(row, "witness_id")))
        .collect()
}

/// Returns the (invariant, witness) pairs of the replica model.
fn replica_invariants() -> Vec<(String, String)> {
    let source =
        read("models/service/replica/violation.rs") + &read("models/service/replica/invariants.rs");
    let pair = |row: &str| {
        let name = row.split(',').next().unwrap_or_default().trim();
        let id = between(&source, &format!("const {name}: &str = \""), "\"");
        (id.to_owned(), between(row, "\"", "\"").to_owned())
    };
    let rows = source.split("\n    invariant(").skip(1);
    rows.map(pair).collect()
}

#[test]
fn spec_lists_every_invariant_with_its_witness() {
    let mut in_code: BTreeSet<_> = invariants::all::<Nothing>()
        .into_iter()
        .map(|invariant| (invariant.id.to_owned(), invariant.witness_id.to_owned()))
        .collect();
    in_code.extend(TABULATED.into_iter().flat_map(tabulated_invariants));
    in_code.extend(service_invariants());
    in_code.extend(replica_invariants());
    let in_spec = tables(INVARIANTS, "invariant")
        .iter()
        .map(|table| {
            (
                text(table, "id").to_owned(),
                text(table, "witness").to_owned(),
            )
        })
        .collect();
    assert_same(&in_code, &in_spec);
}

#[test]
fn every_invariant_is_documented() {
    for table in tables(INVARIANTS, "invariant") {
        for key in ["title", "prose", "predicate", "apache"] {
            text(&table, key);
        }
    }
}

#[test]
fn every_mutant_is_in_the_spec_or_reproduces_a_bug() {
    let mut documented = ids(INVARIANTS, "mutant");
    documented.extend(bug_cases().into_iter().map(|bug| bug.mutant));
    assert_same(&declared_mutants(), &documented);
}

#[test]
fn spec_lists_the_mutants_that_violate_each_invariant() {
    // The remaining cases violate liveness properties, which are not in the list of invariants.
    let invariants = ids(INVARIANTS, "invariant");
    let in_code = mutant_cases()
        .into_iter()
        .chain(bug_cases())
        .filter(|case| invariants.contains(&case.invariant))
        .map(|case| (case.invariant, case.name))
        .collect();
    assert_same(&in_code, &invariant_pairs("mutants"));
}

#[test]
fn every_mutant_in_the_spec_is_tested() {
    let in_spec = ids(INVARIANTS, "mutant");
    let mut tested = BTreeSet::new();
    for case in mutant_cases() {
        assert_eq!(
            case.name, case.mutant,
            "a mutant must have the name of its enum variant"
        );
        tested.insert(case.name);
    }
    // Some mutants need five servers, so only the liveness tests detect them.
    let liveness_tests = read("models/zab/liveness/tests.rs");
    tested.extend(mentioned_mutants(&liveness_tests).filter(|name| in_spec.contains(name)));
    assert_same(&tested, &in_spec);
}

#[test]
fn spec_lists_the_models_that_check_each_invariant() {
    let source = read("models/zab/bounded/catalogue.rs");
    let mut in_code = BTreeSet::new();
    for spec in source.split("    Spec {\n").skip(1) {
        let setting = format!("const {}: Setting", between(spec, "setting: ", ","));
        let model = quoted(between(&source, &setting, ","), '"')[0].to_owned();
        if model != "election" {
            in_code.insert(("refinement".to_owned(), model.clone()));
        }
        let lists = between(spec, "invariants: &[", "]")
            .split(',')
            .map(str::trim);
        for list in lists.filter(|list| !list.is_empty()) {
            let ids = between(&source, &format!("const {list}: &[&str] ="), "];");
            in_code.extend(
                quoted(ids, '"')
                    .into_iter()
                    .map(|id| (id.to_owned(), model.clone())),
            );
        }
    }
    for model in TABULATED {
        let ids = tabulated_invariants(model).into_iter();
        in_code.extend(ids.map(|(id, _)| (id, model.to_owned())));
    }
    in_code.extend(invariants::REDUCTION_INVARIANTS.map(|id| (id.into(), "unbounded".into())));
    let service = service_invariants().into_iter();
    in_code.extend(service.map(|(id, _)| (id, "service".to_owned())));
    let replica = replica_invariants().into_iter();
    in_code.extend(replica.map(|(id, _)| (id, "replica".to_owned())));
    assert_same(&in_code, &invariant_pairs("models"));
}

#[test]
fn consensus_chapter_names_every_model_invariant_and_claim() {
    let files = files("models/protocols", "rs").into_iter();
    let source: String = files.filter(|file| !is_test_file(file)).map(read).collect();
    let in_code: BTreeSet<_> = [" id: ", " name: "]
        .into_iter()
        .flat_map(|field| source.split(field).skip(1))
        .filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next())
        .collect();
    assert!(in_code.len() > 30, "too few names were found: {in_code:?}");
    let chapter = read("spec/introduction/consensus.md");
    let in_spec = quoted(&chapter, '`').into_iter().collect();
    let missing: Vec<_> = in_code.difference(&in_spec).collect();
    assert!(
        missing.is_empty(),
        "spec/introduction/consensus.md does not mention {missing:?}"
    );
}

#[test]
fn every_deviation_is_documented_and_marked_in_its_source_file() {
    let mut unmarked = Vec::new();
    for table in tables(DEVIATIONS, "deviation") {
        for key in ["what", "theirs", "ours", "why"] {
            text(&table, key);
        }
        let id = text(&table, "id");
        let file = text(&table, "where");
        if !root().join(file).is_file() || !read(file).contains(id) {
            unmarked.push(format!("{id} in {file}"));
        }
    }
    assert!(unmarked.is_empty(), "missing references: {unmarked:?}");
}

#[test]
fn deviation_references_match_the_list() {
    let is_id = |word: &&str| {
        // D800 is a code unit, not a deviation.
        (word.len() == 3 || word.len() == 4 && word.starts_with("D1"))
            && word.starts_with('D')
            && word[1..].bytes().all(|b| b.is_ascii_digit())
    };
    let mut referenced = BTreeSet::new();
    for file in files("spec", "md").into_iter().chain(sources()) {
        let content = read(&file);
        let words = content.split(|letter: char| !letter.is_alphanumeric());
        referenced.extend(words.filter(is_id).map(str::to_owned));
    }
    assert_same(&referenced, &ids(DEVIATIONS, "deviation"));
}

#[test]
fn every_snake_case_name_in_the_spec_exists_in_the_source() {
    let source = read_all("src", "rs") + &read_all("models", "rs");
    let chapters = read_all("spec", "md");
    let deviations = tables(DEVIATIONS, "deviation");
    let mutants = tables(INVARIANTS, "mutant");
    let fields = deviations
        .iter()
        .chain(&mutants)
        .flat_map(toml::Table::values);
    let texts = fields.filter_map(Value::as_str).chain([chapters.as_str()]);
    let is_snake_case = |name: &&str| {
        name.contains('_')
            && name
                .bytes()
                .all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'_'))
    };
    let names: BTreeSet<_> = texts
        .flat_map(|text| quoted(text, '`'))
        .filter_map(|path| path.rsplit("::").next())
        // The source defines metrics without the prefix that `mntr` adds.
        .map(|name| name.strip_prefix("zk_").unwrap_or(name))
        .filter(is_snake_case)
        .collect();
    let handlers = names.iter().filter(|name| name.starts_with("on_")).count();
    assert!(
        handlers > 20,
        "only {handlers} handlers were found in the spec"
    );

    let mutants = declared_mutants();
    // One pass over the source is much faster than a search for each name.
    let mut defined = BTreeSet::new();
    let mut start = 0;
    for (end, byte) in source.bytes().enumerate() {
        if !byte.is_ascii_alphanumeric() && byte != b'_' {
            let forms = [
                ("fn ", "("),
                ("fn ", "<"),
                ("", ": "),
                ("\"", "\""),
                ("let ", " = "),
            ];
            let matches = |(before, after)| {
                source[..start].ends_with(before) && source[end..].starts_with(after)
            };
            if start < end && forms.into_iter().any(matches) {
                defined.insert(&source[start..end]);
            }
            start = end + 1;
        }
    }
    let is_defined = |name: &str| mutants.contains(name) || defined.contains(name);
    let missing: Vec<_> = names.into_iter().filter(|name| !is_defined(name)).collect();
    assert!(missing.is_empty(), "the source does not define {missing:?}");
}

#[test]
fn every_protocol_handler_is_in_the_spec() {
    let dispatchers = ["on_msg", "on_start", "on_timeout", "on_peer_message"];
    let chapters = read_all("spec", "md");
    let source = read_all("src/zab", "rs");
    let missing: BTreeSet<_> = source
        .split("fn on_")
        .skip(1)
        .filter_map(|rest| Some(format!("on_{}", rest.split(['(', '<']).next()?)))
        .filter(|name| !dispatchers.contains(&name.as_str()))
        .filter(|name| !chapters.contains(&format!("`{name}`")))
        .collect();
    assert!(missing.is_empty(), "the spec does not mention {missing:?}");
}

#[test]
fn every_path_in_the_spec_and_every_spec_path_in_the_source_exists() {
    let is_path = |word: &&str| {
        let directories = [
            "src/", "models/", "tests/", "spec/", "docs/", "benches/", "deploy/",
        ];
        directories
            .iter()
            .any(|directory| word.starts_with(directory))
            && word
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"/._-".contains(&b))
    };
    let mut missing = BTreeMap::new();
    for file in files("spec", "md").into_iter().chain(sources()) {
        let content = read(&file);
        for path in content.split('`').filter(is_path) {
            let is_checked = file.starts_with("spec/") || path.starts_with("spec/");
            if is_checked && !root().join(path).exists() {
                missing.insert(path.to_owned(), file.clone());
            }
        }
    }
    assert!(
        missing.is_empty(),
        "missing paths, and the files that mention them: {missing:#?}"
    );
}

#[test]
fn every_source_file_starts_with_a_summary() {
    let mut missing = sources();
    missing.retain(|file| !read(file).starts_with("//! "));
    assert!(missing.is_empty(), "no module comment in {missing:?}");
}

#[test]
fn every_relative_link_has_a_target() {
    let mut documents = files("spec", "md");
    documents.extend(["README.md", "ARCHITECTURE.md", "CHANGELOG.md"].map(str::to_owned));
    let mut broken = Vec::new();
    for file in documents {
        let directory = root().join(Path::new(&file).parent().unwrap());
        for link in read(&file).split("](").skip(1) {
            let target = link.split([')', '#']).next().unwrap_or_default();
            if !target.contains("://") && !directory.join(target).exists() {
                broken.push(format!("{file}: {target}"));
            }
        }
    }
    assert!(broken.is_empty(), "broken links: {broken:#?}");
}

/// Otherwise only a batch of a thousand runs would reveal that a message has been reworded.
#[test]
fn every_coverage_mark_of_the_simulation_is_part_of_a_message() {
    const LIST: &str = "tests/simulation/run_log.rs";
    let mut paths = [
        files("src", "rs"),
        files("tests/simulation", "rs"),
        files("models/properties/promises", "rs"),
    ]
    .concat();
    paths.retain(|path| path != LIST);
    let code: String = paths.iter().map(read).collect();
    let code = code.lines().filter(|line| !line.trim().starts_with("//"));
    let code: String = code.collect();
    let list = read(LIST);
    let marks = quoted(between(&list, "pub const MARKS", "\n];"), '"');
    assert!(marks.len() > 20, "{marks:?}");
    for mark in marks {
        assert!(code.contains(mark), "no message contains {mark:?}");
    }
}
