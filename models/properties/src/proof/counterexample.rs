//! Finds a small model of a failed obligation, and describes it.
//!
//! Solvers print models in different formats. This module therefore names the elements itself, and
//! asks only for truth values.
//!
//! Spec: `spec/verification/proof.md`.

use crate::proof::obligations::{Query, application, join};
use crate::proof::solver::Solver;
use crate::proof::syntax::{SortId, Spec, SymbolId};
use std::collections::HashSet;
use std::time::Duration;

/// The largest number of elements of each sort in a counterexample.
const MAX_SIZE: usize = 5;

/// An element of a model: its sort and its index. The indices follow the order of the sort.
type Element = (SortId, usize);

impl Spec {
    /// Describes the smallest counterexample to an obligation. Returns `None` if the solver finds
    /// no small one.
    pub fn counterexample(
        &self,
        solver: Solver,
        query: &Query,
        timeout: Duration,
    ) -> Option<String> {
        (1..=MAX_SIZE).find_map(|size| {
            let mut model = Model {
                spec: self,
                size,
                truths: HashSet::new(),
            };
            let questions = model.questions(query);
            let script = &query.script;
            let limit = self.size_limit(size);
            let all = questions.join(" ");
            let options = "(set-option :produce-models true)";
            let script = format!("{options}\n{script}{limit}(check-sat)\n(get-value ({all}))\n");
            let output = solver.run(&script, true, timeout);
            let words = output.strip_prefix("sat")?.split([' ', '\n', '(', ')']);
            let values = words.filter_map(|word| word.parse::<bool>().ok());
            let responses = questions.into_iter().zip(values);
            model.truths = responses.filter(|(_, is)| *is).map(|(it, _)| it).collect();
            Some(model.describe(query))
        })
    }

    /// Returns the assertions that each sort has at most `size` elements.
    pub(crate) fn size_limit(&self, size: usize) -> String {
        let mut script = String::new();
        for (id, sort) in self.sorts.iter().enumerate() {
            let name = &sort.name;
            let element = |index| self.constant((id, index));
            for index in 0..size {
                script += &format!("(declare-const {} {name})\n", element(index));
                if index > 0 && sort.least.is_some() {
                    script += &format!(
                        "(assert (le.{name} {} {}))\n",
                        element(index - 1),
                        element(index)
                    );
                }
            }
            let is_named = join((0..size).map(|index| format!("(= x {})", element(index))));
            script += &format!("(assert (forall ((x {name})) (or false {is_named})))\n");
        }
        script
    }

    fn constant(&self, (sort, index): Element) -> String {
        format!("{}.{index}", self.sorts[sort].name)
    }
}

/// A finite model, given by the formulas that are true in it.
struct Model<'a> {
    spec: &'a Spec,
    size: usize,
    truths: HashSet<String>,
}

impl Model<'_> {
    /// Returns the formulas whose truth values determine the description.
    fn questions(&self, query: &Query) -> Vec<String> {
        let spec = self.spec;
        let elements = (0..spec.sorts.len()).flat_map(|sort| self.elements(sort));
        let mut terms: Vec<_> = elements.map(|it| (spec.constant(it), Some(it.0))).collect();
        let constants = query.constants.iter();
        terms.extend(constants.map(|(name, it)| (name.clone(), Some(spec.variables[*it].1))));
        for symbol in &query.symbols {
            let atoms = self
                .tuples(*symbol)
                .into_iter()
                .map(|it| self.atom(*symbol, &it));
            terms.extend(atoms.map(|atom| (atom, spec.symbols[*symbol].sort)));
        }
        let questions = terms.into_iter().flat_map(|(term, sort)| match sort {
            Some(sort) => self
                .elements(sort)
                .map(|it| self.equality(&term, it))
                .collect(),
            None => vec![term],
        });
        questions.collect()
    }

    fn describe(&self, query: &Query) -> String {
        let spec = self.spec;
        let constant = |(name, variable): &(String, usize)| {
            let value = self.value(name, spec.variables[*variable].1);
            format!("{} = {value}", name.trim_end_matches('!'))
        };
        let mut constants: Vec<_> = query.constants.iter().map(constant).collect();
        let mut text =
            "  state (epochs, zxids and memberships are numbered in their order):\n".to_owned();
        for symbol in &query.symbols {
            let facts = self.tuples(*symbol).into_iter();
            let facts = join(facts.filter_map(|it| self.fact(*symbol, &it)));
            let facts = if facts.is_empty() { "none" } else { &facts };
            text += &format!("    {}: {facts}\n", spec.symbols[*symbol].name);
        }
        if let Some((name, count)) = &query.action {
            let arguments = Vec::from_iter(constants.drain(..*count));
            text += &format!("  step: {name}({})\n", arguments.join(", "));
        }
        text += &format!("  violates {}\n", query.text);
        if !constants.is_empty() {
            text += &format!("  where {}\n", constants.join(", "));
        }
        text
    }

    /// Describes a symbol at these arguments. Returns `None` for a false relation, and for an
    /// argument that equals an earlier element.
    fn fact(&self, symbol: SymbolId, tuple: &[Element]) -> Option<String> {
        let name = |it: &Element| {
            self.is_first(*it)
                .then(|| self.value(&self.spec.constant(*it), it.0))
        };
        let names: Vec<_> = tuple.iter().map(name).collect::<Option<_>>()?;
        let atom = self.atom(symbol, tuple);
        let names = names.join(", ");
        match self.spec.symbols[symbol].sort {
            Some(sort) if tuple.is_empty() => Some(self.value(&atom, sort)),
            Some(sort) => Some(format!("({names}) = {}", self.value(&atom, sort))),
            None => self.truths.contains(&atom).then(|| format!("({names})")),
        }
    }

    /// Returns the name of the element that `term` denotes, such as `zxid2`.
    fn value(&self, term: &str, sort: SortId) -> String {
        let mut distinct = self.elements(sort).filter(|it| self.is_first(*it));
        let rank = distinct.position(|it| self.truths.contains(&self.equality(term, it)));
        let rank = rank.map_or("?".to_owned(), |rank| rank.to_string());
        self.spec.sorts[sort].name.to_lowercase() + &rank
    }

    /// Returns whether no element with a lower index is equal to `element`.
    fn is_first(&self, element: Element) -> bool {
        let term = self.spec.constant(element);
        let mut earlier = self.elements(element.0).take(element.1);
        !earlier.any(|it| self.truths.contains(&self.equality(&term, it)))
    }

    fn tuples(&self, symbol: SymbolId) -> Vec<Vec<Element>> {
        let parameters = self.spec.symbols[symbol].parameters.iter();
        parameters.fold(vec![Vec::new()], |tuples, parameter| {
            let elements = || self.elements(self.spec.variables[*parameter].1);
            let extend = |tuple: Vec<_>| elements().map(move |it| [&tuple[..], &[it]].concat());
            tuples.into_iter().flat_map(extend).collect()
        })
    }

    fn elements(&self, sort: SortId) -> impl Iterator<Item = Element> + use<> {
        (0..self.size).map(move |index| (sort, index))
    }

    fn atom(&self, symbol: SymbolId, tuple: &[Element]) -> String {
        let arguments = tuple.iter().map(|it| self.spec.constant(*it));
        application(&self.spec.symbols[symbol].name, arguments)
    }

    fn equality(&self, term: &str, element: Element) -> String {
        format!("(= {term} {})", self.spec.constant(element))
    }
}
