//! Inserts all mutants into a source file, each behind a check of whether it is active.
//!
//! For example, `a > b` with the mutants 7 (`==`) and 8 (`<`) becomes
//! `if is(7) { a == b } else if is(8) { a < b } else { a > b }`, so one build serves all mutants.
//! If no mutant is active, the file must behave like the original.

use crate::list::{Genre, Mutant};
use crate::syntax;
use proc_macro2::{LineColumn, Span};
use quote::quote;
use std::collections::BTreeSet;
use syn::spanned::Spanned;
use syn::visit::Visit;
use syn::visit_mut::{self, VisitMut};
use syn::{Arm, BinOp, Block, Expr, ExprIf, Stmt, UnOp, parse_quote};

/// Returns the source with the mutants inserted, and the ids of those that could not be inserted.
pub fn weave(source: &str, mutants: &[&Mutant]) -> (String, BTreeSet<usize>) {
    let mut file = syn::parse_file(source).expect("the sources of the crate parse");
    let mut weaver = Weaver {
        mutants,
        has_catch_all: false,
        woven: BTreeSet::new(),
    };
    weaver.visit_file_mut(&mut file);
    let all = mutants.iter().map(|mutant| mutant.id);
    let left_out = all.filter(|id| !weaver.woven.contains(id)).collect();
    (prettyplease::unparse(&file), left_out)
}

/// Returns the innermost mutant whose code is at this position of a woven file.
pub fn mutant_at(woven: &syn::File, line: usize, column: usize) -> Option<usize> {
    let mut finder = Finder {
        position: LineColumn { line, column },
        found: None,
    };
    finder.visit_file(woven);
    finder.found
}

struct Weaver<'a> {
    mutants: &'a [&'a Mutant],
    /// Whether the innermost `match` has a catch-all arm. Without one, no arm can be deleted.
    has_catch_all: bool,
    woven: BTreeSet<usize>,
}

impl<'a> Weaver<'a> {
    /// Returns the mutants of one kind that start at `span`, and marks them as woven.
    fn take(&mut self, genre: Genre, span: Span) -> Vec<&'a Mutant> {
        self.take_if(genre, span, |_| true)
    }

    fn take_if(
        &mut self,
        genre: Genre,
        span: Span,
        wanted: impl Fn(&Mutant) -> bool,
    ) -> Vec<&'a Mutant> {
        let LineColumn { line, column } = span.start();
        let here = |m: &&&Mutant| {
            let position = (m.span.start.line, m.span.start.column);
            m.genre == genre && position == (line, column + 1) && wanted(m)
        };
        let found: Vec<_> = self.mutants.iter().filter(here).copied().collect();
        self.woven.extend(found.iter().map(|mutant| mutant.id));
        found
    }
}

