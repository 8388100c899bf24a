//! `keepright shell`: znodes by the commands of ZooKeeper's `zkCli.sh`, for people and for scripts.

mod arguments;
mod commands;
mod completion;
mod quota;
mod show;

use super::USAGE as MISUSED;
use super::hosts::Hosts;
use super::session::{Failure, Notice, Session};
use super::tls::TlsOptions;
use arguments::Line;
use clap::{CommandFactory, Parser};
use completion::Completion;
use console::errln;
use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::{Config, Editor, ExternalPrinter};
use show::Shown;
use std::io::{self, BufRead, IsTerminal, Write};
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;
use znode::ErrorCode;

pub const USAGE: &str = "keepright shell [OPTIONS] [HOSTS] [COMMAND]...";

pub const HELP: &str = "\
HOSTS is a connect string, as for any client: HOST[:PORT],...[/PATH]; without it localhost:2181.
`keepright shell help` lists the commands, `keepright shell help create` explains one.

Without a command it asks for them, completes commands and paths by Tab, and keeps a history in
~/.keepright_history, but no passwords. From a pipe it takes one command a line, and stops at the
first that fails.

Exit codes:
  0  done
  1  refused by the ensemble, or not connected
  3  the output cannot be written
  64 the command makes no sense

Examples:
  keepright shell
  keepright shell one:2181,two:2181 ls -R /app
  keepright shell one create -e -s /app/member- \"$HOSTNAME\"
  keepright shell --json one get /app/config | jq .version
  printf 'addauth digest ann:secret\nget /private\n' | keepright shell one";

const MISSING: Failure = Failure::Refused(ErrorCode::NoNode);
const EXISTS: Failure = Failure::Refused(ErrorCode::NodeExists);

#[derive(clap::Args)]
pub struct Options {
    /// Print each answer as JSON, one a line.
    #[arg(long)]
    json: bool,
    /// How many seconds to wait for an answer.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    timeout: u16,
    #[command(flatten)]
    tls: TlsOptions,
    /// The servers, and a command with its arguments.
    #[arg(
        value_name = "HOSTS] [COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    rest: Vec<String>,
}

/// A session with what its commands need.
pub(super) struct Shell {
    session: Session,
    /// What counts as the root, or nothing.
    root: String,
    json: bool,
}

/// Why a command was not done.
pub(super) enum Trouble {
    Failed(String),
    Misused(String),
}

impl Trouble {
    fn code(&self) -> u8 {
        match self {
            Self::Failed(_) => 1,
            Self::Misused(_) => MISUSED,
        }
    }
}

/// Runs one command, those of a pipe, or those that somebody types.
pub fn run(options: &Options) -> ExitCode {
    let (hosts, command) = match options.rest.split_first() {
        Some((first, more)) if !is_command(first) => (first.parse(), more),
        _ => (Ok(Hosts::default()), &options.rest[..]),
    };
    let hosts = match hosts {
        Ok(hosts) => hosts,
        Err(problem) => {
            errln!("{problem}");
            return ExitCode::from(MISUSED);
        }
    };
    // It may stand after the servers, too.
    let told = command.iter().take_while(|word| *word == "--json").count();
    let (json, command) = (options.json || told > 0, &command[told..]);
    let dialer = match options.tls.dialer() {
        Ok(dialer) => dialer,
        Err(problem) => {
            errln!("{problem}");
            return ExitCode::FAILURE;
        }
    };
    let is_asking = command.is_empty() && io::stdin().is_terminal();
    let mut editor = None;
    if is_asking {
        match Editor::with_config(Config::builder().auto_add_history(false).build()) {
            Ok(made) => editor = Some(made),
            Err(error) => {
                errln!("this terminal cannot be used: {error}");
                return ExitCode::FAILURE;
            }
        }
    }
    // Help needs no server, nor does what makes no sense.
    if !command.is_empty() {
        match parse(command) {
            Ok(Some(_)) => {}
            Ok(None) => return ExitCode::SUCCESS,
            Err(trouble) => return end(Err(trouble)),
        }
    }
    let listener = listener(editor.as_mut());
    let patience = Duration::from_secs(options.timeout.into());
    let session = match Session::open(&hosts.places, dialer, patience, listener) {
        Ok(session) => session,
        Err(error) => {
            errln!("the operating system refuses: {error}");
            return ExitCode::FAILURE;
        }
    };
    let shell = Rc::new(Shell {
        session,
        root: hosts.root.clone(),
        json,
    });
    let outcome = match (editor, command) {
        (Some(mut editor), _) => {
            converse(&mut editor, &hosts, &shell);
            Ok(())
        }
        (None, []) => obey(&shell),
        (None, words) => shell.execute(words),
    };
    if let Ok(Shell { session, .. }) = Rc::try_unwrap(shell).map_err(drop) {
        session.close();
    }
    end(outcome)
}

