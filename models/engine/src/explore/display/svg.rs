//! Draws sequence diagrams as SVG.
//!
//! Time runs downwards. Each step is described at the left, and each server and client has a
//! vertical lane. The layout reserves space for every label, so labels never overlap. All
//! coordinates are in pixels.

mod strips;

use crate::explore::display::style;

/// A sequence diagram of a path through the states of a model.
#[derive(Default)]
pub struct Diagram {
    /// The heading.
    pub title: String,
    /// The name of each lane.
    pub lanes: Vec<String>,
    /// The initial state, if it is shown, followed by the steps.
    pub rows: Vec<Row>,
    /// The messages that were sent but never delivered.
    pub undelivered: Vec<Sent>,
    /// The description of the violation in the last state, if there is one.
    pub violation: Option<String>,
}

/// One step, and the state of each lane after it.
#[derive(Default)]
pub struct Row {
    /// The step number, with 0 for the initial state. The diagram shows a gap for skipped numbers.
    pub number: u64,
    /// The time of the step, if known.
    pub clock: Option<String>,
    /// The description of the step.
    pub text: String,
    /// The state of each lane after the step.
    pub states: Vec<LaneState>,
    /// The symbols to draw, each with the index of its lane.
    pub marks: Vec<(usize, Mark)>,
    /// The message that this step delivers, if any.
    pub arrow: Option<Arrow>,
}

/// The state of a lane, which lasts until a later row changes it.
#[derive(Clone, PartialEq, Eq)]
pub struct LaneState {
    /// Determines the line style.
    pub kind: LaneRole,
    /// The text beside the lane. It is drawn only in the row where it changes.
    pub label: String,
}

impl LaneState {
    /// Creates the state of a lane.
    pub fn new(kind: LaneRole, label: impl Into<String>) -> Self {
        let label = label.into();
        Self { kind, label }
    }
}

/// The role of a server or client, which determines the line style of its lane.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LaneRole {
    /// Not running.
    Down,
    /// Running, but neither a leader nor a follower.
    Idle,
    /// A follower, or a connected client.
    Follows,
    /// A leader.
    Leads,
}

/// A symbol on a lane.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// A local step.
    Step,
    /// A fault, such as a crash.
    Fault,
    /// A timeout.
    Timeout,
}

/// A delivered message.
pub struct Arrow {
    /// The sender's lane.
    pub from: usize,
    /// The row in which the message was sent, or `None` if that row is not shown.
    pub since: Option<usize>,
    /// The receiver's lane.
    pub to: usize,
    /// A short description of the message.
    pub label: String,
}

/// A message at the time when it is sent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sent {
    /// The row in which the message was sent.
    pub since: usize,
    /// The sender's lane.
    pub from: usize,
    /// The destination's lane.
    pub to: usize,
    /// A short description of the message.
    pub label: String,
}

/// The minimum distance between lanes, excluding rails.
const LANE_WIDTH_PX: usize = 176;
const CHAR_WIDTH_PX: usize = 7;
const LINE_HEIGHT_PX: usize = 16;
const GAP_PX: usize = 12;
const TOP_PX: usize = 74;
const MARGIN_PX: usize = 20;
/// The height reserved for the label above an arrow.
const LABEL_HEIGHT_PX: usize = 13;
/// The height reserved for a lost message and its label.
const LOST_HEIGHT_PX: usize = LABEL_HEIGHT_PX + GAP_PX / 2;
/// The distance between a lane and its first rail, and between two rails.
const RAIL_SPACING_PX: usize = 6;
/// The height of the gap that marks omitted steps.
const OMITTED_HEIGHT_PX: usize = 30;
/// The maximum line length of a step's description.
const MAX_TEXT_CHARS: usize = 80;
/// The indentation of the continuation lines of a step's description.
const INDENT_CHARS: usize = 3;

/// The colours of text, of delivered messages, and of faults and lost messages.
const BLACK: &str = "#222";
const BLUE: &str = "#2c6cb0";
const RED: &str = "#c0392b";

