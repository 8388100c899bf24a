//! Records the data for `check-server explain` during a replay: the timeline, and a diagram of each
//! election.
//!
//! Individual steps are kept only while there is no leader, because nearly all steps occur in
//! normal operation.
//!
//! Spec: `spec/server/journal.md`.

use super::message::Detail;
use super::timeline::{StepInfo, Timeline};
use super::trace::Trace;
use keepright_types::ServerId;

/// The maximum number of leaderless periods that are drawn. `check-server replay --svg` can draw
/// the others.
const MAX_DIAGRAMS: usize = 12;

/// A period without a leader. Times are in nanoseconds since the Unix epoch.
pub struct LeaderlessPeriod {
    pub from: u64,
    pub to: u64,
    pub steps: (u64, u64),
    /// The sequence diagram of the period, as SVG.
    pub diagram: String,
}

/// The timeline of a run, and its first periods without a leader.
#[derive(Default)]
pub struct Recorder {
    pub timeline: Timeline,
    pub leaderless: Vec<LeaderlessPeriod>,
    /// The start of the leaderless period that is being recorded.
    since: u64,
}

impl Recorder {
    /// Records a step. Starts `trace` when the ensemble loses its leader, and ends it when there is
    /// a new one.
    pub fn on_step(
        &mut self,
        info: &StepInfo<'_>,
        trace: &mut Option<Trace>,
        servers: impl Iterator<Item = ServerId>,
    ) {
        self.timeline.on_step(info);
        match (&trace, self.timeline.has_leader()) {
            (None, false) if self.leaderless.len() < MAX_DIAGRAMS => {
                *trace = Some(Trace::new(servers, info.step + 1..=u64::MAX, Detail::Zxids));
                self.since = info.at;
            }
            (Some(kept), true) => {
                self.leaderless
                    .extend(kept.bounds().map(|steps| LeaderlessPeriod {
                        from: self.since,
                        to: info.at,
                        steps,
                        diagram: kept.svg(),
                    }));
                *trace = None;
            }
            _ => {}
        }
    }
}
