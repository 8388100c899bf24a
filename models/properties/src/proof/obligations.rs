//! Generates the proof obligations and the vacuity checks of a specification in SMT-LIB.
//!
//! A name that ends with `~` belongs to the state after a step. A name that ends with `!` is a
//! value for which an invariant fails after that step. In a run, the number of the step follows
//! the `~`.
//!
//! Spec: `spec/verification/proof.md`.

use crate::proof::syntax::{
    Action, Change, Expr, Kind, Proof, Role, Spec, Statement, SymbolId, VariableId,
};

/// The action whose effects, applied to the blank state, give the initial state.
const INIT: &str = "init";
/// The suffix of the symbols of the state after a step.
const NEXT: &str = "~";

/// A question for a solver.
#[derive(Clone, Debug)]
pub struct Query {
    /// A phrase that names the claim.
    pub name: String,
    /// The declarations and assertions. They are unsatisfiable if an obligation holds.
    pub script: String,
    /// The claim as it was written.
    pub(crate) text: String,
    /// The name of the action, if any, and the number of its parameters.
    pub(crate) action: Option<(String, usize)>,
    /// The name of each constant that a counterexample shows, with its variable. The parameters of
    /// the action come first.
    pub(crate) constants: Vec<(String, VariableId)>,
    /// The symbols that a counterexample shows.
    pub(crate) symbols: Vec<SymbolId>,
}

/// The obligations of an action without one of its guards. At least one of them must fail.
#[derive(Clone, Debug)]
pub struct Weakening {
    /// The names of the action and the guard.
    pub name: String,
    /// The obligations.
    pub obligations: Vec<Query>,
}

/// An example of the specification.
#[derive(Clone, Debug)]
pub struct Example {
    /// The query that must be satisfiable.
    pub query: Query,
    /// For each step of the example's run, the query that is satisfiable if the run can continue up
    /// to that step. They locate the problem if `query` has no model.
    pub steps: Vec<Query>,
}

impl Spec {
    /// Returns the obligations that together imply the theorems.
    pub fn obligations(&self) -> Vec<Query> {
        let of_actions = (0..self.actions.len()).flat_map(|index| self.of_action(index, None));
        let lemmas = self.consequences(None).map(|it| self.consequence(it, None));
        of_actions.chain(lemmas).collect()
    }

    /// Returns the examples. A model of an example with a run is an execution from the initial
    /// state, so it shows that each action of the run is reachable.
    pub fn examples(&self) -> Vec<Example> {
        self.with_role(Role::Example)
            .map(|it| self.example(it))
            .collect()
    }

    /// Returns the names of the actions that occur in the run of no example.
    pub fn actions_without_example(&self) -> impl Iterator<Item = &str> {
        let is_run = |index: &usize| self.statements.iter().any(|it| it.run.contains(index));
        let others = (0..self.actions.len()).filter(move |index| !is_run(index));
        let names = others.map(|index| self.actions[index].name.as_str());
        names.filter(|name| *name != INIT)
    }

    /// Returns one weakening for each guard.
    pub fn weakenings(&self) -> Vec<Weakening> {
        let mut all = Vec::new();
        for (index, action) in self.actions.iter().enumerate() {
            all.extend(action.guards.iter().map(|guard| Weakening {
                name: format!("{}.{}", action.name, guard.name),
                obligations: self.of_action(index, Some(&guard.name)),
            }));
        }
        all
    }

    fn example(&self, example: &Statement) -> Example {
        let mut query = self.query(format!("the example {}", example.name), None, None);
        let mut steps = Vec::new();
        let mut state = String::new();
        if example.run.is_empty() {
            self.assume_invariants(&mut query, &[]);
        } else {
            self.assume_blank_state(&mut query);
            if let Some(init) = self.actions.iter().find(|it| it.name == INIT) {
                state = self.take_step(&mut query, init, &state, 0);
            }
        }
        for (number, index) in (1..).zip(&example.run) {
            let action = &self.actions[*index];
            state = self.take_step(&mut query, action, &state, number);
            let name = format!(
                "the action {} in step {number} of {}",
                action.name, query.name
            );
            steps.push(Query {
                name,
                ..query.clone()
            });
        }
        assert(&mut query, &self.formula(&example.body, &state));
        Example { query, steps }
    }

