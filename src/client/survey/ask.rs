//! Asks servers how they are.
//!
//! Spec: `spec/6-server.md`, "Four-letter words". What it must never do: wait for ever, or take more than an answer may have.

use super::answers::{Known, epoch_in, id_of, on_srvr, trouble_in};
use super::{Role, Server, lag, leader};
use crate::dial::Dialer;
use members::Endpoint;
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The bytes that an answer may have.
const LONGEST: u64 = 1 << 20;

/// How servers are asked.
#[derive(Clone, Default)]
pub struct Manner {
    /// How long one may take to answer.
    pub patience: Duration,
    pub dialer: Dialer,
}

/// In clear.
impl From<Duration> for Manner {
    fn from(patience: Duration) -> Self {
        Self {
            patience,
            dialer: Dialer::default(),
        }
    }
}

/// What a server answers to a four-letter word.
///
/// # Errors
/// If it does not, or not in time.
pub async fn word(place: &Endpoint, word: &str, manner: &Manner) -> io::Result<String> {
    let asked = async {
        let mut stream = manner.dialer.dial(place).await?;
        stream.write_all(word.as_bytes()).await?;
        stream.flush().await?;
        let mut answer = Vec::new();
        stream.take(LONGEST).read_to_end(&mut answer).await?;
        Ok(String::from_utf8_lossy(&answer).into_owned())
    };
    let late = || Err(ErrorKind::TimedOut.into());
    timeout(manner.patience, asked)
        .await
        .unwrap_or_else(|_| late())
}

/// How the server at a place is.
pub async fn ask(place: &Endpoint, manner: &Manner) -> Server {
    let mut server = Server {
        address: Some(place.clone()),
        ..Server::default()
    };
    match word(place, "srvr", manner).await {
        Ok(answer) => {
            on_srvr(&mut server, &answer);
            if server.note.is_none() && is_keepright(&server, place, manner).await {
                let quor = word(place, "quor", manner).await;
                let quor = quor.unwrap_or_default();
                server.note = trouble_in(&quor);
                server.epoch = epoch_in(&quor).or(server.epoch);
            }
        }
        Err(error) => {
            server.role = Role::NoAnswer;
            server.note = Some(match error.kind() {
                ErrorKind::ConnectionRefused => "nobody listens there".to_owned(),
                ErrorKind::TimedOut => format!("silent for {} s", manner.patience.as_secs_f32()),
                _ => error.to_string(),
            });
        }
    }
    server
}

/// ZooKeeper would complain of a word that it does not know. Without a quorum it does not answer `conf` either.
async fn is_keepright(server: &Server, place: &Endpoint, manner: &Manner) -> bool {
    match &server.version {
        Some(version) => version.starts_with("keepright"),
        None => {
            let conf = word(place, "conf", manner).await;
            conf.is_ok_and(|conf| id_of(&conf).is_some())
        }
    }
}

/// How these members are, all asked at once.
pub async fn ask_all(members: Vec<Known>, manner: &Manner) -> Vec<Server> {
    let places: Vec<Endpoint> = members.iter().map(|known| known.place.clone()).collect();
    let mut questions = JoinSet::new();
    for member in members {
        let sharing = places.iter().filter(|place| **place == member.place);
        let is_shared = sharing.count() > 1;
        let manner = manner.clone();
        questions.spawn(async move {
            let is_there =
                !member.is_guessed || (!is_shared && is_at_guess(&member, &manner).await);
            let mut server = match is_there {
                true => ask(&member.place, &manner).await,
                false => Server {
                    note: Some("its server.N line does not name its client port".to_owned()),
                    ..Server::default()
                },
            };
            server.id = Some(member.id);
            server
        });
    }
    let mut servers = questions.join_all().await;
    servers.sort_by_key(|server| server.id);
    servers
}

/// Whether no other server is where this one was supposed to be.
async fn is_at_guess(member: &Known, manner: &Manner) -> bool {
    let conf = word(&member.place, "conf", manner).await;
    let found = conf.ok().and_then(|conf| id_of(&conf));
    found.is_none_or(|found| found == member.id)
}

/// Finds how far each server is behind its leader. Who seems to be is asked again, and has to be where the leader was before: or nobody
/// would ever be up to date in an ensemble that is busy.
pub async fn measure_lag(servers: &mut [Server], manner: &Manner) {
    let Some(goal) = leader(servers).and_then(|leader| leader.zxid) else {
        return;
    };
    let mut questions = JoinSet::new();
    for (index, server) in servers.iter_mut().enumerate() {
        server.lag = server.zxid.map(|zxid| lag(goal, zxid));
        if server.lag > Some(0)
            && let Some(place) = server.address.clone()
        {
            let manner = manner.clone();
            questions.spawn(async move { (index, ask(&place, &manner).await.zxid) });
        }
    }
    for (index, zxid) in questions.join_all().await {
        if let Some(zxid) = zxid {
            servers[index].lag = Some(lag(goal, zxid));
        }
    }
}
