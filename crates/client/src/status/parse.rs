//! Parses the responses to four-letter commands.
//!
//! The parsers ignore unknown and missing lines, because the responses differ between versions of
//! ZooKeeper.

use super::report::{Role, ServerStatus};
use keepright_data::members::{Endpoint, PeerAddress, PortKind};
use keepright_types::Zxid;

/// The hosts with which a server listens on all addresses.
const WILDCARD_HOSTS: [&str; 4] = ["", "0.0.0.0", "::", "0:0:0:0:0:0:0:0"];

/// A part of the response to a command that `4lw.commands.whitelist` does not allow.
pub(super) const NOT_ALLOWED: &str = "is not in the whitelist";

/// A member of an ensemble and its client address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The server id (`myid`).
    pub id: u64,
    /// The address on which the member accepts clients.
    pub address: Endpoint,
    /// How the address is known.
    pub(super) origin: Origin,
}

/// The origin of a member's client address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The port is a guess. Most ensembles use the same client port on all servers.
    Guessed,
    /// The member list has the address. It can be mistyped, or valid only on the member's host.
    Listed,
    /// The user has named the address.
    Named,
}

/// Fills in `server` from the response to `srvr`.
pub(super) fn parse_srvr(server: &mut ServerStatus, response: &str) {
    server.role = Role::NotServing;
    for (name, value) in response.lines().filter_map(|line| line.split_once(": ")) {
        match name {
            "Zookeeper version" => server.version = Some(short_version(value)),
            "Connections" => server.connections = value.parse().ok(),
            "Outstanding" => server.outstanding = value.parse().ok(),
            "Latency min/avg/max" => {
                let mut parts = value.split('/').skip(1);
                let average = parts.next().and_then(|part| part.parse().ok());
                server.avg_latency_ms = average.map(round_to_tenths);
                server.max_latency_ms = parts.next().and_then(|part| part.parse().ok());
            }
            "Zxid" => {
                let digits = value.trim_start_matches("0x");
                if let Ok(zxid) = u64::from_str_radix(digits, 16) {
                    server.set_applied(Zxid(zxid));
                }
            }
            "Mode" => {
                use Role::{Follower, Leader, Observer, ReadOnly, Standalone};
                let modes = [Leader, Follower, Observer, Standalone, ReadOnly];
                let role = modes.into_iter().find(|role| role.name() == value);
                server.role = role.unwrap_or(Role::NotServing);
            }
            _ => {}
        }
    }
    let note = if response.contains(NOT_ALLOWED) {
        "the srvr command is disabled; add it to 4lw.commands.whitelist"
    } else if server.role == Role::NotServing && !response.contains("not currently serving") {
        "the response is not from a ZooKeeper server"
    } else {
        return;
    };
    (server.role, server.note) = (Role::Unknown, Some(note.to_owned()));
}

/// Rounds a number to one decimal place.
pub fn round_to_tenths(number: f64) -> f64 {
    (number * 10.0).round() / 10.0
}

/// Shortens a version line to the product and its version number, for example `ZooKeeper 3.9.5`.
pub fn short_version(text: &str) -> String {
    // The text is untrusted, and a terminal would interpret control characters.
    let text: String = text.chars().filter(|letter| !letter.is_control()).collect();
    let version = text.split(',').next().unwrap_or_default();
    match version.split_once("-keepright-") {
        Some((_, own)) => format!("keepright {own}"),
        None => format!("ZooKeeper {}", version.split('-').next().unwrap_or("")),
    }
}

/// Returns the current epoch from a response to `quor`. The last zxid may belong to an older epoch.
pub(super) fn parse_epoch(quor: &str) -> Option<u64> {
    let epoch = quor.lines().find_map(|line| line.strip_prefix("Epoch: "));
    epoch?.split(',').next()?.parse().ok()
}

/// Fills in the last election and the retained history from `quor`.
pub(super) fn parse_history(server: &mut ServerStatus, quor: &str) {
    let field = |name| quor.lines().find_map(|line| line.strip_prefix(name));
    server.last_election = field("Last election: ").map(|it| it.replace(char::is_control, ""));
    server.ignored_configuration =
        field("Ignored configuration: ").map(|it| it.replace(char::is_control, ""));
    let since = field("Retained since: ").and_then(|it| it.split_once(','));
    server.history_since = since.map(|(time, _)| time.replace(char::is_control, ""));
}