impl Diagram {
    /// Returns the diagram as an SVG document.
    pub fn draw(&self) -> String {
        let (rows, end) = self.layout();
        let rails = Rail::all(self);
        let texts = rows.iter().flat_map(|row| &row.lines);
        let text_width = widest(texts) + INDENT_CHARS * CHAR_WIDTH_PX;
        let states = self.rows.iter().flat_map(|row| &row.states);
        let label_width = widest(states.map(|state| &state.label));
        let side = |to_right| width_of(&rails, |rail| rail.to_right == to_right);
        let mut pen = Pen {
            diagram: self,
            svg: String::new(),
            left: MARGIN_PX + text_width + 2 * GAP_PX,
            lane: LANE_WIDTH_PX.max(label_width + 2 * GAP_PX) + side(true) + side(false),
            rows,
            end,
            rails,
        };
        pen.lanes();
        pen.gaps();
        pen.arrows();
        pen.undelivered();
        pen.steps();
        pen.changes();
        pen.finish()
    }

    /// Returns the layout of each row and the y coordinate at which the last row ends.
    ///
    /// A row has separate lines for its arrow, its lane labels and each lost message, so that they
    /// do not overlap.
    fn layout(&self) -> (Vec<RowLayout>, usize) {
        let mut rows = Vec::new();
        let mut y = TOP_PX;
        for (index, row) in self.rows.iter().enumerate() {
            let clock = row.clock.as_ref().map(|clock| format!("{clock} "));
            let text = format!("{}{}. {}", clock.unwrap_or_default(), row.number, row.text);
            let lines = lines_of(&text, MAX_TEXT_CHARS);
            if self.omitted(index) > 0 {
                y += OMITTED_HEIGHT_PX;
            }
            let top = y;
            if row.arrow.is_some() {
                y += LABEL_HEIGHT_PX;
            }
            let changes = (0..self.lanes.len()).any(|lane| self.changed(index, lane).is_some());
            let labels = y + if changes { LINE_HEIGHT_PX } else { 0 };
            let lost = self.lost_in(index).count() * LOST_HEIGHT_PX;
            let bottom = (labels + lost).max(y + (lines.len() - 1) * LINE_HEIGHT_PX);
            rows.push(RowLayout {
                lines,
                top,
                y,
                labels,
            });
            y = bottom + LINE_HEIGHT_PX + GAP_PX / 2;
        }
        (rows, y)
    }

    /// Returns the number of omitted steps before `row`.
    fn omitted(&self, row: usize) -> u64 {
        let before = row.checked_sub(1).map(|before| self.rows[before].number);
        before.map_or(0, |before| self.rows[row].number.saturating_sub(before + 1))
    }

    /// Returns the label of `lane` if it changes in `row`.
    fn changed(&self, row: usize, lane: usize) -> Option<&str> {
        let label = |row: usize| self.rows[row].states[lane].label.as_str();
        let before = row.checked_sub(1).map_or("", label);
        Some(label(row)).filter(|now| *now != before)
    }

    /// Iterates over the undelivered messages that were sent in `row`.
    fn lost_in(&self, row: usize) -> impl Iterator<Item = &Sent> {
        self.undelivered.iter().filter(move |m| m.since == row)
    }
}

/// The text and the y coordinates of a row.
struct RowLayout {
    /// The lines of the step's description.
    lines: Vec<String>,
    /// The start of the row, which is above the label of its arrow.
    top: usize,
    /// The position of the arrow, the marks and the first line of text.
    y: usize,
    /// The position of the lane labels. Lost messages are drawn below it.
    labels: usize,
}

/// A vertical line beside the sender's lane, on the side of the destination. It carries the
/// messages sent in one row until the last of them is delivered. Rails that overlap in time are
/// drawn next to each other.
struct Rail {
    lane: usize,
    to_right: bool,
    since: usize,
    until: usize,
    /// The position beside the lane, starting at 1.
    slot: usize,
}

