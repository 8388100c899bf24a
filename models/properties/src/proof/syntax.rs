//! The abstract syntax of a specification and its proof.
//!
//! Spec: `spec/verification/proof.md`.

/// An index into [`Spec::sorts`].
pub type SortId = usize;
/// An index into [`Spec::variables`].
pub type VariableId = usize;
/// An index into [`Spec::symbols`].
pub type SymbolId = usize;

/// A transition system in first-order logic, with the statements about it.
#[derive(Debug, Default)]
pub struct Spec {
    pub(crate) sorts: Vec<Sort>,
    /// The name and the sort of each variable. Equal names have one entry.
    pub(crate) variables: Vec<(String, SortId)>,
    pub(crate) symbols: Vec<Symbol>,
    pub(crate) actions: Vec<Action>,
    pub(crate) statements: Vec<Statement>,
}

#[derive(Debug)]
pub struct Sort {
    pub name: String,
    /// The letters with which the variables of this sort start.
    pub letters: Vec<String>,
    /// The least element, if the sort is ordered.
    pub least: Option<SymbolId>,
}

/// A constant, a function or a relation.
#[derive(Debug)]
pub struct Symbol {
    pub name: String,
    pub parameters: Vec<VariableId>,
    /// The sort of the result, or `None` for a relation.
    pub sort: Option<SortId>,
    pub kind: Kind,
}

#[derive(Debug)]
pub enum Kind {
    /// No action changes the symbol.
    Fixed,
    /// Actions change the symbol. With a variable and a formula, each added tuple also adds those
    /// whose last element is a value of that variable that satisfies the formula.
    State(Option<(VariableId, Expr)>),
    /// The symbol abbreviates a formula.
    Defined(Expr),
}

/// A term or a formula.
#[derive(Clone, Debug)]
pub enum Expr {
    Variable(VariableId),
    Apply(SymbolId, Vec<Expr>),
    Equal(Box<[Expr; 2]>),
    AtMost(SortId, Box<[Expr; 2]>),
    Not(Box<Expr>),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Forall(Vec<VariableId>, Box<Expr>),
    Exists(Vec<VariableId>, Box<Expr>),
}

#[derive(Debug)]
pub struct Action {
    pub name: String,
    pub parameters: Vec<VariableId>,
    pub guards: Vec<Guard>,
    /// The changes in order. All their terms refer to the state before the action.
    pub effects: Vec<Effect>,
}

#[derive(Debug)]
pub struct Guard {
    pub name: String,
    /// The formula as it was written.
    pub text: String,
    pub formula: Expr,
}

#[derive(Debug)]
pub struct Effect {
    pub symbol: SymbolId,
    pub arguments: Vec<Expr>,
    pub change: Change,
}

#[derive(Debug)]
pub enum Change {
    Set(Expr),
    Add,
    Remove,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Axiom,
    /// A formula that the axioms must allow.
    Example,
    /// A statement that holds at first and that every action preserves.
    Invariant,
    /// A consequence of the invariants that only other proofs use.
    Lemma,
    Theorem,
}

/// The claim that, for all `parameters` that satisfy `condition`, `body` holds for all values of
/// its `free` variables.
#[derive(Debug)]
pub struct Statement {
    pub role: Role,
    pub name: String,
    pub parameters: Vec<VariableId>,
    /// The index of the action whose parameters and guards the statement assumes.
    pub action: Option<usize>,
    /// For an example, the indices of the actions that lead to its state from the initial state.
    /// If the list is empty, that state need not be reachable.
    pub run: Vec<usize>,
    pub condition: Option<Expr>,
    pub body: Expr,
    pub free: Vec<VariableId>,
    /// The statement as it was written.
    pub text: String,
    pub proofs: Vec<Proof>,
}

/// The additional premises with which a statement is proved.
#[derive(Debug, Default)]
pub struct Proof {
    /// For an invariant, the index of the action that this proof concerns.
    pub action: Option<usize>,
    /// The parameter for whose smaller values the statement is assumed.
    pub induction: Option<VariableId>,
    /// The guard that is not assumed.
    pub without: Option<String>,
    /// The index of each assumed statement, with its arguments. Without arguments, the statement is
    /// assumed for all values.
    pub uses: Vec<(usize, Vec<Expr>)>,
}

impl Spec {
    /// Returns the names of the theorems.
    pub fn theorems(&self) -> impl Iterator<Item = &str> {
        let theorems = self.statements.iter().filter(|it| it.role == Role::Theorem);
        theorems.map(|theorem| theorem.name.as_str())
    }

    /// Returns the sort of a term, or `None` for a formula.
    pub(crate) fn sort_of(&self, expr: &Expr) -> Option<SortId> {
        match expr {
            Expr::Variable(variable) => Some(self.variables[*variable].1),
            Expr::Apply(symbol, _) => self.symbols[*symbol].sort,
            _ => None,
        }
    }

    /// Returns whether `expr` reads `symbol`, directly or through a definition.
    pub(crate) fn reads(&self, expr: &Expr, symbol: SymbolId) -> bool {
        let is_head = |head: SymbolId| match &self.symbols[head].kind {
            Kind::Defined(body) => self.reads(body, symbol),
            Kind::Fixed | Kind::State(_) => head == symbol,
        };
        matches!(expr, Expr::Apply(head, _) if is_head(*head))
            || expr.parts().iter().any(|part| self.reads(part, symbol))
    }
}

impl Statement {
    /// Returns the condition, if there is one, and the body.
    pub fn formulas(&self) -> impl Iterator<Item = &Expr> {
        self.condition.iter().chain([&self.body])
    }
}

impl Expr {
    /// Returns the direct subexpressions.
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Variable(_) => &[],
            Self::Apply(_, parts) | Self::And(parts) | Self::Or(parts) => parts,
            Self::Equal(pair) | Self::AtMost(_, pair) => &pair[..],
            Self::Not(part) | Self::Forall(_, part) | Self::Exists(_, part) => {
                std::slice::from_ref(part)
            }
        }
    }

    /// Returns the variables that occur outside of their quantifiers and are not in `bound`.
    pub fn free(&self, bound: &[VariableId]) -> Vec<VariableId> {
        let mut all = match self {
            Self::Variable(variable) => vec![*variable],
            Self::Forall(own, body) | Self::Exists(own, body) => body.free(own),
            _ => self.parts().iter().flat_map(|it| it.free(&[])).collect(),
        };
        all.retain(|variable| !bound.contains(variable));
        all.sort_unstable();
        all.dedup();
        all
    }

    pub fn negated(self) -> Self {
        Self::Not(Box::new(self))
    }
}
