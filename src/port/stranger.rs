//! Who is at the client port if it is no ZooKeeper client: a browser, a client with TLS, a misspelt word.
//!
//! Spec: `spec/6-server.md`, "Clients". What it must never do: take the first message of a ZooKeeper client for something else.

use config::WORDS;
use types::spelling;

/// What a connection begins with that can be no ZooKeeper client's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stranger {
    /// A request of HTTP.
    Http,
    /// A TLS handshake, on a port without TLS.
    Tls,
    /// Four letters that are no word.
    Text([u8; 4]),
}

/// The beginnings of HTTP's methods.
const METHODS: [&[u8; 4]; 9] = [
    b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"PATC", b"TRAC", b"CONN",
];

impl Stranger {
    /// What the first four bytes say. As the length of a message, all of them would stand for hundreds of megabytes, and the
    /// first message of a ZooKeeper client has less than a hundred bytes.
    pub(super) fn of(first: [u8; 4]) -> Option<Self> {
        match first {
            _ if METHODS.contains(&&first) => Some(Self::Http),
            [0x16, 0x03, ..] => Some(Self::Tls),
            _ if first.iter().all(|byte| (b' '..=b'~').contains(byte)) => Some(Self::Text(first)),
            _ => None,
        }
    }

    /// A name for its like.
    pub(super) fn kind(self) -> &'static str {
        match self {
            Self::Http => "HTTP",
            Self::Tls => "TLS",
            Self::Text(_) => "text",
        }
    }

    /// What the server's log says of it. `secure` is the port for TLS, if there is one.
    pub(super) fn problem(self, secure: Option<u16>) -> String {
        let what = match self {
            Self::Http => "it speaks HTTP; the port for that is admin.serverPort".to_owned(),
            Self::Tls => match secure {
                Some(port) => format!("it speaks TLS; the port for that is {port}"),
                None => {
                    "it speaks TLS, and there is no port for that; set secureClientPort".to_owned()
                }
            },
            Self::Text(_) => self.unknown_word(),
        };
        format!("this is no ZooKeeper client: {what}")
    }

    /// What it is answered, in its own protocol.
    pub(super) fn answer(self) -> String {
        match self {
            Self::Http => {
                let text = format!(
                    "This port serves ZooKeeper clients, not HTTP. To see how the server is, send it a four-letter word, for \
                     example: printf srvr | nc HOST PORT\nIt knows {}.\n",
                    WORDS.join(" ")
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
        let meant = spelling::nearest(&word, WORDS);
        let meant = meant.map_or(String::new(), |meant| format!(" (is {meant} meant?)"));
        format!(
            "`{word}` is no four-letter word{meant}; there are {}",
            WORDS.join(" ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_is_no_zookeeper_client_is_told_what_it_looks_like() {
        for (first, log, answer) in [
            (*b"GET ", "speaks HTTP", "HTTP/1.1 400"),
            ([0x16, 3, 1, 2], "the port for that is 2281", ""),
            (*b"rouk", "is ruok meant?", "is ruok meant?"),
            (
                *b"SSH-",
                "`SSH-` is no four-letter word",
                "there are ruok srvr",
            ),
        ] {
            let stranger = Stranger::of(first).expect("no length of a message");
            let problem = stranger.problem(Some(2281));
            assert!(problem.contains(log), "{problem}");
            assert!(stranger.answer().contains(answer), "{}", stranger.answer());
        }
        let none = Stranger::Tls.problem(None);
        assert!(none.contains("set secureClientPort"), "{none}");
    }

    #[test]
    fn the_length_of_a_message_is_none() {
        for length in [0, 45, 1 << 10, 1 << 20, 100 << 20, -1_i32] {
            assert_eq!(Stranger::of(length.to_be_bytes()), None, "{length}");
        }
    }
}
