//! Checks, explores and runs the production Zab actor with stateright alone.
//!
//! The actor is in `models/check/src/plain.rs`, which adds znodes to Zab. This program uses none of
//! keepright's search engine, network model, reductions or invariants.
//! `docs/src/protocol/stateright.md` shows how to use it.

use clap::{Parser, ValueEnum};
use keepright_check::plain;
use keepright_check::plain::{Msg, Server, committed};
use keepright_platform::{errln, outln};
use keepright_types::quorum::Membership;
use keepright_types::{Epoch, ServerId};
use keepright_zab::{Message, PeerRole, Timer};
use stateright::Expectation::{Always, Sometimes};
use stateright::actor::{ActorModel, ActorModelState, Envelope, Id, Network};
use stateright::{Checker, HasDiscoveries, Model};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::{io, process::ExitCode};

/// Zab with stateright's checker, explorer and UDP runtime
#[derive(Parser)]
enum Command {
    /// Search every state of a scenario
    Check {
        #[arg(default_value = "failover")]
        scenario: Scenario,
    },
    /// Step through a scenario in a browser
    Explore {
        #[arg(default_value = "failover")]
        scenario: Scenario,
        /// The port of the explorer
        #[arg(long, default_value_t = 3000)]
        port: u16,
    },
    /// Run servers over UDP, with their files in the working directory
    Spawn {
        /// The ports of the servers that this process runs [default: all]
        ports: Vec<u16>,
        /// The ports of all servers
        #[arg(long, value_delimiter = ',', default_value = "3001,3002,3003")]
        ensemble: Vec<u16>,
    },
}

/// In each scenario, a client sends one write to the first leader, which may then crash.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Scenario {
    /// Three servers with ordered links. The leader stays down
    Failover,
    /// Two servers whose messages are lost, duplicated and reordered. The leader restarts
    Restart,
    /// Like failover, but the first leader counts itself alone as a quorum, and loses the write
    BadQuorum,
}

/// Builds the model. Its history variable records whether the write has been acknowledged.
fn model(scenario: Scenario) -> ActorModel<Server, Scenario, bool> {
    let size = if scenario == Scenario::Restart { 2 } else { 3 };
    let mut server = Server::new(&Vec::from_iter((0..size).map(Id::from)));
    // Heartbeats would fill the network without limit. The highest id wins the first election, and
    // only that server is ever suspected. If it restarts, its status shows that it no longer leads.
    server.has_timer = match size {
        2 => |_| false,
        _ => |timer| matches!(timer, Timer::Peer(ServerId(2)) | Timer::Finalize),
    };
    let mut servers = vec![server; size];
    if scenario == Scenario::BadQuorum {
        let weights = vec![(ServerId(0), 1), (ServerId(1), 1), (ServerId(2), 3)];
        servers[2].zab.config.membership = Membership::weighted([weights]);
    }
    let request = Envelope {
        src: Id::from(size),
        dst: Id::from(size - 1),
        msg: Msg::Set {
            path: "/hello".to_owned(),
            data: "world".to_owned(),
        },
    };
    ActorModel::new(scenario, false)
        .actors(servers)
        .init_network(match scenario {
            // A lost message is one that this network never delivers.
            Scenario::Restart => Network::new_unordered_duplicating([request]),
            _ => Network::new_ordered([request]),
        })
        .max_crashes(1)
        .within_boundary(is_in_scenario)
        .record_msg_out(|_, _, sent| matches!(sent.msg, Msg::Committed { .. }).then_some(true))
        .property(
            Always,
            "every leader has the acknowledged write",
            |_, world| {
                !world.history || leaders(world).all(|leader| committed(leader).count() == 1)
            },
        )
        .property(Always, "an epoch has at most one leader", |_, world| {
            leaders(world).all(|one| {
                leaders(world)
                    .filter(|it| it.epoch() == one.epoch())
                    .count()
                    == 1
            })
        })
        .property(
            Sometimes,
            "the acknowledged write reaches a second epoch",
            |_, world| {
                world.history && leaders(world).any(|leader| leader.epoch() == Some(Epoch(2)))
            },
        )
}

type World = ActorModelState<Server, bool>;

/// Returns the established leaders. A crashed server keeps its last state until it restarts.
fn leaders(world: &World) -> impl Iterator<Item = &keepright_zab::State<plain::Write>> {
    let servers = world.actor_states.iter().map(|server| &**server);
    servers.filter(|server| server.is_leading() && server.serving())
}