fn end(outcome: Result<(), Trouble>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(trouble) => {
            tell(&trouble);
            ExitCode::from(trouble.code())
        }
    }
}

fn tell(trouble: &Trouble) {
    let (Trouble::Failed(problem) | Trouble::Misused(problem)) = trouble;
    errln!("{}", problem.trim_end());
}

fn failed(failure: &Failure, path: &str) -> Trouble {
    Trouble::Failed(show::failure(failure, path))
}

fn is_command(word: &str) -> bool {
    is_help(word) || Line::command().find_subcommand(word).is_some()
}

fn is_help(word: &str) -> bool {
    ["help", "--help", "-h"].contains(&word)
}

/// Understands a command. Help is an answer, too.
fn parse(words: &[String]) -> Result<Option<Line>, Trouble> {
    let words = words.iter().map(|word| arguments::with_two_dashes(word));
    match Line::try_parse_from(words) {
        Ok(line) => Ok(Some(line)),
        Err(error) if !error.use_stderr() => {
            console::exit_on_write_error(error.print());
            Ok(None)
        }
        Err(error) => Err(Trouble::Misused(error.to_string())),
    }
}

impl Shell {
    /// Does one command, and prints its answer.
    fn execute(&self, words: &[String]) -> Result<(), Trouble> {
        let Some(line) = parse(words)? else {
            return Ok(());
        };
        let Shown { text, json } = self.run(&line.command)?;
        let mut out = io::stdout().lock();
        let written = match self.json || line.json {
            true => writeln!(out, "{json}"),
            false if text.is_empty() => Ok(()),
            false => out.write_all(&text).and_then(|()| out.write_all(b"\n")),
        };
        console::exit_on_write_error(written.and_then(|()| out.flush()));
        Ok(())
    }
}

/// Does the commands of the standard input, up to the first that fails.
fn obey(shell: &Shell) -> Result<(), Trouble> {
    for line in io::stdin().lock().lines() {
        let line = line.map_err(|error| Trouble::Failed(format!("the input: {error}")))?;
        if line.trim_start().starts_with('#') {
            continue;
        }
        let words = arguments::split(&line).map_err(Trouble::Misused)?;
        match words.first().map(String::as_str) {
            None => {}
            Some("quit" | "exit" | "close") => break,
            Some(_) => shell.execute(&words)?,
        }
    }
    Ok(())
}

type Prompt = Editor<Completion, DefaultHistory>;

/// Does what somebody types, until they have had enough.
fn converse(editor: &mut Prompt, hosts: &Hosts, shell: &Rc<Shell>) {
    editor.set_helper(Some(Completion(Rc::clone(shell))));
    let history = std::env::home_dir().map(|home| home.join(".keepright_history"));
    // There is none the first time.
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
        // What was pasted may be several commands.
        let mut lines = text.lines();
        if lines.any(|line| follow(editor, shell, line).is_break()) {
            break;
        }
    }
    if let Some(file) = history
        && let Err(error) = save_history(editor, &file)
    {
        errln!("{}: {error}; the history is lost", file.display());
    }
    editor.set_helper(None);
}

/// Does one command that somebody has typed, and keeps it in the history.
fn follow(editor: &mut Prompt, shell: &Shell, line: &str) -> ControlFlow<()> {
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
        // It has a password.
        Some("addauth") => {}
        Some(_) => drop(editor.add_history_entry(line)),
    }
    if let Err(trouble) = shell.execute(&words) {
        tell(&trouble);
    }
    ControlFlow::Continue(())
}

fn save_history(editor: &mut Prompt, file: &PathBuf) -> rustyline::Result<()> {
    editor.save_history(file)
}

/// Tells what happens: above the line that somebody types, or on the standard error.
fn listener(editor: Option<&mut Prompt>) -> Box<dyn FnMut(Notice) + Send> {
    let is_asking = editor.is_some();
    let mut printer = editor.and_then(|editor| editor.create_external_printer().ok());
    Box::new(move |notice| {
        let text = match &notice {
            Notice::Event(event) => show::event(event),
            Notice::Expired => "the session has expired, and its ephemerals are gone".to_owned(),
            Notice::Connected(place) if is_asking => format!("connected to {place}"),
            Notice::Lost if is_asking => "the connection was lost".to_owned(),
            Notice::Connected(_) | Notice::Lost => return,
        };
        match &mut printer {
            // If that fails, there is no other place to say it.
            Some(printer) => drop(printer.print(text + "\n")),
            None => errln!("{text}"),
        }
    })
}
