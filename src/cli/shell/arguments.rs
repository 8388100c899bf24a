//! The commands and arguments of the shell, which follow ZooKeeper's `zkCli.sh`.

use clap::{Parser, Subcommand};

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
    Ls {
        /// Also print the stat.
        #[arg(short)]
        stat: bool,
        /// Set a watch on the children.
        #[arg(short)]
        watch: bool,
        /// List all descendants.
        #[arg(short = 'R')]
        recursive: bool,
        #[arg(default_value = "/")]
        path: String,
    },
    /// Print the data of a znode.
    Get {
        /// Also print the stat.
        #[arg(short)]
        stat: bool,
        /// Set a watch on the data.
        #[arg(short)]
        watch: bool,
        path: String,
    },
    /// Print the stat of a znode.
    Stat {
        /// Set a watch that fires when the znode is created, changed or deleted.
        #[arg(short)]
        watch: bool,
        path: String,
    },
    /// Create a znode.
    Create {
        /// Append a sequence number to the name.
        #[arg(short)]
        sequential: bool,
        /// Create an ephemeral znode, which is deleted when this session ends.
        #[arg(short, conflicts_with_all = ["container", "ttl"])]
        ephemeral: bool,
        /// Create a container znode, which is deleted some time after its last child.
        #[arg(short, conflicts_with_all = ["sequential", "ttl"])]
        container: bool,
        /// Create a TTL znode, which is deleted when it has no children and has not changed for
        /// this long.
        #[arg(short, value_name = "MILLISECONDS", value_parser = clap::value_parser!(i64).range(1..))]
        ttl: Option<i64>,
        path: String,
        #[arg(allow_hyphen_values = true)]
        data: Option<String>,
        /// The ACL, as scheme:id:cdrwa,... By default, every client has all permissions.
        acl: Option<String>,
    },
    /// Change the data of a znode.
    Set {
        /// Print the stat.
        #[arg(short)]
        stat: bool,
        /// Fail unless the znode has this version. -1 matches any version.
        #[arg(short, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
        path: String,
        #[arg(allow_hyphen_values = true)]
        data: String,
    },
    /// Delete a znode that has no children.
    Delete {
        /// Fail unless the znode has this version. -1 matches any version.
        #[arg(short, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
        path: String,
    },
    /// Delete a znode and all its descendants.
    Deleteall { path: String },
    /// Print the ACL of a znode.
    GetAcl {
        /// Also print the stat.
        #[arg(short)]
        stat: bool,
        path: String,
    },
    /// Replace the ACL of a znode.
    SetAcl {
        /// Print the stat.
        #[arg(short)]
        stat: bool,
        /// Fail unless the ACL has this version. -1 matches any version.
        #[arg(short, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
        /// Also replace the ACLs of all descendants.
        #[arg(short = 'R')]
        recursive: bool,
        path: String,
        /// The ACL, as scheme:id:cdrwa,...
        acl: String,
    },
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
    Config {
        /// Print only the version and the client addresses.
        #[arg(short)]
        clients: bool,
        /// Also print the stat.
        #[arg(short)]
        stat: bool,
        /// Set a watch on the configuration.
        #[arg(short)]
        watch: bool,
    },
    /// Change the members of the ensemble.
    #[command(group(clap::ArgGroup::new("change").args(["members", "file", "add", "remove"]).multiple(true).required(true)))]
    Reconfig {
        /// Print the stat.
        #[arg(short)]
        stat: bool,
        /// Fail unless the configuration has this version (hexadecimal, as `config` prints it).
        #[arg(short, value_name = "VERSION")]
        version: Option<String>,
        /// The complete new list of members: N=host:port:port;clientPort,...
        #[arg(long, conflicts_with_all = ["file", "add", "remove"])]
        members: Option<String>,
        /// A file with the complete new list of members, as server.N=... lines.
        #[arg(long, conflicts_with_all = ["add", "remove"])]
        file: Option<std::path::PathBuf>,
        /// The members to add: N=host:port:port;clientPort,...
        #[arg(long)]
        add: Option<String>,
        /// The ids of the members to remove: N,...
        #[arg(long)]
        remove: Option<String>,
    },
    /// Set a quota on a subtree.
    Setquota {
        #[command(flatten)]
        limits: Limits,
        path: String,
    },
    /// Print the quota and the current usage of a subtree.
    Listquota { path: String },
    /// Remove the selected limits of a quota, or all of them if none is selected.
    Delquota {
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
        path: String,
    },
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
    Removewatches {
        /// Remove only child watches.
        #[arg(short, group = "kind")]
        children: bool,
        /// Remove only data watches.
        #[arg(short, group = "kind")]
        data: bool,
        /// Remove all watches (the default).
        #[arg(short, group = "kind")]
        all: bool,
        path: String,
    },
    /// Print the version of this program.
    Version,
    /// Close the session, which deletes its ephemeral znodes, and exit.
    #[command(visible_aliases = ["exit", "close"])]
    Quit,
}

/// The limits of a quota. Servers enforce hard limits only if `enforceQuota=true`.
#[derive(clap::Args)]
#[group(required = true, multiple = true)]
pub struct Limits {
    /// The soft limit on the number of znodes. Servers log a warning when it is exceeded.
    #[arg(short = 'n', value_name = "ZNODES", value_parser = clap::value_parser!(i64).range(0..))]
    pub count: Option<i64>,
    /// The soft limit on bytes of data.
    #[arg(short = 'b', value_name = "BYTES", value_parser = clap::value_parser!(i64).range(0..))]
    pub bytes: Option<i64>,
    /// The hard limit on the number of znodes.
    #[arg(short = 'N', value_name = "ZNODES", value_parser = clap::value_parser!(i64).range(0..))]
    pub count_hard: Option<i64>,
    /// The hard limit on bytes of data.
    #[arg(short = 'B', value_name = "BYTES", value_parser = clap::value_parser!(i64).range(0..))]
    pub bytes_hard: Option<i64>,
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
    let (mut tokens, mut at) = (Vec::new(), 0);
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
pub fn split(line: &str) -> Result<Vec<String>, String> {
    let tokens = tokens(line).into_iter();
    let texts = tokens.map(|token| match token.quote {
        Some(quote) if !token.is_closed => {
            let text = token.text;
            Err(format!("missing closing {quote} after {quote}{text}"))
        }
        _ => Ok(token.text.to_owned()),
    });
    texts.collect()
}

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
        let error = split("get \"/a b").unwrap_err();
        assert_eq!(error, "missing closing \" after \"/a b");
    }

    #[test]
    fn parses_negative_data_and_rejects_conflicting_options() {
        Line::command().debug_assert();
        let line = Line::try_parse_from(split("set -v 3 /a -5").unwrap()).unwrap();
        let Command::Set { version, data, .. } = line.command else {
            panic!("expected a set command");
        };
        assert_eq!((version, data.as_str()), (3, "-5"));
        assert!(Line::try_parse_from(["create", "-e", "-c", "/a"]).is_err());
    }
}
