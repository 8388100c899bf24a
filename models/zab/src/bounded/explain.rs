//! Text descriptions of states and steps for counterexamples.

use super::action::{Action, CrashOutcome};
use super::state::{Envelope, Process, World, Writes};
use keepright_engine::explore::checked::StateLine;
use keepright_types::{ServerId, Zxid};
use keepright_zab::display::entries;
use keepright_zab::{History, Storage};
use std::fmt::{self, Write as _};

/// Describes an action in one line.
pub fn describe_action(action: &Action) -> String {
    match action {
        Action::Deliver(envelope) => {
            let Envelope { src, dst, message } = envelope.get();
            format!("server {dst} receives {message} from server {src}")
        }
        Action::Flush(server) => format!("server {server}: its oldest pending save is durable"),
        Action::Elect { server, leader } if server == leader => {
            format!("server {server} is elected leader")
        }
        Action::Elect { server, leader } => {
            format!("server {server} learns that server {leader} is elected")
        }
        Action::Contact { server, contact } => {
            let data = if contact.has_data {
                "has data"
            } else {
                "is empty"
            };
            format!("server {server} learns that server {} {data}", contact.peer)
        }
        Action::Finalize(server) => format!("server {server} stops waiting for better votes"),
        Action::Write(server) => format!("a client sends a write to leader {server}"),
        Action::Timeout(server) => format!("server {server} times out"),
        Action::PeerTimeout { server, peer } => {
            format!("server {server} loses contact with server {peer}")
        }
        Action::Report { server, report } => report.describe(*server),
        Action::Links { server, links } => {
            let ids: Vec<_> = links.servers().iter().map(|id| id.to_string()).collect();
            match ids.join(", ") {
                ids if ids.is_empty() => {
                    format!("server {server} detects that no peer is reachable")
                }
                ids => format!("server {server} detects that its reachable peers are {ids}"),
            }
        }
        Action::Crash { server, left } => {
            format!("server {server} crashes{}", describe_crash_outcome(*left))
        }
        Action::Outage(outage) => {
            let partial = outage
                .of_servers()
                .filter(|(_, left)| *left != CrashOutcome::default());
            let describe = |(id, left)| format!("; server {id}{}", describe_crash_outcome(left));
            let details: String = partial.map(describe).collect();
            format!("all servers crash at once{details}")
        }
        &Action::DiskError { server, torn } => {
            let left = describe_crash_outcome(CrashOutcome { kept: 0, torn });
            format!("a pending save of server {server} fails on its disk{left}")
        }
        Action::Wipe(server) => {
            format!("server {server} crashes, and its disk is replaced by an empty one")
        }
        Action::Alone(server) => format!(
            "server {server} stops, runs standalone, acknowledges a write to a client, and stops again"
        ),
        Action::Discover { server, peers } => {
            let ids: Vec<_> = peers.servers().iter().map(|id| id.to_string()).collect();
            match &ids[..] {
                [] => format!("server {server} is elected and runs discovery alone"),
                [id] => format!("server {server} is elected and runs discovery with server {id}"),
                _ => format!(
                    "server {server} is elected and runs discovery with servers {}",
                    ids.join(", ")
                ),
            }
        }
        Action::Replicate { server, peer } => {
            format!("leader {server} replicates to server {peer}")
        }
        Action::Restart(server) => format!("server {server} starts"),
        Action::Snapshot(server) => format!("server {server} takes a snapshot"),
        Action::Expire { server, timer } => format!("the timer {timer:?} of server {server} fires"),
        Action::Delay(server) => format!("the flow control timers of server {server} fire"),
        Action::Heartbeat(server) => format!("server {server} sends a heartbeat"),
    }
}

/// Describes the pending saves that survive a crash, as the end of a sentence.
pub fn describe_crash_outcome(left: CrashOutcome) -> String {
    let CrashOutcome { kept, torn } = left;
    let mut words = match kept {
        0 => String::new(),
        kept => format!("; {kept} of its pending saves survive"),
    };
    if torn > 0 {
        words.push_str("; the next save is partly written");
    }
    words
}

