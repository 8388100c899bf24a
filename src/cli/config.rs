//! `keepright config check`: what a start would say of a configuration.

use ::config::Config;
use console::outln;
use server::rehearsal;
use std::path::PathBuf;
use std::process::ExitCode;

pub const HELP: &str = "\
It reads the file, myid, and the keys and certificates that the file names. It neither opens ports nor
looks at the data: keepright fsck does that.

Exit codes:
  0  a server would start, whatever it would warn of
  1  it would start, and warn: with --strict alone
  2  it would not start
  3  the output cannot be written
  64 the command is wrong

Examples:
  keepright config check /etc/keepright/zoo.cfg && systemctl restart keepright
  keepright config check zoo.cfg -D myid=2";

const WARNED: u8 = 1;
const REFUSED: u8 = 2;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Say what is wrong or odd about a configuration, and where a server would listen; start none.
    #[command(after_help = HELP)]
    Check {
        /// The configuration: a zoo.cfg.
        file: PathBuf,
        /// A key that overrides the file, as for `keepright server`.
        #[arg(short = 'D', value_name = "KEY=VALUE")]
        define: Vec<String>,
        /// End with 1 if there are warnings.
        #[arg(long)]
        strict: bool,
    },
}

pub fn run(command: &Command) -> ExitCode {
    let Command::Check {
        file,
        define,
        strict,
    } = command;
    let (config, errors, warnings) = match Config::examine(file, define) {
        Ok(config) => {
            let warnings = [config.warnings.clone(), rehearsal::oddities(&config)].concat();
            let errors = rehearsal::problems(&config);
            (Some(config), errors, warnings)
        }
        Err(faults) => {
            let errors = [*faults.first].into_iter().chain(faults.others);
            let errors = errors.map(|error| error.to_string()).collect();
            (None, errors, faults.warnings)
        }
    };
    for error in &errors {
        outln!("error: {error}");
    }
    for warning in &warnings {
        outln!("warning: {warning}");
    }
    let Some(config) = config.filter(|_| errors.is_empty()) else {
        outln!("a server would not start");
        return ExitCode::from(REFUSED);
    };
    for place in rehearsal::places(&config) {
        outln!("{place}");
    }
    let ensemble = match &config.members {
        None => "alone".to_owned(),
        Some(members) => format!("as one of {}", members.servers().len()),
    };
    outln!("server {} would start, {ensemble}", config.my_id);
    match warnings.is_empty() || !strict {
        true => ExitCode::SUCCESS,
        false => ExitCode::from(WARNED),
    }
}
