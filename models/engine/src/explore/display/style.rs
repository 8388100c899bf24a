//! Line wrapping and colours for terminal output.

use anstream::{AutoStream, ColorChoice};
use std::sync::OnceLock;

/// Returns the maximum line width: the width of the terminal, limited to between 80 and 140, or 100
/// for a pipe or a file.
pub fn columns() -> usize {
    static COLUMNS: OnceLock<usize> = OnceLock::new();
    *COLUMNS.get_or_init(|| {
        #[cfg(any(unix, windows))]
        let size = terminal_size::terminal_size_of(std::io::stdout());
        #[cfg(not(any(unix, windows)))]
        let size = terminal_size::terminal_size();
        // Tables need a minimum width, and very long lines are hard to read.
        size.map_or(100, |(width, _)| usize::from(width.0).clamp(80, 140))
    })
}

/// Applies colours to text, or leaves it plain.
#[derive(Clone, Copy, Debug)]
pub struct Palette(bool);

impl Palette {
    /// The palette without colours.
    pub const PLAIN: Self = Self(false);

    /// Enables colours if standard output supports them and `NO_COLOR` is not set.
    pub fn of_stdout() -> Self {
        Self(AutoStream::choice(&std::io::stdout()) != ColorChoice::Never)
    }

    /// Styles a value that has changed.
    pub fn changed(self, text: &str) -> String {
        self.paint("36", text)
    }

    /// Styles a heading.
    pub fn strong(self, text: &str) -> String {
        self.paint("1", text)
    }

    /// Styles a violation.
    pub fn broken(self, text: &str) -> String {
        self.paint("1;31", text)
    }

    /// Styles a minor detail.
    pub fn quiet(self, text: &str) -> String {
        self.paint("2", text)
    }

    /// Styles text with the parameters of an ANSI escape sequence.
    pub(crate) fn paint(self, code: &str, text: &str) -> String {
        if self.0 {
            format!("\x1b[{code}m{text}\x1b[0m")
        } else {
            text.to_owned()
        }
    }
}

/// Wraps `text` at spaces. The first line begins with `start`, and later lines are indented by
/// `indent` columns. A word that is longer than a line is not split.
pub fn wrapped(start: &str, indent: usize, text: &str) -> String {
    lines_of(columns(), start, indent, text).join("\n")
}

/// Wraps a shell command, ending each continued line with a backslash.
pub fn command(text: &str) -> String {
    lines_of(columns() - 2, "  ", 4, text).join(" \\\n")
}

/// Wraps `text` like [`wrapped`], at a width of `columns`.
pub(super) fn lines_of(columns: usize, start: &str, indent: usize, text: &str) -> Vec<String> {
    let mut lines = vec![start.to_owned()];
    for (index, word) in text.split(' ').enumerate() {
        let line = lines.last_mut().expect("the first line is there");
        let length = line.chars().count() + usize::from(index > 0) + word.chars().count();
        if length > columns && line.chars().count() > indent {
            lines.push(format!("{:indent$}{word}", ""));
        } else {
            if index > 0 {
                line.push(' ');
            }
            line.push_str(word);
        }
    }
    lines
}

/// Returns the instructions that open the path at `address`. `command` starts the explorer.
pub fn explorer_instructions(command: &str, address: &str) -> String {
    format!(
        "To step through it in stateright's explorer, run\n{}\nthen open\n  \
         http://localhost:3000/stateright#/steps/{address}",
        self::command(command)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wraps_at_spaces_and_keeps_every_word() {
        let text = "zab ".repeat(60);
        let lines = wrapped("1. ", 3, text.trim_end());
        assert!(lines.lines().count() > 1);
        assert!(lines.lines().all(|line| line.chars().count() <= columns()));
        assert!(lines.lines().skip(1).all(|line| line.starts_with("   zab")));
        let words: Vec<_> = lines.split_whitespace().skip(1).collect();
        assert_eq!(words.len(), 60);
    }

    #[test]
    fn long_command_continues_after_a_backslash() {
        let lines = command(&"check ".repeat(30));
        assert!(lines.lines().count() > 1);
        assert!(lines.lines().all(|line| line.chars().count() <= columns()));
        let (last, others) = lines.split_once('\n').expect("more than one line");
        assert!(last.ends_with(" \\") && !others.ends_with('\\'));
    }

    #[test]
    fn short_line_is_unchanged() {
        assert_eq!(wrapped("> ", 4, "s1  down"), "> s1  down");
    }
}
