//! A durable, replicated key-value store, and an exhaustive check of its invariant.
//!
//! ```text
//! cargo run --example replicated_kv                                         check it
//! cargo run --example replicated_kv -- serve DIRECTORY ID ADDRESS,ADDRESS,...    run a server
//! ```

use console::{errln, outln};
use machine::{BoxError, Node, Options, StateMachine};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, env, io, process::ExitCode};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Store {
    /// The number of writes so far.
    revision: u64,
    /// The value of each key, and the revision that wrote it.
    values: BTreeMap<String, (String, u64)>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Command {
    Put(String, String),
    Get(String),
}

impl StateMachine for Store {
    type Command = Command;
    type Output = Option<(String, u64)>;

    fn apply(&mut self, command: Command) -> Self::Output {
        let (Command::Put(key, _) | Command::Get(key)) = &command;
        if let Command::Put(_, value) = &command {
            self.revision += 1;
            let entry = (value.clone(), self.revision);
            self.values.insert(key.clone(), entry);
        }
        self.values.get(key).cloned()
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        Ok(postcard::to_stdvec(self)?)
    }

    fn restore(snapshot: &[u8]) -> Result<Self, BoxError> {
        Ok(postcard::from_bytes(snapshot)?)
    }
}

/// The invariant: no value is newer than the store.
fn no_value_from_the_future(store: &Store) -> bool {
    store.values.values().all(|(_, at)| *at <= store.revision)
}

/// Runs one server, and executes the commands on its standard input.
fn serve(arguments: &[String]) -> Result<(), BoxError> {
    let [directory, id, servers] = arguments else {
        return Err("usage: serve DIRECTORY ID ADDRESS,ADDRESS,...".into());
    };
    let id = id.parse().map_err(|_| "the id must be a number")?;
    let options = Options::new(id, servers.split(','), directory).set("snapCount", 100);
    let node = Node::<Store>::start(&options)?;
    for line in io::stdin().lines() {
        match line?.split_whitespace().collect::<Vec<_>>()[..] {
            ["put", key, value] => {
                outln!("{:?}", node.submit(&Command::Put(key.into(), value.into())))
            }
            ["get", key] => outln!("{:?}", node.submit(&Command::Get(key.into()))),
            ["leader"] => outln!("{:?}", node.leader()),
            _ => outln!("commands: put KEY VALUE, get KEY, leader"),
        }
    }
    Ok(())
}

fn main() -> ExitCode {
    let arguments = Vec::from_iter(env::args().skip(1));
    if arguments.first().is_some_and(|first| first == "serve") {
        let result = serve(&arguments[1..]).inspect_err(|error| errln!("error: {error}"));
        return result.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    let put = |key: &str, value: &str| Command::Put(key.into(), value.into());
    machine_check::model(&[put("a", "1"), put("b", "2")], no_value_from_the_future).main()
}
