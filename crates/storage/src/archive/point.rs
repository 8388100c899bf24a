//! A point in the history, and its syntax on the command line and in URLs.

use crate::inspect::dump::date;
use crate::retention::unix_ms;
use keepright_types::Zxid;
use std::fmt;
use std::str::FromStr;
use std::time::SystemTime;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The units of an age, with their lengths in seconds.
const UNITS: [(char, i64); 4] = [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)];

/// A point in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// The state after all transactions up to this zxid.
    Zxid(Zxid),
    /// The state at this time on the leader's clock, in milliseconds since the Unix epoch.
    Time(i64),
    /// The latest state that the server has.
    Now,
}

/// Parses a zxid, an RFC 3339 time, an age such as `10m`, or `now`.
impl FromStr for Point {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let point = if text == "now" {
            Some(Self::Now)
        } else if let Some(digits) = text.strip_prefix("0x") {
            u64::from_str_radix(digits, 16)
                .ok()
                .map(Zxid)
                .map(Self::Zxid)
        } else if let Ok(time) = OffsetDateTime::parse(text, &Rfc3339) {
            Some(Self::Time(
                time.unix_timestamp() * 1000 + i64::from(time.millisecond()),
            ))
        } else {
            UNITS.iter().find_map(|(unit, seconds)| {
                let count: u32 = text.strip_suffix(*unit)?.parse().ok()?;
                let time = unix_ms(SystemTime::now()) - i64::from(count) * seconds * 1000;
                Some(Self::Time(time.max(0)))
            })
        };
        point.ok_or(
            "expected a zxid such as 0x100000002, a time such as 2026-05-01T14:30:00Z, \
             an age such as 90s, 10m, 2h or 1d, or now",
        )
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Zxid(zxid) => write!(f, "{:#x}", zxid.0),
            Self::Time(time) => f.write_str(&date(*time)),
            Self::Now => f.write_str("now"),
        }
    }
}
