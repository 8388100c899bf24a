//! The commands of `zkCli.sh` with their arguments.

use clap::{Parser, Subcommand};

/// One line of the shell.
#[derive(Parser)]
#[command(no_binary_name = true, override_usage = "COMMAND [ARGUMENTS]...")]
pub struct Line {
    /// Print the answer as JSON.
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
        /// With its stat.
        #[arg(short)]
        stat: bool,
        /// Tell when that changes.
        #[arg(short)]
        watch: bool,
        /// All that is below it.
        #[arg(short = 'R')]
        recursive: bool,
        #[arg(default_value = "/")]
        path: String,
    },
    /// Print the data of a znode.
    Get {
        /// With its stat.
        #[arg(short)]
        stat: bool,
        /// Tell when that changes.
        #[arg(short)]
        watch: bool,
        path: String,
    },
    /// Print the stat of a znode.
    Stat {
        /// Tell when the znode changes, or is there.
        #[arg(short)]
        watch: bool,
        path: String,
    },
    /// Make a znode.
    Create {
        /// Give it a number at the end of its name.
        #[arg(short)]
        sequential: bool,
        /// It goes when this session ends.
        #[arg(short, conflicts_with_all = ["container", "ttl"])]
        ephemeral: bool,
        /// It goes some time after its last child.
        #[arg(short, conflicts_with_all = ["sequential", "ttl"])]
        container: bool,
        /// It goes when it has had no change and no child for so many milliseconds.
        #[arg(short, value_name = "MILLISECONDS", value_parser = clap::value_parser!(i64).range(1..))]
        ttl: Option<i64>,
        path: String,
        #[arg(allow_hyphen_values = true)]
        data: Option<String>,
        /// Who may do what: scheme:id:cdrwa,...; everybody everything if it is not given.
        acl: Option<String>,
    },
    /// Change the data of a znode.
    Set {
        /// Print the stat.
        #[arg(short)]
        stat: bool,
        /// Only if it has this version.
        #[arg(short, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
        path: String,
        #[arg(allow_hyphen_values = true)]
        data: String,
    },
    /// Delete a znode that has no children.
    Delete {
        /// Only if it has this version.
        #[arg(short, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
        path: String,
    },
    /// Delete a znode with all that is below it.
    Deleteall { path: String },
    /// Print who may do what with a znode.
    GetAcl {
        /// With its stat.
        #[arg(short)]
        stat: bool,
        path: String,
    },
    /// Say who may do what with a znode.
    SetAcl {
        /// Print the stat.
        #[arg(short)]
        stat: bool,
        /// Only if its ACL has this version.
        #[arg(short, default_value_t = -1, allow_negative_numbers = true)]
        version: i32,
        /// The same for all that is below it.
        #[arg(short = 'R')]
        recursive: bool,
        path: String,
        /// scheme:id:cdrwa,...
        acl: String,
    },
    /// Wait until this server has what was committed before.
    Sync {
        #[arg(default_value = "/")]
        path: String,
    },
    /// Prove who you are, as in: addauth digest user:password
    Addauth {
        scheme: String,
        auth: Option<String>,
    },
    /// Print who you have proved to be.
    Whoami,
    /// Print the members of the ensemble.
    Config {
        /// Only where clients are served.
        #[arg(short)]
        clients: bool,
        /// With the stat.
        #[arg(short)]
        stat: bool,
        /// Tell when they change.
        #[arg(short)]
        watch: bool,
    },
    /// Replace members of the ensemble.
    #[command(group(clap::ArgGroup::new("change").args(["members", "file", "add", "remove"]).multiple(true).required(true)))]
    Reconfig {
        /// Print the stat.
        #[arg(short)]
        stat: bool,
        /// Only if the list has this version (hexadecimal, as config prints it).
        #[arg(short, value_name = "VERSION")]
        version: Option<String>,
        /// All members from now on: N=host:port:port;clientPort,...
        #[arg(long, conflicts_with_all = ["file", "add", "remove"])]
        members: Option<String>,
        /// A file with lines server.N=...: all members from now on.
        #[arg(long, conflicts_with_all = ["add", "remove"])]
        file: Option<std::path::PathBuf>,
        /// Those who join: N=host:port:port;clientPort,...
        #[arg(long)]
        add: Option<String>,
        /// Those who leave: N,...
        #[arg(long)]
        remove: Option<String>,
    },
    /// Limit what there may be below a path.
    Setquota {
        #[command(flatten)]
        limits: Limits,
        path: String,
    },
    /// Print the limits of a path, and what there is.
    Listquota { path: String },
    /// Remove limits: all of them, or those that are named.
    Delquota {
        /// That of znodes.
        #[arg(short = 'n')]
        count: bool,
        /// That of bytes.
        #[arg(short = 'b')]
        bytes: bool,
        /// The hard one of znodes.
        #[arg(short = 'N')]
        count_hard: bool,
        /// The hard one of bytes.
        #[arg(short = 'B')]
        bytes_hard: bool,
        path: String,
    },
    /// Count all that is below a znode.
    GetAllChildrenNumber { path: String },
    /// List the ephemerals of this session.
    GetEphemerals {
        #[arg(default_value = "/")]
        path: String,
    },
    /// Tell of every change of a znode, until it is removed.
    AddWatch {
        /// PERSISTENT for the znode alone, PERSISTENT_RECURSIVE for all that is below it, too.
        #[arg(short, default_value = "PERSISTENT_RECURSIVE", value_parser = ["PERSISTENT", "PERSISTENT_RECURSIVE"])]
        mode: String,
        path: String,
    },
    /// Remove watches of a znode: all of them, or those that are named.
    Removewatches {
        /// Those of its children.
        #[arg(short, group = "kind")]
        children: bool,
        /// Those of its data.
        #[arg(short, group = "kind")]
        data: bool,
        /// All of them.
        #[arg(short, group = "kind")]
        all: bool,
        path: String,
    },
    /// Print the version of this program.
    Version,
    /// End the session, and with it its ephemerals.
    #[command(visible_aliases = ["exit", "close"])]
    Quit,
}

