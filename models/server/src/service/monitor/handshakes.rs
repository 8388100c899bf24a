//! Tests a state of a server with every kind of handshake.
//!
//! The scripted clients always present valid credentials. This check sends the product of
//! credentials, zxids, flags and server options to a copy of the server, and compares each response
//! with a decision table. The copies add no states to the search.
//!
//! Spec: `spec/verification/service-model.md`.

use crate::service::client::ADDRESS;
use crate::service::oracle::BelievedRole;
use crate::service::script::Op;
use crate::service::server::Server;
use keepright_data::jute::{ConnectRequest, Request};
use keepright_data::znode::{ErrorCode, Lifetime, SessionId};
use keepright_service::sessions::secret;
use keepright_service::{ClientInput, ClientOutput, Config, Effect, Env, Service};
use keepright_types::{ServerId, Zxid};
use stateright::actor::Id;

/// The number of session ticks without a leader after which read-only mode starts.
const READ_ONLY_TICKS: u8 = 4;

/// A server option that affects handshakes.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mode {
    Default,
    LeaderDoesNotServe,
    /// Sessions are local, and the server has this id.
    LocalSessions(u8),
    /// Whether read-only mode is enabled, and the number of session ticks that have passed.
    ReadOnly(bool, u8),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Credentials {
    None,
    Valid,
    WrongByte,
    Truncated,
    Empty,
    OfOtherSession,
    OfOtherEnsemble,
}

#[derive(Clone, Copy, Debug)]
struct Handshake {
    mode: Mode,
    credentials: Credentials,
    /// Whether the client has seen a later zxid than the server.
    is_ahead: bool,
    read_only: Option<bool>,
}

/// An output to the client. The fields of a handshake response are its read-only flag.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Output {
    Opened(Option<bool>),
    /// The id of the new session would not mark a znode as ephemeral.
    OpenedWithInvalidId,
    /// The session timeout exceeds the configured maximum.
    OpenedWithInvalidTimeout,
    Expired(Option<bool>),
    Reply(Option<ErrorCode>),
    Event,
    Close,
}

/// Describes a handshake that `server` handles incorrectly, if there is one.
pub fn find_error(server: &Server, config: &Config) -> Option<String> {
    use Credentials::{Empty, OfOtherEnsemble, OfOtherSession, Truncated, Valid, WrongByte};
    let service = server.service()?;
    let mut modes = vec![Mode::Default, Mode::LeaderDoesNotServe];
    modes.extend([128, 255].map(Mode::LocalSessions));
    // After a snapshot, the state does not show whether the server has served since its start.
    if server.copy().role == BelievedRole::Looking && server.copy().history.start() == Zxid::ZERO {
        let ticks = [READ_ONLY_TICKS - 1, READ_ONLY_TICKS, READ_ONLY_TICKS + 1];
        modes.extend(ticks.map(|ticks| Mode::ReadOnly(true, ticks)));
        modes.push(Mode::ReadOnly(false, READ_ONLY_TICKS));
    }
    let flags = [
        (true, Some(true)),
        (false, None),
        (false, Some(false)),
        (false, Some(true)),
    ];
    for mode in modes {
        let probe = Probe::new(service, config, mode);
        for credentials in [
            Credentials::None,
            Valid,
            WrongByte,
            Truncated,
            Empty,
            OfOtherSession,
            OfOtherEnsemble,
        ] {
            for (is_ahead, read_only) in flags {
                let handshake = Handshake {
                    mode,
                    credentials,
                    is_ahead,
                    read_only,
                };
                if let Err(error) = probe.clone().test(server.copy().role, handshake) {
                    return Some(format!(
                        "server {} handles {handshake:?} incorrectly: {error}",
                        server.id
                    ));
                }
            }
        }
    }
    None
}

/// A copy of a service.
#[derive(Clone)]
struct Probe {
    service: Service,
    config: Config,
}

impl Probe {
    fn new(service: &Service, config: &Config, mode: Mode) -> Self {
        let mut service = service.clone();
        let mut config = config.clone();
        match mode {
            Mode::Default => {}
            Mode::LeaderDoesNotServe => config.leader_serves = false,
            Mode::LocalSessions(id) => {
                (config.local_sessions, config.sid, config.incarnation) =
                    (true, ServerId(u64::from(id)), 0);
            }
            Mode::ReadOnly(is_enabled, ticks) => {
                config.read_only_mode = is_enabled;
                (0..ticks).for_each(|_| service.on_session_timeout(&mut Env::new(&config)));
            }
        }
        Self { service, config }
    }

    /// Sends the handshake, and then the inputs that need an accepted connection.
    fn test(mut self, role: BelievedRole, handshake: Handshake) -> Result<(), String> {
        let open = self.service.tree().sessions().keys().next().copied();
        let connect = self.connect(handshake, open.unwrap_or(SessionId(7)));
        // A server that has applied nothing has not served since its start.
        let has_served = self.service.applied() > Zxid::ZERO;
        let correct = response(role, has_served, open.is_some(), handshake);
        self.expect("the response", connect.clone(), &correct)?;
        if correct.contains(&Output::Close) {
            return Ok(());
        }
        self.clone().expect(
            "the response to a second handshake",
            connect,
            &[Output::Close],
        )?;
        if correct.is_empty() {
            return Ok(());
        }
        let error = ErrorCode::AuthFailed;
        let auth_ids = Vec::new();
        let result = Err(error);
        let failed = ClientInput::Auth {
            xid: -4,
            auth_ids,
            result,
        };
        let rejected = [Output::Reply(Some(error)), Output::Close];
        self.clone()
            .expect("the response to wrong credentials", failed, &rejected)?;
        let request = |request: Request| ClientInput::Request { xid: 1, request };
        let done = Output::Reply(None);
        self.expect(
            "the response to a read",
            request(Op::Get("/a", false).request(0)),
            &[done],
        )?;
        if role == BelievedRole::Looking {
            let write = Op::Set("/a", -1).request(0);
            let rejected = Output::Reply(Some(ErrorCode::NotReadOnly));
            self.expect("the response to a write", request(write), &[rejected])?;
            self.leave_read_only_mode()?;
        }
        self.expect(
            "the response to closeSession",
            request(Request::CloseSession),
            &[done, Output::Close],
        )?;
        let has_session = self.service.local_sessions().ids().any(|id| id.0 < 0);
        (!has_session)
            .then_some(())
            .ok_or_else(|| "the closed session remains".to_owned())
    }

