//! `keepright config check`: validates a configuration without starting a server.

use crate::options::Global;
use keepright_platform::outln;
use keepright_server::config::Config;
use keepright_server::config_check;
use std::path::PathBuf;
use std::process::ExitCode;

pub const HELP: &str = "\
The command reads the configuration file, myid, and the keys and certificates that the file refers
to. It also tests whether it can write to the data directories, so run it as the server's user. It
reads the data, and warns if the memory or the disk is too small for it. It opens no ports. To check
each file of the data directory, use `keepright fsck`.

Exit codes:
  0  a server would start, possibly with warnings
  1  a server would start with warnings, and --strict was given
  2  a server would not start

Examples:
  keepright config check /etc/keepright/zoo.cfg && systemctl restart keepright
  keepright config check zoo.cfg -D myid=2";

const EXIT_WARNINGS: u8 = 1;
const EXIT_INVALID: u8 = 2;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Report errors and warnings in a configuration, and the addresses that a server would bind.
    #[command(after_help = HELP)]
    Check(Options),
}

#[derive(clap::Args)]
pub struct Options {
    /// The configuration file (zoo.cfg).
    file: PathBuf,
    /// Override a configuration key, as for `keepright server`.
    #[arg(short = 'D', value_name = "KEY=VALUE")]
    define: Vec<String>,
    /// Exit with code 1 if there are warnings.
    #[arg(long)]
    strict: bool,
}

pub fn run(options: &Options, global: &Global) -> ExitCode {
    let (config, errors, warnings) = match Config::examine(&options.file, &options.define) {
        Ok(config) => {
            let warnings = [
                config.warnings.clone(),
                config_check::warnings(&config),
                config_check::data_warnings(&config),
            ]
            .concat();
            let errors = config_check::errors(&config);
            (Some(config), errors, warnings)
        }
        Err(faults) => {
            let errors = [*faults.first].into_iter().chain(faults.others);
            let errors = errors.map(|error| error.to_string()).collect();
            (None, errors, faults.warnings)
        }
    };
    if global.json {
        outln!(
            "{}",
            serde_json::json!({"errors": errors, "warnings": warnings})
        );
    }
    for error in &errors {
        global.note(format_args!("error: {error}"));
    }
    for warning in &warnings {
        global.note(format_args!("warning: {warning}"));
    }
    let Some(config) = config.filter(|_| errors.is_empty()) else {
        global.note("a server would not start");
        return ExitCode::from(EXIT_INVALID);
    };
    for listener in config_check::listeners(&config) {
        global.note(listener);
    }
    let ensemble = match &config.members {
        None => "in standalone mode".to_owned(),
        Some(members) => format!("as one of {} servers", members.servers().len()),
    };
    global.note(format_args!(
        "server {} would start {ensemble}",
        config.my_id
    ));
    if options.strict && !warnings.is_empty() {
        ExitCode::from(EXIT_WARNINGS)
    } else {
        ExitCode::SUCCESS
    }
}
