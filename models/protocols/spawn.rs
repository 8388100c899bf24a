//! Runs the actors of a protocol over UDP on the loopback interface, with a client that sends one
//! request.
//!
//! The handlers are the ones that the checker explores, and they receive the same kinds of input.

use super::environment::client;
use super::kind::Error;
use super::protocol::Protocol;
use console::outln;
use display::unknown::unknown;
use stateright::actor::{Actor, Command, Id, Out, spawn};
use std::borrow::Cow;
use std::env;
use std::fmt;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::time::{Duration, Instant};

/// An adapter that translates between the model's server numbers and socket addresses.
#[derive(Clone, Debug)]
struct OnUdp<P> {
    protocol: P,
    servers: Vec<Id>,
    client: Id,
}

impl<P: Protocol> OnUdp<P> {
    fn number(&self, socket: Id) -> Id {
        let index = self.servers.iter().position(|server| *server == socket);
        index.map_or_else(client, Id::from)
    }

    fn socket(&self, number: Id) -> Id {
        let server = self.servers.get(usize::from(number));
        server.copied().unwrap_or(self.client)
    }

    fn apply_effect(&self, inner: Out<P>, out: &mut Out<Self>) {
        for command in inner {
            match command {
                Command::Send(dst, message) => out.send(self.socket(dst), message),
                Command::Save(storage) => out.save(storage),
                Command::SetTimer(timer, duration) => out.set_timer(timer, duration),
                Command::CancelTimer(timer) => out.cancel_timer(timer),
                Command::ChooseRandom(..) => {
                    unreachable!("the protocols use no random choices")
                }
            }
        }
    }
}

impl<P: Protocol> Actor for OnUdp<P> {
    type Msg = P::Msg;
    type Timer = P::Timer;
    type State = P::State;
    type Storage = P::Storage;
    type Random = P::Random;

    fn on_start(&self, id: Id, disk: &Option<P::Storage>, out: &mut Out<Self>) -> P::State {
        let mut inner = Out::new();
        let state = self.protocol.on_start(self.number(id), disk, &mut inner);
        self.apply_effect(inner, out);
        state
    }

    fn on_msg(
        &self,
        id: Id,
        state: &mut Cow<'_, P::State>,
        src: Id,
        message: P::Msg,
        out: &mut Out<Self>,
    ) {
        let (id, src, mut inner) = (self.number(id), self.number(src), Out::new());
        self.protocol.on_msg(id, state, src, message, &mut inner);
        self.apply_effect(inner, out);
    }

    fn on_timeout(
        &self,
        id: Id,
        state: &mut Cow<'_, P::State>,
        timer: &P::Timer,
        out: &mut Out<Self>,
    ) {
        let (id, mut inner) = (self.number(id), Out::new());
        self.protocol.on_timeout(id, state, timer, &mut inner);
        self.apply_effect(inner, out);
    }
}

/// Implements `check spawn`: runs the named protocol over UDP and prints the client's response.
///
/// # Errors
/// Fails if the protocol does not exist, its temporary folder or sockets cannot be created, or no
/// response arrives.
pub fn run(name: &str) -> Result<(), Error> {
    let kind = super::find(name).ok_or_else(|| {
        let known = super::ALL.iter().map(|kind| kind.info().name);
        Error::UnknownName(match name {
            "zab" => "zab runs as a server: keepright cluster".to_owned(),
            _ => unknown("protocol", name, known),
        })
    })?;
    // The actors save their state in the working directory, so give them a temporary one.
    let folder = env::temp_dir().join(format!("keepright-spawn-{}", std::process::id()));
    let failed = |error| Error::Io(folder.display().to_string(), error);
    fs::create_dir_all(&folder).map_err(failed)?;
    env::set_current_dir(&folder).map_err(failed)?;
    let response = kind.ask();
    env::set_current_dir(env::temp_dir()).map_err(failed)?;
    fs::remove_dir_all(&folder).map_err(failed)?;
    outln!("{}", response?);
    Ok(())
}

