//! Recognizes other protocols on the client port: HTTP, TLS, or a misspelled four-letter command.
//!
//! Spec: `spec/6-server.md`.

use config::DEFAULT_COMMANDS;
use types::spelling;

/// A protocol other than ZooKeeper's, as identified by the first four bytes of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WrongProtocol {
    /// An HTTP request.
    Http,
    /// A TLS handshake on the plaintext port.
    Tls,
    /// Four printable characters that are not a known command.
    Text([u8; 4]),
}

/// The first four bytes of each HTTP method.
const METHODS: [&[u8; 4]; 9] = [
    b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"PATC", b"TRAC", b"CONN",
];

impl WrongProtocol {
    /// Classifies the first four bytes of a connection. A ZooKeeper client cannot be misclassified:
    /// its first message has fewer than 100 bytes, and each pattern here would be a length of
    /// hundreds of megabytes.
    pub(super) fn of(first: [u8; 4]) -> Option<Self> {
        match first {
            _ if METHODS.contains(&&first) => Some(Self::Http),
            [0x16, 0x03, ..] => Some(Self::Tls),
            _ if first.iter().all(|byte| (b' '..=b'~').contains(byte)) => Some(Self::Text(first)),
            _ => None,
        }
    }

    /// Returns the key under which warnings about this protocol are rate-limited.
    pub(super) fn kind(self) -> &'static str {
        match self {
            Self::Http => "HTTP",
            Self::Tls => "TLS",
            Self::Text(_) => "text",
        }
    }

    /// Describes the problem for the server's log. `secure` is the TLS port, if there is one.
    pub(super) fn problem(self, secure: Option<u16>) -> String {
        match (self, secure) {
            (Self::Http, _) => "received HTTP; use admin.serverPort".to_owned(),
            (Self::Tls, Some(port)) => format!("received TLS; use port {port}"),
            (Self::Tls, None) => {
                "received TLS on a plaintext port; set secureClientPort".to_owned()
            }
            (Self::Text(_), _) => self.unknown_word(),
        }
    }

    /// Returns an error response in the client's own protocol. It is empty for TLS.
    pub(super) fn response(self) -> String {
        match self {
            Self::Http => {
                let text = format!(
                    "This port serves ZooKeeper clients, not HTTP. To see the server's status, send \
                    a four-letter command, for example: printf srvr | nc HOST PORT\nCommands: {}.\n",
                    DEFAULT_COMMANDS.join(" ")
                );
                let length = text.len();
                format!(
                    "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\n\
                     Connection: close\r\n\r\n{text}"
                )
            }
            Self::Tls => String::new(),
            Self::Text(_) => self.unknown_word() + "\n",
        }
    }

    fn unknown_word(self) -> String {
        let Self::Text(letters) = self else {
            return String::new();
        };
        let word = String::from_utf8_lossy(&letters);
        let suggestion = spelling::nearest(&word, DEFAULT_COMMANDS);
        let suggestion = suggestion.map_or(String::new(), |suggestion| {
            format!(" (did you mean {suggestion}?)")
        });
        format!(
            "unknown four-letter command `{word}`{suggestion}; commands: {}",
            DEFAULT_COMMANDS.join(" ")
        )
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
            let protocol = WrongProtocol::of(first).expect("not a message length");
            let problem = protocol.problem(Some(2281));
            assert!(problem.contains(log), "{problem}");
            assert!(
                protocol.response().contains(response),
                "{}",
                protocol.response()
            );
        }
        let none = WrongProtocol::Tls.problem(None);
        assert!(none.contains("set secureClientPort"), "{none}");
    }

    #[test]
    fn a_message_length_is_not_mistaken_for_another_protocol() {
        for length in [0, 45, 1 << 10, 1 << 20, 100 << 20, -1_i32] {
            assert_eq!(WrongProtocol::of(length.to_be_bytes()), None, "{length}");
        }
    }
}
