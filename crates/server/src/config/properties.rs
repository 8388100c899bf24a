//! Parses the `java.util.Properties` syntax, in which ZooKeeper reads `zoo.cfg`.
//!
//! Parsing never fails, because every text is a valid list of properties. The caller validates the
//! keys and values.
//!
//! Spec: `spec/server/server.md`.

/// One key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// The line on which the property starts, counted from 1.
    pub line: usize,
    /// The unescaped key.
    pub key: String,
    /// The unescaped value, without surrounding whitespace.
    pub value: String,
}

/// Returns a path as a value for a configuration file, in which a backslash starts an escape.
pub fn escape_path(path: &std::path::Path) -> String {
    path.display().to_string().replace('\\', "\\\\")
}

/// Returns the properties in `text`, in order.
pub fn parse(text: &str) -> Vec<Property> {
    let mut properties = Vec::new();
    // A carriage return also ends a line, alone or before a newline.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut lines = text.lines().enumerate();
    while let Some((index, first)) = lines.next() {
        let first = first.trim_start();
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut logical = first.to_owned();
        while is_continued(&logical) {
            logical.pop();
            let Some((_, next)) = lines.next() else { break };
            logical.push_str(next.trim_start());
        }
        let (key, value) = split(&logical);
        properties.push(Property {
            line: index + 1,
            key: unescape(key),
            value: unescape(value).trim().to_owned(),
        });
    }
    properties
}

/// Returns whether a line ends with an odd number of backslashes, which continues it.
pub(crate) fn is_continued(line: &str) -> bool {
    line.bytes().rev().take_while(|&b| b == b'\\').count() % 2 == 1
}

/// Splits at the first `=`, `:` or white space that is not escaped.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c: char| {
        let ends = !escaped && (c == '=' || c == ':' || c.is_whitespace());
        escaped = c == '\\' && !escaped;
        ends
    });
    let Some(end) = end else {
        return (line, "");
    };
    let rest = line[end..].trim_start();
    (&line[..end], rest.strip_prefix(['=', ':']).unwrap_or(rest))
}

fn unescape(text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            result.push(c);
            continue;
        }
        match chars.next() {
            Some('t') => result.push('\t'),
            Some('n') => result.push('\n'),
            Some('r') => result.push('\r'),
            Some('f') => result.push('\u{c}'),
            Some('u') => {
                let hex: String = chars.by_ref().take(4).collect();
                let code = u32::from_str_radix(&hex, 16).ok().and_then(char::from_u32);
                result.push(code.unwrap_or(char::REPLACEMENT_CHARACTER));
            }
            Some(other) => result.push(other),
            None => {}
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse(text).into_iter().map(|p| (p.key, p.value)).collect()
    }

    fn pair(key: &str, value: &str) -> (String, String) {
        (key.to_owned(), value.to_owned())
    }

    #[test]
    fn comments_and_blank_lines_are_skipped() {
        assert_eq!(pairs("# a=1\n\n   ! b=2\n \t\n"), []);
    }

    #[test]
    fn keys_end_at_equals_colon_or_white_space() {
        assert_eq!(
            pairs("a=1\nb:2\nc 3\n d = 4 \ne\nf==5"),
            [
                pair("a", "1"),
                pair("b", "2"),
                pair("c", "3"),
                pair("d", "4"),
                pair("e", ""),
                pair("f", "=5")
            ]
        );
    }

    #[test]
    fn a_backslash_continues_a_line_and_escapes_a_character() {
        assert_eq!(
            pairs("dir=/a\\\n   /b\nk\\=x=c\\u0041\\:\\\\"),
            [pair("dir", "/a/b"), pair("k=x", "cA:\\")]
        );
        assert_eq!(parse("a=1\\\n2\nb=3")[1].line, 3);
    }

    #[test]
    fn a_value_keeps_its_own_colons() {
        assert_eq!(
            pairs("server.1=h:2888:3888;2181\r\n"),
            [pair("server.1", "h:2888:3888;2181")]
        );
    }

    proptest! {
        #[test]
        fn parser_never_panics(text in "\\PC*|[a-z=: \\\\\n#!\t]*") {
            parse(&text);
        }

        #[test]
        fn simple_properties_round_trip(
            entries in prop::collection::vec(("[a-zA-Z0-9._]{1,12}", "[a-zA-Z0-9/.;:-]{0,20}"), 0..10),
        ) {
            let text: String = entries.iter().map(|(k, v)| format!("  {k} = {v}  \n# {v}\n\n")).collect();
            prop_assert_eq!(pairs(&text), entries);
        }
    }
}
