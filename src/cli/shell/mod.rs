//! `keepright shell`: the commands of ZooKeeper's `zkCli.sh`, for interactive use and for scripts.

mod arguments;
mod commands;
mod completion;
mod output;
mod quota;

use crate::tls_options::TlsOptions;
use crate::{EXIT_USAGE, fail, os_error};
pub use arguments::Line;
use clap::{CommandFactory, Parser};
use client::{ConnectString, Listener, RequestError, Session, SessionEvent};
use completion::Completion;
use console::errln;
use output::Output;
use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::{Config, Editor, ExternalPrinter};
use std::io::{self, BufRead, IsTerminal, Write};
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;
use znode::ErrorCode;

pub const USAGE: &str = "keepright shell [OPTIONS] [HOSTS] [COMMAND]...";

pub const HELP: &str = "\
HOSTS is a ZooKeeper connect string: HOST[:PORT],...[/CHROOT]. The default is localhost:2181.
`keepright shell help` lists the commands, and `keepright shell help create` explains one.

Without a command, the shell is interactive. Tab completes commands and paths. The history is saved
in ~/.keepright_history, except for addauth commands. If standard input is a pipe, the shell runs
one command per line and stops at the first failure.

Put an argument that contains spaces in single or double quotes. Times are shown in UTC. In JSON
output, binary data appears in the field data_base64.

Exit codes:
  0  all commands succeeded
  1  the ensemble rejected a command, or the shell could not connect

Examples:
  keepright shell
  keepright shell one:2181,two:2181 ls -R /app
  keepright shell one create -e -s /app/member- \"$HOSTNAME\"
  keepright shell --json one get /app/config | jq .version
  printf 'addauth digest ann:secret\\nget /private\\n' | keepright shell one";

const NO_NODE: RequestError = RequestError::Rejected(ErrorCode::NoNode);
const NODE_EXISTS: RequestError = RequestError::Rejected(ErrorCode::NodeExists);

#[derive(clap::Args)]
pub struct Options {
    /// Print each result as one line of JSON.
    #[arg(long)]
    json: bool,
    /// How long to wait for each response.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    timeout: u16,
    #[command(flatten)]
    tls: TlsOptions,
    /// The servers, followed by a command and its arguments.
    #[arg(
        value_name = "HOSTS] [COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    rest: Vec<String>,
}

/// A session and the settings that the commands need.
pub(super) struct Shell {
    session: Session,
    /// The chroot, or an empty string.
    chroot: String,
    json: bool,
}

/// The reason why a command failed.
pub(super) enum CommandError {
    /// The command was valid but could not be carried out.
    Failed(String),
    /// The command or one of its arguments was invalid.
    Usage(String),
}

impl CommandError {
    fn code(&self) -> u8 {
        match self {
            Self::Failed(_) => 1,
            Self::Usage(_) => EXIT_USAGE,
        }
    }
}

/// Runs the command from the arguments, the commands from a pipe, or an interactive session.
pub fn run(options: &Options) -> ExitCode {
    let (hosts, command) = match options.rest.split_first() {
        Some((first, more)) if !is_command(first) => (first.parse(), more),
        _ => (Ok(ConnectString::default()), &options.rest[..]),
    };
    let hosts = match hosts {
        Ok(hosts) => hosts,
        Err(error) => return fail(EXIT_USAGE, error),
    };
    // `--json` may also follow the servers.
    let json_flags = command.iter().take_while(|word| *word == "--json").count();
    let (json, command) = (options.json || json_flags > 0, &command[json_flags..]);
    let connector = match options.tls.connector() {
        Ok(connector) => connector,
        Err(error) => return fail(1, error),
    };
    let is_interactive = command.is_empty() && io::stdin().is_terminal();
    let mut editor = None;
    if is_interactive {
        match Editor::with_config(Config::builder().auto_add_history(false).build()) {
            Ok(created) => editor = Some(created),
            Err(error) => return fail(1, format!("cannot use this terminal: {error}")),
        }
    }
    // Help and usage errors do not need a connection.
    if !command.is_empty() {
        match parse(command) {
            Ok(Some(_)) => {}
            Ok(None) => return ExitCode::SUCCESS,
            Err(error) => return finish(Err(error)),
        }
    }
    let listener = listener(editor.as_mut());
    let timeout = Duration::from_secs(options.timeout.into());
    let session = match Session::open(&hosts.servers, connector, timeout, listener) {
        Ok(session) => session,
        Err(error) => return fail(1, os_error(error)),
    };
    let shell = Rc::new(Shell {
        session,
        chroot: hosts.chroot.clone(),
        json,
    });
    let outcome = match (editor, command) {
        (Some(mut editor), _) => {
            run_interactive(&mut editor, &hosts, &shell);
            Ok(())
        }
        (None, []) => run_script(&shell),
        (None, words) => shell.execute(words),
    };
    if let Ok(Shell { session, .. }) = Rc::try_unwrap(shell).map_err(drop) {
        session.close();
    }
    finish(outcome)
}

fn finish(outcome: Result<(), CommandError>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(&error);
            ExitCode::from(error.code())
        }
    }
}

