//! `check prove`: discharges the proof obligations of the abstract specification with SMT solvers.
//!
//! Spec: `spec/verification/proof.md`.

use crate::error::{Error, Result};
use clap::Args;
use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::display::table::seconds;
use keepright_platform::outln;
use keepright_properties::proof;
use keepright_properties::proof::{Example, Query, Response, Solver, Spec, Weakening};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const INSTALL_HINT: &str = "install it with `apt-get install z3 cvc5` or `brew install z3`, or \
    install Z3 with `pip install z3-solver`, and put the program on the PATH";

/// The options of `check prove`.
#[derive(Args)]
pub struct Options {
    /// Use only this solver [default: each one that is installed]
    #[arg(long, value_name = "NAME", value_parser = ["cvc5", "z3"])]
    solver: Option<String>,
    /// Skip the checks that the proof is not vacuous
    #[arg(long)]
    no_vacuity: bool,
    /// Remove one guard, and print a counterexample to the proof
    #[arg(long, value_name = "ACTION.GUARD")]
    without: Option<String>,
    /// Use this specification instead of the built-in one
    #[arg(long, value_name = "FILE")]
    spec: Option<PathBuf>,
    /// Use this proof instead of the built-in one
    #[arg(long, value_name = "FILE")]
    proof: Option<PathBuf>,
    /// Time limit for each query, after which it counts as not proved
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
}

/// Runs the solvers. Returns `Ok(true)` if each one proves every obligation and the proof is not
/// vacuous, or if the proof fails without the selected guard.
pub fn run(options: &Options) -> Result<bool> {
    let spec = parse(
        Spec::default(),
        options.spec.as_deref(),
        ("the built-in specification", proof::SPECIFICATION),
        Spec::with_specification,
    )?;
    let spec = parse(
        spec,
        options.proof.as_deref(),
        ("the built-in proof", proof::PROOF),
        Spec::with_proof,
    )?;
    if spec.theorems().count() == 0 {
        return Err(Error::Usage("the specification has no theorem".to_owned()));
    }
    let solvers = installed(options.solver.as_deref())?;
    let prover = |solver| Prover {
        spec: &spec,
        solver,
        timeout: Duration::from_secs(options.timeout.into()),
    };
    let first = prover(solvers[0].0);
    let conclusion = if let Some(guard) = &options.without {
        first.without(guard)?
    } else {
        let theorems = spec.theorems().count();
        let reason = format!(
            "{theorems} theorems hold for any number of servers, epochs and transactions, \
             if the ensemble starts with an empty history (imported data is not covered)"
        );
        let mut conclusion = Conclusion::new(Verdict::Passed, reason);
        for (solver, version) in &solvers {
            conclusion = prover(*solver)
                .prove(version)
                .into_iter()
                .fold(conclusion, Conclusion::and);
        }
        if conclusion.is_passed() && !options.no_vacuity {
            conclusion = conclusion.and(first.check_vacuity());
        }
        conclusion
    };
    conclusion.print();
    Ok(conclusion.is_passed())
}

/// Adds the items in `file`, or else the `built_in` ones, which errors call `name`.
fn parse(
    spec: Spec,
    file: Option<&Path>,
    (name, built_in): (&str, &str),
    add: fn(Spec, &str) -> Result<Spec, proof::SyntaxError>,
) -> Result<Spec> {
    let name = file.map_or(name.into(), Path::to_string_lossy);
    let text = file.map(std::fs::read_to_string).transpose();
    let text = text.map_err(Error::io(format!("cannot read {name}")))?;
    let spec = add(spec, text.as_deref().unwrap_or(built_in));
    spec.map_err(|error| Error::Usage(format!("{name}, {error}")))
}

/// Returns at least one solver with its version.
fn installed(wanted: Option<&str>) -> Result<Vec<(Solver, String)>> {
    let all = Solver::ALL
        .into_iter()
        .filter(|it| wanted.is_none_or(|name| name == it.name()));
    let found: Vec<_> = all.filter_map(|it| Some((it, it.version()?))).collect();
    if found.is_empty() {
        let name = wanted.unwrap_or("z3 or cvc5");
        return Err(Error::Usage(format!(
            "the proof needs the SMT solver {name}; {INSTALL_HINT}"
        )));
    }
    Ok(found)
}

struct Prover<'a> {
    spec: &'a Spec,
    solver: Solver,
    timeout: Duration,
}

