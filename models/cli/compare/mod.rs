//! `check compare`: the guarantees, weaknesses and costs of Zab and the other protocols.
//!
//! Every table entry comes from a search or a measurement in this run.
//!
//! Spec: `spec/consensus.md`.

mod zab;

use console::{errln, outln};
use display::conclusion::{Conclusion, Verdict};
use display::style::wrapped;
use display::table;
use explore::run::{Run, interrupted};
use protocols::claims::Found;
use protocols::cost::Cost;
use protocols::protocol::PropertyKind;
use protocols::{self, claims};
use search::engine::{End, Limits};
use serde_json::{Value, json};

/// The results for one protocol.
struct Row {
    name: &'static str,
    bounds: String,
    /// The status of each entry of [`PROPERTIES`].
    verdicts: Vec<Status>,
    /// The ids of the known weaknesses.
    weaknesses: Vec<String>,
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
    for kind in protocols::ALL.iter() {
        let info = &kind.info;
        let bounds = info.bounds[0];
        errln!("{} {bounds}", info.name);
        let exploration = kind.runs(Some(bounds)).swap_remove(0);
        let run = exploration.run(limits);
        let claimed = kind.claims(None);
        let found = claims::try_all(&claimed, limits);
        let invariants = &kind.invariants;
        let of = |term| {
            invariants
                .iter()
                .filter(move |i| i.category == term)
                .map(|i| i.id)
        };
        let (first, next) = (kind.cost)();
        let verdict = |(term, _): &(PropertyKind, _)| {
            let ids: Vec<_> = of(*term).collect();
            verdict(
                &ids,
                &run,
                found
                    .iter()
                    .filter(|f| f.claimed.property.category == *term),
            )
        };
        rows.push(Row {
            name: info.name,
            bounds: bounds.to_string(),
            verdicts: PROPERTIES.iter().map(verdict).collect(),
            weaknesses: found
                .iter()
                .map(|found| found.claimed.property.id.to_owned())
                .collect(),
            first,
            next,
            durable: info.durable,
        });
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

fn verdict<'a>(
    ids: &[&'static str],
    run: &Run,
    mut claims: impl Iterator<Item = &'a Found<'a>> + Clone,
) -> Status {
    let has_weakness = claims.clone().count() > 0;
    let weakness_is_missing = claims
        .clone()
        .any(|claim| claim.outcome.end == End::Complete);
    if ids.iter().any(|id| run.found(id)) || weakness_is_missing {
        Status::Violated
    } else if run.outcome.end != End::Complete || !claims.all(Found::as_claimed) {
        Status::Incomplete
    } else if has_weakness {
        Status::InPart
    } else if ids.is_empty() {
        Status::NotApplicable
    } else {
        Status::Holds
    }
}

fn of_zab(limits: Limits) -> Row {
    errln!("{}", zab::NAME);
    let run = zab::exploration().run(limits);
    let (first, next) = zab::measure();
    let tolerates_minority = zab::commits_without(1);
    let blocks = !zab::commits_without(2);
    let verdict = |(term, _): &(PropertyKind, _)| match zab::PROPERTIES
        .iter()
        .find(|(known, _)| known == term)
    {
        Some((_, ids)) => verdict(ids, &run, std::iter::empty()),
        None if tolerates_minority && blocks => Status::InPart,
        None => Status::Violated,
    };
    Row {
        name: zab::NAME,
        bounds: run.bounds.clone(),
        verdicts: PROPERTIES.iter().map(verdict).collect(),
        weaknesses: blocks
            .then(|| "majority_down".to_owned())
            .into_iter()
            .collect(),
        first,
        next,
        durable: zab::DURABLE,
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
    let header: Vec<_> = ["protocol"]
        .into_iter()
        .chain(PROPERTIES.map(|(_, label)| label))
        .collect();
    let mut holds = table::table_of(&header);
    let mut weaknesses = table::table_of(&["protocol", "known weaknesses"]);
    let mut costs = table::table_of(&[
        "protocol", "messages", "delays", "saves", "next:", "messages", "delays", "saves",
    ]);
    for row in rows {
        let labels = row.verdicts.iter().map(|verdict| verdict.label());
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
    outln!(
        "\n{}\n\nin part: the property fails in the following known cases (see check list claims):\n",
        holds.trim_fmt()
    );
    outln!("{}\n", weaknesses.trim_fmt());
    outln!(
        "Cost of the first command, and of the next one under the same leader, without faults:\n"
    );
    outln!("{}\n", costs.trim_fmt());
    outln!(
        "messages: all messages between servers; delays: sequential messages until the response;\n\
 saves: the number of waits for a disk.\n\nDurable state:\n"
    );
    for row in rows {
        outln!("{}", wrapped(&format!("{}: ", row.name), 4, row.durable));
    }
    outln!();
}

fn conclusion(rows: &[Row]) -> Conclusion {
    let any = |status| rows.iter().any(|row| row.verdicts.contains(&status));
    if any(Status::Violated) {
        Conclusion::new(
            Verdict::Failed,
            "a property is violated or a known weakness was not found",
        )
    } else if any(Status::Incomplete) {
        Conclusion::new(Verdict::Incomplete, "a search stopped early")
    } else {
        Conclusion::new(
            Verdict::Passed,
            "every invariant holds within the bounds, and every known weakness was found",
        )
    }
}

fn json(rows: &[Row], conclusion: &Conclusion) -> Value {
    let cost = |cost: Cost| json!({ "messages": cost.messages, "delays": cost.delays, "saves": cost.saves });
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
            "first": cost(row.first),
            "next": row.next.map(cost),
            "durable": row.durable,
        })
    });
    crate::report::json::report(
        "compare",
        conclusion,
        json!({ "protocols": Value::from_iter(rows) }),
    )
}