fn print_error(error: &CommandError) {
    let (CommandError::Failed(problem) | CommandError::Usage(problem)) = error;
    errln!("{}", problem.trim_end());
}

fn failed(failure: &RequestError, path: &str) -> CommandError {
    CommandError::Failed(output::failure(failure, path))
}

fn is_command(word: &str) -> bool {
    is_help(word) || Line::command().find_subcommand(word).is_some()
}

fn is_help(word: &str) -> bool {
    ["help", "--help", "-h"].contains(&word)
}

/// Parses a command. If the command asks for help, prints the help and returns `None`.
fn parse(words: &[String]) -> Result<Option<Line>, CommandError> {
    let words = words.iter().map(|word| arguments::with_two_dashes(word));
    match Line::try_parse_from(words) {
        Ok(line) => Ok(Some(line)),
        Err(error) if !error.use_stderr() => {
            console::exit_on_write_error(error.print());
            Ok(None)
        }
        Err(error) => Err(CommandError::Usage(error.to_string())),
    }
}

impl Shell {
    /// Parses and runs one command, and prints its output.
    fn execute(&self, words: &[String]) -> Result<(), CommandError> {
        let Some(line) = parse(words)? else {
            return Ok(());
        };
        let Output { text, json } = self.run(&line.command)?;
        let mut out = io::stdout().lock();
        let written = if self.json || line.json {
            writeln!(out, "{json}")
        } else if text.is_empty() {
            Ok(())
        } else {
            out.write_all(&text).and_then(|()| out.write_all(b"\n"))
        };
        console::exit_on_write_error(written.and_then(|()| out.flush()));
        Ok(())
    }
}

/// Runs the commands from standard input, and stops at the first failure.
fn run_script(shell: &Shell) -> Result<(), CommandError> {
    for line in io::stdin().lock().lines() {
        let line =
            line.map_err(|error| CommandError::Failed(format!("cannot read input: {error}")))?;
        if line.trim_start().starts_with('#') {
            continue;
        }
        let words = arguments::split(&line).map_err(CommandError::Usage)?;
        match words.first().map(String::as_str) {
            None => {}
            Some("quit" | "exit" | "close") => break,
            Some(_) => shell.execute(&words)?,
        }
    }
    Ok(())
}

type Prompt = Editor<Completion, DefaultHistory>;

/// Prompts for commands and runs them until the user quits.
fn run_interactive(editor: &mut Prompt, hosts: &ConnectString, shell: &Rc<Shell>) {
    editor.set_helper(Some(Completion(Rc::clone(shell))));
    let history = std::env::home_dir().map(|home| home.join(".keepright_history"));
    // The history file does not exist on first use.
    let _ = history.as_ref().map(|file| editor.load_history(file));
    let prompt = format!("{hosts}> ");
    loop {
        let text = match editor.readline(&prompt) {
            Ok(text) => text,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => break,
            Err(error) => {
                errln!("{error}");
                break;
            }
        };
        // Pasted text may contain several commands.
        let mut lines = text.lines();
        if lines.any(|line| run_line(editor, shell, line).is_break()) {
            break;
        }
    }
    if let Some(file) = history
        && let Err(error) = editor.save_history(&file)
    {
        errln!("cannot save the history to {}: {error}", file.display());
    }
    editor.set_helper(None);
}

/// Runs one interactive command and adds it to the history.
fn run_line(editor: &mut Prompt, shell: &Shell, line: &str) -> ControlFlow<()> {
    let words = match arguments::split(line) {
        Ok(words) => words,
        Err(problem) => {
            let _ = editor.add_history_entry(line);
            errln!("{problem}");
            return ControlFlow::Continue(());
        }
    };
    match words.first().map(String::as_str) {
        None => return ControlFlow::Continue(()),
        Some("quit" | "exit" | "close") => return ControlFlow::Break(()),
        // Keep passwords out of the history.
        Some("addauth") => {}
        Some(_) => drop(editor.add_history_entry(line)),
    }
    if let Err(error) = shell.execute(&words) {
        print_error(&error);
    }
    ControlFlow::Continue(())
}

/// Returns a listener that prints session events above the prompt, or to standard error if the
/// shell is not interactive.
fn listener(editor: Option<&mut Prompt>) -> Listener {
    let is_interactive = editor.is_some();
    let mut printer = editor.and_then(|editor| editor.create_external_printer().ok());
    Box::new(move |event| {
        let text = match &event {
            SessionEvent::Watch(event) => output::event(event),
            SessionEvent::Expired => {
                "the session expired; its ephemeral znodes are deleted".to_owned()
            }
            SessionEvent::Connected(server) if is_interactive => format!("connected to {server}"),
            SessionEvent::Disconnected if is_interactive => "the connection was lost".to_owned(),
            SessionEvent::Connected(_) | SessionEvent::Disconnected => return,
        };
        match &mut printer {
            // If printing fails, there is no way to report the failure.
            Some(printer) => drop(printer.print(text + "\n")),
            None => errln!("{text}"),
        }
    })
}
