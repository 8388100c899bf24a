//! Renders the timeline of a run as a self-contained web page.
//!
//! The page has no scripts and loads no other resources, so it is safe to share.
//!
//! Spec: `spec/6-server.md`.

use super::timeline::{Event, Interval, Status, Timeline, format_duration};
use super::trace::clock;
use display::svg::escape;
use std::collections::BTreeSet;
use std::fmt::Write;
use types::ServerId;

/// The width of the chart, in SVG units.
const WIDTH: f64 = 1000.0;
/// The width of the column of server names.
const NAMES_WIDTH: f64 = 70.0;
/// The height of one server's lane.
const LANE_HEIGHT: f64 = 26.0;
/// The time axis is linear for intervals shorter than this, and logarithmic for longer ones.
const LINEAR_NS: f64 = 50e6;
/// The minimum distance between two labels on the time axis.
const LABEL_SPACING: f64 = 80.0;

/// A period without a leader. Times are in nanoseconds since the Unix epoch.
pub struct LeaderlessPeriod {
    pub from: u64,
    pub to: u64,
    pub steps: (u64, u64),
    /// The sequence diagram of the period, as SVG.
    pub diagram: String,
}

/// The content of the page.
pub struct Page<'a> {
    pub timeline: &'a Timeline,
    pub leaderless: &'a [LeaderlessPeriod],
    /// The checker's conclusion.
    pub conclusion: String,
    /// Whether all checks passed.
    pub holds: bool,
    /// The checker's full report.
    pub report: String,
}

impl Page<'_> {
    /// Renders the page.
    pub fn html(&self) -> String {
        let Self {
            timeline,
            conclusion,
            report,
            ..
        } = self;
        let mut page = display::page::static_start("Ensemble timeline");
        let class = if self.holds {
            "card verdict"
        } else {
            "card verdict violated"
        };
        let mut put = |text: String| page.push_str(&text);
        put(format!(
            "<p>{}</p>\n<p class='{class}'>{}</p>\n",
            escape(&timeline.summary()),
            escape(conclusion)
        ));
        put(format!(
            "<div class='scroll'>{}</div>\n{}",
            lanes(timeline),
            legend()
        ));
        put("<h2>Events</h2>\n<ol id='events'>\n".to_owned());
        timeline.events.iter().map(item).for_each(&mut put);
        put("</ol>\n".to_owned());
        if !self.leaderless.is_empty() {
            put("<h2>Periods without a leader</h2>\n".to_owned());
        }
        self.leaderless
            .iter()
            .map(leaderless_period)
            .for_each(&mut put);
        put(format!(
            "<h2>Checks</h2>\n<details><summary>Protocol invariants evaluated during the replay</summary>\n\
             <pre>{}</pre></details>\n</body>\n</html>\n",
            escape(report)
        ));
        page
    }
}

fn item(event: &Event) -> String {
    let Event { step, impact, .. } = event;
    let (time, text) = (clock(event.at), escape(&event.text));
    format!(
        "<li class='{impact:?}'><time>{time}</time><span>{text}</span><small>step {step}</small></li>\n"
    )
}

fn leaderless_period(leaderless_period: &LeaderlessPeriod) -> String {
    let LeaderlessPeriod {
        from,
        to,
        steps: (first, last),
        diagram,
    } = leaderless_period;
    let (since, time) = (clock(*from), format_duration(*from, *to));
    format!(
        "<details><summary>{since}, for {time}: steps {first} to {last}</summary><div class='scroll'>{diagram}</div></details>\n"
    )
}

fn legend() -> String {
    let parts = [
        (Status::Leading, "leader"),
        (Status::Following, "follower, serving clients"),
        (Status::Joining, "synchronizing"),
        (Status::Looking, "electing a leader"),
        (Status::Paused, "paused"),
        (Status::Down, "down"),
    ];
    let status = |(status, label): (Status, &str)| {
        format!(
            "<span><svg width='12' height='12'><rect class='{status:?}' width='12' height='12'/></svg>{label}</span>"
        )
    };
    let parts: String = parts.into_iter().map(status).collect();
    format!(
        "<p class='legend faint'>{parts}<span>Red: no leader.</span>\
         <span>Periods without events are compressed.</span></p>\n"
    )
}

