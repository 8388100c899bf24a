//! Decides whether swapping two statements could have an observable effect.
//!
//! The analysis is conservative: if it cannot determine what a statement accesses, the order
//! matters.

use quote::ToTokens;
use std::collections::BTreeSet;
use syn::visit_mut::{self, VisitMut};
use syn::{BinOp, Expr, Stmt};

/// Returns whether the order of two adjacent statements may matter: one may exit the function, or
/// modifies something that the other accesses. `by_value` names the function's parameters that are
/// not references.
pub fn matters(one: &Stmt, other: &Stmt, by_value: &BTreeSet<String>) -> bool {
    let one = Accesses::by(one, by_value);
    let other = Accesses::by(other, by_value);
    let is_changed =
        |path: &String, by: &Accesses| by.changed.iter().any(|known| overlap(known, path));
    let changes = |by: &Accesses, of: &Accesses| {
        let mut all = of.read.iter().chain(&of.changed);
        all.any(|path| is_changed(path, by))
    };
    one.may_exit || other.may_exit || changes(&one, &other) || changes(&other, &one)
}

/// Returns whether one field path is a prefix of the other.
fn overlap(one: &str, other: &str) -> bool {
    let is_part = |whole: &str, part: &str| {
        let rest = part.strip_prefix(whole);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    is_part(one, other) || is_part(other, one)
}

/// The variables and fields, such as `self.tree`, that a statement accesses.
struct Accesses<'a> {
    by_value: &'a BTreeSet<String>,
    read: BTreeSet<String>,
    /// The paths that the statement may modify, judging by its syntax.
    changed: BTreeSet<String>,
    /// Whether the statement may exit the function or loop, or cannot be analyzed.
    may_exit: bool,
}

impl<'a> Accesses<'a> {
    fn by(statement: &Stmt, by_value: &'a BTreeSet<String>) -> Self {
        let mut touched = Self {
            by_value,
            read: BTreeSet::new(),
            changed: BTreeSet::new(),
            may_exit: false,
        };
        touched.visit_stmt_mut(&mut statement.clone());
        touched
    }

    fn change(&mut self, target: &mut Expr) {
        match path(target) {
            Some(path) => drop(self.changed.insert(path)),
            None => self.visit_expr_mut(target),
        }
        if let Expr::Index(it) = target {
            self.visit_expr_mut(&mut it.index);
        }
    }

    /// Records a function argument. It may be a reference through which the callee modifies data.
    fn pass_argument(&mut self, argument: &mut Expr) {
        match path(argument) {
            Some(path) if !self.by_value.contains(&path) => drop(self.changed.insert(path)),
            _ => self.visit_expr_mut(argument),
        }
    }
}

impl VisitMut for Accesses<'_> {
    fn visit_macro_mut(&mut self, _: &mut syn::Macro) {
        self.may_exit = true;
    }

    fn visit_expr_mut(&mut self, expr: &mut Expr) {
        match expr {
            Expr::Return(_) | Expr::Break(_) | Expr::Continue(_) | Expr::Try(_) => {
                self.may_exit = true
            }
            Expr::Assign(it) => {
                self.change(&mut it.left);
                self.visit_expr_mut(&mut it.right);
            }
            Expr::Binary(it) if assigns(it.op) => {
                self.change(&mut it.left);
                self.visit_expr_mut(&mut it.right);
            }
            Expr::MethodCall(it) => {
                self.change(&mut it.receiver);
                it.args
                    .iter_mut()
                    .for_each(|argument| self.pass_argument(argument));
            }
            Expr::Call(it) => it
                .args
                .iter_mut()
                .for_each(|argument| self.pass_argument(argument)),
            Expr::Reference(it) if it.mutability.is_some() => self.change(&mut it.expr),
            expr => match path(expr) {
                Some(path) => drop(self.read.insert(path)),
                None => visit_mut::visit_expr_mut(self, expr),
            },
        }
    }
}

fn assigns(operator: BinOp) -> bool {
    operator.to_token_stream().to_string().ends_with('=')
        && !matches!(
            operator,
            BinOp::Eq(_) | BinOp::Ne(_) | BinOp::Le(_) | BinOp::Ge(_)
        )
}

/// Returns the path of a variable or field. An indexed element counts as its whole collection.
fn path(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Path(it) => it.path.get_ident().map(ToString::to_string),
        Expr::Field(it) => Some(format!(
            "{}.{}",
            path(&it.base)?,
            it.member.to_token_stream()
        )),
        Expr::Index(it) => path(&it.expr),
        Expr::Unary(it) if matches!(it.op, syn::UnOp::Deref(_)) => path(&it.expr),
        Expr::Paren(it) => path(&it.expr),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matter(one: &str, other: &str) -> bool {
        let [one, other] = [one, other].map(|text| syn::parse_str(text).expect("a statement"));
        matters(&one, &other, &BTreeSet::from(["session".to_owned()]))
    }

    #[test]
    fn order_matters_if_one_statement_modifies_what_the_other_accesses() {
        for (one, other) in [
            ("self.a = 1;", "self.b = self.a;"),
            ("self.a.b = 1;", "self.a.clear();"),
            ("self.close();", "self.a = 1;"),
            ("self.a.insert(x);", "self.b.insert(x);"),
            ("send(env);", "env.send();"),
            ("if self.a { return; }", "self.b = 1;"),
            ("assert!(self.a);", "self.b = 1;"),
            ("head[0] = 1;", "head[at] = 2;"),
        ] {
            assert!(matter(one, other) && matter(other, one), "{one} {other}");
        }
        for (one, other) in [
            ("self.a = self.c;", "self.b = self.c;"),
            ("self.a.remove(&session);", "self.b.remove(session);"),
            ("self.a += 1;", "writes.push(write.clone());"),
            ("self.ab = 1;", "self.a = 1;"),
        ] {
            assert!(!matter(one, other) && !matter(other, one), "{one} {other}");
        }
    }
}