impl Rail {
    fn all(diagram: &Diagram) -> Vec<Self> {
        let mut rails: Vec<Self> = Vec::new();
        for (until, row) in diagram.rows.iter().enumerate() {
            if let Some(arrow) = &row.arrow
                && let Some(since) = arrow.since.filter(|since| *since < until)
            {
                match rails.iter_mut().find(|rail| rail.carries(arrow)) {
                    Some(rail) => rail.until = until,
                    None => rails.push(Self {
                        lane: arrow.from,
                        to_right: arrow.to > arrow.from,
                        since,
                        until,
                        slot: 0,
                    }),
                }
            }
        }
        rails.sort_by_key(|rail| rail.since);
        for index in 0..rails.len() {
            let earlier = &rails[..index];
            let own = &rails[index];
            let overlaps = |rail: &&Self| {
                (rail.lane, rail.to_right) == (own.lane, own.to_right) && rail.until > own.since
            };
            let is_free = |slot: &usize| earlier.iter().filter(overlaps).all(|r| r.slot != *slot);
            rails[index].slot = (1..).find(is_free).unwrap_or(1);
        }
        rails
    }

    fn carries(&self, arrow: &Arrow) -> bool {
        let own = (self.lane, self.to_right, Some(self.since));
        own == (arrow.from, arrow.to > arrow.from, arrow.since)
    }
}

/// Returns the greatest distance between a lane and one of the selected rails.
fn width_of(rails: &[Rail], is_selected: impl Fn(&&Rail) -> bool) -> usize {
    let slots = rails.iter().filter(is_selected).map(|rail| rail.slot);
    slots.max().unwrap_or(0) * RAIL_SPACING_PX
}

/// Returns the width of the longest text.
fn widest<'a>(texts: impl Iterator<Item = &'a String>) -> usize {
    texts.map(|text| text.chars().count()).max().unwrap_or(0) * CHAR_WIDTH_PX
}

/// A diagram with its layout, and the SVG elements that are drawn so far.
struct Pen<'a> {
    diagram: &'a Diagram,
    svg: String,
    /// The x coordinate at which the lanes begin.
    left: usize,
    /// The distance between lanes.
    lane: usize,
    rows: Vec<RowLayout>,
    /// The y coordinate at which the lanes end.
    end: usize,
    rails: Vec<Rail>,
}

