//! Writes `spec/checked.txt`, the record of the configurations that `check --all` searches.
//!
//! Spec: `spec/protocol/assumptions.md`.

use explore::run::Run;
use explore::trace_file;
use std::fmt::Write as _;
use std::path::Path;

const HEADER: &str = "\
# The configurations that `check --all` searches. Every invariant holds and every witness is found.
# Models with symmetry reduction count states up to a renaming of the servers. Written by
#   cargo run --release --bin check -- --all --record spec/checked.txt
#
# Zab model | (servers, writes, timeouts, crashes) and other bounds | distinct states | depth
# service or replica | scenario (servers) budgets | distinct states | depth
# other protocol | bounds | distinct states | depth
";

/// Writes the record. The caller must have checked that all `runs` passed.
pub fn write(file: &Path, runs: &[Run]) -> Result<(), explore::Error> {
    let mut text = HEADER.to_owned();
    for run in runs {
        let distinct = run.outcome.distinct;
        let depth = run.outcome.depth;
        let _ = writeln!(text, "{} | {} | {distinct} | {depth}", run.name, run.bounds);
    }
    trace_file::write(file, &text)
}
