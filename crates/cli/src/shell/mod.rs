//! `keepright shell`: the commands of ZooKeeper's `zkCli.sh`, for interactive use and for scripts.

mod arguments;
mod commands;
mod completion;
mod import;
mod output;
mod past;
mod quota;
mod transfer;
mod watch;

use crate::history::subtree::live::NO_NODE;
use crate::options::{Global, Login};
use anyhow::{Result, anyhow, bail};
pub use arguments::{Command, Create, Delete, Get, Line, Ls, Set, Stat, UsageError};
use clap::{CommandFactory, Parser};
use completion::Completion;
use keepright_client::{ConnectString, Connector, Listener, Session, SessionEvent};
use keepright_data::jute;
use keepright_data::members;
use keepright_platform::console;
use keepright_platform::errln;
use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::{Editor, ExternalPrinter};
use std::cell::{Cell, RefCell};
use std::io::{self, BufRead, IsTerminal};
use std::time::Duration;
use watch::Subscriber;

const DEFAULT_TIMEOUT_SECONDS: u16 = 10;

pub const USAGE: &str = "keepright shell [OPTIONS] [HOSTS] [COMMAND]...";

pub const HELP: &str = "\
HOSTS is a ZooKeeper connect string: HOST[:PORT],...[/CHROOT]. The default is --server. As
with zkCli.sh, you can also write -server HOSTS.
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
  date | keepright shell -server one:2181 create -p -f - /app/build/date
  keepright shell one watch -R -d /app
  keepright shell one export /app | keepright shell one import /app-copy
  keepright shell --json one get /app/config | jq .version
  printf 'addauth digest ann:secret\\nget /private\\n' | keepright shell one";

#[derive(Clone, clap::Args)]
pub struct Options {
    /// How long to wait for each response.
    #[arg(long, value_name = "SECONDS", default_value_t = DEFAULT_TIMEOUT_SECONDS, value_parser = clap::value_parser!(u16).range(1..))]
    timeout: u16,
    /// The servers, followed by a command and its arguments.
    #[arg(
        value_name = "HOSTS] [COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    rest: Vec<String>,
}

/// A session and the settings that the commands need.
struct Shell {
    session: Session,
    connector: Connector,
    servers: Vec<members::Endpoint>,
    /// The latest credentials of the session.
    auth: RefCell<Option<jute::Request>>,
    /// The chroot, or an empty string.
    chroot: String,
    json: bool,
    /// Whether standard input supplies the commands, so that it cannot supply data.
    reads_commands: bool,
    subscriber: Subscriber,
    /// Whether a `watch` has installed the handler for Ctrl-C.
    handles_interrupts: Cell<bool>,
    /// Whether Ctrl-C has ended a `watch`. A script then stops.
    is_interrupted: Cell<bool>,
}

impl Options {
    /// Returns whether the arguments begin with the servers.
    pub fn has_hosts(&self) -> bool {
        let is_hosts =
            |word: &str| word == "-server" || !(word.starts_with('-') || is_command(word));
        self.rest.first().is_some_and(|word| is_hosts(word))
    }
}

/// Runs the command from the arguments, the commands from a pipe, or an interactive session.
pub fn run(options: &Options, global: &Global) -> Result<()> {
    let (hosts, command) = split_hosts(&options.rest, global)?;
    // `--json` may also follow the servers.
    let json_flags = command.iter().take_while(|word| *word == "--json").count();
    let json = global.json || json_flags > 0;
    let line = match &command[json_flags..] {
        [] => None,
        // Help and usage errors do not need a connection.
        words => match parse(words)? {
            None => return Ok(()),
            line => line,
        },
    };
    start(&hosts, options.timeout, json, line, global)
}

/// Runs one of the commands that also exist outside the shell.
pub fn run_one(command: Command, global: &Global) -> Result<()> {
    if matches!(&command, Command::Create(it) if it.ephemeral) {
        let problem = "an ephemeral znode would be deleted as soon as this command exits; start \
                       `keepright shell`, and create it there";
        return Err(UsageError(problem.to_owned()).into());
    }
    let line = Line {
        json: false,
        command,
    };
    start(
        &global.hosts(),
        DEFAULT_TIMEOUT_SECONDS,
        global.json,
        Some(line),
        global,
    )
}

/// Opens a session, and runs `line`, or else the commands from standard input.
fn start(
    hosts: &ConnectString,
    seconds: u16,
    json: bool,
    line: Option<Line>,
    global: &Global,
) -> Result<()> {
    let Login { connector, auth } = global.login()?;
    let is_interactive = line.is_none() && io::stdin().is_terminal();
    let editor = is_interactive.then(Prompt::new).transpose();
    let mut editor = editor.map_err(|error| anyhow!("cannot use this terminal: {error}"))?;
    let subscriber = Subscriber::default();
    let listener = listener(editor.as_mut(), subscriber.clone());
    let shell = Shell {
        session: Session::open(
            &hosts.servers,
            connector.clone(),
            Duration::from_secs(seconds.into()),
            listener,
        )?,
        connector,
        servers: hosts.servers.clone(),
        auth: RefCell::default(),
        chroot: hosts.chroot.clone(),
        json,
        reads_commands: line.is_none(),
        subscriber,
        handles_interrupts: Cell::default(),
        is_interrupted: Cell::default(),
    };
    if let Some(auth) = auth {
        shell.authenticate("--auth", auth)?;
    }
    let outcome = match (editor, line) {
        (Some(editor), _) => {
            run_interactive(editor, hosts, &shell);
            Ok(())
        }
        (None, None) => run_script(&shell),
        (None, Some(line)) => shell.execute(line),
    };
    shell.session.close();
    outcome
}