impl Pen<'_> {
    fn x(&self, lane: usize) -> usize {
        self.left + lane * self.lane + GAP_PX
    }

    fn lanes(&mut self) {
        for (lane, name) in self.diagram.lanes.iter().enumerate() {
            let x = self.x(lane);
            let style = " text-anchor='middle' font-weight='bold'";
            self.svg += &styled_text(x, TOP_PX - 22, style, BLACK, name);
            for (index, row) in self.diagram.rows.iter().enumerate() {
                let y1 = self.rows[index].y;
                let y2 = self.rows.get(index + 1).map_or(self.end, |next| next.y);
                let style = match row.states[lane].kind {
                    LaneRole::Down => "stroke='#c0392b' stroke-dasharray='1 6'",
                    LaneRole::Idle => "stroke='#999'",
                    LaneRole::Follows => "stroke='#7fb2e5' stroke-width='3'",
                    LaneRole::Leads => "stroke='#e08e0b' stroke-width='5'",
                };
                self.svg += &format!("<line x1='{x}' y1='{y1}' x2='{x}' y2='{y2}' {style}/>");
            }
        }
    }

    /// Draws a break in every lane where steps are omitted.
    fn gaps(&mut self) {
        for (index, row) in self.rows.iter().enumerate() {
            let steps = match self.diagram.omitted(index) {
                0 => continue,
                1 => "1 step".to_owned(),
                omitted => format!("{omitted} steps"),
            };
            let y = row.top - OMITTED_HEIGHT_PX / 2 - 5;
            let note = format!("⋮ {steps} without a visible effect");
            self.svg += &text(MARGIN_PX, y + 3, "#888", &note);
            for lane in 0..self.diagram.lanes.len() {
                let start = format!("<path d='M{} {y}l12 -5", self.x(lane) - 6);
                self.svg += &format!("{start}v7l-12 5z' fill='#fff'/>");
                self.svg += &format!("{start}m0 7l-12 5' fill='none' stroke='#888'/>");
            }
        }
    }

    /// Draws each message: down its rail to the row of delivery, then across to the receiver.
    fn arrows(&mut self) {
        for (row, &RowLayout { y, .. }) in self.diagram.rows.iter().zip(&self.rows) {
            let Some(arrow) = &row.arrow else { continue };
            let x = self.x(arrow.from);
            let start = match self.rails.iter().find(|rail| rail.carries(arrow)) {
                Some(rail) if self.rows[rail.since].y < y => {
                    let top = self.rows[rail.since].y;
                    let sign = if rail.to_right { "" } else { "-" };
                    let beside = rail.slot * RAIL_SPACING_PX;
                    let down = y - top - 8;
                    format!("M{x} {top}l{sign}{beside} 4v{down}q0 4 {sign}4 4")
                }
                _ => format!("M{x} {y}"),
            };
            if arrow.since.is_none() {
                // The message was sent before the first row.
                self.svg += &circle(x, y, "r='3' fill='#fff' stroke='#2c6cb0'");
            }
            let line = start + &self.across(arrow.from, arrow.to, 5).0;
            self.svg += &path(&line, BLUE, "marker-end='url(#arrow)'");
            self.svg += &self.label(arrow.from, arrow.to, y, BLUE, &arrow.label);
        }
    }

    /// Draws each lost message as a dashed line that ends before its destination.
    fn undelivered(&mut self) {
        for (index, row) in self.rows.iter().enumerate() {
            for (lost, line) in self.diagram.lost_in(index).zip(1..) {
                let y = row.labels + line * LOST_HEIGHT_PX;
                let (across, end) = self.across(lost.from, lost.to, 26);
                let line = format!("M{} {y}{across}", self.x(lost.from));
                self.svg += &path(&line, RED, "stroke-dasharray='5 4'");
                self.svg += &cross(end, y, 8);
                self.svg += &self.label(lost.from, lost.to, y, RED, &lost.label);
            }
        }
    }

    /// Returns the horizontal part of an arrow's path, which ends `distance` before the
    /// destination, and the x coordinate of its end. The path arcs over the lanes in between.
    fn across(&self, from: usize, to: usize, distance: usize) -> (String, usize) {
        let (arcs, end): (String, _) = if to > from {
            let arc = |lane| format!("H{}a7 7 0 0 1 14 0", self.x(lane) - 7);
            ((from + 1..to).map(arc).collect(), self.x(to) - distance)
        } else {
            let arc = |lane| format!("H{}a7 7 0 0 0 -14 0", self.x(lane) + 7);
            let arcs = (to + 1..from).rev().map(arc);
            (arcs.collect(), self.x(to) + distance)
        };
        (format!("{arcs}H{end}"), end)
    }

    /// Returns the label of a message above its line, next to the sender.
    fn label(&self, from: usize, to: usize, y: usize, colour: &str, label: &str) -> String {
        let x = self.x(from);
        let half = self.lane / 2;
        let x = if to > from { x + half } else { x - half };
        let style = " text-anchor='middle' font-size='10.5'";
        styled_text(x, y - 4, style, colour, label)
    }

    /// Draws the description and the marks of each step.
    fn steps(&mut self) {
        for (row, RowLayout { lines, y, .. }) in self.diagram.rows.iter().zip(&self.rows) {
            let fault = row.marks.iter().any(|(_, mark)| *mark == Mark::Fault);
            let colour = if fault { RED } else { BLACK };
            for (index, line) in lines.iter().enumerate() {
                let indent = if index == 0 { 0 } else { INDENT_CHARS };
                let x = MARGIN_PX + indent * CHAR_WIDTH_PX;
                self.svg += &text(x, y + 4 + index * LINE_HEIGHT_PX, colour, line);
            }
            for (lane, mark) in &row.marks {
                let x = self.x(*lane);
                let y = *y;
                self.svg += &match mark {
                    Mark::Step => circle(x, y, "r='4' fill='#222'"),
                    Mark::Fault => cross(x, y, 12),
                    Mark::Timeout => {
                        let hands = format!("M{x} {}v4h4", y - 4);
                        circle(x, y, "r='7' fill='#fff' stroke='#8e44ad' stroke-width='2'")
                            + &path(&hands, "#8e44ad", "stroke-width='1.5'")
                    }
                };
            }
        }
    }

    /// Draws each lane's label in the rows where it changes, below the row's arrow.
    fn changes(&mut self) {
        for lane in 0..self.diagram.lanes.len() {
            let rails = width_of(&self.rails, |rail| rail.lane == lane && rail.to_right);
            let x = self.x(lane) + rails + 8;
            for (index, row) in self.rows.iter().enumerate() {
                if let Some(label) = self.diagram.changed(index, lane) {
                    self.svg += &text(x, row.labels, "#7a5200", label);
                }
            }
        }
    }

    /// Draws the violation below the lanes and returns the whole document.
    fn finish(mut self) -> String {
        let width = self.left + self.lane * self.diagram.lanes.len() + MARGIN_PX;
        let mut height = self.end + GAP_PX;
        if let Some(violation) = &self.diagram.violation {
            let y = self.end;
            let box_width = width - 2 * MARGIN_PX;
            let chars = (box_width - 2 * GAP_PX) / CHAR_WIDTH_PX;
            let lines = lines_of(&format!("BROKEN: {violation}"), chars);
            let box_height = lines.len() * LINE_HEIGHT_PX + GAP_PX;
            self.svg += &format!(
                "<rect x='{MARGIN_PX}' y='{y}' width='{box_width}' height='{box_height}' rx='4' \
                 fill='#fdecea' stroke='{RED}'/>"
            );
            for (index, line) in lines.iter().enumerate() {
                let y = y + GAP_PX / 2 + 12 + index * LINE_HEIGHT_PX;
                self.svg += &text(MARGIN_PX + GAP_PX, y, "#a02a1c", line);
            }
            height += box_height + GAP_PX;
        }
        let style = " font-weight='bold' font-size='14'";
        let title = styled_text(MARGIN_PX, 24, style, BLACK, &self.diagram.title);
        // In a narrow container the diagram shrinks, but only as far as it stays legible.
        let least = width / 4 * 3;
        let elements = self.svg;
        format!(
            "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' \
             viewBox='0 0 {width} {height}' \
             style='max-width:100%;min-width:{least}px;height:auto' font-family='monospace' font-size='11.5'>\
             <defs><marker id='arrow' viewBox='0 0 10 10' refX='10' refY='5' markerWidth='7' \
             markerHeight='7' orient='auto'><path d='M0 0L10 5L0 10z' fill='{BLUE}'/></marker></defs>\
             <rect width='{width}' height='{height}' fill='#ffffff'/>{title}{elements}</svg>\n"
        )
    }
}

