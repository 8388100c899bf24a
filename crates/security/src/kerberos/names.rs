//! Maps a principal to the user name that ACLs contain, as ZooKeeper's `KerberosName` and
//! `SaslServerCallbackHandler` do.
//!
//! The rules of `security.auth_to_local` replace the first component of the principal. The host and
//! the realm are then appended again, unless the configuration removes them.
//!
//! Spec: `spec/server/kerberos.md`.

use crate::kerberos::Principal;
use regex_lite::{Captures, Regex};

/// The settings that map principals to user names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameMapping {
    /// The rules (`security.auth_to_local`).
    pub rules: Rules,
    /// The realm to which the rule `DEFAULT` applies.
    pub default_realm: String,
    /// Whether the name omits the host (`kerberos.removeHostFromPrincipal`).
    pub remove_host: bool,
    /// Whether the name omits the realm (`kerberos.removeRealmFromPrincipal`).
    pub remove_realm: bool,
}

/// A list of rules, of which the first that applies is used.
#[derive(Clone, Debug)]
pub struct Rules {
    source: String,
    rules: Vec<Rule>,
}

/// A rule that cannot be parsed.
#[derive(Debug, thiserror::Error)]
#[error("the rule at `{rule}` is invalid: {problem}")]
pub struct RuleError {
    rule: String,
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("a rule starts with DEFAULT or RULE:[")]
    UnknownKind,
    #[error("the number of components is missing")]
    NoComponents,
    #[error("`{0}` is missing")]
    Missing(char),
    #[error(transparent)]
    Regex(#[from] regex_lite::Error),
}

#[derive(Clone, Debug)]
enum Rule {
    /// `DEFAULT` keeps the first component of a principal of the default realm.
    Default,
    /// `RULE:[components:format](filter)s/pattern/replacement/g`, whose last parts are optional.
    Custom {
        components: usize,
        format: String,
        filter: Option<Regex>,
        substitution: Option<Substitution>,
    },
}

#[derive(Clone, Debug)]
struct Substitution {
    pattern: Regex,
    replacement: String,
    is_global: bool,
}

impl NameMapping {
    /// Returns the user name of a principal of the form `name[/host]@realm`.
    ///
    /// If no rule produces a simple name, the result is the whole principal. A user of another
    /// realm therefore cannot get the name of a local user.
    pub fn user(&self, principal: &Principal) -> String {
        let mut rules = self.rules.rules.iter();
        let short = rules.find_map(|rule| rule.apply(principal, &self.default_realm));
        let Some(mut user) = short.filter(|it| !it.is_empty() && !it.contains(['/', '@'])) else {
            return format!("{}@{}", principal.components.join("/"), principal.realm);
        };
        if let Some(host) = principal.components.get(1).filter(|_| !self.remove_host) {
            user = format!("{user}/{host}");
        }
        if !self.remove_realm {
            user = format!("{user}@{}", principal.realm);
        }
        user
    }
}

impl Rules {
    /// Parses rules that are separated by white space.
    ///
    /// # Errors
    /// Fails if a rule or one of its regular expressions is invalid.
    pub fn parse(source: &str) -> Result<Self, RuleError> {
        let mut rules = Vec::new();
        let mut rest = source.trim();
        while !rest.is_empty() {
            let start = rest;
            rules.push(Rule::parse(&mut rest).map_err(|problem| RuleError {
                rule: start.to_owned(),
                problem,
            })?);
            rest = rest.trim_start();
        }
        let source = source.to_owned();
        Ok(Self { source, rules })
    }
}

impl PartialEq for Rules {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Eq for Rules {}

impl Rule {
    /// Parses the rule at the start of `rest`, and removes it.
    fn parse(rest: &mut &str) -> Result<Self, Problem> {
        if skip(rest, "DEFAULT") {
            return Ok(Self::Default);
        }
        if !skip(rest, "RULE:[") {
            return Err(Problem::UnknownKind);
        }
        let components = until(rest, ':')?.parse();
        let components = components.map_err(|_| Problem::NoComponents)?;
        let format = until(rest, ']')?.to_owned();
        let mut filter = None;
        let mut substitution = None;
        if skip(rest, "(") {
            // The filter must match the whole name.
            filter = Some(Regex::new(&format!("^(?:{})$", until(rest, ')')?))?);
        }
        if skip(rest, "s/") {
            substitution = Some(Substitution {
                pattern: Regex::new(until(rest, '/')?)?,
                replacement: until(rest, '/')?.to_owned(),
                is_global: skip(rest, "g"),
            });
        }
        Ok(Self::Custom {
            components,
            format,
            filter,
            substitution,
        })
    }

    /// Returns the short name of a principal, or `None` if the rule does not apply to it.
    fn apply(&self, principal: &Principal, default_realm: &str) -> Option<String> {
        let Self::Custom {
            components,
            format,
            filter,
            substitution,
        } = self
        else {
            let first = principal.components.first().cloned();
            return first.filter(|_| principal.realm == default_realm);
        };
        if principal.components.len() != *components {
            return None;
        }
        let name = expand(format, |index| match index.checked_sub(1) {
            None => Some(&principal.realm),
            Some(index) => principal.components.get(index).map(String::as_str),
        });
        if filter.as_ref().is_some_and(|it| !it.is_match(&name)) {
            return None;
        }
        let Some(substitution) = substitution else {
            return Some(name);
        };
        let replace = |groups: &Captures<'_>| {
            let group = |index| groups.get(index).map(|group| group.as_str());
            expand(&substitution.replacement, group)
        };
        // A limit of 0 replaces all matches.
        let limit = usize::from(!substitution.is_global);
        Some(substitution.pattern.replacen(&name, limit, replace).into())
    }
}

/// Replaces `$0` to `$9` with their values, and removes the backslash before an escaped character.
fn expand<'a>(template: &str, value: impl Fn(usize) -> Option<&'a str>) -> String {
    let mut result = String::new();
    let mut chars = template.chars().peekable();
    while let Some(c) = chars.next() {
        match (c, chars.peek().and_then(|next| next.to_digit(10))) {
            ('$', Some(index)) => {
                chars.next();
                result += value(index as usize).unwrap_or_default();
            }
            ('\\', _) => result.extend(chars.next()),
            _ => result.push(c),
        }
    }
    result
}

/// Removes `prefix` from `rest`, and returns whether it was there.
fn skip(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|it| *rest = it).is_some()
}

/// Removes everything up to and including `end` from `rest`, and returns the text before `end`.
fn until<'a>(rest: &mut &'a str, end: char) -> Result<&'a str, Problem> {
    let (text, after) = rest.split_once(end).ok_or(Problem::Missing(end))?;
    *rest = after;
    Ok(text)
}
