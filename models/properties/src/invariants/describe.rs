//! Formats servers, transactions and histories for the reports of violations.

use super::ensemble::{Recorded, whole};
use keepright_types::quorum::ServerSet;
use keepright_zab::{Entry, Payload, Storage};

/// Formats a transaction with its zxid.
pub fn entry<P: Payload>(entry: &Entry<P::Txn>) -> String {
    format!("{}={}", entry.zxid, P::describe(&entry.txn))
}

/// Formats all transactions of a history.
pub fn history<P: Recorded>(storage: &Storage<P>) -> String {
    list::<P>(whole(storage))
}

/// Formats transactions as a list in brackets.
pub fn list<'a, P: Payload>(entries: impl IntoIterator<Item = &'a Entry<P::Txn>>) -> String {
    let all: Vec<_> = entries.into_iter().map(entry::<P>).collect();
    if all.is_empty() {
        "[-]".to_owned()
    } else {
        format!("[{}]", all.join(" "))
    }
}

/// Formats a set of servers, for example as "server 1 and server 2".
pub fn servers(ids: ServerSet) -> String {
    let all: Vec<_> = ids.iter().map(|id| format!("server {id}")).collect();
    match all.split_last() {
        None => "no server".to_owned(),
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}

/// Formats the current and the accepted epoch.
pub fn epochs<P: Payload>(storage: &Storage<P>) -> String {
    let current = storage.current_epoch;
    let accepted = storage.accepted_epoch;
    format!("epochs {current}/{accepted}")
}
