//! The commands and arguments of the shell, which follow ZooKeeper's `zkCli.sh`.

use crate::history::past::Point;
use clap::{Args, Parser, Subcommand};
use keepright_data::jute::CreateMode;
use keepright_data::znode::quota::{BYTES, BYTES_HARD, COUNT, COUNT_HARD};
use std::path::PathBuf;

/// The commands of the keepright shell.
#[derive(Parser)]
#[command(no_binary_name = true, override_usage = "COMMAND [ARGUMENTS]...")]
pub struct Line {
    /// Print the result as JSON.
    #[arg(long, global = true)]
    pub json: bool,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
#[command(rename_all = "camelCase")]
pub enum Command {
    /// List the children of a znode.
    Ls(Ls),
    /// Print the data of a znode.
    Get(Get),
    /// Print the stat of a znode.
    Stat(Stat),
    /// Create a znode.
    Create(Create),
    /// Change the data of a znode.
    Set(Set),
    /// Delete a znode that has no children.
    Delete(Delete),
    /// Delete a znode and all its descendants.
    Deleteall { path: String },
    /// Print each change of a znode until Ctrl-C is pressed.
    ///
    /// The znode need not exist yet. The watch continues after a lost connection or an expired
    /// session. Changes in between are not reported, and a message on standard error marks the gap.
    /// At the end, all watches of this session on the path are removed.
    Watch(Watch),
    /// List the differences in a subtree between two points in the history. Needs the superuser.
    ///
    /// The JSON output also has the old and the new data and ACLs.
    Diff {
        /// A zxid, an RFC 3339 time, or an age such as 10m.
        #[arg(long, value_name = "POINT")]
        from: Point,
        /// The point with which to compare.
        #[arg(long, value_name = "POINT", default_value = "now")]
        to: Point,
        path: String,
    },
    /// Write the data, ACLs, kinds, versions and sequence counters of a subtree, as one JSON object
    /// per znode.
    ///
    /// The export leaves out ephemeral znodes and /zookeeper. For a consistent copy of a subtree
    /// that is changing, use --at now.
    Export {
        /// Read the state at this zxid, RFC 3339 time, or age such as 10m. Needs the superuser.
        #[arg(long, value_name = "POINT")]
        at: Option<Point>,
        path: String,
        /// A new file, which only its owner may read. - is standard output.
        #[arg(default_value = "-")]
        file: PathBuf,
    },
    /// Create a subtree from the output of export.
    ///
    /// The import creates the missing znodes, and deletes nothing. If an existing znode has other
    /// data or another ACL, it fails before its first write, unless an option says what to do.
    /// Missing ancestors of the path are created as by `create -p`.
    ///
    /// The writes are not atomic. If the import is interrupted, or stops at a concurrent change,
    /// repeat the command to complete it.
    Import(Import),
    /// Print the ACL of a znode.
    GetAcl {
        /// Also print the stat.
        #[arg(short)]
        stat: bool,
        path: String,
    },
    /// Replace the ACL of a znode.
    SetAcl(SetAcl),
    /// Wait until the connected server has applied all earlier commits.
    Sync {
        #[arg(default_value = "/")]
        path: String,
    },
    /// Authenticate, for example: addauth digest user:password
    Addauth {
        scheme: String,
        auth: Option<String>,
    },
    /// Print the authenticated identities of this connection.
    Whoami,
    /// Print the members of the ensemble.
    Config(Config),
    /// Change the members of the ensemble.
    Reconfig(Reconfig),
    /// Set a quota on a subtree.
    Setquota {
        #[command(flatten)]
        limits: Limits,
        path: String,
    },
    /// Print the quota and the current usage of a subtree.
    Listquota { path: String },
    /// Remove the selected limits of a quota, or all of them if none is selected.
    Delquota(Delquota),
    /// Count the descendants of a znode.
    GetAllChildrenNumber { path: String },
    /// List the ephemeral znodes of this session.
    GetEphemerals {
        #[arg(default_value = "/")]
        path: String,
    },
    /// Set a persistent watch, which reports every change until it is removed.
    AddWatch {
        /// PERSISTENT watches only the znode. PERSISTENT_RECURSIVE also watches its descendants.
        #[arg(short, default_value = "PERSISTENT_RECURSIVE", value_parser = ["PERSISTENT", "PERSISTENT_RECURSIVE"])]
        mode: String,
        path: String,
    },
    /// Remove the watches on a znode.
    Removewatches(Removewatches),
    /// Print the version of this program.
    Version,
    /// Close the session, which deletes its ephemeral znodes, and exit.
    #[command(visible_aliases = ["exit", "close"])]
    Quit,
}

#[derive(Args)]
pub struct Get {
    /// Also print the stat.
    #[arg(short)]
    pub stat: bool,
    /// Set a watch on the data.
    #[arg(short)]
    pub watch: bool,
    /// Write exactly the bytes of the data to this new file. - is standard output.
    #[arg(short, long, value_name = "FILE", conflicts_with = "stat")]
    pub output: Option<PathBuf>,
    /// Read the state at this zxid, RFC 3339 time, or age such as 10m. Needs the superuser.
    #[arg(long, value_name = "POINT", conflicts_with = "watch")]
    pub at: Option<Point>,
    pub path: String,
}

#[derive(Args)]
pub struct Ls {
    /// Also print the stat.
    #[arg(short)]
    pub stat: bool,
    /// Set a watch on the children.
    #[arg(short)]
    pub watch: bool,
    /// List all descendants.
    #[arg(short = 'R')]
    pub recursive: bool,
    /// Read the state at this zxid, RFC 3339 time, or age such as 10m. Needs the superuser.
    #[arg(long, value_name = "POINT", conflicts_with = "watch")]
    pub at: Option<Point>,
    #[arg(default_value = "/")]
    pub path: String,
}

#[derive(Args)]
pub struct Stat {
    /// Set a watch that fires when the znode is created, changed or deleted.
    #[arg(short)]
    pub watch: bool,
    pub path: String,
}

#[derive(Args)]
pub struct Delete {
    /// Fail unless the znode has this version. -1 matches any version.
    #[arg(short, default_value_t = -1, allow_negative_numbers = true)]
    pub version: i32,
    pub path: String,
}

#[derive(Args)]
pub struct Watch {
    /// Also watch all descendants.
    #[arg(short = 'R')]
    pub recursive: bool,
    /// Also print the data. It is read after the event, so it may show a later change.
    #[arg(short)]
    pub data: bool,
    /// Stop after this number of events.
    #[arg(short = 'n', long)]
    pub count: Option<u64>,
    pub path: String,
}

#[derive(Args)]
pub struct Import {
    /// Keep the data and the ACLs of existing znodes that differ, and create the missing ones.
    #[arg(long, conflicts_with = "overwrite")]
    pub keep_existing: bool,
    /// Replace the data and the ACLs of existing znodes. They keep their kinds.
    #[arg(long)]
    pub overwrite: bool,
    /// Ignore the exported ACLs. Existing znodes keep theirs, and new ones are open to all clients.
    #[arg(long)]
    pub no_acl: bool,
    /// The path at which the root of the export is imported.
    pub path: String,
    /// The file to read. - is standard input.
    #[arg(default_value = "-")]
    pub file: PathBuf,
}

#[derive(Args)]
pub struct Create {
    /// Create missing ancestors as persistent znodes for which every client has all permissions.
    #[arg(short)]
    pub parents: bool,
    /// Read the data from this file. - is standard input. An argument after the path is the ACL.
    #[arg(short, long, conflicts_with = "acl")]
    pub file: Option<PathBuf>,
    /// Append a sequence number to the name.
    #[arg(short)]
    pub sequential: bool,
    /// Create an ephemeral znode, which is deleted when this session ends.
    #[arg(short, conflicts_with_all = ["container", "ttl"])]
    pub ephemeral: bool,
    /// Create a container znode, which is deleted some time after its last child.
    #[arg(short, conflicts_with_all = ["sequential", "ttl"])]
    container: bool,
    /// Create a TTL znode, which is deleted when it has no children and has not changed for this
    /// long.
    #[arg(short, value_name = "MILLISECONDS", value_parser = clap::value_parser!(i64).range(1..))]
    ttl: Option<i64>,
    pub path: String,
    #[arg(allow_hyphen_values = true)]
    pub data: Option<String>,
    /// The ACL, as scheme:id:cdrwa,... By default, every client has all permissions.
    pub acl: Option<String>,
}

impl Create {
    /// Returns the kind of znode that the options select.
    pub fn mode(&self) -> CreateMode {
        match (self.sequential, self.ephemeral, self.ttl) {
            _ if self.container => CreateMode::Container,
            (false, _, Some(ttl)) => CreateMode::Ttl(ttl),
            (true, _, Some(ttl)) => CreateMode::SequentialTtl(ttl),
            (false, false, None) => CreateMode::Persistent,
            (true, false, None) => CreateMode::PersistentSequential,
            (false, true, None) => CreateMode::Ephemeral,
            (true, true, None) => CreateMode::EphemeralSequential,
        }
    }
}

#[derive(Args)]
pub struct Set {
    /// Print the stat.
    #[arg(short)]
    pub stat: bool,
    /// Fail unless the znode has this version. -1 matches any version.
    #[arg(short, default_value_t = -1, allow_negative_numbers = true)]
    pub version: i32,
    /// Read the data from this file. - is standard input.
    #[arg(short, long, conflicts_with = "data")]
    pub file: Option<PathBuf>,
    pub path: String,
    #[arg(allow_hyphen_values = true, required_unless_present = "file")]
    pub data: Option<String>,
}

#[derive(Args)]
pub struct SetAcl {
    /// Print the stat.
    #[arg(short)]
    pub stat: bool,
    /// Fail unless the ACL has this version. -1 matches any version.
    #[arg(short, default_value_t = -1, allow_negative_numbers = true)]
    pub version: i32,
    /// Also replace the ACLs of all descendants.
    #[arg(short = 'R')]
    pub recursive: bool,
    pub path: String,
    /// The ACL, as scheme:id:cdrwa,...
    pub acl: String,
}

#[derive(Args)]
pub struct Config {
    /// Print only the version and the client addresses.
    #[arg(short)]
    pub clients: bool,
    /// Also print the stat.
    #[arg(short)]
    pub stat: bool,
    /// Set a watch on the configuration.
    #[arg(short)]
    pub watch: bool,
}

#[derive(Args)]
#[command(group(clap::ArgGroup::new("change").args(["members", "file", "add", "remove"]).multiple(true).required(true)))]
pub struct Reconfig {
    /// Print the stat.
    #[arg(short)]
    pub stat: bool,
    /// Fail unless the configuration has this version (hexadecimal, as `config` prints it).
    #[arg(short, value_name = "VERSION")]
    pub version: Option<String>,
    /// The complete new list of members: N=host:port:port;clientPort,...
    #[arg(long, conflicts_with_all = ["file", "add", "remove"])]
    pub members: Option<String>,
    /// A file with the complete new list of members, as server.N=... lines.
    #[arg(long, conflicts_with_all = ["add", "remove"])]
    pub file: Option<PathBuf>,
    /// The members to add: N=host:port:port;clientPort,...
    #[arg(long)]
    pub add: Option<String>,
    /// The ids of the members to remove: N,...
    #[arg(long)]
    pub remove: Option<String>,
}

#[derive(Args)]
pub struct Delquota {
    /// Remove the soft limit on the number of znodes.
    #[arg(short = 'n')]
    count: bool,
    /// Remove the soft limit on bytes.
    #[arg(short = 'b')]
    bytes: bool,
    /// Remove the hard limit on the number of znodes.
    #[arg(short = 'N')]
    count_hard: bool,
    /// Remove the hard limit on bytes.
    #[arg(short = 'B')]
    bytes_hard: bool,
    pub path: String,
}

impl Delquota {
    /// Returns the names of the selected limits.
    pub fn selected(&self) -> Vec<&'static str> {
        let flags = [self.count, self.bytes, self.count_hard, self.bytes_hard];
        let selected = LIMIT_NAMES.into_iter().zip(flags).filter(|(_, flag)| *flag);
        selected.map(|(name, _)| name).collect()
    }
}

