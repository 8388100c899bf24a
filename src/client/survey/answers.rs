//! What the answers to four-letter words say.
//!
//! Spec: `spec/6-server.md`, "Four-letter words". What it must never do: fail because a version of ZooKeeper says more or less than
//! another.

use super::{Role, Server};
use members::{Endpoint, PeerAddress};
use types::{ServerId, Zxid};

/// A member of an ensemble, as one of its servers tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Known {
    pub id: u8,
    /// Where it serves clients.
    pub place: Endpoint,
    /// Whether nobody says so: most ensembles have one client port on all servers.
    pub is_guessed: bool,
}

/// What the answer to `srvr` says.
pub(super) fn on_srvr(server: &mut Server, answer: &str) {
    server.role = Role::NotServing;
    for line in answer.lines() {
        let Some((name, value)) = line.split_once(": ") else {
            continue;
        };
        match name {
            "Zookeeper version" => server.version = Some(version(value)),
            "Connections" => server.connections = value.parse().ok(),
            "Outstanding" => server.outstanding = value.parse().ok(),
            "Latency min/avg/max" => {
                let mut parts = value.split('/').skip(1);
                server.average_latency =
                    parts.next().and_then(|part| part.parse().ok()).map(tenths);
                server.greatest_latency = parts.next().and_then(|part| part.parse().ok());
            }
            "Zxid" => {
                let digits = value.trim_start_matches("0x");
                if let Ok(zxid) = u64::from_str_radix(digits, 16) {
                    server.set_applied(Zxid(zxid));
                }
            }
            "Mode" => {
                server.role = match value {
                    "leader" => Role::Leader,
                    "follower" => Role::Follower,
                    "observer" => Role::Observer,
                    "standalone" => Role::Standalone,
                    "read-only" => Role::ReadOnly,
                    _ => Role::NotServing,
                }
            }
            _ => {}
        }
    }
    let is_refused = answer.contains("is not in the whitelist");
    if is_refused || (server.role == Role::NotServing && !answer.contains("not currently serving"))
    {
        server.role = Role::NotKnown;
        server.note = Some(match is_refused {
            true => "it does not answer srvr: add that to 4lw.commands.whitelist".to_owned(),
            false => "what answers there is no ZooKeeper".to_owned(),
        });
    }
}

/// A figure as precise as anybody wants to read it.
pub fn tenths(number: f64) -> f64 {
    (number * 10.0).round() / 10.0
}

/// The version without the day on which it was built.
pub fn version(text: &str) -> String {
    // Whoever answers may be anybody, and a terminal obeys some characters.
    let text: String = text.chars().filter(|letter| !letter.is_control()).collect();
    let version = text.split(',').next().unwrap_or_default();
    match version.split_once("-keepright-") {
        Some((_, own)) => format!("keepright {own}"),
        None => {
            let number = version.split('-').next().unwrap_or_default();
            format!("ZooKeeper {number}")
        }
    }
}

/// Why a server does not count or is kept out, in the answer to keepright's own word `quor`. One may serve clients, and the ensemble be lost
/// with its leader all the same.
pub(super) fn trouble_in(quor: &str) -> Option<String> {
    let tells = |line: &&str| line.starts_with("Disk: ") || line.starts_with("Diverged from ");
    let line = quor.lines().find(tells)?;
    Some(line.replacen('D', "d", 1))
}

/// The epoch that a server is in, in the same answer. Its last transaction may be of an earlier one.
pub(super) fn epoch_in(quor: &str) -> Option<u64> {
    let epoch = quor.lines().find_map(|line| line.strip_prefix("Epoch: "));
    epoch?.split(',').next()?.parse().ok()
}

/// The number of a server, in its answer to `conf`.
pub fn id_of(conf: &str) -> Option<u8> {
    let id = conf.lines().find_map(|line| line.strip_prefix("serverId="));
    id?.trim().parse().ok()
}

/// The members that `conf` or `/zookeeper/config` lists. Where clients are served is guessed for those of which it is not said: at the port
/// that others have, unless two servers would then be at one place.
pub fn members_of(text: &str, usual_port: u16) -> Vec<Known> {
    let lines = text.lines().filter_map(|line| {
        let (id, address) = line.trim().strip_prefix("server.")?.split_once('=')?;
        Some((ServerId(id.parse().ok()?), address.parse().ok()?))
    });
    known(lines, usual_port)
}

