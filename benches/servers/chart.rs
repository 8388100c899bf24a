//! Requests a second as bars, a group for each load. What it must never do: begin a bar elsewhere than at zero.

use super::rounds::Spread;

/// In pixels: a line, a column of groups, what is left of the bars, and the longest bar.
const LINE: usize = 18;
const COLUMN: usize = 420;
const LABEL: usize = 125;
const LONGEST: f64 = 220.0;

/// One load, with a bar for each ensemble.
pub struct Group {
    pub name: String,
    pub bars: Vec<Spread>,
}

/// An SVG picture in two columns. Each group has its own scale.
pub fn draw(names: &[&str], groups: &[Group]) -> String {
    let (rows, each) = (groups.len().div_ceil(2), (names.len() + 2) * LINE);
    let (width, height) = (2 * COLUMN, rows * each + 2 * LINE);
    let mut lines = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" font-family="sans-serif" font-size="12">"#
        ),
        r#"<rect width="100%" height="100%" fill="white"/>"#.to_owned(),
        format!(
            r#"<text x="8" y="{LINE}">Requests a second: the median, and a line from the least to the greatest. Each load has its own scale.</text>"#
        ),
    ];
    for (place, Group { name, bars }) in groups.iter().enumerate() {
        let (x, y) = (
            place / rows * COLUMN + LABEL,
            place % rows * each + 3 * LINE,
        );
        lines.push(format!(
            r#"<g transform="translate({x} {y})"><text font-weight="bold">{name}</text>"#
        ));
        let scale = LONGEST / bars.iter().map(|bar| bar.greatest).fold(1.0, f64::max);
        let named = names.iter().zip(bars).enumerate();
        lines.extend(named.map(|(row, (name, spread))| bar(row, name, spread, scale)));
        lines.push("</g>".to_owned());
    }
    lines.join("\n") + "\n</svg>\n"
}

fn bar(row: usize, name: &str, spread: &Spread, scale: f64) -> String {
    let [least, median, greatest] =
        [spread.least, spread.median, spread.greatest].map(|figure| (figure * scale).round());
    let colour = if row == 0 { "#2b7bba" } else { "#b8b8b8" };
    let y = (row + 1) * LINE;
    [
        format!(r#"<g transform="translate(0 {y})"><text x="-6" text-anchor="end">{name}</text>"#),
        format!(r#"<rect y="-11" width="{median}" height="14" fill="{colour}"/>"#),
        format!(r#"<path d="M{least} -4H{greatest}" stroke="black"/>"#),
        format!(
            r#"<text x="{greatest}" dx="6">{:.0}</text></g>"#,
            spread.median
        ),
    ]
    .concat()
}