#[derive(Args)]
pub struct Removewatches {
    /// Remove only child watches.
    #[arg(short, group = "kind")]
    pub children: bool,
    /// Remove only data watches.
    #[arg(short, group = "kind")]
    pub data: bool,
    /// Remove all watches (the default).
    #[arg(short, group = "kind")]
    all: bool,
    pub path: String,
}

/// The names under which a quota stores its limits, in the order of the options.
const LIMIT_NAMES: [&str; 4] = [COUNT, BYTES, COUNT_HARD, BYTES_HARD];

/// The limits of a quota. Servers enforce hard limits only if `enforceQuota=true`.
#[derive(Args)]
#[group(required = true, multiple = true)]
pub struct Limits {
    /// The soft limit on the number of znodes. Servers log a warning when it is exceeded.
    #[arg(short = 'n', value_name = "ZNODES", value_parser = clap::value_parser!(i64).range(0..))]
    count: Option<i64>,
    /// The soft limit on bytes of data.
    #[arg(short = 'b', value_name = "BYTES", value_parser = clap::value_parser!(i64).range(0..))]
    bytes: Option<i64>,
    /// The hard limit on the number of znodes.
    #[arg(short = 'N', value_name = "ZNODES", value_parser = clap::value_parser!(i64).range(0..))]
    count_hard: Option<i64>,
    /// The hard limit on bytes of data.
    #[arg(short = 'B', value_name = "BYTES", value_parser = clap::value_parser!(i64).range(0..))]
    bytes_hard: Option<i64>,
}

