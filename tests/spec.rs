//! Checks that the specification and the code use the same names.
//!
//! These tests search the sources for words. They detect a name that changed on only one side, and
//! cannot check that the statements in the specification are true. The tests of `check` compare the
//! invariants and the mutants with its registry.

use keepright_test_support::root;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use toml::Value;

const INVARIANTS: &str = "spec/invariants.toml";
const DEVIATIONS: &str = "spec/deviations.toml";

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
                found.push(path.to_str().unwrap().replace('\\', "/"));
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
    let directories = ["src", "crates", "models", "tests"];
    directories
        .iter()
        .flat_map(|directory| files(directory, "rs"))
        .collect()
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

/// Returns the pieces of `text` that are enclosed in `quote` characters.
fn quoted(text: &str, quote: char) -> Vec<&str> {
    text.split(quote).skip(1).step_by(2).collect()
}

/// Returns the words of `source` that contain an underscore, except for those in comment lines.
fn words(source: &str) -> BTreeSet<&str> {
    let lines = source.lines().map(str::trim_start);
    let code = lines.filter(|line| !line.starts_with("//"));
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && letter != '_';
    let words = code.flat_map(|line| line.split(is_separator));
    words.filter(|word| word.contains('_')).collect()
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
        (word.len() == 3 || word.len() == 4 && *word != "D800")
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
    let source = read_all("src", "rs") + &read_all("crates", "rs") + &read_all("models", "rs");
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

    let mutants = ids(INVARIANTS, "mutant");
    let words = words(&source);
    let is_defined = |name: &str| mutants.contains(name) || words.contains(name);
    let missing: Vec<_> = names.into_iter().filter(|name| !is_defined(name)).collect();
    assert!(missing.is_empty(), "the source does not define {missing:?}");
}

#[test]
fn every_protocol_handler_is_in_the_spec() {
    let dispatchers = ["on_msg", "on_start", "on_timeout", "on_peer_message"];
    let chapters = read_all("spec", "md");
    let source = read_all("src", "rs");
    let missing: Vec<_> = words(&source)
        .into_iter()
        .filter(|name| name.starts_with("on_") && !dispatchers.contains(name))
        .filter(|name| !chapters.contains(&format!("`{name}`")))
        .collect();
    assert!(missing.is_empty(), "the spec does not mention {missing:?}");
}

#[test]
fn every_path_in_the_spec_and_every_spec_path_in_the_source_exists() {
    let is_path = |word: &&str| {
        let directories = [
            "src/", "crates/", "models/", "tests/", "spec/", "docs/", "benches/", "deploy/",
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

/// Returns the anchors of a document's headings, as GitHub and mdBook derive them.
fn anchors(document: &str) -> BTreeSet<String> {
    let headings = document.lines().filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let title = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = title.replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "");
        kept.replace(' ', "-")
    };
    headings.map(anchor).collect()
}

#[test]
fn every_relative_link_has_a_target() {
    let mut documents = files("spec", "md");
    documents.extend(["README.md", "ARCHITECTURE.md"].map(str::to_owned));
    let mut broken = Vec::new();
    for file in documents {
        let source = root().join(&file);
        for rest in read(&file).split("](").skip(1) {
            let link = rest.split(')').next().unwrap_or_default();
            let (name, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match name {
                "" => source.clone(),
                _ => source.parent().unwrap().join(name),
            };
            let has_anchor = || anchor.is_empty() || anchors(&read(&target)).contains(anchor);
            let is_valid = link.contains("://") || target.exists() && has_anchor();
            if !is_valid {
                broken.push(format!("{file}: {link}"));
            }
        }
    }
    assert!(broken.is_empty(), "broken links: {broken:#?}");
}

#[test]
fn limitations_explain_each_safety_exception() {
    let page = read("docs/src/operators/limits.md");
    let page = Vec::from_iter(page.split_whitespace()).join(" ");
    for failure in tables("spec/known-failures.toml", "failure") {
        let phrase = failure.get("limitation").and_then(Value::as_str);
        assert!(phrase.is_none_or(|it| page.contains(it)), "{phrase:?}");
    }
}
