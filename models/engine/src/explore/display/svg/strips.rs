//! Draws a sequence diagram as one strip per step, which the web page shows beside its list of
//! steps.
//!
//! Horizontal positions are percentages, so a strip fits any width without shrinking its text.
//! Vertical lines extend far beyond the strip, and the page clips them to the height of the step.
//! The classes are defined in `page/style.css`.

use super::{Diagram, LaneRole, Mark, RAIL_SPACING_PX, Rail, escape};
use std::fmt::Write as _;

/// The distance by which vertical lines extend above and below a strip.
const OVERHANG_PX: isize = 1000;
/// The position of the arrow and the marks.
const EVENT_Y_PX: isize = 18;
/// The height of a lane's label or of a lost message.
const LINE_HEIGHT_PX: isize = 15;
/// The number of rails that fit beside a lane. Further rails share the outermost position.
const MAX_SLOTS: usize = 4;

impl Diagram {
    /// Returns an SVG element for each row, with the number of its step.
    pub fn strips(&self) -> Vec<(u64, String)> {
        let rails = Rail::all(self);
        let rows = self.rows.iter().enumerate();
        rows.map(|(index, row)| (row.number, self.strip(index, &rails)))
            .collect()
    }

    fn strip(&self, index: usize, rails: &[Rail]) -> String {
        let row = &self.rows[index];
        let mut svg = String::new();
        let previous = index.checked_sub(1).map(|before| &self.rows[before]);
        for (lane, state) in row.states.iter().enumerate() {
            let before = previous.map(|row| (row.states[lane].kind, -OVERHANG_PX));
            for (kind, end) in before.into_iter().chain([(state.kind, OVERHANG_PX)]) {
                svg += &self.vertical(lane, 0, (EVENT_Y_PX, end), class_of(kind));
            }
        }
        for rail in rails {
            if (rail.since..=rail.until).contains(&index) {
                let end = |row, beyond| if row == index { EVENT_Y_PX } else { beyond };
                let ends = (end(rail.since, -OVERHANG_PX), end(rail.until, OVERHANG_PX));
                svg += &self.vertical(rail.lane, offset(rail), ends, "rail");
            }
            if rail.since == index {
                let start = format!("<path class='rail' d='M0 0h{}'/>", offset(rail));
                svg += &self.at(rail.lane, EVENT_Y_PX, &start);
            }
        }
        if let Some(arrow) = &row.arrow {
            let rail = rails.iter().find(|rail| rail.carries(arrow));
            let lanes = (arrow.from, arrow.to);
            svg += &self.message(
                lanes,
                rail.map_or(0, offset),
                EVENT_Y_PX,
                &arrow.label,
                false,
            );
        }
        for (lane, mark) in &row.marks {
            let shape = match mark {
                Mark::Step => "<circle class='mark' r='3.5'/>",
                Mark::Fault => "<path class='fault' d='M-5 -5l10 10m0 -10l-10 10'/>",
                Mark::Timeout => "<g class='timeout'><circle r='6'/><path d='M0 -4v4h3'/></g>",
            };
            svg += &self.at(*lane, EVENT_Y_PX, shape);
        }
        let mut y = EVENT_Y_PX;
        for lane in 0..self.lanes.len() {
            if let Some(label) = self.changed(index, lane) {
                // Each label has a line of its own, because it can be wider than its lane. The
                // labels of the outer lanes extend inwards.
                y += LINE_HEIGHT_PX;
                let (anchor, dx) = match lane {
                    0 => ("start", -16),
                    _ if lane + 1 == self.lanes.len() => ("end", 16),
                    _ => ("middle", 0),
                };
                let label = escape(label);
                let text = format!("<text x='{dx}' text-anchor='{anchor}'>{label}</text>");
                svg += &self.at(lane, y, &text);
            }
        }
        for lost in self.lost_in(index) {
            y += LINE_HEIGHT_PX + 4;
            svg += &self.message((lost.from, lost.to), 0, y, &lost.label, true);
        }
        let height = y + 8;
        format!("<svg class='strip' height='{height}' aria-hidden='true'>{svg}</svg>")
    }

    /// Returns the horizontal position of a lane, in percent.
    fn percent(&self, lane: usize) -> f64 {
        (lane as f64 + 0.5) * 100.0 / self.lanes.len() as f64
    }

    /// Moves the origin of `shapes` to a point on a lane.
    fn at(&self, lane: usize, y: isize, shapes: &str) -> String {
        format!("<svg x='{:.1}%' y='{y}'>{shapes}</svg>", self.percent(lane))
    }

    fn vertical(&self, lane: usize, x: isize, (from, to): (isize, isize), class: &str) -> String {
        self.at(
            lane,
            0,
            &format!("<path class='{class}' d='M{x} {from}V{to}'/>"),
        )
    }

    /// Draws a message that starts `shift` pixels beside its sender. A lost message ends in a cross
    /// before its destination.
    fn message(
        &self,
        lanes: (usize, usize),
        shift: isize,
        y: isize,
        label: &str,
        is_lost: bool,
    ) -> String {
        let from = self.percent(lanes.0);
        let to = self.percent(lanes.1);
        let sign = if to > from { 1 } else { -1 };
        let (class, head) = if is_lost {
            ("lost", format!("M{} -4l8 8m0 -8l-8 8", -12 * sign - 4))
        } else {
            ("arrow", format!("M{} 0l{} -4v8z", -3 * sign, -8 * sign))
        };
        // The line of a shifted message overshoots its destination, so clip it there.
        let left = from.min(to);
        let width = (to - from).abs();
        let mut svg = format!("<g class='{class}'>");
        let _ = write!(
            svg,
            "<svg class='clip' x='{left:.1}%' width='{width:.1}%'>\
             <line x1='0' x2='100%' y1='{y}' y2='{y}' transform='translate({shift})'/></svg>\
             <text x='{:.1}%' y='{}' text-anchor='middle'>{}</text>",
            f64::midpoint(from, to),
            y - 5,
            escape(label),
        );
        svg + &self.at(lanes.1, y, &format!("<path d='{head}'/>")) + "</g>"
    }
}

/// Returns the horizontal distance from a lane to its rail, in pixels.
fn offset(rail: &Rail) -> isize {
    let distance = (rail.slot.min(MAX_SLOTS) * RAIL_SPACING_PX).cast_signed();
    if rail.to_right { distance } else { -distance }
}

fn class_of(role: LaneRole) -> &'static str {
    match role {
        LaneRole::Down => "lane-down",
        LaneRole::Idle => "lane-idle",
        LaneRole::Follows => "lane-follows",
        LaneRole::Leads => "lane-leads",
    }
}