impl Limits {
    /// Returns the name and the value of each limit that was given.
    pub fn given(&self) -> impl Iterator<Item = (&'static str, i64)> {
        let values = [self.count, self.bytes, self.count_hard, self.bytes_hard];
        let limits = LIMIT_NAMES.into_iter().zip(values);
        limits.filter_map(|(name, value)| Some((name, value?)))
    }
}

/// Converts the long options that `zkCli.sh` writes with one dash to the form that clap expects.
pub fn with_two_dashes(token: &str) -> String {
    match token {
        "-members" | "-file" | "-add" | "-remove" => format!("-{token}"),
        _ => token.to_owned(),
    }
}

/// One token of a command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token<'a> {
    /// The text without its quotes.
    pub text: &'a str,
    /// The byte offset of the token in the line, including its opening quote.
    pub start: usize,
    /// The opening quote, if the token has one.
    pub quote: Option<char>,
    /// Whether whitespace or a closing quote ends the token.
    pub is_closed: bool,
}

/// Splits a line into tokens as `zkCli.sh` does.
///
/// A token that starts with a quote extends to the matching quote. Quotes inside a token are data,
/// so `set /a {"b":1}` needs no quoting.
pub fn tokens(line: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut at = 0;
    loop {
        let rest = line[at..].trim_start();
        let start = line.len() - rest.len();
        let Some(first) = rest.chars().next() else {
            return tokens;
        };
        let quote = Some(first).filter(|first| matches!(first, '"' | '\''));
        let inner = &rest[quote.map_or(0, char::len_utf8)..];
        let end = match quote {
            Some(quote) => inner.find(quote),
            None => inner.find(char::is_whitespace),
        };
        let text = &inner[..end.unwrap_or(inner.len())];
        tokens.push(Token {
            text,
            start,
            quote,
            is_closed: end.is_some(),
        });
        // Skip a closing quote, which is one byte. The next iteration skips whitespace.
        at = line.len() - inner.len() + text.len();
        at += usize::from(quote.is_some() && end.is_some());
    }
}

