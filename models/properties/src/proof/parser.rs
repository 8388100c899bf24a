//! Parses a specification, and checks its sorts, its scopes and the order of its proofs.
//!
//! Spec: `spec/verification/proof.md`.

use crate::proof::syntax::{
    Action, Change, Effect, Expr, Guard, Kind, Proof, Role, Sort, SortId, Spec,
};
use crate::proof::syntax::{Statement, Symbol, SymbolId, VariableId};

/// The deepest nesting of formulas. The limit prevents a stack overflow.
const MAX_DEPTH: usize = 64;

/// An error in the text of a specification.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct SyntaxError {
    /// The number of the line within its text, counted from 1.
    pub line: usize,
    /// The description of the error.
    pub problem: String,
}

type Result<T> = std::result::Result<T, SyntaxError>;

impl Spec {
    /// Adds the items of a specification.
    ///
    /// # Errors
    /// Returns the first error in the text.
    pub fn with_specification(self, text: &str) -> Result<Self> {
        Parser::new(self, text).items(true)
    }

    /// Adds the items of a proof, which cannot change the system or its axioms.
    ///
    /// # Errors
    /// Returns the first error in the text.
    pub fn with_proof(self, text: &str) -> Result<Self> {
        Parser::new(self, text).items(false)
    }
}

struct Parser<'a> {
    spec: Spec,
    /// Each token with the number of its line.
    tokens: Vec<(&'a str, usize)>,
    next: usize,
    depth: usize,
}