/// Returns the server id from a response to `conf`.
pub(super) fn parse_server_id(conf: &str) -> Option<u64> {
    let id = conf.lines().find_map(|line| line.strip_prefix("serverId="));
    id?.trim().parse().ok()
}

/// Parses the `server.N` lines of a response to `conf` or of `/zookeeper/config`, and locates the
/// client ports of one kind.
pub(super) fn parse_members(text: &str, kind: PortKind, default_port: u16) -> Vec<Member> {
    let lines = text.lines().filter_map(|line| {
        let (id, address) = line.trim().strip_prefix("server.")?.split_once('=')?;
        let mut line: PeerAddress = address.parse().ok()?;
        line.client = kind.in_line(&line).cloned();
        Some((id.parse().ok()?, line))
    });
    locate_members(lines, default_port)
}

/// Determines the client address of each member.
///
/// A member without a configured client address is assumed to use its peer host and `default_port`.
pub fn locate_members(
    members: impl IntoIterator<Item = (u64, PeerAddress)>,
    default_port: u16,
) -> Vec<Member> {
    let located = members.into_iter().map(|(id, member)| {
        let port = member.client.as_ref().map_or(default_port, |at| at.port);
        let is_specific = |at: &&Endpoint| !WILDCARD_HOSTS.contains(&at.host.as_str());
        let specific = member.client.as_ref().filter(is_specific);
        let host = specific.unwrap_or(member.peer()).host.clone();
        Member {
            id,
            origin: match member.client {
                Some(_) => Origin::Listed,
                None => Origin::Guessed,
            },
            address: Endpoint { host, port },
        }
    });
    located.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_srvr_and_the_versions_of_both_products() {
        let mut server = ServerStatus::default();
        let response = "Zookeeper version: 3.9.5-293c895, built on 2026-02-11 20:18 UTC\nLatency min/avg/max: 0/2.2195/60\n\
                      Received: 293\nSent: 293\nConnections: 3\nOutstanding: 1\nZxid: 0x10000010f\nMode: leader\nNode count: 169\n";
        parse_srvr(&mut server, response);
        let expected = ServerStatus {
            role: Role::Leader,
            version: Some("ZooKeeper 3.9.5".to_owned()),
            epoch: Some(1),
            zxid: Some(Zxid(0x1_0000_010f)),
            connections: Some(3),
            outstanding: Some(1),
            avg_latency_ms: Some(2.2),
            max_latency_ms: Some(60),
            ..ServerStatus::default()
        };
        assert_eq!(server, expected);
        assert_eq!(
            short_version("3.9.5-keepright-0.1.0, built on x"),
            "keepright 0.1.0"
        );
    }

    #[test]
    fn distinguishes_no_quorum_from_disabled_srvr_and_other_protocols() {
        let parse = |response: &str| {
            let mut server = ServerStatus::default();
            parse_srvr(&mut server, response);
            (server.role, server.note.unwrap_or_default())
        };
        let (role, note) = parse("This ZooKeeper instance is not currently serving requests\n");
        assert_eq!((role, note.as_str()), (Role::NotServing, ""));
        let (role, note) = parse("srvr is not executed because it is not in the whitelist.\n");
        assert_eq!(role, Role::Unknown);
        assert!(note.contains("4lw.commands.whitelist"), "{note}");
        assert!(
            parse("HTTP/1.1 400 Bad Request\n")
                .1
                .contains("not from a ZooKeeper server")
        );
    }

    #[test]
    fn parses_the_epoch_from_quor() {
        assert_eq!(parse_epoch("Server: 1\nEpoch: 7, accepted 8\n"), Some(7));
    }

    #[test]
    fn uses_the_configured_client_address_or_guesses_the_port() {
        let conf = "serverId=3\nserver.1=one:2888:3888:participant;0.0.0.0:2182\nserver.2=two:2888:3888:observer\n\
                    server.3=three:2888:3888;[::1]:2183\nversion=0\n";
        let members = parse_members(conf, PortKind::Plain, 2181);
        let shown = members.iter();
        let shown = shown.map(|member| (member.id, member.address.to_string(), member.origin));
        let address = |address: &str| address.to_owned();
        let expected = [
            (1, address("one:2182"), Origin::Listed),
            (2, address("two:2181"), Origin::Guessed),
            (3, address("[::1]:2183"), Origin::Listed),
        ];
        assert_eq!(shown.collect::<Vec<_>>(), expected);
        assert_eq!(parse_server_id(conf), Some(3));
    }
}
