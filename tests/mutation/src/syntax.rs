//! Mutants that cargo-mutants does not make: a statement is missing or comes too early, a condition is not asked, a value is taken
//! from the wrong place.
//!
//! What it must never do: find a place that [`weave`](crate::weave) does not find; both go by the functions at the end.

use crate::list::{Genre, Mutant, Place, Span};
use crate::order;
use quote::ToTokens;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use syn::spanned::Spanned;
use syn::visit_mut::{self, VisitMut};
use syn::{BinOp, Block, Expr, FnArg, Item, Member, Pat, Signature, Stmt, Type};

/// The types of which one value is easily taken for another. All can be copied.
const TYPES: [&str; 6] = ["Epoch", "Zxid", "ServerId", "Round", "ServerSet", "Recency"];

/// What the state of a server holds of a type.
const OF_STATE: [(&str, &str); 4] = [
    ("Epoch", "s.storage.accepted_epoch"),
    ("Epoch", "s.storage.current_epoch"),
    ("Zxid", "s.committed"),
    ("Zxid", "s.storage.history.last_zxid()"),
];

/// All mutants of these files of a package.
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

/// Each field of a struct with another one of the same type.
fn siblings(item: &Item) -> Vec<(String, String)> {
    let Item::Struct(it) = item else {
        return Vec::new();
    };
    let fields = it.fields.iter().filter_map(|field| {
        let of_type = name_of_type(&field.ty)?;
        Some((field.ident.as_ref()?.to_string(), of_type))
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

fn name_of_type(of: &Type) -> Option<String> {
    let name = of.to_token_stream().to_string();
    TYPES.contains(&name.as_str()).then_some(name)
}

/// The function that is looked at.
#[derive(Default)]
struct Function {
    name: String,
    text: String,
    /// Its parameters of the types above.
    parameters: Vec<(String, String)>,
    /// Its parameters that are no references: what is done with them nobody else sees.
    by_value: BTreeSet<String>,
    has_state: bool,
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
        let is_state = |(name, of): &(String, &Type)| {
            name == "s" && of.to_token_stream().to_string().contains("State")
        };
        self.function = Function {
            name: format!("{}{}", self.owner, signature.ident),
            text: body.to_token_stream().to_string(),
            has_state: named.iter().any(is_state),
            by_value: named
                .iter()
                .filter(|(_, of)| !matches!(**of, Type::Reference(_)))
                .map(|(name, _)| name.clone())
                .collect(),
            parameters: named
                .into_iter()
                .filter_map(|(name, of)| Some((name, name_of_type(of)?)))
                .collect(),
        };
    }

    fn add(&mut self, genre: Genre, at: &impl Spanned, replacement: &str, what: &str) {
        let (start, end) = (at.span().start(), at.span().end());
        let (line, column) = (start.line, start.column + 1);
        let Function { name, text, .. } = &self.function;
        let place = format!("{}:{line}:{column}", self.file);
        // The same words may stand in a function twice.
        let nth = self.found.iter().filter(|m| m.diff.starts_with(what));
        let nth = nth.count();
        self.found.push(Mutant {
            id: 0,
            name: format!("{place}: {what} in {name}"),
            file: self.file.to_owned(),
            genre,
            span: Span {
                start: Place { line, column },
                end: Place {
                    line: end.line,
                    column: end.column + 1,
                },
            },
            replacement: replacement.to_owned(),
            diff: format!("{what}\n{nth}\n{name}\n{text}"),
        });
    }

    /// What could stand in the place of a value by mistake.
    fn instead_of(&self, value: &Expr) -> Vec<String> {
        let of_the_same = |name: &str| {
            let function = &self.function;
            let known = function.parameters.iter().find(|(known, _)| known == name);
            let of_type = known.map(|(_, of_type)| of_type.as_str());
            let others = function.parameters.iter();
            let others = others.filter(|(other, of)| other != name && Some(of.as_str()) == of_type);
            let of_state = OF_STATE.iter().filter(|_| function.has_state);
            let of_state = of_state.filter(|(of, _)| Some(*of) == of_type);
            let others = others.map(|(other, _)| other.clone());
            others
                .chain(of_state.map(|(_, value)| (*value).to_owned()))
                .collect()
        };
        match value {
            Expr::Path(path) => path
                .path
                .get_ident()
                .map_or_else(Vec::new, |name| of_the_same(&name.to_string())),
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
        let mut attributes = attributes.iter().map(short);
        if attributes.any(|attribute| attribute.contains("test")) {
            return;
        }
        visit_mut::visit_item_mut(self, item);
    }

    fn visit_item_impl_mut(&mut self, it: &mut syn::ItemImpl) {
        let of = it
            .trait_
            .as_ref()
            .and_then(|(_, path, _)| path.segments.last());
        // How things look to people.
        if of.is_some_and(|of| of.ident == "Display" || of.ident == "Debug") {
            return;
        }
        self.owner = short(&it.self_ty) + "::";
        visit_mut::visit_item_impl_mut(self, it);
        self.owner.clear();
    }

    fn visit_impl_item_fn_mut(&mut self, it: &mut syn::ImplItemFn) {
        if it.sig.ident.to_string().starts_with(OF_VARIANTS) {
            return;
        }
        self.enter(&it.sig, &it.block);
        visit_mut::visit_impl_item_fn_mut(self, it);
    }

    fn visit_item_fn_mut(&mut self, it: &mut syn::ItemFn) {
        self.enter(&it.sig, &it.block);
        visit_mut::visit_item_fn_mut(self, it);
    }

    fn visit_block_mut(&mut self, block: &mut Block) {
        for (index, statement) in block.stmts.iter().enumerate() {
            if !can_go(&block.stmts, index) {
                continue;
            }
            let words = short(statement);
            self.add(
                Genre::Statement,
                statement,
                "",
                &format!("delete `{words}`"),
            );
            let is_noticed =
                |before: &Stmt| order::matters(before, statement, &self.function.by_value);
            if index > 0 && can_go(&block.stmts, index - 1) && is_noticed(&block.stmts[index - 1]) {
                let what = format!("`{words}` before `{}`", short(&block.stmts[index - 1]));
                self.add(Genre::Swap, statement, "", &what);
            }
        }
        visit_mut::visit_block_mut(self, block);
    }

    fn visit_expr_mut(&mut self, expr: &mut Expr) {
        if let Expr::If(it) = expr
            && needs_variant(&it.cond)
        {
            if let Some((_, otherwise)) = &mut it.else_branch {
                self.visit_expr_mut(otherwise);
            }
            return;
        }
        for (operand, neutral) in operands(expr) {
            if asks_for_variant(operand) {
                continue;
            }
            let what = format!("replace `{}` with {neutral}", short(operand));
            self.add(Genre::Condition, operand, neutral, &what);
        }
        for value in values(expr) {
            for other in self.instead_of(value) {
                let what = format!("replace `{}` with `{other}`", short(value));
                self.add(Genre::Value, value, &other, &what);
            }
        }
        visit_mut::visit_expr_mut(self, expr);
    }
}

/// A piece of source on one line, cut if it is long.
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

/// How the methods are called that only the wrong variants of the protocol and of the service need. Without them these are as good
/// as the faithful one, and `check mutants` says so.
const OF_VARIANTS: &str = "variant_";

/// Whether something is there for the wrong variants alone.
fn is_of_variants(expr: &Expr) -> bool {
    match expr {
        Expr::MethodCall(call) => call.method.to_string().starts_with(OF_VARIANTS),
        Expr::If(it) => it.else_branch.is_none() && needs_variant(&it.cond),
        _ => false,
    }
}

/// Whether a condition asks which variant runs: `variant == Variant::X` or the opposite.
fn asks_for_variant(expr: &Expr) -> bool {
    let is_variant = |side: &Expr| matches!(side, Expr::Path(it) if it.path.segments.len() > 1 && it.path.segments[0].ident == "Variant");
    matches!(expr, Expr::Binary(it) if is_comparison(it.op) && (is_variant(&it.left) || is_variant(&it.right)))
}

/// Whether a condition is true of a wrong variant alone.
fn needs_variant(condition: &Expr) -> bool {
    match condition {
        Expr::Binary(it) if matches!(it.op, BinOp::And(_)) => {
            needs_variant(&it.left) || needs_variant(&it.right)
        }
        Expr::Binary(it) => matches!(it.op, BinOp::Eq(_)) && asks_for_variant(condition),
        _ => false,
    }
}

/// Whether a statement can be left out, as far as its form says.
pub fn can_go(statements: &[Stmt], index: usize) -> bool {
    let is_last = index + 1 == statements.len();
    if matches!(&statements[index], Stmt::Expr(expr, _) if is_of_variants(expr)) {
        return false;
    }
    match &statements[index] {
        Stmt::Expr(Expr::Return(_) | Expr::Break(_) | Expr::Continue(_), _) => false,
        Stmt::Expr(_, Some(_)) => true,
        Stmt::Expr(_, None) => !is_last,
        Stmt::Local(_) | Stmt::Item(_) | Stmt::Macro(_) => false,
    }
}

/// The conditions of a chain of `&&` or `||`, each with the value that lets the others decide.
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

/// The values that an expression reads as they are: arguments, what is compared, and what becomes a field.
pub fn values(expr: &Expr) -> Vec<&Expr> {
    match expr {
        call if is_of_variants(call) => Vec::new(),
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

/// The same as [`operands`], to be changed.
pub fn operands_mut(expr: &mut Expr) -> Vec<&mut Expr> {
    match expr {
        Expr::Binary(it) => vec![&mut it.left, &mut it.right],
        _ => Vec::new(),
    }
}

/// The same as [`values`], to be changed.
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