/// Limits of a quota; a hard one is enforced if the servers have `enforceQuota=true`.
#[derive(clap::Args)]
#[group(required = true, multiple = true)]
pub struct Limits {
    /// How many znodes, beyond which the servers' logs complain.
    #[arg(short = 'n', value_name = "ZNODES", value_parser = clap::value_parser!(i64).range(0..))]
    pub count: Option<i64>,
    /// How many bytes of data.
    #[arg(short = 'b', value_name = "BYTES", value_parser = clap::value_parser!(i64).range(0..))]
    pub bytes: Option<i64>,
    /// How many znodes there can be.
    #[arg(short = 'N', value_name = "ZNODES", value_parser = clap::value_parser!(i64).range(0..))]
    pub count_hard: Option<i64>,
    /// How many bytes of data there can be.
    #[arg(short = 'B', value_name = "BYTES", value_parser = clap::value_parser!(i64).range(0..))]
    pub bytes_hard: Option<i64>,
}

/// ZooKeeper's command line has these words with one dash.
pub fn with_two_dashes(word: &str) -> String {
    match word {
        "-members" | "-file" | "-add" | "-remove" => format!("-{word}"),
        _ => word.to_owned(),
    }
}

/// A word of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Word<'a> {
    /// Without its marks.
    pub text: &'a str,
    /// Where it begins in the line, with its mark.
    pub start: usize,
    /// The quotation mark that it begins with.
    pub mark: Option<char>,
    /// Whether something ends it: a blank, or the second mark.
    pub is_closed: bool,
}

/// The words of a line, as `zkCli.sh` parts them: what begins with a quotation mark goes to the next one, and all other marks are data. So
/// `set /a {"b":1}` needs none.
pub fn words(line: &str) -> Vec<Word<'_>> {
    let (mut words, mut at) = (Vec::new(), 0);
    loop {
        let rest = line[at..].trim_start();
        let start = line.len() - rest.len();
        let Some(first) = rest.chars().next() else {
            return words;
        };
        let mark = Some(first).filter(|first| matches!(first, '"' | '\''));
        let inner = &rest[mark.map_or(0, char::len_utf8)..];
        let end = match mark {
            Some(mark) => inner.find(mark),
            None => inner.find(char::is_whitespace),
        };
        let text = &inner[..end.unwrap_or(inner.len())];
        words.push(Word {
            text,
            start,
            mark,
            is_closed: end.is_some(),
        });
        // What ends it is one byte long, or a blank that is passed over.
        at = line.len() - inner.len() + text.len();
        at += usize::from(mark.is_some() && end.is_some());
    }
}

/// The same without where they are.
///
/// # Errors
/// If a quotation mark has no second one.
pub fn split(line: &str) -> Result<Vec<String>, String> {
    let words = words(line).into_iter();
    let texts = words.map(|word| match word.mark {
        Some(mark) if !word.is_closed => {
            let text = word.text;
            Err(format!("there is no second {mark} after {mark}{text}"))
        }
        _ => Ok(word.text.to_owned()),
    });
    texts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn lines_are_parted_as_by_zookeepers_command_line() {
        let expected = ["set", "/a b", "{\"c\":1}", "", "it's"];
        let line = " set '/a b'  {\"c\":1} \"\" it's ";
        assert_eq!(split(line).unwrap(), expected);
        assert_eq!(split("  ").unwrap(), [""; 0]);
        let error = split("get \"/a b").unwrap_err();
        assert_eq!(error, "there is no second \" after \"/a b");
    }

    #[test]
    fn the_arguments_make_sense_and_options_may_stand_anywhere() {
        Line::command().debug_assert();
        let line = Line::try_parse_from(split("set -v 3 /a -5").unwrap()).unwrap();
        let Command::Set { version, data, .. } = line.command else {
            panic!("it is a set");
        };
        assert_eq!((version, data.as_str()), (3, "-5"));
        assert!(Line::try_parse_from(["create", "-e", "-c", "/a"]).is_err());
    }
}