impl<'a> Parser<'a> {
    fn new(spec: Spec, text: &'a str) -> Self {
        let mut tokens = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let mut rest = line.split('#').next().unwrap_or_default().trim();
            while let Some(first) = rest.chars().next() {
                let word = rest.find(|it| !is_letter(it)).unwrap_or(rest.len());
                let is_pair = [":=", "->", "<=", "!="]
                    .iter()
                    .any(|it| rest.starts_with(it));
                let length = word.max(if is_pair { 2 } else { first.len_utf8() });
                tokens.push((&rest[..length], number));
                rest = rest[length..].trim_start();
            }
        }
        Self {
            spec,
            tokens,
            next: 0,
            depth: 0,
        }
    }

    fn items(mut self, is_specification: bool) -> Result<Spec> {
        while self.next < self.tokens.len() {
            match (self.name()?, is_specification) {
                ("sort", true) => self.sort()?,
                (word @ ("fixed" | "state"), true) | (word @ "define", _) => self.symbol(word)?,
                ("action", true) => self.action()?,
                ("axiom", true) => self.statement(Role::Axiom)?,
                ("example", true) => self.statement(Role::Example)?,
                ("theorem", true) => self.statement(Role::Theorem)?,
                ("invariant", false) => self.statement(Role::Invariant)?,
                ("lemma", false) => self.statement(Role::Lemma)?,
                ("proof", false) => self.proof()?,
                (other, _) => return Err(self.error(format!("{other} cannot start an item here"))),
            }
        }
        Ok(self.spec)
    }

    fn sort(&mut self) -> Result<()> {
        let name = self.name()?.to_owned();
        let mut letters = Vec::new();
        while self.peek().len() == 1 {
            letters.push(self.name()?.to_owned());
        }
        let mut least = None;
        if self.eat("from") {
            least = Some(self.spec.symbols.len());
            let name = self.name()?.to_owned();
            self.spec.symbols.push(Symbol {
                name,
                parameters: Vec::new(),
                sort: Some(self.spec.sorts.len()),
                kind: Kind::Fixed,
            });
        }
        self.spec.sorts.push(Sort {
            name,
            letters,
            least,
        });
        Ok(())
    }

    fn symbol(&mut self, keyword: &str) -> Result<()> {
        let name = self.name()?.to_owned();
        let is_new = self.spec.symbols.iter().all(|known| known.name != name);
        self.ensure(is_new, &format!("{name} is declared twice"))?;
        let parameters = self.parameters()?;
        let mut sort = None;
        if keyword != "define" && self.eat(":") {
            sort = Some(self.lookup("sort", |spec| names(&spec.sorts, |it| &it.name))?);
        }
        let kind = match keyword {
            "fixed" => Kind::Fixed,
            "state" if sort.is_none() && self.eat("includes") => {
                let variable = self.variable()?;
                self.expect(":")?;
                let start = self.next;
                let formula = self.closed_formula(&[&parameters[..], &[variable]].concat())?;
                self.add_closure(&name, &parameters, variable, &formula, start)?;
                Kind::State(Some((variable, formula)))
            }
            "state" => {
                let is_ordered = sort.is_none_or(|sort| self.spec.sorts[sort].least.is_some());
                self.ensure(is_ordered, "a state function needs an ordered sort")?;
                Kind::State(None)
            }
            _ => {
                self.expect(":")?;
                Kind::Defined(self.closed_formula(&parameters)?)
            }
        };
        self.spec.symbols.push(Symbol {
            name,
            parameters,
            sort,
            kind,
        });
        Ok(())
    }

    /// Adds the invariant that the next symbol is closed under its `includes` formula.
    fn add_closure(
        &mut self,
        name: &str,
        parameters: &[VariableId],
        variable: VariableId,
        formula: &Expr,
        start: usize,
    ) -> Result<()> {
        let sort = |variable: &VariableId| self.spec.variables[*variable].1;
        let fits = parameters.last().map(sort) == Some(sort(&variable));
        self.ensure(
            fits,
            "the variable must have the sort of the last parameter",
        )?;
        let symbol = self.spec.symbols.len();
        let atom =
            |all: &[_]| Expr::Apply(symbol, all.iter().copied().map(Expr::Variable).collect());
        let included = [&parameters[..parameters.len() - 1], &[variable]].concat();
        let premise = Expr::And(vec![atom(parameters), formula.clone()]);
        let body = Expr::Or(vec![premise.negated(), atom(&included)]);
        self.spec.statements.push(Statement {
            role: Role::Invariant,
            name: format!("{name}_is_closed"),
            parameters: Vec::new(),
            action: None,
            run: Vec::new(),
            condition: None,
            free: body.free(&[]),
            body,
            text: format!("{name} is closed under {}", self.text_since(start)),
            proofs: Vec::new(),
        });
        Ok(())
    }

    fn action(&mut self) -> Result<()> {
        let name = self.name()?.to_owned();
        let parameters = self.parameters()?;
        let is_lower = !parameters.iter().any(|it| self.is_capital(*it));
        self.ensure(is_lower, "the parameters of an action must be lower case")?;
        let mut guards = Vec::new();
        let mut effects = Vec::new();
        while self.eat("require") {
            let name = self.name()?.to_owned();
            self.expect(":")?;
            let start = self.next;
            let formula = self.closed_formula(&parameters)?;
            let text = self.text_since(start);
            guards.push(Guard {
                name,
                text,
                formula,
            });
        }
        while let keyword @ ("set" | "add" | "remove") = self.peek() {
            self.next += 1;
            effects.extend(self.list(|parser| parser.effect(keyword, &parameters))?);
        }
        self.spec.actions.push(Action {
            name,
            parameters,
            guards,
            effects,
        });
        Ok(())
    }

    fn effect(&mut self, keyword: &str, parameters: &[VariableId]) -> Result<Effect> {
        let target = self.term()?;
        self.ensure_bound(&target, parameters)?;
        let Expr::Apply(symbol, arguments) = target else {
            return Err(self.error("an action cannot change a variable"));
        };
        let Symbol { sort, kind, .. } = &self.spec.symbols[symbol];
        let change = match (keyword, *sort, kind) {
            ("add", None, Kind::State(_)) => Change::Add,
            ("remove", None, Kind::State(None)) => Change::Remove,
            ("set", Some(sort), Kind::State(_)) => {
                self.expect(":=")?;
                let value = self.term_of(sort)?;
                self.ensure_bound(&value, parameters)?;
                Change::Set(value)
            }
            _ => return Err(self.error(format!("{keyword} does not apply to this symbol"))),
        };
        Ok(Effect {
            symbol,
            arguments,
            change,
        })
    }

    fn statement(&mut self, role: Role) -> Result<()> {
        let start = self.next;
        let name = self.name()?.to_owned();
        let is_new = self.spec.statements.iter().all(|known| known.name != name);
        self.ensure(is_new, &format!("{name} is declared twice"))?;
        let parameters = self.parameters()?;
        // A parameter that an action shared would be proved only for that action's value.
        let is_upper = parameters.iter().all(|it| self.is_capital(*it));
        self.ensure(is_upper, "the parameters of a statement must be capitals")?;
        let action = match role {
            Role::Lemma | Role::Theorem => self.in_action()?,
            Role::Axiom | Role::Example | Role::Invariant => None,
        };
        let has_run = role == Role::Example && self.eat("after");
        let run = if has_run {
            self.list(Self::action_name)?
        } else {
            Vec::new()
        };
        let of_action = action.map_or(&[][..], |action| &self.spec.actions[action].parameters);
        let bound = [&parameters, of_action].concat();
        let condition = self.eat("if").then(|| self.closed_formula(&bound));
        let condition = condition.transpose()?;
        self.expect(":")?;
        let body = self.formula()?;
        self.spec.statements.push(Statement {
            role,
            name,
            parameters,
            action,
            run,
            condition,
            free: body.free(&bound),
            body,
            text: self.text_since(start),
            proofs: Vec::new(),
        });
        Ok(())
    }

    fn proof(&mut self) -> Result<()> {
        let index = self.statement_name()?;
        let mut proof = Proof {
            action: self.in_action()?,
            ..Proof::default()
        };
        if self.eat("by") {
            self.expect("induction")?;
            self.expect("on")?;
            proof.induction = Some(self.variable()?);
        }
        if self.eat("without") {
            proof.without = Some(self.name()?.to_owned());
        }
        if self.eat("using") {
            proof.uses = self.list(|parser| {
                let used = parser.statement_name()?;
                let parameters = parser.spec.statements[used].parameters.clone();
                let arguments = (parser.peek() == "(").then(|| parser.arguments(&parameters));
                Ok((used, arguments.transpose()?.unwrap_or_default()))
            })?;
        }
        self.validate(index, &proof)?;
        self.spec.statements[index].proofs.push(proof);
        Ok(())
    }

    /// Rejects a proof that could establish a false statement.
    fn validate(&self, index: usize, proof: &Proof) -> Result<()> {
        let all = &self.spec.statements;
        let statement = &self.spec.statements[index];
        let is_invariant = statement.role == Role::Invariant;
        let names_action = proof.action.is_some() == is_invariant;
        self.ensure(
            names_action,
            "only the proof of an invariant names an action",
        )?;
        let is_inductive = proof.induction.is_none_or(|variable| {
            let is_ordered = self.spec.sorts[self.spec.variables[variable].1]
                .least
                .is_some();
            is_ordered && !is_invariant && statement.parameters.contains(&variable)
        });
        self.ensure(
            is_inductive,
            "induction needs an ordered parameter of a lemma",
        )?;
        let guards = statement.action.iter();
        let mut guards = guards.flat_map(|action| &self.spec.actions[*action].guards);
        let is_guard = |name: &String| guards.any(|guard| guard.name == *name);
        self.ensure(proof.without.iter().all(is_guard), "there is no such guard")?;
        // Invariants may assume each other, because they refer to the state before a step.
        let lemmas = all.iter().filter(|it| it.role != Role::Invariant);
        let mut uses = lemmas.flat_map(|it| &it.proofs).chain([proof]);
        let is_used = uses.any(|proof| proof.uses.iter().any(|(used, _)| *used == index));
        self.ensure(is_invariant || !is_used, "a proof must precede its uses")?;
        let action = proof.action.or(statement.action);
        let is_usable = |(used, _): &(usize, _)| {
            let used = &all[*used];
            used.role != Role::Example && used.action.is_none_or(|of| Some(of) == action)
        };
        let are_usable = proof.uses.iter().all(is_usable);
        self.ensure(are_usable, "a used statement does not hold here")
    }

    fn formula(&mut self) -> Result<Expr> {
        self.nested(|parser| {
            let conjunction = |it: &mut Self| Ok(Expr::And(it.separated("and", Self::literal)?));
            let premise = Expr::Or(parser.separated("or", conjunction)?);
            if !parser.eat("->") {
                return Ok(premise.simplified());
            }
            let premise = premise.simplified().negated();
            Ok(Expr::Or(vec![premise, parser.formula()?]))
        })
    }

    fn literal(&mut self) -> Result<Expr> {
        if self.eat("not") {
            return Ok(self.nested(Self::literal)?.negated());
        }
        if self.eat("(") {
            let formula = self.formula()?;
            self.expect(")")?;
            return Ok(formula);
        }
        for (word, quantifier) in [
            ("forall", Expr::Forall as fn(_, _) -> _),
            ("exists", Expr::Exists),
        ] {
            if self.eat(word) {
                let variables = self.list(Self::variable)?;
                self.expect(".")?;
                return Ok(quantifier(variables, Box::new(self.formula()?)));
            }
        }
        let left = self.term()?;
        let Some(sort) = self.spec.sort_of(&left) else {
            return Ok(left);
        };
        let operator = self.peek();
        let is_ordered = self.spec.sorts[sort].least.is_some();
        let applies =
            ["=", "!="].contains(&operator) || is_ordered && ["<", "<="].contains(&operator);
        self.ensure(applies, "expected a comparison that this sort has")?;
        self.next += 1;
        let right = self.term_of(sort)?;
        Ok(match operator {
            "=" => Expr::Equal(Box::new([left, right])),
            "!=" => Expr::Equal(Box::new([left, right])).negated(),
            "<=" => Expr::AtMost(sort, Box::new([left, right])),
            _ => Expr::AtMost(sort, Box::new([right, left])).negated(),
        })
    }

    /// Parses a variable, or a symbol with its arguments.
    fn term(&mut self) -> Result<Expr> {
        let symbols = &self.spec.symbols;
        let symbol: Option<SymbolId> = symbols.iter().position(|it| it.name == self.peek());
        let Some(symbol) = symbol else {
            return self.variable().map(Expr::Variable);
        };
        self.next += 1;
        let parameters = self.spec.symbols[symbol].parameters.clone();
        Ok(Expr::Apply(symbol, self.arguments(&parameters)?))
    }

    fn term_of(&mut self, sort: SortId) -> Result<Expr> {
        let term = self.nested(Self::term)?;
        let problem = format!("expected a term of the sort {}", self.spec.sorts[sort].name);
        self.ensure(self.spec.sort_of(&term) == Some(sort), &problem)?;
        Ok(term)
    }

    fn arguments(&mut self, parameters: &[VariableId]) -> Result<Vec<Expr>> {
        let mut arguments = Vec::new();
        for parameter in parameters {
            self.expect(if arguments.is_empty() { "(" } else { "," })?;
            arguments.push(self.term_of(self.spec.variables[*parameter].1)?);
        }
        if !arguments.is_empty() {
            self.expect(")")?;
        }
        Ok(arguments)
    }

    fn parameters(&mut self) -> Result<Vec<VariableId>> {
        if !self.eat("(") || self.eat(")") {
            return Ok(Vec::new());
        }
        let parameters = self.list(Self::variable)?;
        self.expect(")")?;
        Ok(parameters)
    }

    /// Parses the letter of a sort, which may be a capital and may be followed by digits.
    fn variable(&mut self) -> Result<VariableId> {
        let name = self.name()?;
        let letter = name.trim_end_matches(|it: char| it.is_ascii_digit());
        let has_letter = |sort: &Sort| sort.letters.contains(&letter.to_lowercase());
        let Some(sort) = self.spec.sorts.iter().position(has_letter) else {
            return Err(self.error(format!("{name} is neither a symbol nor a variable")));
        };
        let variables = &mut self.spec.variables;
        let known = variables.iter().position(|(known, _)| known == name);
        Ok(known.unwrap_or_else(|| {
            variables.push((name.to_owned(), sort));
            variables.len() - 1
        }))
    }

    fn is_capital(&self, variable: VariableId) -> bool {
        self.spec.variables[variable]
            .0
            .starts_with(char::is_uppercase)
    }

    fn in_action(&mut self) -> Result<Option<usize>> {
        self.eat("in").then(|| self.action_name()).transpose()
    }

    fn action_name(&mut self) -> Result<usize> {
        self.lookup("action", |spec| names(&spec.actions, |it| &it.name))
    }

    fn statement_name(&mut self) -> Result<usize> {
        self.lookup("statement", |spec| names(&spec.statements, |it| &it.name))
    }

    /// Parses a name, and returns its index among the names of this `kind`.
    fn lookup(&mut self, kind: &str, all: fn(&Spec) -> Vec<&String>) -> Result<usize> {
        let name = self.name()?;
        let index = all(&self.spec).iter().position(|known| *known == name);
        index.ok_or_else(|| self.error(format!("no {kind} is called {name}")))
    }

    fn closed_formula(&mut self, bound: &[VariableId]) -> Result<Expr> {
        let formula = self.formula()?;
        self.ensure_bound(&formula, bound)?;
        Ok(formula)
    }

    fn ensure_bound(&self, expr: &Expr, bound: &[VariableId]) -> Result<()> {
        expr.free(bound).first().map_or(Ok(()), |variable| {
            let name = &self.spec.variables[*variable].0;
            Err(self.error(format!("the variable {name} is not bound")))
        })
    }

    fn nested(&mut self, parse: fn(&mut Self) -> Result<Expr>) -> Result<Expr> {
        self.ensure(self.depth < MAX_DEPTH, "the formula is nested too deeply")?;
        self.depth += 1;
        let expr = parse(self);
        self.depth -= 1;
        expr
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.separated(",", item)
    }

    fn separated<T>(&mut self, by: &str, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut all = vec![item(self)?];
        while self.eat(by) {
            all.push(item(self)?);
        }
        Ok(all)
    }

    fn text_since(&self, start: usize) -> String {
        let mut text = String::new();
        let mut previous = "(";
        for (token, _) in &self.tokens[start..self.next] {
            let is_call = *token == "(" && previous.starts_with(is_letter);
            let is_call = is_call && !["and", "or", "not"].contains(&previous);
            if previous != "(" && !is_call && ![")", ",", ".", ":"].contains(token) {
                text.push(' ');
            }
            text.push_str(token);
            previous = token;
        }
        text
    }

    fn name(&mut self) -> Result<&'a str> {
        let token = self.peek();
        self.next += 1;
        self.ensure(token.starts_with(is_letter), "expected a name")?;
        Ok(token)
    }

    fn peek(&self) -> &'a str {
        self.tokens.get(self.next).map_or("", |(token, _)| token)
    }

    fn eat(&mut self, token: &str) -> bool {
        let is_next = self.peek() == token;
        self.next += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, token: &str) -> Result<()> {
        let is_next = self.eat(token);
        self.ensure(is_next, &format!("expected \"{token}\""))
    }

    fn ensure(&self, holds: bool, problem: &str) -> Result<()> {
        holds.then_some(()).ok_or_else(|| self.error(problem))
    }

    fn error(&self, problem: impl Into<String>) -> SyntaxError {
        let last = self.tokens.iter().take(self.next).next_back();
        SyntaxError {
            line: last.map_or(1, |(_, line)| *line),
            problem: problem.into(),
        }
    }
}

fn is_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

fn names<T>(all: &[T], name: fn(&T) -> &String) -> Vec<&String> {
    all.iter().map(name).collect()
}

impl Expr {
    /// Replaces each conjunction or disjunction of one formula by that formula.
    fn simplified(self) -> Self {
        match self {
            Self::And(mut parts) | Self::Or(mut parts) if parts.len() == 1 => {
                parts.remove(0).simplified()
            }
            Self::Or(parts) => Self::Or(parts.into_iter().map(Self::simplified).collect()),
            other => other,
        }
    }
}