impl Prover<'_> {
    /// Prints each counterexample. Returns a conclusion if some obligation is not proved.
    fn prove(&self, version: &str) -> Option<Conclusion> {
        let started = Instant::now();
        let name = self.solver.name();
        let all = self.spec.obligations();
        let failures = collect(&all, |query| match self.solver.prove(query, self.timeout) {
            Response::Unsatisfiable => None,
            response => Some((response, self.counterexample(query))),
        });
        let proved = all.len() - failures.len();
        let time = seconds(started.elapsed());
        outln!(
            "{name} {version} proves {proved} of {} obligations in {time}.",
            all.len()
        );
        let mut refuted = Vec::new();
        let mut undecided = Vec::new();
        for (query, failure) in failures {
            match failure {
                (Response::Unknown(output), None) => {
                    undecided.push(format!("\"{}\" (its output is {output:?})", query.name));
                }
                (_, counterexample) => {
                    outln!("{}", counterexample.unwrap_or_default());
                    refuted.push(format!("\"{}\"", query.name));
                }
            }
        }
        let (verdict, verb, all) = if refuted.is_empty() {
            (Verdict::Incomplete, "does not decide", undecided)
        } else {
            (Verdict::Failed, "refutes", refuted)
        };
        let mut reason = format!("{name} {verb} {}", all.first()?);
        reason.extend((all.len() > 1).then(|| format!(" and {} more", all.len() - 1)));
        Some(Conclusion::new(verdict, reason))
    }

    /// Checks that the axioms are satisfiable, that each action is reachable, and that the proof
    /// needs each guard.
    fn check_vacuity(&self) -> Conclusion {
        let started = Instant::now();
        let examples = self.spec.examples();
        let guards = self.spec.weakenings();
        let impossible = collect(&examples, |it| self.impossible_part(it));
        let needless = collect(&guards, |it| self.refuted(it).is_none().then_some(()));
        outln!(
            "{} finds a model of {} of {} examples, and a counterexample without {} of {} guards, in {}.",
            self.solver.name(),
            examples.len() - impossible.len(),
            examples.len(),
            guards.len() - needless.len(),
            guards.len(),
            seconds(started.elapsed()),
        );
        let impossible = impossible
            .iter()
            .map(|(_, part)| format!("no model was found for {part}"));
        let unreached = self.spec.actions_without_example().map(|name| {
            format!("the action {name} is in no run (add it to an example with `after`)")
        });
        let needless = needless
            .iter()
            .map(|(it, ())| format!("no counterexample was found without {}", it.name));
        let problems = impossible
            .chain(unreached)
            .chain(needless)
            .map(|it| Conclusion::new(Verdict::Failed, it));
        let reason = "the axioms have a model, every action can occur in a run from the initial \
            state, and the proof needs every guard";
        problems.fold(Conclusion::new(Verdict::Passed, reason), Conclusion::and)
    }

    /// If an example has no model, returns the name of its first impossible step or its own name.
    fn impossible_part(&self, example: &Example) -> Option<String> {
        if self.has_model(&example.query) {
            return None;
        }
        let step = example.steps.iter().find(|it| !self.has_model(it));
        Some(step.unwrap_or(&example.query).name.clone())
    }

    fn without(&self, guard: &str) -> Result<Conclusion> {
        let all = self.spec.weakenings();
        let Some(weakening) = all.iter().find(|it| it.name == guard) else {
            return Err(Error::unknown(
                "guard",
                guard,
                all.iter().map(|it| it.name.as_str()),
            ));
        };
        let Some(query) = self.refuted(weakening) else {
            return Ok(Conclusion::new(
                Verdict::Failed,
                format!("no counterexample was found without {guard}"),
            ));
        };
        outln!("{}", self.counterexample(query).unwrap_or_default());
        Ok(Conclusion::new(
            Verdict::Passed,
            format!("the proof fails without {guard}"),
        ))
    }

    fn refuted<'q>(&self, weakening: &'q Weakening) -> Option<&'q Query> {
        weakening.obligations.iter().find(|it| self.has_model(it))
    }

    fn has_model(&self, query: &Query) -> bool {
        self.solver.finds_model(self.spec, query, self.timeout)
    }

    fn counterexample(&self, query: &Query) -> Option<String> {
        let model = self.spec.counterexample(self.solver, query, self.timeout)?;
        Some(format!(
            "Counterexample to \"{}\". Its state need not be reachable.\n{model}",
            query.name
        ))
    }
}

/// Applies `f` to all items on all cores. Returns the items that have a result, in order.
fn collect<T: Sync, R: Send>(items: &[T], f: impl Fn(&T) -> Option<R> + Sync) -> Vec<(&T, R)> {
    let next = AtomicUsize::new(0);
    let results: Vec<_> = items.iter().map(|_| Mutex::new(None)).collect();
    let work = || {
        let indices = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for index in indices.take_while(|index| *index < items.len()) {
            *results[index].lock().expect("no thread panics") = f(&items[index]);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let results = results
        .into_iter()
        .map(|it| it.into_inner().expect("no thread panics"));
    let all = items.iter().zip(results);
    all.filter_map(|(item, result)| Some((item, result?)))
        .collect()
}
