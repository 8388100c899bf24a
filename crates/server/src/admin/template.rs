//! A minimal HTML template engine for the status page.
//!
//! An empty element with `data-of="PATH"` receives the JSON value at that path as its text, and as
//! a `data-is` attribute for the style sheet. `data-line="PATH"` turns a list of numbers into the
//! points of a polyline. The page's script applies the same rules when it refreshes. All values are
//! escaped. A general engine such as `minijinja` does not fit, because the script cannot apply its
//! rules, so the page would name each value twice.
//!
//! Spec: `spec/server/monitoring.md`.

use serde_json::Value;

/// The placeholder for an unknown value.
const UNKNOWN: &str = "–";
/// The thousands separator: a narrow no-break space.
const SEPARATOR: char = '\u{202f}';

/// Renders a template with the given values.
///
/// The part between `<!--each LIST-->` and `<!--end-->` is repeated for each element of that list.
/// In it, `#` is the index.
pub(super) fn fill(template: &str, values: &Value) -> String {
    let mut parts = template.split("<!--each ");
    let mut page = parts.next().unwrap_or_default().to_owned();
    for (list, rest) in parts.filter_map(|part| part.split_once("-->")) {
        let (row, rest) = rest.split_once("<!--end-->").unwrap_or((rest, ""));
        let count = values[list].as_array().map_or(0, Vec::len);
        page.extend((0..count).map(|index| row.replace('#', &index.to_string())));
        page += rest;
    }
    put_values(&page, values)
}

fn put_values(template: &str, values: &Value) -> String {
    let mut page = String::with_capacity(2 * template.len());
    let mut rest = template;
    while let Some((before, after)) = rest.split_once(" data-") {
        page += &format!("{before} data-");
        rest = after;
        let attribute = after.split_once("=\"");
        let Some((path, more)) = attribute.and_then(|(_, value)| value.split_once('"')) else {
            break;
        };
        // A path such as `servers.0.role` corresponds to the JSON pointer `/servers/0/role`.
        let pointer = format!("/{}", path.replace('.', "/"));
        let value = values.pointer(&pointer).unwrap_or(&Value::Null);
        if after.starts_with("of=\"")
            && let Some((attributes, more)) = more.split_once('>')
        {
            let is = escape(&plain(value));
            let text = escape(&text(value));
            page += &format!("of=\"{path}\" data-is=\"{is}\"{attributes}>{text}");
            rest = more;
        } else if after.starts_with("line=\"") {
            let top = values["metrics"]["max_rate"].as_u64().unwrap_or(1);
            page += &format!("line=\"{path}\" points=\"{}\"", line(value, top));
            rest = more;
        }
    }
    page + rest
}

fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Formats a value for display. Numbers get thousands separators.
fn text(value: &Value) -> String {
    match value {
        Value::Null => UNKNOWN.to_owned(),
        Value::Number(number) => {
            let number = number.to_string();
            let (whole, fraction) = number.split_at(number.find('.').unwrap_or(number.len()));
            let mut text = String::new();
            for (index, digit) in whole.chars().enumerate() {
                if index > 0 && (whole.len() - index).is_multiple_of(3) {
                    text.push(SEPARATOR);
                }
                text.push(digit);
            }
            text + if fraction == ".0" { "" } else { fraction }
        }
        other => plain(other),
    }
}

/// Returns the points of a polyline in a box of 150 by 100, aligned right. The value `top` is at
/// the top edge.
fn line(values: &Value, top: u64) -> String {
    let values = values.as_array().map(Vec::as_slice).unwrap_or_default();
    let points = values.iter().enumerate().map(|(index, value)| {
        let height = 100 * value.as_u64().unwrap_or(0) / top.max(1);
        format!("{},{}", 150 + index - values.len(), 100 - height.min(100))
    });
    points.collect::<Vec<_>>().join(" ")
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
        .replace('\'', "&#39;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn values_are_text_and_never_markup() {
        let template = "<p data-of=\"note\" class=x></p><ul><!--each servers--><li data-of=\"servers.#.id\"></li><!--end--></ul>";
        let values = json!({"note": "<b>\"&'", "servers": [{"id": 1_234_567}, {"id": null}]});
        let expected = "<p data-of=\"note\" data-is=\"&lt;b&gt;&quot;&amp;&#39;\" class=x>&lt;b&gt;&quot;&amp;&#39;</p><ul>\
                        <li data-of=\"servers.0.id\" data-is=\"1234567\">1\u{202f}234\u{202f}567</li>\
                        <li data-of=\"servers.1.id\" data-is=\"\">–</li></ul>";
        assert_eq!(fill(template, &values), expected);
    }

    #[test]
    fn a_list_of_numbers_becomes_a_line_that_ends_at_the_right() {
        let values = json!({"rates": [0, 5, 10], "metrics": {"max_rate": 10}});
        let page = fill("<polyline data-line=\"rates\" />", &values);
        assert_eq!(
            page,
            "<polyline data-line=\"rates\" points=\"147,100 148,50 149,0\" />"
        );
    }
}
