//! Reads doc comments and constants from the workspace's source files, and formats tables.

use std::path::{Path, PathBuf};

use syn::visit::Visit;
use syn::{Attribute, Expr, Lit};

pub(super) fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)
}

pub(super) fn read(file: &str) -> String {
    std::fs::read_to_string(path(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

/// The items of one file that the reference needs.
#[derive(Default)]
pub(super) struct Items {
    enums: Vec<syn::ItemEnum>,
    /// Each constant with the type whose `impl` has it, as `Type::NAME`, or as `NAME`.
    constants: Vec<(String, Vec<Attribute>, Expr)>,
    /// The arms that turn a variant into a string: the enum, the variant and the string.
    codes: Vec<(String, String, String)>,
    owner: String,
}

impl Items {
    pub(super) fn of(file: &str) -> Self {
        Self::parse(&read(file))
    }

    pub(super) fn parse(code: &str) -> Self {
        let mut items = Self::default();
        items.visit_file(&syn::parse_file(code).expect("it is Rust"));
        items
    }

    /// The variants of an enum, each with its doc comment.
    pub(super) fn variants(&self, name: &str) -> Vec<(String, String)> {
        let found = self.enums.iter().find(|it| it.ident == name).unwrap_or_else(|| panic!("no enum {name}"));
        found.variants.iter().map(|it| (it.ident.to_string(), doc(&it.attrs, &it.ident))).collect()
    }

    /// A row for each variant of an enum that a function named `code`, `reason` or `as_str` gives a name.
    pub(super) fn coded(&self, name: &str) -> Vec<[String; 2]> {
        let row = |(variant, doc): (String, String)| {
            let codes = self.codes.iter().filter(|(of, it, _)| of == name && *it == variant);
            let codes: Vec<String> = codes.map(|(.., code)| format!("`{code}`")).collect();
            (!codes.is_empty()).then(|| [codes.join(", "), doc])
        };
        self.variants(name).into_iter().filter_map(row).collect()
    }

    /// The constants whose value is this kind of literal, with their doc comments.
    pub(super) fn constants<T>(&self, value: impl Fn(&Lit) -> Option<T>) -> Vec<(T, String)> {
        let documented = |(name, attributes, expression): &(String, Vec<Attribute>, Expr)| match expression {
            Expr::Lit(it) => Some((value(&it.lit)?, doc(attributes, name))),
            _ => None,
        };
        self.constants.iter().filter_map(documented).collect()
    }

    /// The value of a constant: a number, or the seconds of a duration.
    pub(super) fn number(&self, name: &str) -> u64 {
        fn evaluate(expression: &Expr) -> Option<u64> {
            match expression {
                Expr::Lit(syn::ExprLit { lit: Lit::Int(it), .. }) => it.base10_parse().ok(),
                Expr::Binary(it) => match it.op {
                    syn::BinOp::Mul(_) => Some(evaluate(&it.left)? * evaluate(&it.right)?),
                    syn::BinOp::Shl(_) => Some(evaluate(&it.left)? << evaluate(&it.right)?),
                    _ => None,
                },
                Expr::Call(it) => match &*it.func {
                    Expr::Path(function)
                        if ["seconds", "from_secs"].iter().any(|it| last(&function.path) == *it) =>
                    {
                        evaluate(it.args.first()?)
                    }
                    _ => None,
                },
                _ => None,
            }
        }
        let found = self.constants.iter().find(|(it, ..)| it == name);
        found
            .and_then(|(.., it)| evaluate(it))
            .unwrap_or_else(|| panic!("{name} is not a constant of a simple form"))
    }
}

fn last(path: &syn::Path) -> String {
    path.segments.last().map(|it| it.ident.to_string()).unwrap_or_default()
}

impl Visit<'_> for Items {
    fn visit_item_enum(&mut self, it: &syn::ItemEnum) {
        self.enums.push(it.clone());
    }

    fn visit_item_const(&mut self, it: &syn::ItemConst) {
        self.constants.push((it.ident.to_string(), it.attrs.clone(), (*it.expr).clone()));
    }

    fn visit_item_impl(&mut self, it: &syn::ItemImpl) {
        self.owner = if let syn::Type::Path(it) = &*it.self_ty { last(&it.path) } else { String::new() };
        syn::visit::visit_item_impl(self, it);
    }

    fn visit_impl_item_const(&mut self, it: &syn::ImplItemConst) {
        self.constants.push((format!("{}::{}", self.owner, it.ident), it.attrs.clone(), it.expr.clone()));
    }

    fn visit_impl_item_fn(&mut self, it: &syn::ImplItemFn) {
        let is_naming = ["code", "reason", "as_str", "event"].iter().any(|name| it.sig.ident == name);
        let Some(syn::Stmt::Expr(Expr::Match(body), _)) = it.block.stmts.last().filter(|_| is_naming) else {
            return syn::visit::visit_impl_item_fn(self, it);
        };
        for arm in &body.arms {
            let pattern = if let syn::Pat::Guard(guarded) = &arm.pat { &*guarded.pat } else { &arm.pat };
            let variant = match pattern {
                syn::Pat::Path(it) => last(&it.path),
                syn::Pat::Struct(it) => last(&it.path),
                syn::Pat::TupleStruct(it) => last(&it.path),
                _ => continue,
            };
            if let Expr::Lit(syn::ExprLit { lit: Lit::Str(code), .. }) = &*arm.body {
                self.codes.push((self.owner.clone(), variant, code.value()));
            }
        }
    }
}

/// A doc comment on one line. Whatever the reference lists must have one.
fn doc(attributes: &[Attribute], of: &dyn std::fmt::Display) -> String {
    let lines = attributes.iter().filter_map(|it| match &it.meta.require_name_value().ok()?.value {
        Expr::Lit(syn::ExprLit { lit: Lit::Str(line), .. }) if it.path().is_ident("doc") => {
            Some(line.value())
        }
        _ => None,
    });
    let text = lines.collect::<String>().trim().to_owned();
    assert!(!text.is_empty(), "{of} needs a doc comment for docs/reference");
    text
}

/// A Markdown table.
pub(super) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let cell = |text: &String| text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
    let rows: String =
        rows.into_iter().map(|row| format!("| {} |\n", row.each_ref().map(cell).join(" | "))).collect();
    format!("| {} |\n|{}\n{rows}", header.join(" | "), "---|".repeat(N))
}