/// The same of members that are known.
pub fn known(
    members: impl IntoIterator<Item = (ServerId, PeerAddress)>,
    usual_port: u16,
) -> Vec<Known> {
    let members = members.into_iter();
    let known = members.map(|(ServerId(id), member)| {
        let host = member.peer().host.clone();
        let named = member.client.map(|client| match client.host.as_str() {
            "" | "0.0.0.0" | "::" | "0:0:0:0:0:0:0:0" => Endpoint {
                host: host.clone(),
                port: client.port,
            },
            _ => client,
        });
        Known {
            id,
            is_guessed: named.is_none(),
            place: named.unwrap_or(Endpoint {
                host,
                port: usual_port,
            }),
        }
    });
    known.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_zookeeper_and_keepright_say_is_understood() {
        let mut server = Server::default();
        let answer = "Zookeeper version: 3.9.5-293c895, built on 2026-02-11 20:18 UTC\nLatency min/avg/max: 0/2.2195/60\n\
                      Received: 293\nSent: 293\nConnections: 3\nOutstanding: 1\nZxid: 0x10000010f\nMode: leader\nNode count: 169\n";
        on_srvr(&mut server, answer);
        let expected = Server {
            role: Role::Leader,
            version: Some("ZooKeeper 3.9.5".to_owned()),
            epoch: Some(1),
            zxid: Some(Zxid(0x1_0000_010f)),
            connections: Some(3),
            outstanding: Some(1),
            average_latency: Some(2.2),
            greatest_latency: Some(60),
            ..Server::default()
        };
        assert_eq!(server, expected);
        assert_eq!(
            version("3.9.5-keepright-0.1.0, built on x"),
            "keepright 0.1.0"
        );
    }

    #[test]
    fn a_server_without_a_quorum_is_told_from_one_that_is_not_asked_and_from_strangers() {
        let said = |answer: &str| {
            let mut server = Server::default();
            on_srvr(&mut server, answer);
            (server.role, server.note.unwrap_or_default())
        };
        let (role, note) = said("This ZooKeeper instance is not currently serving requests\n");
        assert_eq!((role, note.as_str()), (Role::NotServing, ""));
        let (role, note) = said("srvr is not executed because it is not in the whitelist.\n");
        assert_eq!(role, Role::NotKnown);
        assert!(note.contains("4lw.commands.whitelist"), "{note}");
        assert!(
            said("HTTP/1.1 400 Bad Request\n")
                .1
                .contains("no ZooKeeper")
        );
    }

    #[test]
    fn a_server_that_counts_in_no_quorum_says_so() {
        let quor =
            |more: &str| format!("Server: 1\nQuorum: yes\nDigest: 0x1 at 0x1\n{more}Hears: 2\n");
        assert_eq!(trouble_in(&quor("")), None);
        assert_eq!(epoch_in(&quor("Epoch: 7, accepted 8\n")), Some(7));
        let disk = trouble_in(&quor("Disk: was empty: counts in no quorum\n"));
        assert_eq!(disk.unwrap(), "disk: was empty: counts in no quorum");
        let peer_rejected = trouble_in(&quor("Diverged from server 2: epoch 6 was begun twice\n"));
        assert_eq!(
            peer_rejected.unwrap(),
            "diverged from server 2: epoch 6 was begun twice"
        );
    }

    #[test]
    fn members_are_found_where_they_serve_clients_or_where_they_may() {
        let conf = "serverId=3\nserver.1=one:2888:3888:participant;0.0.0.0:2182\nserver.2=two:2888:3888:observer\n\
                    server.3=three:2888:3888;[::1]:2183\nversion=0\n";
        let known = members_of(conf, 2181);
        let shown = known.iter();
        let shown = shown.map(|known| (known.id, known.place.to_string(), known.is_guessed));
        let place = |place: &str| place.to_owned();
        let expected = [
            (1, place("one:2182"), false),
            (2, place("two:2181"), true),
            (3, place("[::1]:2183"), false),
        ];
        assert_eq!(shown.collect::<Vec<_>>(), expected);
        assert_eq!(id_of(conf), Some(3));
    }
}
