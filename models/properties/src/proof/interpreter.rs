//! Executes the actions of a specification on a known part of its state.
//!
//! The interpreter treats every fact that it was not given as false. A guard that holds here also
//! holds in the whole state, because no guard negates a state relation. A test checks that.
//!
//! Spec: `spec/verification/proof.md`.

use crate::proof::syntax::{Change, Expr, Kind, Spec, SymbolId, VariableId};

/// An element of any sort, or a truth value as 0 or 1. Ordered sorts use the order of the numbers.
pub type Value = u64;

/// The arguments of a symbol, padded with zeros. The last slot holds the value of a function.
pub type Tuple = [Value; 6];
const RESULT: usize = 5;

/// The value of each variable of the specification.
type Bindings = [Value; 24];

/// The meaning of the fixed symbols.
pub trait Structure {
    /// Returns the value of a fixed symbol.
    fn value(&self, symbol: SymbolId, arguments: &Tuple) -> Value;
    /// Returns the values of a quantified variable that need not occur in any fact.
    fn elements(&self, sort: &str) -> Vec<Value>;
}

/// The known part of a state.
pub struct Interpreter<'a> {
    spec: &'a Spec,
    /// The tuples of the state relations and functions, oldest first.
    facts: Vec<(SymbolId, Tuple)>,
}

/// Pads `values` to a tuple.
pub fn tuple(values: &[Value]) -> Tuple {
    std::array::from_fn(|slot| values.get(slot).copied().unwrap_or(0))
}

impl<'a> Interpreter<'a> {
    /// Creates a state without facts, in which each function has the value 0.
    pub fn new(spec: &'a Spec) -> Self {
        let facts = Vec::with_capacity(24);
        Self { spec, facts }
    }

    /// Adds a tuple to a relation.
    pub fn assume(&mut self, symbol: SymbolId, arguments: Tuple) {
        self.facts.push((symbol, arguments));
    }

    /// Sets a function at these arguments.
    pub fn assign(&mut self, symbol: SymbolId, mut arguments: Tuple, value: Value) {
        arguments[RESULT] = value;
        self.facts.push((symbol, arguments));
    }

    /// Returns the tuples that were added to a relation, newest first.
    pub fn tuples(&self, symbol: SymbolId) -> impl Iterator<Item = &Tuple> {
        let facts = self.facts.iter().rev();
        facts.filter_map(move |(of, tuple)| (*of == symbol).then_some(tuple))
    }

    /// Returns the value of any symbol.
    pub fn value(&self, fixed: &dyn Structure, id: SymbolId, arguments: &Tuple) -> Value {
        let symbol = &self.spec.symbols[id];
        let parameters = &symbol.parameters;
        match &symbol.kind {
            Kind::Fixed => fixed.value(id, arguments),
            Kind::Defined(body) => self.evaluate(fixed, body, &mut bound(parameters, arguments)),
            Kind::State(_) if symbol.sort.is_some() => {
                let known = self
                    .tuples(id)
                    .find(|it| it[..RESULT] == arguments[..RESULT]);
                known.map_or(0, |known| known[RESULT])
            }
            Kind::State(None) => self.tuples(id).any(|known| known == arguments).into(),
            Kind::State(Some((variable, formula))) => {
                let last = parameters.len() - 1;
                let includes = |known: &Tuple| {
                    let mut bindings = bound(parameters, known);
                    bindings[*variable] = arguments[last];
                    self.evaluate(fixed, formula, &mut bindings) != 0
                };
                let mut similar = self
                    .tuples(id)
                    .filter(|it| (0..last).all(|i| it[i] == arguments[i]));
                similar
                    .any(|known| known[last] == arguments[last] || includes(known))
                    .into()
            }
        }
    }