/// Describes a server in one line: its role, its epochs (current/accepted), its history, its
/// committed zxid, and the values on its disk if they differ from those in memory.
pub fn server_line(id: ServerId, process: &Process) -> String {
    let disk = &process.disk;
    let Some(state) = &process.state else {
        let epochs = describe_epochs(disk);
        let history = describe_history(&disk.history);
        return format!("s{id} down; {epochs}; {history}");
    };
    let storage = state.storage();
    let epochs = describe_epochs(storage);
    let history = describe_history(&storage.history);
    let mut line = format!("s{id} {}", state.role());
    if let Some(candidate) = state.candidate() {
        let _ = write!(line, ", votes for {candidate}");
        for peer in state.supporters(id).iter() {
            let _ = write!(line, ", has the vote of {peer}");
        }
    }
    let _ = write!(line, "; {epochs}; {history}");
    if state.committed() > Zxid::ZERO {
        let _ = write!(line, "; committed {}", state.committed());
    }
    let mut lags = Vec::new();
    if describe_epochs(disk) != epochs {
        lags.push(describe_epochs(disk));
    }
    if disk.history != storage.history {
        lags.push(describe_history(&disk.history));
    }
    if !lags.is_empty() {
        let _ = write!(line, "; on disk {}", lags.join(" "));
    }
    line
}

fn describe_epochs(storage: &Storage<Writes>) -> String {
    let current = storage.current_epoch;
    let accepted = storage.accepted_epoch;
    format!("epochs {current}/{accepted}")
}

fn describe_history(history: &History<Writes>) -> String {
    let snapshot = history.snapshot();
    let listed = entries::<Writes>(history.entries());
    match snapshot.zxid {
        Zxid::ZERO => format!("[{listed}]"),
        zxid => {
            // In the models, a snapshot is a list of transactions. Print it, because a mutant can
            // corrupt it.
            let content = entries::<Writes>(&snapshot.state);
            format!("[snapshot {zxid} ({content}), {listed}]")
        }
    }
}

/// Returns one line per server, and marks the servers that changed since `before`.
pub fn lines(before: Option<&World>, world: &World) -> Vec<StateLine> {
    let line = |id| StateLine {
        text: server_line(id, world.server(id).get()),
        changed: before.is_some_and(|before| before.server(id) != world.server(id)),
    };
    world.ids().map(line).collect()
}

/// Describes the messages that a step added to the network.
pub fn sent(before: &World, after: &World) -> Vec<String> {
    let old: Vec<_> = before.network().collect();
    let mut new = Vec::from_iter(after.network().filter(|it| !old.contains(it)));
    new.sort_by_key(|it| it.src);
    describe_sent(new.iter().map(|it| it.get()))
}

/// Describes messages. A message from one server to several others is listed once.
pub fn describe_sent<'a>(envelopes: impl Iterator<Item = &'a Envelope>) -> Vec<String> {
    let mut lines: Vec<((ServerId, String), String)> = Vec::new();
    for Envelope { src, dst, message } in envelopes {
        let key = (*src, message.to_string());
        match lines.iter_mut().find(|(known, _)| *known == key) {
            Some((_, to)) => *to += &format!(" and s{dst}"),
            None => lines.push((key, format!("s{dst}"))),
        }
    }
    let line = |((src, message), to)| format!("s{src} to {to}: {message}");
    lines.into_iter().map(line).collect()
}

/// Prints one line per server, the messages in flight, and the remaining budgets.
impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for id in self.ids() {
            writeln!(f, "{}", server_line(id, self.server(id).get()))?;
        }
        let describe = |e: &Envelope| format!("  s{} to s{}: {}", e.src, e.dst, e.message);
        let mut messages: Vec<_> = self.network().map(|e| describe(&e)).collect();
        messages.sort();
        writeln!(f, "network:\n{}", messages.join("\n"))?;
        let budget = &self.budget;
        write!(
            f,
            "left: {} writes, {} timeouts, {} crashes",
            budget.writes, budget.timeouts, budget.crashes
        )
    }
}

impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe_action(self))
    }
}