    /// Checks that a new serving period or a snapshot ends read-only mode and closes its
    /// connections, whether or not the server holds connections during elections.
    fn leave_read_only_mode(&self) -> Result<(), String> {
        let exits: [fn(&mut Service, &mut Env); 3] = [
            |service, env| service.begin_following(env, ServerId(1), Default::default()),
            |service, env| service.begin_leading(env, Default::default(), std::iter::empty()),
            |service, env| service.restore(env, service.tree().clone(), service.applied()),
        ];
        for exit in exits {
            for holds in [false, true] {
                let mut copy = self.clone();
                copy.config.hold_connections = holds;
                let mut env = Env::new(&copy.config);
                exit(&mut copy.service, &mut env);
                if outputs(env) != [Output::Close] || copy.service.is_read_only() {
                    return Err("read-only mode continues under a leader".to_owned());
                }
            }
        }
        Ok(())
    }

    fn connect(&self, handshake: Handshake, session: SessionId) -> ClientInput {
        let password_of = |session| secret::password(&self.config.entropy, session).to_vec();
        let (session, mut password) = match handshake.credentials {
            Credentials::None => (SessionId::default(), vec![0; 16]),
            Credentials::OfOtherEnsemble => (
                session,
                secret::password(&[0; secret::SECRET_BYTES], session).to_vec(),
            ),
            Credentials::OfOtherSession => (session, password_of(SessionId(session.0 + 1))),
            _ => (session, password_of(session)),
        };
        password[7] ^= u8::from(handshake.credentials == Credentials::WrongByte);
        password.truncate(match handshake.credentials {
            Credentials::Empty => 0,
            Credentials::Truncated => 15,
            _ => 16,
        });
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: match handshake.read_only {
                None => Zxid(u64::MAX), // An old client that has seen nothing sends -1.
                Some(_) => Zxid(self.service.applied().0 + u64::from(handshake.is_ahead)),
            },
            timeout_ms: 99,
            session,
            password: password.into(),
            read_only: handshake.read_only,
        };
        let from = ADDRESS;
        let auth_ids = Vec::new();
        ClientInput::Connect {
            request,
            from,
            auth_ids,
        }
    }

    fn expect(&mut self, what: &str, input: ClientInput, correct: &[Output]) -> Result<(), String> {
        let mut env = Env::new(&self.config);
        self.service.on_client(&mut env, connection(), input);
        match outputs(env) {
            found if found == correct => Ok(()),
            found => Err(format!("{what} is {found:?} instead of {correct:?}")),
        }
    }
}

/// Returns the correct response to a handshake. It is empty if the handshake needs a transaction.
fn response(
    role: BelievedRole,
    has_served: bool,
    is_open: bool,
    handshake: Handshake,
) -> Vec<Output> {
    let Handshake {
        mode,
        credentials,
        is_ahead,
        read_only,
    } = handshake;
    let is_read_only = has_served && matches!(mode, Mode::ReadOnly(true, READ_ONLY_TICKS..));
    let is_new = credentials == Credentials::None;
    let flag = read_only.map(|_| is_read_only);
    let expired = vec![Output::Expired(read_only.map(|_| false)), Output::Close];
    match role {
        _ if is_ahead => vec![Output::Close],
        BelievedRole::Looking if !is_read_only || read_only != Some(true) => vec![Output::Close],
        BelievedRole::Looking if is_new => vec![Output::Opened(flag)],
        BelievedRole::Looking if is_open => vec![Output::Close],
        BelievedRole::Looking => expired,
        BelievedRole::Leading if mode == Mode::LeaderDoesNotServe => vec![Output::Close],
        _ if is_new && matches!(mode, Mode::LocalSessions(_)) => vec![Output::Opened(flag)],
        _ if is_new || credentials == Credentials::Valid => Vec::new(),
        _ => expired,
    }
}

/// Returns a connection id that no scripted client has.
fn connection() -> Id {
    Id::from(1 << 16)
}

fn outputs(env: Env) -> Vec<Output> {
    let summary = |effect| match effect {
        Effect::ToClient(id, output) if id == connection() => Some(match output {
            ClientOutput::Connected(response) if response.timeout_ms == 0 => {
                Output::Expired(response.read_only)
            }
            ClientOutput::Connected(response) => match Lifetime::of(response.session) {
                _ if response.timeout_ms != 1 => Output::OpenedWithInvalidTimeout,
                Lifetime::Ephemeral => Output::Opened(response.read_only),
                _ => Output::OpenedWithInvalidId,
            },
            ClientOutput::Reply { reply, .. } => Output::Reply(reply.result.err()),
            ClientOutput::LongRead(read) => Output::Reply(read.respond().result.err()),
            ClientOutput::Events(_) => Output::Event,
            ClientOutput::Close => Output::Close,
        }),
        _ => None,
    };
    env.out.into_iter().filter_map(summary).collect()
}