/// Splits the arguments into the servers and the command.
fn split_hosts<'a>(
    words: &'a [String],
    global: &Global,
) -> Result<(ConnectString, &'a [String]), UsageError> {
    let (hosts, command) = match words {
        [flag, hosts, command @ ..] if flag == "-server" => (hosts, command),
        [first, ..] if is_command(first) => return Ok((global.hosts(), words)),
        [flag, ..] if flag.starts_with('-') => {
            let problem =
                format!("unknown or incomplete option {flag}; see keepright shell --help");
            return Err(UsageError(problem));
        }
        [hosts, command @ ..] => (hosts, command),
        [] => return Ok((global.hosts(), words)),
    };
    if let [flag, ..] = command
        && flag.starts_with('-')
        && flag != "--json"
        && !is_command(flag)
    {
        let problem = format!("the option {flag} must come before the servers");
        return Err(UsageError(problem));
    }
    let hosts = hosts.parse::<ConnectString>();
    Ok((
        hosts.map_err(|error| UsageError(error.to_string()))?,
        command,
    ))
}

fn is_command(word: &str) -> bool {
    ["help", "--help", "-h"].contains(&word) || Line::command().find_subcommand(word).is_some()
}

/// Parses a command. If the command asks for help, prints the help and returns `None`.
fn parse(words: &[String]) -> Result<Option<Line>> {
    let words = words.iter().map(|word| arguments::with_two_dashes(word));
    match Line::try_parse_from(words) {
        Ok(line) => Ok(Some(line)),
        Err(error) if !error.use_stderr() => {
            console::exit_on_write_error(error.print());
            Ok(None)
        }
        Err(error) => bail!(UsageError(error.to_string())),
    }
}

impl Shell {
    /// Runs one command, and prints its output.
    fn execute(&self, line: Line) -> Result<()> {
        let json = self.json || line.json;
        self.run(line.command, json)?.print(json);
        Ok(())
    }

    /// Runs the command in a line of input, if there is one. Returns false if the command is
    /// `quit`.
    fn execute_line(&self, line: &str) -> Result<bool> {
        let words = arguments::split(line)?;
        match words.first().map(String::as_str) {
            None => {}
            Some("quit" | "exit" | "close") => return Ok(false),
            Some(_) => parse(&words)?.map_or(Ok(()), |it| self.execute(it))?,
        }
        Ok(true)
    }
}

/// Runs the commands from standard input, and stops at the first failure.
fn run_script(shell: &Shell) -> Result<()> {
    for line in io::stdin().lock().lines() {
        let line = line.map_err(|error| anyhow!("cannot read input: {error}"))?;
        let continues = line.trim_start().starts_with('#') || shell.execute_line(&line)?;
        if !continues || shell.is_interrupted.get() {
            break;
        }
    }
    Ok(())
}

type Prompt<'a> = Editor<Completion<'a>, DefaultHistory>;

/// Prompts for commands and runs them until the user quits.
fn run_interactive<'a>(mut editor: Prompt<'a>, hosts: &ConnectString, shell: &'a Shell) {
    editor.set_helper(Some(Completion(shell)));
    let history = std::env::home_dir().map(|home| home.join(".keepright_history"));
    // The history file does not exist on first use.
    let _ = history.as_ref().map(|file| editor.load_history(file));
    let prompt = format!("{hosts}> ");
    'session: loop {
        let text = match editor.readline(&prompt) {
            Ok(text) => text,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => break,
            Err(error) => break errln!("{error}"),
        };
        // Pasted text may contain several commands.
        for line in text.lines() {
            match shell.execute_line(line) {
                Ok(true) => {}
                Ok(false) => break 'session,
                Err(error) => errln!("{error}"),
            }
            // Keep passwords out of the history.
            if arguments::tokens(line)
                .first()
                .is_some_and(|command| command.text != "addauth")
            {
                let _ = editor.add_history_entry(line);
            }
        }
    }
    if let Some(file) = history
        && let Err(error) = editor.save_history(&file)
    {
        errln!("cannot save the history to {}: {error}", file.display());
    }
}

/// Returns a listener that prints session events above the prompt, or to standard error if the
/// shell is not interactive. While a `watch` runs, `subscriber` receives the events instead.
fn listener(editor: Option<&mut Prompt<'_>>, subscriber: Subscriber) -> Listener {
    let is_interactive = editor.is_some();
    let mut printer = editor.and_then(|editor| editor.create_external_printer().ok());
    Box::new(move |event| {
        let Some(event) = subscriber.offer(event) else {
            return;
        };
        let text = match &event {
            SessionEvent::Watch(event) => output::event(event),
            SessionEvent::Expired => output::EXPIRED.to_owned(),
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
