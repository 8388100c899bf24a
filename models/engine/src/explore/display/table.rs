//! Formats tables and numbers.

use super::style::{columns, lines_of};
use comfy_table::{CellAlignment, ColumnConstraint, ContentArrangement, Table, presets};
use std::time::Duration;

/// Creates a borderless table that fits the terminal.
pub fn table_of(header: &[&str]) -> Table {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_content_arrangement(ContentArrangement::Dynamic)
        .set_width(columns() as u16)
        .set_header(header.iter().copied());
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table
}

/// Right-aligns the given columns and prevents them from wrapping.
pub fn align_right(table: &mut Table, columns: std::ops::Range<usize>) {
    for column in columns {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
            column.set_constraint(ColumnConstraint::ContentWidth);
        }
    }
}

/// A table with fixed column widths, so that each row can be printed as soon as it is known. A cell
/// that is too wide wraps to the next line.
pub struct StreamingTable(Vec<Column>);

/// A column of a [`StreamingTable`].
pub struct Column {
    title: &'static str,
    width: usize,
    is_number: bool,
}

/// Creates a left-aligned column that is `width` characters wide.
pub fn text_column(title: &'static str, width: usize) -> Column {
    let width = width.max(title.len());
    Column {
        title,
        width,
        is_number: false,
    }
}

/// Creates a right-aligned column that is `width` characters wide.
pub fn number_column(title: &'static str, width: usize) -> Column {
    Column {
        is_number: true,
        ..text_column(title, width)
    }
}

/// The number of spaces between two columns.
const COLUMN_GAP: usize = 2;

impl StreamingTable {
    /// Creates a table. The column at index `flexible` shrinks if the table is too wide.
    pub fn new(mut layout: Vec<Column>, flexible: usize) -> Self {
        let all: usize = layout.iter().map(|column| column.width + COLUMN_GAP).sum();
        let excess = (all - COLUMN_GAP).saturating_sub(columns());
        let column = &mut layout[flexible];
        column.width = column.width.saturating_sub(excess).max(column.title.len());
        Self(layout)
    }

    /// Formats the header row.
    pub fn header(&self) -> String {
        self.row(self.0.iter().map(|column| column.title))
    }

    /// Formats one row, which can span several lines.
    pub fn row<S: AsRef<str>>(&self, cells: impl IntoIterator<Item = S>) -> String {
        let cells = self.0.iter().zip(cells);
        let cells: Vec<_> = cells
            .map(|(column, text)| (column, lines_of(column.width, "", 0, text.as_ref())))
            .collect();
        let height = cells.iter().map(|(_, lines)| lines.len()).max();
        let line = |number: usize| {
            let cells = cells.iter().map(|(column, lines)| {
                let text = lines.get(number).map_or("", String::as_str);
                let width = column.width;
                if column.is_number {
                    format!("{text:>width$}")
                } else {
                    format!("{text:<width$}")
                }
            });
            let line = cells.collect::<Vec<_>>().join(&" ".repeat(COLUMN_GAP));
            line.trim_end().to_owned()
        };
        Vec::from_iter((0..height.unwrap_or(0)).map(line)).join("\n")
    }
}

/// Formats a number with thousands separators, such as `1,234,567`.
pub fn grouped(number: usize) -> String {
    match number / 1000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", grouped(thousands), number % 1000),
    }
}

/// Formats a count with a singular or plural noun, such as `1 epoch` or `1,024 writes`.
pub fn counted(number: usize, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{} {noun}{plural}", grouped(number))
}

/// Returns the number of states per second.
pub fn per_second(states: usize, elapsed: Duration) -> usize {
    (states as f64 / elapsed.as_secs_f64().max(1e-3)) as usize
}

/// Formats the number of states per second.
pub fn rate(states: usize, elapsed: Duration) -> String {
    grouped(per_second(states, elapsed))
}

/// Formats a duration in seconds, such as `1.5 s`.
pub fn seconds(elapsed: Duration) -> String {
    format!("{:.1} s", elapsed.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streamed_rows_are_aligned_and_fit_the_terminal() {
        let layout = vec![
            text_column("model", 8),
            text_column("bounds", 200),
            number_column("states", 7),
        ];
        let table = StreamingTable::new(layout, 1);
        let long = "bounds ".repeat(40);
        let text = [
            table.header(),
            table.row(["zab", long.trim_end(), "1,234"]),
            table.row(["election", "(3,0,0,0)", "17"]),
        ]
        .join("\n");
        assert!(text.lines().all(|line| line.chars().count() <= columns()));
        assert_eq!(text.matches("bounds").count(), 41, "{text}");
        let ends = |end: &str| {
            text.lines()
                .any(|line| line.len() == columns() && line.ends_with(end))
        };
        assert!(
            ends("states") && ends(" 1,234") && ends("     17"),
            "{text}"
        );
    }
}
