//! Renders the timeline of a run as a self-contained web page.
//!
//! The page has no scripts and loads no other resources, so it is safe to share.
//!
//! Spec: `spec/server/journal.md`.

use super::recorder::{LeaderlessPeriod, Recorder};
use super::timeline::{Event, Status, Timeline, format_duration};
use super::trace::clock;
use keepright_engine::explore;
use keepright_engine::explore::display::conclusion::Conclusion;
use keepright_engine::explore::display::svg::escape;
use keepright_types::ServerId;
use std::collections::{BTreeMap, BTreeSet};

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

/// Renders the page. `conclusion` and `report` are the results of the checks during the replay.
pub fn html(recorder: &Recorder, conclusion: &Conclusion, report: &str) -> String {
    let timeline = &recorder.timeline;
    let start = explore::display::page::static_start("Ensemble timeline");
    let summary = escape(&timeline.summary());
    let verdict = escape(&conclusion.to_string());
    let class = if conclusion.is_passed() {
        "card verdict"
    } else {
        "card verdict violated"
    };
    let lanes = lanes(timeline);
    let legend = legend();
    let report = escape(report);
    let events: String = timeline.events.iter().map(item).collect();
    let mut periods: String = recorder.leaderless.iter().map(leaderless_period).collect();
    if !periods.is_empty() {
        periods.insert_str(0, "<h2>Periods without a leader</h2>\n");
    }
    format!(
        "{start}<p>{summary}</p>\n<p class='{class}'>{verdict}</p>\n\
         <div class='scroll'>{lanes}</div>\n{legend}\
         <h2>Events</h2>\n<ol id='events'>\n{events}</ol>\n{periods}\
         <h2>Checks</h2>\n<details><summary>Protocol invariants evaluated during the replay</summary>\n\
         <pre>{report}</pre></details>\n</body>\n</html>\n"
    )
}

fn item(event: &Event) -> String {
    let Event { step, impact, .. } = event;
    let time = clock(event.at);
    let text = escape(&event.text);
    format!(
        "<li class='{impact:?}'><time>{time}</time><span>{text}</span><small>step {step}</small></li>\n"
    )
}

fn leaderless_period(period: &LeaderlessPeriod) -> String {
    let (first, last) = period.steps;
    let diagram = &period.diagram;
    let since = clock(period.from);
    let time = format_duration(period.from, period.to);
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

/// Returns the horizontal position of each time at which something changes.
fn positions(timeline: &Timeline) -> BTreeMap<u64, f64> {
    let events = timeline.events.iter().map(|event| event.at);
    let intervals = timeline.intervals.iter();
    let changes = intervals.flat_map(|interval| [interval.from, interval.to]);
    let mut positions: BTreeMap<_, _> = events.chain(changes).map(|time| (time, 0.0)).collect();
    let mut before = None;
    let mut length = 0.0;
    for (&time, position) in &mut positions {
        let elapsed = time - before.replace(time).unwrap_or(time);
        length += (elapsed as f64 / LINEAR_NS).ln_1p();
        *position = length;
    }
    for position in positions.values_mut() {
        *position = NAMES_WIDTH + *position / length.max(f64::MIN_POSITIVE) * (WIDTH - NAMES_WIDTH);
    }
    positions
}

/// Draws one lane per server, which shows its status over time.
fn lanes(timeline: &Timeline) -> String {
    let positions = positions(timeline);
    let position = |time| positions.range(time..).next().map_or(WIDTH, |(_, x)| *x);
    let bar = |(from, to), y: f64, height: f64, class: &str, title: &str| {
        let x = position(from);
        let width = (position(to) - x).max(1.0);
        format!(
            "<rect class='{class}' x='{x:.1}' y='{y}' width='{width:.1}' height='{height}'><title>{title}</title></rect>"
        )
    };
    let servers: BTreeSet<ServerId> = timeline.intervals.iter().map(|i| i.server).collect();
    let top = |server| LANE_HEIGHT * servers.range(..server).count() as f64;
    let height = LANE_HEIGHT * servers.len() as f64;
    let mut drawing = format!(
        "<svg id='lanes' viewBox='0 0 {WIDTH} {}' role='img' aria-label='Status of each server over time'>",
        height + 20.0
    );
    for interval in &timeline.intervals {
        let server = interval.server;
        let from = interval.from;
        let to = interval.to;
        let status = format!("{:?}", interval.status);
        let y = top(server) + 3.0;
        let since = clock(from);
        let until = clock(to);
        let title = format!("server {server}: {status} from {since} to {until}");
        drawing += &bar((from, to), y, LANE_HEIGHT - 6.0, &status, &title);
    }
    for &(from, to) in &timeline.gaps {
        let title = format!("no leader for {}", format_duration(from, to));
        drawing += &bar((from, to), 0.0, height, "gap", &title);
    }
    for &server in &servers {
        let y = top(server) + 17.0;
        drawing += &format!("<text x='0' y='{y}'>server {server}</text>");
    }
    let mut free = NAMES_WIDTH;
    let y = height + 14.0;
    for (&time, &x) in &positions {
        if (free..=WIDTH - LABEL_SPACING).contains(&x) {
            let time = clock(time);
            drawing += &format!("<text class='tick' x='{x:.1}' y='{y}'>{time}</text>");
            free = x + LABEL_SPACING;
        }
    }
    drawing + "</svg>"
}
