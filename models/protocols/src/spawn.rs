//! Runs the actors of a protocol over UDP on the loopback interface, with a client that sends one
//! request.
//!
//! The handlers are the ones that the checker explores, and they receive the same kinds of input.

use super::environment::client;
use super::kind::{Error, Kind};
use super::protocol::Protocol;
use keepright_platform::outln;
use postcard::{from_bytes, to_vec};
use serde::{Serialize, de::DeserializeOwned};
use stateright::actor::{Actor, Command, Id, Out, spawn};
use std::borrow::Cow;
use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::time::{Duration, Instant};
use std::{env, fs, io, mem, thread};

/// The interval at which the client repeats its request.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The time after which the client stops waiting.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Implements `check spawn`: runs one of [`ALL`](super::ALL) over UDP and prints the client's
/// response.
///
/// # Errors
/// Fails if the temporary folder or the sockets cannot be created, or no response arrives.
pub fn run(kind: &Kind) -> Result<(), Error> {
    let deployment = kind.deploy.expect("all built-in protocols are deployable")()?;
    // The actors save their state in the working directory, so give them a temporary one.
    let folder = env::temp_dir().join(format!("keepright-spawn-{}", std::process::id()));
    let failed = |error| Error::Io(folder.display().to_string(), error);
    fs::create_dir_all(&folder).map_err(failed)?;
    env::set_current_dir(&folder).map_err(failed)?;
    let result = deployment.ask(kind.info.name);
    env::set_current_dir(env::temp_dir()).map_err(failed)?;
    fs::remove_dir_all(&folder).map_err(failed)?;
    result
}

/// The servers and the client of a protocol. Their messages, timers and disks are encoded as bytes,
/// so that the code that runs them is compiled only once for all protocols.
pub(crate) struct Deployment {
    /// The name and the handler of each server.
    servers: Vec<(String, Handler)>,
    /// The client's requests, each with its receiver.
    requests: Vec<(Id, Bytes)>,
    /// Describes a response.
    describe: fn(&[u8]) -> Result<String, Error>,
}

type Bytes = Vec<u8>;

