//! Recognizes other protocols on the client port: HTTP, TLS, a misspelled four-letter command, or
//! an extension of ClickHouse Keeper.
//!
//! Spec: `spec/server/clients.md`.

use crate::config::DEFAULT_COMMANDS;
use keepright_data::jute;
use keepright_data::znode;
use keepright_types::spelling;

/// A protocol other than ZooKeeper's, as identified by the first four bytes of a connection.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct WrongProtocol {
    /// The key under which warnings about this protocol are rate-limited.
    pub(crate) kind: &'static str,
    /// The description of the problem for the server's log.
    pub(crate) problem: String,
    /// An error response in the client's own protocol. It is empty for TLS.
    pub(crate) response: String,
}

/// The first four bytes of each HTTP method.
const METHODS: [&[u8; 4]; 9] = [
    b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"PATC", b"TRAC", b"CONN",
];

impl WrongProtocol {
    /// Classifies the first four bytes of a connection. `secure` is the TLS port, if there is one.
    ///
    /// A ZooKeeper client cannot be misclassified: its first message has fewer than 100 bytes, and
    /// each pattern here would be a length of hundreds of megabytes.
    pub(crate) fn of(first: [u8; 4], secure: Option<u16>) -> Option<Self> {
        let commands = || DEFAULT_COMMANDS.join(" ");
        let (kind, problem, response) = if METHODS.contains(&&first) {
            let text = format!(
                "This port serves ZooKeeper clients, not HTTP. To see the server's status, send \
         a four-letter command, for example: printf srvr | nc HOST PORT\nCommands: {}.\n",
                commands()
            );
            let length = text.len();
            let response = format!(
                "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n{text}"
            );
            let problem = "received HTTP; use admin.serverPort".to_owned();
            ("HTTP", problem, response)
        } else if first.starts_with(&[0x16, 0x03]) {
            let problem = match secure {
                Some(port) => format!("received TLS; use port {port}"),
                None => "received TLS; set secureClientPort or client.portUnification".to_owned(),
            };
            ("TLS", problem, String::new())
        } else if first.iter().all(|byte| (b' '..=b'~').contains(byte)) {
            let word = String::from_utf8_lossy(&first);
            let mut problem = format!("unknown four-letter command `{word}`");
            if let Some(suggestion) = spelling::nearest(&word, DEFAULT_COMMANDS) {
                problem += &format!(" (did you mean {suggestion}?)");
            }
            problem += &format!("; commands: {}", commands());
            ("text", problem.clone(), problem + "\n")
        } else {
            return None;
        };
        Some(Self {
            kind,
            problem,
            response,
        })
    }
}

/// A connect request for one of ClickHouse Keeper's extensions, which change all later messages.
#[derive(Debug, thiserror::Error)]
#[error(
    "ClickHouse Keeper's protocol with {feature} is not supported; remove {setting} from the \
     <zookeeper> section of the client's configuration"
)]
pub struct KeeperHandshake {
    feature: &'static str,
    setting: &'static str,
}

impl KeeperHandshake {
    /// Classifies a connect request by its protocol version. The remaining fields may differ from
    /// ZooKeeper's.
    pub(crate) fn of(message: &[u8]) -> Option<Self> {
        let (feature, setting) = match i32::from_be_bytes(*message.first_chunk()?) {
            10 => ("compression", "use_compression"),
            11 => ("64-bit xids", "use_xid_64"),
            12 => ("tracing", "pass_opentelemetry_tracing_context"),
            _ => return None,
        };
        Some(Self { feature, setting })
    }

    /// Returns a response without a session. ClickHouse reports that its protocol version differs.
    pub(crate) fn response() -> Vec<u8> {
        jute::encode_connect_response(&jute::ConnectResponse {
            timeout_ms: 0,
            session: znode::SessionId::default(),
            password: vec![0; 16].into(),
            read_only: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_protocols_are_recognized_and_explained() {
        for (first, log, response) in [
            (*b"GET ", "received HTTP", "HTTP/1.1 400"),
            ([0x16, 3, 1, 2], "use port 2281", ""),
            (*b"rouk", "did you mean ruok?", "did you mean ruok?"),
            (
                *b"SSH-",
                "unknown four-letter command `SSH-`",
                "commands: ruok srvr",
            ),
        ] {
            let wrong = WrongProtocol::of(first, Some(2281)).expect("not a message length");
            assert!(wrong.problem.contains(log), "{wrong:?}");
            assert!(wrong.response.contains(response), "{wrong:?}");
        }
        let none = WrongProtocol::of([0x16, 3, 1, 2], None).unwrap().problem;
        assert!(none.contains("set secureClientPort"), "{none}");
    }

    #[test]
    fn a_message_length_is_not_mistaken_for_another_protocol() {
        for length in [0, 45, 1 << 10, 1 << 20, 100 << 20, -1_i32] {
            assert_eq!(
                WrongProtocol::of(length.to_be_bytes(), None),
                None,
                "{length}"
            );
        }
    }
}
