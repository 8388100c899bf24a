//! The short report of `check` without a subcommand: one row per model, then the scope of the
//! verdict.

use explore::display::style::wrapped;
use explore::display::table::{StreamingTable, grouped, number_column, seconds, text_column};
use explore::run::Run;
use explore::summary;
use search::engine::End;

/// The text above the table.
pub const INTRODUCTION: &str = "\
Searching every reachable state of small ensembles. The Zab and service models run the same protocol
code as the server.
";

/// Returns the subject of a model that runs production code.
fn subject(model: &str) -> Option<&'static str> {
    crate::registry::find(model).ok()?.description.subject
}

/// Returns the layout of the table.
pub fn table() -> StreamingTable {
    let columns = vec![
        text_column("model", 14),
        text_column("subject", 40),
        number_column("searches", 8),
        number_column("states", 10),
        number_column("time", 7),
        text_column("result", 11),
    ];
    StreamingTable::new(columns, 1)
}

/// Returns the cells for the searches of one model. `runs` must not be empty, and `planned` is the
/// number of searches that should have run.
pub fn row(runs: &[Run], planned: usize) -> [String; 6] {
    let outcomes = || runs.iter().map(|run| &run.outcome);
    let result = match outcomes().rfind(|outcome| outcome.end != End::Complete) {
        Some(outcome) => summary::end_label(outcome.end),
        None if runs.len() < planned => summary::end_label(End::Stopped),
        None => "ok",
    };
    [
        runs[0].name.to_owned(),
        subject(runs[0].name)
            .unwrap_or("teaching model, for comparison")
            .to_owned(),
        runs.len().to_string(),
        grouped(outcomes().map(|outcome| outcome.distinct).sum()),
        seconds(outcomes().map(|outcome| outcome.elapsed).sum()),
        result.to_owned(),
    ]
}

/// Describes the bounds and the assumptions under which the verdict for `runs` holds.
pub fn scope(runs: &[Run]) -> String {
    let models = runs.chunk_by(|run, next| run.name == next.name);
    let largest = models
        .filter_map(|runs| runs.iter().max_by_key(|run| run.outcome.distinct))
        .filter(|run| subject(run.name).is_some())
        .map(|run| format!("  {:<10} {}\n", run.name, run.bounds));
    let assumptions = format!(
        "messages can be lost, duplicated, delayed and reordered, but not forged. Most replica \
         scenarios deliver some of them promptly. Servers fail by crashing, and data that a disk \
         has reported as durable survives a crash. The models do not include the network \
         transport or real clocks. A hash collision hides a state with probability {:.0e}. See \
         spec/protocol/assumptions.md.",
        summary::collision_probability(runs)
    );
    let closest = runs.iter().find(|run| run.name == "production");
    let differences = closest.and_then(|run| run.remark.as_ref()).map(|remark| {
        let text = format!("{remark} For the other models of Zab, add --verbose.");
        wrapped("", 2, &text) + "\n\n"
    });
    format!(
        "Bounds of the largest search of each model. The numbers are (servers, writes, timeouts, \
         crashes),\nfor service and replica (servers),\n\
         for disk (devices, writes, crashes), and for mixed (elections, writes, crashes):\n{}\n{}{}\n",
        largest.collect::<String>(),
        differences.unwrap_or_default(),
        wrapped("Assumptions: ", 2, &assumptions)
    )
}
