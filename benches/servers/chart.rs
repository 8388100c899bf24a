//! Draws throughput as a bar chart with one group of bars per load. All bars start at zero.

use super::rounds::Summary;

// Sizes in pixels: the line height, the width of a column of groups, the space for labels, and the
// longest bar.
const LINE: usize = 18;
const COLUMN: usize = 420;
const LABEL: usize = 125;
const MAX_BAR: f64 = 220.0;

/// The results of one load, with one bar per ensemble.
pub struct Group {
    pub name: String,
    pub bars: Vec<Summary>,
}

/// Returns an SVG image with two columns of groups. Each group has its own scale.
pub fn draw(names: &[&str], groups: &[Group]) -> String {
    let rows = groups.len().div_ceil(2);
    let each = (names.len() + 2) * LINE;
    let width = 2 * COLUMN;
    let height = rows * each + 2 * LINE;
    let mut lines = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" font-family="sans-serif" font-size="12">"#
        ),
        r#"<rect width="100%" height="100%" fill="white"/>"#.to_owned(),
        format!(
            r#"<text x="8" y="{LINE}">Requests per second: median, with a line from minimum to maximum. Each load has its own scale.</text>"#
        ),
    ];
    for (index, Group { name, bars }) in groups.iter().enumerate() {
        let x = index / rows * COLUMN + LABEL;
        let y = index % rows * each + 3 * LINE;
        lines.push(format!(
            r#"<g transform="translate({x} {y})"><text font-weight="bold">{name}</text>"#
        ));
        let scale = MAX_BAR / bars.iter().map(|bar| bar.max).fold(1.0, f64::max);
        let named = names.iter().zip(bars).enumerate();
        lines.extend(named.map(|(row, (name, summary))| bar(row, name, summary, scale)));
        lines.push("</g>".to_owned());
    }
    lines.join("\n") + "\n</svg>\n"
}

fn bar(row: usize, name: &str, summary: &Summary, scale: f64) -> String {
    let [min, median, max] =
        [summary.min, summary.median, summary.max].map(|metric| (metric * scale).round());
    let colour = if row == 0 { "#2b7bba" } else { "#b8b8b8" };
    let y = (row + 1) * LINE;
    [
        format!(r#"<g transform="translate(0 {y})"><text x="-6" text-anchor="end">{name}</text>"#),
        format!(r#"<rect y="-11" width="{median}" height="14" fill="{colour}"/>"#),
        format!(r#"<path d="M{min} -4H{max}" stroke="black"/>"#),
        format!(r#"<text x="{max}" dx="6">{:.0}</text></g>"#, summary.median),
    ]
    .concat()
}