fn is(id: usize) -> Expr {
    parse_quote!(crate::mutant::is(#id))
}

/// Returns whether an expression is a chain of conditions that contains a `let`.
fn has_let(expr: &Expr) -> bool {
    match expr {
        Expr::Binary(binary) => has_let(&binary.left) || has_let(&binary.right),
        Expr::Let(_) => true,
        _ => false,
    }
}

/// Builds an expression that evaluates the active alternative, or else the original.
fn choose(alternatives: Vec<(usize, Expr)>, original: Expr) -> Expr {
    let mut chosen = original;
    for (id, alternative) in alternatives.into_iter().rev() {
        let is = is(id);
        chosen = parse_quote!((if #is { #alternative } else { #chosen }));
    }
    chosen
}

impl VisitMut for Weaver<'_> {
    fn visit_block_mut(&mut self, block: &mut Block) {
        let taken: Vec<_> = block
            .stmts
            .iter()
            .map(|statement| {
                let deleted = self.take(Genre::Statement, statement.span());
                let early = self.take(Genre::Swap, statement.span());
                (deleted.first().map(|m| m.id), early.first().map(|m| m.id))
            })
            .collect();
        let plain = block.stmts.clone();
        visit_mut::visit_block_mut(self, block);
        let woven = std::mem::take(&mut block.stmts);
        for (index, statement) in woven.into_iter().enumerate() {
            if let Some((_, Some(early))) = taken.get(index + 1) {
                let is = is(*early);
                let next = &plain[index + 1];
                block.stmts.push(parse_quote!(if #is { #next }));
            }
            let (deleted, early) = taken[index];
            let guards = deleted.into_iter().chain(early).map(is);
            let guarded = guards.fold(
                statement,
                |statement, is| parse_quote!(if !#is { #statement }),
            );
            block.stmts.push(guarded);
        }
    }

    fn visit_expr_mut(&mut self, expr: &mut Expr) {
        // Positions refer to the original source, so look them up before modifying subexpressions.
        let mutants = match &*expr {
            Expr::Binary(binary) if !has_let(expr) => {
                self.take(Genre::BinaryOperator, binary.op.span())
            }
            Expr::Unary(unary) => self.take(Genre::UnaryOperator, unary.op.span()),
            _ => Vec::new(),
        };
        let fields: Vec<_> = match &*expr {
            Expr::Struct(it) => it
                .fields
                .iter()
                .enumerate()
                .flat_map(|(index, field)| {
                    let found = self.take(Genre::StructField, field.span());
                    found.into_iter().map(move |mutant| (index, mutant.id))
                })
                .collect(),
            _ => Vec::new(),
        };
        let conditions = self.condition_mutants(expr);
        let values = self.value_mutants(expr);
        visit_mut::visit_expr_mut(self, expr);
        for (operand, mutants) in syntax::operands_mut(expr).into_iter().zip(conditions) {
            for mutant in mutants {
                let is = is(mutant.id);
                *operand = match &*mutant.replacement {
                    "true" => parse_quote!((#is || #operand)),
                    _ => parse_quote!((!#is && #operand)),
                };
            }
        }
        for (value, others) in syntax::values_mut(expr).into_iter().zip(values) {
            if !others.is_empty() {
                let original = std::mem::replace(value, Expr::PLACEHOLDER);
                *value = choose(others, original);
            }
        }
        let mut alternatives = Vec::new();
        for mutant in mutants {
            let alternative = match &*expr {
                Expr::Binary(binary) => {
                    let mut binary = binary.clone();
                    binary.op = syn::parse_str::<BinOp>(&mutant.replacement).expect("an operator");
                    Expr::Binary(binary)
                }
                Expr::Unary(unary) if matches!(unary.op, UnOp::Not(_) | UnOp::Neg(_)) => {
                    (*unary.expr).clone()
                }
                _ => continue,
            };
            alternatives.push((mutant.id, alternative));
        }
        for (index, id) in fields {
            if let Expr::Struct(it) = &*expr {
                let mut it = it.clone();
                let all = it.fields.iter().enumerate();
                it.fields = all
                    .filter(|(i, _)| *i != index)
                    .map(|(_, field)| field.clone())
                    .collect();
                if !it.fields.empty_or_trailing() {
                    it.fields.push_punct(Default::default());
                }
                alternatives.push((id, Expr::Struct(it)));
            }
        }
        if !alternatives.is_empty() {
            let original = std::mem::replace(expr, Expr::PLACEHOLDER);
            *expr = choose(alternatives, original);
        }
    }

    /// Skips constants, which cannot check the active mutant at run time.
    fn visit_item_const_mut(&mut self, _: &mut syn::ItemConst) {}

    /// Skips associated constants for the same reason.
    fn visit_impl_item_const_mut(&mut self, _: &mut syn::ImplItemConst) {}

    /// Skips the length in `[value; length]`, which is also a constant.
    fn visit_expr_repeat_mut(&mut self, repeat: &mut syn::ExprRepeat) {
        self.visit_expr_mut(&mut repeat.expr);
    }

    fn visit_expr_match_mut(&mut self, node: &mut syn::ExprMatch) {
        let is_catch_all = |arm: &Arm| {
            arm.guard.is_none() && matches!(arm.pat, syn::Pat::Wild(_) | syn::Pat::Ident(_))
        };
        let has_catch_all = node.arms.iter().any(is_catch_all);
        let outer = std::mem::replace(&mut self.has_catch_all, has_catch_all);
        visit_mut::visit_expr_match_mut(self, node);
        self.has_catch_all = outer;
    }

    fn visit_arm_mut(&mut self, arm: &mut Arm) {
        let deleted = if self.has_catch_all {
            self.take(Genre::MatchArm, arm.span())
        } else {
            Vec::new()
        };
        let guards = match &arm.guard {
            Some((_, guard)) => self.take(Genre::MatchArmGuard, guard.span()),
            None => Vec::new(),
        };
        visit_mut::visit_arm_mut(self, arm);
        if let Some((_, guard)) = &mut arm.guard {
            let alternatives = guards.into_iter().map(|mutant| {
                let value = syn::parse_str(&mutant.replacement).expect("true or false");
                (mutant.id, value)
            });
            let alternatives: Vec<_> = alternatives.collect();
            let original = (**guard).clone();
            **guard = choose(alternatives, original);
        }
        for mutant in deleted {
            let is = is(mutant.id);
            let guard: Expr = match arm.guard.take() {
                Some((_, guard)) => parse_quote!(!#is && (#guard)),
                None => parse_quote!(!#is),
            };
            arm.guard = Some((Default::default(), Box::new(guard)));
        }
    }

    fn visit_item_fn_mut(&mut self, item: &mut syn::ItemFn) {
        let mutants = self.body_mutants(&item.block);
        visit_mut::visit_item_fn_mut(self, item);
        early_returns(&mut item.block, &mutants);
    }

    fn visit_impl_item_fn_mut(&mut self, item: &mut syn::ImplItemFn) {
        let mutants = self.body_mutants(&item.block);
        visit_mut::visit_impl_item_fn_mut(self, item);
        early_returns(&mut item.block, &mutants);
    }
}

impl<'a> Weaver<'a> {
    /// Returns the mutants of each operand of `&&` or `||`.
    fn condition_mutants(&mut self, expr: &Expr) -> Vec<Vec<&'a Mutant>> {
        let found = syntax::operands(expr);
        let Expr::Binary(binary) = expr else {
            return Vec::new();
        };
        let both = [&*binary.left, &*binary.right].into_iter();
        both.map(|operand| {
            let known = found
                .iter()
                .find(|(known, _)| std::ptr::eq(*known, operand));
            known.map_or_else(Vec::new, |(_, neutral)| {
                self.take_if(Genre::Condition, operand.span(), |m| {
                    m.replacement == *neutral
                })
            })
        })
        .collect()
    }

    /// Returns the replacements for each value that an expression reads.
    fn value_mutants(&mut self, expr: &Expr) -> Vec<Vec<(usize, Expr)>> {
        let found = syntax::values(expr);
        let other = |mutant: &Mutant| Some((mutant.id, syn::parse_str(&mutant.replacement).ok()?));
        let is_simple = |value: &Expr| matches!(value, Expr::Path(_) | Expr::Field(_));
        let all = found.into_iter().map(|value| {
            let mutants = if is_simple(value) {
                self.take(Genre::Value, value.span())
            } else {
                Vec::new()
            };
            mutants.into_iter().filter_map(other).collect()
        });
        all.collect()
    }

    /// Returns the mutants that replace a function's body with a value.
    fn body_mutants(&mut self, body: &Block) -> Vec<&'a Mutant> {
        match body.stmts.first() {
            Some(first) => self.take(Genre::FnValue, first.span()),
            None => Vec::new(),
        }
    }
}

const EMPTY: &str = "::std::iter::empty()";
const ONCE: &str = "::std::iter::once(";

fn early_returns(body: &mut Block, mutants: &[&Mutant]) {
    for mutant in mutants.iter().rev() {
        let is = is(mutant.id);
        let replacement = &*mutant.replacement;
        let only = replacement
            .strip_prefix(ONCE)
            .and_then(|rest| rest.strip_suffix(')'));
        if replacement == EMPTY || only.is_some() {
            // All paths must return the same `impl Iterator` type, so drop the original items and
            // chain the replacement.
            if let Some(Stmt::Expr(items, None)) = body.stmts.last_mut() {
                *items = parse_quote!((#items).take(if #is { 0 } else { usize::MAX }));
                if let Some(item) = only.and_then(|item| syn::parse_str::<Expr>(item).ok()) {
                    *items = parse_quote!((#items).chain(if #is { Some(#item) } else { None }));
                }
            }
            continue;
        }
        let Ok(value) = syn::parse_str::<Expr>(replacement) else {
            continue;
        };
        let value = quote!(return #value;);
        body.stmts.insert(0, parse_quote!(if #is { #value }));
    }
}

/// Extracts `is(7)` from the condition `is(7)` or `!is(7)`.
fn selector(condition: &Expr) -> &Expr {
    match condition {
        Expr::Unary(unary) => &unary.expr,
        condition => condition,
    }
}

struct Finder {
    position: LineColumn,
    found: Option<usize>,
}

impl<'ast> Visit<'ast> for Finder {
    fn visit_expr_if(&mut self, it: &'ast ExprIf) {
        let span = it.then_branch.span();
        let here = it.span().start() == self.position
            || (span.start()..=span.end()).contains(&self.position);
        if here
            && let Expr::Call(call) = selector(&it.cond)
            && let Some(Expr::Lit(literal)) = call.args.first()
            && let syn::Lit::Int(id) = &literal.lit
        {
            self.found = id.base10_parse().ok();
        }
        syn::visit::visit_expr_if(self, it);
    }
}
