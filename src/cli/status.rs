//! `keepright status`: how an ensemble is, in one table.

use super::hosts::Hosts;
use super::session::Session;
use super::tls::TlsOptions;
use client::survey::{self, Ensemble, Health, Known, Manner, Role, Server};
use console::{errln, outln};
use jute::{Request, Response};
use members::Endpoint;
use std::io;
use std::process::ExitCode;
use std::time::Duration;
use tokio::task::JoinSet;

pub const HELP: &str = "\
One address is enough: the other servers are found by the list of members. If that does not name
their client ports, and they differ, name all servers. Those of ZooKeeper answer, too.

By TLS, all servers have to have the port that is named; or name all of them.

LAG is how many transactions a server is behind the leader, LATENCY the average and the greatest
since the server has started.

Exit codes:
  0  there is a leader, and every server serves
  1  clients are served, and something is wrong
  2  there is no leader: nothing can be written
  3  the output cannot be written
  4  nobody answers, so it is not known
  64 the command is wrong

Examples:
  keepright status                                 the ensemble of the server on this machine
  keepright status one.example.org:2181
  keepright status one,two,three --json | jq .health";

#[derive(clap::Args)]
pub struct Options {
    /// One server or more: HOST or HOST:PORT,...
    #[arg(default_value_t)]
    hosts: Hosts,
    /// Print JSON, as /status.json of a server does.
    #[arg(long)]
    json: bool,
    /// How many seconds a server may take to answer.
    #[arg(long, value_name = "SECONDS", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    timeout: u16,
    #[command(flatten)]
    tls: TlsOptions,
}

/// How the ensemble is could not be found out.
const NOT_KNOWN: u8 = 4;

/// Prints the table, and says by the exit code whether all is well.
pub fn run(options: &Options) -> ExitCode {
    let dialer = match options.tls.dialer() {
        Ok(dialer) => dialer,
        Err(problem) => {
            errln!("{problem}");
            return ExitCode::from(NOT_KNOWN);
        }
    };
    let manner = Manner {
        patience: Duration::from_secs(options.timeout.into()),
        dialer,
    };
    let ensemble = match ensemble_of(&options.hosts.places, &manner) {
        Ok(ensemble) => ensemble,
        Err(error) => {
            errln!("the operating system refuses: {error}");
            return ExitCode::from(NOT_KNOWN);
        }
    };
    match options.json {
        true => outln!(
            "{}",
            serde_json::to_string_pretty(&ensemble).unwrap_or_default()
        ),
        false => {
            outln!("{}\n{}", table(&ensemble.servers), ensemble.summary);
            for server in &ensemble.servers {
                if let Some(note) = &server.note {
                    outln!("{}: {note}", server.name());
                }
            }
        }
    }
    let mut servers = ensemble.servers.iter();
    if servers.all(|server| matches!(server.role, Role::NoAnswer | Role::NotKnown)) {
        return ExitCode::from(NOT_KNOWN);
    }
    ExitCode::from(match ensemble.health {
        Health::Well => 0,
        Health::Degraded => 1,
        Health::Down => 2,
    })
}

/// How the ensemble of these servers is.
///
/// # Errors
/// If the system gives no means to ask.
pub(super) fn ensemble_of(places: &[Endpoint], manner: &Manner) -> io::Result<Ensemble> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut contacts = runtime.block_on(conf_of(places, manner));
    for contact in &mut contacts {
        if !contact.answer.contains("serverId=") && contact.answers {
            contact.ask_as_client(manner);
        }
    }
    Ok(Ensemble::new(runtime.block_on(look(&contacts, manner))))
}

/// A server that was named, and what it says of its ensemble.
struct Contact {
    place: Endpoint,
    answers: bool,
    /// To `conf`, or what `/zookeeper/config` holds.
    answer: String,
    id: Option<u8>,
}

