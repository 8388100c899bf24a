//! Generates mutants that cargo-mutants lacks: deleted and swapped statements, ignored conditions,
//! and values taken from the wrong variable or field.
//!
//! This module and [`weave`](crate::weave) must find the same positions, so both use the functions
//! at the end of this file. Macros are not mutated, which excludes the `zab::mutant!` hooks.

use crate::list::{Genre, Mutant, Position, Span};
use crate::order;
use quote::ToTokens;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use syn::spanned::Spanned;
use syn::visit_mut::{self, VisitMut};
use syn::{BinOp, Block, Expr, FnArg, Item, Member, Pat, Signature, Stmt, Type};

/// The types whose values are easily confused. All of them are `Copy`.
const TYPES: [&str; 6] = [
    "Epoch",
    "Zxid",
    "ServerId",
    "Round",
    "ServerSet",
    "StateSummary",
];

/// The values in a Zab server's state that may be confused with a parameter, with their types.
const STATE_VALUES: [(&str, &str); 4] = [
    ("Epoch", "storage.accepted_epoch"),
    ("Epoch", "storage.current_epoch"),
    ("Zxid", "committed"),
    ("Zxid", "storage.history.last_zxid()"),
];

/// Lists the mutants of `files` in the workspace at `package`.
pub fn mutants(package: &Path, files: &BTreeSet<String>) -> Result<Vec<Mutant>, String> {
    let mut trees = BTreeMap::new();
    for file in files {
        let path = package.join(file);
        let text = fs::read_to_string(&path);
        let text = text.map_err(|error| format!("{}: {error}", path.display()))?;
        let tree = syn::parse_file(&text).map_err(|error| format!("{file}: {error}"))?;
        trees.insert(file, tree);
    }
    let items = trees.values().flat_map(|tree| &tree.items);
    let siblings = items.flat_map(siblings).collect();
    let mut found = Vec::new();
    for (file, mut tree) in trees {
        let mut finder = Finder {
            file,
            siblings: &siblings,
            owner: String::new(),
            function: Function::default(),
            found: Vec::new(),
        };
        finder.visit_file_mut(&mut tree);
        found.append(&mut finder.found);
    }
    Ok(found)
}

/// Returns all pairs of a struct's fields that have the same type from [`TYPES`].
fn siblings(item: &Item) -> Vec<(String, String)> {
    let Item::Struct(it) = item else {
        return Vec::new();
    };
    let fields = it.fields.iter().filter_map(|field| {
        let type_name = name_of_type(&field.ty)?;
        Some((field.ident.as_ref()?.to_string(), type_name))
    });
    let fields: Vec<_> = fields.collect();
    let pairs = fields
        .iter()
        .flat_map(|one| fields.iter().map(move |other| (one, other)));
    let pairs = pairs.filter(|(one, other)| one.0 != other.0 && one.1 == other.1);
    pairs
        .map(|(one, other)| (one.0.clone(), other.0.clone()))
        .collect()
}

fn name_of_type(ty: &Type) -> Option<String> {
    let name = ty.to_token_stream().to_string();
    TYPES.contains(&name.as_str()).then_some(name)
}

/// The function that is being visited.
#[derive(Default)]
struct Function {
    name: String,
    text: String,
    /// The names and types of the parameters whose type is in [`TYPES`].
    parameters: Vec<(String, String)>,
    /// The parameters that are not references. The caller cannot see changes to them.
    by_value: BTreeSet<String>,
    /// The expression through which the function reaches the server's state, if it can.
    state: Option<&'static str>,
}

struct Finder<'a> {
    file: &'a str,
    siblings: &'a BTreeSet<(String, String)>,
    owner: String,
    function: Function,
    found: Vec<Mutant>,
}

