//! Tracks when the messages of a path are sent and delivered, for its sequence diagram.

use super::svg::{Arrow, Sent};
use keepright_types::small::VecMap;

/// The messages sent so far, identified by keys of type `K`.
pub struct Messages<K> {
    sent: VecMap<K, Tracked>,
}

struct Tracked {
    sent: Sent,
    /// The first word of the message's description.
    kind: String,
    is_delivered: bool,
}

impl<K: Ord> Default for Messages<K> {
    fn default() -> Self {
        let sent = VecMap::new();
        Self { sent }
    }
}

impl<K: Ord> Messages<K> {
    /// Records that a message is in flight after the row `since`. Only the first call for a key has
    /// an effect and calls `describe`.
    pub fn record_in_flight(
        &mut self,
        key: K,
        since: usize,
        from: usize,
        to: usize,
        describe: impl FnOnce() -> String,
    ) {
        self.sent.entry(key).or_insert_with(|| {
            let text = describe();
            let label = short(&text);
            Tracked {
                sent: Sent {
                    since,
                    from,
                    to,
                    label,
                },
                kind: text.split([' ', '(']).next().unwrap_or_default().to_owned(),
                is_delivered: false,
            }
        });
    }

    /// Records the delivery of a message and returns its arrow. Returns `None` if the
    /// message was never recorded as in flight.
    pub fn arrive(&mut self, key: &K) -> Option<Arrow> {
        let tracked = self.sent.get_mut(key)?;
        tracked.is_delivered = true;
        let sent = &tracked.sent;
        Some(Arrow {
            from: sent.from,
            since: Some(sent.since),
            to: sent.to,
            label: sent.label.clone(),
        })
    }

    /// Returns the lost messages that are worth drawing.
    ///
    /// A lost message is drawn if another server received the same message. A message whose kind is
    /// in `ordered_kinds` is also drawn if its destination received a later one of that kind from
    /// the same sender. Messages of `ignored_kind` are never drawn.
    pub fn undelivered(&self, ordered_kinds: &[&str], ignored_kind: &str) -> Vec<Sent> {
        let (arrived, mut lost): (Vec<_>, Vec<_>) =
            self.sent.values().partition(|it| it.is_delivered);
        let matters = |Tracked {
                           sent: lost, kind, ..
                       }: &Tracked| {
            arrived.iter().any(|tracked| {
                let other = &tracked.sent;
                let same = other.since == lost.since && other.label == lost.label;
                let is_later = other.since > lost.since && other.to == lost.to;
                let overtaken =
                    is_later && tracked.kind == *kind && ordered_kinds.contains(&kind.as_str());
                other.from == lost.from && (same || overtaken)
            })
        };
        lost.retain(|lost| lost.kind != ignored_kind && matters(lost));
        let mut lost: Vec<_> = lost.into_iter().map(|it| it.sent.clone()).collect();
        lost.sort();
        lost
    }
}

/// The maximum length of an arrow's label, in characters.
const MAX_LABEL_CHARS: usize = 24;

/// Shortens the description of a message to its name and, if it fits, its first field other than
/// the epoch or round. All messages of an election have the same name, so only their field is kept.
pub fn short(message: &str) -> String {
    let (name, rest) = message.split_once('(').unwrap_or((message, ""));
    let name = name.trim_end().trim_start_matches("a ");
    let field = rest
        .rsplit_once(')')
        .map_or(rest, |(fields, _)| fields)
        .split(", ");
    // The lane already shows the epoch.
    let mut fields =
        field.filter(|part| !part.starts_with("epoch ") && !part.starts_with("round "));
    let field = fields.next().unwrap_or_default();
    let both = match (name, fields.next()) {
        ("Status", Some(history)) if field.starts_with("votes") => format!("{field}, {history}"),
        ("Status", _) => field.to_owned(),
        ("AckEpoch", Some(history)) => format!("{name} {field}, {history}"),
        ("NewLeader", Some(start)) => {
            format!("{name} {field} {}", start.replace("begins with", "at"))
        }
        ("SNAP", _) => format!("{name} {}", field.trim_end_matches(": -")),
        _ => {
            let field = field.split(" after ").next().unwrap_or_default();
            format!(
                "{name} {}",
                field.split(" with ").next().unwrap_or_default()
            )
        }
    };
    let fits = |text: &str| text.chars().count() <= MAX_LABEL_CHARS;
    match both.trim_end() {
        both if fits(both) => both.to_owned(),
        _ if fits(name) => name.to_owned(),
        _ => {
            let words = name.split(' ').scan(0, |used, word| {
                *used += word.chars().count() + 1;
                (*used < MAX_LABEL_CHARS).then_some(word)
            });
            words.collect::<Vec<_>>().join(" ") + "…"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortens_message_descriptions() {
        for (message, name) in [
            ("Propose(epoch 1, 1.2=w2 after 1.1)", "Propose 1.2=w2"),
            ("Ack(epoch 1, up to 1.2)", "Ack up to 1.2"),
            ("NewEpoch(1, leader has 0/0)", "NewEpoch 1"),
            ("Status(votes for 3, has 0/0)", "votes for 3, has 0/0"),
            ("Status(follows 3, has 0/0)", "follows 3"),
            ("FollowerInfo(accepted 1)", "FollowerInfo accepted 1"),
            ("AckEpoch(2, has 1/1.1)", "AckEpoch 2, has 1/1.1"),
            ("TRUNC(from 1.2 to 1.1) of epoch 2", "TRUNC from 1.2 to 1.1"),
            ("SNAP(at 1.2: -) of epoch 1", "SNAP at 1.2"),
            ("Append 2: x=1 (behind 0)", "Append 2: x=1 behind 0"),
            ("Refused", "Refused"),
            ("a request for the transaction", "request for the…"),
        ] {
            assert_eq!(short(message), name);
        }
    }

    #[test]
    fn draws_lost_messages_that_others_received_or_that_were_overtaken() {
        let mut messages = Messages::default();
        let mut send = |key, row, to, text: &str| {
            messages.record_in_flight(key, row, 0, to, || text.to_owned());
        };
        send(1, 1, 1, "Propose 1.1");
        send(2, 1, 2, "Propose 1.1");
        send(3, 2, 1, "Propose 1.2");
        send(4, 2, 2, "Hello");
        for key in [2, 3] {
            let arrow = messages.arrive(&key).expect("the message was sent");
            assert_eq!((arrow.from, arrow.since), (0, Some(key - 1)));
        }
        let lost: Vec<_> = messages
            .undelivered(&["Propose"], "Hello")
            .into_iter()
            .map(|m| (m.to, m.label))
            .collect();
        assert_eq!(lost, [(1, "Propose 1.1".to_owned())]);
    }
}