    /// Asserts that `action` is enabled for some arguments in the state whose symbols end with
    /// `state`. Defines the next state, and returns its suffix.
    fn take_step(&self, query: &mut Query, action: &Action, state: &str, number: usize) -> String {
        let next = format!("{NEXT}{number}");
        let mut bindings = String::new();
        for parameter in &action.parameters {
            let name = &self.variables[*parameter].0;
            let sort = self.sort_name(*parameter);
            query.script += &format!("(declare-const {name}{next} {sort})\n");
            bindings += &format!("({name} {name}{next})");
        }
        for guard in &action.guards {
            assert(
                query,
                &with_bindings(&bindings, self.formula(&guard.formula, state)),
            );
        }
        self.define_next_state(query, action, [state, &next], &bindings);
        next
    }

    fn of_action(&self, index: usize, without: Option<&str>) -> Vec<Query> {
        let action = &self.actions[index];
        // An action preserves an invariant that reads nothing that the action changes.
        let is_affected = |invariant: &&Statement| {
            let is_read = |symbol| invariant.formulas().any(|it| self.reads(it, symbol));
            action.name == INIT || action.effects.iter().any(|effect| is_read(effect.symbol))
        };
        let lemmas = self.consequences(Some(index));
        let lemmas = lemmas.map(|lemma| self.consequence(lemma, without));
        let invariants = self.with_role(Role::Invariant).filter(is_affected);
        let steps = invariants.map(|invariant| self.preservation(index, invariant, without));
        lemmas.chain(steps).collect()
    }

    /// Returns the obligation that `invariant` holds after an action.
    fn preservation(&self, index: usize, invariant: &Statement, without: Option<&str>) -> Query {
        let action = &self.actions[index];
        let name = format!("{} preserves {}", action.name, invariant.name);
        let mut query = self.query(name, Some(action), without);
        if action.name == INIT {
            query.name = format!("{} holds at first", invariant.name);
            self.assume_blank_state(&mut query);
        } else {
            self.assume_invariants(&mut query, &invariant.parameters);
            for theorem in self.consequences(Some(index)) {
                if theorem.role == Role::Theorem {
                    assert(&mut query, &self.instance(theorem, &[]));
                }
            }
            for proof in invariant
                .proofs
                .iter()
                .filter(|it| it.action == Some(index))
            {
                self.assume_uses(&mut query, proof);
            }
        }
        self.define_next_state(&mut query, action, ["", NEXT], "");
        self.deny(&mut query, invariant, Some(action), NEXT);
        query
    }

    /// Returns the obligation that a lemma or a theorem follows from the invariants.
    fn consequence(&self, statement: &Statement, without: Option<&str>) -> Query {
        let action = statement.action.map(|index| &self.actions[index]);
        let own = statement.proofs.iter().find_map(|it| it.without.as_deref());
        let omitted = own.into_iter().chain(without);
        let mut query = self.query(statement.name.clone(), action, omitted);
        self.assume_invariants(&mut query, &[]);
        for proof in &statement.proofs {
            self.assume_uses(&mut query, proof);
        }
        // The orders are well-founded, so a false statement has a least counterexample.
        if let Some(variable) = statement.proofs.iter().find_map(|proof| proof.induction) {
            let name = &self.variables[variable].0;
            let sort = self.sort_name(variable);
            let claim = self.claim(statement);
            let smaller = format!("(or (le.{sort} {name} _0) (let (({name} _0)) {claim}))");
            assert(&mut query, &format!("(forall ((_0 {sort})) {smaller})"));
        }
        self.deny(&mut query, statement, action, "");
        query
    }