impl Finder<'_> {
    fn enter(&mut self, signature: &Signature, body: &Block) {
        let typed = signature.inputs.iter().filter_map(|input| match input {
            FnArg::Typed(typed) => Some(typed),
            FnArg::Receiver(_) => None,
        });
        let named = typed.filter_map(|typed| match &*typed.pat {
            Pat::Ident(name) => Some((name.ident.to_string(), &*typed.ty)),
            _ => None,
        });
        let named: Vec<_> = named.collect();
        let is_state = |(name, ty): &(String, &Type)| {
            name == "state" && ty.to_token_stream().to_string().contains("State")
        };
        let state = if named.iter().any(is_state) {
            Some("state")
        } else if self.owner.starts_with("Step<") && signature.receiver().is_some() {
            Some("self.state")
        } else {
            None
        };
        self.function = Function {
            name: format!("{}{}", self.owner, signature.ident),
            text: body.to_token_stream().to_string(),
            state,
            by_value: named
                .iter()
                .filter(|(_, ty)| !matches!(**ty, Type::Reference(_)))
                .map(|(name, _)| name.clone())
                .collect(),
            parameters: named
                .into_iter()
                .filter_map(|(name, ty)| Some((name, name_of_type(ty)?)))
                .collect(),
        };
    }

    fn add(&mut self, genre: Genre, at: &impl Spanned, replacement: &str, description: &str) {
        let start = at.span().start();
        let end = at.span().end();
        let line = start.line;
        let column = start.column + 1;
        let Function { name, text, .. } = &self.function;
        let position = format!("{}:{line}:{column}", self.file);
        // The same code may occur more than once in a function.
        let nth = self
            .found
            .iter()
            .filter(|m| m.diff.starts_with(description));
        let nth = nth.count();
        self.found.push(Mutant {
            id: 0,
            name: format!("{position}: {description} in {name}"),
            file: self.file.to_owned(),
            genre,
            span: Span {
                start: Position { line, column },
                end: Position {
                    line: end.line,
                    column: end.column + 1,
                },
            },
            replacement: replacement.to_owned(),
            diff: format!("{description}\n{nth}\n{name}\n{text}"),
        });
    }

    /// Returns the expressions that a programmer could write by mistake instead of `value`.
    fn replacements(&self, value: &Expr) -> Vec<String> {
        let same_type = |name: &str| {
            let function = &self.function;
            let known = function.parameters.iter().find(|(known, _)| known == name);
            let type_name = known.map(|(_, type_name)| type_name.as_str());
            let others = function.parameters.iter();
            let others =
                others.filter(|(other, ty)| other != name && Some(ty.as_str()) == type_name);
            let from_state = STATE_VALUES.iter().filter(|(ty, _)| Some(*ty) == type_name);
            let from_state =
                from_state.filter_map(|(_, path)| Some(format!("{}.{path}", function.state?)));
            others
                .map(|(other, _)| other.clone())
                .chain(from_state)
                .collect()
        };
        match value {
            Expr::Path(path) => path
                .path
                .get_ident()
                .map_or_else(Vec::new, |name| same_type(&name.to_string())),
            Expr::Field(field) => {
                let Member::Named(name) = &field.member else {
                    return Vec::new();
                };
                let name = name.to_string();
                let others = self.siblings.iter().filter(|(one, _)| *one == name);
                let base = short(&field.base);
                others.map(|(_, other)| format!("{base}.{other}")).collect()
            }
            _ => Vec::new(),
        }
    }
}

impl VisitMut for Finder<'_> {
    fn visit_item_mut(&mut self, item: &mut Item) {
        let attributes = match item {
            Item::Mod(it) => &it.attrs,
            Item::Fn(it) => &it.attrs,
            Item::Impl(it) => &it.attrs,
            _ => return,
        };
        // Skip test code. A doc comment may contain "test" too, as in "latest".
        let attributes = attributes.iter().filter(|it| !it.path().is_ident("doc"));
        let mut attributes = attributes.map(short);
        if attributes.any(|attribute| attribute.contains("test")) {
            return;
        }
        visit_mut::visit_item_mut(self, item);
    }

    fn visit_item_impl_mut(&mut self, it: &mut syn::ItemImpl) {
        let ty = it
            .trait_
            .as_ref()
            .and_then(|(_, path, _)| path.segments.last());
        // Formatting does not affect behaviour.
        if ty.is_some_and(|ty| ty.ident == "Display" || ty.ident == "Debug") {
            return;
        }
        self.owner = short(&it.self_ty) + "::";
        visit_mut::visit_item_impl_mut(self, it);
        self.owner.clear();
    }

    fn visit_impl_item_fn_mut(&mut self, it: &mut syn::ImplItemFn) {
        self.enter(&it.sig, &it.block);
        visit_mut::visit_impl_item_fn_mut(self, it);
    }

    fn visit_item_fn_mut(&mut self, it: &mut syn::ItemFn) {
        self.enter(&it.sig, &it.block);
        visit_mut::visit_item_fn_mut(self, it);
    }

    fn visit_block_mut(&mut self, block: &mut Block) {
        for (index, statement) in block.stmts.iter().enumerate() {
            if !can_delete(&block.stmts, index) {
                continue;
            }
            let code = short(statement);
            self.add(Genre::Statement, statement, "", &format!("delete `{code}`"));
            let order_matters =
                |before: &Stmt| order::matters(before, statement, &self.function.by_value);
            if index > 0
                && can_delete(&block.stmts, index - 1)
                && order_matters(&block.stmts[index - 1])
            {
                let description = format!("`{code}` before `{}`", short(&block.stmts[index - 1]));
                self.add(Genre::Swap, statement, "", &description);
            }
        }
        visit_mut::visit_block_mut(self, block);
    }

    fn visit_expr_mut(&mut self, expr: &mut Expr) {
        for (operand, neutral) in operands(expr) {
            let description = format!("replace `{}` with {neutral}", short(operand));
            self.add(Genre::Condition, operand, neutral, &description);
        }
        for value in values(expr) {
            for other in self.replacements(value) {
                let description = format!("replace `{}` with `{other}`", short(value));
                self.add(Genre::Value, value, &other, &description);
            }
        }
        visit_mut::visit_expr_mut(self, expr);
    }
}

