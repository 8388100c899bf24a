//! The driver of the crate zookeeper-client for `cargo xtask bench control`.
//! `benches/control/drivers/__init__.py` describes its input and its output.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Mutex;
use std::time::Duration;
use zookeeper_client::{Acls, Client, CreateMode, Error, EventType, LockPrefix, SessionState};

static SESSIONS: Mutex<BTreeMap<String, Client>> = Mutex::new(BTreeMap::new());

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let input = tokio::task::spawn_blocking(|| {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            tokio::spawn(on_line(line));
        }
    });
    input.await.unwrap();
}

async fn on_line(line: String) {
    let [name, id, command, argument] = Vec::from_iter(line.split(' ')).try_into().unwrap();
    match command {
        "open" => {
            let timeout = Duration::from_millis(id.parse().unwrap());
            if let Err(error) = run_session(name, argument, timeout).await {
                eprintln!("cannot open a session: {error}");
            }
            println!("{name} expired");
        }
        "close" => drop(SESSIONS.lock().unwrap().remove(name)),
        _ => {
            let client = SESSIONS.lock().unwrap()[name].clone();
            match run(&client, name.to_owned(), command, argument).await {
                Ok(value) => println!("{name} done {id} {value}"),
                Err(error) => println!("{name} failed {id} {error:?}"),
            }
        }
    }
}

/// Opens a session, and prints its states until it ends.
async fn run_session(name: &str, hosts: &str, timeout: Duration) -> Result<(), Error> {
    // The library shuffles the hosts with the generator of this thread.
    let keeps_order = |seed: &u64| {
        let mut order = Vec::from_iter(0..hosts.split(',').count());
        fastrand::Rng::with_seed(*seed).shuffle(&mut order);
        order.is_sorted()
    };
    fastrand::seed((0..).find(keeps_order).unwrap());
    let connector = Client::connector().with_session_timeout(timeout);
    let client = connector.connect(hosts).await?;
    let mut states = client.state_watcher();
    SESSIONS.lock().unwrap().insert(name.to_owned(), client);
    println!("{name} connected");
    loop {
        match states.changed().await {
            SessionState::SyncConnected => println!("{name} connected"),
            SessionState::Disconnected => println!("{name} disconnected"),
            _ => return Ok(()),
        }
    }
}

async fn run(client: &Client, name: String, command: &str, path: &str) -> Result<i32, Error> {
    match command {
        "read" => client.get_data(path).await.map(|_| 0),
        "write" => {
            let options = CreateMode::PersistentSequential.with_acls(Acls::anyone_all());
            client.create(path, &[0; 100], &options).await.map(|_| 0)
        }
        "watch" => {
            let (stat, watcher) = client.check_and_watch_stat(path).await?;
            tokio::spawn(async move {
                let event = watcher.changed().await;
                if event.event_type != EventType::Session {
                    println!("{name} event {}", event.path);
                }
            });
            Ok(stat.map_or(-1, |stat| stat.version))
        }
        "lock" => {
            // Each attempt starts without znodes of this session.
            for leftover in client.list_ephemerals(path).await? {
                client.delete(&leftover, None).await?;
            }
            let prefix = LockPrefix::new_curator(path, "lock-")?;
            let _guard = client.lock(prefix, b"", Acls::anyone_all()).await?;
            println!("{name} locked {path}");
            pending().await
        }
        _ => Err(Error::Unimplemented),
    }
}