fn text(x: usize, y: usize, colour: &str, text: &str) -> String {
    styled_text(x, y, "", colour, text)
}

/// Returns a text element. `style` contains attributes, each preceded by a space.
fn styled_text(x: usize, y: usize, style: &str, colour: &str, text: &str) -> String {
    let text = escape(text);
    format!("<text x='{x}' y='{y}'{style} fill='{colour}'>{text}</text>")
}

fn path(line: &str, colour: &str, style: &str) -> String {
    format!("<path d='{line}' fill='none' stroke='{colour}' {style}/>")
}

fn circle(x: usize, y: usize, style: &str) -> String {
    format!("<circle cx='{x}' cy='{y}' {style}/>")
}

/// Returns a red cross with its centre at (`x`, `y`).
fn cross(x: usize, y: usize, size: usize) -> String {
    let x = x - size / 2;
    let y = y - size / 2;
    let stroke = size / 4;
    let line = format!("M{x} {y}l{size} {size}m0 -{size}l-{size} {size}");
    format!("<path d='{line}' stroke='{RED}' stroke-width='{stroke}'/>")
}

/// Wraps `text` at spaces into lines of at most `chars` characters. Splits longer words.
fn lines_of(text: &str, chars: usize) -> Vec<String> {
    let mut pieces = Vec::new();
    for word in text.split(' ') {
        let word: Vec<_> = word.chars().collect();
        pieces.extend(word.chunks(chars).map(String::from_iter));
    }
    style::lines_of(chars, "", 0, &pieces.join(" "))
}

