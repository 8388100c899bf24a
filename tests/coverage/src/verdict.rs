//! Compares the unreached regions with the list in `unreached.toml`.

use crate::record::{Counts, Region};
use crate::source::{Branch, Source};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Code that no state of the default models reaches, and the reason.
#[derive(Debug, Deserialize)]
struct Exemption {
    reason: String,
    /// Each entry is `FILE`, `FILE FUNCTION` or `FILE FUNCTION: LINE`, where `LINE` is the text of
    /// the line in which the code starts.
    regions: Vec<String>,
}

/// The content of `unreached.toml`.
#[derive(Debug, Deserialize)]
pub struct Listed {
    unreached: Vec<Exemption>,
    #[serde(skip)]
    used: BTreeSet<String>,
}

impl Listed {
    pub fn read(path: &Path) -> Result<Self, String> {
        let text = fs::read_to_string(path).map_err(|e| format!("{}: {e}", path.display()))?;
        let listed: Self = toml::from_str(&text).map_err(|e| format!("{}: {e}", path.display()))?;
        match listed
            .unreached
            .iter()
            .find(|exemption| exemption.reason.trim().is_empty())
        {
            Some(exemption) => Err(format!(
                "{}: {:?} without a reason",
                path.display(),
                exemption.regions
            )),
            None => Ok(listed),
        }
    }

    /// Returns whether a region is listed, and marks the matching entries as used.
    fn is_listed(&mut self, found: &Unreached) -> bool {
        let Unreached {
            file,
            function,
            code,
            ..
        } = found;
        let names = [
            file.clone(),
            format!("{file} {function}"),
            format!("{file} {function}: {code}"),
        ];
        let regions = self
            .unreached
            .iter()
            .flat_map(|exemption| &exemption.regions);
        let fitting: Vec<_> = regions
            .filter(|region| names.contains(region))
            .cloned()
            .collect();
        self.used.extend(fitting.iter().cloned());
        !fitting.is_empty()
    }

    /// Returns the entries that matched no unreached region.
    fn unused(&self) -> impl Iterator<Item = &String> {
        let regions = self
            .unreached
            .iter()
            .flat_map(|exemption| &exemption.regions);
        regions.filter(|position| !self.used.contains(*position))
    }
}

/// A region that was not reached.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Unreached {
    file: String,
    line: usize,
    function: String,
    /// The text of the line in which the region starts.
    code: String,
    /// The label of the region in the report.
    what: &'static str,
}

/// Prints a line for each file and for each unreached region that is not listed. Returns
/// `Ok(false)` if there is such a region, or if a listed region is reached.
pub fn print(root: &Path, counts: &Counts, mut listed: Listed) -> Result<bool, String> {
    let mut unlisted = Vec::new();
    let mut listed_count = 0;
    println!(
        "\n{:<52}{:>8}{:>9}{:>9}",
        "file", "regions", "reached", "exempt"
    );
    for (file, regions) in counts {
        let text = fs::read_to_string(root.join(file)).map_err(|e| format!("{file}: {e}"))?;
        let source = Source::read(&text).map_err(|e| format!("{file}: {e}"))?;
        let reached = regions.iter().filter(|region| region.count > 0).count();
        let idle = regions.iter().filter(|region| region.count == 0);
        let exempt = idle.filter(|region| source.is_exempt(region)).count();
        println!("{file:<52}{:>8}{reached:>9}{exempt:>9}", regions.len());
        for found in unreached(file, &text, regions, &source) {
            if listed.is_listed(&found) {
                listed_count += 1
            } else {
                unlisted.push(found)
            }
        }
    }
    println!(
        "\nexempt: regions that belong to a mutant or only panic. Another {listed_count} unreached regions\n\
         are listed in tests/coverage/unreached.toml."
    );
    for found in &unlisted {
        let Unreached {
            file,
            line,
            function,
            code,
            what,
        } = found;
        println!("{what}: {file}:{line}\n    \"{file} {function}: {code}\"");
    }
    for position in listed.unused() {
        println!("LISTED, BUT REACHED OR REMOVED: {position}");
    }
    let unused = listed.unused().count();
    match (unlisted.len(), unused) {
        (0, 0) => {
            println!("PASSED: the default models reach every other branch")
        }
        (new, old) => println!(
            "FAILED: {new} regions are neither reached nor listed, and {old} entries are obsolete"
        ),
    }
    Ok(unlisted.is_empty() && unused == 0)
}

fn unreached(file: &str, text: &str, regions: &[Region], source: &Source) -> BTreeSet<Unreached> {
    let lines: Vec<&str> = text.lines().collect();
    let idle = regions.iter().filter(|region| region.count == 0);
    // Skip functions without a branch. They are reached whenever their call is. The compiler also
    // inlines small ones into other crates, and then only some builds have their counters.
    let decides = |region: &&Region| {
        let around = source
            .branches
            .iter()
            .filter(|branch| branch.contains(region));
        let Some(function) = around.min_by_key(|branch| branch.from) else {
            return true;
        };
        let mut others = source
            .branches
            .iter()
            .filter(|branch| branch.from > function.from);
        others.any(|branch| branch.to <= function.to)
    };
    let relevant = idle
        .filter(|region| !source.is_exempt(region))
        .filter(decides);
    relevant
        .map(|region| {
            let around = || {
                source
                    .branches
                    .iter()
                    .filter(|branch| branch.contains(region))
            };
            // Report only the outermost branch that was not executed at all.
            let is_idle = |branch: &&Branch| {
                let mut inside = regions.iter().filter(|region| branch.contains(region));
                inside.all(|region| region.count == 0)
            };
            let outermost = around().filter(is_idle).min_by_key(|branch| branch.from);
            let innermost = around().max_by_key(|branch| branch.from);
            let line = outermost.map_or(region.from.0, |branch| branch.line);
            Unreached {
                file: file.to_owned(),
                line,
                function: innermost.map_or(String::new(), |branch| branch.function.clone()),
                code: lines
                    .get(line - 1)
                    .map_or("", |line| line.trim())
                    .to_owned(),
                what: match outermost {
                    Some(branch) if branch.is_missing_else => "NEVER FALSE",
                    _ => "NOT REACHED",
                },
            }
        })
        .collect()
}

impl Branch {
    fn contains(&self, region: &Region) -> bool {
        self.from <= region.from && region.to <= self.to
    }
}

impl Source {
    fn is_exempt(&self, region: &Region) -> bool {
        let mut branches = self.branches.iter();
        branches.any(|branch| branch.is_exempt && branch.contains(region))
    }
}
