//! Puts values into a page.
//!
//! Spec: `spec/6-server.md`, "AdminServer". An empty element with `data-of="PATH"` gets the text of the value at that path, and `data-is`
//! with the same for the style sheet; `data-line="PATH"` makes a line of a list of numbers. The page's script follows the same rules, so
//! that no value is shown in two ways. What this must never do: let a value become markup.

use serde_json::Value;
use std::fmt::Write;

/// Stands for what is not known.
const UNKNOWN: &str = "–";
/// What parts the digits of long numbers: narrow, and without a break.
const GAP: char = '\u{202f}';
/// The part of the page that is there once for each server, with `#` for its number.
const EACH: [&str; 2] = ["<!--each server-->", "<!--end-->"];

/// The page with these values.
pub(super) fn fill(template: &str, values: &Value) -> String {
    let Some((head, rest)) = template.split_once(EACH[0]) else {
        return put_values(template, values);
    };
    let (row, rest) = rest.split_once(EACH[1]).unwrap_or((rest, ""));
    let count = values["servers"].as_array().map_or(0, Vec::len);
    let rows: String = (0..count)
        .map(|index| row.replace('#', &index.to_string()))
        .collect();
    put_values(&[head, &rows, rest].concat(), values)
}

fn put_values(template: &str, values: &Value) -> String {
    let mut page = String::with_capacity(2 * template.len());
    let mut rest = template;
    while let Some((before, after)) = rest.split_once(" data-") {
        page += before;
        page += " data-";
        rest = after;
        let Some((path, more)) = after
            .split_once("=\"")
            .and_then(|(_, value)| value.split_once('"'))
        else {
            break;
        };
        let value = at(values, path);
        // Writing to a string cannot fail.
        if after.starts_with("of=\"")
            && let Some((attributes, more)) = more.split_once('>')
        {
            let is = escape(&plain(value));
            let _ = write!(
                page,
                "of=\"{path}\" data-is=\"{is}\"{attributes}>{}",
                escape(&text(value))
            );
            rest = more;
        } else if after.starts_with("line=\"") {
            let top = at(values, "figures.greatest_rate").as_u64().unwrap_or(1);
            let _ = write!(page, "line=\"{path}\" points=\"{}\"", line(value, top));
            rest = more;
        }
    }
    page + rest
}

/// The value at a path such as `servers.0.role`.
fn at<'a>(values: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(values, |value, part| match value {
        Value::Array(list) => part
            .parse()
            .ok()
            .and_then(|index: usize| list.get(index))
            .unwrap_or(&Value::Null),
        _ => value.get(part).unwrap_or(&Value::Null),
    })
}

fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// What is shown of a value: a number with its digits in groups.
fn text(value: &Value) -> String {
    match value {
        Value::Null => UNKNOWN.to_owned(),
        Value::Number(number) => {
            let number = number.to_string();
            let (whole, fraction) = number.split_at(number.find('.').unwrap_or(number.len()));
            let mut text = String::new();
            for (index, digit) in whole.chars().enumerate() {
                if index > 0 && (whole.len() - index).is_multiple_of(3) {
                    text.push(GAP);
                }
                text.push(digit);
            }
            match fraction {
                ".0" => text,
                _ => text + fraction,
            }
        }
        other => plain(other),
    }
}

/// Points from left to right, the last one at 150, between 0 and 100 from above.
fn line(values: &Value, top: u64) -> String {
    let values = values.as_array().map(Vec::as_slice).unwrap_or_default();
    let points = values.iter().enumerate().map(|(index, value)| {
        let height = 100 * value.as_u64().unwrap_or(0) / top.max(1);
        format!("{},{}", 150 + index - values.len(), 100 - height.min(100))
    });
    points.collect::<Vec<_>>().join(" ")
}

fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => escaped += "&amp;",
            '<' => escaped += "&lt;",
            '>' => escaped += "&gt;",
            '"' => escaped += "&quot;",
            '\'' => escaped += "&#39;",
            _ => escaped.push(letter),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn values_are_text_and_never_markup() {
        let template = "<p data-of=\"note\" class=x></p><ul><!--each server--><li data-of=\"servers.#.id\"></li><!--end--></ul>";
        let values = json!({"note": "<b>\"&'", "servers": [{"id": 1_234_567}, {"id": null}]});
        let expected = "<p data-of=\"note\" data-is=\"&lt;b&gt;&quot;&amp;&#39;\" class=x>&lt;b&gt;&quot;&amp;&#39;</p><ul>\
                        <li data-of=\"servers.0.id\" data-is=\"1234567\">1\u{202f}234\u{202f}567</li>\
                        <li data-of=\"servers.1.id\" data-is=\"\">–</li></ul>";
        assert_eq!(fill(template, &values), expected);
    }

    #[test]
    fn a_list_of_numbers_becomes_a_line_that_ends_at_the_right() {
        let values = json!({"rates": [0, 5, 10], "figures": {"greatest_rate": 10}});
        let page = fill("<polyline data-line=\"rates\" />", &values);
        assert_eq!(
            page,
            "<polyline data-line=\"rates\" points=\"147,100 148,50 149,0\" />"
        );
    }
}