/// Maps times to horizontal positions in the chart.
struct Scale {
    /// The times at which something changes, with their positions.
    positions: Vec<(u64, f64)>,
}

impl Scale {
    fn of(timeline: &Timeline) -> Self {
        let events = timeline.events.iter().map(|event| event.at);
        let changes = timeline
            .intervals
            .iter()
            .flat_map(|interval| [interval.from, interval.to]);
        let times: BTreeSet<u64> = events.chain(changes).collect();
        let mut position = 0.0;
        let mut before = None;
        let positions = times.into_iter().map(|time| {
            let since = before
                .replace(time)
                .map_or(0.0, |before| (time - before) as f64);
            position += (since / LINEAR_NS).ln_1p();
            (time, position)
        });
        let mut positions: Vec<_> = positions.collect();
        let all = positions
            .last()
            .map_or(1.0, |(_, position)| position.max(f64::MIN_POSITIVE));
        for (_, position) in &mut positions {
            *position = NAMES_WIDTH + *position / all * (WIDTH - NAMES_WIDTH);
        }
        Self { positions }
    }

    /// Returns the position of a time that occurs in the timeline.
    fn position(&self, time: u64) -> f64 {
        let index = self.positions.partition_point(|(known, _)| *known < time);
        let (_, position) = self.positions[index.min(self.positions.len() - 1)];
        position
    }
}

/// Draws one lane per server, which shows its status over time.
fn lanes(timeline: &Timeline) -> String {
    let scale = Scale::of(timeline);
    let servers: BTreeSet<ServerId> = timeline
        .intervals
        .iter()
        .map(|interval| interval.server)
        .collect();
    let height = LANE_HEIGHT * servers.len() as f64;
    let mut drawing = format!(
        "<svg id='lanes' viewBox='0 0 {WIDTH} {}' role='img' aria-label='Status of each server over time'>",
        height + 20.0
    );
    let mut put = |x: f64, end: f64, y: f64, height: f64, class: &str, title: &str| {
        let width = (end - x).max(1.0);
        let _ = write!(
            drawing,
            "<rect class='{class}' x='{x:.1}' y='{y}' width='{width:.1}' height='{height}'><title>{title}</title></rect>"
        );
    };
    for Interval {
        server,
        status,
        from,
        to,
    } in &timeline.intervals
    {
        let lane = servers
            .iter()
            .position(|known| known == server)
            .unwrap_or(0);
        let title = format!(
            "server {server}: {status:?} from {} to {}",
            clock(*from),
            clock(*to)
        );
        put(
            scale.position(*from),
            scale.position(*to),
            LANE_HEIGHT * lane as f64 + 3.0,
            LANE_HEIGHT - 6.0,
            &format!("{status:?}"),
            &title,
        );
    }
    for (from, to) in &timeline.gaps {
        let title = format!("no leader for {}", format_duration(*from, *to));
        put(
            scale.position(*from),
            scale.position(*to),
            0.0,
            height,
            "gap",
            &title,
        );
    }
    for (lane, server) in servers.iter().enumerate() {
        let y = LANE_HEIGHT * lane as f64 + 17.0;
        let _ = write!(drawing, "<text x='0' y='{y}'>server {server}</text>");
    }
    let mut free = NAMES_WIDTH;
    for (time, position) in &scale.positions {
        if *position >= free && *position <= WIDTH - LABEL_SPACING {
            let _ = write!(
                drawing,
                "<text class='tick' x='{position:.1}' y='{}'>{}</text>",
                height + 14.0,
                clock(*time)
            );
            free = position + LABEL_SPACING;
        }
    }
    drawing + "</svg>"
}