async fn conf_of(places: &[Endpoint], manner: &Manner) -> Vec<Contact> {
    let mut questions = JoinSet::new();
    for (index, place) in places.iter().cloned().enumerate() {
        let manner = manner.clone();
        questions.spawn(async move {
            let answer = survey::word(&place, "conf", &manner).await;
            let contact = Contact {
                answers: answer.is_ok(),
                answer: answer.unwrap_or_default(),
                place,
                id: None,
            };
            (index, contact)
        });
    }
    let mut contacts = questions.join_all().await;
    contacts.sort_by_key(|(index, _)| *index);
    let contacts = contacts.into_iter().map(|(_, contact)| Contact {
        id: survey::id_of(&contact.answer),
        ..contact
    });
    contacts.collect()
}

impl Contact {
    /// ZooKeeper answers `conf` only if that is on its list of words. Any client may read who the members are, and the number of the server
    /// that has opened a session is the first byte of the session's.
    fn ask_as_client(&mut self, manner: &Manner) {
        let places = std::slice::from_ref(&self.place);
        let (dialer, patience) = (manner.dialer.clone(), manner.patience);
        let Ok(session) = Session::open(places, dialer, patience, Box::new(|_| ())) else {
            return;
        };
        let request = Request::GetData {
            path: znode::CONFIG.to_owned(),
            watch: false,
        };
        if let Ok(Response::Data(config, _)) = session.ask(request) {
            self.answer = String::from_utf8_lossy(&config).into_owned();
            self.id = session.server();
        }
        session.close();
    }
}

/// Asks the members that the contacts know of, and the contacts.
async fn look(contacts: &[Contact], manner: &Manner) -> Vec<Server> {
    let lists = contacts.iter().map(|contact| {
        let port = contact.place.port;
        let members = survey::members_of(&contact.answer, port).into_iter();
        // The lines name the ports without TLS.
        let secure = |known: Known| match manner.dialer.is_secure() {
            false => known,
            true => Known {
                place: Endpoint {
                    port,
                    ..known.place
                },
                is_guessed: true,
                ..known
            },
        };
        members.map(secure).collect::<Vec<Known>>()
    });
    let mut members: Vec<Known> = lists.max_by_key(Vec::len).unwrap_or_default();
    let mut strangers = Vec::new();
    for contact in contacts {
        // Where somebody has reached a server counts more than where it says that it is.
        let member = members.iter_mut().find(|member| {
            Some(member.id) == contact.id || (contact.id.is_none() && member.place == contact.place)
        });
        match member {
            Some(member) => {
                member.place = contact.place.clone();
                member.is_guessed = false;
            }
            None => strangers.push(contact),
        }
    }
    let mut servers = survey::ask_all(members, manner).await;
    for Contact { place, id, .. } in strangers {
        let server = survey::ask(place, manner).await;
        servers.push(Server { id: *id, ..server });
    }
    survey::measure_lag(&mut servers, manner).await;
    servers
}

fn table(servers: &[Server]) -> String {
    fn shown<T: ToString>(value: Option<T>) -> String {
        value.map_or_else(|| "-".to_owned(), |value| value.to_string())
    }
    let head = [
        "SERVER",
        "ROLE",
        "ADDRESS",
        "VERSION",
        "EPOCH",
        "ZXID",
        "LAG",
        "CONNECTIONS",
        "LATENCY",
    ];
    let rows = servers.iter().map(|server| {
        let latency = server.average_latency.zip(server.greatest_latency);
        [
            shown(server.id),
            server.role.name().to_owned(),
            shown(server.address.as_ref()),
            shown(server.version.as_ref()),
            shown(server.epoch),
            shown(server.zxid.map(|zxid| format!("0x{:x}", zxid.0))),
            shown(server.lag),
            shown(server.connections),
            shown(latency.map(|(average, greatest)| format!("{average}/{greatest} ms"))),
        ]
    });
    let rows: Vec<[String; 9]> = [head.map(str::to_owned)].into_iter().chain(rows).collect();
    let widths: Vec<usize> = (0..head.len())
        .map(|column| rows.iter().map(|row| row[column].len()).max().unwrap_or(0))
        .collect();
    let mut lines = Vec::new();
    for row in &rows {
        let cells = row.iter().zip(&widths);
        let cells: Vec<String> = cells
            .map(|(cell, width)| format!("{cell:width$}"))
            .collect();
        lines.push(cells.join("  ").trim_end().to_owned());
    }
    lines.push(String::new());
    lines.join("\n")
}
