//! Finds the branches of a source file, and marks those that need not be reached.

use crate::record::Position;
use proc_macro2::{LineColumn, Span, TokenTree};
use quote::ToTokens;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Arm, BinOp, Block, Expr, ExprIf, Ident, ImplItemFn, ItemFn, ItemImpl};
use syn::{Local, Macro, TraitItemFn, Visibility};

/// A piece of code that is either executed or skipped as a whole.
#[derive(Clone, Debug)]
pub struct Branch {
    pub from: Position,
    pub to: Position,
    /// The line that identifies the branch in a report.
    pub line: usize,
    /// The enclosing function, prefixed by its type.
    pub function: String,
    /// Whether the branch need not be reached, because it belongs to a mutant, reports a violation
    /// or only panics.
    pub is_exempt: bool,
    /// Whether the branch is the missing `else` of an `if`. Its position is the closing brace.
    pub is_missing_else: bool,
}

/// The branches of one file.
#[derive(Default)]
pub struct Source {
    pub branches: Vec<Branch>,
    /// The names of the enclosing type and function.
    scope: Vec<String>,
}

impl Source {
    /// Parses a Rust source file.
    pub fn read(text: &str) -> Result<Self, syn::Error> {
        let mut source = Self::default();
        source.visit_file(&syn::parse_file(text)?);
        Ok(source)
    }

    fn branch(&mut self, span: Span, is_exempt: bool) -> &mut Branch {
        let from = position(span.start());
        self.branches.push(Branch {
            from,
            to: position(span.end()),
            line: from.0,
            function: self.scope.join("::"),
            is_exempt,
            is_missing_else: false,
        });
        self.branches.last_mut().expect("it was pushed")
    }

    fn function(&mut self, vis: &Visibility, name: &Ident, fn_token: Span, body: &Block) {
        self.scope.push(name.to_string());
        let from = match vis {
            Visibility::Inherited => fn_token,
            vis => vis.span(),
        };
        self.branch(body.span(), false).from = position(from.start());
        self.visit_block(body);
        self.scope.pop();
    }
}

impl<'ast> Visit<'ast> for Source {
    fn visit_item_impl(&mut self, item: &'ast ItemImpl) {
        let own = item.self_ty.to_token_stream().to_string();
        self.scope
            .push(own.split_whitespace().next().unwrap_or_default().to_owned());
        visit::visit_item_impl(self, item);
        self.scope.pop();
    }

    fn visit_item_fn(&mut self, item: &'ast ItemFn) {
        self.function(&item.vis, &item.sig.ident, item.sig.span(), &item.block);
    }

    fn visit_impl_item_fn(&mut self, item: &'ast ImplItemFn) {
        self.function(&item.vis, &item.sig.ident, item.sig.span(), &item.block);
    }

    fn visit_trait_item_fn(&mut self, item: &'ast TraitItemFn) {
        if let Some(body) = &item.default {
            self.function(
                &Visibility::Inherited,
                &item.sig.ident,
                item.sig.span(),
                body,
            );
        }
    }

    fn visit_item_mod(&mut self, item: &'ast syn::ItemMod) {
        let of_tests = |attr: &syn::Attribute| attr.to_token_stream().to_string().contains("test");
        if !item.attrs.iter().any(of_tests) {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_local(&mut self, local: &'ast Local) {
        if let Some((_, diverge)) = local.init.as_ref().and_then(|init| init.diverge.as_ref()) {
            let never = only_panics(diverge);
            self.branch(diverge.span(), never).line = local.span().start().line;
        }
        visit::visit_local(self, local);
    }

    fn visit_expr_if(&mut self, expr: &'ast ExprIf) {
        let then = expr.then_branch.span();
        let line = expr.span().start().line;
        self.branch(then, false).line = line;
        match &expr.else_branch {
            Some((_, other)) => self.branch(other.span(), false).line = first_line(other),
            None => {
                let brace = expr.then_branch.brace_token.span.close();
                let other = self.branch(brace, false);
                (other.line, other.is_missing_else) = (line, true);
            }
        }
        visit::visit_expr_if(self, expr);
    }

    fn visit_arm(&mut self, arm: &'ast Arm) {
        self.branch(arm.span(), only_panics(&arm.body));
        visit::visit_arm(self, arm);
    }

    fn visit_expr_binary(&mut self, expr: &'ast syn::ExprBinary) {
        if matches!(expr.op, BinOp::And(_) | BinOp::Or(_)) {
            self.branch(expr.right.span(), false);
        }
        visit::visit_expr_binary(self, expr);
    }

    fn visit_macro(&mut self, call: &'ast Macro) {
        // No default model has a mutant or violates an invariant.
        if call.path.is_ident("mutant") || call.path.is_ident("ensure") {
            self.branch(call.span(), true);
        }
        // The message of an assertion is evaluated only if the assertion fails.
        if call.path.is_ident("assert") {
            let is_comma =
                |token: &TokenTree| matches!(token, TokenTree::Punct(p) if p.as_char() == ',');
            let words = call
                .tokens
                .clone()
                .into_iter()
                .skip_while(|token| !is_comma(token));
            words.for_each(|token| _ = self.branch(token.span(), true));
        }
        visit::visit_macro(self, call);
    }

    fn visit_expr_closure(&mut self, closure: &'ast syn::ExprClosure) {
        self.branch(closure.body.span(), false);
        visit::visit_expr_closure(self, closure);
    }
}

/// Returns whether an expression does nothing but panic.
fn only_panics(expr: &Expr) -> bool {
    let text = expr.to_token_stream().to_string();
    let text = text.trim_matches(|c: char| c.is_whitespace() || "{};".contains(c));
    text.starts_with("unreachable ! (") || text.starts_with("panic ! (")
}

/// Returns the line of the first statement in a block.
fn first_line(expr: &Expr) -> usize {
    let first = match expr {
        Expr::Block(block) => block.block.stmts.first().map(Spanned::span),
        _ => None,
    };
    first.unwrap_or_else(|| expr.span()).start().line
}

fn position(at: LineColumn) -> Position {
    (at.line, at.column + 1)
}
