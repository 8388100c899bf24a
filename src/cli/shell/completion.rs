//! Completes commands and paths.

use super::Shell;
use super::arguments::{Line, Word, words};
use clap::CommandFactory;
use jute::{Request, Response};
use rustyline::completion::Completer;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};
use std::rc::Rc;

/// Asks the ensemble for what may follow.
pub struct Completion(pub Rc<Shell>);

impl Completer for Completion {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let before = &line[..position];
        let words = words(before);
        let nothing = Ok((position, Vec::new()));
        let (is_first, word) = match words.split_last() {
            None => return Ok((position, commands(""))),
            Some((last, others)) => (others.is_empty(), *last),
        };
        if word.is_closed {
            return nothing;
        }
        if is_first {
            return Ok((word.start, commands(word.text)));
        }
        let Some((parent, name)) = word.text.rsplit_once('/') else {
            return nothing;
        };
        if !word.text.starts_with('/') {
            return nothing;
        }
        let request = Request::GetChildren {
            path: self.0.whole(if parent.is_empty() { "/" } else { parent }),
            watch: false,
            with_stat: false,
        };
        let Ok(Response::Children(mut children)) = self.0.session.ask(request) else {
            return nothing;
        };
        children.retain(|child| child.starts_with(name));
        children.sort();
        let paths = children.iter().map(|child| quoted(word, parent, child));
        Ok((word.start, paths.collect()))
    }
}

/// The commands that begin so.
fn commands(start: &str) -> Vec<String> {
    let commands = Line::command();
    let names = commands.get_subcommands().map(|command| command.get_name());
    let names = names.chain(["help"]).filter(|name| name.starts_with(start));
    names.map(|name| format!("{name} ")).collect()
}

/// The path of a child in place of a word: within the mark that somebody has begun with, or within one if it has blanks. The second mark
/// is left to who types, for the path may go on.
fn quoted(word: Word<'_>, parent: &str, child: &str) -> String {
    let path = format!("{parent}/{child}");
    let needed = path.contains(char::is_whitespace);
    let other = if path.contains('\'') { '"' } else { '\'' };
    match word.mark.or(needed.then_some(other)) {
        Some(mark) => format!("{mark}{path}"),
        None => path,
    }
}

impl Hinter for Completion {
    type Hint = String;
}

impl Highlighter for Completion {}
impl Validator for Completion {}
impl Helper for Completion {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_with_blanks_is_completed_within_quotation_marks() {
        let complete = |line: &str, child: &str| {
            let word = *words(line).last().unwrap();
            let (parent, _) = word.text.rsplit_once('/').unwrap();
            format!("{}{}", &line[..word.start], quoted(word, parent, child))
        };
        assert_eq!(complete("get /a/b", "bc"), "get /a/bc");
        assert_eq!(complete("get /", "my app"), "get '/my app");
        assert_eq!(complete("get '/my app/c", "c d"), "get '/my app/c d");
        assert_eq!(complete("get \"/my app/c", "cd"), "get \"/my app/cd");
        assert_eq!(complete("ls /", "it's so"), "ls \"/it's so");
    }

    #[test]
    fn commands_are_completed_with_those_that_end_and_explain() {
        assert_eq!(commands("qu"), ["quit "]);
        assert_eq!(commands("del"), ["delete ", "deleteall ", "delquota "]);
        assert!(commands("").contains(&"help ".to_owned()));
    }
}
