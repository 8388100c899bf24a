//! Lists all watches for `wchc` and `wchp`.
//!
//! The output is written directly from a copy of the table, so it needs little other memory.
//!
//! Spec: `spec/server/monitoring.md`.

use keepright_service::watches::Watches;
use serde::{Serialize, Serializer};
use stateright::actor::Id;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};

/// The watches of a server. It is displayed as a four-letter command, and serialized as the map of
/// the AdminServer's command.
pub(crate) struct WatchListing {
    pub(crate) watches: Watches,
    /// The session of each open connection.
    pub(crate) sessions: BTreeMap<Id, i64>,
    pub(crate) is_by_path: bool,
}

impl WatchListing {
    /// Returns the name of the AdminServer's field.
    pub(crate) fn field(&self) -> &'static str {
        if self.is_by_path {
            "path_to_session_ids"
        } else {
            "session_id_to_watched_paths"
        }
    }

    /// Returns the path and the session of each watch, sorted by path.
    fn pairs(&self) -> impl Iterator<Item = (&str, i64)> {
        let all = self.watches.iter();
        all.filter_map(|(path, id)| Some((path, *self.sessions.get(&id)?)))
    }

    fn by_path(&self) -> impl Iterator<Item = (&str, BTreeSet<i64>)> {
        let mut pairs = self.pairs().peekable();
        std::iter::from_fn(move || {
            let path = pairs.peek()?.0;
            let same = std::iter::from_fn(|| pairs.next_if(|it| it.0 == path));
            Some((path, same.map(|(_, session)| session).collect()))
        })
    }

    fn by_session(&self) -> BTreeMap<i64, Vec<&str>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (path, session) in self.pairs() {
            all.entry(session).or_default().push(path);
        }
        all.values_mut().for_each(Vec::dedup);
        all
    }
}

impl Serialize for WatchListing {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if self.is_by_path {
            to.collect_map(self.by_path())
        } else {
            to.collect_map(self.by_session())
        }
    }
}

impl Display for WatchListing {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.is_by_path {
            for (path, sessions) in self.by_path() {
                writeln!(f, "{path}")?;
                sessions
                    .iter()
                    .try_for_each(|it| writeln!(f, "\t{it:#x}"))?;
            }
        } else {
            for (session, paths) in self.by_session() {
                writeln!(f, "{session:#x}")?;
                paths.iter().try_for_each(|it| writeln!(f, "\t{it}"))?;
            }
        }
        writeln!(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_service::watches::WatchKind::{Children, Data};

    #[test]
    fn the_formats_match_zookeeper() {
        let mut listing = WatchListing {
            watches: Watches::default(),
            sessions: [(1.into(), 255), (2.into(), -1)].into(),
            is_by_path: true,
        };
        for (path, id) in [("/a", 1), ("/a", 2), ("/b", 1), ("/closed", 3)] {
            listing.watches.add(Data, path, id.into());
            listing.watches.add(Children, path, id.into());
        }
        for (text, json) in [
            (
                "/a\n\t0xffffffffffffffff\n\t0xff\n/b\n\t0xff\n\n",
                r#"{"/a":[-1,255],"/b":[255]}"#,
            ),
            (
                "0xffffffffffffffff\n\t/a\n0xff\n\t/a\n\t/b\n\n",
                r#"{"-1":["/a"],"255":["/a","/b"]}"#,
            ),
        ] {
            assert_eq!(listing.to_string(), text);
            assert_eq!(serde_json::to_string(&listing).unwrap(), json);
            listing.is_by_path = false;
        }
    }
}
