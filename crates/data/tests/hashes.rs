//! Tests that the hashes of states are prefix-free, so that adjacent collections cannot collide.
//!
//! A derived hash concatenates the hashes of the fields. If every collection in a hashed type
//! includes its length, the hashed bytes of one value are never a prefix of another's. The same
//! then holds for every type that is composed of them.
//!
//! Spec: `spec/verification/zab-models.md`.

use keepright_data::jute::SetWatches;
use keepright_data::znode::Data;
use keepright_test_support::root;
use keepright_types::Zxid;
use keepright_types::persistent::{OrdMap, OrdSet, Vector};
use proptest::collection::vec;
use proptest::prelude::*;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Debug;
use std::fs;
use std::hash::{Hash, Hasher};
use std::path::Path;
use std::sync::Arc;

/// The external generic types that may appear in a hashed type.
const TESTED_TYPES: [&str; 12] = [
    "Arc",
    "BTreeMap",
    "BTreeSet",
    "Box",
    "Cow", // It hashes its content, like `Box`.
    "Option",
    "Range", // It hashes its two ends.
    "Result",
    "SmallVec",
    "Vec",
    "VecDeque",
    "Deserialize", // This is a trait bound, not a field type.
];

/// A hasher that records all bytes that it receives.
#[derive(Default)]
struct Record(Vec<u8>);

impl Hasher for Record {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        0
    }
}

fn hashed(value: &impl Hash) -> Vec<u8> {
    let mut record = Record::default();
    value.hash(&mut record);
    record.0
}

/// Checks that the hashed bytes of no value are a prefix of another value's.
fn assert_prefix_free<T: Hash + PartialEq + Debug>(values: &[T]) -> Result<(), TestCaseError> {
    let records: Vec<Vec<u8>> = values.iter().map(hashed).collect();
    for (value, record) in values.iter().zip(&records) {
        for (other, longer) in values.iter().zip(&records) {
            let alike = value != other && longer.starts_with(record);
            prop_assert!(!alike, "{value:?} hashes the beginning of {other:?}");
        }
    }
    Ok(())
}

/// Returns each prefix of a sequence as a collection.
fn prefixes<C: FromIterator<T>, T: Clone>(all: &[T]) -> Vec<C> {
    let part = |end: usize| all[..end].iter().cloned().collect();
    (0..=all.len()).map(part).collect()
}

proptest! {
    #[test]
    fn every_collection_hash_is_prefix_free(elements in vec(0..2u8, 0..6)) {
        let ascending: Vec<u16> = (0..).zip(&elements).map(|(at, n)| 2 * at + u16::from(*n)).collect();
        let entries: Vec<(u16, u8)> = ascending.iter().copied().zip(elements.iter().copied()).collect();
        assert_prefix_free::<Vector<u8>>(&prefixes(&elements))?;
        assert_prefix_free::<OrdSet<u16>>(&prefixes(&ascending))?;
        assert_prefix_free::<OrdMap<u16, u8>>(&prefixes(&entries))?;
        assert_prefix_free::<Vec<u8>>(&prefixes(&elements))?;
        assert_prefix_free::<VecDeque<u8>>(&prefixes(&elements))?;
        assert_prefix_free::<Arc<[u8]>>(&prefixes(&elements))?;
        assert_prefix_free::<Box<[u8]>>(&prefixes(&elements))?;
        assert_prefix_free::<SmallVec<u8, 2>>(&prefixes(&elements))?;
        assert_prefix_free::<BTreeSet<u16>>(&prefixes(&ascending))?;
        assert_prefix_free::<BTreeMap<u16, u8>>(&prefixes(&entries))?;
        let text = |part: &Vec<u8>| part.iter().map(|n| char::from(b'a' + n)).collect::<String>();
        let parts: Vec<Vec<u8>> = prefixes(&elements);
        assert_prefix_free(&parts.iter().map(text).collect::<Vec<_>>())?;
        assert_prefix_free(&parts.iter().map(|part| Some(part.clone())).chain([None]).collect::<Vec<_>>())?;
        assert_prefix_free(&parts.iter().cloned().map(Data::from).chain([Data::NULL]).collect::<Vec<_>>())?;
        let results = parts.iter().flat_map(|part| [Ok(part.clone()), Err(part.clone())]);
        assert_prefix_free(&results.collect::<Vec<_>>())?;
    }

    #[test]
    fn lists_side_by_side_hash_by_where_each_ends(paths in vec("[ab]{0,2}", 1..5), mut ends in vec(0..5usize, 4), mut others in vec(0..5usize, 4)) {
        let split = |ends: &mut Vec<usize>| {
            ends.sort_unstable();
            let at = |end: usize| end.min(paths.len());
            let part = |from: usize, to: usize| paths[at(from)..at(to)].to_vec();
            SetWatches {
                relative_zxid: Zxid(1),
                data: part(0, ends[0]),
                exists: part(ends[0], ends[1]),
                children: part(ends[1], ends[2]),
                persistent: part(ends[2], ends[3]),
                recursive: part(ends[3], paths.len()),
            }
        };
        let one = split(&mut ends);
        let other = split(&mut others);
        prop_assert_eq!(one == other, hashed(&one) == hashed(&other));
    }
}

/// Returns the identifiers that are followed by `<` in a line.
fn with_parameters(line: &str) -> impl Iterator<Item = &str> {
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let before = line.match_indices('<').map(|(at, _)| &line[..at]);
    before.filter_map(move |before| before.rsplit(|letter| !is_word(letter)).next())
}

fn sources(dir: &Path, found: &mut Vec<String>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(fs::read_to_string(&path).unwrap());
        }
    }
}

#[test]
fn every_collection_in_a_hashed_type_is_tested() {
    let mut files = Vec::new();
    for dir in ["src", "crates", "models"] {
        sources(&root().join(dir), &mut files);
    }
    let mut own = BTreeSet::new();
    let mut named = BTreeSet::new();
    for file in &files {
        let mut is_hashed = false;
        for line in file.lines().filter(|line| !line.trim().starts_with("//")) {
            let defines = ["struct ", "enum ", "type "]
                .iter()
                .any(|word| line.contains(word));
            if defines {
                own.extend(with_parameters(line).take(1));
            }
            if line.starts_with("#[derive(") {
                is_hashed = line.contains("Hash");
            } else if is_hashed {
                named.extend(with_parameters(line).filter(|word| !word.is_empty()));
                is_hashed =
                    !(line.starts_with('}') || !line.starts_with(' ') && line.ends_with(';'));
            }
        }
    }
    assert!(
        named.contains("OrdMap") && named.contains("Vec"),
        "{named:?}"
    );
    let untried: Vec<_> = named
        .difference(&own)
        .filter(|name| !TESTED_TYPES.contains(name))
        .collect();
    assert!(untried.is_empty(), "not tried: {untried:?}");
}
