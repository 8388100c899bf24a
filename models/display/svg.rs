//! Draws sequence diagrams as SVG.
//!
//! Time runs downwards. Each step is described at the left, and each server and client has a
//! vertical lane. The layout reserves space for every label, so labels never overlap. All
//! coordinates are in pixels.

use std::fmt::Write as _;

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
    pub undelivered: Vec<Undelivered>,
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

/// A message that is never delivered.
#[derive(Debug, PartialEq, Eq)]
pub struct Undelivered {
    /// The sender's lane.
    pub from: usize,
    /// The row in which the message was sent.
    pub since: usize,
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
/// The distance between a lane and its first rail, and between two rails.
const RAIL_SPACING_PX: usize = 6;
/// The height of the gap that marks omitted steps.
const OMITTED_HEIGHT_PX: usize = 30;
/// The maximum line length of a step's description.
const MAX_TEXT_CHARS: usize = 80;
/// The indentation of the continuation lines of a step's description.
const INDENT_CHARS: usize = 3;

impl Diagram {
    /// Returns the diagram as an SVG document.
    pub fn draw(&self) -> String {
        let numbered = self.rows.iter().map(|row| {
            let clock = row.clock.as_ref().map(|clock| format!("{clock} "));
            format!("{}{}. {}", clock.unwrap_or_default(), row.number, row.text)
        });
        let texts: Vec<_> = numbered
            .map(|text| lines_of(&text, MAX_TEXT_CHARS))
            .collect();
        let chars = texts.iter().flatten().map(|line| line.chars().count());
        let rails = Rails::of(self);
        let left =
            MARGIN_PX + (chars.max().unwrap_or(0) + INDENT_CHARS) * CHAR_WIDTH_PX + 2 * GAP_PX;
        let labels = self.rows.iter().flat_map(|row| &row.states);
        let labels = labels.map(|state| state.label.chars().count() * CHAR_WIDTH_PX);
        let lane = LANE_WIDTH_PX.max(labels.max().unwrap_or(0) + 2 * GAP_PX)
            + rails.widest() * RAIL_SPACING_PX;
        let width = left + lane * self.lanes.len() + MARGIN_PX;
        let (rows, end) = self.layout(&texts);
        let violation = self.violation.as_deref().map(|violation| {
            let chars = (width - 2 * MARGIN_PX - 2 * GAP_PX) / CHAR_WIDTH_PX;
            lines_of(&format!("BROKEN: {violation}"), chars)
        });
        let box_height = |lines: &Vec<String>| lines.len() * LINE_HEIGHT_PX + 3 * GAP_PX;
        let height = end + violation.as_ref().map_or(GAP_PX, box_height);
        let mut pen = Pen {
            svg: String::new(),
            left,
            lane,
            rows,
            end,
            rails,
        };
        pen.begin(width, height, &self.title);
        pen.lanes(self);
        for (number, row) in self.rows.iter().enumerate() {
            row.arrow.iter().for_each(|arrow| pen.arrow(arrow, number));
        }
        self.undelivered
            .iter()
            .for_each(|lost| pen.undelivered(lost));
        for (row, lines) in texts.iter().enumerate() {
            pen.row(&self.rows[row], row, lines);
        }
        pen.changes(self);
        if let Some(lines) = violation {
            pen.violation(&lines, width);
        }
        pen.svg.push_str("</svg>\n");
        pen.svg
    }

