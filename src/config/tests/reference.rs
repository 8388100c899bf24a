//! Generates the tables of the book's page on configuration keys, and checks their defaults.

use super::{THREE, load};
use crate::keys::KEYS;
use crate::parser::Parser;
use crate::row::Row;
use crate::values::Kind;
use std::fs;
use std::path::Path;

#[test]
fn reference_page_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/src/reference/keys.md");
    let mut page = fs::read_to_string(&path).unwrap();
    for rows in KEYS.chunk_by(|a, b| a.book.section == b.book.section) {
        let section = rows[0].book.section;
        let heading = page.find(&format!("\n## {section}\n"));
        let heading = heading.unwrap_or_else(|| panic!("add {section} with a table to keys.md"));
        let start = heading + page[heading..].find("| Key |").unwrap();
        let end = start + page[start..].find("\n\n").unwrap();
        page.replace_range(start..end, &table(rows));
    }
    if std::env::var_os("UPDATE_DOCS").is_some() {
        fs::write(&path, &page).unwrap();
    }
    assert!(
        fs::read_to_string(&path).unwrap() == page,
        "keys.md is out of date; run this test with UPDATE_DOCS=1"
    );
}

fn table(rows: &[Row]) -> String {
    let mut table = "| Key | Meaning | Default | ZooKeeper |\n| --- | --- | --- | --- |".to_owned();
    for row in rows {
        let mut names = format!("`{}`", row.names.join("`, `"));
        names.extend(row.aliases.iter().map(|alias| format!(" (`{alias}`)")));
        let book = &row.book;
        let cells = [&names, book.meaning.trim(), book.default, book.zookeeper];
        table += &format!("\n| {} |", cells.join(" | "));
    }
    table
}

#[test]
fn documented_default_of_a_switch_or_number_is_the_initial_value_of_its_field() {
    let defaults = load(THREE, Some("1")).unwrap();
    for row in KEYS {
        let key = row.names[0];
        let value = row.book.default.split(' ').next().unwrap();
        let value = value.replace(['`', ','], "");
        // A default that is described in words is not a valid value.
        if matches!(
            row.kind,
            Kind::Switch | Kind::Number(..) | Kind::Clamped(..)
        ) && let Some(store) = row.store
            && let Ok(Some(value)) = Parser::default().validate(row.kind, key, &value)
        {
            let mut config = defaults.clone();
            store(&mut config, &value);
            let is_unchanged = format!("{config:?}") == format!("{defaults:?}");
            assert!(is_unchanged, "the default of {key} is not {value}");
        }
    }
}