/// Escapes text for XML and HTML.
pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('\'', "&apos;")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(kind: LaneRole, label: &str) -> LaneState {
        let label = label.to_owned();
        LaneState { kind, label }
    }

    #[test]
    fn diagram_is_well_formed_and_shows_steps_and_violation() {
        let row = |number, text: &str, mark| Row {
            number,
            clock: None,
            text: text.to_owned(),
            states: vec![
                state(LaneRole::Leads, "LEADING 1"),
                state(LaneRole::Down, "down"),
            ],
            marks: vec![(1, mark)],
            arrow: Some(Arrow {
                from: 0,
                since: Some(0),
                to: 1,
                label: "Propose 1.1".to_owned(),
            }),
        };
        let diagram = Diagram {
            title: "a < b".to_owned(),
            lanes: vec!["server 1".to_owned(), "server 2".to_owned()],
            rows: vec![
                row(0, "initial state", Mark::Step),
                row(1, "it's & crashes", Mark::Fault),
            ],
            undelivered: Vec::new(),
            violation: Some("agreement: ".to_owned() + &"word ".repeat(100)),
        };
        let svg = diagram.draw();
        for expected in [
            "a &lt; b",
            "1. it&apos;s &amp; crashes",
            "BROKEN: agreement",
            "LEADING 1",
        ] {
            assert!(svg.contains(expected), "{expected}");
        }
        assert_eq!(
            svg.matches("LEADING 1").count(),
            1,
            "a label is drawn only where it changes"
        );
        assert_eq!(svg.matches("<text").count(), svg.matches("</text>").count());
    }

    /// Draws three lanes and a message from the first to the last, sent in row 0.
    fn three(number: u64, undelivered: Vec<Sent>) -> String {
        let row = |number, arrow| Row {
            number,
            clock: Some(format!("12:00:0{}", number % 10)),
            text: String::new(),
            states: vec![state(LaneRole::Idle, ""); 3],
            marks: Vec::new(),
            arrow,
        };
        let arrow = Arrow {
            from: 0,
            since: Some(0),
            to: 2,
            label: "Ack 7".to_owned(),
        };
        let diagram = Diagram {
            title: String::new(),
            lanes: ["a", "b", "c"].map(str::to_owned).into(),
            rows: vec![row(0, None), row(number, Some(arrow))],
            undelivered,
            violation: None,
        };
        diagram.draw()
    }

    #[test]
    fn arrow_has_a_label_and_arcs_over_other_lanes() {
        let svg = three(1, Vec::new());
        assert_eq!(svg.matches("a7 7 0 0 1 14 0").count(), 1, "{svg}");
        assert!(
            svg.contains(">Ack 7</text>") && svg.contains(">12:00:01 1.</text>"),
            "{svg}"
        );
        assert!(!svg.contains("without a visible effect") && !svg.contains("stroke-dasharray"));
    }

    #[test]
    fn draws_omitted_steps_and_lost_messages() {
        assert!(three(5, Vec::new()).contains("4 steps without a visible effect"));
        let lost = |to| Sent {
            from: 0,
            since: 0,
            to,
            label: format!("Commit {to}"),
        };
        let svg = three(1, vec![lost(1), lost(2)]);
        assert_eq!(svg.matches("stroke-dasharray").count(), 2);
        assert!(svg.contains(">Commit 1</text>") && svg.contains(">Commit 2</text>"));
        assert_eq!(svg.matches("a7 7").count(), 2, "one of them passes a lane");
    }

    #[test]
    fn wraps_text_and_splits_long_words() {
        let lines = lines_of("one two three fourteen-letters", 9);
        assert_eq!(lines, ["one two", "three", "fourteen-", "letters"]);
    }
}
