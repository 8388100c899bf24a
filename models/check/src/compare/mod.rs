//! `check compare`: the guarantees, weaknesses and costs of Zab and the other protocols.
//!
//! Every table entry comes from a search or a measurement in this run.
//!
//! Spec: `spec/introduction/consensus.md`.

mod zab;

use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::display::style::wrapped;
use keepright_engine::explore::display::table;
use keepright_engine::explore::run::{Run, interrupted};
use keepright_engine::search::engine::{End, Limits};
use keepright_platform::{errln, outln};
use keepright_protocols::claims::{self, Found};
use keepright_protocols::cost::Cost;
use keepright_protocols::kind::Kind;
use keepright_protocols::protocol::PropertyKind;
use serde_json::{Value, json};

/// The results for one protocol.
struct Row {
    name: &'static str,
    bounds: String,
    /// The status of each entry of [`PROPERTIES`].
    verdicts: [Status; PROPERTIES.len()],
    /// The ids of the known weaknesses.
    weaknesses: Vec<&'static str>,
    first: Cost,
    next: Option<Cost>,
    durable: &'static str,
}

/// The result for one kind of property of one protocol.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    /// The invariants hold, and the protocol has no known weakness of this kind.
    Holds,
    /// The property holds only under some conditions, and a known weakness shows a case where it
    /// fails.
    InPart,
    /// The protocol has no property of this kind.
    NotApplicable,
    /// A search stopped early without an unexpected result.
    Incomplete,
    /// An invariant is violated, or a complete search did not find a known weakness.
    Violated,
}

const PROPERTIES: [(PropertyKind, &str); 5] = [
    (PropertyKind::Agreement, "agreement"),
    (PropertyKind::Validity, "validity"),
    (PropertyKind::Stability, "stability"),
    (PropertyKind::Leadership, "one leader"),
    (PropertyKind::Progress, "progress"),
];

/// Searches every protocol and prints the comparison. Returns `true` if all results are as
/// expected.
pub fn run(limits: Limits, as_json: bool) -> bool {
    let mut rows = Vec::new();
    for kind in keepright_protocols::ALL.iter() {
        rows.push(of_protocol(kind, limits));
        if interrupted() {
            Conclusion::new(Verdict::Incomplete, "interrupted").print();
            return false;
        }
    }
    rows.push(of_zab(limits));
    let conclusion = conclusion(&rows);
    if as_json {
        outln!("{:#}", json(&rows, &conclusion));
    } else {
        print(&rows);
        conclusion.print();
    }
    conclusion.is_passed()
}

fn of_protocol(kind: &Kind, limits: Limits) -> Row {
    let name = kind.info.name;
    let bounds = kind.info.bounds[0];
    errln!("{name} {bounds}");
    let run = kind.runs(Some(bounds))[0].run(limits, "");
    let claims = kind.claims(None);
    let found = claims::try_all(&claims, limits);
    let verdicts = PROPERTIES.map(|(category, _)| {
        let invariants = kind.invariants.iter().filter(|i| i.category == category);
        let ids: Vec<_> = invariants.map(|invariant| invariant.id).collect();
        let is_relevant = |found: &&Found<'_>| found.claimed.property.category == category;
        let ends = found.iter().filter(is_relevant).map(|f| f.outcome.end);
        status(&run, &ids, &ends.collect::<Vec<_>>())
    });
    let (first, next) = (kind.cost)();
    Row {
        name,
        bounds: run.bounds,
        verdicts,
        weaknesses: claims.iter().map(|claim| claim.property.id).collect(),
        first,
        next,
        durable: kind.info.durable,
    }
}

fn of_zab(limits: Limits) -> Row {
    errln!("{}", zab::NAME);
    let run = zab::exploration(&PROPERTIES.map(|(category, _)| category)).run(limits, "");
    let (first, next) = zab::measure();
    let needs_majority = !zab::commits_without(2);
    let verdicts = PROPERTIES.map(|(category, _)| match category {
        PropertyKind::Progress if needs_majority && zab::commits_without(1) => Status::InPart,
        PropertyKind::Progress => Status::Violated,
        _ => status(&run, zab::invariants(category), &[]),
    });
    Row {
        name: zab::NAME,
        bounds: run.bounds,
        verdicts,
        weaknesses: Vec::from_iter(needs_majority.then_some("majority_down")),
        first,
        next,
        durable: zab::DURABLE,
    }
}

