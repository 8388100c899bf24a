//! Recognizes a list of servers in the syntax of any image, and converts it to `server.N` lines.

/// The lowest port that is taken for a peer port. It excludes times and similar values.
const MIN_PORT: u16 = 1024;

/// A server that a variable names.
pub(crate) struct Member {
    /// The id, unless it follows from the position in the list.
    id: Option<u64>,
    /// The host, both ports, and possibly the role.
    address: String,
}

impl Member {
    /// Returns a server that has the usual ports.
    pub(super) fn at(host: &str) -> Self {
        let address = format!("{host}:2888:3888");
        Self { id: None, address }
    }

    /// Parses `[server.ID=]HOST:PORT:PORT[:ROLE][::ID]`. A client's address has only one port.
    fn parse(word: &str) -> Option<Self> {
        let (key, address) = word.rsplit_once('=').unwrap_or(("", word));
        let host_end = address.find(']').unwrap_or(0);
        let (host, rest) = address.split_at(host_end + address[host_end..].find(':')?);
        let (rest, suffix) = rest.split_once("::").unwrap_or((rest, ""));
        let mut ports = rest.split(':').skip(1).map(str::parse::<u16>);
        let (peer, election) = (ports.next()?.ok()?, ports.next()?.ok()?);
        let id = key.strip_prefix("server.").unwrap_or(suffix);
        (peer != election && peer.min(election) >= MIN_PORT).then(|| Self {
            id: id.parse().ok(),
            address: format!("{host}{rest}"),
        })
    }
}

/// Returns the servers that `text` lists with their peer ports.
pub(crate) fn find(text: &str) -> Vec<Member> {
    words(text).filter_map(Member::parse).collect()
}

/// Splits a list at any of the separators that images use.
pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|it: char| it.is_whitespace() || ",;\"'".contains(it));
    words.filter(|word| !word.is_empty())
}

/// Returns the `server.N` lines, separated by spaces.
pub(crate) fn lines(members: &[Member]) -> String {
    let line = |(member, position): (&Member, u64)| {
        let id = member.id.unwrap_or(position);
        format!("server.{id}={}", member.address)
    };
    Vec::from_iter(members.iter().zip(1..).map(line)).join(" ")
}
