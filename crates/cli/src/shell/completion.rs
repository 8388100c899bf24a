//! Tab completion of commands and znode paths.

use super::Shell;
use super::arguments::{Line, Token, tokens};
use clap::CommandFactory;
use keepright_data::jute::Response;
use rustyline::completion::Completer;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};

/// Completes command names, and completes paths by listing children on the server.
pub struct Completion<'a>(pub &'a Shell);

impl Completer for Completion<'_> {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let tokens = tokens(&line[..position]);
        Ok(match tokens[..] {
            [] => (position, commands("")),
            [.., token] if token.is_closed => (position, Vec::new()),
            [token] => (token.start, commands(token.text)),
            [.., token] => (token.start, self.paths(token).unwrap_or_default()),
        })
    }
}

impl Completion<'_> {
    /// Returns the paths that begin with `token`, or `None` if its parent cannot be listed.
    fn paths(&self, token: Token<'_>) -> Option<Vec<String>> {
        let (parent, name) = token.text.rsplit_once('/')?;
        let parent_path = self.0.path(if parent.is_empty() { "/" } else { parent });
        let request = keepright_client::requests::get_children(parent_path.ok()?);
        let Ok(Response::Children(mut children)) = self.0.session.call(request) else {
            return None;
        };
        children.retain(|child| child.starts_with(name));
        children.sort();
        let paths = children.iter().map(|child| quoted(token, parent, child));
        Some(paths.collect())
    }
}

/// Returns the commands whose names begin with `start`.
fn commands(start: &str) -> Vec<String> {
    let commands = Line::command();
    let names = commands.get_subcommands().map(|command| command.get_name());
    let names = names.chain(["help"]).filter(|name| name.starts_with(start));
    names.map(|name| format!("{name} ")).collect()
}

/// Returns the path of a child as the replacement for `token`.
///
/// Keeps an opening quote that the user typed, and adds one if the path contains whitespace. Adds
/// no closing quote, because the user may want to extend the path.
fn quoted(token: Token<'_>, parent: &str, child: &str) -> String {
    let path = format!("{parent}/{child}");
    let needed = path.contains(char::is_whitespace);
    let other = if path.contains('\'') { '"' } else { '\'' };
    match token.quote.or(needed.then_some(other)) {
        Some(quote) => format!("{quote}{path}"),
        None => path,
    }
}

impl Hinter for Completion<'_> {
    type Hint = String;
}

impl Highlighter for Completion<'_> {}
impl Validator for Completion<'_> {}
impl Helper for Completion<'_> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_with_spaces_is_completed_with_a_quote() {
        let complete = |line: &str, child: &str| {
            let token = *tokens(line).last().unwrap();
            let (parent, _) = token.text.rsplit_once('/').unwrap();
            format!("{}{}", &line[..token.start], quoted(token, parent, child))
        };
        assert_eq!(complete("get /a/b", "bc"), "get /a/bc");
        assert_eq!(complete("get /", "my app"), "get '/my app");
        assert_eq!(complete("get '/my app/c", "c d"), "get '/my app/c d");
        assert_eq!(complete("get \"/my app/c", "cd"), "get \"/my app/cd");
        assert_eq!(complete("ls /", "it's so"), "ls \"/it's so");
    }

    #[test]
    fn command_completion_includes_quit_and_help() {
        assert_eq!(commands("qu"), ["quit "]);
        assert_eq!(commands("del"), ["delete ", "deleteall ", "delquota "]);
        assert!(commands("").contains(&"help ".to_owned()));
    }
}
