//! Runs an SMT solver as a child process.
//!
//! Spec: `spec/verification/proof.md`.

use crate::proof::obligations::Query;
use crate::proof::syntax::Spec;
use std::io::{self, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

/// The numbers of elements of each sort among which Z3 searches for a model, in this order. A
/// search among more elements than necessary can take many times as long.
const MODEL_SIZES: [usize; 3] = [2, 3, 4];

/// A supported solver. Its program must be on the `PATH`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Solver {
    /// cvc5, version 1.0 or later.
    Cvc5,
    /// Z3, version 4.8 or later.
    Z3,
}

/// The result of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The assertions contradict each other. Only this result proves an obligation.
    Unsatisfiable,
    /// The assertions have a model.
    Satisfiable,
    /// The solver has timed out, has no result, or has failed. The text is its output.
    Unknown(String),
}

impl Solver {
    /// All solvers, starting with the one that finds models faster.
    pub const ALL: [Self; 2] = [Self::Cvc5, Self::Z3];

    /// Returns the name of the program.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cvc5 => "cvc5",
            Self::Z3 => "z3",
        }
    }

    /// Returns the version of the program, or `None` if it is not installed.
    pub fn version(self) -> Option<String> {
        let output = Command::new(self.name()).arg("--version").output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let is_number = |word: &&str| word.starts_with(|it: char| it.is_ascii_digit());
        let number = text.split_whitespace().find(is_number);
        Some(number.unwrap_or("of an unknown version").to_owned())
    }

    /// Decides a query that is expected to be unsatisfiable.
    pub fn prove(self, query: &Query, timeout: Duration) -> Response {
        let output = self.run(&format!("{}(check-sat)\n", query.script), false, timeout);
        Response::of(&output)
    }

    /// Returns whether the solver finds a model of a query. It may miss a large one.
    pub fn finds_model(self, spec: &Spec, query: &Query, timeout: Duration) -> bool {
        let is_satisfiable = |limit: &str| {
            let script = format!("{}{limit}(check-sat)\n", query.script);
            Response::of(&self.run(&script, true, timeout)) == Response::Satisfiable
        };
        match self {
            // cvc5 tries small models first by itself.
            Self::Cvc5 => is_satisfiable(""),
            Self::Z3 => MODEL_SIZES
                .into_iter()
                .any(|size| is_satisfiable(&spec.size_limit(size))),
        }
    }

    /// Returns the output for `script`, followed by a description of any failure.
    pub(crate) fn run(self, script: &str, wants_model: bool, timeout: Duration) -> String {
        let mut command = Command::new(self.name());
        let strategy = ["--enum-inst", "--finite-model-find"][usize::from(wants_model)];
        match self {
            Self::Cvc5 => command
                .args(["--lang=smt2", strategy])
                .arg(format!("--tlimit-per={}", timeout.as_millis())),
            Self::Z3 => command.args(["-in", &format!("-T:{}", timeout.as_secs().max(1))]),
        };
        communicate(&mut command, script).unwrap_or_else(|error| error.to_string())
    }
}

impl Response {
    /// Interprets the whole output. A solver continues after an error in its input, so a result
    /// that follows other text does not count.
    pub(crate) fn of(output: &str) -> Self {
        match output.trim() {
            "unsat" => Self::Unsatisfiable,
            "sat" => Self::Satisfiable,
            other => Self::Unknown(other.replace('\n', "; ")),
        }
    }
}

fn communicate(command: &mut Command, input: &str) -> io::Result<String> {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::null()).spawn()?;
    let mut stdin = child.stdin.take().expect("the input is a pipe");
    let output = std::thread::scope(|scope| {
        // If the solver ends before it has read everything, its output or its status shows why.
        scope.spawn(move || stdin.write_all(input.as_bytes()));
        child.wait_with_output()
    })?;
    let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        text += &output.status.to_string();
    }
    Ok(text)
}