/// The result of sending one request to a protocol's actors over UDP.
#[derive(Debug)]
pub struct Response {
    /// The name and address of each server.
    pub servers: Vec<(String, SocketAddrV4)>,
    /// The name of the server that responded, and a description of its response.
    pub response_text: (String, String),
    /// The time from the first request to the response.
    pub after: Duration,
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, address) in &self.servers {
            writeln!(f, "{name:<14}{address}")?;
        }
        let ((by, response_text), after) = (&self.response_text, self.after.as_millis());
        write!(
            f,
            "{by} responds to the client after {after} ms: {response_text}"
        )
    }
}

/// Starts the actors and repeats one request until a server responds. The actors run until the
/// process exits, and save their state in the working directory.
///
/// # Errors
/// Fails if no socket can be opened or no response arrives in time.
pub fn ask<P: Protocol>() -> Result<Response, Error> {
    let bounds = P::INFO.bounds[0];
    let protocol = P::new(&bounds, None);
    let no_socket = |error| Error::Io(format!("no UDP socket on {}", Ipv4Addr::LOCALHOST), error);
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).map_err(no_socket)?;
    socket
        .set_read_timeout(Some(RETRY_INTERVAL))
        .map_err(no_socket)?;
    let addresses = free_addresses(bounds.size()).map_err(no_socket)?;
    let servers: Vec<_> = addresses.iter().copied().map(Id::from).collect();
    let actor = OnUdp {
        protocol: protocol.clone(),
        servers: servers.clone(),
        client: Id::from(address(&socket).map_err(no_socket)?),
    };
    let actors: Vec<_> = servers.iter().map(|id| (*id, actor.clone())).collect();
    std::thread::spawn(move || {
        spawn(
            postcard::to_stdvec,
            |bytes| postcard::from_bytes(bytes),
            postcard::to_stdvec,
            |bytes| postcard::from_bytes(bytes),
            actors,
        )
    });

    let began = Instant::now();
    while !addresses.iter().all(|to| listens(*to)) && began.elapsed() < RESPONSE_TIMEOUT {
        std::thread::sleep(Duration::from_millis(1));
    }
    let began = Instant::now();
    let mut buffer = [0; 1 << 16];
    while began.elapsed() < RESPONSE_TIMEOUT {
        for (dst, request) in protocol.requests(1) {
            let to = addresses[usize::from(dst)];
            let bytes = postcard::to_stdvec(&request)?;
            socket.send_to(&bytes, to).map_err(no_socket)?;
        }
        let Ok((length, from)) = socket.recv_from(&mut buffer) else {
            continue; // No server has responded yet, so retry.
        };
        let message = postcard::from_bytes(&buffer[..length])?;
        let named = |(number, address): (usize, &SocketAddrV4)| {
            (protocol.name_of(Id::from(number)), *address)
        };
        let servers: Vec<_> = addresses.iter().enumerate().map(named).collect();
        let by = servers
            .iter()
            .find(|(_, address)| from == (*address).into());
        let by = by.map_or_else(|| from.to_string(), |(name, _)| name.clone());
        return Ok(Response {
            response_text: (by, protocol.message(&message)),
            servers,
            after: began.elapsed(),
        });
    }
    Err(Error::Timeout(P::INFO.name, RESPONSE_TIMEOUT.as_secs()))
}

/// Returns loopback addresses that are currently unused.
fn free_addresses(count: usize) -> io::Result<Vec<SocketAddrV4>> {
    let bind = |_| UdpSocket::bind((Ipv4Addr::LOCALHOST, 0));
    let sockets: Vec<_> = (0..count).map(bind).collect::<io::Result<_>>()?;
    sockets.iter().map(address).collect()
}

/// Returns whether an actor has bound its socket. Earlier messages would be lost, and a coordinator
/// could then abort. The probes are empty datagrams, which the actor ignores.
fn listens(actor: SocketAddrV4) -> bool {
    let probe = || {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        socket.connect(actor)?;
        socket.send(&[])?;
        socket.send(&[]) // This fails if the first datagram was refused.
    };
    probe().is_ok()
}

fn address(socket: &UdpSocket) -> io::Result<SocketAddrV4> {
    let port = socket.local_addr()?.port();
    Ok(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))
}

/// The interval at which the client repeats its request.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The time after which the client stops waiting.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