/// A server with its state. Its second argument is [`OnUdp::addresses`]. It fails if the input
/// cannot be decoded.
type Handler = Box<dyn FnMut(Input<'_>, &[Id], &mut Out<OnUdp>) -> Result<(), Error> + Send>;

enum Input<'a> {
    Start,
    Message(Id, &'a [u8]),
    Timeout(&'a [u8]),
}

/// A protocol whose messages, timers and saves can be encoded.
pub(crate) trait Deployable:
    Protocol<Msg: Serialize + DeserializeOwned, Timer: Serialize + DeserializeOwned, Storage: Serialize>
{
}

impl<P> Deployable for P where
    P: Protocol<
            Msg: Serialize + DeserializeOwned,
            Timer: Serialize + DeserializeOwned,
            Storage: Serialize,
        >
{
}

impl Deployment {
    pub fn of<P: Deployable>() -> Result<Self, Error> {
        let bounds = P::INFO.bounds[0];
        let protocol = P::new(&bounds, None);
        let mut deployment = Self {
            servers: Vec::new(),
            requests: Vec::new(),
            describe: |bytes| Ok(P::message(&from_bytes(bytes)?)),
        };
        for id in bounds.ids() {
            let server = (protocol.name_of(id), handler(protocol.clone(), id));
            deployment.servers.push(server);
        }
        for (dst, request) in protocol.requests(1) {
            deployment.requests.push((dst, to_vec(&request)?));
        }
        Ok(deployment)
    }

    /// Starts the servers, repeats the requests until a server responds, and prints the response.
    /// The servers run until the process exits.
    fn ask(self, protocol: &'static str) -> Result<(), Error> {
        let no_socket =
            |error| Error::Io(format!("no UDP socket on {}", Ipv4Addr::LOCALHOST), error);
        let (socket, client) = bind().map_err(no_socket)?;
        socket
            .set_read_timeout(Some(RETRY_INTERVAL))
            .map_err(no_socket)?;
        // Bind all sockets before closing them, so that the unused addresses are distinct.
        let sockets: io::Result<Vec<_>> = self.servers.iter().map(|_| bind()).collect();
        let (_, addresses): (Vec<_>, Vec<_>) = sockets.map_err(no_socket)?.into_iter().unzip();
        let all = Vec::from_iter(addresses.iter().copied().chain([client]).map(Id::from));
        let mut names = Vec::new();
        let mut actors = Vec::new();
        for ((name, handler), address) in self.servers.into_iter().zip(&addresses) {
            outln!("{name:<17}{address}");
            names.push(name);
            let handler = RefCell::new(handler);
            let addresses = all.clone();
            actors.push((*address, OnUdp { handler, addresses }));
        }
        let encode: fn(&Bytes) -> io::Result<Bytes> = |bytes| Ok(bytes.clone());
        let decode: fn(&[u8]) -> io::Result<Bytes> = |bytes| Ok(bytes.to_vec());
        thread::spawn(move || spawn(encode, decode, encode, decode, actors));

        let began = Instant::now();
        while !addresses.iter().all(|to| listens(*to)) && began.elapsed() < RESPONSE_TIMEOUT {
            thread::sleep(Duration::from_millis(1));
        }
        let began = Instant::now();
        let mut buffer = [0; 1 << 16];
        while began.elapsed() < RESPONSE_TIMEOUT {
            for (dst, request) in &self.requests {
                let to = addresses[usize::from(*dst)];
                socket.send_to(request, to).map_err(no_socket)?;
            }
            if let Ok((length, from)) = socket.recv_from(&mut buffer)
                && let Some(index) = addresses.iter().position(|&server| from == server.into())
            {
                let name = &names[index];
                let after = began.elapsed().as_millis();
                let response = (self.describe)(&buffer[..length])?;
                outln!("{name} responds to the client after {after} ms: {response}");
                return Ok(());
            }
        }
        Err(Error::Timeout(protocol, RESPONSE_TIMEOUT.as_secs()))
    }
}

/// Returns the handler of a server that starts with an empty disk.
fn handler<P: Deployable>(protocol: P, id: Id) -> Handler {
    let mut out = Out::new();
    let mut state = Cow::Owned(protocol.on_start(id, &None, &mut out));
    Box::new(move |input, addresses, encoded| {
        let address = |id: Id| addresses[usize::from(id).min(addresses.len() - 1)];
        match input {
            Input::Start => {} // The commands of `on_start` are already in `out`.
            Input::Message(src, bytes) => {
                protocol.on_msg(id, &mut state, src, from_bytes(bytes)?, &mut out)
            }
            Input::Timeout(bytes) => {
                protocol.on_timeout(id, &mut state, &from_bytes(bytes)?, &mut out)
            }
        }
        for command in mem::take(&mut out) {
            match command {
                Command::Send(dst, message) => encoded.send(address(dst), to_vec(&message)?),
                Command::Save(storage) => encoded.save(to_vec(&storage)?),
                Command::SetTimer(timer, delay) => encoded.set_timer(to_vec(&timer)?, delay),
                Command::CancelTimer(timer) => encoded.cancel_timer(to_vec(&timer)?),
                Command::ChooseRandom(..) => unreachable!("the protocols use no random choices"),
            }
        }
        Ok(())
    })
}

/// An actor that translates between the model's server numbers and socket addresses.
struct OnUdp {
    handler: RefCell<Handler>,
    /// The addresses of the servers, followed by that of the client.
    addresses: Vec<Id>,
}

impl OnUdp {
    fn handle(&self, input: Input<'_>, out: &mut Out<Self>) {
        // A datagram that cannot be decoded causes no commands.
        let _ = self.handler.borrow_mut()(input, &self.addresses, out);
    }
}

impl Actor for OnUdp {
    type Msg = Bytes;
    type Timer = Bytes;
    type State = ();
    type Storage = Bytes;
    type Random = ();

    fn on_start(&self, _: Id, _: &Option<Bytes>, out: &mut Out<Self>) {
        self.handle(Input::Start, out);
    }

    fn on_msg(&self, _: Id, _: &mut Cow<'_, ()>, src: Id, message: Bytes, out: &mut Out<Self>) {
        let servers = &self.addresses[..self.addresses.len() - 1];
        let index = servers.iter().position(|server| *server == src);
        let src = index.map_or_else(client, Id::from);
        self.handle(Input::Message(src, &message), out);
    }

    fn on_timeout(&self, _: Id, _: &mut Cow<'_, ()>, timer: &Bytes, out: &mut Out<Self>) {
        self.handle(Input::Timeout(timer), out);
    }
}

/// Opens a socket on an unused loopback address.
///
/// # Errors
/// Fails if the system provides no such socket.
pub fn bind() -> io::Result<(UdpSocket, SocketAddrV4)> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    let port = socket.local_addr()?.port();
    Ok((socket, SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)))
}

/// Returns whether an actor has bound its socket. Earlier messages would be lost, and a coordinator
/// could then abort. The probes are empty datagrams, which the actor ignores.
fn listens(actor: SocketAddrV4) -> bool {
    let probe = || {
        let (socket, _) = bind()?;
        socket.connect(actor)?;
        socket.send(&[])?;
        // A closed port causes an ICMP error, which Windows reports only to a receiver.
        socket.set_read_timeout(Some(Duration::from_millis(5)))?;
        socket.recv(&mut [0])
    };
    let timeouts = [io::ErrorKind::WouldBlock, io::ErrorKind::TimedOut];
    probe().is_err_and(|error| timeouts.contains(&error.kind()))
}