/// Returns the text of each token, or an error if a quote is not closed.
pub fn split(line: &str) -> Result<Vec<String>, UsageError> {
    let tokens = tokens(line);
    // An unclosed quote extends to the end of the line.
    if let Some(last) = tokens.last()
        && let (Some(quote), false) = (last.quote, last.is_closed)
    {
        let problem = format!("missing closing {quote} after {quote}{}", last.text);
        return Err(UsageError(problem));
    }
    Ok(tokens.iter().map(|token| token.text.to_owned()).collect())
}

/// An invalid command or argument, as opposed to a valid command that failed.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.trim_end())]
pub struct UsageError(pub(super) String);

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn splits_lines_like_zkcli() {
        let expected = ["set", "/a b", "{\"c\":1}", "", "it's"];
        let line = " set '/a b'  {\"c\":1} \"\" it's ";
        assert_eq!(split(line).unwrap(), expected);
        assert_eq!(split("  ").unwrap(), [""; 0]);
        let error = split("get \"/a b").unwrap_err().to_string();
        assert_eq!(error, "missing closing \" after \"/a b");
    }

    #[test]
    fn parses_negative_data_and_rejects_conflicting_options() {
        Line::command().debug_assert();
        let line = Line::try_parse_from(split("set -v 3 /a -5").unwrap()).unwrap();
        let Command::Set(Set { version, data, .. }) = line.command else {
            panic!("expected a set command");
        };
        assert_eq!((version, data.as_deref()), (3, Some("-5")));
        assert!(Line::try_parse_from(["create", "-e", "-c", "/a"]).is_err());
    }
}