/// Limits the search. `ActorModel` by itself allows any number of crashes, restarts and timeouts.
fn is_in_scenario(_: &Scenario, world: &World) -> bool {
    let (first_leader, others) = world.actor_states.split_last().expect("there are servers");
    let (&is_down, others_down) = world.crashed.split_last().expect("there are servers");
    let writes = first_leader.storage.history.entries().len();
    let is_first_term = first_leader
        .leading()
        .is_some_and(|it| it.after == Epoch(0));
    let has_restarted = first_leader.storage.accepted_epoch > Epoch(0) && !is_first_term;
    let is_suspected = others.iter().any(|it| !it.election.expired.is_empty());
    let mut servers = world.actor_states.iter();
    let messages = || {
        world
            .network
            .iter_deliverable()
            .map(|envelope| envelope.msg)
    };

    // The request arrives once, and only when the first leader serves.
    if writes > 1 || messages().any(|msg| matches!(msg, Msg::Error(_))) {
        return false;
    }
    // Only that leader crashes, once, at any time after its proposal.
    if others_down.contains(&true) || is_down && (writes == 0 || has_restarted) {
        return false;
    }
    // No timeout and no other leader precede the crash.
    let has_rival = others.iter().any(|it| it.is_leading());
    if (is_suspected || has_rival) && !is_down && !has_restarted {
        return false;
    }
    if let Network::UnorderedDuplicating(_, delivered) = &world.network {
        // There are two epochs. A status is lost once its sender has sent another one.
        let is_replaced = |envelope: &Envelope<Msg>| {
            let latest = || {
                world.actor_states[usize::from(envelope.src)]
                    .election
                    .sent
                    .as_ref()
            };
            matches!(&envelope.msg, Msg::Zab(Message::Status(it)) if Some(it) != latest())
        };
        return !delivered.as_ref().is_some_and(is_replaced)
            && servers.all(|it| it.storage.accepted_epoch <= Epoch(2));
    }
    // No vote waits at the head of a link while the first leader leads, and no other status from its
    // proposal until its crash.
    let is_late = |msg: &Msg| match msg {
        Msg::Zab(Message::Status(it)) => writes > 0 || matches!(it.role, PeerRole::Looking(_)),
        _ => false,
    };
    !has_restarted && (is_down || !is_first_term || !messages().any(is_late))
}

/// Searches a scenario and prints the results. Returns whether all properties hold.
fn check(scenario: Scenario) -> bool {
    let checker = model(scenario)
        .checker()
        .finish_when(HasDiscoveries::AnyFailures);
    let checker = checker.spawn_bfs().join();
    let properties = checker.model().properties();
    for property in &properties {
        match (&property.expectation, checker.discovery(property.name)) {
            (Always, Some(path)) => outln!("{path}FAILED: this run violates {:?}", property.name),
            (Sometimes, None) => outln!("FAILED: in no state {}", property.name),
            _ => continue,
        }
        return false;
    }
    properties
        .iter()
        .for_each(|it| outln!("{:?}: {}", it.expectation, it.name));
    outln!("PASSED: {} distinct states", checker.unique_state_count());
    true
}

fn run(command: Command) -> io::Result<bool> {
    let address = |port: &u16| SocketAddrV4::new(Ipv4Addr::LOCALHOST, *port);
    match command {
        Command::Check { scenario } => return Ok(check(scenario)),
        Command::Explore { scenario, port } => {
            TcpListener::bind(address(&port))?; // Stateright would panic if the port were in use.
            outln!("The explorer is at http://{}", address(&port));
            model(scenario).checker().serve(address(&port));
        }
        Command::Spawn { ports, ensemble } => {
            let ports = if ports.is_empty() { &ensemble } else { &ports };
            let [local, all] = [ports, &ensemble].map(|it| Vec::from_iter(it.iter().map(address)));
            outln!("Running {local:?}. Try: nc -u 127.0.0.1 {}", ports[0]);
            outln!("{}", r#"{"Set":{"path":"/hello","data":"world"}}"#);
            outln!("{}", r#"{"Get":{"path":"/hello"}}"#);
            plain::spawn(&all, &local)?;
        }
    }
    Ok(true)
}

fn main() -> ExitCode {
    match run(Command::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            errln!("{error}; see --help to choose other ports");
            ExitCode::from(2)
        }
    }
}
