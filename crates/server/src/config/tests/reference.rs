//! Generates the tables of the book's page on configuration keys, and checks their defaults.

use super::{THREE, load};
use crate::config::keys::KEYS;
use crate::config::parser::Parser;
use crate::config::row::Row;
use crate::config::values::Kind;
use std::fs;
use std::path::Path;

/// `cargo xtask book` runs this test, and sets `BOOK_TABLES` to the directory for its output.
#[test]
fn book_tables_are_included_in_the_page() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/src/reference/keys.md");
    let page = fs::read_to_string(path).unwrap();
    for rows in KEYS.chunk_by(|a, b| a.section == b.section) {
        let section = rows[0].section.to_lowercase().replace(' ', "-");
        let file = format!("keys-{section}.md");
        assert!(page.contains(&file), "keys.md does not include {file}");
        if let Some(directory) = std::env::var_os("BOOK_TABLES") {
            fs::write(Path::new(&directory).join(file), table(rows)).unwrap();
        }
    }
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