    /// Starts a query with the declarations, the axioms, and the guards that are not in `without`.
    fn query<'a>(
        &self,
        name: String,
        action: Option<&Action>,
        without: impl IntoIterator<Item = &'a str>,
    ) -> Query {
        let mut script = String::from("(set-logic UF)\n");
        for sort in &self.sorts {
            script += &format!("(declare-sort {} 0)\n", sort.name);
        }
        for sort in self.sorts.iter().filter(|sort| sort.least.is_some()) {
            script += &format!("(declare-fun le.{0} ({0} {0}) Bool)\n", sort.name);
        }
        for (id, symbol) in self.symbols.iter().enumerate() {
            if let Kind::Defined(body) = &symbol.kind {
                script += &self.definition(id, "", &self.formula(body, ""));
                continue;
            }
            let sorts = join(
                symbol
                    .parameters
                    .iter()
                    .map(|it| self.sort_name(*it).to_owned()),
            );
            script += &format!(
                "(declare-fun {} ({sorts}) {})\n",
                symbol.name,
                self.result(id)
            );
        }
        for (variable, (name, _)) in self.variables.iter().enumerate() {
            script += &format!("(declare-const {name} {})\n", self.sort_name(variable));
        }
        let mut query = Query {
            name,
            script,
            text: String::new(),
            action: action.map(|it| (it.name.clone(), it.parameters.len())),
            constants: Vec::new(),
            symbols: Vec::new(),
        };
        for sort in &self.sorts {
            let Some(least) = sort.least else { continue };
            let s = &sort.name;
            let least = &self.symbols[least].name;
            query.script += &format!(
                "(assert (forall ((x {s})) (le.{s} {least} x)))\n\
                 (assert (forall ((x {s}) (y {s})) (or (le.{s} x y) (le.{s} y x))))\n\
                 (assert (forall ((x {s}) (y {s})) (=> (and (le.{s} x y) (le.{s} y x)) (= x y))))\n\
                 (assert (forall ((x {s}) (y {s}) (z {s})) \
                 (=> (and (le.{s} x y) (le.{s} y z)) (le.{s} x z))))\n"
            );
        }
        for axiom in self.with_role(Role::Axiom) {
            assert(&mut query, &self.instance(axiom, &[]));
        }
        let without: Vec<&str> = without.into_iter().collect();
        for guard in action.iter().flat_map(|action| &action.guards) {
            if !without.contains(&guard.name.as_str()) {
                assert(&mut query, &self.formula(&guard.formula, ""));
            }
        }
        query
    }

    /// Assumes each invariant whose parameters are among `parameters`, for the same values.
    fn assume_invariants(&self, query: &mut Query, parameters: &[VariableId]) {
        for invariant in self.with_role(Role::Invariant) {
            if invariant
                .parameters
                .iter()
                .all(|it| parameters.contains(it))
            {
                assert(query, &self.claim(invariant));
            }
        }
    }

    fn assume_uses(&self, query: &mut Query, proof: &Proof) {
        for (used, arguments) in &proof.uses {
            assert(query, &self.instance(&self.statements[*used], arguments));
        }
    }

    /// Assumes that each relation is empty, and that each function has its least value.
    fn assume_blank_state(&self, query: &mut Query) {
        for (id, symbol) in self.symbols.iter().enumerate() {
            if matches!(symbol.kind, Kind::State(_)) {
                let parameters = symbol.parameters.iter().copied().map(Expr::Variable);
                let atom = self.formula(&Expr::Apply(id, parameters.collect()), "");
                let least = symbol.sort.and_then(|sort| self.sorts[sort].least);
                let value = least.map_or("false", |least| &self.symbols[least].name);
                let is_blank = format!("(= {atom} {value})");
                assert(
                    query,
                    &self.quantified("forall", &symbol.parameters, is_blank),
                );
            }
        }
    }

    /// Defines the symbols that end with `next` from those that end with `state`. `arguments` binds
    /// the parameters of the action, unless they are the constants with their own names.
    fn define_next_state(
        &self,
        query: &mut Query,
        action: &Action,
        [state, next]: [&str; 2],
        arguments: &str,
    ) {
        for (id, symbol) in self.symbols.iter().enumerate() {
            let includes = match &symbol.kind {
                Kind::Fixed => continue,
                Kind::State(includes) => includes,
                Kind::Defined(body) => {
                    query.script += &self.definition(id, next, &self.formula(body, next));
                    continue;
                }
            };
            // The parameters have new names, because the effects refer to those of the action.
            let slots = || (0..symbol.parameters.len()).map(|slot| format!("_{slot}"));
            let mut value = application(&format!("{}{state}", symbol.name), slots());
            for effect in action.effects.iter().filter(|effect| effect.symbol == id) {
                let equal = |(slot, it)| format!("(= {slot} {})", self.formula(it, state));
                let mut tests: Vec<_> = slots().zip(&effect.arguments).map(equal).collect();
                if let Some((variable, formula)) = includes {
                    let name = &self.variables[*variable].0;
                    let last = tests.len() - 1;
                    let bindings = self.bindings(&symbol.parameters, &effect.arguments, state);
                    let formula = self.formula(formula, state);
                    let is_included = format!("(let ({bindings} ({name} _{last})) {formula})");
                    tests[last] = format!("(or {} {is_included})", tests[last]);
                }
                let matches = format!("(and true {})", tests.join(" "));
                value = match &effect.change {
                    Change::Set(new) => {
                        format!("(ite {matches} {} {value})", self.formula(new, state))
                    }
                    Change::Add => format!("(or {matches} {value})"),
                    Change::Remove => format!("(and (not {matches}) {value})"),
                };
            }
            let value = with_bindings(arguments, value);
            let sorted = |(slot, it): (_, &VariableId)| format!("({slot} {})", self.sort_name(*it));
            let parameters = join(slots().zip(&symbol.parameters).map(sorted));
            let name = &symbol.name;
            let result = self.result(id);
            query.script += &format!("(define-fun {name}{next} ({parameters}) {result} {value})\n");
        }
    }

    /// Asserts that `statement` is false in the state whose symbols end with `state`.
    fn deny(&self, query: &mut Query, statement: &Statement, action: Option<&Action>, state: &str) {
        let of_action = action.iter().flat_map(|action| &action.parameters);
        let named = |variable: &VariableId| (self.variables[*variable].0.clone(), *variable);
        query.constants = of_action.chain(&statement.parameters).map(named).collect();
        let mut body = self.formula(&statement.body, state);
        for (mut name, variable) in statement.free.iter().map(named) {
            if state == NEXT {
                // The action may have a parameter with the same name.
                query.script += &format!("(declare-const {name}! {})\n", self.sort_name(variable));
                body = format!("(let (({name} {name}!)) {body})");
                name.push('!');
            }
            query.constants.push((name, variable));
        }
        if let Some(condition) = &statement.condition {
            assert(query, &self.formula(condition, state));
        }
        assert(query, &format!("(not {body})"));
        let guards = action.iter().flat_map(|action| &action.guards);
        let formulas = || {
            guards
                .clone()
                .map(|it| &it.formula)
                .chain(statement.formulas())
        };
        let is_read = |symbol: &SymbolId| formulas().any(|it| self.reads(it, *symbol));
        query.symbols = (0..self.symbols.len()).filter(is_read).collect();
        query.text = statement.text.clone();
    }

    /// Returns a statement for these arguments, or for all values without arguments.
    fn instance(&self, statement: &Statement, arguments: &[Expr]) -> String {
        let claim = self.claim(statement);
        if arguments.is_empty() {
            return self.quantified("forall", &statement.parameters, claim);
        }
        format!(
            "(let ({}) {claim})",
            self.bindings(&statement.parameters, arguments, "")
        )
    }

    /// Returns a statement in which the parameters are free.
    fn claim(&self, statement: &Statement) -> String {
        let body = self.quantified("forall", &statement.free, self.formula(&statement.body, ""));
        match &statement.condition {
            Some(condition) => format!("(=> {} {body})", self.formula(condition, "")),
            None => body,
        }
    }

    /// Returns `expr` in the state whose symbols end with `state`.
    fn formula(&self, expr: &Expr, state: &str) -> String {
        let parts = expr.parts().iter().map(|part| self.formula(part, state));
        match expr {
            Expr::Variable(variable) => self.variables[*variable].0.clone(),
            Expr::Apply(symbol, _) => {
                let symbol = &self.symbols[*symbol];
                let is_fixed = matches!(symbol.kind, Kind::Fixed);
                let suffix = if is_fixed { "" } else { state };
                application(&format!("{}{suffix}", symbol.name), parts)
            }
            Expr::Equal(_) => application("=", parts),
            Expr::AtMost(sort, _) => application(&format!("le.{}", self.sorts[*sort].name), parts),
            Expr::Not(_) => application("not", parts),
            Expr::And(_) => application("and", parts),
            Expr::Or(_) => application("or", parts),
            Expr::Forall(variables, _) => self.quantified("forall", variables, join(parts)),
            Expr::Exists(variables, _) => self.quantified("exists", variables, join(parts)),
        }
    }

    fn quantified(&self, quantifier: &str, variables: &[VariableId], body: String) -> String {
        if variables.is_empty() {
            return body;
        }
        format!("({quantifier} ({}) {body})", self.binders(variables))
    }

    fn definition(&self, id: SymbolId, state: &str, body: &str) -> String {
        let symbol = &self.symbols[id];
        let name = &symbol.name;
        let parameters = self.binders(&symbol.parameters);
        format!("(define-fun {name}{state} ({parameters}) Bool {body})\n")
    }

    fn binders(&self, variables: &[VariableId]) -> String {
        let binder =
            |it: &VariableId| format!("({} {})", self.variables[*it].0, self.sort_name(*it));
        join(variables.iter().map(binder))
    }

    fn bindings(&self, variables: &[VariableId], values: &[Expr], state: &str) -> String {
        let names = variables.iter().map(|it| &self.variables[*it].0);
        let binding = |(name, value)| format!("({name} {})", self.formula(value, state));
        join(names.zip(values).map(binding))
    }

    fn sort_name(&self, variable: VariableId) -> &str {
        &self.sorts[self.variables[variable].1].name
    }

    fn result(&self, symbol: SymbolId) -> &str {
        self.symbols[symbol]
            .sort
            .map_or("Bool", |sort| &self.sorts[sort].name)
    }

    fn with_role(&self, role: Role) -> impl Iterator<Item = &Statement> {
        self.statements.iter().filter(move |it| it.role == role)
    }

    /// Returns the lemmas and theorems in an action, or those in no action.
    fn consequences(&self, action: Option<usize>) -> impl Iterator<Item = &Statement> {
        let all = self
            .with_role(Role::Lemma)
            .chain(self.with_role(Role::Theorem));
        all.filter(move |statement| statement.action == action)
    }
}

fn assert(query: &mut Query, formula: &str) {
    query.script += &format!("(assert {formula})\n");
}

fn with_bindings(bindings: &str, body: String) -> String {
    if bindings.is_empty() {
        return body;
    }
    format!("(let ({bindings}) {body})")
}

pub(crate) fn join(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(" ")
}

pub(crate) fn application(head: &str, arguments: impl Iterator<Item = String>) -> String {
    match join(arguments) {
        arguments if arguments.is_empty() => head.to_owned(),
        arguments => format!("({head} {arguments})"),
    }
}