/// Formats source code on one line, truncated to 70 characters.
fn short(piece: &impl ToTokens) -> String {
    let text = piece.to_token_stream().to_string();
    let text = [
        " . ", " (", "( ", " )", " ,", " ;", ":: ", " ::", "& ", " <", "< ", " >",
    ]
    .iter()
    .fold(text, |text, part| text.replace(part, part.trim()));
    match text.char_indices().nth(70) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

/// Returns whether the syntax allows deleting the statement at `index`.
pub fn can_delete(statements: &[Stmt], index: usize) -> bool {
    let is_last = index + 1 == statements.len();
    match &statements[index] {
        Stmt::Expr(Expr::Return(_) | Expr::Break(_) | Expr::Continue(_), _) => false,
        Stmt::Expr(_, Some(_)) => true,
        Stmt::Expr(_, None) => !is_last,
        Stmt::Local(_) | Stmt::Item(_) | Stmt::Macro(_) => false,
    }
}

/// Returns the operands of `&&` or `||`, each with the operator's neutral value.
pub fn operands(expr: &Expr) -> Vec<(&Expr, &'static str)> {
    let Expr::Binary(binary) = expr else {
        return Vec::new();
    };
    let neutral = match binary.op {
        BinOp::And(_) => "true",
        BinOp::Or(_) => "false",
        _ => return Vec::new(),
    };
    let is_chain = |operand: &Expr| match operand {
        Expr::Binary(inner) => inner.op == binary.op,
        operand => matches!(operand, Expr::Let(_)),
    };
    let both = [&*binary.left, &*binary.right].into_iter();
    both.filter(|operand| !is_chain(operand))
        .map(|operand| (operand, neutral))
        .collect()
}

/// Returns the values that an expression reads directly: arguments, compared operands and field
/// initializers.
pub fn values(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Call(call) => call.args.iter().collect(),
        Expr::MethodCall(call) => call.args.iter().collect(),
        Expr::Binary(it) if is_comparison(it.op) => vec![&it.left, &it.right],
        Expr::Struct(it) => {
            let written = it.fields.iter().filter(|field| field.colon_token.is_some());
            written.map(|field| &field.expr).collect()
        }
        _ => Vec::new(),
    }
}

fn is_comparison(operator: BinOp) -> bool {
    use BinOp::{Eq, Ge, Gt, Le, Lt, Ne};
    matches!(operator, Eq(_) | Ne(_) | Lt(_) | Le(_) | Gt(_) | Ge(_))
}

/// Returns both operands of a binary expression for modification. See [`operands`].
pub fn operands_mut(expr: &mut Expr) -> Vec<&mut Expr> {
    match expr {
        Expr::Binary(it) => vec![&mut it.left, &mut it.right],
        _ => Vec::new(),
    }
}

/// Returns the values of an expression for modification. See [`values`].
pub fn values_mut(expr: &mut Expr) -> Vec<&mut Expr> {
    match expr {
        Expr::Call(call) => call.args.iter_mut().collect(),
        Expr::MethodCall(call) => call.args.iter_mut().collect(),
        Expr::Binary(it) => vec![&mut it.left, &mut it.right],
        Expr::Struct(it) => {
            let written = it.fields.iter_mut();
            let written = written.filter(|field| field.colon_token.is_some());
            written.map(|field| &mut field.expr).collect()
        }
        _ => Vec::new(),
    }
}
