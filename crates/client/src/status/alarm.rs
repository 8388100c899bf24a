//! The alarms that a server reports, and their format in the response to `quor`.
//!
//! Spec: `spec/server/monitoring.md`, "Alarms".

use serde::{Serialize, Serializer};
use std::fmt;

/// A condition of one server that needs the attention of an operator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Alarm {
    /// The kind of the condition.
    pub kind: AlarmKind,
    /// One line that states the problem and the next step.
    pub text: String,
    /// The affected znode. Only the log shows it, because the other reports need no authentication.
    #[serde(skip)]
    pub znode: Option<String>,
}

/// The kind of an alarm. The most urgent kinds come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmKind {
    /// A file or the memory is corrupt, and is not repaired yet.
    Corruption,
    /// The tree differs from that of the other servers.
    DigestMismatch,
    /// The history of a peer has diverged from that of this server.
    Diverged,
    /// A write to the disk has not completed in time.
    DiskStalled,
    /// The data directory was empty, so the server does not count toward all quorums yet.
    DiskEmpty,
    /// The members or their addresses differ from the data, or two processes have the same id.
    Members,
    /// Disk space is running out.
    DiskSpace,
    /// Memory is running out.
    Memory,
    /// The latest snapshot could not be written.
    Snapshot,
    /// A certificate or a revocation list expires soon, or has expired.
    Certificate,
    /// A counter is near its end.
    Counter,
    /// The disk holds less than an hour of history.
    History,
    /// A kind that only a later release knows.
    Other,
}

impl Alarm {
    /// Creates an alarm. Control characters are replaced, because the text can come from a peer.
    pub fn new(kind: AlarmKind, text: impl AsRef<str>) -> Self {
        Self {
            kind,
            text: text.as_ref().replace(char::is_control, " "),
            znode: None,
        }
    }

    /// Parses a line of the response to `quor`. Returns `None` if it does not describe an alarm.
    pub(super) fn parse(line: &str) -> Option<Self> {
        let (name, text) = line.strip_prefix("Alarm ")?.split_once(": ")?;
        let kind = AlarmKind::ALL.into_iter().find(|it| it.name() == name);
        Some(Self::new(kind.unwrap_or(AlarmKind::Other), text))
    }
}

/// Formats the alarm as a line of the response to `quor`.
impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Alarm {}: {}", self.kind.name(), self.text)
    }
}

impl AlarmKind {
    /// The kinds that this release raises.
    pub const ALL: [Self; 12] = [
        Self::Corruption,
        Self::DigestMismatch,
        Self::Diverged,
        Self::DiskStalled,
        Self::DiskEmpty,
        Self::Members,
        Self::DiskSpace,
        Self::Memory,
        Self::Snapshot,
        Self::Certificate,
        Self::Counter,
        Self::History,
    ];

    /// Returns the name of the kind in reports, metrics and the log.
    pub fn name(self) -> &'static str {
        match self {
            Self::Corruption => "corruption",
            Self::DigestMismatch => "digest_mismatch",
            Self::Diverged => "diverged",
            Self::DiskStalled => "disk_stalled",
            Self::DiskEmpty => "disk_empty",
            Self::Members => "members",
            Self::DiskSpace => "disk_space",
            Self::Memory => "memory",
            Self::Snapshot => "snapshot",
            Self::Certificate => "certificate",
            Self::Counter => "counter",
            Self::History => "history",
            Self::Other => "other",
        }
    }

    /// Returns whether the ensemble cannot rely on the server's disk while another server restarts.
    pub fn prevents_readiness(self) -> bool {
        matches!(self, Self::Corruption | Self::DiskStalled | Self::DiskEmpty)
    }

    /// Returns whether the alarm starts long before anything fails.
    pub fn is_early_warning(self) -> bool {
        matches!(self, Self::Certificate | Self::Counter | Self::History)
    }
}

impl Serialize for AlarmKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_is_one_line_and_an_unknown_kind_is_not_lost() {
        for kind in AlarmKind::ALL {
            let alarm = Alarm::new(kind, "a: b\nAlarm memory: c");
            let parsed = Vec::from_iter(alarm.to_string().lines().filter_map(Alarm::parse));
            assert_eq!(parsed, [alarm]);
        }
        let unknown = Alarm::parse("Alarm fan: it has stopped");
        assert_eq!(
            unknown,
            Some(Alarm::new(AlarmKind::Other, "it has stopped"))
        );
    }
}
