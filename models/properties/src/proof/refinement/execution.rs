//! Runs the interpreter for one server, and describes the guards and the claims that fail.
//!
//! Spec: `spec/verification/proof.md`.

use super::tree::Tree;
use super::{Verdict, ensure, rules};
use crate::proof::interpreter::{Interpreter, Tuple, Value, tuple};
use crate::proof::syntax::{Spec, SymbolId, VariableId};
use keepright_types::{ServerId, Zxid};
use keepright_zab::{Payload, Storage};
use std::sync::LazyLock;

/// Declares an enum whose values stand for names in the specification, which are in snake case.
macro_rules! names {
    ($(#[$meta:meta])* $name:ident: $($value:ident)*) => {
        $(#[$meta])*
        #[derive(Clone, Copy, PartialEq, Eq)]
        pub enum $name { $($value),* }

        impl $name {
            const ALL: &[(Self, &str)] = &[$((Self::$value, stringify!($value))),*];
        }
    };
}

names! {
    /// A fixed symbol.
    Fixed: Epoch Prefix Follows Skips Forks Contains Active Member Quorum
}
names! {
    /// A symbol that the check sets, assumes or requires.
    Fact: Accepted Current Log Delivered Candidate Leads Promised Reported Line Complete Lacks Acked
        Committed Chosen Position Saving Prefix
}
names! {
    /// An action that a step can execute.
    Action: Promise Report Begin Append Replace SendTrunc Truncate Adopt WriteLog WriteEpoch Propose
        Acknowledge Commit Learn Deliver Serve
}

/// The parsed specification, with the indices of the names that this module uses.
pub struct Names {
    spec: Spec,
    fixed: Vec<Option<Fixed>>,
    facts: Vec<SymbolId>,
    actions: Vec<usize>,
}

pub static NAMES: LazyLock<Names> = LazyLock::new(|| {
    let spec = Spec::default().with_specification(crate::proof::SPECIFICATION);
    let spec = spec.expect("the specification is valid");
    let is = |name: &str, value: &str| name.replace('_', "").eq_ignore_ascii_case(value);
    let fixed = |name: &str| Fixed::ALL.iter().find(|it| is(name, it.1)).map(|it| it.0);
    let symbol = |value| spec.symbols.iter().position(|it| is(&it.name, value));
    let action = |value| spec.actions.iter().position(|it| is(&it.name, value));
    Names {
        fixed: spec.symbols.iter().map(|it| fixed(&it.name)).collect(),
        facts: Vec::from_iter(Fact::ALL.iter().map(|it| symbol(it.1).expect(it.1))),
        actions: Vec::from_iter(Action::ALL.iter().map(|it| action(it.1).expect(it.1))),
        spec,
    }
});

impl Names {
    pub fn fixed(&self, symbol: SymbolId) -> Fixed {
        self.fixed[symbol].expect("the guards use only these fixed symbols")
    }
}

/// An action with its arguments, and the index of its first false guard.
type Failure = (usize, [Value; 7], usize);

/// The abstract state as far as one server knows it during one step.
pub struct Execution<'a, P: Payload> {
    pub id: ServerId,
    pub tree: Tree<'a, P>,
    names: &'static Names,
    interpreter: Interpreter<'static>,
    /// The attempts that failed. They explain a claim that is false.
    failures: Vec<Failure>,
}

impl<'a, P: Payload> Execution<'a, P> {
    /// Creates the abstract state of a server with this disk, which has delivered `delivered`.
    pub fn new(id: ServerId, disk: &Storage<P>, delivered: Zxid, tree: Tree<'a, P>) -> Self {
        let names = &*NAMES;
        let mut interpreter = Interpreter::new(&names.spec);
        for (function, value) in [
            (Fact::Accepted, disk.accepted_epoch.0.into()),
            (Fact::Current, disk.current_epoch.0.into()),
            (Fact::Log, disk.history.last_zxid().0),
            (Fact::Delivered, delivered.0),
        ] {
            interpreter.assign(names.facts[function as usize], tuple(&[id.0]), value);
        }
        Self {
            id,
            tree,
            names,
            interpreter,
            failures: Vec::new(),
        }
    }

    pub fn assume(&mut self, fact: Fact, arguments: &[Value]) {
        let symbol = self.names.facts[fact as usize];
        self.interpreter.assume(symbol, tuple(arguments));
    }

    pub fn value(&self, fact: Fact, arguments: &[Value]) -> Value {
        let symbol = self.names.facts[fact as usize];
        self.interpreter
            .value(&self.tree, symbol, &tuple(arguments))
    }

    pub fn holds(&self, fact: Fact, arguments: &[Value]) -> bool {
        self.value(fact, arguments) != 0
    }

    /// Returns the tuples that were assumed or added, newest first.
    pub fn tuples(&self, fact: Fact) -> impl Iterator<Item = &Tuple> {
        self.interpreter.tuples(self.names.facts[fact as usize])
    }

    /// Executes an action if its guards hold, and returns whether they do.
    pub fn attempt(&mut self, action: Action, arguments: &[Value]) -> bool {
        let action = self.names.actions[action as usize];
        let result = self.interpreter.execute(&self.tree, action, arguments);
        let arguments = std::array::from_fn(|slot| arguments.get(slot).copied().unwrap_or(0));
        self.failures
            .extend(result.err().map(|guard| (action, arguments, guard)));
        result.is_ok()
    }

    /// Executes an action that the step must contain.
    pub fn execute(&mut self, action: Action, arguments: &[Value]) -> Verdict {
        let is_enabled = self.attempt(action, arguments);
        ensure(self.id, is_enabled, || {
            // The guard may need a fact that an earlier attempt would have added.
            let all: Vec<_> = self
                .failures
                .iter()
                .rev()
                .map(|it| self.describe(it))
                .collect();
            let own = self.failures.len() - 1;
            // A delivery fails if the commit before it has failed, whose rule is more specific.
            let cause = own - usize::from(action == Action::Deliver && own > 0);
            let rule = self.rule(&self.failures[cause]);
            format!(
                "breaks the rule that {rule}. In the proof, {}",
                all.join("; ")
            )
        })
    }

    /// Requires a fact that `subject` claims.
    pub fn require(
        &self,
        subject: &dyn Fn() -> String,
        fact: Fact,
        arguments: &[Value],
    ) -> Verdict {
        ensure(self.id, self.holds(fact, arguments), || {
            let spec = &self.names.spec;
            let id = self.names.facts[fact as usize];
            let symbol = &spec.symbols[id];
            let values = self.list(&symbol.parameters, arguments);
            let adds = |it: &&Failure| spec.actions[it.0].effects.iter().any(|it| it.symbol == id);
            let failure = self.failures.iter().rfind(adds);
            let rule = failure.map_or(rules::of_fact(fact), |it| self.rule(it));
            let reason = failure.map(|it| self.describe(it));
            let reason = reason.unwrap_or("no action of this step establishes that".to_owned());
            format!(
                "breaks the rule that {rule}, in {}. In the proof, it claims {}({values}), but \
                 {reason}",
                subject(),
                symbol.name
            )
        })
    }

    fn rule(&self, (action, _, guard): &Failure) -> &'static str {
        let action = &self.names.spec.actions[*action];
        let rule = rules::of_guard(&action.name, &action.guards[*guard].name);
        rule.unwrap_or("each step follows the specification")
    }

    fn describe(&self, (action, arguments, guard): &Failure) -> String {
        let action = &self.names.spec.actions[*action];
        let values = self.list(&action.parameters, arguments);
        let guard = &action.guards[*guard];
        format!(
            "{}({values}) violates its guard {}: {}",
            action.name, guard.name, guard.text
        )
    }

    fn list(&self, variables: &[VariableId], values: &[Value]) -> String {
        let spec = &self.names.spec;
        let describe = |(variable, value): (&VariableId, &Value)| {
            let (name, sort) = &spec.variables[*variable];
            match spec.sorts[*sort].name.as_str() {
                "Zxid" => format!("{name} = {}", Zxid(*value)),
                "Quorum" => {
                    let ids = self.tree.quorum.iter().map(|id| id.to_string());
                    format!("{name} = {{{}}}", Vec::from_iter(ids).join(", "))
                }
                _ => format!("{name} = {value}"),
            }
        };
        Vec::from_iter(variables.iter().zip(values).map(describe)).join(", ")
    }
}
