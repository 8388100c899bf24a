//! What there is to check, in words: `check list`.

use crate::bugs::{self, elsewhere};
use crate::zab::{catalogue, events};
use crate::{mutants, service, unbounded};
use display::style::wrapped;
use std::collections::BTreeSet;
use std::fmt::Write as _;

/// What there is to check.
pub fn text() -> String {
    let mut text = String::new();
    let mut model = |name: &str, about: &str, bounds: Vec<String>, invariants: Vec<&str>| {
        let _ = writeln!(text, "{}", wrapped(&format!("{name}: "), 4, about));
        // The bounds of one run stay together.
        let bounds = bounds.join(";~").replace(' ', "\u{a0}").replace('~', " ");
        let bounds = wrapped("  bounds: ", 4, &bounds).replace('\u{a0}', " ");
        let invariants = wrapped("  invariants: ", 4, &invariants.join(", "));
        let _ = writeln!(text, "{bounds}\n{invariants}\n");
    };
    for spec in catalogue::ALL {
        let bounds = spec.bounds.iter().map(ToString::to_string).collect();
        model(spec.setting.name, spec.about, bounds, spec.invariants());
    }
    let bounds = unbounded::BOUNDS.iter().map(ToString::to_string).collect();
    let ids = unbounded::invariants(unbounded::BOUNDS[0]);
    model(unbounded::NAME, unbounded::ABOUT, bounds, ids);
    let bounds = service::BOUNDS.iter().map(ToString::to_string).collect();
    let ids = service::invariants::ALL.iter().map(|i| i.id).collect();
    model(service::NAME, service::ABOUT, bounds, ids);
    for kind in protocols::ALL {
        let card = kind.info();
        let bounds = card.bounds.iter().map(ToString::to_string).collect();
        let ids = kind
            .invariants()
            .iter()
            .map(|invariant| invariant.id)
            .collect();
        model(card.name, card.about, bounds, ids);
    }
    let _ = writeln!(
        text,
        "in how many bounds of these models two kinds of events meet (columns as rows):\n{}",
        events::table()
    );
    let _ = writeln!(
        text,
        "known weaknesses of the other protocols, for --claim:"
    );
    for claimed in protocols::ALL.iter().flat_map(|kind| kind.claims(None)) {
        let protocols::claims::Property { id, prose, .. } = claimed.property;
        let _ = writeln!(text, "{}", wrapped(&format!("  {id}: "), 4, prose));
    }
    let _ = writeln!(text, "\nscenarios of {}:", service::NAME);
    for scenario in service::script::ALL {
        let line = wrapped(&format!("  {}: ", scenario.name), 4, scenario.about);
        let _ = writeln!(text, "{line}");
    }
    let all = mutants::everywhere();
    let names: BTreeSet<_> = all.map(|(name, _)| name).collect();
    let names: Vec<_> = names.into_iter().collect();
    let _ = writeln!(text, "\n{}\n", wrapped("mutants: ", 4, &names.join(", ")));
    let _ = writeln!(text, "bugs:");
    for bug in bugs::ALL {
        let line = wrapped(&format!("  {}: ", bug.name), 4, bug.title);
        let _ = writeln!(text, "{line}");
    }
    let _ = writeln!(text, "\nbugs of other systems:");
    for bugs in elsewhere::all().chunk_by(|one, next| one.system == next.system) {
        let names: Vec<_> = bugs.iter().map(|bug| bug.name.as_str()).collect();
        let line = wrapped(&format!("  {}: ", bugs[0].system), 4, &names.join(", "));
        let _ = writeln!(text, "{line}");
    }
    text
}