/// Combines the results for the invariants `ids` and for the searches for known weaknesses.
fn status(run: &Run, ids: &[&'static str], claims: &[End]) -> Status {
    if run.outcome.has_panicked()
        || ids.iter().any(|id| run.found(id))
        || claims.contains(&End::Complete)
    {
        Status::Violated
    } else if run.outcome.end != End::Complete || claims.iter().any(|end| *end != End::Violation) {
        Status::Incomplete
    } else if !claims.is_empty() {
        Status::InPart
    } else if ids.is_empty() {
        Status::NotApplicable
    } else {
        Status::Holds
    }
}

impl Status {
    fn label(self) -> &'static str {
        match self {
            Self::Holds => "holds",
            Self::InPart => "in part",
            Self::NotApplicable => "-",
            Self::Incomplete => "incomplete",
            Self::Violated => "VIOLATED",
        }
    }
}

fn print(rows: &[Row]) {
    let mut header = vec!["protocol"];
    header.extend(PROPERTIES.map(|(_, label)| label));
    let mut holds = table::table_of(&header);
    let mut weaknesses = table::table_of(&["protocol", "known weaknesses"]);
    let mut costs = table::table_of(&[
        "protocol", "messages", "delays", "saves", "next:", "messages", "delays", "saves",
    ]);
    for row in rows {
        let labels = row.verdicts.map(Status::label);
        holds.add_row([row.name].into_iter().chain(labels));
        weaknesses.add_row([row.name, &row.weaknesses.join(", ")]);
        let mut cells = vec![row.name.to_owned()];
        for cost in [Some(row.first), row.next] {
            let counts = cost.map(|cost| [cost.messages, cost.delays, cost.saves]);
            cells.extend(counts.into_iter().flatten().map(|count| count.to_string()));
            cells.push(String::new());
        }
        cells.truncate(8);
        costs.add_row(cells);
    }
    table::align_right(&mut costs, 1..8);
    outln!("\n{}\n", holds.trim_fmt());
    outln!("in part: the property fails in the following known cases (see check list claims):\n");
    outln!("{}\n", weaknesses.trim_fmt());
    outln!("Cost of the first command, and of the next one under the same leader, without faults:");
    outln!("\n{}\n", costs.trim_fmt());
    outln!(
        "messages: all messages between servers; delays: sequential messages until the response;"
    );
    outln!("saves: the number of waits for a disk.\n\nDurable state:\n");
    for row in rows {
        outln!("{}", wrapped(&format!("{}: ", row.name), 4, row.durable));
    }
    outln!();
}

fn conclusion(rows: &[Row]) -> Conclusion {
    let any = |status| rows.iter().any(|row| row.verdicts.contains(&status));
    if any(Status::Violated) {
        let reason = "a property is violated or a known weakness was not found";
        Conclusion::new(Verdict::Failed, reason)
    } else if any(Status::Incomplete) {
        Conclusion::new(Verdict::Incomplete, "a search stopped early")
    } else {
        let reason = "every invariant holds within the bounds, and every known weakness was found";
        Conclusion::new(Verdict::Passed, reason)
    }
}

fn json(rows: &[Row], conclusion: &Conclusion) -> Value {
    let rows = rows.iter().map(|row| {
        let verdicts = PROPERTIES.iter().zip(&row.verdicts);
        let verdicts: serde_json::Map<_, _> = verdicts
            .map(|((_, name), verdict)| ((*name).to_owned(), json!(verdict.label())))
            .collect();
        json!({
            "name": row.name,
            "bounds": row.bounds,
            "verdicts": verdicts,
            "weaknesses": row.weaknesses,
            "first": row.first,
            "next": row.next,
            "durable": row.durable,
        })
    });
    let fields = json!({ "protocols": Value::from_iter(rows) });
    crate::report::json::report("compare", conclusion, fields)
}