    /// Executes an action. If a guard is false, changes nothing and returns the index of that guard
    /// as the error.
    pub fn execute(
        &mut self,
        fixed: &dyn Structure,
        action: usize,
        arguments: &[Value],
    ) -> Result<(), usize> {
        let action = &self.spec.actions[action];
        assert_eq!(arguments.len(), action.parameters.len(), "{}", action.name);
        let bindings = &mut bound(&action.parameters, arguments);
        let mut guards = action.guards.iter();
        if let Some(guard) = guards.position(|it| self.evaluate(fixed, &it.formula, bindings) == 0)
        {
            return Err(guard);
        }
        // Every term refers to the state before the action.
        let mut tuples = [Tuple::default(); 5];
        for (index, effect) in action.effects.iter().enumerate() {
            tuples[index] = self.arguments(fixed, &effect.arguments, bindings);
            if let Change::Set(value) = &effect.change {
                tuples[index][RESULT] = self.evaluate(fixed, value, bindings);
            }
        }
        for (effect, tuple) in action.effects.iter().zip(tuples) {
            match effect.change {
                Change::Set(_) | Change::Add => self.facts.push((effect.symbol, tuple)),
                Change::Remove => self.facts.retain(|fact| *fact != (effect.symbol, tuple)),
            }
        }
        Ok(())
    }

    fn evaluate(&self, fixed: &dyn Structure, expr: &Expr, bindings: &mut Bindings) -> Value {
        let mut value = |part| self.evaluate(fixed, part, bindings);
        match expr {
            Expr::Variable(variable) => bindings[*variable],
            Expr::Apply(symbol, arguments) => {
                self.value(fixed, *symbol, &self.arguments(fixed, arguments, bindings))
            }
            Expr::Equal(pair) => (value(&pair[0]) == value(&pair[1])).into(),
            Expr::AtMost(_, pair) => (value(&pair[0]) <= value(&pair[1])).into(),
            Expr::Not(part) => (value(part) == 0).into(),
            Expr::And(parts) => parts.iter().all(|part| value(part) != 0).into(),
            Expr::Or(parts) => parts.iter().any(|part| value(part) != 0).into(),
            Expr::Forall(all, body) => (!self.finds(fixed, all, body, 0, *bindings)).into(),
            Expr::Exists(all, body) => self.finds(fixed, all, body, 1, *bindings).into(),
        }
    }

    /// Returns whether `body` has the truth value `wanted` for some values of `variables`.
    fn finds(
        &self,
        fixed: &dyn Structure,
        variables: &[VariableId],
        body: &Expr,
        wanted: Value,
        mut bindings: Bindings,
    ) -> bool {
        let Some((variable, others)) = variables.split_first() else {
            return self.evaluate(fixed, body, &mut bindings) == wanted;
        };
        let sort = self.spec.variables[*variable].1;
        let mut elements = fixed.elements(&self.spec.sorts[sort].name);
        // Any value can be a witness. A universal quantifier ranges over the structure's elements.
        for (symbol, tuple) in self.facts.iter().filter(|_| wanted == 1) {
            for (parameter, value) in self.spec.symbols[*symbol].parameters.iter().zip(tuple) {
                if self.spec.variables[*parameter].1 == sort && !elements.contains(value) {
                    elements.push(*value);
                }
            }
        }
        elements.into_iter().any(|element| {
            bindings[*variable] = element;
            self.finds(fixed, others, body, wanted, bindings)
        })
    }

    fn arguments(&self, fixed: &dyn Structure, terms: &[Expr], bindings: &mut Bindings) -> Tuple {
        let mut tuple = Tuple::default();
        for (slot, term) in tuple.iter_mut().zip(terms) {
            *slot = match term {
                Expr::Variable(variable) => bindings[*variable],
                term => self.evaluate(fixed, term, bindings),
            };
        }
        tuple
    }
}

fn bound(variables: &[VariableId], values: &[Value]) -> Bindings {
    let mut bindings = Bindings::default();
    for (variable, value) in variables.iter().zip(values) {
        bindings[*variable] = *value;
    }
    bindings
}