    /// Returns the layout of each row and the y coordinate at which the last row ends.
    ///
    /// A row has separate lines for its arrow, its lane labels and each lost message, so that they
    /// do not overlap.
    fn layout(&self, texts: &[Vec<String>]) -> (Vec<RowLayout>, usize) {
        let mut rows = Vec::new();
        let mut y = TOP_PX;
        for (row, text) in texts.iter().enumerate() {
            if self.omitted(row) > 0 {
                y += OMITTED_HEIGHT_PX;
            }
            if self.rows[row].arrow.is_some() {
                y += LABEL_HEIGHT_PX;
            }
            let changes = (0..self.lanes.len()).any(|lane| self.changed(row, lane).is_some());
            let label = y + if changes { LINE_HEIGHT_PX } else { 0 };
            let lost = self.undelivered.iter().filter(|lost| lost.since == row);
            let mut lines = label;
            let lost = lost.map(|lost| {
                lines += LABEL_HEIGHT_PX + GAP_PX / 2;
                (lost.from, lost.to, lines)
            });
            let lost = lost.collect();
            rows.push(RowLayout { y, lost });
            y = lines.max(y + (text.len() - 1) * LINE_HEIGHT_PX) + LINE_HEIGHT_PX + GAP_PX / 2;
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
}

/// The vertical layout of a row.
struct RowLayout {
    y: usize,
    /// The sender's lane, the destination's lane and the y coordinate of each lost message.
    lost: Vec<(usize, usize, usize)>,
}

/// The rails of a diagram.
///
/// A rail is a vertical line beside the sender's lane, on the side of the destination. It carries
/// the messages sent in one row until the last of them is delivered. Rails that overlap in time are
/// drawn next to each other.
struct Rails(Vec<Rail>);

struct Rail {
    lane: usize,
    to_right: bool,
    since: usize,
    until: usize,
    /// The position beside the lane, starting at 1.
    slot: usize,
}

impl Rails {
    fn of(diagram: &Diagram) -> Self {
        let mut rails: Vec<Rail> = Vec::new();
        for (row, arrow) in diagram.rows.iter().enumerate() {
            let Some(Arrow {
                from, since, to, ..
            }) = &arrow.arrow
            else {
                continue;
            };
            let Some(since) = since.filter(|since| *since < row) else {
                continue;
            };
            let to_right = to > from;
            let same = |rail: &&mut Rail| {
                (rail.lane, rail.to_right, rail.since) == (*from, to_right, since)
            };
            match rails.iter_mut().find(same) {
                Some(rail) => rail.until = row,
                None => rails.push(Rail {
                    lane: *from,
                    to_right,
                    since,
                    until: row,
                    slot: 0,
                }),
            }
        }
        rails.sort_by_key(|rail| rail.since);
        for number in 0..rails.len() {
            let (before, rest) = rails.split_at_mut(number);
            let own = &mut rest[0];
            let beside = |rail: &&Rail| {
                (rail.lane, rail.to_right) == (own.lane, own.to_right) && rail.until > own.since
            };
            let taken: Vec<_> = before.iter().filter(beside).map(|rail| rail.slot).collect();
            own.slot = (1..).find(|slot| !taken.contains(slot)).unwrap_or(1);
        }
        Self(rails)
    }

    /// Returns the maximum number of rails on the left plus the maximum number on the right.
    fn widest(&self) -> usize {
        let most = |to_right: bool| {
            let slots = self.0.iter().filter(|rail| rail.to_right == to_right);
            slots.map(|rail| rail.slot).max().unwrap_or(0)
        };
        most(true) + most(false)
    }

    /// Returns the maximum number of rails on the right of `lane`.
    fn right_of(&self, lane: usize) -> usize {
        let right = self
            .0
            .iter()
            .filter(|rail| rail.lane == lane && rail.to_right);
        right.map(|rail| rail.slot).max().unwrap_or(0)
    }

    fn slot(&self, lane: usize, to_right: bool, since: usize) -> usize {
        let same = |rail: &&Rail| (rail.lane, rail.to_right, rail.since) == (lane, to_right, since);
        self.0.iter().find(same).map_or(1, |rail| rail.slot)
    }
}

/// The SVG output and the layout that drawing needs.
struct Pen {
    svg: String,
    /// The x coordinate at which the lanes begin.
    left: usize,
    /// The distance between lanes.
    lane: usize,
    rows: Vec<RowLayout>,
    /// The y coordinate at which the lanes end.
    end: usize,
    rails: Rails,
}

impl Pen {
    fn begin(&mut self, width: usize, height: usize, title: &str) {
        let title = escape(title);
        // In a narrow container the diagram shrinks, but only as far as it stays legible.
        let least = width / 4 * 3;
        let _ = write!(
            self.svg,
            "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' \
             viewBox='0 0 {width} {height}' \
             style='max-width:100%;min-width:{least}px;height:auto' font-family='monospace' font-size='11.5'>\
             <defs><marker id='arrow' viewBox='0 0 10 10' refX='10' refY='5' markerWidth='7' \
             markerHeight='7' orient='auto'><path d='M0 0L10 5L0 10z' fill='#2c6cb0'/></marker></defs>\
             <rect width='{width}' height='{height}' fill='#ffffff'/>\
             <text x='{MARGIN_PX}' y='24' font-weight='bold' font-size='14' fill='#222'>{title}</text>"
        );
    }

    fn x(&self, lane: usize) -> usize {
        self.left + lane * self.lane + GAP_PX
    }

    fn lanes(&mut self, diagram: &Diagram) {
        for (lane, name) in diagram.lanes.iter().enumerate() {
            let (x, name) = (self.x(lane), escape(name));
            let _ = write!(
                self.svg,
                "<text x='{x}' y='{}' text-anchor='middle' font-weight='bold' fill='#222'>{name}\
                 </text>",
                TOP_PX - 22
            );
            for (row, state) in diagram.rows.iter().enumerate() {
                let y1 = self.rows[row].y;
                let y2 = self.rows.get(row + 1).map_or(self.end, |next| next.y);
                let style = match state.states[lane].kind {
                    LaneRole::Down => "stroke='#c0392b' stroke-dasharray='1 6'",
                    LaneRole::Idle => "stroke='#999'",
                    LaneRole::Follows => "stroke='#7fb2e5' stroke-width='3'",
                    LaneRole::Leads => "stroke='#e08e0b' stroke-width='5'",
                };
                let _ = write!(
                    self.svg,
                    "<line x1='{x}' y1='{y1}' x2='{x}' y2='{y2}' {style}/>"
                );
            }
        }
        for row in 0..diagram.rows.len() {
            let omitted = diagram.omitted(row);
            if omitted > 0 {
                self.gap(row, omitted, diagram);
            }
        }
    }

    /// Draws a break in every lane where steps are omitted.
    fn gap(&mut self, row: usize, omitted: u64, diagram: &Diagram) {
        let above = if diagram.rows[row].arrow.is_some() {
            LABEL_HEIGHT_PX
        } else {
            0
        };
        let y = self.rows[row].y - above - OMITTED_HEIGHT_PX / 2 - 6;
        let steps = if omitted == 1 { "step" } else { "steps" };
        let text = format!("⋮ {omitted} {steps} without a visible effect");
        self.text(MARGIN_PX, y + 4, "#888", &text);
        for lane in 0..diagram.lanes.len() {
            let x = self.x(lane) - 6;
            let _ = write!(
                self.svg,
                "<path d='M{x} {}l12 -5v7l-12 5z' fill='#fff'/>\
                 <path d='M{x} {}l12 -5m0 7l-12 5' fill='none' stroke='#888'/>",
                y + 1,
                y + 1
            );
        }
    }

    /// Draws a message: down its rail to the row of delivery, then across to the receiver.
    fn arrow(&mut self, arrow: &Arrow, row: usize) {
        let Arrow {
            from,
            since,
            to,
            label,
        } = arrow;
        let (x, y) = (self.x(*from), self.rows[row].y);
        let to_right = to > from;
        let side = if to_right { 1 } else { -1 };
        let start = match since {
            Some(since) if *since < row => {
                let beside = (self.rails.slot(*from, to_right, *since) * RAIL_SPACING_PX) as i64;
                let (x, top) = (x as i64, self.rows[*since].y);
                let down = y - top - 8;
                format!("M{x} {top}l{} 4v{down}q0 4 {} 4", side * beside, side * 4)
            }
            _ => format!("M{x} {y}"),
        };
        if since.is_none() {
            // The message was sent before the first row.
            let _ = write!(
                self.svg,
                "<circle cx='{x}' cy='{y}' r='3' fill='#fff' stroke='#2c6cb0'/>"
            );
        }
        let line = start + &self.across(*from, *to, 5);
        let _ = write!(
            self.svg,
            "<path d='{line}' fill='none' stroke='#2c6cb0' marker-end='url(#arrow)'/>"
        );
        self.label(*from, to_right, y, "#2c6cb0", label);
    }

    /// Draws a lost message as a dashed line that ends before its destination.
    fn undelivered(&mut self, lost: &Undelivered) {
        let Undelivered {
            from,
            since,
            to,
            label,
        } = lost;
        let mut lines = self.rows[*since].lost.iter();
        let Some(&(_, _, y)) = lines.find(|(a, b, _)| (a, b) == (from, to)) else {
            return;
        };
        let line = format!("M{} {y}{}", self.x(*from), self.across(*from, *to, 26));
        let end = if to > from {
            self.x(*to) - 26
        } else {
            self.x(*to) + 26
        };
        let _ = write!(
            self.svg,
            "<path d='{line}' fill='none' stroke='#c0392b' stroke-dasharray='5 4'/>\
             <path d='M{} {}l8 8m0 -8l-8 8' stroke='#c0392b' stroke-width='2'/>",
            end - 4,
            y - 4
        );
        self.label(*from, to > from, y, "#c0392b", label);
    }

    /// Returns the horizontal part of an arrow's path, which ends `distance` before the
    /// destination. The path arcs over the lanes in between.
    fn across(&self, from: usize, to: usize, distance: usize) -> String {
        let mut line = String::new();
        let between: Vec<_> = if to > from {
            (from + 1..to).collect()
        } else {
            (to + 1..from).rev().collect()
        };
        for lane in between {
            let x = self.x(lane);
            let _ = if to > from {
                write!(line, "H{}a7 7 0 0 1 14 0", x - 7)
            } else {
                write!(line, "H{}a7 7 0 0 0 -14 0", x + 7)
            };
        }
        let x = self.x(to);
        let end = if to > from {
            x - distance
        } else {
            x + distance
        };
        let _ = write!(line, "H{end}");
        line
    }

    /// Draws the label of a message above its line, next to the sender.
    fn label(&mut self, from: usize, to_right: bool, y: usize, colour: &str, label: &str) {
        let x = if to_right {
            self.x(from) + self.lane / 2
        } else {
            self.x(from) - self.lane / 2
        };
        let label = escape(label);
        let _ = write!(
            self.svg,
            "<text x='{x}' y='{}' text-anchor='middle' font-size='10.5' fill='{colour}'>{label}</text>",
            y - 4
        );
    }

    fn row(&mut self, row: &Row, number: usize, lines: &[String]) {
        let y = self.rows[number].y;
        let fault = row.marks.iter().any(|(_, mark)| *mark == Mark::Fault);
        let colour = if fault { "#c0392b" } else { "#222" };
        for (line, text) in lines.iter().enumerate() {
            let x = MARGIN_PX
                + if line == 0 {
                    0
                } else {
                    INDENT_CHARS * CHAR_WIDTH_PX
                };
            self.text(x, y + 4 + line * LINE_HEIGHT_PX, colour, text);
        }
        for (lane, mark) in &row.marks {
            let x = self.x(*lane);
            let _ = match mark {
                Mark::Step => write!(self.svg, "<circle cx='{x}' cy='{y}' r='4' fill='#222'/>"),
                Mark::Fault => write!(
                    self.svg,
                    "<path d='M{} {}l12 12m0 -12l-12 12' stroke='#c0392b' stroke-width='3'/>",
                    x - 6,
                    y - 6
                ),
                Mark::Timeout => write!(
                    self.svg,
                    "<circle cx='{x}' cy='{y}' r='7' fill='#fff' stroke='#8e44ad' stroke-width='2'/>\
                     <path d='M{x} {}v4h4' fill='none' stroke='#8e44ad' stroke-width='1.5'/>",
                    y - 4
                ),
            };
        }
    }

    /// Draws each lane's label in the rows where it changes, below the row's arrow.
    fn changes(&mut self, diagram: &Diagram) {
        for lane in 0..diagram.lanes.len() {
            let x = self.x(lane) + self.rails.right_of(lane) * RAIL_SPACING_PX + 8;
            for row in 0..diagram.rows.len() {
                if let Some(label) = diagram.changed(row, lane) {
                    let y = self.rows[row].y + LINE_HEIGHT_PX;
                    self.text(x, y, "#7a5200", label);
                }
            }
        }
    }

    fn violation(&mut self, lines: &[String], width: usize) {
        let (y, height) = (self.end, lines.len() * LINE_HEIGHT_PX + GAP_PX);
        let _ = write!(
            self.svg,
            "<rect x='{MARGIN_PX}' y='{y}' width='{}' height='{height}' rx='4' fill='#fdecea' \
             stroke='#c0392b'/>",
            width - 2 * MARGIN_PX
        );
        for (line, text) in lines.iter().enumerate() {
            let y = y + GAP_PX / 2 + 12 + line * LINE_HEIGHT_PX;
            let (x, text) = (MARGIN_PX + GAP_PX, escape(text));
            let _ = write!(
                self.svg,
                "<text x='{x}' y='{y}' fill='#a02a1c'>{text}</text>"
            );
        }
    }

    fn text(&mut self, x: usize, y: usize, colour: &str, text: &str) {
        let text = escape(text);
        let _ = write!(
            self.svg,
            "<text x='{x}' y='{y}' fill='{colour}'>{text}</text>"
        );
    }
}

/// Wraps `text` at spaces into lines of at most `chars` characters. Splits longer words.
fn lines_of(text: &str, chars: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let mut rest: Vec<char> = word.chars().collect();
        while !rest.is_empty() {
            let line = lines.last_mut().expect("the first line is there");
            let used = line.chars().count();
            let space = usize::from(used > 0);
            if used + space + rest.len() <= chars {
                line.extend(std::iter::repeat_n(' ', space));
                line.extend(rest.drain(..));
            } else if used > 0 {
                lines.push(String::new());
            } else {
                line.extend(rest.drain(..chars.min(rest.len())));
            }
        }
    }
    lines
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
    fn three(number: u64, undelivered: Vec<Undelivered>) -> String {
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
        let lost = |to| Undelivered {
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
